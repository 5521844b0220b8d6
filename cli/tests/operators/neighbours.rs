//! A move minds the other namespaces and databases on its servers.

use leasehold_test_servers::{Data, Fsync, Persistence, RedisServers, ServerOptions};

use crate::lists::{fail, succeed};

#[test]
fn one_server_with_two_databases_is_refused() {
    let servers = RedisServers::start_with(ServerOptions::default().setting("databases", "4")).unwrap();
    let (old, urls) = (format!("{}/2", servers.urls()[0]), servers.urls());
    succeed("members new", &old);
    let told = fail(&format!("members move --to {}", urls.join(",")), &old);
    assert!(told.contains("/2 at the end of each URL") && told.contains("has changed nothing"), "{told}");
    succeed("run job --nonblock -- true", &old);
    succeed(&format!("members move --to {}", urls.map(|url| url + "/2").join(",")), &old);
}

#[test]
fn other_sets_are_named_until_they_have_moved_too() {
    let options =
        ServerOptions { persistence: Persistence::AppendOnly(Fsync::Never), ..ServerOptions::default() };
    let mut old = RedisServers::start_with(options.setting("databases", "4")).unwrap();
    let new = RedisServers::start().unwrap();
    let (urls, to) = (old.urls().join(","), format!("members move --to {}", new.urls().join(",")));
    let other_database = old.urls().map(|url| url + "/3").join(",");
    succeed("members new", &urls);
    succeed("members new --namespace lh:shop", &urls);
    succeed("members new", &other_database);
    old.servers()[0].ask("SET team:member somebody").unwrap();
    // Only their keys tell of the sets that nobody has used since.
    (0..3).for_each(|index| old.server(index).restart(Data::Keep).unwrap());

    let both = "namespace lh in database 3, namespace lh:shop in database 0";
    assert!(fail("doctor", &urls).contains(&format!("{both}\n")));
    let told = succeed(&to, &urls);
    assert!(told.contains(both) && told.contains("running until") && !told.contains("switch off"), "{told}");
    assert!(told.find(both) < told.find("all leases end"), "{told}");
    succeed(&format!("{to} --namespace lh:shop"), &urls);
    let to = new.urls().map(|url| url + "/0").join(",");
    let told = succeed(&format!("members move --namespace lh --to {}", to), &urls);
    assert!(told.contains("namespace lh in database 3.") && !told.contains("lh:shop"), "{told}");
}

#[test]
fn the_old_servers_may_be_switched_off_after_the_last_set() {
    let (old, new) = (RedisServers::start().unwrap(), RedisServers::start().unwrap());
    let (urls, to) = (old.urls().join(","), new.urls().join(","));
    let namespaces = ["lh", "lh:shop"];
    namespaces.iter().for_each(|name| drop(succeed(&format!("members new --namespace {name}"), &urls)));
    let told = namespaces.map(|name| succeed(&format!("members move --namespace {name} --to {to}"), &urls));
    assert_eq!(told.map(|told| told.contains("switch off")), [false, true]);
}
