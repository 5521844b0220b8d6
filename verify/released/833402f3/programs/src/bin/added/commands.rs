//! What was new in the commands.

use released_833402f3::assert_fields;

use crate::scene::Scene;

const RUN: &str = "loadgen run --json --quiet --min-granted 1% --warm-up 0s --cool-down 0s";
/// A busy machine makes any run invalid, which is status 4.
const MAY_BE_INVALID: &str = "|| test $? = 4";

pub(crate) fn check(scene: &Scene) {
    // These servers are no cluster. A wrong option would be status 2.
    scene.run("leasehold members spread --sets 2 --max-ttl 10", 1);
    scene.run("leasehold members new --sets 2 --namespace several", 1);

    scene.run("(echo at,id,user; seq -f '%g,7,ann' 0 40 4000) | gzip >log.csv.gz", 0);
    let log =
        "--trace log.csv.gz --columns time=at:ms,name=id --hold 2ms --times written --from 1s --speed 2";
    let replayed = format!(
        "{RUN} --endpoints $(cat urls) --nodes 2 --processes 2 {log} --out replayed {MAY_BE_INVALID}"
    );
    assert_fields(&scene.json(&replayed), "loadgen-run.json");
    scene.json(&format!(
        "unset LEASEHOLD_ENDPOINTS; {RUN} --scenario scenario.toml --out cached {MAY_BE_INVALID}"
    ));
    scene.run("loadgen scenarios full-cache", 0);
    scene.run(
        "loadgen run --servers cluster-6 --verbose --help && loadgen run --servers cluster-12 --help",
        0,
    );
    scene.run("loadgen capacity --locks leasehold,setnx --help && loadgen compare --vary speed --help", 0);
}
