//! An adapter for `loadgen --lock exec:`, in version 1 of the protocol. It serves one request at a time, which is a lock for one node.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};

use super::Finished;

const REASONS: [&str; 6] =
    ["held", "held_or_unreachable", "no_quorum", "validity_exhausted", "unknown", "refused"];

fn now_ns() -> i64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

pub(crate) fn serve() -> Finished {
    let stamp = || now_ns().to_string();
    for (count, line) in std::io::stdin().lines().enumerate() {
        let request: Value = serde_json::from_str(&line?)?;
        let number = |field: &str| request[field].as_u64().unwrap_or_else(|| panic!("no {field}: {request}"));
        let answer = match request["type"].as_str() {
            Some("hello") => {
                assert_eq!((number("version"), number("node"), number("ttl_ms")), (1, 0, 9_000));
                assert!(request["servers"][0].is_string(), "{request}");
                json!({"type": "ready", "version": 1, "about": "frozen"})
            }
            Some("clock") => json!({"type": "clock", "now_ns": stamp()}),
            Some("acquire") if count % 2 == 0 => json!({
                "type": "refused", "id": number("id"), "call_ns": stamp(), "reason": REASONS[count / 2 % 6],
                "error": "every other one", "server": 0,
            }),
            Some("acquire") => {
                assert!(request["name"].is_string() && number("wait_ms") > 0, "{request}");
                let (call, granted, first) = (stamp(), stamp(), stamp());
                std::thread::sleep(Duration::from_micros(number("hold_us")));
                let (second, release, released) = (stamp(), stamp(), stamp());
                json!({
                    "type": "released", "id": number("id"), "call_ns": call, "granted_ns": granted,
                    "writes_ns": [first, second], "valid_until_ns": (now_ns() + 1_000_000_000).to_string(),
                    "token": count.to_string(), "release": "clean", "release_ns": release, "released_ns": released,
                })
            }
            _ => panic!("{request}"),
        };
        println!("{answer}");
    }
    Ok(())
}
