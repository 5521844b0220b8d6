//! The top of a page that compares locks.

use loadgen_record::{Count, Run};

use super::{run, safety};
use crate::comparison::Group;
use crate::page::{key_figures, lead};

#[test]
fn the_headline_is_about_safety_between_the_load_and_the_grants() {
    let mut all = [run(), Run { lock: "redlock".to_owned(), ..run() }];
    let top = lead(&Group::by_lock(&all)).into_string();
    let parts = ["load: ", r#"<h1 class="answer">safety: both were safe"#, "granted: ", "p99: "];
    assert!(parts.map(|part| top.find(part).unwrap()).is_sorted(), "{top}");
    all[1].safety = safety(None);
    let top = lead(&Group::by_lock(&all)).into_string();
    assert!(top.contains(r#"<h1 class="answer failed">safety: rslock was NOT safe"#), "{top}");
}

#[test]
fn each_kind_of_violation_gives_a_red_figure_and_a_zero_names_the_check_of_tokens() {
    let kinds: [fn(&mut Run, Count); 6] = [
        |run, count| run.safety.exclusion_violations = count,
        |run, count| run.safety.stale_writes_accepted = count,
        |run, count| run.safety.token_regressions = Some(count),
        |run, count| run.safety.token_duplicates = Some(count),
        |run, count| run.safety.foreign_releases = count,
        |run, count| run.safety.done_twice = Some(count),
    ];
    for violate in kinds {
        let mut all = [run(), Run { lock: "redlock".to_owned(), ..run() }];
        violate(&mut all[1], Count::new(7, 9));
        let groups = Group::by_lock(&all);
        let [ours, other] = [0, 1].map(|at| key_figures(&groups[at], &groups).into_string());
        assert!(
            other.split_once(r#"class="bad""#).is_some_and(|(_, red)| red.contains("<b>7</b>")),
            "{other}"
        );
        assert!(
            !ours.contains("bad") && ours.contains("<b>0</b><span>because the resource checks tokens"),
            "{ours}"
        );
    }
}
