//! Shows a URL without its password, even if the URL is malformed.

use std::net::Ipv6Addr;

/// What may be shown of a URL.
struct Visible<'a> {
    /// The scheme with its `://`, or nothing.
    scheme: &'a str,
    /// Whether a user or password was removed before the place.
    had_login: bool,
    /// The host, port and path.
    place: String,
}

/// The URL without user, password and options.
#[must_use]
pub fn without_password(url: &str) -> String {
    let Visible { scheme, place, .. } = visible(url);
    format!("{scheme}{place}")
}

/// The same for an error about the URL. It marks a removed login, because the mistake may be there.
pub(super) fn redact(url: &str) -> String {
    let Visible { scheme, had_login, place } = visible(url);
    format!("{}{place}", if had_login { "…@" } else { scheme })
}

/// Removes everything that may be a password: the text before an `@`; without an `@`, the text after a colon
/// unless it is a port; and everything after a `?` or `#`.
fn visible(url: &str) -> Visible<'_> {
    // In a URL without a scheme, the `://` may be inside a password or an option.
    let scheme_len = url.find("://").filter(|&at| !url[..at].contains([':', '@', '?', '#']));
    let (scheme, rest) = url.split_at(scheme_len.map_or(0, |len| len + 3));
    let end = rest.find(['?', '#']).unwrap_or(rest.len());
    let (had_login, place) = match rest.rfind('@') {
        // The `@` may be inside an option, or the `?` inside a password.
        Some(at) if end < at => (false, "…".to_owned()),
        Some(at) => (true, rest[at + 1..end].to_owned()),
        None => match rest[..end].split_once(':') {
            Some((host, _)) if !has_only_addresses(&rest[..end]) => (false, format!("{host}:…")),
            _ => (false, rest[..end].to_owned()),
        },
    };
    Visible { scheme, had_login, place }
}

/// Whether each colon before the path belongs to an address. A URL of PostgreSQL may list several.
fn has_only_addresses(place: &str) -> bool {
    let is_port = |port: &str| !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    let is_address = |address: &str| match address.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((ip, port)) => {
            ip.parse::<Ipv6Addr>().is_ok() && (port.is_empty() || port.strip_prefix(':').is_some_and(is_port))
        }
        None => address.split_once(':').is_some_and(|(host, port)| !host.is_empty() && is_port(port)),
    };
    place.split('/').next().unwrap_or_default().split(',').all(is_address)
}

#[cfg(test)]
mod tests {
    use super::{redact, without_password};

    #[test]
    fn passwords_are_not_shown() {
        for (url, shown, in_error) in [
            ("redis://:s3cret@host:6379/1", "redis://host:6379/1", "…@host:6379/1"),
            ("redis://user:p@ss@host", "redis://host", "…@host"),
            ("redis://user:pa/ss@host", "redis://host", "…@host"),
            ("redis://user:pa?ss@host", "redis://…", "redis://…"),
            ("user:pass@host", "host", "…@host"),
            ("user:pa://ss@host", "host", "…@host"),
            ("postgres://host/db?user=me&password=s3cret", "postgres://host/db", "postgres://host/db"),
            ("host?password=pa://ss", "host", "host"),
        ] {
            assert_eq!([without_password(url), redact(url)], [shown, in_error], "{url}");
        }
    }

    #[test]
    fn a_password_is_not_shown_if_the_host_was_forgotten() {
        for (url, shown) in [
            ("redis://user:s3cret", "redis://user:…"),
            ("redis://:1234", "redis://:…"),
            ("redis://user:12,34", "redis://user:…"),
            ("redis://[user:s3cret]", "redis://[user:…"),
        ] {
            assert_eq!([without_password(url), redact(url)], [shown; 2], "{url}");
        }
    }

    #[test]
    fn a_url_without_a_password_is_shown_in_full() {
        for url in [
            "redis://host:6379",
            "redis://[::1]",
            "redis://[::1]:7000/2",
            "unix:///run/a.sock",
            "postgres://a:5432,b:5433/db",
        ] {
            assert_eq!([without_password(url), redact(url)], [url; 2]);
        }
    }
}
