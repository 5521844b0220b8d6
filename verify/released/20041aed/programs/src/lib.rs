//! Compares names that users wrote into dashboards, alerts and scripts with the lists in `interfaces/`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::Value;

/// Every type and sample of the list must be there, with its labels. What a later version adds is no break, nor are other buckets.
pub fn assert_samples(metrics: &str, list: &str) {
    let samples =
        metrics.lines().filter(|line| !line.starts_with("# HELP")).map(|line| match line.find("le=\"") {
            Some(bound) => &line[..bound + 2],
            None if line.starts_with('#') => line,
            None => line.rsplit_once(' ').map_or(line, |(name, _)| name),
        });
    assert_listed(&samples.filter(|sample| !sample.is_empty()).map(str::to_owned).collect(), list, metrics);
}

/// Every field of the list must be in one of the outputs, with its type.
pub fn assert_fields(outputs: &[Value], list: &str) {
    let mut fields = BTreeSet::new();
    outputs.iter().for_each(|json| collect_fields("", json, &mut fields));
    assert_listed(&fields, list, &format!("{:#}", Value::from(outputs)));
}

fn collect_fields(path: &str, value: &Value, fields: &mut BTreeSet<String>) {
    let kind = match value {
        // It may have a value another time.
        Value::Null => return,
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            items.iter().for_each(|item| collect_fields(&format!("{path}[]"), item, fields));
            "array"
        }
        Value::Object(members) => {
            members.iter().for_each(|(name, value)| collect_fields(&format!("{path}.{name}"), value, fields));
            "object"
        }
    };
    fields.insert(format!("{path} {kind}"));
}

/// A list that is missing is written: that is how those of another release are made.
fn assert_listed(found: &BTreeSet<String>, list: &str, whole: &str) {
    let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../interfaces")).join(list);
    if !path.exists() {
        fs::write(&path, found.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
        panic!("{} was missing, and is written: read it", path.display());
    }
    let listed = fs::read_to_string(path).unwrap();
    let gone: Vec<_> = listed.lines().filter(|line| !found.contains(*line)).collect();
    assert!(gone.is_empty(), "{list}: no longer there: {gone:#?}\nin {whole}");
}
