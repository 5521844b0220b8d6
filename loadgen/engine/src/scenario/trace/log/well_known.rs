//! The fields in which well-known services write their times, names and holds.

use super::cell::Spelling;
use super::column::{Column, TITLES};
use super::objects::{Object, cell};
use crate::scenario::trace::columns::{Columns, Named};

/// For each role, the fields that are better than any of [`TITLES`], and those that are worse. Only letters and digits
/// count, so `requesturi` stands for Caddy's `request.uri` and for nginx's `request_uri`.
const FIELDS: [[&[&str]; 2]; 3] = [
    // Traefik's `time` is the end of a request in whole seconds. nginx's `msec` alone has a fraction.
    [
        &["startutc", "startlocal", "starttime", "msec", "timestamp"],
        &["timeiso8601", "timelocal", "datatime", "tdate"],
    ],
    // Beside a request, `name` is usually that of the logger.
    [
        &[
            "lockname",
            "lock",
            "key",
            "requesturi",
            "requestpath",
            "requrl",
            "urlpath",
            "httprequestrequesturl",
        ],
        &["datatagsname", "request", "req"],
    ],
    [
        &[],
        &[
            "requesttime",
            "responsetime",
            "eventduration",
            "httprequestlatency",
            "latency",
            "reqtime",
            "apptime",
        ],
    ],
];
/// If no field has such a title, one with such an end will do, as Cloudflare's `ClientRequestURI`.
const ENDS: [&[&str]; 3] = [
    &["starttimestamp", "receivedtimestamp", "timestamp", "time"],
    &["requesturi", "path", "uri", "url"],
    &[],
];
/// A name in a field with one of these words is a request's target.
const OF_TARGETS: [&str; 4] = ["uri", "url", "path", "req"];
/// The field of a hold, a field that tells who wrote it, and that service's unit in nanoseconds.
const UNITS_NS: [(&str, &str, f64); 8] = [
    // Caddy
    ("duration", "request.uri", 1e9),
    // Traefik
    ("Duration", "RequestPath", 1.0),
    // Envoy
    ("duration", "response_flags", 1e6),
    // nginx
    ("request_time", "request_time", 1e9),
    // nginx with the usual labels of LTSV
    ("reqtime", "reqtime", 1e9),
    ("apptime", "apptime", 1e9),
    // pino-http
    ("responseTime", "req.url", 1e6),
    // Elastic Common Schema
    ("event.duration", "event.duration", 1.0),
];
const REQUEST_S_MAX: f64 = 10.0;

/// The user's columns, and well-known ones of `fields` for the other roles.
pub(super) fn complete(columns: &Columns, fields: &[String], objects: &[&Object]) -> Columns {
    let mut columns = columns.clone();
    for (role, named) in columns.named.iter_mut().enumerate() {
        *named = named.take().or_else(|| choose(role, fields, objects));
    }
    if let Some(hold) = columns.named[2].as_mut().filter(|hold| hold.unit_ns.is_none()) {
        let is_it = |(field, beside, _): &&(&str, &str, f64)| {
            hold.parts[0].eq_ignore_ascii_case(field) && fields.iter().any(|known| known == beside)
        };
        let usual_ns = UNITS_NS.iter().find(is_it).map(|(.., unit_ns)| *unit_ns);
        hold.unit_ns = usual_ns.filter(|unit_ns| *unit_ns < 1e9 || may_be_seconds(&hold.parts[0], objects));
    }
    columns
}

/// A service can be set to another unit. Measured seconds have fractions, and most requests take less than ten.
fn may_be_seconds(field: &str, objects: &[&Object]) -> bool {
    let cells = || objects.iter().map(|object| cell(object, field));
    let numbers: Vec<f64> =
        cells().filter_map(|cell| cell.parse().ok()).filter(|number| *number > 0.0).collect();
    let are_long = numbers.iter().filter(|number| **number >= REQUEST_S_MAX).count() * 2 > numbers.len();
    numbers.is_empty() || (!are_long && cells().any(|cell| cell.contains(['.', 'e'])))
}

/// The best field that most rows have. A service's messages about itself have other fields than its requests.
fn choose(role: usize, fields: &[String], objects: &[&Object]) -> Option<Named> {
    let [better, worse] = FIELDS[role];
    let titles = better.iter().chain(TITLES[role]).chain(worse);
    let rows = |column: &Column| {
        let cells = objects.iter().map(|object| cell(object, &fields[column.parts[0]]));
        cells.filter(|cell| if role == 0 { Spelling::is_time(cell) } else { !cell.is_empty() }).count()
    };
    let found = titles.filter_map(|title| Column::find(fields, &[title]));
    let mut found: Vec<(usize, Column)> = found.map(|column| (rows(&column), column)).collect();
    if found.is_empty() {
        let has_end = |end: &str, field: &str| {
            let is_on_clock = |object: &&Object| Spelling::is_clock_time(&cell(object, field));
            // `request_time` is a length.
            field.to_lowercase().ends_with(end) && (role > 0 || objects.iter().any(is_on_clock))
        };
        let ending = ENDS[role].iter().filter_map(|end| fields.iter().position(|field| has_end(end, field)));
        let ending = ending.map(|at| Column { parts: vec![at], unit_ns: None, takes_path: false });
        found = ending.map(|column| (rows(&column), column)).collect();
    }
    let most = found.iter().map(|(rows, _)| *rows).max()?;
    let (_, column) = found.into_iter().find(|(rows, _)| rows * 2 >= most)?;
    let field = fields[column.parts[0]].clone();
    // The same traffic has the same names as in a web server's plain log.
    let takes_path = role == 1 && OF_TARGETS.iter().any(|word| field.to_lowercase().contains(word));
    Some(Named { parts: vec![field], unit_ns: column.unit_ns, takes_path })
}
