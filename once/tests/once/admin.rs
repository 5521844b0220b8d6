//! Operations for people on requests and events, without the code of the work.

use std::time::Duration;

use leasehold_once::admin::{Admin, EventSearch, RequestReport, RequestSearch, RequestState};
use leasehold_once::{Key, Leases, Once, Settings, StepId};

use crate::broker::{Answer, Broker, spawn, write};
use crate::databases::on_both_databases;
use crate::payments::{Bank, Mood, Payments, order};

/// Settings with which requests are only processed when a test says so.
pub(crate) fn patient() -> Settings {
    let mut settings = Settings::default();
    settings.reconcile_every = Duration::from_secs(3_600);
    settings.look_after = Duration::from_secs(3_600);
    settings
}

fn keys(requests: &[RequestReport]) -> Vec<&str> {
    requests.iter().map(|request| request.key.id()).collect()
}

on_both_databases! {
    async fn unresolved_requests_are_found_page_by_page(pool) {
        let bank = Bank::new(Mood::Speechless);
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&bank), patient());
        for (scope, id) in [("", "1"), ("alice", "2"), ("alice", "3")] {
            once.run(Key::scoped(scope, id), order(id, 100)).await.unwrap_err();
        }
        bank.turn(Mood::Charges);
        once.run(Key::new("paid"), order("paid", 100)).await.unwrap();

        let admin = Admin::new(pool.clone());
        let mut search = RequestSearch::default();
        let found = admin.requests(&search).await.unwrap();
        assert_eq!(keys(&found), ["1", "2", "3"]);
        let first = &found[0];
        assert_eq!((&*first.work, first.state, first.unknown_count), ("payments", RequestState::Processing, 1));
        assert_eq!(first.problem.as_deref(), Some("the connection was reset"));

        search.limit = 2;
        let page = admin.requests(&search).await.unwrap();
        assert_eq!(keys(&page), ["1", "2"]);
        search.after = Some(page[1].position.clone());
        assert_eq!(keys(&admin.requests(&search).await.unwrap()), ["3"]);
        search.after = Some("7".to_owned());
        assert!(admin.requests(&search).await.unwrap_err().to_string().contains("not a valid position"));

        let mut search = RequestSearch::default();
        search.scope = Some("alice".to_owned());
        assert_eq!(keys(&admin.requests(&search).await.unwrap()), ["2", "3"]);
        search.work = Some("orders".to_owned());
        assert!(admin.requests(&search).await.unwrap().is_empty());
    }

    async fn a_request_under_way_is_unfinished_and_not_unresolved(pool) {
        let bank = Bank::slow();
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&bank), patient());
        let caller = tokio::spawn({
            let once = once.clone();
            async move { once.run(Key::new("7"), order("7", 100)).await }
        });
        bank.arrived.acquire().await.unwrap().forget();

        let admin = Admin::new(pool.clone());
        let mut search = RequestSearch::default();
        assert!(admin.requests(&search).await.unwrap().is_empty());
        search.all_unfinished = true;
        assert_eq!(keys(&admin.requests(&search).await.unwrap()), ["7"]);
        bank.may_answer.add_permits(1);
        assert_eq!(caller.await.unwrap().unwrap(), "7 paid");
        assert!(admin.requests(&search).await.unwrap().is_empty());
    }

    async fn one_request_is_shown_with_the_id_that_the_bank_knows(pool) {
        let bank = Bank::new(Mood::Charges);
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&bank), patient());
        let key = Key::scoped("alice", "7");
        once.run(key.clone(), order("7", 100)).await.unwrap();

        let admin = Admin::new(pool.clone());
        let request = admin.request("payments", &key).await.unwrap().unwrap();
        assert_eq!(request.report.state, RequestState::Completed);
        assert_eq!(request.request, r#"{"id":"7","cents":100}"#);
        assert_eq!(request.effect, Some(format!("\"ch_{}\"", StepId::of("payments", &key))));
        assert_eq!(request.step_id, StepId::of("payments", &key));
        assert_eq!(request.answer.as_deref(), Some("\"7 paid\""));
        let week = Duration::from_secs(7 * 24 * 3_600);
        assert!(request.expires_in.is_some_and(|left| left <= week && left > week - Duration::from_secs(60)));
        assert!(admin.request("payments", &Key::new("7")).await.unwrap().is_none());
    }

    async fn a_customers_data_is_removed_and_what_is_unfinished_stays(pool) {
        let bank = Bank::new(Mood::Charges);
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&bank), patient());
        for (scope, id) in [("alice", "1"), ("alice", "2"), ("bob", "1")] {
            once.run(Key::scoped(scope, id), order(id, 100)).await.unwrap();
        }
        bank.turn(Mood::Speechless);
        once.run(Key::scoped("alice", "3"), order("3", 100)).await.unwrap_err();

        let admin = Admin::new(pool.clone());
        assert!(!admin.remove("payments", &Key::scoped("alice", "3")).await.unwrap());
        assert!(admin.remove("payments", &Key::scoped("alice", "1")).await.unwrap());
        assert!(!admin.remove("payments", &Key::scoped("alice", "1")).await.unwrap());
        let removed = admin.remove_scope("alice").await.unwrap();
        assert_eq!((removed.removed, removed.unfinished), (1, 1));
        let left = "SELECT scope || key FROM leasehold_once WHERE scope <> 'sha256:erased' ORDER BY 1";
        let left: Vec<String> = sqlx::query_scalar(left).fetch_all(&pool).await.unwrap();
        assert_eq!(left, ["alice3", "bob1"]);
    }

    async fn a_scope_that_is_stored_as_a_hash_is_found_by_itself_and_by_the_hash(pool) {
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)), patient());
        let long = "customer".repeat(100);
        let hash = Key::scoped(&long, "").scope().to_owned();
        let admin = Admin::new(pool.clone());
        for (id, name) in [("1", &long), ("2", &hash)] {
            once.run(Key::scoped(&long, id), order(id, 100)).await.unwrap();
            assert_eq!(admin.remove_scope(name).await.unwrap().removed, 1, "{name}");
        }
    }

    async fn requests_that_are_finished_can_be_kept_for_another_time(pool) {
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)), patient());
        once.run(Key::new("new"), order("new", 100)).await.unwrap();
        // More than one range of requests, one of them unfinished.
        let many = "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 2100)
            INSERT INTO leasehold_once (work, scope, key, signature, state, lease, token, leased_until_ms, request, created_at_ms, due_at_ms, expires_at_ms)
            SELECT 'payments', CASE WHEN n % 2 = 0 THEN 'a' ELSE 'b' END, 'old-' || n, '', CASE WHEN n = 7 THEN 'PENDING' ELSE 'FAILED' END, '', 1, 0, '{}',
                0, 0, CASE WHEN n <> 7 THEN 9000000000000 END FROM numbers";
        sqlx::query(many).execute(&pool).await.unwrap();

        // It arrived long ago, and was answered today.
        sqlx::query("UPDATE leasehold_once SET created_at_ms = 0 WHERE key = 'new'").execute(&pool).await.unwrap();

        let admin = Admin::new(pool.clone());
        let day = Duration::from_secs(24 * 3_600);
        let kept = admin.keep("payments", 36_500 * day).await.unwrap();
        assert_eq!((kept.kept, kept.removed), (2_100, 0));
        let kept = admin.keep("payments", 30 * day).await.unwrap();
        assert_eq!((kept.kept, kept.removed), (1, 2_099));
        let new = admin.request("payments", &Key::new("new")).await.unwrap().unwrap();
        assert!(new.expires_in.is_some_and(|left| left > 29 * day && left <= 30 * day));
        assert!(admin.request("payments", &Key::scoped("b", "old-7")).await.unwrap().is_some());
    }

    async fn dead_letters_are_revived_one_by_one(pool) {
        let broker = Broker::new(|_| Answer::Refuses);
        for payload in ["a", "b", "c"] {
            write::<Db>(&pool, "orders", "7", payload).await;
        }
        let relay = spawn::<Db>(&pool, Leases::database(), &broker);
        let admin = Admin::new(pool.clone());
        let search = EventSearch::default();
        let dead = tokio::time::timeout(Duration::from_secs(20), async {
            loop {
                let dead = admin.events(&search).await.unwrap();
                if dead.len() == 3 {
                    return dead;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        let dead = dead.await.unwrap();
        assert!(dead.iter().all(|event| event.is_dead && event.failures == 1 && event.problem.is_some()));
        assert_eq!(dead.iter().map(|event| &*event.payload).collect::<Vec<_>>(), ["\"a\"", "\"b\"", "\"c\""]);

        broker.turn(|_| Answer::Confirms);
        assert!(admin.revive(dead[1].id).await.unwrap());
        assert_eq!(broker.wait_for(1).await[0].payload, "\"b\"");
        relay.abort();
        assert!(admin.discard(dead[0].id).await.unwrap());
        assert!(!admin.discard(dead[0].id).await.unwrap() && !admin.revive(dead[0].id).await.unwrap());
        let left = admin.events(&search).await.unwrap();
        assert_eq!(left.iter().map(|event| event.id).collect::<Vec<_>>(), [dead[2].id]);
    }
}
