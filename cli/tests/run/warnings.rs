//! Settings that work today, and will surprise somebody later.

use crate::support::Scene;

#[test]
fn a_server_that_may_evict_keys_is_named_with_the_remedy_unless_its_library_keeps_copies() {
    let scene = Scene::new();
    for server in scene.servers.servers() {
        server.command(&["CONFIG", "SET", "maxmemory", "64mb", "maxmemory-policy", "allkeys-lru"]).unwrap();
    }
    assert_eq!(scene.run("leasehold run job -- true"), (0, String::new()));

    let old = include_str!("../../../verify/released/d557f4f2/data/library.lua");
    let server = &scene.servers.servers()[0];
    server.command(&["FUNCTION", "LOAD", "REPLACE", old]).unwrap();
    server.ask("ACL SETUSER default -function|load").unwrap();
    // The second lease is granted when that server has long been asked.
    let (status, said) = scene.run("leasehold run job -- sleep 2 & leasehold run job -- sleep 2; wait");
    assert!(status == 0 && said.contains("allkeys-lru") && said.contains("noeviction"), "{said}");
}

#[test]
fn a_repeated_option_is_named() {
    let (status, said) =
        Scene::new().run(r#"leasehold run job --endpoints "$LEASEHOLD_ENDPOINTS?db=1&db=0" -- true"#);
    assert!(status == 0 && said.contains("repeats the option db"), "{said}");
}
