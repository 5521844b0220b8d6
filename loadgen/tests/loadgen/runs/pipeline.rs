//! The manual's recipe for a pipeline.

use leasehold_test_servers::{RedisServers, isolated};

use crate::text;

#[test]
#[ignore = "trial: make trials"]
fn undecided_runs_do_not_end_the_recipe_under_set_e() {
    let _machine = crate::machine();
    let servers = RedisServers::start().unwrap();
    crate::declare_new(&servers);
    let page = include_str!("../../../../docs/reports.md");
    let recipe = page.split("```console\n").find(|block| block.starts_with("servers=")).unwrap();
    let mut recipe = recipe.split_once("```").unwrap().0.to_owned();
    for (port, server) in ["7001", "7002", "7003"].into_iter().zip(servers.servers()) {
        // With the quotes, a later port of the page matches no part of this one.
        for before in [":", " "] {
            recipe = recipe.replace(&format!("{before}{port}"), &format!("{before}'{}'", server.port()));
        }
    }
    // The runs are real. Each ends with the status that a busy machine would give it.
    let busy = r#"loadgen() {
        [ "$1" = run ] || { "$0" "$@"; return; }
        "$0" "$@" --quiet --nodes 2 --rate 20 --warm-up 0s --cool-down 0s
        return 4
    }"#;
    let recipe = recipe.replace("--duration 10s", "--duration 1s");
    let here = tempfile::tempdir().unwrap();
    let mut shell = isolated("bash");
    shell.args(["-ec", &format!("{busy}\n{recipe}"), env!("CARGO_BIN_EXE_loadgen")]).current_dir(&here);
    let output = shell.output().unwrap();
    let told = format!("{}\n{}", text(&output.stdout), text(&output.stderr));
    assert!(told.contains("| 5 runs each") && told.contains(": p99 > +10%: "), "{told}");
}
