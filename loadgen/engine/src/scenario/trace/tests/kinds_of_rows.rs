//! Logs with several kinds of rows: tabs, `--where`, and the lines that are skipped.

use loadgen_record::SkipReason;

use super::{preview, read, replayed};

/// As Gatling writes it.
const TABBED: &str = "ASSERTION\tAAAA
RUN\tshop.Sim\tsim\t1798700000000\t \t3.10.5
USER\tBuyer\tSTART\t1798700000001
REQUEST\t\tGet cart\t1798700000010\t1798700000015\tOK\t 
ERROR\tno such element\t1798700000020
REQUEST\t\tPay the bill\t1798700000030\t1798700000035\tKO\tstatus was 500
REQUEST\t\tLogout\t1798700000050\t1798700000055\tOK\t 
";

const K6: &str = "metric_name,timestamp,metric_value,method,name,status
vus,1798700000,1.000000,,,
http_reqs,1798700000,1.000000,GET,cart,200
http_req_duration,1798700000,2.500000,GET,cart,200
http_req_duration,1798700001,4.000000,POST,pay,500
summary,1/2/2026 9:00,0,,,
";

const MONITOR: &str = r#"OK
1798700000.100000 [0 127.0.0.1:50312] "SET" "lock:a b" "1" "NX"
1798700000.200000 [0 [::1]:50313] "set" "lock:c" "1" "NX"
1798700000.300000 [0 lua] "get" "lock:c"
1798700000.400000 [0 unix:/run/redis.sock] "PING"
"#;

fn names(text: &str, keys: &str) -> Vec<String> {
    let rows = replayed(text, &format!("hold = '0s', {keys}")).unwrap();
    rows.iter().map(|row| row.split_once(' ').unwrap().1.trim_end_matches(" 0.0").to_owned()).collect()
}

#[test]
fn tabs_keep_names_whole_and_rows_without_a_time_are_counted() {
    let keys = "columns = 'time=4,name=3'";
    assert_eq!(names(TABBED, keys), ["sim", "START", "Get cart", "Pay the bill", "Logout"]);
    let told = preview(TABBED, &format!("hold = '0s', {keys}"));
    assert!(told.contains("skipped 2 lines without a time (first: line 1)"), "{told}");
    assert!(told.contains("--where 1=REQUEST selects one"), "{told}");
    assert_eq!(
        names(TABBED, &format!("{keys}, where = '1=REQUEST'")),
        ["Get cart", "Pay the bill", "Logout"]
    );
}

#[test]
fn an_error_offers_the_columns_between_tabs_and_spaces_cut_none_of_them() {
    let error = replayed(TABBED, "").unwrap_err();
    assert!(error.contains(r#"1 "REQUEST", 2 "", 3 "Get cart", 4 "#) && error.contains("time=4,"), "{error}");
    let requests: String = TABBED.split_inclusive('\n').filter(|line| line.starts_with("REQUEST")).collect();
    for text in [TABBED, &requests, &format!("{TABBED}{}", requests.repeat(9))] {
        assert!(replayed(text, "hold = '0s', columns = 'time=4,name=2'").is_err(), "{text}");
    }
}

#[test]
fn spaces_split_a_log_with_tabs_if_only_they_give_the_columns() {
    for (text, columns) in [
        ("2026-12-30 09:00:00.1\ta\tok\n2026-12-30 09:00:00.2\tb\tok\n", "time=1+2,name=3"),
        ("09:00:00.1\tINFO took a\n09:00:00.2\tINFO took b\n", "time=1,name=4"),
        ("09:00:00.1\ttook a\t\t\n09:00:00.2\ttook b\t\t\n", "time=1,name=3"),
        ("GET\t\ta\t1798700000010\t1798700000015\nGET\t\tb\t1798700000020\t1798700000025\n", "time=4,name=2"),
    ] {
        assert_eq!(names(text, &format!("columns = '{columns}'")), ["a", "b"], "{text}");
    }
}

#[test]
fn rows_are_selected_before_their_times_are_read() {
    assert!(replayed(K6, "hold = '0s', where = 'metric_name!=vus'").unwrap_err().contains("has no seconds"));
    let keys = "times = 'written', where = 'metric_name=http_req_duration', columns = 'hold=metric_value:ms'";
    assert_eq!(replayed(K6, keys).unwrap(), ["0 cart 2.5", "1000 pay 4.0"]);
    assert_eq!(read(K6, keys).unwrap().replay.lines_skipped, 3);
}

#[test]
fn values_of_one_column_are_alternatives_and_all_columns_must_agree() {
    let selected = |conditions| names(K6, &format!("where = {conditions}"));
    assert_eq!(selected("['method=GET', 'Method=POST']"), ["cart", "cart", "pay"]);
    assert_eq!(selected("['method=GET', '1=http_reqs']"), ["cart"]);
    assert_eq!(selected("['name!=', 'status != 200']"), ["pay"]);
}

#[test]
fn a_selection_of_nothing_shows_the_values_that_there_are() {
    let error = replayed(K6, "hold = '0s', where = 'method=get'").unwrap_err();
    assert!(error.contains(r#"such as "", "GET" and "POST""#), "{error}");
    assert!(replayed(K6, "where = 'verb=GET'").unwrap_err().contains("found no column called verb"));
    assert!(replayed(K6, "hold = '0s'").unwrap_err().ends_with("skip such rows with --where 'name!='"));
}

#[test]
fn the_selected_kind_may_begin_after_the_sample() {
    let text = format!("USER\t{}\tSTART\t1798700000001\n", "x".repeat(9_000)).repeat(40) + TABBED;
    assert_eq!(names(&text, "columns = 'time=4,name=3', where = '1=REQUEST'").len(), 3);
}

#[test]
fn monitor_has_commands_in_any_letter_case_from_any_kind_of_client() {
    for keys in ["where = 'command=SET'", "where = '3=SET', columns = 'time=1,name=4'"] {
        assert_eq!(names(MONITOR, keys), ["lock:a b", "lock:c"], "{keys}");
    }
    assert!(
        preview(MONITOR, "hold = '0s'")
            .contains(r#""SET" and "GET", and all are replayed. --where command=SET"#)
    );
    let only_ipv6 = MONITOR.lines().nth(2).unwrap();
    assert_eq!(names(only_ipv6, "columns = 'time=1,name=5'"), ["lock:c"], "as other text counts its words");
}

#[test]
fn a_row_without_a_hold_is_skipped_unless_all_rows_get_one() {
    let text = "time_s,name,hold_ms\n0,a,-1\n1,b,-1.000\n2,c,-\n3,d,\n4,e,-1ms\n4,g,n/a\n4,h,NULL\n5,f,1\n";
    assert_eq!(replayed(text, "").unwrap(), ["0 f 1.0"]);
    let skipped = read(text, "").unwrap().replay.skipped;
    assert_eq!((skipped[0].reason, skipped[0].lines, skipped[0].first_line), (SkipReason::NoHold, 7, 2));
    assert_eq!(names(text, "").len(), 8);
    assert!(read("time_s,name,hold_ms\n0,a,GET\n5,f,1\n", "").is_err(), "that is a wrong column");
}

#[test]
fn a_small_number_among_dates_is_no_time() {
    assert_eq!(names("time,name\n9:00:00.5,a\n3,users\n9:00:01,b\n", ""), ["a", "b"]);
}

#[test]
fn the_suggested_time_has_the_columns_of_its_date() {
    let syslog = "Jun 14 23:59:59 host sshd opened\nJun 15 00:00:01 host cron closed\n";
    let error = replayed(syslog, "hold = '5ms'").unwrap_err();
    assert!(error.contains("--columns time=1+2+3,name=COLUMN"), "{error}");
    assert!(replayed(syslog, "hold = '5ms', columns = 'time=1+2+3,name=5'").is_ok());
}
