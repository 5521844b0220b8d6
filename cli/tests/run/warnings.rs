//! Settings that work today, and will surprise somebody later.

use crate::support::Scene;

#[test]
fn a_server_that_may_evict_keys_is_named_with_the_remedy() {
    let scene = Scene::new();
    for server in scene.servers.servers() {
        server.command(&["CONFIG", "SET", "maxmemory", "64mb", "maxmemory-policy", "allkeys-lru"]).unwrap();
    }
    let (status, said) = scene.run("leasehold run job -- true");
    assert!(status == 0 && said.contains("allkeys-lru") && said.contains("noeviction"), "{said}");
}

#[test]
fn a_repeated_option_is_named() {
    let (status, said) =
        Scene::new().run(r#"leasehold run job --endpoints "$LEASEHOLD_ENDPOINTS?db=1&db=0" -- true"#);
    assert!(status == 0 && said.contains("repeats the option db"), "{said}");
}
