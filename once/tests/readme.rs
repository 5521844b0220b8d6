//! Rust code in the documentation must appear in an example, word for word, so that it compiles and runs.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::Path;

/// The lines of a text without indentation, because a block may be indented deeper in an example.
fn lines(text: &str) -> String {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

#[test]
fn every_block_of_rust_stands_in_an_example() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut examples = String::new();
    for folder in ["once/examples", "once/examples/shop/src", "client/examples"] {
        let files = fs::read_dir(root.join(folder)).unwrap().map(|file| file.unwrap().path());
        for file in files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")) {
            examples += &lines(&fs::read_to_string(file).unwrap());
            examples.push('\n');
        }
    }
    for page in ["once/README.md", "docs/guide.md", "docs/patterns.md"] {
        let text = fs::read_to_string(root.join(page)).unwrap();
        let blocks: Vec<&str> =
            text.split("```rust\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
        assert!(!blocks.is_empty(), "{page} shows no code");
        for block in blocks {
            assert!(examples.contains(&lines(block)), "no example has this block of {page}:\n{block}");
        }
    }
}

#[test]
fn the_program_of_the_readme_is_the_one_that_the_client_compiles() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let program = |page: &str| {
        let text = fs::read_to_string(root.join(page)).unwrap();
        let (_, program) =
            text.split_once("```rust,no_run\n").unwrap_or_else(|| panic!("{page} shows no program"));
        program.split("```").next().unwrap().to_owned()
    };
    assert_eq!(program("README.md"), program("client/README.md"));
    let example = fs::read_to_string(root.join("client/examples/first_lease.rs")).unwrap();
    assert!(example.ends_with(&program("README.md")));
}
