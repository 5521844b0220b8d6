//! What the user is told about a log before its replay.

use super::{preview, replayed};
use crate::scenario::trace::name::path;

#[test]
fn it_tells_the_rows_the_skipped_lines_the_rate_and_three_names() {
    let rows = ["a", "b\u{1b}[2J", "c", "d", "d", "b\u{1b}[2J", "d", "d"]
        .map(|name| format!("1.5,{name},20\n"))
        .concat();
    let told = preview(
        format!("time_s,name,hold_ms\n{rows}total,,\n9,e,-1\n5,e,20\n99,f,1\n"),
        "speed = 2, duration = '3s'",
    );
    let lines: Vec<&str> = told.lines().collect();
    assert!(lines[0].ends_with(", 10 rows read (time=time_s,name=name,hold=hold_ms)"), "{told}");
    assert_eq!(
        lines[1..],
        [
            "trace: skipped 1 line without a time (first: line 10)",
            "trace: skipped 1 line with a hold of -1 or none (first: line 11)",
            "trace: its times go from 1.5s to 99s, and those of the replay from 1.5s to 5s",
            "trace: replaying 9 rows in 3 s, which is 3.0/s, held for 20 ms on average",
            r#"trace: 5 names; most wanted: "d" (44.44 %), "b\u{1b}[2J" (22.22 %), "a" (11.11 %)"#,
        ]
    );
}

#[test]
fn a_slow_rate_and_a_name_in_any_script_stay_readable() {
    let told = preview("time_s,name,hold_ms\n0,खाते,1\n3599,खाते,1\n", "");
    assert!(told.contains("which is 2.0 an hour") && told.contains("\"खाते\" (100 %)"), "{told}");
}

#[test]
fn names_with_queries_get_a_warning_whose_option_takes_the_paths() {
    let line = |row| {
        format!("h2 9:00:00.{row} 0.020 \"GET https://shop:443/cart/{}?trace={row} HTTP/2.0\"\n", row % 2)
    };
    let text: String = (1..=6).map(line).collect();
    let told = preview(&text, "columns = 'time=2,name=4,hold=3:s'");
    let (_, advice) = told.split_once("6 of 6 names have one, on 2 paths. --columns ").expect(&told);
    let keys = format!("columns = '{}'", advice.strip_suffix(" takes the path alone").unwrap());
    assert_eq!(
        replayed(&text, &keys).unwrap()[..3],
        ["0 /cart/1 20.0", "100 /cart/0 20.0", "200 /cart/1 20.0"]
    );
    assert!(!preview(&text, &keys).contains("warning"));
    assert!(!preview("time_s,name,hold_ms\n0,Ready?,1\n", "").contains("warning"), "a question is no query");
}

#[test]
fn a_path_has_no_method_host_query_or_fragment() {
    for (text, expected) in [
        ("GET /a?b=/c HTTP/1.1", "/a"),
        ("GET /a b HTTP/1.1", "/a b"),
        ("POST http://shop:80/a/b#top", "/a/b"),
        ("https://shop?next=/a", "/"),
        ("/go/https://shop/a?b", "/go/https://shop/a"),
        ("cart?id=7", "cart"),
        ("ready?", "ready?"),
        ("Get cart", "Get cart"),
        ("- - -", "-"),
    ] {
        assert_eq!(path(text), expected);
    }
}

#[test]
fn the_echo_of_the_columns_has_their_units_and_can_be_pasted() {
    for (text, keys, echo) in [
        ("0 a 0.5\n", "columns = 'time=1:ms,name=2,hold=3:s'", "(time=1:ms,name=2,hold=3:s)"),
        ("Time (s),name,holdms\n0,a,1\n", "", "('time=Time (s),name=name,hold=holdms:ms')"),
        ("time_s;a+b;x, y;name\n0;a;1;b\n", "columns = 'name=2,hold=3:us'", "(time=time_s,name=2,hold=3:us)"),
        ("time_s,id,id,hold:ms\n0,a,b,1\n", "columns = 'name=3'", "(time=time_s,name=3,hold=4)"),
    ] {
        let told = preview(text, keys);
        assert!(told.contains(echo) && replayed(text, keys).is_ok(), "{told}");
    }
}

#[test]
fn the_logs_of_two_load_balancers_are_read_by_columns_and_by_a_pattern() {
    // The second request came first, and took longer.
    let alb = [("1.100", "/a", "0.100", "1.000"), ("1.500", "/b", "0.900", "0.600")].map(|(end, path, took, start)| {
        format!(
            "https 2026-12-13T14:05:0{end}Z app/lb/1 10.0.0.1:5 10.0.0.2:80 0.000 {took} 0.000 200 200 125 859 \"GET \
             https://shop:443{path}?id=1 HTTP/1.1\" \"A/1 (B)\" - - arn \"Root=1\" \"shop\" \"-\" 0 \
             2026-12-13T14:05:0{start}Z \"forward\" \"-\" \"-\"\n"
        )
    });
    let keys = "columns = 'time=22,name=13:path,hold=7:s'";
    assert_eq!(replayed(alb.concat(), keys).unwrap(), ["0 /b 900.0", "400 /a 100.0"]);
    let haproxy = "Dec 13 14:05:01 lb haproxy[7]: 10.0.0.1:5000 [13/Dec/2026:14:05:01.100] front back/web1 0/0/1/20/21 200 306 \
        - - ---- 2/1/0/0/0 0/0 {Agent/1.0 (Other)} \"POST /pay?id=7 HTTP/1.1\"\n";
    let keys = r#"pattern = ' \[(?<time>[^\]]+)\] \S+ \S+ \S+/(?<hold_ms>\d+) .*"[A-Z]+ (?<name>[^ ?]+)'"#;
    assert_eq!(replayed(haproxy, keys).unwrap(), ["0 /pay 21.0"]);
}
