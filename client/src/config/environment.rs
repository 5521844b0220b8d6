//! Settings from environment variables or from a file.

use std::env;
use std::io::ErrorKind;

use super::file::{self, SETTINGS_KIB_MAX};
use super::tls::TlsParts;
use leasehold_proto::advice::Origin;
use leasehold_proto::membership::address::is_same;

use super::{Address, ClientBuilder, Credentials, Endpoints, Tls, text};
use crate::error::ConfigError;

const ENDPOINTS: &str = "LEASEHOLD_ENDPOINTS";
const NAMESPACE: &str = "LEASEHOLD_NAMESPACE";
const AUTO_CREATE: &str = "LEASEHOLD_AUTO_CREATE";
const FAILOVERS: &str = "LEASEHOLD_FAILOVERS";
const USER: &str = "LEASEHOLD_USER";
const PASSWORD: &str = "LEASEHOLD_PASSWORD";
const TLS_CA: &str = "LEASEHOLD_TLS_CA";
const TLS_CERT: &str = "LEASEHOLD_TLS_CERT";
const TLS_KEY: &str = "LEASEHOLD_TLS_KEY";
const TLS_SERVER_NAME: &str = "LEASEHOLD_TLS_SERVER_NAME";
const TLS_INSECURE: &str = "LEASEHOLD_TLS_INSECURE";
const FILE: &str = "LEASEHOLD_CONFIG";
/// The settings that a file may have.
const IN_FILE: [&str; 11] = [
    ENDPOINTS,
    NAMESPACE,
    AUTO_CREATE,
    FAILOVERS,
    USER,
    PASSWORD,
    TLS_CA,
    TLS_CERT,
    TLS_KEY,
    TLS_SERVER_NAME,
    TLS_INSECURE,
];
const DEFAULT_FILE: &str = "/etc/leasehold.env";

impl ClientBuilder {
    /// Reads settings from the environment, like the command `leasehold`:
    ///
    /// | name | value |
    /// |---|---|
    /// | `LEASEHOLD_ENDPOINTS` | URLs as for [`endpoints`](Self::endpoints), separated by commas or spaces |
    /// | `LEASEHOLD_NAMESPACE` | see [`namespace`](Self::namespace) |
    /// | `LEASEHOLD_AUTO_CREATE` | `on` or `off`, see [`auto_create`](Self::auto_create) |
    /// | `LEASEHOLD_FAILOVERS` | `on` or `off`, see [`failovers`](Self::failovers). `true`, `yes`, `1` and their opposites work too |
    /// | `LEASEHOLD_USER`, `LEASEHOLD_PASSWORD` | for URLs without a password. Without a user, the password is the server's `requirepass` |
    /// | `LEASEHOLD_TLS_CA` | a file with root certificates for `rediss://` endpoints, replacing the system's: [`Tls::roots_file`] |
    /// | `LEASEHOLD_TLS_CERT`, `LEASEHOLD_TLS_KEY` | files with the client's certificate and its key: [`Tls::identity_files`] |
    /// | `LEASEHOLD_TLS_SERVER_NAME` | the host that the servers' certificates must name: [`Tls::server_name`] |
    /// | `LEASEHOLD_TLS_INSECURE` | `on` encrypts without verifying those certificates: [`Tls::insecure`] |
    ///
    /// If `LEASEHOLD_ENDPOINTS` is not set, missing settings come from a file with lines `NAME=value`, in the
    /// format of systemd and Docker. `LEASEHOLD_CONFIG` names this file; the default is `/etc/leasehold.env`.
    /// Lines may begin with `export`, values may be quoted, and a space and `#` begin a comment. Later calls
    /// on the builder override these settings. A line that cannot be read, or has a misspelt name, is logged as
    /// a warning. If the file is not read, but has the same servers and another namespace, the client must name its own.
    ///
    /// A user's other processes can read the environment, and everybody can read command-line arguments. Keep
    /// passwords in the file, with mode 0600.
    ///
    /// # Errors
    /// [`ConfigError::NoEndpoints`] if neither the environment nor the file lists endpoints.
    /// [`ConfigError::File`] or [`ConfigError::Tls`] if a file cannot be read. [`ConfigError::Switch`] if
    /// `LEASEHOLD_AUTO_CREATE` is neither on nor off. No error contains a value.
    pub fn from_env() -> Result<Self, ConfigError> {
        Self::read_env(|_| None, |warning| tracing::warn!("{warning}"))
    }

    /// Like [`from_env`](Self::from_env), but a command-line argument overrides its variable. Tells `warn` of each line of the file
    /// that is ignored.
    pub(crate) fn read_env(
        argument: impl Fn(&str) -> Option<String>,
        warn: impl Fn(&str),
    ) -> Result<Self, ConfigError> {
        let variable =
            |name: &str| argument(name).or_else(|| env::var(name).ok()).and_then(|value| cleaned(&value));
        let named = variable(FILE);
        let path = named.as_deref().unwrap_or(DEFAULT_FILE);
        let wrong = |reason| ConfigError::File { path: path.into(), reason };
        let file = match variable(ENDPOINTS) {
            Some(_) => String::new(),
            None => match file::read(path.as_ref(), SETTINGS_KIB_MAX) {
                Ok(bytes) => text::decode(&bytes),
                Err(error) if error.kind() == ErrorKind::NotFound && named.is_none() => String::new(),
                Err(error) => return Err(wrong(error.to_string())),
            },
        };
        // A setting that is lost in silence could put staging into production's namespace.
        for ignored in text::ignored_lines(&file, &IN_FILE) {
            warn(&format!("{path}: {ignored}"));
        }
        let in_file = |name| text::value_of(name, &file).map_err(wrong);
        let setting = |name| match variable(name) {
            Some(value) => Ok(Some(value)),
            None => in_file(name).map(|found| found.map(|setting| setting.value)),
        };
        let endpoints = match (variable(ENDPOINTS), in_file(ENDPOINTS)?) {
            (Some(list), _) => text::urls(&list),
            (None, Some(text::Setting { line, value })) => {
                let urls = text::urls(&value);
                if let Err(error) = Address::parse_all(&urls) {
                    return Err(wrong(format!("line {line}: {error}")));
                }
                urls
            }
            (None, None) => match text::odd_line(&file) {
                Some(line) => return Err(wrong(format!("line {line} is not NAME=value"))),
                None => Vec::new(),
            },
        };
        if endpoints.is_empty() {
            return Err(ConfigError::NoEndpoints);
        }
        let unread = variable(ENDPOINTS).and_then(|_| namespace_for(&endpoints, path));
        let unread_namespace = unread.map(|namespace| (path.to_owned(), namespace));
        let mut builder = Self { unread_namespace, ..Self::default() }.endpoints(endpoints);
        if let Some(namespace) = setting(NAMESPACE)? {
            builder = builder.namespace(namespace);
        }
        builder.auto_create = auto_create(setting(AUTO_CREATE)?)?;
        builder = builder.failovers(is_on(FAILOVERS, setting(FAILOVERS)?, &warn));
        if let Some(password) = setting(PASSWORD)? {
            builder.login = Some(Credentials { username: setting(USER)?, password });
        }
        Ok(Self { origin: Origin::Environment, tls: tls(setting, &warn)?, ..builder })
    }

    /// The namespace. Without one, the default must not contradict the environment: this client would work beside the real holders.
    pub(super) fn chosen_namespace(&self) -> Result<&str, ConfigError> {
        let unread = match (&self.namespace, &self.endpoints) {
            (Some(namespace), _) => return Ok(namespace),
            (None, Endpoints::Memory(_)) => None,
            (None, Endpoints::Urls(_)) => of_process(NAMESPACE)
                .map(|value| (NAMESPACE.to_owned(), value))
                .or_else(|| self.unread_namespace.clone()),
        };
        match unread.filter(|(_, namespace)| namespace != super::NAMESPACE) {
            Some((named_in, namespace)) => Err(ConfigError::UnreadNamespace { named_in, namespace }),
            None => Ok(super::NAMESPACE),
        }
    }

    /// Whether the client creates sets. `None` if nobody has said so.
    pub(super) fn chosen_creation(&self) -> Result<Option<bool>, ConfigError> {
        match (&self.endpoints, self.auto_create) {
            (Endpoints::Memory(_), _) => Ok(Some(true)),
            (_, None) => auto_create(of_process(AUTO_CREATE)),
            (_, chosen) => Ok(chosen),
        }
    }
}

/// A variable of this process, unless it is empty.
fn of_process(name: &str) -> Option<String> {
    cleaned(&env::var(name).ok()?)
}

/// Docker keeps the quotes from its environment files.
fn cleaned(value: &str) -> Option<String> {
    Some(text::unquoted(value).to_owned()).filter(|value| !value.is_empty())
}

fn auto_create(value: Option<String>) -> Result<Option<bool>, ConfigError> {
    value.map(|value| switch(&value).ok_or(ConfigError::Switch { setting: AUTO_CREATE })).transpose()
}

/// The namespace in a settings file that has any of these servers. A file that this user cannot read is not meant for it.
fn namespace_for(urls: &[String], path: &str) -> Option<String> {
    let file = text::decode(&file::read(path.as_ref(), SETTINGS_KIB_MAX).ok()?);
    let in_file = |name| Some(text::value_of(name, &file).ok()??.value);
    let (own, its) =
        (Address::parse_all(urls).ok()?, Address::parse_all(&text::urls(&in_file(ENDPOINTS)?)).ok()?);
    in_file(NAMESPACE)
        .filter(|_| own.iter().any(|own| its.iter().any(|its| is_same(&own.label(), &its.label()))))
}

/// The settings for TLS, if any variable has one. Reads their files.
pub(super) fn tls(
    setting: impl Fn(&'static str) -> Result<Option<String>, ConfigError>,
    warn: impl Fn(&str),
) -> Result<Option<Tls>, ConfigError> {
    let path = |name| setting(name).map(|path| path.map(Into::into));
    let parts = TlsParts {
        ca: path(TLS_CA)?,
        cert: path(TLS_CERT)?,
        key: path(TLS_KEY)?,
        server_name: setting(TLS_SERVER_NAME)?,
        insecure: Some(is_on(TLS_INSECURE, setting(TLS_INSECURE)?, warn)),
    };
    let mut tls = None;
    parts.add_to(&mut tls, [TLS_CERT, TLS_KEY])?;
    Ok(tls)
}

/// Whether a value means on. `None` if it means neither on nor off.
fn switch(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Some(true),
        "off" | "false" | "no" | "0" => Some(false),
        _ => None,
    }
}

/// For the settings that are safe while they are off.
fn is_on(name: &str, value: Option<String>, warn: impl Fn(&str)) -> bool {
    value.map_or(Some(false), |value| switch(&value)).unwrap_or_else(|| {
        warn(&format!("{name} is neither on nor off, and counts as off"));
        false
    })
}
