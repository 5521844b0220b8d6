//! Where a client's settings come from, so that advice names a place which the client reads.

use leasehold_proto::trouble::{Remedy, Trouble};

use crate::error::ConfigError;

/// Where the settings come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Environment,
    Code,
    #[cfg_attr(not(feature = "serde"), expect(dead_code, reason = "`Settings` needs that feature"))]
    Settings,
}

/// Settings as advice names them, and the same for code and for `Settings`.
const NAMES: [(&str, &str, &str); 5] = [
    ("LEASEHOLD_TLS_INSECURE=on", "Tls::insecure", "the setting tls_insecure"),
    ("LEASEHOLD_TLS_CA", "Tls::roots_file or Tls::roots_pem", "the setting tls_ca"),
    ("LEASEHOLD_TLS_SERVER_NAME", "Tls::server_name", "the setting tls_server_name"),
    (
        "LEASEHOLD_TLS_CERT and LEASEHOLD_TLS_KEY",
        "Tls::identity_files or Tls::identity_pem",
        "the settings tls_cert and tls_key",
    ),
    ("LEASEHOLD_USER and LEASEHOLD_PASSWORD", "ClientBuilder::credentials", "the settings user and password"),
];

impl Origin {
    /// Replaces the environment variables in a trouble's advice, unless the client reads them.
    pub(crate) fn reword(self, trouble: Trouble) -> Trouble {
        let Some(Remedy::Advice(advice)) = &trouble.remedy else { return trouble };
        let advice = self.rename(advice);
        trouble.with_advice(advice)
    }

    /// The same for an error about the settings of TLS.
    pub(crate) fn reword_error(self, error: ConfigError) -> ConfigError {
        match error {
            ConfigError::Tls { reason } => ConfigError::Tls { reason: self.rename(&reason) },
            error => error,
        }
    }

    fn rename(self, text: &str) -> String {
        NAMES.iter().fold(text.to_owned(), |text, (variables, code, settings)| match self {
            Self::Environment => text,
            Self::Code => text.replace(variables, code),
            Self::Settings => text.replace(variables, settings),
        })
    }
}
