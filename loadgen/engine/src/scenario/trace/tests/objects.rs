//! Logs whose rows have named fields: JSON, `key=value` pairs, and LTSV.

use loadgen_record::SkipReason;

use super::{preview, read, replayed};

/// Two rows by a template, in which `$S` is a second, `$N` a path with a query, and `$H` a digit of the hold.
fn two_rows(template: &str) -> String {
    let row = |[second, name, hold]: [&str; 3]| {
        template.replace("$S", second).replace("$N", name).replace("$H", hold) + "\n"
    };
    [["0.25", "/a?id=1", "2"], ["1.75", "/b", "3"]].map(row).concat()
}

const TWO_ROWS: [&str; 2] = ["0 /a 2.0", "1500 /b 3.0"];
const CADDY: &str =
    r#"{"level":"info","ts":179870000$S,"request":{"uri":"$N","headers":{"X-Id":["$H"]}},"duration":0.00$H}"#;

#[test]
fn well_known_services_need_no_option() {
    for template in [
        CADDY,
        r#"{"Duration":$H000000,"RequestPath":"$N","StartUTC":"2026-12-30T09:00:0$SZ","time":"2026-12-30T09:00:07Z"}"#,
        r#"{"time_local":"30/Dec/2026:09:00:07 +0100","msec":"179870000$S","request":"GET $N HTTP/1.1","request_time":"0.00$H"}"#,
        r#"{ "time_iso8601": "2026-12-30T09:00:0$S+01:00", "request_uri": "$N", "request_time": 0.00$H }"#,
        r#"2026-12-30T09:00:07Z stdout F {"start_time":"2026-12-30T09:00:0$SZ","x-envoy-origin-path":"$N","duration":$H,"response_flags":"-"}"#,
        r#"web-1  | {"name":"shop","time":"2026-12-30T09:00:0$SZ","req":{"url":"$N"},"responseTime":$H}"#,
        r#"{"@timestamp":"2026-12-30T09:00:0$SZ","url.path":"$N","event":{"duration":$H000000}}"#,
        r#"{"timestamp":"2026-12-30T09:00:0$SZ","httpRequest":{"requestUrl":"https://shop$N","latency":"0.00$Hs"}}"#,
        r#"{"EdgeEndTimestamp":"2026-12-30T09:00:07Z","EdgeStartTimestamp":"2026-12-30T09:00:0$SZ","ClientRequestURI":"$N","durationMs":$H}"#,
        r#"time="2026-12-30T09:00:0$SZ" level=info msg="said \"path=/x\" to me" path="$N" duration=$Hms"#,
        "2026-12-30T09:00:0$S+00:00 app[router]: at=info method=GET path=$N latency=$Hms",
    ] {
        assert_eq!(replayed(two_rows(template), ""), Ok(TWO_ROWS.map(str::to_owned).to_vec()), "{template}");
    }
}

#[test]
fn the_same_objects_may_be_saved_in_many_ways() {
    let lines = two_rows(&CADDY.replace("info", r#"a \"}\\"#));
    let values: Vec<serde_json::Value> = lines.lines().map(|line| line.parse().unwrap()).collect();
    for text in [
        format!("\u{feff}\r\n{}", lines.replace('\n', "\r\n\r\n")),
        lines.replace('\n', "\r"),
        lines.trim_end().to_owned(),
        serde_json::to_string(&values).unwrap(),
        serde_json::to_string_pretty(&values).unwrap(),
        values.iter().map(|value| format!("{value:#}\n")).collect(),
    ] {
        assert_eq!(replayed(&text, ""), Ok(TWO_ROWS.map(str::to_owned).to_vec()), "{text}");
    }
}

#[test]
fn any_field_is_named_with_dots() {
    let text = two_rows(
        r#"{"at":{"$date":"9:00:0$S"},"a.b":{"c":[{"d":"$N"}]},"ids":[$H],"took":$H,"tookMillis":$H}"#,
    );
    let rows = |columns| replayed(&text, &format!("columns = 'time=at.$date,{columns}'")).unwrap();
    assert_eq!(rows("name=a.b.c.0.d,hold=took:ms"), ["0 /a?id=1 2.0", "1500 /b 3.0"]);
    assert_eq!(rows("name=a.b.c.0.d:path,hold=Took:ms"), TWO_ROWS);
    assert_eq!(rows("name=a.b.c.0.d:path,hold=tookMillis"), TWO_ROWS);
    assert_eq!(rows("name=ids+took,hold=ids.0:ms"), ["0 2 2 2.0", "1500 3 3 3.0"]);
    let of_caddy = replayed(two_rows(CADDY), "columns = 'name=request.headers.X-Id,hold=duration'");
    assert_eq!(of_caddy.unwrap(), ["0 2 2.0", "1500 3 3.0"]);
}

#[test]
fn other_lines_are_skipped_and_counted() {
    let others = "starting\n{\"ts\":1798699000.5,\"msg\":\"loaded\",\"path\":\"/etc\"}\n\n{\"request\":{\"uri\":\"/\"}}\n{\"ts\":17\n";
    let trace = read(others.to_owned() + &two_rows(CADDY).repeat(2), "").unwrap();
    let skipped =
        trace.replay.skipped.iter().map(|skipped| (skipped.reason, skipped.lines, skipped.first_line));
    let expected = [(SkipReason::NotJson, 2, 1), (SkipReason::NoName, 1, 2), (SkipReason::NoTime, 1, 4)];
    assert_eq!((skipped.collect::<Vec<_>>(), trace.replay.rows_read), (expected.to_vec(), 4));
}

#[test]
fn a_named_field_may_first_occur_after_the_sample() {
    let text =
        format!("{{\"ts\":1798699000,\"msg\":\"{}\"}}\n", "x".repeat(9_000)).repeat(40) + &two_rows(CADDY);
    assert_eq!(replayed(&text, "columns = 'name=request.uri:path,hold=duration:s'").unwrap(), TWO_ROWS);
    let error = replayed(&text, "hold = '0s', columns = 'name=typo'").unwrap_err();
    assert!(
        error.contains("skipped 42 lines without a name") && error.contains("It has msg, ts. "),
        "{error}"
    );
}

#[test]
fn a_line_has_limits_on_its_length_and_depth() {
    let line = |rest: &str| format!(r#"{{"time":"1s","name":"a","hold":"1ms","x":{rest}}}"#);
    let long = |bytes: usize| line(&format!("\"{}\"", "x".repeat(bytes - line("\"\"").len())));
    let deep = |levels: usize| line(&("[".repeat(levels - 1) + &"]".repeat(levels - 1)));
    for (largest, too_large, told) in
        [(long(1 << 20), long((1 << 20) + 1), "over 1 MiB"), (deep(127), deep(128), "128 levels")]
    {
        assert_eq!(replayed(format!("{largest}\n"), "").unwrap().len(), 1, "{told}");
        for (text, place) in
            [(too_large.clone(), "line 1: "), (format!("{}\n{too_large}\n", line("0")), "line 2: ")]
        {
            let error = replayed(text, "").unwrap_err();
            assert!(error.contains(place) && error.contains(told), "{error}");
        }
    }
}

#[test]
fn an_error_lists_the_fields_and_names_the_way_out() {
    for (text, keys, expected) in [
        (
            r#"{"time":"1s","a":{"b\u001b":1}}"#,
            "",
            r"no field called name. It has time, a.b\u{1b}. Choose by name",
        ),
        (r#"{"time":"1s","name":"a"}"#, "columns = 'time=1,name=2'", "fields have names, and no numbers"),
        (r#"{"time":"1s","name":"a"}"#, "where = 'kind=x'", "no field called kind"),
        (r#"{"time":"1s","name":"a","duration":5}"#, "", "add hold=duration:UNIT to --columns"),
        ("[\n {\n  \"time\": \"1s\",\n }\n]\n", "", "its JSON is not valid: key must be a string at line 4"),
        (r#"{"time":"1s","name":a"}"#, "", "its JSON is not valid: expected value at line 1 column 21"),
        (r#"{"Records":[{"time":"1s","name":"a"}]}"#, "", "jq -c '.FIELD[]'"),
        (r#"{"log":"GET /\n","stream":"stdout","time":"2026-12-30T09:00:00Z"}"#, "", "jq -j .log"),
    ] {
        let error = replayed(text, keys).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn numbered_columns_of_a_text_with_objects_or_pairs_stay_words() {
    for template in [r#"9:00:0$S k$H {"time":"1s","name":"x"}"#, "9:00:0$S k$H a=1 b=2 name=x"] {
        let rows = replayed(two_rows(template), "hold = '0s', columns = 'time=1,name=2'");
        assert_eq!(rows.unwrap(), ["0 k2 0.0", "1500 k3 0.0"], "{template}");
    }
}

#[test]
fn the_metrics_of_k6_are_told_apart() {
    let point = r#"{"metric":"$M","type":"Point","data":{"time":"2026-12-30T09:00:0$SZ","value":$H,"tags":{"name":"$N"}}}"#;
    let points =
        ["http_reqs", "http_req_duration"].map(|metric| two_rows(&point.replace("$M", metric))).concat();
    let text =
        r#"{"type":"Metric","data":{"name":"http_reqs"},"metric":"http_reqs"}"#.to_owned() + "\n" + &points;
    assert!(preview(&text, "hold = '0s'").contains("--where metric=http_req_duration selects one"));
    let keys = "where = 'metric=http_req_duration', columns = 'name=data.tags.name:path,hold=data.value:ms'";
    assert_eq!(replayed(&text, keys).unwrap(), TWO_ROWS);
}

#[test]
fn ltsv_is_read_by_its_labels() {
    let line = |second: u32, path: &str, took: &str| {
        format!(
            "time:[07/Jan/2027:14:00:0{second} +0900]\thost:::1\treq:POST {path} HTTP/1.1\t\tua:a b=c\treqtime:{took}\tapptime:0.004, - : 0.006\r\n"
        )
    };
    let log = line(0, "/pay?id=7", "0.020") + &line(1, "/gone", "-") + &line(2, "/cart", "0.500");
    assert_eq!(replayed(&log, "times = 'written'").unwrap(), ["0 /pay 20.0", "2000 /cart 500.0"]);
    let named = "times = 'written', columns = 'name=host,hold=apptime:s'";
    assert_eq!(replayed(&log, named).unwrap(), ["0 ::1 10.0", "1000 ::1 10.0", "2000 ::1 10.0"]);
    let table = "09:00:00.5\tuser:7\n09:00:01.5\tuser:8\n";
    let by_number = replayed(table, "hold = '1ms', columns = 'time=1,name=2'");
    assert_eq!(by_number.unwrap(), ["0 user:7 0.0", "1000 user:8 0.0"]);
}
