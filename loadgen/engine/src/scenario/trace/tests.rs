use super::Trace;

/// Each row as `due name hold`, with times in milliseconds.
fn replayed(text: impl AsRef<[u8]>, speed: f64) -> Result<Vec<String>, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let (trace, _) = Trace::read(file.path(), speed).map_err(|error| error.to_string())?;
    let name = |key| trace.names().find(|(of, _)| *of == key).unwrap().1;
    let rows = trace.rows().unwrap().map(|(due, key, hold)| {
        format!("{:.0} {} {:.1}", due.as_secs_f64() * 1e3, name(key), hold.as_secs_f64() * 1e3)
    });
    Ok(rows.collect())
}

#[test]
fn the_same_rows_may_be_saved_in_many_ways() {
    let plain = "time_s,name,hold_ms\n0,007,2.5\n1.250,Zoë,1200\n";
    let utf_16 =
        format!("\u{feff}{plain}").replace(',', "\t").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin = plain.chars().map(|c| u8::try_from(c).unwrap()).collect();
    let texts = [
        plain,
        &plain.replace('\n', "\r"),
        "\u{feff}sep=;\r\nYesterday;;\r\n\r\nTime (s);Name;Hold [ms]\r\n0;007;2,5\r\n;;\r\n1,250;\"Zoë\";\"1.200\"\r\n",
        "name,host,hold,time\nZoë,a,1.2s,1798700001250\n# restart\nname,host,hold,time\n007,b,2500us,1798700000000",
        "timestamp,key,durationMs\n2026-12-30T23:59:59Z,007,2.5\n2026-12-31 01:00:00.25+01,Zoë,\"1,200\"\n",
        "Date;Time;Lock;Hold\n01.02.2026;23:59:59;007;00:00:00,0025\n02.02.2026;0:00:00,250;Zoë;1200 ms\n",
        "time,name,hold_s\n12/31/26 11:59:59 PM,007,2.5E-03\n1/1/27 12:00:00.25 AM,Zoë,1.2\n",
        "time, name, hold_ms\n9:00:00, 007, 2.5\n9:00:01.25, Zoë, 1 200\n",
    ];
    for text in texts.map(Vec::from).into_iter().chain([utf_16, latin]) {
        let expected = Ok(["0 007 2.5", "1250 Zoë 1200.0"].map(str::to_owned).to_vec());
        assert_eq!(replayed(&text, 1.0), expected, "{}", String::from_utf8_lossy(&text));
    }
}

#[test]
fn rows_in_any_order_are_replayed_by_time_and_the_speed_shortens_no_hold() {
    let rows: Vec<String> = (0..20).map(|row| format!("{},a,10\n", 100 + row * 7 % 20)).collect();
    let expected: Vec<String> = (0..20).map(|second| format!("{} a 10.0", second * 250)).collect();
    assert_eq!(replayed(format!("time_s,name,hold_ms\n{}", rows.concat()), 4.0), Ok(expected));
}

#[test]
fn an_error_names_its_line_and_nothing_is_guessed() {
    for (text, expected) in [
        ("0,a,1ms\n", "no column called time, name and hold"),
        ("Date,@account_id,@held_ms\n", "no column called name in the line \"Date,@acc"),
        ("time,name,hold\n", "no rows"),
        ("time,name,hold\r\n\r\n0s,\"a\r\nb\",1ms\r\n\n1s,a,soon", ":6: the hold \"soon\""),
        ("time,name,hold\n0s,a,5\n", ":2: the hold \"5\" has no unit"),
        ("time,name,hold_ms\n46386.5,a,5\n", ":2: the time \"46386.5\" has no unit"),
        ("time_s,name,hold_ms\n0,a,2,5\n", ":2: the row has more cells"),
        ("time_s,name,hold_ms\n0,,2\n", ":2: the name is missing"),
        ("time_s,name,hold_ms\n0,a,-2\n", "is negative"),
        ("time_s,name,hold_ms\n0,a,NaN\n", "is no length"),
        ("time_s;name;hold_ms\n0;a;1.200\n", "separator of thousands"),
        ("time,name,hold_ms\n1/2/2026 9:00:00,a,1\n2/2/2026 8:00:00,a,1\n", "the day or with the month"),
        ("time,name,hold_ms\n2026-12-30 14:05,a,1\n", "has no seconds"),
        ("time,name,hold_ms\n23:59:59,a,1\n00:00:01,a,1\n", "add the dates"),
        ("time_s,name,hold_ms\n0,a,1\n90000,a,1\n", ":3: with this time"),
        ("time_s,name,hold_s\n0,a,901\n", ":2: the hold is over"),
    ] {
        let error = replayed(text, 1.0).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}
