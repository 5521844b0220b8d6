//! Nodes that are spread over several processes.

use crate::Run;

const SHORT: &str = "--warm-up 0s --duration 1s --cool-down 0s --lock none";

#[test]
fn a_seed_gives_the_same_arrivals_with_any_number_of_processes() {
    let runs =
        [1, 3, 9].map(|processes| Run::of(&format!("{SHORT} --nodes 5 --rate 200 --processes {processes}")));
    for (run, processes) in runs.iter().zip([1, 3, 5]) {
        run.assert_complete();
        assert_eq!(run.json["harness"]["processes"], processes);
        assert_eq!(run.json["granted"], runs[0].json["attempted"]);
    }
}

/// Each process has one node, which holds one lease at a time.
#[test]
fn the_checker_sees_overlaps_between_processes() {
    let overlaps = |nodes| {
        let load = "--processes 2 --keys 1 --rate 40 --hold 30ms --think 1ms";
        Run::of(&format!("{SHORT} --nodes {nodes} {load}")).seen("exclusion_violations")
    };
    assert_eq!((overlaps(1), overlaps(2) > 0), (0, true));
}
