//! The ids of locks in `run.json`.

/// The name for people of the lock with this id.
pub fn title(id: &str) -> &str {
    match id {
        "quorum" => "leasehold",
        "redlock" => "rslock",
        "redis-plain" => "plain Redis",
        "setnx" => "SET NX + bare DEL",
        _ => id,
    }
}

/// The title by which programs know the lock with this id, in options and in the groups of a comparison.
pub fn stable_title(id: &str) -> &str {
    if id == "setnx" { "SET NX PX" } else { title(id) }
}

/// Whether the lock with this id is there for comparison: it is built in, and no variant of leasehold.
pub fn is_peer(id: &str) -> bool {
    matches!(id, "redis-plain" | "setnx" | "lease" | "redlock" | "postgres" | "etcd" | "none")
}
