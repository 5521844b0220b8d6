//! Tests servers whose certificate has no root: it is trusted as it is, or not verified at all.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{Client, ClientBuilder, ConfigError, ConnectError, Tls};
use leasehold_test_servers::{Server, ServerOptions, TlsFiles};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, ServerConnection, SupportedProtocolVersion};
use tempfile::TempDir;

use crate::common;

/// For `localhost`, with X.509 version 1, which rcgen does not write. Its key was not kept.
const VERSION_1: &str = "-----BEGIN CERTIFICATE-----
MIIBJDCBywIUVg0PSg9hSCCWKYhV02j2D0nGQrAwCgYIKoZIzj0EAwIwFDESMBAG
A1UEAwwJbG9jYWxob3N0MCAXDTI2MTIyOTE2MDEwMFoYDzIxMjYxMjA1MTYwMTAw
WjAUMRIwEAYDVQQDDAlsb2NhbGhvc3QwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
AAQgnvinmpb+663OOvovK6dOJS1BT/Vd45pVZix10v6SzLR+3dalCQwpcft4/Kh8
945Dl/8iLchOH7/1dyjI1+0XMAoGCCqGSM49BAMCA0gAMEUCIQCwsWRAWY235tTA
LMiQ8fWwVMH4snKW6c+gulI7DQ/9sQIgYMDN6qVDZFlkJTNN8fchLgYyFyi4o/zw
cNMUR+rw42w=
-----END CERTIFICATE-----";

/// What `openssl req -x509` makes: a root with a common name.
fn request(common_name: &str, alternative_names: &[&str]) -> CertificateParams {
    let mut params =
        CertificateParams::new(alternative_names.iter().map(ToString::to_string).collect::<Vec<_>>())
            .unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

struct SelfSigned {
    server: Server,
    certificate: String,
    key: KeyPair,
    _files: TempDir,
}

impl SelfSigned {
    fn start(request: &CertificateParams) -> Self {
        let (files, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
        let certificate = request.self_signed(&key).unwrap().pem();
        let path = files.path().join("both.pem");
        std::fs::write(&path, certificate.clone() + &key.serialize_pem()).unwrap();
        let tls = TlsFiles {
            certificate: path.clone(),
            key: path.clone(),
            roots: path,
            client_certificates: false,
        };
        let server = Server::start(ServerOptions { tls: Some(tls), ..ServerOptions::default() }).unwrap();
        Self { server, certificate, key, _files: files }
    }

    fn url(&self) -> String {
        format!("rediss://127.0.0.1:{}", self.server.tls_port().unwrap())
    }

    fn trusting_it_as(&self, host: &str) -> ClientBuilder {
        builder([self.url()]).tls(Tls::new().roots_pem(&*self.certificate).server_name(host))
    }
}

fn builder(urls: impl IntoIterator<Item = String>) -> ClientBuilder {
    Client::builder().endpoints(urls).connect_timeout(Duration::from_secs(10))
}

async fn assert_refused(builder: ClientBuilder, why: &str) {
    let error = common::refused(builder).await.to_string();
    assert!(error.contains(why), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_common_name_counts_only_without_alternative_names() {
    let cases: [(_, &[_], &[_], &[_]); 4] = [
        ("Redis.Example", &[], &["redis.example"], &["127.0.0.1", "a.redis.example", "example"]),
        ("127.0.0.1", &[], &["127.0.0.1"], &["127.0.0.2", "localhost"]),
        ("*.redis.example", &[], &["a.redis.example"], &["redis.example", "a.b.redis.example"]),
        ("redis.example", &["other.example", "::1"], &["other.example", "::1"], &["redis.example"]),
    ];
    for (common_name, alternative_names, accepted, refused) in cases {
        let server = SelfSigned::start(&request(common_name, alternative_names));
        for host in accepted {
            server.trusting_it_as(host).auto_create(true).connect().await.unwrap();
        }
        for host in refused {
            assert_refused(server.trusting_it_as(host), "is for another host").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dates_must_hold() {
    for (from, until, why) in [(2000, 2001, "has expired"), (2200, 2201, "is not valid yet")] {
        let mut request = request("a", &[]);
        (request.not_before, request.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(until, 1, 1));
        assert_refused(SelfSigned::start(&request).trusting_it_as("a"), why).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_name_and_key_are_not_enough() {
    let server = SelfSigned::start(&request("127.0.0.1", &[]));
    let mut other = request("127.0.0.1", &[]);
    other.serial_number = Some(7.into());
    let tls = Tls::new().roots_pem(other.self_signed(&server.key).unwrap().pem());
    assert_refused(builder([server.url()]).tls(tls), "own certificate with Tls::roots_file").await;
}

/// Presents a certificate without having its key, which Redis refuses to do. Returns its URL.
fn impostor(certificate: &str, version: &'static SupportedProtocolVersion) -> String {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let key = PrivateKeyDer::try_from(KeyPair::generate().unwrap().serialize_der()).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
    let stolen = CertifiedKey::new(chain, provider.key_provider.load_private_key(key).unwrap());
    let config = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
    let config = config.with_no_client_auth().with_cert_resolver(Arc::new(SingleCertAndKey::from(stolen)));
    let (config, listener) = (Arc::new(config), TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("rediss://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut connection = ServerConnection::new(Arc::clone(&config)).unwrap();
            // The client ends the handshake.
            drop(connection.complete_io(&mut stream));
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_the_certificates_key_is_refused() {
    let own = request("127.0.0.1", &[]).self_signed(&KeyPair::generate().unwrap()).unwrap().pem();
    for version in [&TLS12, &TLS13] {
        for (certificate, tls) in [
            (&*own, Tls::new().roots_pem(&*own)),
            (&*own, Tls::new().insecure()),
            (VERSION_1, Tls::new().insecure()),
        ] {
            assert_refused(builder([impostor(certificate, version)]).tls(tls), "not signed with the key")
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn not_verifying_is_asked_for_and_named() {
    let servers = [(); 3].map(|()| SelfSigned::start(&request("elsewhere", &[])));
    let urls = |options: [&str; 3]| {
        builder(servers.iter().zip(options).map(|(server, option)| server.url() + option))
    };
    let insecure = urls([""; 3]).tls(Tls::new().insecure());
    admin::declare_new(insecure.clone()).await.unwrap();
    let findings = admin::diagnose(&insecure).await.unwrap();
    assert_eq!(findings.iter().filter(|found| found.finding.contains("not verified")).count(), 3);

    let error = insecure.tls(Tls::new().insecure().roots_pem(&*servers[0].certificate)).connect().await;
    assert!(matches!(error, Err(ConnectError::Config(ConfigError::Tls { .. }))), "{error:?}");

    let files = tempfile::tempdir().unwrap();
    std::fs::write(files.path().join("ca"), &servers[0].certificate).unwrap();
    let verifies = format!("?ssl_cert_reqs=CERT_REQUIRED&ssl_ca_certs={}/ca", files.path().display());
    let findings =
        admin::diagnose(&urls(["?ssl_cert_reqs=none", "?ssl_cert_reqs=CERT_NONE", &verifies])).await;
    let findings = findings.unwrap();
    let of = |words: &str| -> Vec<String> {
        let found = findings.iter().filter(|found| found.finding.contains(words));
        found.map(|found| format!("rediss://{}", found.endpoint.as_ref().unwrap())).collect()
    };
    assert_eq!(of("not verified"), [servers[0].url(), servers[1].url()]);
    assert_eq!(of("not trusted"), [servers[2].url()]);
}
