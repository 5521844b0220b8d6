//! Compares the addresses of servers by their text alone.

/// The address of a member in a cluster begins with this, followed by its hash slot.
pub const SLOT: &str = "slot/";
/// In a listed set, this follows the slot, and then the number of the set: `slot/2730/set1`.
pub const SET: &str = "/set";
/// The address of a member under Sentinels begins with this, followed by its service.
pub const SERVICE: &str = "sentinel/";

/// Whether an address names no server, but leads to whichever is the primary.
#[must_use]
pub fn is_found(address: &str) -> bool {
    address.starts_with(SLOT) || address.starts_with(SERVICE)
}

/// Whether two addresses are the same. Host names ignore case, and all names of this machine are equal.
pub fn is_same(one: &str, other: &str) -> bool {
    let (Some((one_host, one_port)), Some((other_host, other_port))) = (split(one), split(other)) else {
        return one == other;
    };
    let is_one_host =
        one_host.eq_ignore_ascii_case(other_host) || is_loopback(one_host) && is_loopback(other_host);
    is_one_host && one_port == other_port
}

/// Splits an address into host and port. `None` for the path of a socket.
fn split(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':').filter(|_| !address.starts_with('/'))?;
    Some((host.trim_end_matches('.'), port))
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || matches!(host, "127.0.0.1" | "[::1]")
}
