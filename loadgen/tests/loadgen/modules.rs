//! The engine's modules import each other in one direction only.

use std::fs;
use std::path::{Path, PathBuf};

/// Each module may import those of the rows before its own.
const LAYERS: [&[&str]; 9] = [
    &["system"],
    &["probe", "scenario"],
    &["checker", "servers"],
    &["locks", "shards"],
    &["plan"],
    &["arrivals", "messages"],
    &["aim", "worker"],
    &["coordinator"],
    &["lib"],
];

fn files(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect()
}

#[test]
fn modules_import_only_those_of_lower_layers() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("engine/src");
    let layer = |module: &str| LAYERS.iter().position(|layer| layer.contains(&module));
    let mut wrong = Vec::new();
    for file in
        files(&source).iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs"))
    {
        let first = file.strip_prefix(&source).unwrap().components().next().unwrap();
        let module = first.as_os_str().to_str().unwrap().trim_end_matches(".rs").to_owned();
        let own = layer(&module).unwrap_or_else(|| panic!("{module} is missing in LAYERS"));
        for rest in fs::read_to_string(file).unwrap().split("crate::").skip(1) {
            // An item of `lib.rs` has no layer, and neither has `crate::{…}`, which could hide one.
            let imported = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default();
            if imported != module && layer(imported).is_none_or(|of| of >= own) {
                wrong.push(format!("{module} imports crate::{imported} ({})", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
