//! TLS settings.

use std::fmt;
use std::path::PathBuf;

use leasehold_proto::advice::quoted;

use crate::error::{ConfigError, excerpt};

/// Root certificates to trust, and a client certificate, for connections to `rediss://` endpoints.
///
/// ```no_run
/// # fn main() -> Result<(), leasehold::ConfigError> {
/// use leasehold::{Client, Tls};
///
/// let tls = Tls::new().roots_file("ca.pem")?.identity_files("service.pem", "service.key")?;
/// let builder = Client::builder().endpoints(["rediss://a", "rediss://b", "rediss://c"]).tls(tls);
/// # Ok(())
/// # }
/// ```
///
/// A server's certificate must be signed by a trusted root, and must name the host that the client dials, or the
/// [`server_name`](Self::server_name). A self-signed certificate works as its own root.
/// `Debug` shows neither certificates nor keys.
#[derive(Clone, Default)]
pub struct Tls {
    pub(crate) roots: Vec<Pem>,
    pub(crate) identity: Option<ClientCertificate>,
    pub(crate) server_name: Option<String>,
    pub(crate) is_insecure: bool,
    /// The user's own. It is only read, so a panic leaves nothing half changed.
    #[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
    pub(crate) rustls: Option<std::sync::Arc<std::panic::AssertUnwindSafe<rustls::ClientConfig>>>,
}

/// What is wrong with a connection whose certificate is not verified.
pub const UNVERIFIED: &str = "the certificate is not verified, so anybody on the network path can pose as the server, and read the password";

/// A PEM text. If it comes from a file, new connections read it again.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Pem {
    pub(crate) text: Vec<u8>,
    path: Option<PathBuf>,
}

/// A client certificate with its intermediate certificates, and its private key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ClientCertificate {
    pub(crate) certificates: Pem,
    pub(crate) key: Pem,
}

impl Pem {
    fn read(path: PathBuf) -> Result<Self, ConfigError> {
        match super::file::read(&path, super::file::PEM_KIB_MAX) {
            Ok(text) => Ok(Self { text, path: Some(path) }),
            Err(error) => {
                Err(ConfigError::Tls { reason: format!("{}: {error}", excerpt(&path.to_string_lossy())) })
            }
        }
    }

    #[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
    fn read_again(&self) -> Result<Self, ConfigError> {
        self.path.as_ref().map_or_else(|| Ok(self.clone()), |path| Self::read(path.clone()))
    }
}

impl ClientCertificate {
    #[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
    fn read_again(&self) -> Result<Self, ConfigError> {
        Ok(Self { certificates: self.certificates.read_again()?, key: self.key.read_again()? })
    }
}

impl Tls {
    /// The same settings as options of `redis-cli`, each after a space, as far as they come from files.
    pub(crate) fn redis_cli_options(&self) -> String {
        let identity = self.identity.iter().flat_map(|it| [("cert", &it.certificates), ("key", &it.key)]);
        let files = self.roots.iter().take(1).map(|pem| ("cacert", pem)).chain(identity);
        let option = |(name, pem): (&str, &Pem)| {
            Some(format!(" --{name} {}", quoted(&pem.path.as_ref()?.to_string_lossy())))
        };
        let insecure = if self.is_insecure { " --insecure" } else { "" };
        format!(" --tls{}{insecure}", files.filter_map(option).collect::<String>())
    }
}

impl From<Vec<u8>> for Pem {
    fn from(text: Vec<u8>) -> Self {
        Self { text, path: None }
    }
}

impl Tls {
    /// Trusts the operating system's roots, and sends no client certificate. These are also the defaults for
    /// `rediss://` endpoints without TLS settings.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Uses your own configuration of rustls 0.23, with its provider, roots and client certificate. Of the other methods,
    /// only [`server_name`](Self::server_name) may follow. Needs the feature `tls` or `tls-aws-lc`.
    ///
    /// ```
    /// # fn settings(config: rustls::ClientConfig) -> leasehold::ClientBuilder {
    /// leasehold::Client::builder().endpoints(["rediss://redis.example.com"]).tls(leasehold::Tls::from_rustls(config))
    /// # }
    /// ```
    #[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
    #[must_use]
    pub fn from_rustls(config: impl Into<std::sync::Arc<rustls::ClientConfig>>) -> Self {
        let config = std::panic::AssertUnwindSafe(std::sync::Arc::unwrap_or_clone(config.into()));
        Self { rustls: Some(config.into()), ..Self::default() }
    }

    /// The host that every server's certificate must name, whatever address the client dials. Use it if one certificate
    /// names a whole cluster, and its nodes or Sentinels announce addresses. Default: the host that is dialled.
    #[must_use]
    pub fn server_name(mut self, host: impl Into<String>) -> Self {
        self.server_name = Some(host.into());
        self
    }

    /// Encrypts without verifying the servers' certificates, like `redis-cli --insecure`. Use it only if your provider
    /// gives you no certificate to trust: anybody on the network path can then pose as a server, read the password, and
    /// grant one lease to two holders.
    ///
    /// The client logs a warning. Together with roots, this is a [`ConfigError::Tls`].
    #[must_use]
    pub const fn insecure(mut self) -> Self {
        self.is_insecure = true;
        self
    }

    /// Trusts the certificates in this PEM text instead of the operating system's roots. Further calls add
    /// certificates, so you can trust the old and the new root during a rotation.
    ///
    /// A server may also present one of these certificates itself. It needs no root then, but its dates must hold, and
    /// it must name the host: in its subjectAltName, or without one as its common name.
    #[must_use]
    pub fn roots_pem(mut self, roots: impl Into<Vec<u8>>) -> Self {
        self.roots.push(roots.into().into());
        self
    }

    /// Like [`roots_pem`](Self::roots_pem), for a file. The client reads it again for each new connection, so you can
    /// replace it while your service runs.
    ///
    /// # Errors
    /// [`ConfigError::Tls`] if the file cannot be read.
    pub fn roots_file(mut self, path: impl Into<PathBuf>) -> Result<Self, ConfigError> {
        self.roots.push(Pem::read(path.into())?);
        Ok(self)
    }

    /// The certificate to send to servers that request one (`tls-auth-clients yes`, the default). Both
    /// arguments are PEM text: the certificate followed by any intermediate certificates, and its unencrypted
    /// private key.
    #[must_use]
    pub fn identity_pem(mut self, certificates: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        let (certificates, key) = (certificates.into().into(), key.into().into());
        self.identity = Some(ClientCertificate { certificates, key });
        self
    }

    /// Like [`identity_pem`](Self::identity_pem), for two files. The client reads them again for each new connection,
    /// so you can renew a certificate while your service runs. If the new files cannot be used, it keeps the last ones.
    ///
    /// # Errors
    /// [`ConfigError::Tls`] if a file cannot be read.
    pub fn identity_files(
        mut self,
        certificates: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Result<Self, ConfigError> {
        let (certificates, key) = (Pem::read(certificates.into())?, Pem::read(key.into())?);
        self.identity = Some(ClientCertificate { certificates, key });
        Ok(self)
    }

    /// The same settings with the current content of their files.
    #[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
    pub(crate) fn read_again(&self) -> Result<Self, ConfigError> {
        Ok(Self {
            roots: self.roots.iter().map(Pem::read_again).collect::<Result<_, _>>()?,
            identity: self.identity.as_ref().map(ClientCertificate::read_again).transpose()?,
            ..self.clone()
        })
    }

    /// Whether any part comes from a file.
    #[cfg(any(feature = "tls", feature = "tls-aws-lc"))]
    pub(crate) fn has_files(&self) -> bool {
        let identity = self.identity.iter().flat_map(|identity| [&identity.certificates, &identity.key]);
        self.roots.iter().chain(identity).any(|pem| pem.path.is_some())
    }
}

/// TLS settings as the environment, a URL, or a service's own settings name them.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct TlsParts {
    pub(super) ca: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) server_name: Option<String>,
    pub(super) insecure: Option<bool>,
}

impl TlsParts {
    /// The settings for a URL with these parts, which win over the client's `common` ones. Reads their files.
    pub(crate) fn over(&self, common: Option<&Tls>) -> Result<Tls, ConfigError> {
        let mut tls = common.cloned();
        self.clone().add_to(&mut tls, ["ssl_certfile", "ssl_keyfile"])?;
        Ok(tls.unwrap_or_default())
    }

    /// Whether those settings verify no certificate.
    pub(crate) fn is_insecure_over(&self, common: Option<&Tls>) -> bool {
        self.insecure.unwrap_or_else(|| common.is_some_and(|tls| tls.is_insecure))
    }

    /// Adds the parts to `tls`, and reads their files. `identity` names the two settings that belong together.
    pub(super) fn add_to(self, tls: &mut Option<Tls>, identity: [&str; 2]) -> Result<(), ConfigError> {
        if let Some(path) = self.ca {
            tls.get_or_insert_default().roots = vec![Pem::read(path)?];
        }
        if let Some(host) = self.server_name {
            tls.get_or_insert_default().server_name = Some(host);
        }
        match (self.insecure, tls.as_mut()) {
            (Some(insecure), Some(tls)) => tls.is_insecure = insecure,
            (Some(true), None) => *tls = Some(Tls::new().insecure()),
            // "Off" must not make a client without TLS demand it.
            (Some(false) | None, _) => {}
        }
        match (self.cert, self.key) {
            (Some(cert), Some(key)) => *tls = Some(tls.take().unwrap_or_default().identity_files(cert, key)?),
            (None, None) => {}
            _ => {
                let reason = format!("{} belong together: name both files", identity.join(" and "));
                return Err(ConfigError::Tls { reason });
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("roots", &if self.roots.is_empty() { "the system's" } else { "own" })
            .field("identity", &self.identity.is_some())
            .field("server_name", &self.server_name)
            .field("insecure", &self.is_insecure)
            .finish_non_exhaustive()
    }
}
