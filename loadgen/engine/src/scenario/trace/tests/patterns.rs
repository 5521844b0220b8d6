//! Logs of any format, read by a regular expression.

use loadgen_record::SkipReason;

use super::{preview, read, replayed};

const LOCKED: &str = r"pattern = '^(?<time>\S+) (?<user>\w+) locked (?<name>.+) for (?<hold_ms>\d+)$'";

#[test]
fn named_groups_are_the_columns_of_any_line() {
    // `$S` is a second, `$N` a path, and `$H` the hold.
    for (template, pattern, columns) in [
        (
            r#"Dec 13 14:05:07 lb haproxy[7]: 10.0.0.1:5 [13/Dec/2026:14:05:0$S] in out/a 0/0/1/1/$H 200 {A/1 (b)} "GET $N?a=1 HTTP/1.1""#,
            r#" \[(?<time>[^\]]+)\] .*/(?<hold_ms>\d+) \d+ .*"\w+ (?<name>[^ ?]+)"#,
            "",
        ),
        (
            "[pid: 9|app: 0|req: 1/2] ::1 () {4 vars in 7 bytes} [Sun Mar  6 22:56:3$S 2016] GET $N?a=1 => generated 2 bytes in $H msecs",
            r"\} \[(?P<time>.+?)\] \w+ (?P<url>\S+) .* in (?P<took>\d+) msecs",
            "name=url:path,hold=took:ms",
        ),
        (
            r#"2026-12-13,14:05:0$S,"{""uri"":""$N"",""took"":""$Hms""}""#,
            r#"^(?<date>[^,]+),(?<time>[^,]+),.*uri"":""(?<path>[^"]+)"",""took"":""(?<hold>[^"]+)"#,
            "",
        ),
        (
            "2026/12/13 14:05:0$S\t\u{1b}[34mINFO\u{1b}[0m\thandled request\t{\"uri\": \"$N\", \"duration\": 0.00$H}",
            r#"^(?<time>[^\t]+)\t.*"uri": "(?<name>[^"]+)", "duration": (?<hold_s>[\d.]+)"#,
            "",
        ),
        (
            "<?xml version=\"1.0\"?>\n<httpSample t=\"$H\" at=\"179870000$S\" lb=\"$N\"/>",
            r#"t="(?<hold_ms>\d+)" (at)="(?<ts>[^"]+)" lb="(?<label>[^"]+)""#,
            "",
        ),
    ] {
        let row = |[second, name, hold]: [&str; 3]| {
            template.replace("$S", second).replace("$N", name).replace("$H", hold)
        };
        for line_end in ["\n", "\r\n", "\r"] {
            let text = [["0.25", "/a", "2"], ["1.75", "/ü", "3"]].map(row).join("\n").replace('\n', line_end);
            let rows = replayed(&text, &format!("pattern = '{pattern}', columns = '{columns}'"));
            assert_eq!(rows, Ok(["0 /a 2.0", "1500 /ü 3.0"].map(str::to_owned).to_vec()), "{text}");
        }
    }
}

#[test]
fn other_lines_are_skipped_and_counted_and_any_group_selects_rows() {
    let text = "starting\r\n\r\n1s ann locked a b for 2\r\n\tat main\r\n2s bob locked c for 3\r\nsoon ann locked d for 4";
    let keys = format!("{LOCKED}, where = 'user=ann'");
    assert_eq!(replayed(text, &keys).unwrap(), ["0 a b 2.0"]);
    let skipped = read(text, &keys).unwrap().replay.skipped;
    assert_eq!(
        skipped.iter().map(|skipped| (skipped.reason, skipped.lines, skipped.first_line)).collect::<Vec<_>>(),
        [(SkipReason::NotMatched, 2, 1), (SkipReason::NotSelected, 1, 5), (SkipReason::NoTime, 1, 6)]
    );
    assert!(preview(text, &keys).contains("skipped 2 lines that --pattern does not match (first: line 1)"));
}

#[test]
fn the_first_match_may_come_after_the_sample() {
    let text = format!("{}\n", "x".repeat(9_000)).repeat(40) + "1s ann locked a for 2\n";
    assert_eq!(replayed(text, LOCKED).unwrap(), ["0 a 2.0"]);
}

#[test]
fn a_pattern_that_would_make_another_engine_backtrack_forever_ends() {
    let error =
        replayed("a".repeat(5_000), "hold = '0s', pattern = '(?<time>(a+)+)(?<name>(a*)*)b'").unwrap_err();
    assert!(error.contains("1 line that --pattern does not match"), "{error}");
}

#[test]
fn an_error_says_what_is_wrong_with_the_pattern() {
    for (pattern, expected) in [
        (r"(?<time>\S+", "--pattern is not valid: "),
        (r"(?<time>\S+)(?= )", "Look-around"),
        (r"(?<time>(.{1000}){1000})", "large counts"),
        (r"(\S+) (\S+)", "no named group"),
        (r"(?<time>\S+) (?<what>\S+)", "no group called name. It has time, what."),
        (r"(?<time>\S+) (?<name>\S+)", r"or a group such as (?<hold_ms>\d+)"),
        (r"(?<time>\S+) (?<name>\S+) (?<hold>\d+)", "add hold=hold:UNIT"),
        (r"(?<time>\S+),(?<name>\S+),(?<hold_ms>\d+)", r"The log begins with: 1s a\u{1b} 2"),
    ] {
        let error = replayed("1s a\u{1b} 2\n", &format!("pattern = '{pattern}'")).unwrap_err();
        assert!(error.contains(expected), "{pattern}: {error}");
    }
    assert!(replayed("", LOCKED).unwrap_err().ends_with("it is empty"));
}

#[test]
fn a_log_that_cannot_be_read_gets_the_advice_to_use_a_pattern() {
    for (text, keys) in [
        ("9:00:00 started\n", ""),
        ("<?xml version=\"1.0\"?>\n", ""),
        (r#"{"time":"1s","message":"locked a"}"#, ""),
        ("time,name\nnoon,a\n", "hold = '0s'"),
        ("9:00:00 a 0/0/21\n", "columns = 'time=1,name=2'"),
        ("9:00:00 a 0/0/21\n", "columns = 'time=1,name=2,hold=3'"),
        ("time_s,name,hold_ms\n0,a,2,5\n", ""),
    ] {
        let error = replayed(text, keys).unwrap_err();
        assert!(error.contains("--pattern"), "{text}: {error}");
    }
}

#[test]
fn each_row_has_its_hold_in_the_group_that_matched() {
    let keys =
        r"pattern = '^(?<time>\S+) (?<name>\S+) (?:(?<hold_ms>\d+) msecs|(?<hold_us>\d+) micros|none)'";
    let text = "0s a 12 msecs\n1s b 700 micros\n2s c none\n";
    assert_eq!(replayed(text, keys).unwrap(), ["0 a 12.0", "1000 b 0.7"]);
    for keys in [keys, &format!("{keys}, hold = '0s'")] {
        assert!(!preview(text, keys).contains("warning"), "{keys}");
    }
}

#[test]
fn a_group_without_effect_gets_a_warning_whose_advice_works() {
    let text = "0s a 1s 250ms\n";
    let keys = |holds: &str| format!(r"pattern = '^(?<time>\S+) (?<name>\S+) {holds}'");
    for (holds, ignored) in
        [(r"(?<hold_s>\d+)s (?<hold_ms>\d+)", "hold_ms"), (r"(?<hold_s>\d+)s (?<rest>\d+)", "rest")]
    {
        let told = preview(text, &keys(holds));
        assert!(told.contains(&format!("warning: the group {ignored} is ignored (first: line 1)")), "{told}");
        let (_, advice) = told.rsplit_once("as in ").unwrap();
        assert_eq!(replayed(text, &keys(advice)).unwrap(), ["0 a 1250.0"]);
    }
    assert!(
        !preview("1s ann locked a for 2\n", &format!("{LOCKED}, where = 'user=ann'")).contains("warning")
    );
}
