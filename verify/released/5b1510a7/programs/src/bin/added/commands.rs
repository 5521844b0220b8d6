//! What was new in the commands.

use released_5b1510a7::assert_fields;

use crate::scene::Scene;

const RUN: &str = "loadgen run --json --quiet --min-granted 1% --warm-up 0s --cool-down 0s";
/// A busy machine makes any run invalid, which is status 4.
const MAY_BE_INVALID: &str = "|| test $? = 4";

pub(crate) fn check(scene: &Scene) {
    let rows = r#"seq -f '{"at":%g,"method":"POST","url":"/orders/7?retry=1"}' 0 40 4000"#;
    scene.run(&format!(r#"({rows}; echo '{{"method":"POST"}}') >log.jsonl"#), 0);
    // The holds overlap, because only a contended name is in `trace_names`.
    let log = "--trace log.jsonl --columns time=at:ms,name=url:path --where method=POST --hold 30ms --speed 2";
    let replayed = format!("{RUN} --endpoints $(cat urls) --nodes 2 {log} --out replayed {MAY_BE_INVALID}");
    assert_fields(&scene.json(&replayed), "loadgen-run.json");
    scene.run("loadgen compare --verbose --help && loadgen suite --verbose --help", 0);

    // Last, because the set then waits through a quarantine.
    scene.run("leasehold members move --max-ttl 10", 0);
}
