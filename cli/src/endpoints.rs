//! The arguments that select the endpoints. Every command includes them.

use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::Args;
use leasehold::internal::advice::{Reader, Remedy};
use leasehold::internal::terminal::log;
use leasehold::internal::{builder_from_env, settings, worded};
use leasehold::{ClientBuilder, ConfigError};

/// Who has run this command, with which endpoints.
static READER: OnceLock<Arc<Reader>> = OnceLock::new();

/// A remedy in words. Its commands name this command's endpoints.
pub(crate) fn word(remedy: &Remedy) -> String {
    READER.get().cloned().unwrap_or_default().word(remedy)
}

/// The same for an error's message.
pub(crate) fn word_error(error: &(dyn Error + 'static)) -> String {
    worded(error, &READER.get().cloned().unwrap_or_default())
}

/// The endpoints that a command uses.
#[derive(Debug, Args)]
pub(crate) struct Endpoints {
    /// Endpoints as URLs, separated by commas, like redis://host1,redis://host2,redis://host3
    ///
    /// If this is missing, the endpoints are read from /etc/leasehold.env, or from the file in
    /// LEASEHOLD_CONFIG. Every user of this machine can read a command's arguments, so keep passwords in that
    /// file, or in LEASEHOLD_USER and LEASEHOLD_PASSWORD. With LEASEHOLD_FAILOVERS=on, a set that this command makes
    /// of empty servers may have replicas.
    #[arg(long, env = "LEASEHOLD_ENDPOINTS", hide_env_values = true, value_name = "URL,...")]
    endpoints: Vec<String>,
    /// The prefix of every key [default: lh]
    #[arg(long, env = "LEASEHOLD_NAMESPACE", hide_env_values = true, value_name = "NAME")]
    namespace: Option<String>,
    /// Whether a job creates a set on empty servers, without `members create`; for servers that keep no data [default: off]
    #[arg(long, env = "LEASEHOLD_AUTO_CREATE", hide_env_values = true, value_name = "on|off")]
    auto_create: Option<String>,
    /// For rediss:// endpoints: a PEM file with root certificates, replacing the system's
    #[arg(long, env = "LEASEHOLD_TLS_CA", hide_env_values = true, value_name = "FILE")]
    tls_ca: Option<String>,
    /// For rediss:// endpoints that require one: a PEM file with this client's certificate
    #[arg(long, env = "LEASEHOLD_TLS_CERT", hide_env_values = true, value_name = "FILE")]
    tls_cert: Option<String>,
    /// The PEM file with the certificate's private key
    #[arg(long, env = "LEASEHOLD_TLS_KEY", hide_env_values = true, value_name = "FILE")]
    tls_key: Option<String>,
    /// The host that the servers' certificates must name [default: the one that is dialled]
    #[arg(long, env = "LEASEHOLD_TLS_SERVER_NAME", hide_env_values = true, value_name = "HOST")]
    tls_server_name: Option<String>,
    /// Encrypt without verifying the servers' certificates, like `redis-cli --insecure` [env: LEASEHOLD_TLS_INSECURE]
    #[arg(long)]
    tls_insecure: bool,
}

impl Endpoints {
    /// A client's settings for these endpoints.
    pub(crate) fn builder(&self) -> Result<ClientBuilder, ConfigError> {
        let argument = |name: &str| match name {
            "LEASEHOLD_ENDPOINTS" => Some(self.endpoints.join(",")),
            "LEASEHOLD_NAMESPACE" => self.namespace.clone(),
            "LEASEHOLD_AUTO_CREATE" => self.auto_create.clone(),
            "LEASEHOLD_TLS_CA" => self.tls_ca.clone(),
            "LEASEHOLD_TLS_CERT" => self.tls_cert.clone(),
            "LEASEHOLD_TLS_KEY" => self.tls_key.clone(),
            "LEASEHOLD_TLS_SERVER_NAME" => self.tls_server_name.clone(),
            "LEASEHOLD_TLS_INSECURE" => self.tls_insecure.then(|| "on".to_owned()),
            _ => None,
        };
        let builder = builder_from_env(argument, |warning| log!("warning: {warning}"))?;
        let unverified = settings::unverified(&builder);
        if !unverified.is_empty() {
            log!("warning: {}: {}", unverified.join(", "), settings::UNVERIFIED);
        }
        for warning in settings::repeats(&builder) {
            log!("warning: {warning}");
        }
        READER.get_or_init(|| settings::reader(&builder));
        Ok(builder.connect_timeout(Duration::from_secs(5)))
    }
}
