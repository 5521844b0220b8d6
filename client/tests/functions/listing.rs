//! Tests the list of the locks in memory, which comes in pages.

use leasehold_test_servers::ServerOptions;

use crate::library;
use crate::member::{VotingServer, acquire, release};

#[test]
fn a_lock_that_exists_throughout_is_on_exactly_one_page_while_others_come_and_go() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    subject.fill(20, |name| vec![acquire(name)]);
    let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
    for number in 0..256 {
        let (next, page) = library::page(&subject.server, "lh:lock:", &cursor);
        assert!(page.len() < 5_000, "{}", page.len());
        keys.extend(page.into_iter().filter(|key| key.starts_with("lh:lock:n")));
        cursor = next;
        if cursor == "0" {
            break;
        }
        subject.fill(3, |name| vec![acquire(&format!("later{number}.{name}"))]);
        subject.ask(release(&format!("later{number}.n0.0")));
        subject.pass(100);
    }
    let mut held =
        Vec::from_iter((0..20_000).map(|number| format!("lh:lock:n{}.{}", number / 1_000, number % 1_000)));
    held.sort();
    keys.sort();
    assert!(cursor == "0" && keys == held, "{} of {} keys", keys.len(), held.len());
}

#[test]
fn a_list_has_only_live_locks_and_is_refused_unless_the_user_may_read_all() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    subject.take("billing:expired");
    subject.server.step_clock(4_000).unwrap();
    subject.take("billing:1");
    subject.take("mail");
    subject.server.step_clock(2_000).unwrap();
    subject.server.ask("ACL SETUSER default resetkeys ~lh:member ~lh:lock:billing*").unwrap();
    assert_eq!(library::list(&subject.server, "lh:lock:billing"), [["lh:lock:billing:1"]]);
    let all = library::call(&subject.server, "lh_copies", &[library::SPACE, "0", "lh:lock:"]);
    assert!(all.unwrap_err().starts_with("NOPERM"));
    assert!(
        library::call(&subject.server, "lh_show", &[library::SPACE, "mail"])
            .unwrap_err()
            .starts_with("NOPERM")
    );
}
