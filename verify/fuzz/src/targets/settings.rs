//! Settings of a client. Each line is an endpoint's URL, or `setting=value`; times are in milliseconds.

use std::time::Duration;

use leasehold::internal::settings::space;
use leasehold::{Client, Credentials, Tls};

/// More lines than any configuration has.
const LINES_MAX: usize = 64;

pub(super) fn run(text: &str) {
    let mut builder = Client::builder();
    let mut urls = Vec::new();
    for line in text.lines().take(LINES_MAX) {
        let (setting, value) = line.split_once('=').unwrap_or(("", line));
        let time = Duration::from_millis(value.parse().unwrap_or(u64::MAX));
        builder = match setting {
            "namespace" => builder.namespace(value),
            "ttl" => builder.ttl(time),
            "min_ttl" => builder.min_ttl(time),
            "max_ttl" => builder.max_ttl(time),
            "wait" => builder.wait(time),
            "request_timeout" => builder.request_timeout(time),
            "connect_timeout" => builder.connect_timeout(time),
            "refresh_credentials" => builder.refresh_credentials(time),
            "tls" => builder.tls(Tls::new()),
            "credentials" => {
                builder.credentials(|_| async { Ok::<_, std::fmt::Error>(Credentials::password("p")) })
            }
            _ => {
                urls.push(line);
                builder
            }
        };
    }
    let builder = builder.endpoints(urls.iter().copied());
    assert!(format!("{builder:?}").len() < 2_000 + 30 * text.len());
    match space(&builder) {
        Ok(space) => {
            assert!((1..=15).contains(&urls.len()), "{} endpoints", urls.len());
            // The function library reads namespace and database from one argument, and splits it at the last `@`.
            assert!(!space.namespace.is_empty() && !space.namespace.contains(['@', ' ', '\n']));
        }
        Err(error) => {
            let message = error.to_string();
            assert!(!message.is_empty() && message.len() < 500 + 10 * text.len(), "{message}");
        }
    }
}
