//! What an adapter prints for loadgen.

#[expect(dead_code, reason = "only the reader is fuzzed")]
#[path = "../../../../loadgen/engine/src/locks/exec/protocol.rs"]
mod protocol;

use protocol::{Answer, LINE_BYTES_MAX, SHOWN_CHARS_MAX, shown, take_line};

const PASSWORD: &str = "s3cret";

pub(super) fn run(bytes: &[u8]) {
    let mut printed = Vec::new();
    // A pipe delivers any parts.
    for part in bytes.chunks(1 + bytes.len() % 97) {
        printed.extend(part);
        loop {
            match take_line(&mut printed) {
                Ok(Some(line)) => read(&line),
                Ok(None) => break,
                Err(message) => return check_message(&message),
            }
        }
        assert!(printed.len() <= LINE_BYTES_MAX);
    }
}

fn read(line: &[u8]) {
    let answer = match Answer::parse(line) {
        Ok(answer) => answer,
        Err(message) => return check_message(&message),
    };
    let again = serde_json::to_vec(&answer).expect("an answer can be printed");
    assert_eq!(Answer::parse(&again).as_ref(), Ok(&answer));
    let window_ns = 100..=200;
    match (answer.check_times(&window_ns), answer) {
        (Err(message), _) => check_message(&message),
        // The checker relies on this order.
        (Ok(()), Answer::Released(lease)) => {
            let times = [lease.call_ns, lease.granted_ns].into_iter().chain(lease.writes_ns);
            let times: Vec<u64> =
                times.chain([lease.release_ns, lease.released_ns]).map(|time| time.0).collect();
            assert!(times.is_sorted() && times.iter().all(|time| window_ns.contains(time)), "{times:?}");
        }
        (Ok(()), _) => {}
    }
}

fn check_message(message: &str) {
    let message = shown(message, &[PASSWORD.to_owned()]);
    assert!(message.chars().count() <= SHOWN_CHARS_MAX + 1);
    assert!(!message.contains(PASSWORD) && !message.contains(char::is_control), "{message:?}");
}
