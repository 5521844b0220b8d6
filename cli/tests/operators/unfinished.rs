//! What the commands say of a move that was interrupted, and of the list from before one that has ended.

use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::lists::{advised, fail, paste, run, succeed};

fn field(server: &Server, name: &str) -> String {
    let record = server.ask("GET lh:member").unwrap();
    record.split(' ').find_map(|field| field.strip_prefix(name)).unwrap().to_owned()
}

fn list(servers: &[&Server]) -> String {
    Vec::from_iter(servers.iter().map(|server| server.url())).join(",")
}

/// Does what a move from `old` to `new` does, until these servers have accepted.
fn begin_move(old: &Server, new: &[&Server], accepting: &[&Server]) {
    run("members show", &list(new));
    let member = |server: &&Server| format!("{}@127.0.0.1:{}", field(server, "id="), server.port());
    let (members, from) = (Vec::from_iter(new.iter().map(member)).join(","), field(old, "set="));
    for server in accepting {
        let id = field(server, "id=");
        server
            .ask(&format!("FCALL lh_join 0 lh@0 accept 00000000000000aa {id} 30000 {members} {from}"))
            .unwrap();
    }
}

#[test]
fn an_interrupted_move_is_named_with_either_list_and_its_advice_ends_it() {
    // The servers of the new set, those that have accepted, and whether the new list shows that.
    let steps: [(&[usize], &[usize], bool); 5] = [
        (&[0, 1, 3], &[2], false),
        (&[0, 1, 3], &[2, 3], true),
        (&[0, 1, 3], &[2, 0], true),
        (&[3, 4, 5], &[0, 1, 2], false),
        (&[3, 4, 5], &[0, 1, 2, 4], true),
    ];
    for (new, accepting, is_shown) in steps {
        let servers = [(); 6].map(|()| Server::start(ServerOptions::default()).unwrap());
        let pick = |places: &[usize]| Vec::from_iter(places.iter().map(|&place| &servers[place]));
        let (old, to) = (list(&pick(&[0, 1, 2])), list(&pick(new)));
        succeed("members new", &old);
        begin_move(&servers[0], &pick(new), &pick(accepting));

        let told = fail("doctor", &old);
        assert!(
            told.contains("has not ended") && advised(&told).contains(&format!("--to {to}")),
            "{accepting:?}: {told}"
        );
        if is_shown {
            assert!(fail("doctor", &to).contains("has not ended"), "{accepting:?}");
            assert!(fail("members create", &to).contains("has not ended"), "{accepting:?}");
        }
        paste(advised(&told), &[]);
        assert!(pick(new).iter().all(|server| field(server, "started=") == "1"));
    }
}

#[test]
fn after_a_move_the_old_list_is_only_told_the_new_one() {
    for kept in [0, 1, 2] {
        let (old, new) = (RedisServers::start().unwrap(), RedisServers::start().unwrap());
        let (urls, to) =
            (old.urls().join(","), [&old.urls()[..kept], &new.urls()[kept..]].concat().join(","));
        succeed("members new", &urls);
        succeed(&format!("members move --to {to}"), &urls);
        for words in ["doctor", "members show", "members create"] {
            let told = fail(words, &urls);
            assert!(
                told.contains(&format!("the new list, {to}")) && !told.contains("members move"),
                "{kept} {words}: {told}"
            );
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_server_that_the_lists_spell_differently_is_explained() {
    let server = Server::start(ServerOptions::default().setting("bind", "127.0.0.1 127.0.0.2")).unwrap();
    let (old, new) =
        (format!("redis://localhost:{}", server.port()), format!("redis://127.0.0.2:{}", server.port()));
    succeed("members new", &old);
    let told = fail(&format!("members move --to {new}"), &old);
    assert!(told.contains(&format!("write 127.0.0.2:{} in both lists", server.port())), "{told}");
    succeed(&format!("members move --to {new}"), &new);
}
