//! Converts certificates and keys for rustls.

use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use fred::rustls_native_certs::load_native_certs;
use fred::types::config::{Config, ServerConfig};
use leasehold_proto::advice::{Reader, Setting};
use leasehold_proto::remedy;
use rustls::client::{ClientConfig, WantsClientCert};
#[cfg(feature = "tls-aws-lc")]
use rustls::crypto::aws_lc_rs::default_provider;
#[cfg(not(feature = "tls-aws-lc"))]
use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ConfigBuilder, RootCertStore};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::failure::Failure;
use super::pipeline::Socket;
use super::verifier::{Trust, Verifier, public_key};
use crate::config::Tls;
use crate::error::ConfigError;
use crate::system::fork::between_forks;
use crate::system::sync::lock;

/// How long a new connection waits for files to be read. The file system may hang.
const FILES_TIMEOUT: Duration = Duration::from_millis(500);

/// The system's roots, if a process has read them for its forks.
static KEPT_ROOTS: OnceLock<RootCertStore> = OnceLock::new();

/// The TLS settings of encrypted connections.
#[derive(Clone)]
pub(super) struct Encryption(Arc<Settings>);

struct Settings {
    /// What the connector was made from. Locked while files are read.
    source: Mutex<Source>,
    connector: Mutex<TlsConnector>,
    has_files: bool,
    server_name: Option<String>,
    reader: Arc<Reader>,
}

struct Source {
    tls: Tls,
    /// Why the current content of the files cannot be used.
    problem: Option<String>,
}

impl Encryption {
    /// Reads certificates and keys.
    pub(super) fn new(tls: &Tls, reader: &Arc<Reader>) -> Result<Self, ConfigError> {
        let connector = Mutex::new(connector(tls, reader)?);
        let source = Mutex::new(Source { tls: tls.clone(), problem: None });
        Ok(Self(Arc::new(Settings {
            source,
            connector,
            has_files: tls.has_files(),
            server_name: tls.server_name.clone(),
            reader: Arc::clone(reader),
        })))
    }

    /// Reads the system's roots for all later clients of this process and its forks, if these settings use them.
    pub(super) fn keep_roots(tls: &Tls, reader: &Reader) -> Result<(), ConfigError> {
        if tls.roots.is_empty() && tls.rustls.is_none() && !tls.is_insecure && KEPT_ROOTS.get().is_none() {
            let roots = system_roots(reader)?;
            // If another thread was first, it has read the same.
            drop(between_forks(|| KEPT_ROOTS.set(roots)));
        }
        Ok(())
    }

    /// Reads the files again. Certificates are renewed before they expire, and open connections outlive them.
    pub(super) async fn refresh(&self) {
        if self.0.has_files {
            let settings = Arc::clone(&self.0);
            // Log here, because a logger may block or panic.
            let reading = timeout(FILES_TIMEOUT, spawn_blocking(move || settings.read_again()));
            if let Ok(Ok(Some(problem))) = reading.await {
                tracing::warn!(
                    problem,
                    "the TLS files cannot be used; new connections use their last content"
                );
            }
        }
    }

    /// Encrypts a connection to `host`.
    pub(super) async fn connect(&self, stream: TcpStream, host: &str) -> Result<Box<dyn Socket>, Failure> {
        let name = ServerName::try_from(self.server_name(host).to_owned())
            .map_err(|_| io::Error::other("TLS: no certificate can have its name"))?;
        let handshake = lock(&self.0.connector).connect(name, stream);
        Ok(Box::new(handshake.await?))
    }

    /// Makes fred encrypt a connection to `host`.
    pub(super) fn apply(&self, config: &mut Config, host: &str) {
        if let ServerConfig::Centralized { server } = &mut config.server {
            server.tls_server_name = Some(self.server_name(host).into());
        }
        config.tls = Some(lock(&self.0.connector).clone().into());
    }

    /// The server must prove that it is `host`, unless the user has named another.
    fn server_name<'a>(&'a self, host: &'a str) -> &'a str {
        self.0.server_name.as_deref().unwrap_or(host)
    }
}

impl Socket for TlsStream<TcpStream> {
    fn set_reset(&self, resets: bool) {
        self.get_ref().0.set_reset(resets);
    }
}

impl Settings {
    /// Returns why the files cannot be used, unless the last call did.
    fn read_again(&self) -> Option<String> {
        // If another connection is reading the files, this one need not wait for them too.
        let mut source = self.source.try_lock().ok()?;
        let new = source.tls.read_again().and_then(|tls| {
            let is_same = tls.roots == source.tls.roots && tls.identity == source.tls.identity;
            if is_same { Ok(None) } else { Ok(Some((connector(&tls, &self.reader)?, tls))) }
        });
        match new {
            Ok(new) => {
                source.problem = None;
                let (connector, tls) = new?;
                *lock(&self.connector) = connector;
                source.tls = tls;
                None
            }
            // Somebody may be writing them.
            Err(error) => {
                let problem = error.to_string();
                let is_new = source.problem.as_ref() != Some(&problem);
                source.problem = Some(problem.clone());
                is_new.then_some(problem)
            }
        }
    }
}

fn connector(tls: &Tls, reader: &Reader) -> Result<TlsConnector, ConfigError> {
    Ok(Arc::new(to_rustls(tls, reader)?.0).into())
}

/// The configuration of rustls, and the host to verify if the user has named one.
pub(crate) fn to_rustls<'a>(
    tls: &'a Tls,
    reader: &Reader,
) -> Result<(ClientConfig, Option<&'a str>), ConfigError> {
    let server_name = tls.server_name.as_deref();
    if server_name.is_some_and(|name| ServerName::try_from(name).is_err()) {
        // It may be a URL with a password.
        return Err(wrong(
            "the server name must be a host or an IP address, without a scheme or a port".into(),
        ));
    }
    let config = match &tls.rustls {
        None => own_config(tls, reader)?,
        Some(config) if tls.roots.is_empty() && tls.identity.is_none() && !tls.is_insecure => {
            config.0.clone()
        }
        Some(_) => {
            return Err(wrong(
                "with Tls::from_rustls, roots, identity and verification belong in that configuration".into(),
            ));
        }
    };
    Ok((config, server_name))
}

fn own_config(tls: &Tls, reader: &Reader) -> Result<ClientConfig, ConfigError> {
    let trust = match (tls.is_insecure, tls.roots.is_empty()) {
        (false, true) => Trust::Roots { store: system_roots(reader)?, own: Vec::new() },
        (false, false) => own_roots(tls)?,
        (true, true) => Trust::Any,
        (true, false) => {
            return Err(wrong(reader.word(&remedy![
                "the roots in ",
                Setting::TlsRoots,
                " would be ignored, because ",
                Setting::TlsInsecure,
                " or a URL's ssl_cert_reqs=none verifies nothing; remove one of them"
            ])));
        }
    };
    // Name the provider: in a process with two of them, rustls panics when asked for the default.
    let provider = default_provider();
    let verifier = Verifier { trust, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| wrong(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    identified(builder, tls)
}

fn own_roots(tls: &Tls) -> Result<Trust, ConfigError> {
    let (mut store, mut own) = (RootCertStore::empty(), Vec::new());
    for pem in &tls.roots {
        for root in certificates(&pem.text, "the roots")? {
            store.add(root.clone()).map_err(|error| wrong(format!("a root cannot be used: {error}")))?;
            own.push(root);
        }
    }
    Ok(Trust::Roots { store, own })
}

fn system_roots(reader: &Reader) -> Result<RootCertStore, ConfigError> {
    if let Some(kept) = KEPT_ROOTS.get() {
        return Ok(kept.clone());
    }
    let mut store = RootCertStore::empty();
    let found = load_native_certs();
    // Ignore unreadable certificates: many machines have some old one.
    let (usable, _) = store.add_parsable_certificates(found.certs);
    if usable > 0 {
        return Ok(store);
    }
    let errors = found.errors.iter().map(|error| format!(": {error}"));
    Err(wrong(reader.word(&remedy![
        format!("this system has no trusted roots{}", errors.take(1).collect::<String>()),
        "; install its package of them (ca-certificates), or name your own with ",
        Setting::TlsRoots
    ])))
}

fn identified(
    builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    tls: &Tls,
) -> Result<ClientConfig, ConfigError> {
    let Some(identity) = &tls.identity else { return Ok(builder.with_no_client_auth()) };
    let chain = certificates(&identity.certificates.text, "the identity's certificates")?;
    // Do not include the parser's error, because it may contain a part of the key.
    let key = PrivateKeyDer::from_pem_slice(&identity.key.text).map_err(|_| {
        wrong(
            "the identity's key is no unencrypted private key in PEM (-----BEGIN PRIVATE KEY-----)"
                .to_owned(),
        )
    })?;
    let key = builder.crypto_provider().key_provider.load_private_key(key);
    let key = key
        .map_err(|error| wrong(format!("the identity's certificate and key do not go together: {error}")))?;
    // rustls's own comparison cannot read version 1, which Redis's `gen-test-certs.sh` makes.
    let certified =
        public_key(&chain[0]).map_err(|_| wrong("the identity's certificate is not valid X.509".into()))?;
    if key.public_key().is_some_and(|public| public != certified) {
        return Err(wrong("the identity's certificate and key do not go together".into()));
    }
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)))))
}

/// All certificates in a PEM text. There must be at least one.
fn certificates(text: &[u8], whose: &str) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let found: Vec<_> = CertificateDer::pem_slice_iter(text)
        .collect::<Result<_, _>>()
        .map_err(|error| wrong(format!("{whose} are not PEM: {error}")))?;
    if found.is_empty() {
        return Err(wrong(format!("{whose} hold no certificate in PEM (-----BEGIN CERTIFICATE-----)")));
    }
    Ok(found)
}

fn wrong(reason: String) -> ConfigError {
    ConfigError::Tls { reason }
}
