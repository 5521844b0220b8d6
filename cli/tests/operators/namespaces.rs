//! A command that does not read a settings file must not work beside the callers that do.

use leasehold_test_servers::{Server, ServerOptions, isolated};

use crate::lists::succeed;
use crate::text;

#[test]
fn a_command_without_a_namespace_refuses_beside_a_file_with_its_servers_and_another() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let (url, file) = (server.url(), server.dir().join("settings"));
    for namespace in ["lh", "lh:pay"] {
        succeed(&format!("members new --namespace {namespace}"), &url);
    }
    let run = |words: &str, servers: &str, namespace: &str| {
        std::fs::write(
            &file,
            format!("\u{feff}LEASEHOLD_ENDPOINTS={servers}\r\nexport LEASEHOLD_NAMESPACE='{namespace}'\r\n"),
        )
        .unwrap();
        let mut command = isolated(env!("CARGO_BIN_EXE_leasehold"));
        command
            .args(words.split(' '))
            .env("LEASEHOLD_CONFIG", &file)
            .env("LEASEHOLD_ENDPOINTS", &url)
            .output()
            .unwrap()
    };
    for words in
        ["run job -- true", "elect job -- true", "status", "revoke job --reason stuck", "members create"]
    {
        let output = run(words, &url, "lh:pay");
        let told = text(&output);
        assert!(
            !output.status.success() && told.contains("names the namespace \"lh:pay\""),
            "{words}: {told}"
        );
    }
    for (words, servers, namespace) in [
        ("run job --namespace lh -- true", &*url, "lh:pay"),
        ("run job -- true", &url, "lh"),
        ("run job -- true", "redis://127.0.0.1:1", "lh:pay"),
    ] {
        assert!(run(words, servers, namespace).status.success(), "{words} {servers} {namespace}");
    }
}
