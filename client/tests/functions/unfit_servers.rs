//! Tests that servers that cannot be endpoints say so.

use leasehold_proto::JoinRequest;
use leasehold_test_servers::{Server, ServerOptions};

use crate::library;

#[test]
fn cluster_mode_is_refused_with_the_way_out() {
    let options = ServerOptions::default().setting("cluster-enabled", "yes");
    let server = Server::start(options).unwrap();
    library::load(&server);
    let refused = library::join(&server, &JoinRequest::Look).unwrap_err();
    assert!(refused.contains("cluster mode is on") && refused.contains("redis-cluster://"), "{refused}");
    let not_ready = library::call(&server, "lh_ready", &[]).unwrap_err();
    assert!(not_ready.contains("cluster mode is on"), "{not_ready}");
}

#[test]
fn a_space_that_is_none_is_refused() {
    let server = Server::start(ServerOptions::default()).unwrap();
    library::load(&server);
    for space in ["lh", "@0", "lh@", "lh@x"] {
        let refused = library::call(&server, "lh_ready", &[space]).unwrap_err();
        assert!(refused.contains("for example lh@0"), "{space}: {refused}");
    }
}
