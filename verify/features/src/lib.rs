#![doc = include_str!("../Cargo.toml")]
