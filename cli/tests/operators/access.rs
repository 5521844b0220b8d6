//! The command's access to servers that require passwords or certificates. Its environment, its file or its
//! arguments can provide them.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use leasehold_test_servers::{RedisServers, Server, ServerOptions, TlsFiles};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::text;

/// Runs the command with only these environment variables.
fn leasehold(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
    command.env_clear().env("LEASEHOLD_CONFIG", "/dev/null");
    command.args(arguments).envs(variables.iter().copied()).output().unwrap()
}

fn write(folder: &Path, name: &str, text: &str) -> PathBuf {
    let path = folder.join(name);
    std::fs::write(&path, text).unwrap();
    path
}

/// The files of a new certificate authority, and a certificate for 127.0.0.1 that servers and clients share.
fn certificates(folder: &Path) -> TlsFiles {
    let mut authority = CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority_key = KeyPair::generate().unwrap();
    let roots = authority.self_signed(&authority_key).unwrap().pem();
    let key = KeyPair::generate().unwrap();
    let mut issued = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    // The name must differ from the issuer's. Otherwise, the certificate would look self-signed.
    issued.distinguished_name.push(DnType::CommonName, "127.0.0.1");
    let issued = issued.signed_by(&key, &Issuer::new(authority, authority_key)).unwrap();
    TlsFiles {
        certificate: write(folder, "own.pem", &issued.pem()),
        key: write(folder, "own.key", &key.serialize_pem()),
        roots: write(folder, "ca.pem", &roots),
        client_certificates: true,
    }
}

#[test]
fn certificates_are_named_by_variables_by_the_file_or_by_arguments() {
    let folder = tempfile::tempdir().unwrap();
    let files = certificates(folder.path());
    let options = ServerOptions { tls: Some(files.clone()), ..ServerOptions::default() };
    let servers = RedisServers::start_with(options).unwrap();
    let urls = servers
        .servers()
        .each_ref()
        .map(|server| format!("rediss://127.0.0.1:{}", server.tls_port().unwrap()));
    let urls = urls.join(",");
    let [ca, cert, key] = [&files.roots, &files.certificate, &files.key].map(|path| path.to_str().unwrap());

    let variables = [
        ("LEASEHOLD_ENDPOINTS", &*urls),
        ("LEASEHOLD_TLS_CA", ca),
        ("LEASEHOLD_TLS_CERT", cert),
        ("LEASEHOLD_TLS_KEY", key),
    ];
    let declared = leasehold(&["members", "new"], &variables);
    assert!(declared.status.success(), "{}", text(&declared));

    let lines: String = variables.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    let file = write(folder.path(), "leasehold.env", &lines);
    let by_file = leasehold(&["status"], &[("LEASEHOLD_CONFIG", file.to_str().unwrap())]);
    assert!(by_file.status.success(), "{}", text(&by_file));

    let arguments = ["status", "--endpoints", &urls, "--tls-ca", ca, "--tls-cert", cert, "--tls-key", key];
    let by_arguments = leasehold(&arguments, &[]);
    assert!(by_arguments.status.success(), "{}", text(&by_arguments));

    let half = leasehold(&arguments[..7], &[]);
    assert!(!half.status.success() && text(&half).contains("LEASEHOLD_TLS_KEY"), "{}", text(&half));
}

#[test]
fn a_password_in_the_environment_is_for_urls_that_have_none() {
    let options = ServerOptions::default()
        .setting("user", "operator on >word:/@ ~* &* +@all")
        .setting("requirepass", "other");
    let servers = RedisServers::start_with(options).unwrap();
    let bare = servers.urls().each_ref().map(|url| url.replace(":other@", "")).join(",");
    let login =
        [("LEASEHOLD_ENDPOINTS", &*bare), ("LEASEHOLD_USER", "operator"), ("LEASEHOLD_PASSWORD", "word:/@")];
    let declared = leasehold(&["members", "new"], &login);
    assert!(declared.status.success(), "{}", text(&declared));
    let none = leasehold(&["status"], &login[..1]);
    assert!(!none.status.success() && text(&none).contains("NOAUTH"), "{}", text(&none));
    let url_first = [("LEASEHOLD_ENDPOINTS", &*servers.urls().join(",")), ("LEASEHOLD_PASSWORD", "wrong")];
    let shown = leasehold(&["status"], &url_first);
    assert!(shown.status.success(), "{}", text(&shown));
}

#[test]
fn lines_of_the_settings_file_that_are_ignored_are_told_by_number() {
    let servers = RedisServers::start().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let [first, second, third] = servers.urls();
    let lines = [
        &format!("export LEASEHOLD_ENDPOINTS=\"{first},\n  {second},\\\n  {third}\" # three lines"),
        "LEASEHOLD_NAMSPACE=secret",
        "leashold_namespace=secret",
        "LEASEHOLD_NAMESPACE: secret",
        "set LEASEHOLD_NAMESPACE=secret",
        "LEASEHOLD_PREFIX=secret",
        "# LEASEHOLD_COMMENT",
        "DATABASE_URL=secret",
    ];
    let file = write(folder.path(), "leasehold.env", &lines.join("\n"));
    let output = leasehold(&["members", "new"], &[("LEASEHOLD_CONFIG", file.to_str().unwrap())]);
    let told = text(&output);
    assert!(output.status.success() && !told.contains("secret"), "{told}");
    let warnings: Vec<&str> =
        told.lines().filter_map(|line| Some(line.split_once("leasehold.env: ")?.1)).collect();
    assert_eq!(
        warnings[..4],
        [
            "line 4 is ignored; is its name meant to be LEASEHOLD_NAMESPACE?",
            "line 5 is ignored; is its name meant to be LEASEHOLD_NAMESPACE?",
            "line 6 is not NAME=value, and is ignored",
            "line 7 is not NAME=value, and is ignored",
        ]
    );
    assert!(warnings.len() == 5 && warnings[4].starts_with("line 8 is ignored; the settings are "), "{told}");
}

#[test]
fn a_self_signed_certificate_is_trusted_or_not_verified_on_request() {
    let folder = tempfile::tempdir().unwrap();
    let (mut request, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    request.distinguished_name.push(DnType::CommonName, "127.0.0.1");
    request.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let own = write(folder.path(), "own.pem", &request.self_signed(&key).unwrap().pem());
    let key = write(folder.path(), "own.key", &key.serialize_pem());
    let files = TlsFiles { certificate: own.clone(), key, roots: own.clone(), client_certificates: false };
    let server = Server::start(ServerOptions { tls: Some(files), ..ServerOptions::default() }).unwrap();
    let url = format!("rediss://127.0.0.1:{}", server.tls_port().unwrap());
    let endpoints = ("LEASEHOLD_ENDPOINTS", &*url);
    let (trusting, insecure) =
        (("LEASEHOLD_TLS_CA", own.to_str().unwrap()), ("LEASEHOLD_TLS_INSECURE", "on"));

    let new = leasehold(&["members", "new"], &[endpoints, trusting]);
    assert!(new.status.success() && !text(&new).contains("not verified"), "{}", text(&new));
    for doctor in [
        leasehold(&["doctor", "--tls-insecure"], &[endpoints]),
        leasehold(&["doctor"], &[endpoints, insecure]),
    ] {
        let told = text(&doctor);
        assert!(doctor.status.success() && told.contains("warning: 127.0.0.1:"), "{told}");
        assert!(
            told.lines().any(|line| line.starts_with("advice") && line.contains("not verified")),
            "{told}"
        );
    }
    let both = leasehold(&["doctor"], &[endpoints, trusting, insecure]);
    assert!(!both.status.success() && text(&both).contains("remove one of them"), "{}", text(&both));
}

#[test]
fn a_wrong_file_of_settings_or_certificates_gets_a_short_answer() {
    let log = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&log, "a line of some log\n".repeat(1_000)).unwrap();
    for (variable, path, cause) in [
        ("LEASEHOLD_CONFIG", "/dev/zero".as_ref(), "over 128 KiB"),
        ("LEASEHOLD_CONFIG", log.path(), "line 1 is not NAME=value"),
        ("LEASEHOLD_TLS_CA", "/dev/zero".as_ref(), "over 4096 KiB"),
    ] {
        let mut status = leasehold_test_servers::isolated(env!("CARGO_BIN_EXE_leasehold"));
        if variable == "LEASEHOLD_TLS_CA" {
            status.env("LEASEHOLD_ENDPOINTS", "rediss://127.0.0.1:1");
        }
        let told = text(&status.arg("status").env(variable, path).output().unwrap());
        assert!(told.contains(cause) && told.lines().count() <= 12, "{told}");
    }
}
