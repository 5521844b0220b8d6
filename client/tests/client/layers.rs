//! Tests that the protocol uses only the pure parts of `std`, and that only one module of the client uses fred.

use std::fs;
use std::path::{Path, PathBuf};

fn source() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

/// All Rust files in a folder, without comments.
fn code_below(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(code_below(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let code = text.lines().map(|line| line.split("//").next().unwrap_or_default());
            files.push((path, code.collect::<Vec<_>>().join("\n")));
        }
    }
    files
}

/// The words in a piece of code: identifiers, keywords, numbers.
fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_')
}

#[test]
fn the_rules_know_no_runtime_no_clock_no_thread_and_no_chance() {
    let foreign = [
        "async",
        "await",
        "Instant",
        "SystemTime",
        "UNIX_EPOCH",
        "Duration",
        "thread",
        "spawn",
        "sleep",
        "net",
        "fs",
        "io",
        "env",
        "static",
        "unsafe",
        "Mutex",
        "RwLock",
        "HashMap",
        "HashSet",
        "RandomState",
        "println",
        "eprintln",
    ];
    let rules = code_below(&source().join("../proto/src"));
    assert!(rules.iter().any(|(_, code)| words(code).any(|word| word == "Engine")), "the rules have moved");
    for (path, code) in rules {
        for word in words(&code.replace("'static", "")) {
            assert!(!foreign.contains(&word), "{} knows {word}", path.display());
        }
        assert!(!code.contains("process::"), "{} knows this process", path.display());
    }
}

#[test]
fn one_module_knows_fred_and_none_of_its_items_is_public() {
    let knows_fred = |code: &str| words(code).any(|word| word == "fred");
    let module = source().join("redis");
    let (inside, outside): (Vec<_>, Vec<_>) =
        code_below(&source()).into_iter().partition(|(path, _)| path.starts_with(&module));
    assert!(inside.iter().any(|(_, code)| knows_fred(code)), "the module is not where it was");
    for (path, code) in &outside {
        assert!(!knows_fred(code), "{} knows fred", path.display());
    }

    for (path, code) in &inside {
        let public = code.lines().filter(|line| line.trim_start().starts_with("pub "));
        // The entry points for fuzzing are public but hidden, and have their own types.
        let hidden = path.ends_with("redis/fuzzing.rs");
        let foreign =
            |line: &&str| !hidden || words(line).any(|word| matches!(word, "fred" | "Value" | "Error"));
        let public = public.filter(foreign);
        let public = public.collect::<Vec<_>>();
        assert!(
            public.is_empty(),
            "what is public in {} could show fred's types: {public:?}",
            path.display()
        );
    }
    let (_, root) = outside.iter().find(|(path, _)| path.ends_with("src/lib.rs")).unwrap();
    assert!(words(root).any(|word| word == "redis"), "the module is not where it was");
    assert!(!root.contains("pub mod redis") && !root.contains("pub use redis"));
}

#[test]
fn the_rules_depend_on_no_crate_that_does_more_than_encode() {
    let manifest = include_str!("../../proto/Cargo.toml");
    let (_, rest) = manifest.split_once("\n[dependencies]\n").unwrap();
    let dependencies = rest.lines().take_while(|line| !line.starts_with('['));
    assert_eq!(
        dependencies.flat_map(|line| line.split_whitespace().next()).collect::<Vec<_>>(),
        ["percent-encoding.workspace", "serde"]
    );
}
