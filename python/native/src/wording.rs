//! The crate's messages in Python's terms. Some advice comes from the servers, whose function library cannot know
//! who asks.

/// How the crate's advice to run a command begins and ends, and the package's words. The endpoints stand in between.
///
/// No advice skips a quarantine outside of tests. A server that has lost its data looks new, and a web service meets that far more often.
const COMMANDS: [(&str, &str, &str); 3] = [
    (" (to skip the wait of new servers", "two holders)", ""),
    (", or on new servers `leasehold members new", "two holders", ""),
    ("run `leasehold members failovers on", "`", "call allow_failovers() once"),
];

/// The crate's words, and the package's. The tests provoke each of them.
const TERMS: [(&str, &str); 5] = [
    ("once (with your LEASEHOLD_USER, LEASEHOLD_PASSWORD or TLS settings)", "once"),
    ("once (add your Sentinels' login to each URL)", "once"),
    (
        "declare a fresh namespace new (\"Test your service\" in docs/guide.md)",
        "use leasehold.fresh_namespace() after each flush or restart",
    ),
    ("LEASEHOLD_FAILOVERS=on", "failovers=True"),
    ("the setting tls_insecure", "tls_insecure=True"),
];

/// Follows advice that only an operator can carry out, such as to move a set.
const COMMAND: &str = " (the command `leasehold` is not in this package: see docs/deploy.md)";

pub(crate) fn for_python(message: impl ToString) -> String {
    let text = COMMANDS.iter().fold(message.to_string(), |text, (start, end, ours)| {
        let mut parts = text.split(start);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |text, part| text + ours + part.split_once(end).map_or(part, |(_, rest)| rest))
    });
    let text = TERMS.iter().fold(text, |text, (theirs, ours)| text.replace(theirs, ours));
    if text.contains("`leasehold ") { text + COMMAND } else { text }
}
