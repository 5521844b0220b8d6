//! The ids of locks in `run.json`.

/// The name for people of the lock with this id.
pub fn title(id: &str) -> &str {
    match id {
        "quorum" => "leasehold",
        "redlock" => "rslock",
        "setnx" => "SET NX PX",
        _ => id,
    }
}

/// Whether the lock with this id is there for comparison: it is built in, and no variant of leasehold.
pub fn is_peer(id: &str) -> bool {
    matches!(id, "setnx" | "lease" | "redlock" | "postgres" | "etcd" | "none")
}
