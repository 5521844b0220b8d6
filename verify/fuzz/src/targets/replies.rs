//! An endpoint's reply, with an element on each line: `:` and an integer, `$` and text, `%` and bytes, `*` and a nested
//! element, or `-` for null. The first line is the number of operations.

use leasehold::internal::fuzzing::{Element, batch_reply, join_reply, server_error, wake};
use leasehold_proto::engine::Notification;
use leasehold_proto::wire::call::CallError;
use leasehold_proto::wire::{BATCH_LEN_MAX, BatchReply};
use leasehold_proto::{HandOver, Reply};

pub(super) fn run(text: &str) {
    let mut lines = text.split('\n');
    let operations = lines.next().and_then(|count| count.parse::<usize>().ok()).unwrap_or_default();
    let operations = operations.min(BATCH_LEN_MAX);
    let elements: Vec<Element> = lines.map(element).collect();
    if let Some(Notification::HandOver(HandOver { name, owner, member, .. })) =
        elements.first().cloned().and_then(wake)
    {
        let word = match elements.first() {
            Some(Element::Text(text)) => text.clone(),
            Some(Element::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            other => panic!("{other:?} is read as a hand-over of {name}"),
        };
        assert!(
            word.to_ascii_lowercase().starts_with(&format!("{} {owner} ", name.key().to_ascii_lowercase()))
                && word.ends_with(&*member)
        );
    }
    let reply = Element::Array(elements.clone());
    match batch_reply(reply.clone(), operations) {
        Ok(BatchReply::Done { server_time_us, replies }) => {
            assert_eq!(replies.len(), operations);
            // Encoding the replies as the function library does returns the input.
            let mut printed: Vec<Element> = server_time_us.map(int).into_iter().collect();
            printed.extend(replies.iter().flat_map(print));
            let texts = elements.iter().zip(&printed).map(|(read, printed)| fill(read, printed));
            assert_eq!(texts.collect::<Vec<_>>(), printed);
        }
        Ok(BatchReply::NotAdmitted(_)) => assert_eq!(elements.first(), Some(&Element::Int(-1))),
        Err(CallError::Unknown(trouble)) => assert!(!trouble.problem.is_empty()),
        // An invalid reply does not prove that nothing ran.
        Err(error) => panic!("{error:?}"),
    }
    match join_reply(reply) {
        Ok(joined) => {
            assert_eq!(elements.first(), Some(&int(joined.server_time_us)));
            let left_ms = joined.quarantine.map_or(0, |quarantine| quarantine.left_ms);
            assert_eq!(elements.get(8), Some(&int(left_ms)));
        }
        Err(CallError::Unknown(trouble)) => assert!(!trouble.problem.is_empty()),
        Err(error) => panic!("{error:?}"),
    }
}

/// An error message of a server.
pub(super) fn errors(text: &str) {
    let error = server_error(text);
    match &error {
        CallError::NoLibrary => assert!(text.contains("Function not found")),
        CallError::Unknown(_) => {}
        _ => {
            let word = text.split(' ').next().unwrap_or_default();
            let proves = word.chars().all(|c| c.is_ascii_uppercase())
                || ["unknown command", "user executing the script", "ACL failure in script"]
                    .iter()
                    .any(|part| text.contains(part));
            assert!(proves, "{word:?} proves that nothing ran");
            assert!(!error.trouble().problem.is_empty());
        }
    }
    assert!(error.to_string().len() < 300 + text.len());
}

fn element(line: &str) -> Element {
    let number = |digits: &str| digits.parse().ok().map(Element::Int);
    match line.split_at_checked(1) {
        Some((":", digits)) => number(digits).unwrap_or(Element::Null),
        Some(("$", text)) => Element::Text(text.to_owned()),
        Some(("%", bytes)) => Element::Bytes(bytes.as_bytes().to_vec()),
        Some(("*", line)) => Element::Array(vec![Element::Text(line.to_owned())]),
        _ => Element::Null,
    }
}

/// The number as an element, or null if it is too large for a reply.
fn int(number: u64) -> Element {
    i64::try_from(number).map_or(Element::Null, Element::Int)
}

/// The code and value of a reply. The value is null if clients ignore it.
fn print(reply: &Reply) -> [Element; 2] {
    let (code, value) = match reply {
        Reply::Granted { fence } => (1, int(fence.get())),
        Reply::Released => (2, Element::Null),
        Reply::Held { left_ms } => (3, int(*left_ms)),
        Reply::Missing => (4, Element::Null),
        Reply::Superseded => (6, Element::Null),
        Reply::Quarantined { left_ms } => (7, int(*left_ms)),
        Reply::TtlTooLong { max_ms } => (8, int(*max_ms)),
        Reply::Refused(reason) => (9, Element::Text(reason.to_string())),
        Reply::Waiting { left_ms, ahead, is_far } => {
            (10, int(u64::from(*is_far) << 52 | u64::from(*ahead) << 32 | left_ms))
        }
        Reply::Revoked(reason) => (9, Element::Text(format!("REVOKED {reason}"))),
        // Any code that this client does not know.
        Reply::Unknown(_) => return [Element::Null, Element::Null],
        Reply::NotSent(_) | Reply::Dropped(_) | Reply::Contradicted => {
            panic!("no endpoint replies {reply:?}")
        }
    };
    [Element::Int(code), value]
}

/// The element that was read, or null if clients ignore it.
fn fill(read: &Element, printed: &Element) -> Element {
    match (read, printed) {
        (_, Element::Null) => Element::Null,
        (Element::Bytes(bytes), _) => Element::Text(String::from_utf8_lossy(bytes).into_owned()),
        (read, _) => read.clone(),
    }
}
