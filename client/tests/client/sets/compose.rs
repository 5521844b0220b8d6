//! Tests the shell commands in `docker-compose.yml` without containers: the health check, and the steps for passwords.

use std::process::Command;

use leasehold_test_servers::{Data, Fsync, Persistence, RedisServers, Server, ServerOptions, isolated};

use crate::common;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The script that follows this text in the file.
fn script(above: &str) -> String {
    let file = std::fs::read_to_string(format!("{ROOT}/docker-compose.yml")).unwrap();
    let (_, after) = file.split_once(&format!("{above}\n      - |\n")).unwrap();
    let lines = after.lines().take_while(|line| line.starts_with("        "));
    lines.collect::<Vec<_>>().join("\n").replace("$$", "$")
}

/// A shell with the variables that containers get from the file, without passwords.
fn shell(arguments: &[&str]) -> Command {
    let mut shell = isolated("sh");
    shell.args(arguments).env("LEASEHOLD_USER", "default").env("REDISCLI_AUTH", "");
    shell
}

/// Runs the health check. Returns whether the server is healthy, and the output.
fn check(server: &Server) -> (bool, String) {
    check_as("default", "", server)
}

fn check_as(user: &str, password: &str, server: &Server) -> (bool, String) {
    let script = script("CMD-SHELL").replace("redis-cli", &format!("redis-cli -p {}", server.port()));
    let mut shell = shell(&["-c", &script]);
    let output = shell.env("LEASEHOLD_USER", user).env("REDISCLI_AUTH", password).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_servers_are_healthy_and_one_that_restarted_is_not() {
    let persistence = Persistence::AppendOnly(Fsync::Never);
    let mut servers =
        RedisServers::start_with(ServerOptions { persistence, ..ServerOptions::default() }).unwrap();
    for server in servers.servers() {
        let (is_healthy, said) = check(server);
        assert!(is_healthy && said.contains("PONG"), "nobody has used it yet: {said}");
    }
    leasehold::internal::admin::declare_new(common::builder(&servers)).await.unwrap();
    let client = common::client(&servers).await;
    drop(client.lease("job").acquire().await.unwrap());
    assert!(check(&servers.servers()[0]).0);
    servers.server(0).restart(Data::Keep).unwrap();
    let (is_healthy, said) = check(&servers.servers()[0]);
    assert!(!is_healthy && said.contains("it restarted"), "{said}");
}

#[test]
fn the_health_check_knows_the_operators_password() {
    let list = std::fs::read_to_string(format!("{ROOT}/deploy/leasehold.acl")).unwrap();
    let operator = list.lines().find_map(|line| line.strip_prefix("user leasehold-operator ")).unwrap();
    let options = ServerOptions::default().setting("user", format!("leasehold-operator {operator} >word"));
    let server = Server::start(options.setting("requirepass", "another")).unwrap();
    let (is_healthy, said) = check_as("leasehold-operator", "word", &server);
    assert!(is_healthy && said.contains("PONG"), "{said}");
    assert!(!check_as("leasehold-operator", "wrong", &server).0);
}

#[test]
fn a_server_that_has_lost_its_passwords_is_not_healthy() {
    let (is_healthy, said) = check_as("leasehold-operator", "word", &common::lone_server());
    assert!(!is_healthy && said.contains("AUTH failed"), "{said}");
}

#[test]
fn the_steps_for_passwords_leave_a_file_that_a_server_loads() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join("deploy")).unwrap();
    for file in ["deploy/leasehold.acl", "deploy/users.sh"] {
        std::fs::copy(format!("{ROOT}/{file}"), home.path().join(file)).unwrap();
    }
    let compose = std::fs::read_to_string(format!("{ROOT}/docker-compose.yml")).unwrap();
    let step = |words| compose.lines().find(|line| line.contains(words)).unwrap().trim_start_matches('#');
    let script = format!("{} &&{}", step("users.sh"), step("chmod a+x"));
    let mut shell = isolated("sh");
    let output = shell.args(["-c", &script]).current_dir(&home).env("HOME", home.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    // A server reads the file in the same way when it starts.
    let (saved, loaded) = (home.path().join("deploy/users.acl"), home.path().join("loaded.acl"));
    std::fs::write(&loaded, "").unwrap();
    let next =
        Server::start(ServerOptions::default().setting("aclfile", format!("\"{}\"", loaded.display())))
            .unwrap();
    std::fs::copy(saved, loaded).unwrap();
    next.command(&["ACL", "LOAD"]).unwrap();
    let users = std::fs::read_to_string(home.path().join("leasehold-users")).unwrap();
    let operator = users.lines().find(|line| line.contains("leasehold-operator")).unwrap();
    let (is_healthy, said) = check_as("leasehold-operator", operator.rsplit_once('>').unwrap().1, &next);
    assert!(is_healthy && !check(&next).0, "{said}");
}
