//! Settings that work today, and will surprise somebody later.

use crate::support::Scene;

#[test]
fn a_server_that_may_evict_keys_makes_cron_send_no_mail() {
    let scene = Scene::new();
    for server in scene.servers.servers() {
        server.command(&["CONFIG", "SET", "maxmemory", "64mb", "maxmemory-policy", "allkeys-lru"]).unwrap();
    }
    assert_eq!(scene.run("leasehold run job -- true"), (0, String::new()));
}
