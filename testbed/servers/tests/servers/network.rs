//! Tests that a cut separates the hosts that it names, and no others.

use std::{thread::sleep, time::Duration};

use leasehold_test_servers::{Data, Network, Reply, Server, ServerOptions};

#[test]
fn a_cut_holds_back_data_between_two_hosts_until_it_heals() {
    let network = Network::new().unwrap();
    let options = ServerOptions { network: Some(network.clone()), ..ServerOptions::default() }
        .setting("repl-diskless-sync-delay", "0");
    let [primary, near, mut far] = [(); 3].map(|()| Server::start(options.clone()).unwrap());
    // A new process stays on its host.
    far.restart(Data::Discard).unwrap();
    near.follow(&primary).unwrap();
    far.follow(&primary).unwrap();
    let has_key = |server: &Server| server.command(&["EXISTS", "key"]).unwrap() == Reply::Integer(1);
    let gets_key = |server: &Server| {
        (0..1_000).any(|_| {
            sleep(Duration::from_millis(20));
            has_key(server)
        })
    };

    network.cut(&[primary.host().unwrap()], &[far.host().unwrap()]);
    primary.command(&["SET", "key", "value"]).unwrap();
    assert!(gets_key(&near));
    // No event shows that data does not arrive.
    sleep(Duration::from_millis(1_500));
    assert!(!has_key(&far));

    network.heal();
    assert!(gets_key(&far));
}
