//! What was new in the commands.

use released_a5cff275::assert_fields;

use crate::scene::Scene;

const RUN: &str = "loadgen run --json --quiet --min-granted 1% --warm-up 0s --cool-down 0s";
/// A busy machine makes any run invalid, which is status 4.
const MAY_BE_INVALID: &str = "|| test $? = 4";

pub(crate) fn check(scene: &Scene) {
    scene.run("LEASEHOLD_AUTO_CREATE=off leasehold members create --namespace created --max-ttl 10", 0);
    scene.run("leasehold run nightly --auto-create off --once-per 1d -- touch ran && rm ran", 0);
    scene.run("leasehold run nightly --once-per 1d --nonblock -- touch ran && test ! -e ran", 0);
    assert_fields(&scene.json("leasehold status nightly --json"), "leasehold-status.json");

    scene.run("seq -f 'at %g ms: order 7' 0 40 1000 >orders.log", 0);
    let log = r"--trace orders.log --pattern 'at (?<at>\d+) ms: (?<order>.*)' --columns time=at:ms,name=order";
    let plain = format!("{RUN} --endpoints $(cat urls) --lock redis-plain");
    let replayed = format!("{plain} --nodes 2 {log} --hold 2ms --out replayed {MAY_BE_INVALID}");
    assert_fields(&scene.json(&replayed), "loadgen-run.json");
    scene.json(&format!("{plain} --scenario scenario.toml --out calm {MAY_BE_INVALID}"));
    scene.run("loadgen demo --duration 2s --help", 0);
}
