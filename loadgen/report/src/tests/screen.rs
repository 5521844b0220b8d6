//! The summary that fits one screen.

use loadgen_engine::checker::{Checker, Machines};
use loadgen_record::{Count, Objection, Run};

use super::busy_machine::disturbed;
use super::{run, safety};
use crate::Style;

#[test]
fn a_calm_run_fits_a_screen_with_its_paths_even_on_a_busy_machine() {
    let mut run = disturbed(8.0, 3.0, &[Objection::BusyMachine, Objection::SentLate]);
    (run.granted, run.usage.others_share, run.renewals.attempted) = (run.attempted, Some(0.6), 0);
    run.safety = Checker::new(Machines::ONE).finish().safety;
    (run.safety.exclusion_violations, run.contention.met_a_holder) =
        (Count::new(0, 900), Some(Count::new(9, 900)));
    run.parameters.faults.clear();
    run.failed.clear();
    let text = Style::default().summary(&run);
    assert!(text.lines().count() <= 20 && text.lines().all(|line| line.chars().count() <= 80), "{text}");
    for figure in ["rate: ", "p99.9", "contention: ", "double acquisitions: 0", "60.00 %"] {
        assert!(text.contains(figure), "{figure}: {text}");
    }
    assert!(!text.contains("renewals"), "there were none: {text}");
}

#[test]
fn what_went_wrong_is_shown_and_colour_changes_no_letter() {
    let run = Run { safety: safety(None), ..run() };
    let [plain, coloured] = [false, true].map(|coloured| Style { verbose: false, coloured }.summary(&run));
    assert!(
        plain.contains("| too few servers voted") && plain.contains("| stale writes accepted"),
        "{plain}"
    );
    assert!(!plain.contains("unknown outcomes"), "{plain}");
    assert!(coloured.contains("safe   \x1b[1;31mNO\x1b[0m"), "{coloured}");
    let codes = ["1;31", "1;32", "1;33", "0"];
    assert_eq!(codes.iter().fold(coloured, |text, code| text.replace(&format!("\x1b[{code}m"), "")), plain);
}
