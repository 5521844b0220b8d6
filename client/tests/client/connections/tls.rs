//! Tests TLS: which servers the client trusts, and which clients a server accepts.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, ConfigError, ConnectError, Settings, Tls, admin};
use leasehold_test_servers::{RedisServers, ReservedPort, Server, ServerOptions, TlsFiles};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::common;

/// A certificate authority.
pub(super) struct Authority {
    root: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its key.
struct Issued {
    certificate: String,
    key: String,
}

impl Authority {
    pub(super) fn new(name: &str) -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().unwrap();
        let root = params.self_signed(&key).unwrap().pem();
        Self { root, issuer: Issuer::new(params, key) }
    }

    /// Issues a certificate for a server with this name or address, or for a client.
    fn issue(&self, name: &str) -> Issued {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        Issued { certificate, key: key.serialize_pem() }
    }

    pub(super) fn tls(&self) -> Tls {
        Tls::new().roots_pem(self.root.as_str())
    }

    /// The options of a server with a certificate for `name`, and the folder of their files.
    pub(super) fn server_options(&self, name: &str, client_certificates: bool) -> (TempDir, ServerOptions) {
        let Issued { certificate, key } = self.issue(name);
        let files = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = files.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let tls = TlsFiles {
            certificate: write("server.pem", &certificate),
            key: write("server.key", &key),
            roots: write("roots.pem", &self.root),
            client_certificates,
        };
        (files, ServerOptions { tls: Some(tls), ..ServerOptions::default() })
    }
}

/// Three servers with certificates for `name`.
struct Encrypted {
    servers: RedisServers,
    authority: Authority,
    _files: TempDir,
}

impl Encrypted {
    fn start(name: &str, client_certificates: bool) -> Self {
        let authority = Authority::new("ours");
        let (files, options) = authority.server_options(name, client_certificates);
        Self { servers: RedisServers::start_with(options).unwrap(), authority, _files: files }
    }

    fn builder(&self, host: &str) -> ClientBuilder {
        let port = |server: &Server| server.tls_port().unwrap();
        let urls = self.servers.servers().iter().map(|server| format!("rediss://{host}:{}", port(server)));
        Client::builder()
            .endpoints(urls)
            .connect_timeout(Duration::from_secs(10))
            .request_timeout(common::REQUEST_TIMEOUT)
    }
}

/// Connects, then acquires and releases a lease.
async fn works(builder: ClientBuilder) -> Client {
    let client = common::connect(builder).await;
    let lease = client.lease("job").acquire().await.unwrap();
    lease.validate().await.unwrap();
    lease.release().await.unwrap();
    client
}

/// The reason why no endpoint could be reached. It must be the same for all, because the servers are alike.
async fn unreachable(builder: ClientBuilder) -> String {
    let error = common::refused(builder).await;
    let ConnectError::NoQuorum { endpoints, .. } = &error else { panic!("{error}") };
    let reasons: Vec<_> = endpoints.0.iter().map(|endpoint| endpoint.reason.as_str()).collect();
    assert!(reasons.len() == 3 && reasons.iter().all(|reason| *reason == reasons[0]), "{error}");
    reasons[0].to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_signed_by_a_trusted_root_is_used_by_name_and_by_address() {
    for host in ["localhost", "127.0.0.1"] {
        let servers = Encrypted::start(host, false);
        let builder = servers.builder(host).tls(servers.authority.tls());
        admin::declare_new(builder.clone()).await.unwrap();
        let _client = works(builder).await;
        for server in servers.servers.servers() {
            let clients = server.command(&["CLIENT", "LIST"]).unwrap().to_string();
            let encrypted = format!("laddr=127.0.0.1:{} ", server.tls_port().unwrap());
            assert!(clients.contains(&encrypted), "nobody came by TLS: {clients}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_root_among_several_is_enough() {
    let servers = Encrypted::start("localhost", false);
    let other = Authority::new("somebody else").root;
    let both = Tls::new().roots_pem(format!("{other}{}", servers.authority.root));
    admin::declare_new(servers.builder("localhost").tls(both)).await.unwrap();
    works(servers.builder("localhost").tls(servers.authority.tls().roots_pem(other))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_signed_by_somebody_else_is_refused() {
    let servers = Encrypted::start("localhost", false);
    // A recreated root has the same name, but a different key.
    for name in ["somebody else", "ours"] {
        let reason = unreachable(servers.builder("localhost").tls(Authority::new(name).tls())).await;
        let told = ["no root that is trusted here", "Tls::roots_pem"];
        assert!(told.iter().all(|word| reason.contains(word)), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_own_roots_those_of_the_system_count() {
    let servers = Encrypted::start("localhost", false);
    let error =
        servers.builder("localhost").connect_timeout(Duration::from_secs(3)).connect().await.unwrap_err();
    // If the system has no roots at all, the error comes before anything is sent.
    assert!(
        error.to_string().contains("name its root") || error.to_string().contains("name your own"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_for_another_host_is_refused() {
    let servers = Encrypted::start("lease.example", false);
    for host in ["localhost", "127.0.0.1"] {
        let reason = unreachable(servers.builder(host).tls(servers.authority.tls())).await;
        assert!(reason.contains("for another host") && reason.contains("Tls::server_name"), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_name_is_verified_in_place_of_the_address() {
    let servers = Encrypted::start("lease.example", false);
    let named = |name: &str| servers.builder("127.0.0.1").tls(servers.authority.tls().server_name(name));
    admin::declare_new(named("lease.example")).await.unwrap();
    works(named("lease.example")).await;
    assert!(unreachable(named("other.example")).await.contains("for another host"));
    let error = named("rediss://:s3cret@lease.example").connect().await.unwrap_err().to_string();
    assert!(error.contains("without a scheme or a port") && !error.contains("s3cret"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_certificate_serves_a_cluster_whose_nodes_announce_addresses() {
    let authority = Authority::new("ours");
    let (_files, options) = authority.server_options("localhost", false);
    let options = options.setting("cluster-enabled", "yes").setting("tls-cluster", "yes");
    let bus = ReservedPort::free().unwrap();
    let options = options.setting("cluster-port", bus.number().to_string());
    let node = Server::start(options.setting("cluster-announce-ip", "127.0.0.1")).unwrap();
    node.command(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).unwrap();
    common::eventually("it serves", || node.says("CLUSTER INFO", "state:ok")).await;
    let url = format!("rediss-cluster://localhost:{}", node.tls_port().unwrap());
    let builder = Client::builder().endpoints([&url]).connect_timeout(Duration::from_secs(5));

    let error = common::refused(builder.clone().tls(authority.tls())).await.to_string();
    assert!(error.contains("Tls::server_name"), "{error}");
    let builder = builder.tls(authority.tls().server_name("localhost"));
    admin::declare_new(builder.clone()).await.unwrap();
    works(builder).await;
    works(Client::builder().endpoints([url + "?ssl_cert_reqs=none"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configuration_of_rustls_is_used_as_it_is() {
    let servers = Encrypted::start("localhost", false);
    let trusting = |authority: &Authority| {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(authority.root.as_bytes()).unwrap()).unwrap();
        Tls::from_rustls(rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth())
    };
    let builder = |tls| servers.builder("localhost").tls(tls);
    admin::declare_new(builder(trusting(&servers.authority))).await.unwrap();
    works(builder(trusting(&servers.authority))).await;
    assert!(
        unreachable(builder(trusting(&Authority::new("other")))).await.contains("no root that is trusted")
    );
    let both = builder(trusting(&servers.authority).roots_pem(servers.authority.root.as_str()));
    assert!(both.connect().await.unwrap_err().to_string().contains("belong in that configuration"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_scheme_is_answered_with_the_right_one_for_the_kind_of_url() {
    let servers = Encrypted::start("localhost", false);
    let server = &servers.servers.servers()[0];
    for (kind, rest) in [("", ""), ("-cluster", ""), ("-sentinel", "?sentinelServiceName=a")] {
        let builder = |scheme: &str, port: u16| {
            Client::builder().endpoints([format!("{scheme}{kind}://localhost:{port}{rest}")])
        };
        let to_tls = builder("redis", server.tls_port().unwrap());
        for (builder, scheme) in [
            (to_tls.clone(), "rediss"),
            (to_tls.tls(servers.authority.tls()), "rediss"),
            (builder("rediss", server.port()).tls(servers.authority.tls()), "redis"),
        ] {
            let error =
                builder.connect_timeout(Duration::from_secs(4)).connect().await.unwrap_err().to_string();
            assert!(error.contains(&format!("write {scheme}{kind}://")), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_names_the_setting_where_the_client_reads_it() {
    let servers = Encrypted::start("localhost", false);
    let url = format!("rediss://localhost:{}", servers.servers.servers()[0].tls_port().unwrap());
    let variable = |name: &str| Some(if name == "LEASEHOLD_ENDPOINTS" { url.clone() } else { String::new() });
    let by_variables = leasehold::internal::builder_from_env(variable, |warning| panic!("{warning}"));
    let by_settings = serde_json::from_value::<Settings>(url.as_str().into()).unwrap().builder();
    let names = ["LEASEHOLD_TLS_CA", "tls_ca", "Tls::roots_file"];
    let builders = [by_variables.unwrap(), by_settings.unwrap(), Client::builder().endpoints([url])];
    for (builder, name) in builders.into_iter().zip(names) {
        let error = common::refused(builder.tls(Authority::new("other").tls())).await.to_string();
        assert!(names.iter().all(|any| error.contains(any) == (*any == name)), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_a_certificate_is_let_in_where_one_is_needed() {
    let servers = Encrypted::start("localhost", true);
    let Issued { certificate, key } = servers.authority.issue("service");
    let builder = servers.builder("localhost").tls(servers.authority.tls().identity_pem(certificate, key));
    admin::declare_new(builder.clone()).await.unwrap();
    works(builder).await;
}

/// A certificate is renewed before it expires, and the service goes on running.
#[tokio::test(flavor = "multi_thread")]
async fn renewed_files_are_used_for_new_connections() {
    let servers = Encrypted::start("localhost", true);
    let files = tempfile::tempdir().unwrap();
    let [certificate, key, roots] =
        ["service.pem", "service.key", "roots.pem"].map(|name| files.path().join(name));
    let renew = |authority: &Authority| {
        let issued = authority.issue("service");
        std::fs::write(&certificate, issued.certificate).unwrap();
        std::fs::write(&key, issued.key).unwrap();
    };
    renew(&servers.authority);
    let tls = servers.authority.tls().identity_files(&certificate, &key).unwrap();
    let builder = servers.builder("localhost").tls(tls);
    admin::declare_new(builder.clone()).await.unwrap();
    let client = works(builder).await;
    let lease = client.lease("job").acquire().await.unwrap();
    let reconnect = async || {
        for server in servers.servers.servers() {
            server.command(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
            let encrypted = format!("laddr=127.0.0.1:{} ", server.tls_port().unwrap());
            let is_back = || server.command(&["CLIENT", "LIST"]).unwrap().to_string().contains(&encrypted);
            common::eventually("the client is back", is_back).await;
        }
        // The servers list a client before it has joined again.
        let renewed = async {
            while lease.renew().await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        common::soon("a renewal", renewed).await;
    };

    // Somebody is writing the files.
    std::fs::write(&key, "-----BEGIN").unwrap();
    reconnect().await;

    let next = Authority::new("next");
    renew(&next);
    std::fs::write(&roots, &next.root).unwrap();
    for server in servers.servers.servers() {
        server.command(&["CONFIG", "SET", "tls-ca-cert-file", roots.to_str().unwrap()]).unwrap();
    }
    reconnect().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_a_certificate_is_told_that_one_is_needed() {
    let servers = Encrypted::start("localhost", true);
    let reason = unreachable(servers.builder("localhost").tls(servers.authority.tls())).await;
    assert!(reason.contains("Tls::identity_pem"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_whose_certificate_nobody_there_trusts_is_told() {
    let servers = Encrypted::start("localhost", true);
    let Issued { certificate, key } = Authority::new("somebody else").issue("stranger");
    let tls = servers.authority.tls().identity_pem(certificate, key);
    let reason = unreachable(servers.builder("localhost").tls(tls)).await;
    assert!(reason.contains("this client's certificate"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_answers_in_the_clear_is_said_to_speak_no_tls() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let plain = tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            stream.writable().await.unwrap();
            let refusal = b"-ERR Protocol error: unbalanced quotes in request\r\n";
            assert_eq!(stream.try_write(refusal).unwrap(), refusal.len());
        }
    });
    let builder = Client::builder().endpoints([format!("rediss://localhost:{port}")]);
    let error = common::refused(builder.tls(Authority::new("ours").tls())).await;
    assert!(error.to_string().contains("does not speak TLS"), "{error}");
    assert!(!plain.is_finished(), "{:?}", plain.await);
    plain.abort();
}

#[tokio::test]
async fn what_is_no_certificate_or_key_is_said_to_be_none_and_no_key_shows() {
    let authority = Authority::new("ours");
    let Issued { certificate, key } = authority.issue("service");
    let stranger = authority.issue("stranger").key;
    let secret = "c2VjcmV0LXNlY3JldA==";
    let broken = format!("-----BEGIN PRIVATE KEY-----\n{secret}\n-----END PRIVATE KEY-----\n");
    for (tls, word) in [
        (Tls::new().roots_pem(""), "the roots hold no certificate"),
        (Tls::new().roots_pem("ca.pem"), "the roots hold no certificate"),
        (Tls::new().roots_pem(key.as_str()), "the roots hold no certificate"),
        (authority.tls().identity_pem("", key.as_str()), "the identity's certificates hold no certificate"),
        (authority.tls().identity_pem(certificate.as_str(), ""), "private key"),
        (authority.tls().identity_pem(certificate.as_str(), broken), "do not go together"),
        (authority.tls().identity_pem(certificate.as_str(), stranger), "do not go together"),
    ] {
        let builder = Client::builder().endpoints(["rediss://127.0.0.1:1"]).tls(tls);
        let shown = format!("{builder:?}");
        let error = builder.connect().await.unwrap_err();
        let ConnectError::Config(ConfigError::Tls { reason }) = &error else { panic!("{error}") };
        assert!(reason.contains(word), "{reason}");
        for text in [shown, error.to_string(), format!("{error:?}")] {
            assert!(!text.contains(secret) && !text.contains("PRIVATE KEY-----\n"), "{text}");
        }
    }
}
