//! What was new in `loadgen`.

use released_d557f4f2::assert_fields;

use crate::scene::Scene;

const RUN: &str = "loadgen run --json --quiet --endpoints $(cat urls) --min-granted 1%";
/// A busy machine makes any run invalid, which is status 4.
const MAY_BE_INVALID: &str = "|| test $? = 4";

pub(crate) fn check(scene: &Scene) {
    let staged = "--scenario scenario.toml --warm-up 0s --cool-down 0s --out staged";
    assert_fields(&scene.json(&format!("{RUN} {staged} {MAY_BE_INVALID}")), "loadgen-run.json");
    scene.run("(echo time,name,hold_ms; seq -f '%gms,account:7,2' 0 40 4000) >trace.csv", 0);
    scene.json(&format!("{RUN} --nodes 2 --trace trace.csv --speed 2 --out replayed {MAY_BE_INVALID}"));
    scene.run("loadgen scenarios far-endpoint && loadgen scenarios slower-network", 0);
    scene.run("loadgen run --servers compose --hold uniform:1ms-9ms --profile stages:10s@100 --help", 0);
}
