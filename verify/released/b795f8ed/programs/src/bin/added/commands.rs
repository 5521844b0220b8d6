//! What was new in `leasehold` and `loadgen`.

use released_b795f8ed::assert_fields;

use crate::scene::Scene;

/// A short run. A busy machine makes any run invalid, which is status 4.
const SHORT: &str = "--duration 1s --warm-up 0s --cool-down 0s --quiet";

/// Options that are accepted, with these values: those before `--help` are read first.
const OPTIONS: [&str; 9] = [
    "run --lock leasehold --servers single --poll 1ms",
    "run --lock rslock --servers replicas",
    "run --lock exec+postgres:program --servers sentinel",
    "suite --locks leasehold,label=exec+etcd:program --servers cluster",
    "rates --attempts 2",
    "contention --busy 10%,55% --polls 10ms,1ms --locks rslock,setnx --repeats 2 --attempts 2",
    "compare a b --unit ns,us,ms,s --tag acquire,READ --sum",
    "report a b --unit us --tag READ --sum --html page.html",
    "adapter leasehold",
];

pub(crate) fn check(scene: &Scene) {
    let cluster = format!("loadgen run --scenario scenario.toml --servers cluster --out cluster {SHORT}");
    std::thread::scope(|threads| {
        // This mostly waits for the cluster to form.
        threads.spawn(|| scene.run(&format!("{cluster} || test $? = 4"), 0));
        leasehold(scene);
        loadgen(scene);
    });
}

fn leasehold(scene: &Scene) {
    let name = "pay:{ana@example.com}/ü";
    for (namespace, script, status) in [
        ("one", "leasehold members new --failovers --max-ttl 10 && leasehold run job -- true", 0),
        ("one", "leasehold members failovers on && leasehold run job -- true", 0),
        ("one", "leasehold members failovers off", 0),
        ("one", "leasehold members failovers maybe", 2),
        ("two", "leasehold members new --force --failovers", 2),
        ("two", "leasehold members new --force && leasehold run job -- true", 0),
        ("two", "leasehold members new --force", 1),
        ("lh", &format!("leasehold run '{name}' -- sh -c 'test \"$LEASEHOLD_NAME\" = \"{name}\"'"), 0),
    ] {
        scene.run(&format!("export LEASEHOLD_NAMESPACE={namespace}; {script}"), status);
    }
    let status = scene.json(&format!("leasehold run '{name}' -- leasehold status --json"));
    assert!(status["leases"].as_array().unwrap().iter().any(|lease| lease["name"] == name), "{status}");
}

fn loadgen(scene: &Scene) {
    for options in OPTIONS {
        scene.run(&format!("loadgen {options} --help"), 0);
    }
    let run = |options: &str| scene.json(&format!("loadgen run --json {SHORT} {options} || test $? = 4"));
    let adapted = run(
        "--lock \"frozen=exec:$ADDED adapter\" --endpoints $(cat urls) --nodes 1 --rate 40 --hold 1ms --ttl 9s \
         --min-granted 1% --out adapted",
    );
    assert!(adapted["complete"] == true && adapted["granted"].as_u64() > Some(0), "{adapted:#}");
    let own = run(
        "--lock leasehold --endpoints $(cat urls) --nodes 2 --rate 100 --keys 1 --min-granted 1% --out own",
    );
    assert_fields(&own, "loadgen-run.json");

    let contention = format!(
        "loadgen contention --locks setnx --busy 10% --polls 1ms --repeats 1 --attempts 1 --nodes 2 --seed 2 --out charts {SHORT}"
    );
    for (script, status) in [
        (&*format!("{contention} || test $? = 4"), 0),
        ("test -s charts/*-contention-2/contention.txt && test -s charts/*-contention-2/contention.svg", 0),
        ("loadgen scenarios chaos-replicas && loadgen scenarios chaos-cluster", 0),
        // Its own files state their unit, and those of 0.1.0 do not.
        ("loadgen report own/*/acquire.hgrm --html table.html && test -s table.html", 0),
        ("loadgen report run/intervals.hlog", 1),
        ("loadgen report run/intervals.hlog --unit ns && test -s run/intervals.hlog.html", 0),
        ("cp run/intervals.hlog other.hlog", 0),
        ("loadgen compare run/intervals.hlog other.hlog --unit ns --tag hold --fail-if 'p50 > +10%'", 0),
        ("loadgen compare run/intervals.hlog other.hlog --unit ns --tag hold --fail-if 'p50 > 1us'", 2),
    ] {
        scene.run(script, status);
    }
}
