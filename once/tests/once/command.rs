//! The command `leasehold-once`, as used by people on call and by scripts.

use std::io::Write as _;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use leasehold_once::{Key, Leases, Once, OnceDb, Settings};
use serde_json::{Value, json};
use sqlx::{ConnectOptions as _, Pool};

use crate::admin::patient;
use crate::databases::{on_both_databases, pass_hours};
use crate::parcels::{DAY_MIN, Parcels, record, send};
use crate::payments::{Bank, Mood, Payments, order, written};

fn url<D: OnceDb>(pool: &Pool<D>) -> String {
    pool.connect_options().to_url_lossy().into()
}

async fn run(url: &str, arguments: &[&str]) -> Output {
    run_and_answer(url, arguments, "").await
}

async fn run_and_answer(url: &str, arguments: &[&str], answer: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold-once"));
    command.args(arguments).env("DATABASE_URL", url);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(answer.as_bytes()).unwrap();
    tokio::task::spawn_blocking(move || child.wait_with_output().unwrap()).await.unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

fn in_json(output: &Output) -> Value {
    assert!(output.status.success(), "{}", text(output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Settings with which an instance completes decided requests almost at once.
fn eager() -> Settings {
    let mut settings = Settings::default();
    settings.reconcile_every = Duration::from_millis(50);
    settings
}

on_both_databases! {
    async fn a_request_that_nobody_can_resolve_is_decided_by_hand(pool) {
        let bank = Bank::new(Mood::Speechless);
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&bank), patient());
        let alices = Key::scoped("alice", "7");
        once.run(alices.clone(), order("7", 100)).await.unwrap_err();
        once.run(Key::new("8"), order("8", 100)).await.unwrap_err();
        let url = url::<Db>(&pool);

        let listed = run(&url, &["list"]).await;
        let shown = text(&listed);
        assert!(listed.status.success() && shown.contains("alice") && shown.contains("the connection was reset"), "{shown}");
        let first = in_json(&run(&url, &["list", "payments", "--limit", "1", "--json"]).await);
        assert_eq!((&first["requests"][0]["scope"], &first["requests"][0]["state"]), (&json!("alice"), &json!("PROCESSING")));
        let next = first["next"].as_str().unwrap();
        let second = in_json(&run(&url, &["list", "--after", next, "--json"]).await);
        assert_eq!((&second["requests"][0]["key"], &second["next"]), (&json!("8"), &Value::Null));

        let missing = run(&url, &["show", "payments", "7"]).await;
        assert!(missing.status.code() == Some(1) && text(&missing).contains("--scope"), "{}", text(&missing));
        let wrong = run(&url, &["settle", "payments", "7", "ch_7", "--scope", "alice"]).await;
        assert!(wrong.status.code() == Some(1) && text(&wrong).contains("needs quotes"), "{}", text(&wrong));

        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&bank), eager());
        let settled = run(&url, &["settle", "payments", "7", "\"by phone\"", "--scope", "alice", "--wait"]).await;
        assert!(settled.status.success() && text(&settled).contains("with the answer \"7 paid\""), "{}", text(&settled));
        assert_eq!(once.run(alices, order("7", 100)).await.unwrap(), "7 paid");
        let refused = run(&url, &["refuse", "payments", "8", "--reason", "the bank never got it", "--wait"]).await;
        assert!(refused.status.success(), "{}", text(&refused));
        let answer = once.run(Key::new("8"), order("8", 100)).await.unwrap_err().to_string();
        assert!(answer.contains("the bank never got it"), "{answer}");
        let late = run(&url, &["settle", "payments", "7", "1", "--scope", "alice"]).await;
        assert!(late.status.code() == Some(1) && text(&late).contains("is COMPLETED"), "{}", text(&late));
        let again = run(&url, &["settle", "payments", "8", "1"]).await;
        assert!(again.status.code() == Some(1) && text(&again).contains("is FAILED"), "{}", text(&again));

        assert_eq!(written::<Db>(&pool).await, (1, 1));
        let one = in_json(&run(&url, &["show", "payments", "7", "--scope", "alice", "--json"]).await);
        assert_eq!((&one["effect"], &one["request"]), (&json!("by phone"), &json!({"id": "7", "cents": 100})));
        assert!(text(&run(&url, &["list", "--all"]).await).contains("no request is unfinished"));
    }

    async fn an_effect_that_no_instance_can_read_is_replaced(pool) {
        let bank = Bank::new(Mood::Speechless);
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&bank), eager());
        once.run(Key::new("7"), order("7", 100)).await.unwrap_err();
        let url = url::<Db>(&pool);
        assert!(run(&url, &["settle", "payments", "7", "{\"charge\": 7}"]).await.status.success());
        let known = run(&url, &["settle", "payments", "7", "\"ch_7\""]).await;
        assert!(known.status.code() == Some(1) && text(&known).contains("--replace"), "{}", text(&known));
        let shown = text(&run(&url, &["show", "payments", "7"]).await);
        assert!(shown.contains("the effect is known; an instance writes the rows"), "{shown}");
        let replaced = run(&url, &["settle", "payments", "7", "\"ch_7\"", "--replace", "--wait"]).await;
        assert!(replaced.status.success() && text(&replaced).contains("7 paid"), "{}", text(&replaced));
    }

    async fn a_payment_that_cannot_be_completed_ends_after_a_refund(pool) {
        let bank = Bank::new(Mood::Charges);
        let once = Once::with_settings(pool.clone(), Leases::database(), Payments::at(&bank), eager());
        sqlx::query("ALTER TABLE ledger RENAME TO hidden").execute(&pool).await.unwrap();
        once.run(Key::new("7"), order("7", 100)).await.unwrap_err();
        let url = url::<Db>(&pool);
        let charged = run(&url, &["refuse", "payments", "7", "--reason", "refunded"]).await;
        assert!(charged.status.code() == Some(1) && text(&charged).contains("--reversed"), "{}", text(&charged));
        let ended = run(&url, &["refuse", "payments", "7", "--reason", "refunded", "--reversed", "--wait"]).await;
        assert!(ended.status.success() && text(&ended).contains("refused: refunded"), "{}", text(&ended));
    }

    async fn old_requests_are_sent_after_a_warning_and_a_confirmation(pool) {
        let (parcels, url) = (Parcels::<DAY_MIN>::default(), url::<Db>(&pool));
        let once = parcels.once(&pool);
        send(&once, "later").await.unwrap_err();
        record::<Db>(&pool, [Key::scoped("alice", "1"), Key::new("2"), Key::new("3")]).await;
        pass_hours!(pool, 28);
        once.reconcile().await.unwrap();
        let listed = text(&run(&url, &["list"]).await);
        assert!(listed.contains("no call has acted") && listed.contains("it is pending"), "{listed}");
        assert!(text(&run(&url, &["show", "parcels", "2"]).await).contains("until you run `send-now`"));
        assert_eq!(in_json(&run(&url, &["show", "parcels", "later", "--json"]).await)["too_old"], json!(true));

        for (arguments, answer, status, said, sent) in [
            (&["parcels"][..], "", 2, "<KEY>", 0),
            (&["parcels", "2", "--all"], "", 2, "cannot be used with", 0),
            (&["parcels", "later", "--yes"], "", 1, "may have acted", 0),
            (&["parcels", "--all"], "", 1, "pass --yes", 0),
            (&["parcels", "2"], "no\n", 1, "nothing was changed", 0),
            (&["parcels", "1", "--scope", "alice"], "yes\n", 0, "restored backup", 1),
            (&["parcels", "1", "--scope", "alice", "--yes"], "", 1, "is COMPLETED", 0),
            (&["parcels", "--all", "--yes"], "", 0, "restored backup", 2),
            (&["parcels", "--all", "--yes"], "", 0, "no request of parcels waits", 0),
        ] {
            let before = parcels.calls();
            let output = run_and_answer(&url, &[&["send-now"], arguments].concat(), answer).await;
            assert!(output.status.code() == Some(status) && text(&output).contains(said), "{arguments:?}: {}", text(&output));
            once.reconcile().await.unwrap();
            assert_eq!(parcels.calls() - before, sent, "{arguments:?}");
        }
    }

    async fn text_of_users_moves_no_cursor(pool) {
        let bank = Bank::new(Mood::Speechless);
        let once = Once::new(pool.clone(), Leases::database(), Payments::at(&bank));
        once.run(Key::new("\u{1b}[2J7\n"), order("7", 100)).await.unwrap_err();
        let url = url::<Db>(&pool);
        let listed = text(&run(&url, &["list"]).await);
        assert!(listed.contains(r"\u{1b}[2J7\n"), "{listed}");
        let missing = text(&run(&url, &["show", "\u{1b}[2J", "7"]).await);
        assert!(!missing.contains('\u{1b}'), "{missing}");
    }

    async fn keep_removes_requests_and_forgets_their_keys_only_if_told_to(pool) {
        let once = Once::new(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)));
        once.run(Key::new("7"), order("7", 100)).await.unwrap();
        pass_hours!(pool, 3 * 24);
        let url = url::<Db>(&pool);
        let kept = text(&run(&url, &["keep", "payments", "--days", "1"]).await);
        assert!(kept.contains("1 older ones were removed, of which 1 keep their keys"), "{kept}");
        let shown = text(&run(&url, &["show", "payments", "7"]).await);
        assert!(shown.contains("its key is remembered"), "{shown}");
        let shown = in_json(&run(&url, &["show", "payments", "7", "--json"]).await);
        assert_eq!((&shown["remembered"], &shown["request"]), (&json!(true), &Value::Null));
        for (days, forgotten) in [("4", "0 keys"), ("2", "1 keys")] {
            let said = text(&run(&url, &["keep", "payments", "--days", "1", "--remember-days", days]).await);
            assert!(said.contains(forgotten), "{said}");
        }
        assert_eq!(run(&url, &["show", "payments", "7"]).await.status.code(), Some(1));
    }

    async fn finished_requests_are_removed_by_key_or_scope(pool) {
        let once = Once::new(pool.clone(), Leases::database(), Payments::at(&Bank::new(Mood::Charges)));
        for id in ["1", "2", "3"] {
            once.run(Key::scoped("alice", id), order(id, 100)).await.unwrap();
        }
        let url = url::<Db>(&pool);
        let one = run(&url, &["remove", "payments", "1", "--scope", "alice"]).await;
        assert!(one.status.success() && text(&one).contains("runs again"), "{}", text(&one));
        let all = run(&url, &["remove-scope", "alice"]).await;
        assert!(all.status.success() && text(&all).contains("removed 2 finished requests"), "{}", text(&all));
        assert_eq!(run(&url, &["remove-scope", ""]).await.status.code(), Some(2));
    }
}

#[tokio::test]
async fn errors_name_the_database_and_the_remedy_and_no_password() {
    let held = leasehold_test_servers::ReservedPort::free().unwrap();
    let port = held.number();
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("missing.db");
    let expected = [
        (format!("postgres://shop:hunter2@127.0.0.1:{port}/shop"), format!("PostgreSQL at 127.0.0.1:{port}")),
        (
            "postgres://shop:hunter2@127.0.0.1:port/shop".to_owned(),
            "the URL of the database is wrong".to_owned(),
        ),
        ("mysql://shop:hunter2@host/shop".to_owned(), "must begin with sqlite: or postgres:".to_owned()),
        (format!("sqlite:{}?mode=rwc", missing.display()), "missing.db".to_owned()),
    ];
    for (url, part) in expected {
        let failed = run(&url, &["list"]).await;
        let said = text(&failed);
        assert!(
            failed.status.code() == Some(1) && said.contains(&part) && !said.contains("hunter2"),
            "{said}"
        );
    }
    assert!(!missing.exists());
}
