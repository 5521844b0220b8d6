//! Times that leave out their date, year or zone, and those that name their zone.

use super::{preview, replayed};

/// A table with these times.
fn log(times: &[&str]) -> String {
    times.iter().fold("time,name,hold_ms\n".to_owned(), |log, time| format!("{log}\"{time}\",a,1\n"))
}

/// What the user is told about the first minute of such a log.
fn told(times: &[&str]) -> String {
    preview(log(times), "duration = '1m'")
}

#[test]
fn the_first_and_the_last_time_are_shown_as_they_were_read() {
    for (times, read) in [
        (["9:00:01", "9:00:00.25"], "09:00:00.25 to 09:00:01"),
        (["Dec  3 09:00:00", "Dec  3 09:00:01"], "Dec 3 09:00:00 to Dec 3 09:00:01"),
        (["26-03-04 09:00:00", "26-03-04 09:00:01"], "2004-03-26 09:00:00 to 2004-03-26 09:00:01"),
        (["1798700000.1", "1798700001"], "2026-12-31 06:53:20.1 to 2026-12-31 06:53:21 UTC"),
        (
            ["2026-10-25T02:59:59+02:00", "2026-10-25T02:00:00+01:00"],
            "2026-10-25 02:59:59 +02 to 2026-10-25 02:00:00 +01",
        ),
    ] {
        let told = told(&times);
        assert!(
            told.contains(&format!("trace: its times go from {read}\n")) && !told.contains("warning"),
            "{told}"
        );
    }
}

#[test]
fn times_that_may_be_misread_get_a_warning() {
    for (times, warning) in [
        (
            &["9:00:00", "17:00:00", "9:00:00", "17:00:00"][..],
            "no date, and jump from 17:00:00 to 09:00:00 in line 4",
        ),
        (
            &["17:00:00", "13:00:00", "9:00:00", "16:00:00", "9:00:00"],
            "no date, and jump from 09:00:00 to 16:00:00 in line 5",
        ),
        (&["9:00:00", "9:00:20", "9:00:01", "9:00:20"], "several days"),
        (&["9:00:00", "2026-12-30 09:00:00"], "only some rows have a date"),
        (&["Dec 31 23:59:59", "Jan  1 00:00:00"], "January was read as before December"),
        (&["Feb 28 23:59:59", "Mar  1 00:00:00"], "leap year"),
        (&["26-12-31 23:59:59", "27-01-01 00:00:00"], "day and year may be swapped"),
        (&["26/03/04 23:59:59", "26/03/05 00:00:00"], "day and year may be swapped"),
        (&["040326 235959", "050326 000000"], "day and year may be swapped"),
        (&["2026-10-25 01:30:00", "2026-10-25 02:59:58", "2026-10-25 02:00:01"], "If summer time ended"),
    ] {
        let told = told(times);
        assert!(told.lines().any(|line| line.starts_with("warning: ") && line.contains(warning)), "{told}");
    }
}

#[test]
fn plain_times_get_none() {
    for times in [
        &["9:00:00", "9:00:30", "9:00:10", "9:10:00"][..],
        &["17:00:00", "13:00:00", "9:00:00"],
        &["9:00:01", "9:00:00", "9:00:01"],
        &["Nov 30 23:59:59", "Dec  1 00:00:00"],
        &["12/31/26 23:59:59", "1/1/27 00:00:00"],
        &["2026-12-30 09:00:00", "2026-12-30 17:00:00", "2026-12-30 09:00:00"],
    ] {
        assert!(!told(times).contains("warning"), "{}", told(times));
    }
}

#[test]
fn a_misread_that_makes_the_replay_too_long_is_named_in_the_error_and_its_advice_works() {
    let text = log(&["Dec 31 23:59:59", "Jan  1 00:00:00"]);
    let error = replayed(&text, "").unwrap_err();
    assert!(error.contains("from Jan 1 00:00:00 to Dec 31 23:59:59; the dates have no year"), "{error}");
    let (_, from) = error.split_once("--from ").unwrap();
    assert_eq!(replayed(&text, &format!("from = {from}")).unwrap().len(), 1);
}

#[test]
fn a_second_group_gives_each_time_its_date() {
    let text = "2026/03/04 - 14:00:00 a\n2026/03/04 - 17:00:00 b\n2026/03/05 - 14:00:00 c\n";
    let keys =
        |date| format!(r"hold = '0s', duration = '1m', pattern = '{date} - (?<time>\S+) (?<name>\S+)'");
    assert!(preview(text, &keys("")).contains("with a group (?<date>...) in --pattern"));
    assert_eq!(replayed(text, &keys(r"(?<date>\S+)")).unwrap().len(), 1);
}

#[test]
fn a_zone_may_be_a_word_of_its_own() {
    for time in [
        "2026-12-30 14:05:09.250 UTC",
        "2026-12-30 14:05:09.250 GMT",
        "2026-12-30 17:05:09.250 +03",
        "2026-12-30 07:05:09.250 -0700",
        "2026-12-30 15:05:09.25 +0100 CET",
        "Wed Dec 30 14:05:09.25 UTC 2026",
        "30/Dec/2026:14:05:09.250 GMT",
    ] {
        assert_eq!(
            replayed(log(&["2026-12-30T14:05:09Z", time]), ""),
            Ok(["0 a 1.0", "250 a 1.0"].map(str::to_owned).to_vec()),
            "{time}"
        );
    }
    for zone in ["CST", "GMT+3"] {
        let error = replayed(log(&[&format!("2026-12-30 14:05:09.250 {zone}")]), "").unwrap_err();
        assert!(error.contains("only UTC and GMT are read"), "{error}");
    }
}

#[test]
fn any_date_with_one_meaning_may_precede_any_time_of_day() {
    for date in ["May 18, 2018", "18-May-2018", "18/May/2018", "20180518"] {
        let text = format!("date;time;name;hold_ms\n{date};11:59:59 AM;a;1\n{date};12:00:00 PM;a;1\n");
        assert!(preview(text, "").contains("from 2018-05-18 11:59:59 to 2018-05-18 12:00:00\n"), "{date}");
    }
    assert!(replayed(log(&["18-May-18 11:59:59"]), "").is_err(), "either number may be the year");
}
