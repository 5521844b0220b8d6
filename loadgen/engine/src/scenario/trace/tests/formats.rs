//! Tables, access logs and free text, their times, and the window to replay.

use std::io::Write as _;

use super::{read, replayed};

const ACCESS_LOG: &str = r#"::1 - - [30/Dec/2026:23:59:58 -0700] "GET /a?b=1,2 HTTP/1.1" 200 5 "-" "say \"hi, there\"" 0.002
shop:80 10.0.0.2 - ann [30/Dec/2026:23:59:59 -0700] "-" 408 - "-" "-" 0.003
cut of
::1 - - [31/Dec/2026:00:00:01 -0700] "POST /a" 200 5 "-" "-" 0.004
"#;

#[test]
fn the_same_rows_may_be_saved_in_many_ways() {
    let plain = "time_s,name,hold_ms\n0,007,2.5\n1.250,Zoë,1200\n";
    let utf_16 =
        format!("\u{feff}{plain}").replace(',', "\t").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let stray_byte = b"time_s,name,hold_ms,city\n0,007,2.5,K\xf6ln\n1.250,Zo\xc3\xab,1200,\xff\n".to_vec();
    let gzip = [&plain[..9], &plain[9..]].map(|part| {
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(part.as_bytes()).unwrap();
        packed.finish().unwrap()
    });
    let texts = [
        "#Version: 1.0\n#Fields: date time cs-uri-stem hold_ms\n2026-12-30 09:00:00 007 2.5\n2026-12-30 09:00:01.25 Zoë 1200\n",
        "# time name hold_ms\n[30 Dec 2026 09:00:00] 007 2.5\n[30 Dec 2026 09:00:01.25] Zoë 1200\n",
        "timeStamp,elapsed,label,why\n1798700000000,2.5,007,\"expected,\n200\nbut, well\"\n1798700001250,1200,Zoë,\n",
        plain,
        &plain.replace('\n', "\r"),
        "\u{feff}sep=;\r\nYesterday;;\r\n\r\nTime (s);Name;Hold [ms]\r\n0;007;2,5\r\n;;\r\n1,250;\"Zoë\";\"1.200\"\r\n",
        "name,host,hold,time\nZoë,a,1.2s,1798700001250\n# restart\nname,host,hold,time\n007,b,2500us,1798700000000",
        "timestamp,key,durationMs\n2026-12-30T23:59:59Z,007,2.5\n2026-12-31 01:00:00.25+01,Zoë,\"1,200\"\n",
        "Date;Time;Lock;Hold\n01.02.2026;23:59:59;007;00:00:00,0025\n02.02.2026;0:00:00,250;Zoë;1200 ms\n",
        "time,name,hold_s\n12/31/26 11:59:59 PM,007,2.5E-03\n1/1/27 12:00:00.25 AM,Zoë,1.2\n",
        "\"@timestamp\",\"url.path\",hold_ms\n\"Dec 4, 2026 @ 09:00:00.123\",007,2.5\n\"Dec 4, 2026 @ 09:00:01.373\",Zoë,1200\n",
        "time, name, hold_ms\n9:00:00, 007, 2.5\n9:00:01.25, Zoë, 1 200\n",
    ];
    for text in texts.map(Vec::from).into_iter().chain([utf_16, stray_byte, gzip.concat()]) {
        let expected = Ok(["0 007 2.5", "1250 Zoë 1200.0"].map(str::to_owned).to_vec());
        assert_eq!(replayed(&text, ""), expected, "{}", String::from_utf8_lossy(&text));
    }
}

#[test]
fn a_name_or_a_selected_value_in_another_encoding_is_refused_with_the_way_out() {
    let text = b"time_s,name,hold_ms,city\n0,a,1,K\xf6ln\n1,Zo\xeb,1,Bonn\n2,Zo\xe9,1,Bonn\n";
    for (settings, place) in [("", ":3: the name"), ("where = [\"city=Köln\"]", ":2: the cell")] {
        let error = replayed(text, settings).unwrap_err();
        assert!(
            error.contains(place) && error.contains("is not UTF-8") && error.contains("iconv"),
            "{error}"
        );
    }
}

#[test]
fn rows_in_any_order_are_replayed_by_time_and_the_speed_shortens_no_hold() {
    let rows: Vec<String> = (0..20).map(|row| format!("{},a,10\n", 100 + row * 7 % 20)).collect();
    let expected: Vec<String> = (0..20).map(|second| format!("{} a 10.0", second * 250)).collect();
    assert_eq!(replayed(format!("time_s,name,hold_ms\n{}", rows.concat()), "speed = 4"), Ok(expected));
}

#[test]
fn an_error_names_its_line_and_nothing_is_guessed() {
    for (text, expected) in [
        ("0,a,1ms\n", "no column called time and name"),
        ("Date,@account_id,@held_ms\n", "no column called name. It has 1 \"Date\", 2 \"@acc"),
        ("Uhrzeit;Sperre;Dauer\n14:05:00,1;a;2\n14:05:00,2;b;3\n", "It has 1 \"Uhrzeit\", 2 \"Sperre\""),
        ("time,name,hold\n", "no rows"),
        ("", "it is empty"),
        ("9:00:00 started\n9:00:01 no time to lock it\n", "Choose by title or number"),
        ("<?xml version=\"1.0\"?>\n<testResults>\n", "it is XML"),
        ("2015-10-18 18:01:47,978 INFO [main] a\n", "2 \"18:01:47,978\", 3 \"INFO\""),
        ("haproxy: 10.0.0.1:5 [26/Feb/2019:23:08:47.266] front back/a 0/1 200\n", "no column called time"),
        ("time,name,hold_ms\n1.54768E+12,a,1\n", "rounded by a spreadsheet"),
        ("BZh91AY", "bzcat"),
        ("time_s,name\n0,a\n", "--hold 20ms"),
        ("time_s,name,hold_ms,note\n0,a,1,ok\n1,a,1,\"cut\n2,a,1,ok\n", ":3: a quote is not closed"),
        ("time_s,name,hold_ms,note\n1,a,1,\"cut\n2,a,1,\"ok\"\n3,a,1,ok\n", ":2: a quote is not closed"),
        ("note,time_s,name,hold_ms\n\"cut,1,a,1\n\"x,y\",2,a,1\n", ":2: a quote is not closed"),
        ("time,name,hold\r\n\r\n0s,\"a\r\nb\",1ms\r\n\n1s,a,soon", ":6: the hold \"soon\""),
        ("time,name,hold\n0s,a,5\n", ":2: the hold \"5\" has no unit"),
        ("time,name,hold_ms\n46386.5,a,5\n", ":2: the time \"46386.5\" has no unit"),
        ("time_s,name,hold_ms\n0,a,2,5\n", ":2: the row has more cells"),
        ("time_s,name,hold_ms\n0,,2\n", ":2: the name is missing"),
        ("time_s,name,hold_ms\n0,a,-2\n", "is negative"),
        ("time_s,name,hold_ms\n0,a,inf\n", "is no length"),
        ("time_s;name;hold_ms\n0;a;1.200\n", "separator of thousands"),
        ("time,name,hold_ms\n1/2/2026 9:00:00,a,1\n2/2/2026 8:00:00,a,1\n", "the day or with the month"),
        ("time,name,hold_ms\n2026-12-30 14:05,a,1\n", "has no seconds"),
        ("time,name,hold_ms\n23:59:59,a,1\n00:00:01,a,1\n", "add the dates"),
        ("time_s,name,hold_ms\n0,a,1\n90000,a,1\n", ":3: with this time"),
        ("time_s,name,hold_s\n0,a,901\n", ":2: the hold is over"),
    ] {
        let error = replayed(text, "").unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn columns_are_named_by_title_or_number() {
    for (text, columns) in [
        (
            "Day,At,Disk,Block,Took (ms)\n2026-12-30,9:00:00,a,1,2\n2026-12-30,9:00:00.5,a,2,3\n",
            "time=day+At,name=3+Block,hold=5",
        ),
        ("128166372003000000,a,1,20000\n128166372008000000,a,2,30000\n", "time=1,name=2+3,hold=4:100ns"),
        ("at;x;y;z\n0;a;1;2\n0,5;a;2;3\n", "time=1:s,name=2+3,hold=4:ms"),
        (
            "2026-12-30 09:00:00,000  [a 1] 2ms ok\n\tat main\n2026-12-30 09:00:00,500 [a 2] 3ms ok\n",
            "time=1+2,name=3,hold=4",
        ),
        ("Dec  3 09:00:00 a 1 2\nDec  3 09:00:00.5 a 2 3\n", "time=1+2+3,name=4+5,hold=6:ms"),
    ] {
        assert_eq!(
            replayed(text, &format!("columns = '{columns}'")).unwrap(),
            ["0 a 1 2.0", "500 a 2 3.0"],
            "{text}"
        );
    }
    let error = replayed("time_s,name,hold_ms\n0,a,1\n", "columns = 'hold=took'").unwrap_err();
    assert!(error.contains("no column called took"), "{error}");
}

#[test]
fn an_access_log_has_paths_as_names_and_its_other_lines_are_counted() {
    let rows = replayed(ACCESS_LOG, "times = 'written', columns = 'hold=10:s'");
    assert_eq!(rows.unwrap(), ["0 /a 2.0", "3000 /a 4.0"]);
    let rows = replayed(ACCESS_LOG, "times = 'written', hold = '0s', columns = 'name=client'");
    assert_eq!(rows.unwrap()[1], "1000 10.0.0.2 0.0");
    let replay = read(ACCESS_LOG, "hold = '0s'").unwrap().replay;
    assert_eq!((replay.rows_read, replay.lines_skipped, replay.first_skipped_line), (2, 2, Some(2)));
}

#[test]
fn a_window_begins_at_a_distance_or_at_a_time_in_the_zone_of_the_log() {
    let window = |from| replayed(ACCESS_LOG, &format!("times = 'written', hold = '0s', from = '{from}'"));
    for from in
        ["2s", "00:00", "2026-12-31 00:00", "31/Dec/2026:00:00:00", "2026-12-31T07:00:00Z", "1798700400"]
    {
        assert_eq!(window(from).unwrap(), ["1000 /a 0.0"], "{from}");
    }
    assert!(window("1h").unwrap_err().ends_with("from 2026-12-30 23:59:58 to 2026-12-31 00:00:01 -07"));
    assert!(window("noon").unwrap_err().contains("such as 90m"));
}

#[test]
fn limits_apply_to_the_window_in_a_log_of_any_order() {
    let text = "time_s,name,hold_s\n900000,late,1\n14,end,901\n13,b,1\n10,a,1\n0,early,901\n";
    let keys = "from = '10s', duration = '2s', speed = 2";
    assert_eq!(replayed(text, keys).unwrap(), ["0 a 1000.0", "1500 b 1000.0"]);
    let trace = read(text, keys).unwrap();
    assert_eq!((trace.replay.rows_read, trace.names().count()), (5, 2));
}

#[test]
fn whole_seconds_of_a_clock_are_spread_evenly_in_order_and_by_the_seed() {
    let log = |start: &str| {
        let rows: String = (0..2_000).map(|row| format!("{start}{},n{},1\n", row / 1_000, row % 7)).collect();
        format!("time_s,name,hold_ms\n{rows}")
    };
    for start in ["2026-12-30 14:00:0", "14:00:0", "179870000"] {
        let trace = read(log(start), "").unwrap();
        let rows: Vec<_> = trace.rows(1).unwrap().collect();
        assert!(rows.len() == 2_000 && rows.is_sorted_by_key(|row| row.0));
        for (row, (due, key, _)) in (0_u32..).zip(&rows) {
            assert_eq!((due.as_secs(), *key), ((row / 1_000).into(), row % 7));
            assert!(due.as_millis().abs_diff(row.into()) < 60, "row {row} is due at {due:?}");
        }
        assert!(trace.rows(1).unwrap().eq(rows.clone()) && trace.rows(2).unwrap().ne(rows));
    }
    let is_spread = |text: String, keys| read(text, keys).unwrap().replay.spread;
    assert!(
        !is_spread(log("14:00:0"), "times = 'written'") && !is_spread(log("14:00:0") + "14:00:02.5,a,1", "")
    );
    assert!(!is_spread(log(""), "") && is_spread(log(""), "times = 'spread'"));
}

#[test]
fn long_paths_stay_apart() {
    let path = "/é".repeat(600);
    let line = |end| format!("::1 - - [30/Dec/2026:14:00:00 +0000] \"GET {path}{end}\" 200 5\n");
    assert_eq!(read([1, 2, 1].map(line).concat(), "hold = '0s'").unwrap().names().count(), 2);
    let row = |end| format!("1,{path}{end},1\n");
    let trace = read("time_s,name,hold_ms\n".to_owned() + &[1, 2, 1].map(row).concat(), "").unwrap();
    assert!(trace.names().count() == 2 && trace.names().all(|(_, name)| name.len() <= 1_024));
}

#[test]
fn six_digits_beside_a_date_are_a_time_of_day() {
    let rows =
        replayed("Date,Time,name,hold_ms\n081109,235959,a,1\n081110,000001,a,1\n", "times = 'written'");
    assert_eq!(rows.unwrap(), ["0 a 1.0", "2000 a 1.0"]);
}
