//! The exit statuses, and what scripts can tell from them.

use crate::support::Scene;

#[test]
fn each_end_has_its_status() {
    let scene = Scene::new();
    let cases = [
        ("leasehold run job -- true", 0, ""),
        ("leasehold run job -- sh -c 'exit 3'", 3, ""),
        ("leasehold run job sh -c 'exit 4'", 4, ""),
        ("leasehold run job -c 'echo $LEASEHOLD_NAME; exit 5'", 5, "job"),
        ("leasehold run job -c 'exit 5' -- true", 125, "cannot be used with"),
        ("leasehold run job -- sh -c 'kill -9 $$'", 137, ""),
        ("leasehold run job -- bash -c 'kill -s RTMIN $$'", 162, ""),
        ("leasehold run job -- no-such-command", 127, "cannot run no-such-command"),
        ("leasehold run job -- /etc/passwd", 126, "cannot run /etc/passwd"),
        ("leasehold run 'No Name' -- true", 125, "use a-z"),
        ("leasehold run job --ttl 5x -- true", 125, "such as 30s"),
        ("leasehold run job --wait 1m30s --ttl 2.5 -- true", 0, ""),
        ("leasehold doctor --wait 500000000000", 0, ""),
        ("leasehold run job", 125, "COMMAND"),
        ("leasehold run job -- leasehold run job -n -- true", 122, "already runs under that lease"),
        ("leasehold run job -- leasehold run job -n -E 1 -- true", 1, "is held by leasehold on "),
        ("leasehold run job -- leasehold run job -w 2s -- true", 122, "already runs under that lease"),
        ("env -u LEASEHOLD_ENDPOINTS leasehold run job -- true", 125, "LEASEHOLD_ENDPOINTS"),
        ("leasehold run ${EMPTY-} -- nice true", 125, "would be called \"nice\""),
        ("perl -e '$SIG{CHLD} = \"IGNORE\"; exec @ARGV' leasehold run job -- sh -c 'exit 3'", 3, ""),
        ("echo 'echo $1; exit 6' >script; chmod +x script; leasehold run job ./script one", 6, "one"),
        ("TMPDIR=/missing leasehold run job --output-on-failure -c 'echo kept; exit 3'", 3, "kept"),
        ("leasehold elect job --endpoints redis://:wrong@127.0.0.1:1:1 -- true", 125, "redis://"),
    ];
    for (script, status, text) in cases {
        let (found, said) = scene.run(script);
        assert!(found == status && said.contains(text), "{script}: {found}, {said}");
    }
}

#[test]
fn output_can_be_shown_only_if_the_command_fails() {
    let scene = Scene::new();
    let run = |end: &str| {
        scene.run(&format!(
            "leasehold run job --output-on-failure -c 'echo one; echo two >&2; echo three; exit {end}'"
        ))
    };
    assert_eq!(run("0"), (0, String::new()));
    assert_eq!(run("3"), (3, "one\ntwo\nthree\n".to_owned()));
}

#[test]
fn a_shell_can_complete_the_arguments() {
    let scene = Scene::new();
    let script = "source <(leasehold completions bash); COMP_WORDS=(leasehold run --on) COMP_CWORD=2
        _leasehold leasehold --on run; echo ${COMPREPLY[*]}";
    assert_eq!(scene.run(script), (0, "--on-unknown\n".to_owned()));
}

#[test]
fn a_ttl_that_the_set_does_not_grant_ends_the_wait() {
    let scene = Scene::with_max_ttl(10);
    for command in ["run", "elect"] {
        let (status, said) = scene.run(&format!("leasehold {command} big --ttl 20s -- true"));
        assert!(status == 125 && said.contains("allow at most 10s"), "{command}: {status}, {said}");
    }
}

#[test]
fn a_script_that_waits_for_a_majority_is_told() {
    let scene = Scene::new();
    for server in scene.servers.servers() {
        server.ask("FUNCTION FLUSH").unwrap();
    }
    let (_, said) = scene.run("leasehold run job --wait 3s -- true");
    let waiting = said.lines().find(|line| line.contains("waiting for lease \"job\"; 127.0.0.1:"));
    assert!(waiting.is_some_and(|line| line.ends_with("; so no majority of endpoints votes")), "{said}");
}

#[test]
fn a_script_that_waits_for_servers_without_memory_is_told() {
    let scene = Scene::new();
    for server in scene.servers.servers() {
        server.ask("CONFIG SET maxmemory 1").unwrap();
    }
    let (_, said) = scene.run("leasehold run job --wait 8s -- true");
    assert!(said.contains("waiting for lease \"job\"; the endpoints refuse it"), "{said}");
}

#[test]
fn the_command_knows_its_lease() {
    let scene = Scene::new();
    let show =
        "leasehold run job -- sh -ec 'test $LEASEHOLD_NAME = job; test $LEASEHOLD_REMAINING_MS -ge 5000
        test $LEASEHOLD_REMAINING_MS -le 10000; echo $LEASEHOLD_TOKEN'";
    let read = || scene.run(show).1.trim_end().parse::<u64>().unwrap();
    assert!(read() < read(), "tokens grow");
}

#[test]
fn endpoints_may_stand_in_a_file() {
    let scene = Scene::new();
    let script = "echo LEASEHOLD_ENDPOINTS=$LEASEHOLD_ENDPOINTS >settings; unset LEASEHOLD_ENDPOINTS
        LEASEHOLD_CONFIG=settings leasehold run job -- echo held";
    assert_eq!(scene.run(script), (0, "held\n".to_owned()));
}
