//! The reference page has every setting, variable and exit status of the code, and every error that a caller may want to retry.
//!
//! These tests read the sources as text, in the layout that rustfmt gives them. A search that finds nothing fails.

use std::fs;
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The text of a file, or of all Rust files below a folder.
fn read(path: impl AsRef<Path>) -> String {
    let path = Path::new(ROOT).join(path);
    if path.is_file() {
        return fs::read_to_string(path).unwrap();
    }
    let entries = fs::read_dir(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.is_dir() || path.extension().is_some_and(|end| end == "rs")).map(read).collect()
}

/// Each text between `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> Vec<&'a str> {
    text.split(start).skip(1).map(|rest| rest.split(end).next().unwrap()).collect()
}

/// The name or number with which a text begins.
fn word(text: &str) -> String {
    text.chars().take_while(|&letter| letter.is_ascii_alphanumeric() || letter == '_').collect()
}

fn words_after(text: &str, start: &str) -> Vec<String> {
    text.split(start).skip(1).map(word).filter(|word| !word.is_empty()).collect()
}

/// The bodies of the items that begin with `head`, such as `impl Tls`.
fn body(source: &str, head: &str) -> String {
    between(source, &format!("\n{head} {{"), "\n}").concat()
}

/// The documented methods that take a value of this type, and return it.
fn setters(source: &str, name: &str) -> Vec<String> {
    let methods = body(&source.replace("#[doc(hidden)]\nimpl", "hidden impl"), &format!("impl {name}"));
    let shown = methods.split("\n    }").filter(|method| !method.contains("#[doc(hidden)]"));
    shown
        .flat_map(|method| between(method, "\n    pub ", "{"))
        .filter(|head| head.contains("self") && (head.contains("-> Self") || head.contains("-> Result<Self")))
        .flat_map(|head| words_after(head, "fn "))
        .collect()
}

fn fields(source: &str, name: &str) -> Vec<String> {
    words_after(&body(source, &format!("pub struct {name}")), "\n    pub ")
}

/// The arguments with a default, of a method of Python's `Client`.
fn arguments(method: &str) -> Vec<String> {
    let source = read("python/src/leasehold/_client.py");
    let head = between(&source, &format!("def {method}("), ") ->").concat();
    head.lines().filter(|line| line.contains(" = ")).map(|line| word(line.trim())).collect()
}

/// The sections whose heading contains one of these texts.
fn sections(headings: &[&str]) -> String {
    let page = read("docs/reference.md");
    let fits = |section: &&str| headings.iter().any(|text| section.lines().next().unwrap().contains(text));
    let found: String = page.split("\n#").filter(fits).collect();
    assert!(!found.is_empty(), "docs/reference.md has no heading with {headings:?}");
    found
}

/// Demands a row for each name in those sections. A mention within a sentence does not count.
#[track_caller]
fn assert_listed(headings: &[&str], names: &[String]) {
    assert!(!names.is_empty(), "the sources have nothing for {headings:?}");
    let text = sections(headings);
    let cells = text.lines().flat_map(|row| row.split('|').skip(1).take(2));
    let listed: Vec<_> =
        cells.flat_map(|cell| cell.split(',')).map(|name| name.trim_matches([' ', '`'])).collect();
    let missing: Vec<_> = names.iter().filter(|name| !listed.contains(&name.as_str())).collect();
    assert!(missing.is_empty(), "docs/reference.md lacks {missing:?} under {headings:?}");
}

#[test]
fn every_setting_is_listed() {
    let client = read("client/src");
    for names in [
        setters(&client, "ClientBuilder"),
        setters(&client, "Tls"),
        fields(&client, "Settings"),
        arguments("__init__"),
    ] {
        assert_listed(&["Settings of a client"], &names);
    }
    for names in [setters(&client, "LeaseRequest"), setters(&client, "Election"), arguments("lease")] {
        assert_listed(&["Settings of a lease"], &names);
    }
}

#[test]
fn every_option_of_the_command_is_listed() {
    let source = read("cli/src");
    let mut options = Vec::new();
    for (start, _) in source.match_indices("#[arg(") {
        let (attribute, rest) = source[start..].split_once(")]\n").unwrap();
        if attribute.contains("long") {
            let field = rest.lines().map(str::trim).find(|line| !line.starts_with('#')).unwrap();
            let field = word(field.trim_start_matches("pub(crate) ")).replace('_', "-");
            options.push(format!("--{}", between(attribute, "long = \"", "\"").pop().unwrap_or(&field)));
        }
    }
    assert_listed(&["Options of the command", "Environment variables"], &options);
}

#[test]
fn every_variable_is_listed() {
    let places = [
        "client/src",
        "cli/src",
        "once/src",
        "python/native/src",
        "loadgen/src",
        "loadgen/engine/src",
        "docker-compose.yml",
    ];
    let source = places.map(read).concat();
    let ours = words_after(&source, "LEASEHOLD_").into_iter().map(|end| format!("LEASEHOLD_{end}"));
    let names: Vec<_> = ours.chain(words_after(&source, " env = \"")).collect();
    assert_listed(&["Environment variables"], &names);
}

#[test]
fn every_error_says_whether_to_retry() {
    let source = read("client/src") + &read("once/src");
    let variants = |name: &str| words_after(&body(&source, &format!("pub enum {name}")), "\n    ");
    // A service tells these variants apart, so each has a row.
    for name in ["AcquireError", "RunError"] {
        assert_listed(&[&format!("`{name}`")], &variants(name));
    }
    let reasons = words_after(&body(&read("client/proto/src"), "pub enum LossReason"), "\n    ");
    assert_listed(&["`LossReason`"], &reasons);
    // The user's own code returns a `CallError`, and never gets one.
    let is_other = |name: &String| {
        name.ends_with("Error") && !["AcquireError", "RunError", "CallError"].contains(&&**name)
    };
    let types = ["\npub enum ", "\npub struct "].map(|start| words_after(&source, start)).concat();
    let others = types.into_iter().filter(is_other).chain(["NameError", "WorkLost"].map(str::to_owned));
    assert_listed(&["Other errors"], &others.collect::<Vec<_>>());
    assert_listed(
        &["Python's exceptions"],
        &words_after(&read("python/src/leasehold/_errors.py"), "\nclass "),
    );
}

#[test]
fn every_exit_status_is_listed() {
    assert_listed(&["Statuses of `leasehold`"], &words_after(&read("cli/src"), ": u8 = "));
    for (program, folder) in
        [("leasehold", "cli/src"), ("loadgen", "loadgen"), ("leasehold-once", "once/src")]
    {
        let help = between(&read(folder), "Exit status:", "\";").concat();
        let mut statuses = words_after(&help, "\n  ");
        statuses.retain(|word| word.parse::<u8>().is_ok());
        assert_listed(&[&format!("Statuses of `{program}`")], &statuses);
    }
}
