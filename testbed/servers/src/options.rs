//! The options of a server, and the configuration file written from them.

use std::{
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::{Network, ServerProgram, StartError};

/// When the append-only file is written to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fsync {
    /// Once a second. If the machine crashes, the last second or two are lost. The same may happen if the
    /// process is killed, because Redis delays writes while the disk is busy.
    EverySecond,
    /// Before every reply.
    Always,
    /// Never by the server, which therefore never waits for the disk. If the process is killed, nothing is lost.
    Never,
}

/// Which data survives the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Persistence {
    /// No data.
    #[default]
    None,
    /// All data, in an append-only file.
    AppendOnly(Fsync),
}

/// The TLS settings of a server, as PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The server's certificate.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The root certificates for clients' certificates.
    pub roots: PathBuf,
    /// Whether clients must present a certificate.
    pub client_certificates: bool,
}

/// The options of a [`Server`](crate::Server). The default is a temporary server on a free port.
#[derive(Clone)]
pub struct ServerOptions {
    /// The program. Default: the result of [`ServerProgram::find`].
    pub program: Option<ServerProgram>,
    /// The loopback port. Default: a free one.
    pub port: Option<u16>,
    /// Which data survives the process. Default: none.
    pub persistence: Persistence,
    /// Lets the server also listen with TLS, on a second port. Default: no.
    pub tls: Option<TlsFiles>,
    /// Additional configuration settings, as names and values. They override the crate's own. If they contain
    /// `requirepass`, [`url`](crate::Server::url) and [`command`](crate::Server::command) use that password.
    pub settings: Vec<(String, String)>,
    /// Whether the server has its own wall clock, for [`step_clock`](crate::Server::step_clock) and
    /// [`set_clock_rate`](crate::Server::set_clock_rate). Linux only, and needs a C compiler (`cc`). Default:
    /// no.
    pub own_clock: bool,
    /// The network in which the server, and any Sentinel for it, is a host. It excludes `own_clock`. Default: none.
    pub network: Option<Network>,
    /// How long the process may take to become ready. Default: 10 s, for a slow machine that loads data.
    pub start_timeout: Duration,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            program: None,
            port: None,
            persistence: Persistence::None,
            tls: None,
            settings: Vec::new(),
            own_clock: false,
            network: None,
            start_timeout: Duration::from_secs(10),
        }
    }
}

impl ServerOptions {
    /// Adds a configuration setting, like `options.setting("maxmemory", "1mb")`.
    #[must_use]
    pub fn setting(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.push((name.into(), value.into()));
        self
    }

    pub(crate) fn password(&self) -> Option<&str> {
        self.value_of("requirepass").filter(|password| !password.is_empty())
    }

    /// The port on which the nodes of a cluster talk to each other.
    pub(crate) fn bus_port(&self) -> Option<u16> {
        self.value_of("cluster-port")?.parse().ok()
    }

    pub(crate) fn value_of(&self, setting: &str) -> Option<&str> {
        let found = self.settings.iter().rev().find(|(name, _)| name.eq_ignore_ascii_case(setting));
        found.map(|(_, value)| value.trim_matches('"'))
    }

    /// The text of the configuration file. Settings are not passed as arguments, because `ps` would show a
    /// password to everybody.
    pub(crate) fn config(&self, port: u16, tls_port: Option<u16>, data: &Path) -> Result<String, StartError> {
        let (append_only, fsync) = match self.persistence {
            Persistence::None => ("no", "no"),
            Persistence::AppendOnly(Fsync::EverySecond) => ("yes", "everysec"),
            Persistence::AppendOnly(Fsync::Always) => ("yes", "always"),
            Persistence::AppendOnly(Fsync::Never) => ("yes", "no"),
        };
        let port = port.to_string();
        let quoted = |path: &Path| format!("\"{}\"", path.display());
        let data = quoted(data);
        let tls = self.tls.iter().zip(tls_port).flat_map(|(files, port)| {
            let ask = if files.client_certificates { "yes" } else { "no" };
            [
                ("tls-port", port.to_string()),
                ("tls-cert-file", quoted(&files.certificate)),
                ("tls-key-file", quoted(&files.key)),
                ("tls-ca-cert-file", quoted(&files.roots)),
                ("tls-auth-clients", ask.to_owned()),
            ]
        });
        let tls: Vec<_> = tls.collect();
        let own = [
            // Other machines must not reach the server.
            ("bind", "127.0.0.1"),
            ("port", &port),
            // A daemon could be neither signalled nor waited for.
            ("daemonize", "no"),
            // Write all files to the server's own directory, which is removed with it.
            ("dir", &data),
            // A snapshot would restore data from minutes ago, including expired leases.
            ("save", "\"\""),
            ("appendonly", append_only),
            ("appendfsync", fsync),
            // Evicting a lease would give its vote away.
            ("maxmemory-policy", "noeviction"),
        ];
        let theirs = self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));

        let mut text = String::new();
        let tls = tls.iter().map(|(name, value)| (*name, value.as_str()));
        for (name, value) in own.into_iter().chain(tls).chain(theirs) {
            if name.trim().is_empty() || name.contains(['\n', '\r']) || value.contains(['\n', '\r']) {
                // The value is omitted, because it may be a secret.
                let wrong = "needs a name, and must not contain line breaks";
                return Err(StartError::new(format!("server setting {name:?} {wrong}")));
            }
            text.push_str(&format!("{name} {value}\n"));
        }
        Ok(text)
    }
}

// Omit the values, because one of them may be a password.
impl fmt::Debug for ServerOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings: Vec<_> = self.settings.iter().map(|(name, _)| name).collect();
        f.debug_struct("ServerOptions")
            .field("program", &self.program)
            .field("port", &self.port)
            .field("persistence", &self.persistence)
            .field("tls", &self.tls)
            .field("settings", &settings)
            .field("own_clock", &self.own_clock)
            .field("network", &self.network.is_some())
            .field("start_timeout", &self.start_timeout)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_settings_come_last_so_that_they_win() {
        let options = ServerOptions::default().setting("maxmemory-policy", "allkeys-lru");
        let config = options.config(7001, None, Path::new("/tmp/data")).unwrap();
        assert!(config.contains("bind 127.0.0.1\nport 7001\n"), "{config}");
        assert!(config.ends_with("maxmemory-policy allkeys-lru\n"), "{config}");
    }

    #[test]
    fn a_setting_cannot_smuggle_in_a_second_line() {
        for (name, value) in [("save", "\"\"\nbind 0.0.0.0"), ("a\nb", "c"), (" ", "c")] {
            let refused =
                ServerOptions::default().setting(name, value).config(7001, None, Path::new("/tmp/data"));
            assert!(matches!(refused, Err(StartError::Other(_))), "{name:?} {value:?}");
        }
    }

    #[test]
    fn the_last_password_counts_and_never_shows() {
        let options =
            ServerOptions::default().setting("requirepass", "first").setting("requirepass", "\"second\"");
        assert_eq!(options.password(), Some("second"));
        let shown = format!("{options:?}");
        assert!(
            shown.contains("requirepass") && !shown.contains("second") && !shown.contains("first"),
            "{shown}"
        );
    }
}
