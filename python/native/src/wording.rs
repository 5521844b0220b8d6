//! The crate's messages in Python's terms. Some advice comes from the servers, whose function library cannot know
//! who asks.

/// The crate's words, and the package's. The tests provoke each of them.
///
/// No advice skips a quarantine outside of tests. A server that has lost its data looks new, and a web service meets that far more often.
const TERMS: [(&str, &str); 6] = [
    (
        " (if the servers really are new, run `leasehold members new --force` with the same endpoints and \
         namespace; after a loss of data, that can give two holders)",
        "",
    ),
    (", or on new servers `leasehold members new --failovers`", ""),
    ("run `leasehold members failovers on`", "call allow_failovers() once"),
    (
        "declare a fresh namespace new (\"Test your service\" in docs/guide.md)",
        "use leasehold.fresh_namespace() after each flush or restart",
    ),
    ("LEASEHOLD_FAILOVERS=on", "failovers=True"),
    ("the setting tls_insecure", "tls_insecure=True"),
];

/// Follows advice that only an operator can carry out, such as to move a set.
const COMMAND: &str = " (the command `leasehold` is not in this package: see docs/operations.md)";

pub(crate) fn for_python(message: impl ToString) -> String {
    let text = TERMS.iter().fold(message.to_string(), |text, (theirs, ours)| text.replace(theirs, ours));
    if text.contains("`leasehold ") { text + COMMAND } else { text }
}
