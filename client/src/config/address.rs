//! A server's address, as written in a URL.

use std::path::PathBuf;

use url::{Host, Url};

use super::redaction::redact;
use super::url_options::{KNOWN, UrlOptions};
use super::{Credentials, Destination, Lookup};
use crate::error::{ConfigError, excerpt};

pub(super) const DEFAULT_PORT: u16 = 6379;
const PASSWORD: &str = "password=";
/// For a URL that was written for redis-rs.
pub(super) const INSECURE: &str =
    "to encrypt without verifying the certificate, replace #insecure with the option ?ssl_cert_reqs=none";

/// A server's address.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) location: Location,
    pub(crate) database: u8,
    /// The user and password in the URL, if there are any.
    pub(crate) login: Option<Credentials>,
    /// How to find the server, unless it is at `location`.
    pub(crate) lookup: Option<Lookup>,
    pub(crate) options: UrlOptions,
}

/// Where the server listens.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Location {
    /// `host` is a name or an address. IPv6 addresses have no brackets here.
    Tcp { host: String, port: u16, tls: bool },
    /// A Unix domain socket.
    Unix { path: PathBuf },
}

impl Location {
    /// Host and port, or the path of the socket.
    pub(crate) fn label(&self) -> String {
        match self {
            Self::Tcp { host, port, .. } if host.contains(':') => format!("[{host}]:{port}"),
            Self::Tcp { host, port, .. } => format!("{host}:{port}"),
            Self::Unix { path } => path.display().to_string(),
        }
    }
}

impl Address {
    /// Parses the URL of a single server.
    pub(crate) fn parse(text: &str) -> Result<Self, ConfigError> {
        let address = match text.split_once("://") {
            None => Err("it names no scheme".to_owned()),
            Some((scheme, rest)) => match scheme.to_ascii_lowercase().as_str() {
                "redis" | "valkey" => tcp(text, false, DEFAULT_PORT),
                "rediss" | "valkeys" => tcp(text, true, DEFAULT_PORT),
                "unix" | "redis+unix" | "valkey+unix" | "redis+socket" => unix(rest),
                other if other.contains("sentinel") || other.contains("cluster") => Err(
                    "write redis-cluster://HOST:PORT, or redis-sentinel://HOST:PORT?sentinelServiceName=NAME"
                        .to_owned(),
                ),
                _ => Err("the scheme must be redis, rediss or unix".to_owned()),
            },
        };
        // An invalid URL is not shown in full, because it may contain a password.
        address.map_err(|reason| ConfigError::Url { endpoint: redact(text), reason })
    }

    /// The URL without user and password.
    pub(crate) fn url(&self) -> String {
        let label = self.label();
        match (&self.location, self.database) {
            (Location::Tcp { tls, .. }, database) => {
                let scheme = if *tls { "rediss" } else { "redis" };
                let database = if database == 0 { String::new() } else { format!("/{database}") };
                self.lookup.as_ref().map_or_else(
                    || format!("{scheme}://{label}{database}{}", self.options.tls_query('?')),
                    |lookup| lookup.url(scheme, &database) + &self.options.tls_query('&'),
                )
            }
            (Location::Unix { .. }, 0) => format!("unix://{label}"),
            (Location::Unix { .. }, database) => format!("unix://{label}?db={database}"),
        }
    }

    /// Whether connections use TLS.
    pub(crate) const fn is_encrypted(&self) -> bool {
        matches!(self.location, Location::Tcp { tls: true, .. })
    }

    /// The endpoint, and the server at its present location.
    pub(crate) fn destination(&self) -> Destination {
        let (host, port) = match &self.location {
            Location::Tcp { host, port, .. } => (host.clone(), Some(*port)),
            Location::Unix { .. } => (self.location.label(), None),
        };
        Destination { label: self.label(), host, port }
    }

    /// Host and port, the path of the socket, the slot, or the service.
    pub(crate) fn label(&self) -> String {
        self.lookup.as_ref().map_or_else(|| self.location.label(), |lookup| lookup.label.clone())
    }
}

/// `redis[s]://[[user]:password@]host[:port][/database][?option=value&…]`
///
/// Characters in the password need no encoding: no `@` can follow the host.
pub(super) fn tcp(text: &str, tls: bool, default_port: u16) -> Result<Address, String> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("redis", text));
    let (user, place) = rest.rsplit_once('@').unwrap_or(("", rest));
    if has_options(user) {
        return Err(
            "what follows the ? could be an option or part of a password: in a password ? is written %3F, and @ is %40"
                .to_owned(),
        );
    }
    let url = Url::parse(&format!("{scheme}://{place}")).map_err(|error| error.to_string())?;
    let host = match url.host() {
        Some(Host::Ipv6(address)) => address.to_string(),
        // Host names ignore case. A server listed in two spellings would vote twice.
        Some(host) if !host.to_string().is_empty() => host.to_string().to_ascii_lowercase(),
        _ => return Err("it names no host".to_owned()),
    };
    let (options, login) = options(user, url.query().unwrap_or_default(), tls, text)?;
    match url.fragment() {
        Some("insecure") => return Err(INSECURE.to_owned()),
        Some(_) => return Err("a # in a password is written %23".to_owned()),
        None => {}
    }
    let database = match url.path().trim_matches('/') {
        "" => 0,
        number => number.parse().map_err(|_| "after the host comes a database number, 0 to 255")?,
    };
    Ok(Address {
        location: Location::Tcp { host, port: url.port().unwrap_or(default_port), tls },
        database: options.database.unwrap_or(database),
        login,
        lookup: None,
        options,
    })
}

/// Reads the parts of a single server's `url` that precede the `@`, and follow the `?`. The first wins, as in redis-py.
fn options(
    user: &str,
    query: &str,
    is_encrypted: bool,
    url: &str,
) -> Result<(UrlOptions, Option<Credentials>), String> {
    let mut options = UrlOptions::default();
    let (mut username, mut password) = (String::new(), String::new());
    for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
        let part = match &*name {
            "username" => &mut username,
            "password" => &mut password,
            _ if options.take(&name, &value, is_encrypted)? => continue,
            _ => return Err(format!("{} is not known; a URL has {KNOWN}", named(&name, url))),
        };
        *part = value.into_owned();
        options.note(&name);
    }
    let first = user.split_once(':').unwrap_or((user, ""));
    let choose = |first: &str, option| if first.is_empty() { Ok(option) } else { decoded(first) };
    Ok((options.finish()?, login(choose(first.0, username)?, choose(first.1, password)?)?))
}

/// Whether the text before the last `@` looks like a host with options, so that the `@` belongs to an option.
fn has_options(user: &str) -> bool {
    user.split_once('?').is_some_and(|(place, query)| {
        let port_and_path = place.split_once(':').map_or("", |(_, port)| port);
        query.contains(PASSWORD)
            || query.contains('=') && port_and_path.bytes().all(|byte| byte.is_ascii_digit() || byte == b'/')
    })
}

/// Parses the part after `unix://`: `[[user]:password@][localhost]/path[?db=N][&password=…]`. This is not a strict URL,
/// because a strict URL has no user without a host.
fn unix(rest: &str) -> Result<Address, String> {
    if cfg!(windows) {
        return Err(
            "this client has no Unix sockets on Windows, so name the server's host and port".to_owned()
        );
    }
    if rest.contains('#') {
        return Err("a # is written %23".to_owned());
    }
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let slash = location.find('/').ok_or("it names no path")?;
    let (authority, path) = location.split_at(slash);
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    if !host.is_empty() && host != "localhost" {
        return Err("the path of a socket is absolute: unix:///run/redis.sock".to_owned());
    }
    // Without this check, the end of a password could be shown as a part of the path.
    if path.contains('@') && location.rsplit_once('@').is_some_and(|(before, _)| before.contains(':')) {
        return Err("user and password come before the path; in all of them @ is written %40, : is %3A, and in a password / is %2F".to_owned());
    }
    let path = decoded(path)?;
    if path == "/" {
        return Err("it names no path".to_owned());
    }
    // Released versions read a + in a socket's password as itself, and not as a space.
    let (options, login) = options(user, &query.replace('+', "%2B"), false, rest)?;
    Ok(Address {
        location: Location::Unix { path: path.into() },
        database: options.database.unwrap_or_default(),
        login,
        lookup: None,
        options,
    })
}

/// The user and password of a URL, decoded.
pub(super) fn login(username: String, password: String) -> Result<Option<Credentials>, String> {
    match (username, password) {
        (username, password) if username.is_empty() && password.is_empty() => Ok(None),
        // An empty password would log in as the default user instead.
        (_, password) if password.is_empty() => Err("it names a user and no password".to_owned()),
        (username, password) if username.is_empty() => Ok(Some(Credentials::password(password))),
        (username, password) => Ok(Some(Credentials::new(username, password))),
    }
}

/// How an error message names an unknown option. It never shows the value, which may be a password. If an `@`
/// follows, it does not show the name either: the text may be the end of a password with an unescaped `?`.
pub(super) fn named(option: &str, url: &str) -> String {
    let query = url.split_once('?').map_or("", |(_, query)| query);
    if query.contains('@') {
        "what follows the ? (in a password it is written %3F)".to_owned()
    } else if query.contains(PASSWORD) && option != "password" {
        "an option (in a password, & is written %26)".to_owned()
    } else {
        format!("the option {:?}", excerpt(option))
    }
}

pub(super) fn decoded(part: &str) -> Result<String, String> {
    let text = percent_encoding::percent_decode_str(part).decode_utf8();
    text.map(std::borrow::Cow::into_owned)
        .map_err(|_| "user, password and path must be UTF-8, percent-encoded".to_owned())
}
