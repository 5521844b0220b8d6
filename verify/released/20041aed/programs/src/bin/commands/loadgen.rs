//! The command `loadgen`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Stdio;

use released_20041aed::{assert_fields, assert_samples};

use crate::scene::Scene;

/// Options that are accepted, with these values: those before `--help` are read first.
const OPTIONS: [&str; 16] = [
    "run --lock leasehold LOAD --seed 7 --endpoints redis://a,redis://b,redis://c --shard 1/2 --start-at 2026-11-25T12:00:00Z --max-p99 12ms",
    "run --lock redis-plain --memory --metrics 9100 --json --quiet --arrivals constant --skew uniform --profile step:300,4",
    "run --lock rslock --servers replicas --poll 1ms --skew zipf:1.1 --profile spike:300,2s,1s",
    "run --lock exec+postgres:program --servers compose --hold uniform:1ms-9ms --profile stages:10s@100 --verbose",
    "suite --locks leasehold,setnx,label=exec+etcd:program --repeats 2 --no-mutations LOAD --servers cluster --out results",
    "capacity --locks leasehold,redis-plain --max-p99 12ms LOAD --servers cluster-6",
    "rates --rates 50,100 --attempts 2",
    "contention --busy 10%,55% --polls 10ms,1ms --locks rslock,setnx --repeats 2 --attempts 2",
    "compare a b --against c --html page.html --fail-if 'p99>+10%' --fail-if 'rate<9' --fail-if 'exclusion_violations>0' --vary speed",
    "compare a b --unit ns,us,ms,s --tag acquire,READ --sum --verbose",
    "report a b --unit us --tag READ --sum --html page.html",
    "simulate --seeds 3 --minutes 1 --seed 5 --threads 1 --scenario clock-drift",
    "servers up --port 7001",
    "adapter leasehold",
    "demo --duration 20s",
    "demo --rate 100 --keys 9 --skew hot:10% --hold 5ms",
];
const LOAD: &str = "--scenario calm --nodes 4 --rate 100 --profile ramp:200 --duration 2s --warm-up 100ms --cool-down 100ms --keys 9 --skew hot:0.5 \
    --hold 5ms --ttl 3s --wait 1s --think 1ms --arrivals poisson --min-granted 1%";

/// Runs that have all fields of `run.json` between them.
const RUNS: [&str; 8] = [
    "--scenario $RELEASED/e3ac7e3/data/scenario.toml --max-p99 9s",
    "SHORT --memory --scenario pairs.toml --keys 20 --rate 50",
    "SHORT --memory --nodes 4 --keys 1 --rate 100",
    "SHORT OWN --scenario $RELEASED/f3f88483/data/scenario.toml --rate 50 --hold 1200ms --ttl 2s --latency 2ms",
    "SHORT OWN --scenario $RELEASED/804f72a8/data/scenario.toml --rate 50 --kept 20 --ttl 2s",
    "WHOLE OWN --scenario $RELEASED/d557f4f2/data/scenario.toml",
    // The holds overlap, because only a contended name is in `trace_names`.
    "WHOLE OWN --trace log.jsonl.gz --columns time=at:ms,name=url:path --where method=POST --hold 30ms --speed 2 --times written \
     --from 1s --processes 2",
    r"WHOLE OWN --lock redis-plain --trace orders.log --pattern 'at (?<at>\d+) ms: (?<order>.*)' --columns time=at:ms,name=order --hold 2ms",
];

fn expanded(script: &str) -> String {
    let script = script.replace("LOAD", LOAD).replace("SHORT", "--duration 2s WHOLE");
    let script = script.replace("WHOLE", "--warm-up 0s --cool-down 0s --quiet");
    script.replace("OWN", "--endpoints $(cat urls) --nodes 2 --min-granted 1%")
}

pub(crate) fn check(scene: &Scene) {
    for options in OPTIONS {
        scene.run(&expanded(&format!("loadgen {options} --help")), 0);
    }
    fields(scene);
    // A busy machine gives any run the status 4.
    for (script, status) in [
        ("loadgen --version && loadgen scenarios && loadgen scenarios server-crash", 0),
        ("loadgen run --ttl 0s", 1),
        ("loadgen run SHORT --lock none --keys 1 --hold 50ms --nodes 4 --rate 200", 3),
        ("timeout --preserve-status -s INT 1 loadgen run --memory --quiet", 4),
        ("loadgen simulate --only 5 --trace", 0),
        ("loadgen simulate --mutations NoDrift --only 1000000", 3),
        ("loadgen adapter --write adapters && test -s adapters/redis_py.py", 0),
        ("loadgen rates SHORT --locks leasehold --rates 300 --repeats 1 --nodes 4 --seed 2 --out rates || test $? = 4", 0),
        ("test -s rates/*-rates-2/rates.txt && test -s rates/*-rates-2/rates.svg", 0),
        ("loadgen merge shard-a shard-b --out merged && grep '\"granted\": 83' merged/*/run.json", 0),
        ("loadgen report run && test -s run/report.html", 0),
        ("loadgen compare run run --html both.html --fail-if 'granted < 1%' && test -s both.html", 0),
        ("loadgen compare run run --csv | grep '^group,lock,figure,unit,value,least,most,unbounded,count,of,runs,against,change,certainty'", 0),
        ("gzip -c run/intervals.hlog >a.hlog.gz && cp run/intervals.hlog b.hlog", 0),
        ("loadgen compare a.hlog.gz b.hlog --unit ns --tag hold --fail-if 'p75 > +10%'", 0),
        ("loadgen compare a.hlog.gz b.hlog --unit ns --tag hold --fail-if 'p75 > 1us'", 2),
    ] {
        scene.run(&expanded(script), status);
    }
    metrics(scene);
}

fn fields(scene: &Scene) {
    let rows = r#"seq -f '{"at":%g,"method":"POST","url":"/orders/7?retry=1"}' 0 40 4000"#;
    scene.run(&format!(r#"({rows}; echo '{{"method":"POST"}}') | gzip >log.jsonl.gz"#), 0);
    scene.run("seq -f 'at %g ms: order 7' 0 40 1000 >orders.log", 0);
    scene.run("loadgen scenarios calm | sed 's/^pairs = .*/pairs = \"20%\"/' >pairs.toml && grep -q 20% pairs.toml", 0);
    let run = |options: &str| scene.json(&expanded(&format!("loadgen run --json {options} || test $? = 2 -o $? = 4")));
    assert_fields(&RUNS.map(run), "loadgen-run.json");
    assert_fields(&[scene.json("loadgen compare run run --json")], "loadgen-compare.json");

    let adapted = run("SHORT --lock \"frozen=exec:$THIS adapter\" --endpoints $(cat urls) --nodes 1 --rate 40 --hold 1ms --ttl 9s --min-granted 1%");
    assert!(adapted["complete"] == true && adapted["granted"].as_u64() > Some(0), "{adapted:#}");
}

fn metrics(scene: &Scene) {
    let mut run = scene.shell("exec loadgen run --memory --metrics 0 --nodes 4 --duration 60s --out results");
    let mut run = run.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    let address = lines
        .find_map(|line| Some(line.split_once("http://")?.1.split_once("/metrics")?.0.to_owned()))
        .unwrap();
    let ask = || {
        let mut stream = TcpStream::connect(&address).unwrap();
        write!(stream, "GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();
        page
    };
    // Each line tells how the run goes on.
    let page = lines.map(|_| ask()).find(|page| page.contains("loadgen_run_info")).unwrap();
    run.kill().unwrap();
    run.wait().unwrap();
    assert_samples(page.split_once("\r\n\r\n").unwrap().1, "loadgen.metrics");
}
