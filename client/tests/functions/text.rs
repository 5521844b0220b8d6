//! Tests the text of the function library.

use leasehold_proto::server::library::{LIBRARY, LIBRARY_VERSION};

const DEPLOYED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/leasehold.lua");

#[test]
fn the_text_says_its_version() {
    let version = format!("\nlocal LIBRARY_VERSION = {LIBRARY_VERSION}\n");
    assert!(LIBRARY.contains(&version));
}

#[test]
fn what_operators_load_is_what_clients_load() {
    let deployed = std::fs::read_to_string(DEPLOYED).unwrap_or_default();
    assert!(deployed == LIBRARY, "deploy/leasehold.lua is out of date: run `make lua`");
}

/// Servers that have a version never load it again, so a change without a new number would not reach them.
#[test]
fn a_released_version_is_never_edited() {
    let newest = crate::library::all_released().last().unwrap();
    assert!(LIBRARY_VERSION > newest.version || LIBRARY == newest.text, "raise the library's version");
}
