//! What was new in `leasehold` and `loadgen`.

use released_f3f88483::assert_fields;

use crate::scene::Scene;

/// A short run. A busy machine makes any run invalid, which is status 4.
const SHORT: &str = "--duration 2s --warm-up 0s --cool-down 0s --quiet";

pub(crate) fn check(scene: &Scene) {
    let load = "--nodes 2 --rate 50 --hold 1200ms --ttl 2s --min-granted 1% --latency 2ms";
    let run = format!("loadgen run --json --scenario scenario.toml --endpoints $(cat urls) {load} {SHORT}");
    assert_fields(&scene.json(&format!("{run} --out own || test $? = 4")), "loadgen-run.json");
    for (script, status) in [
        ("LEASEHOLD_FAILOVERS=on leasehold run job -- true", 0),
        ("leasehold status --tls-server-name redis.example.com --help", 0),
        ("loadgen adapter --write adapters && test -s adapters/redis_py.py", 0),
        ("loadgen scenarios maintenance && loadgen scenarios renewal-storm", 0),
        ("loadgen demo --duration 20s --help", 0),
        ("gzip -c run/intervals.hlog >a.hlog.gz && cp run/intervals.hlog b.hlog", 0),
        ("loadgen compare a.hlog.gz b.hlog --unit ns --tag hold --fail-if 'p75 > +10%'", 0),
        ("loadgen compare a.hlog.gz b.hlog --unit ns --tag hold --fail-if 'p75 > 1us'", 2),
    ] {
        scene.run(script, status);
    }
}
