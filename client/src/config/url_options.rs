//! The options of redis-py and Celery in a URL, so that one setting can serve them and this client.

use std::collections::BTreeSet;
use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::tls::TlsParts;

/// Options that tune redis-py's connections. This client has its own timeouts and checks, which its leases depend on.
const IGNORED: [&str; 11] = [
    "socket_timeout",
    "socket_connect_timeout",
    "socket_keepalive",
    "timeout",
    "retry_on_timeout",
    "health_check_interval",
    "max_connections",
    "client_name",
    "decode_responses",
    "protocol",
    // A certificate that is verified must always name its host.
    "ssl_check_hostname",
];

/// For an error about an unknown option.
pub(super) const KNOWN: &str =
    "db, username, password, ssl_ca_certs, ssl_certfile, ssl_keyfile and ssl_cert_reqs";

/// What is percent-encoded in a file's path.
const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// The options that any kind of URL may have.
#[derive(Clone, Default)]
pub(crate) struct UrlOptions {
    /// It wins over the number after the host, as in redis-py.
    pub(super) database: Option<u8>,
    /// For this URL alone.
    pub(crate) tls: TlsParts,
    pub(crate) ignored: Vec<&'static str>,
    /// The options so far, and those among them that came more than once.
    seen: BTreeSet<String>,
    pub(super) repeated: BTreeSet<String>,
}

impl UrlOptions {
    /// Takes an option with its decoded value. Returns whether it is known. An error shows no value, because that may
    /// be a part of a password.
    pub(super) fn take(&mut self, name: &str, value: &str, is_encrypted: bool) -> Result<bool, String> {
        match name {
            // redis-py skips these, so templates write them for settings that are not set.
            "db" | "virtual_host" | "ssl_ca_certs" | "ssl_certfile" | "ssl_keyfile" if value.is_empty() => {
                return Ok(true);
            }
            "db" | "virtual_host" => {
                let number = value.parse().map_err(|_| format!("{name} is a database number, 0 to 255"))?;
                self.database = Some(number);
            }
            "ssl_ca_certs" => self.tls.ca = Some(value.into()),
            "ssl_certfile" => self.tls.cert = Some(value.into()),
            "ssl_keyfile" => self.tls.key = Some(value.into()),
            "ssl_cert_reqs" => {
                let is_none = is_none(value)?;
                if self.tls.insecure.replace(is_none) == Some(!is_none) {
                    return Err("ssl_cert_reqs is repeated, and turns verification both on and off; remove one of them".to_owned());
                }
            }
            _ => {
                let ignored = IGNORED.into_iter().find(|known| *known == name);
                self.ignored.extend(ignored.filter(|name| !self.ignored.contains(name)));
                return Ok(ignored.is_some());
            }
        }
        if !is_encrypted && self.tls != TlsParts::default() {
            return Err(format!("it has {name}, but its scheme is not for TLS"));
        }
        self.note(if name == "virtual_host" { "db" } else { name });
        Ok(true)
    }

    /// Notes an option that has only one value. The last one counts.
    pub(super) fn note(&mut self, name: &str) {
        if !self.seen.insert(name.to_owned()) {
            self.repeated.insert(name.to_owned());
        }
    }

    /// Checks the options against each other, after the last one.
    pub(super) fn finish(mut self) -> Result<Self, String> {
        let tls = &mut self.tls;
        if tls.insecure == Some(true) && tls.ca.is_some() {
            return Err("ssl_cert_reqs=none would ignore ssl_ca_certs; remove one of them".to_owned());
        }
        if tls.cert.is_none() && tls.key.is_some() {
            return Err("ssl_keyfile needs ssl_certfile".to_owned());
        }
        // Python's `ssl` lets one file have both.
        tls.key = tls.key.take().or_else(|| tls.cert.clone());
        Ok(self)
    }

    /// The options for TLS as they stand in a URL, after `separator`. Empty if there are none.
    pub(super) fn tls_query(&self, mut separator: char) -> String {
        let TlsParts { ca, cert, key, insecure, .. } = &self.tls;
        let mut query = String::new();
        let mut add = |name: &str, value: &dyn fmt::Display| {
            query += &format!("{separator}{name}={value}");
            separator = '&';
        };
        for (name, path) in [("ssl_ca_certs", ca), ("ssl_certfile", cert), ("ssl_keyfile", key)] {
            if let Some(path) = path {
                add(name, &utf8_percent_encode(&path.to_string_lossy(), IN_PATH));
            }
        }
        if let Some(insecure) = insecure {
            add("ssl_cert_reqs", &if *insecure { "none" } else { "required" });
        }
        query
    }
}

/// Reads `ssl_cert_reqs`. To a client, Python's `optional` means the same as `required`.
fn is_none(value: &str) -> Result<bool, &'static str> {
    let value = value.to_ascii_lowercase();
    match value.strip_prefix("cert_").unwrap_or(&value) {
        "none" => Ok(true),
        "optional" | "required" => Ok(false),
        _ => Err("ssl_cert_reqs is required, optional or none, each also as in CERT_REQUIRED"),
    }
}
