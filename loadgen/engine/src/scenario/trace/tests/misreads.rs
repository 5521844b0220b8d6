//! Logs that can be read, but not as their user means them.

use super::{preview, replayed};
use crate::scenario::trace::name::is_url;

const SHIFT: &str = "differ in their number of columns before column";

/// Twelve lines, of which each third has the second template. `$T` is the time, and `$I` a number that recurs.
fn log([usual, other]: [&str; 2]) -> String {
    let line = |row: usize| {
        let template = if row % 3 == 2 { other } else { usual };
        template.replace("$T", &format!("9:00:{row:02}.5")).replace("$I", &(row % 4).to_string()) + "\n"
    };
    (0..12).map(line).collect()
}

#[test]
fn a_url_is_no_word_with_a_slash_and_no_message() {
    for url in
        ["/", "/a?b c", "GET /a", "GET /a b HTTP/1.1", "OPTIONS * HTTP/1.1", "https://a", "a.b/c", "a?b=1"]
    {
        assert!(is_url(url), "{url}");
    }
    for text in
        ["Engine/2", "(KHTML,", "cart", "sent https://a/b in 5ms", "GET /a 200 5ms", r#"{"a":"/b?c=1"}"#]
    {
        assert!(!is_url(text), "{text}");
    }
}

#[test]
fn the_path_of_a_cell_without_a_url_gets_a_warning() {
    let told =
        |templates, columns| preview(log(templates), &format!("hold = '0s', columns = 'time=1,{columns}'"));
    let warning =
        r#"column 2 has no URL in 4 of 12 rows, so those names are no paths (first: line 3, "Engine/2")"#;
    assert!(told(["$T /a", "$T Engine/$I"], "name=2:path").contains(warning));
    for (templates, columns) in [
        (["$T /a", "$T Engine/$I"], "name=2"),
        (["$T /a", "$T -"], "name=2:path"),
        (["$T GET /a", "$T PUT /b"], "name=2+3:path"),
    ] {
        assert!(!told(templates, columns).contains("warning"), "{templates:?}");
    }
    let of_json = preview(r#"{"time":"1s","request":"served /a to ann"}"#, "hold = '0s'");
    assert!(of_json.contains("column request has no URL"), "{of_json}");
}

#[test]
fn more_columns_before_the_selected_one_get_a_warning() {
    for (templates, columns) in [
        ([r#"$T {A/1 (B) C/2} "GET /$I" 200 5 -"#, r#"$T {A/1 (B; D) C/2 E/3} "GET /$I" 200 5 -"#], "name=5"),
        ([r#"$T {A/1 (B) C/2} "GET /$I" 200 5 -"#, r#"$T {A/1 (B; D) C/2 E/3} "GET /$I" 200 5 -"#], "name=7"),
        (["$T ann locked cart$I", "$T mary ann locked cart$I"], "name=4"),
        (["$T Ann cart$I", "$T Ann Lee cart$I"], "name=3"),
        (["$T a$I ok 200 1$I", "$T a$I not ok 500 1$I"], "name=2,hold=5:ms"),
        (["$T,Ann,/$I", "$T,Lee, Ann,/$I"], "name=3"),
    ] {
        let hold = if columns.contains("hold") { "" } else { "hold = '0s'," };
        let told = preview(log(templates), &format!("{hold} columns = 'time=1,{columns}'"));
        assert!(told.contains(SHIFT) && told.contains("line 3 has"), "{templates:?}, {columns}: {told}");
    }
}

#[test]
fn such_a_row_is_found_anywhere_in_the_log() {
    let text = "9:00:00.5 ann locked a\n".repeat(20_000) + "9:00:01 mary ann locked a\n";
    assert!(preview(text, "hold = '0s', columns = 'time=1,name=4'").contains("line 20001 has 5"));
}

#[test]
fn free_text_after_the_selected_column_gets_none() {
    for (templates, column) in [
        (["$T a$I ok", "$T a$I not ok"], 2),
        (["$T INFO cart$I locked", "$T WARN cart$I waits for cart$I and INFO"], 3),
        (["$T GET /$I {A/1 (B)}", "$T POST /pay/$I {A/1 (B; C) /D}"], 3),
        (["$T host sshd opened it", "$T host cron closed it for root"], 3),
        (["$T 1$I done", "$T 2$I failed after 3 tries"], 2),
    ] {
        let told = preview(log(templates), &format!("hold = '0s', columns = 'time=1,name={column}'"));
        assert!(!told.contains("warning"), "{templates:?}: {told}");
    }
}

#[test]
fn durations_that_cannot_be_the_usual_seconds_need_a_unit() {
    let caddy = |durations: &[&str]| -> String {
        let line =
            |duration| format!(r#"{{"ts":1798700000.5,"request":{{"uri":"/a"}},"duration":{duration}}}"#);
        durations.iter().map(|duration| line(duration) + "\n").collect()
    };
    for durations in [&["40", "0", "3"][..], &["1"], &["40000000"], &["40.5", "12.25", "3.5"]] {
        let error = replayed(caddy(durations), "").unwrap_err();
        assert!(error.contains("has no unit; add hold=duration:UNIT"), "{durations:?}: {error}");
    }
    assert_eq!(replayed(caddy(&["40"]), "columns = 'hold=duration:ms'").unwrap(), ["0 /a 40.0"]);
    for (durations, first) in [(&["0.04", "60"][..], "40.0"), (&["0"], "0.0"), (&[r#""40ms""#], "40.0")] {
        assert_eq!(replayed(caddy(durations), "").unwrap()[0], format!("0 /a {first}"));
    }
}

#[test]
fn a_missing_url_is_no_name() {
    let access = |request| format!("::1 - - [30/Dec/2026:14:00:00 +0000] \"{request}\" 400 0\n");
    for (text, columns) in [
        (["GET /a HTTP/1.1", "-", ""].map(access).concat(), ""),
        ("time_s,url\n0,/a\n1,-\n2,-\n".to_owned(), ""),
        (["/a", "-", "-"].map(|uri| format!("{{\"time\":\"0s\",\"uri\":\"{uri}\"}}\n")).concat(), ""),
        (
            "0s \"GET http://lb:80/a HTTP/1.1\"\n1s \"- http://lb:80- -\"\n2s \"- - - \"\n".to_owned(),
            "time=1,name=2:path",
        ),
        ("0s \"GET /a HTTP/1.1\"\n1s \"<BADREQ>\"\n2s \"GET - HTTP/1.1\"\n".to_owned(), "time=1,name=2:path"),
    ] {
        let told = preview(&text, &format!("hold = '0s', columns = '{columns}'"));
        assert!(
            told.contains("skipped 2 lines without a name") && told.ends_with("\"/a\" (100 %)"),
            "{text}{told}"
        );
    }
}

#[test]
fn a_stray_byte_splits_no_name() {
    for (rows, columns) in [
        (&b"0s /caf\xc3\xa9 curl\n1s /caf\xc3\xa9 bot\xff\n2s /caf\xc3\xa9 \xe9xcel\n"[..], "time=1,name=2"),
        (b"{\"t\":\"0s\",\"n\":\"/caf\xc3\xa9\"}\n{\"t\":\"1s\",\"n\":\"/caf\xc3\xa9\",\"by\":\"\xc3\"}\n{\"t\":\"2s\",\"n\":\"/caf\xc3\xa9\"}", "time=t,name=n"),
        (b"/caf\xc3\xa9,0s\n\xef\xbb\xbf/caf\xc3\xa9,1s\n\0\0/caf\xc3\xa9,2s\n", "time=2,name=1"),
    ] {
        let rows = replayed(rows, &format!("hold = '0s', columns = '{columns}'")).unwrap();
        assert_eq!(rows, ["0 /café 0.0", "1000 /café 0.0", "2000 /café 0.0"], "{columns}");
    }
}
