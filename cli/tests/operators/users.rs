//! `deploy/users.sh`, and the rotation of a password.

use std::fs;
use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use leasehold::Client;
use leasehold_test_servers::{Server, ServerOptions, isolated, wait_until};
use tempfile::TempDir;

use crate::lists::succeed;
use crate::support::Told as _;
use crate::text;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Three servers that can save their users, and an operator's home outside the clone.
struct Site {
    servers: [Server; 3],
    home: TempDir,
}

impl Site {
    fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let servers = [1, 2, 3].map(|number| Self::server(&home, number));
        Self { servers, home }
    }

    fn server(home: &TempDir, number: u8) -> Server {
        let file = home.path().join(format!("{number}.acl"));
        fs::write(&file, "").unwrap();
        Server::start(ServerOptions::default().setting("aclfile", format!("\"{}\"", file.display()))).unwrap()
    }

    fn urls(&self, login: &str) -> String {
        self.servers.each_ref().map(|server| server.url().replace("://", &format!("://{login}"))).join(",")
    }

    fn file(&self) -> PathBuf {
        self.home.path().join("leasehold-users")
    }

    fn password(&self, user: &str) -> String {
        let users = fs::read_to_string(self.file()).unwrap();
        let line = users.lines().find(|line| line.starts_with(&format!("ACL SETUSER {user} "))).unwrap();
        line.rsplit_once('>').unwrap().1.to_owned()
    }

    fn shell(&self, script: &str, urls: &str) -> Output {
        let mut shell = isolated("bash");
        shell.args(["-euc", script]).current_dir(&self.home).env("HOME", self.home.path());
        shell.env("LEASEHOLD_ENDPOINTS", urls).env("ROOT", ROOT).output().unwrap()
    }

    /// Runs the script, which must end as expected. Returns its output.
    #[track_caller]
    fn create_users(&self, urls: &str, succeeds: bool) -> String {
        let output = self.shell(r#""$ROOT/deploy/users.sh""#, urls);
        assert_eq!(output.status.success(), succeeds, "{}", text(&output));
        text(&output)
    }

    /// Runs commands in the operator's shell, whose `redis-cli` has this password of `admin`.
    fn as_admin(&self, password: &str, script: &str) -> String {
        let login = format!(
            r#"export REDISCLI_AUTH={password}; redis-cli() {{ command redis-cli --user admin "$@"; }}"#
        );
        let output = self.shell(&format!("{login}\n{script}"), "");
        assert!(output.status.success(), "{}", text(&output));
        text(&output)
    }

    fn users(&self, admin: &str) -> [String; 3] {
        self.servers
            .each_ref()
            .map(|server| self.as_admin(admin, &format!("redis-cli -p {} ACL LIST", server.port())))
    }

    fn closed(&self) -> usize {
        let is_closed =
            |server: &&Server| server.ask("PING").is_err_and(|error| error.to_string().contains("NOAUTH"));
        self.servers.iter().filter(is_closed).count()
    }
}

#[test]
fn it_closes_the_servers_from_any_folder_and_after_a_failed_try() {
    let site = Site::start();
    let alone = site.shell(r#"cp "$ROOT/deploy/users.sh" . && ./users.sh"#, &site.urls(""));
    assert!(!alone.status.success() && !site.file().exists(), "{}", text(&alone));
    // A file without users must not count as the file of passwords.
    fs::write(site.file(), "ACL SAVE\n").unwrap();
    let told = site.create_users(&site.urls(""), true);
    assert!(site.closed() == 3 && !told.contains(&site.password("admin")), "{told}");
    assert!(fs::read_to_string(site.home.path().join("3.acl")).unwrap().contains("user default off"));
    succeed(
        "members new",
        &site.urls(&format!("leasehold-operator:{}@", site.password("leasehold-operator"))),
    );
}

#[test]
fn it_replaces_no_password_and_no_right_and_gives_an_empty_server_the_same_users() {
    let mut site = Site::start();
    site.create_users(&site.urls(""), true);
    let (admin, passwords) = (site.password("admin"), fs::read_to_string(site.file()).unwrap());
    site.as_admin(
        &admin,
        &format!("redis-cli -p {} ACL SETUSER leasehold '>second' '~shop:*'", site.servers[2].port()),
    );
    let users = site.users(&admin);
    site.servers[0] = Site::server(&site.home, 4);

    let outdated = passwords.replace(&site.password("leasehold"), "outdated");
    for (file, login) in [("", ""), ("", &*format!("admin:{admin}@")), (&*outdated, "")] {
        fs::write(site.file(), file).unwrap();
        let told = site.create_users(&site.urls(login), false);
        assert!(told.contains("leasehold-users") && !told.contains(&admin), "{told}");
        assert!(site.closed() == 2 && fs::read_to_string(site.file()).unwrap() == file, "{told}");
    }
    fs::write(site.file(), passwords).unwrap();
    site.create_users(&site.urls(""), true);
    assert_eq!((site.closed(), &site.users(&admin)[1..]), (3, &users[1..]));
    // Each process lists a user's commands in its own order, so the new server is compared by its logins.
    succeed(
        "members new",
        &site.urls(&format!("leasehold-operator:{}@", site.password("leasehold-operator"))),
    );
}

#[test]
fn it_fails_for_a_server_that_is_down_or_would_forget_its_users() {
    let mut site = Site::start();
    site.servers[2].kill().unwrap();
    assert!(site.create_users(&site.urls(""), false).contains("does not answer") && !site.file().exists());
    site.servers[2] = Server::start(ServerOptions::default()).unwrap();
    let told = site.create_users(&site.urls(""), false);
    assert!(told.contains(&format!("{} cannot save users", site.servers[2].url())), "{told}");
    assert!(site.closed() == 0 && !site.file().exists(), "nothing has changed");
}

#[test]
fn it_names_a_client_that_is_still_connected_without_a_password() {
    let site = Site::start();
    let early = std::net::TcpStream::connect(("127.0.0.1", site.servers[0].port())).unwrap();
    assert!(site.create_users(&site.urls(""), true).contains(&early.local_addr().unwrap().to_string()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rotation_finds_a_forgotten_client_which_keeps_its_lease() {
    let site = Site::start();
    succeed("members new", &site.urls(""));
    site.create_users(&site.urls(""), true);
    let (admin, old, patience) =
        (site.password("admin"), site.password("leasehold"), Duration::from_secs(10));
    let builder = Client::builder().endpoints(site.urls(&format!("leasehold:{old}@")).split(','));
    let forgotten = builder.connect_timeout(patience).request_timeout(patience).connect().await.unwrap();
    let lease = forgotten.lease("job").wait(patience).acquire().await.unwrap();

    let first = site.servers[0].port();
    site.as_admin(&admin, &format!("redis-cli -p {first} ACL SETUSER leasehold '>new' '<{old}'"));
    let block = |number| {
        let script = format!(
            r#"cd "$ROOT"; scripts/doc-commands docs/deploy.md '## Rotate a password' {number} {number}"#
        );
        text(&site.shell(&script, "")).replace("7001", &first.to_string())
    };
    site.as_admin(&admin, &block(1));
    let log = block(2);
    wait_until("the log shows the client", || site.as_admin(&admin, &log).contains("addr=127.0.0.1:"))
        .unwrap();
    lease.renew().await.unwrap();
}

#[test]
fn a_server_that_starts_with_the_printed_file_is_never_open() {
    let home = tempfile::tempdir().unwrap();
    let print = || {
        isolated(format!("{ROOT}/deploy/users.sh"))
            .arg("--print")
            .env("HOME", home.path())
            .output()
            .unwrap()
            .stdout
    };
    let (users, file) = (print(), home.path().join("users.acl"));
    assert!(users == print() && !users.contains(&b'>'), "the same hashes each time, and no password");
    fs::write(&file, users).unwrap();
    let passwords = fs::read_to_string(home.path().join("leasehold-users")).unwrap();
    let line = passwords.lines().find(|line| line.starts_with("ACL SETUSER leasehold-operator ")).unwrap();
    // `Server` would wait for an answer to the user `default`.
    let socket = home.path().join("redis.sock");
    let mut server = isolated("redis-server");
    server.args(["--port", "0", "--unixsocket"]).arg(&socket).arg("--aclfile").arg(file).current_dir(&home);
    let mut server = server.stdout(std::process::Stdio::null()).spawn().unwrap();
    let started = wait_until("it listens", || socket.exists());
    let create = |login: &[(&str, &str)]| {
        let mut command = isolated(env!("CARGO_BIN_EXE_leasehold"));
        command.args(["members", "create", "--endpoints", &format!("unix://{}", socket.display())]);
        command.envs(login.iter().copied()).output().unwrap()
    };
    let login =
        [("LEASEHOLD_USER", "leasehold-operator"), ("LEASEHOLD_PASSWORD", line.rsplit_once('>').unwrap().1)];
    let (stranger, operator) = (create(&[]), create(&login));
    server.kill().unwrap();
    server.wait().unwrap();
    started.unwrap();
    assert!(text(&stranger).contains("NOAUTH") && operator.status.success(), "{stranger:?} {operator:?}");
}

#[test]
fn it_takes_each_form_of_a_login_and_shows_no_password() {
    const PASSWORD: &str = r#"s3c,r"e\t:@/ x"#;
    let encoded = PASSWORD.replace('@', "%40").replace(' ', "%20");
    for (url, variable, succeeds) in [
        (format!("redis://:{PASSWORD}@HOST/0"), "", true),
        (format!("redis://default:{encoded}@HOST"), "", true),
        (format!("redis://HOST?password={encoded}"), "", true),
        ("redis://HOST".to_owned(), PASSWORD, true),
        (format!("redis://:not-{PASSWORD}@HOST"), "", false),
    ] {
        let site = Site::start();
        let ports = site.servers.each_ref().map(|server| {
            server.command(&["CONFIG", "SET", "requirepass", PASSWORD]).unwrap();
            server.port()
        });
        let urls = ports.map(|port| url.replace("HOST", &format!("127.0.0.1:{port}"))).join(",");
        // This `redis-cli` notes its arguments, which any user could see.
        let script = format!(
            r#"printf '#!/bin/sh\necho "$*" >>arguments\nexec %s "$@"\n' "$(command -v redis-cli)" >redis-cli; chmod +x redis-cli
            PATH="$PWD:$PATH" LEASEHOLD_PASSWORD='{variable}' "$ROOT/deploy/users.sh""#
        );
        let output = site.shell(&script, &urls);
        let shown = text(&output) + &fs::read_to_string(site.home.path().join("arguments")).unwrap();
        assert!(output.status.success() == succeeds && !shown.contains("s3c"), "{url}: {shown}");
        assert_eq!(shown.contains("WRONGPASS"), !succeeds, "{url}: {shown}");
    }
}

#[test]
fn the_manual_copies_users_only_from_a_server_that_lists_them() {
    let mut site = Site::start();
    site.servers[1].kill().unwrap();
    site.servers[2].ask("CONFIG SET requirepass s3cret").unwrap();
    let file = site.home.path().join("users.acl");
    for (server, is_copied) in site.servers.iter().zip([true, false, false]) {
        fs::write(&file, "as before").unwrap();
        let script = format!(
            r###""$ROOT/scripts/doc-commands" "$ROOT/docs/maintain.md" "## Replace a dead server" | sed s/7001/{}/ | sh"###,
            server.port()
        );
        assert_eq!(site.shell(&script, "").status.success(), is_copied);
        fs::read_to_string(&file).unwrap().has(if is_copied { "user default on" } else { "as before" });
    }
}

#[test]
fn a_password_for_valkeys_client_does_not_stop_it_half_way() {
    let site = Site::start();
    site.servers.iter().for_each(|server| drop(server.ask("CONFIG SET requirepass old").unwrap()));
    // This `redis-cli` reads the variable as Valkey's does.
    let script = r#"printf '#!/bin/sh\n[ -z "$VALKEYCLI_AUTH" ] || export REDISCLI_AUTH="$VALKEYCLI_AUTH"\nexec %s "$@"\n' \
            "$(command -v redis-cli)" >redis-cli; chmod +x redis-cli
        PATH="$PWD:$PATH" VALKEYCLI_AUTH=old "$ROOT/deploy/users.sh""#;
    let output = site.shell(script, &site.urls(":old@"));
    assert!(output.status.success(), "{}", text(&output));
    fs::read_to_string(site.home.path().join("3.acl")).unwrap().has("user default off");
}
