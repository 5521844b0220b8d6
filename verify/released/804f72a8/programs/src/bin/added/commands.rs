//! What was new in `leasehold` and `loadgen`.

use released_804f72a8::assert_fields;

use crate::scene::Scene;

/// A short run. A busy machine makes any run invalid, which is status 4.
const SHORT: &str = "--duration 2s --warm-up 0s --cool-down 0s --quiet";

pub(crate) fn check(scene: &Scene) {
    let load = "--nodes 2 --rate 50 --kept 20 --ttl 2s --min-granted 1%";
    let run = format!("loadgen run --json --scenario scenario.toml --endpoints $(cat urls) {load} {SHORT}");
    assert_fields(&scene.json(&format!("{run} --out own || test $? = 4")), "loadgen-run.json");
    for (script, status) in [
        ("leasehold status --tls-insecure --help", 0),
        ("loadgen scenarios deployment && loadgen scenarios peak-load", 0),
        ("loadgen run --lock leasehold-no-bucket --help && loadgen run --lock leasehold-no-smoothing --help", 0),
    ] {
        scene.run(script, status);
    }
}
