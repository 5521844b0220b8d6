//! Forty tasks in ten processes move money between accounts, each transfer under one lease on both. One process
//! is killed in the middle of a transfer.
#![cfg(feature = "postgres")]
#![allow(clippy::unwrap_used, reason = "a helper that fails is a test that fails")]

use std::env;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{BufRead as _, BufReader};
use std::process::{ChildStderr, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use leasehold::{Client, Lease, admin};
use leasehold_once::fence;
use leasehold_test_servers::{PostgresServer, Process, RedisServers, Tool};
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;
use tokio::task::JoinSet;

const ACCOUNTS: u64 = 20;
const PROCESSES: usize = 10;
const TASKS: u32 = 4;
const TTL: Duration = Duration::from_secs(3);
/// How long a busy machine may take for a transfer whose accounts are free.
const BUSY: Duration = Duration::from_secs(6);

const REDIS: &str = "LEASEHOLD_TEST_TRANSFERS_REDIS";
const POSTGRES: &str = "LEASEHOLD_TEST_TRANSFERS_POSTGRES";
/// Set for the process that stops in the middle of a transfer.
const STOPS: &str = "LEASEHOLD_TEST_TRANSFERS_STOPS";

/// Reads both balances and writes new ones, in one transaction that checks both tokens.
async fn transfer(pool: &PgPool, lease: &Lease, stops: bool) {
    let mut tx = pool.begin().await.unwrap();
    let mut cents = Vec::new();
    for account in lease.each_name() {
        fence(&mut tx, account.name(), account.fencing_token()).await.unwrap();
        let balance = sqlx::query_scalar("SELECT cents FROM accounts WHERE name = $1").bind(account.name());
        let balance: i64 = balance.fetch_one(&mut *tx).await.unwrap();
        cents.push(balance);
    }
    let moved = cents[0] / 2 - cents[1] / 3;
    for (account, cents) in lease.each_name().zip([cents[0] - moved, cents[1] + moved]) {
        if stops {
            eprintln!("halfway {} {}", account.name(), account.fencing_token());
            std::future::pending::<()>().await;
        }
        let update = sqlx::query("UPDATE accounts SET cents = $1 WHERE name = $2").bind(cents);
        update.bind(account.name()).execute(&mut *tx).await.unwrap();
    }
    tx.commit().await.unwrap();
}

struct Mover {
    process: Process,
    words: BufReader<ChildStderr>,
}

impl Mover {
    fn start(redis: &RedisServers, postgres: &PostgresServer, stops: bool) -> Self {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", "helper::moves_money", "--ignored", "--nocapture"]);
        command.env(REDIS, redis.urls().join(",")).env(POSTGRES, postgres.url());
        if stops {
            command.env(STOPS, "1");
        }
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process = Process::start(command).unwrap();
        let words = BufReader::new(process.take_stderr().unwrap());
        Self { process, words }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.words.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL: make test-once"]
async fn no_money_is_lost_and_a_dead_process_keeps_its_accounts_for_a_ttl_at_most() {
    let Some(_) = Tool::Postgres.or_skip() else { return };
    let postgres = PostgresServer::start().unwrap();
    let redis = RedisServers::start().unwrap();
    admin::declare_new(Client::builder().endpoints(redis.urls())).await.unwrap();
    let pool = PgPoolOptions::new().max_connections(1).connect(&postgres.url()).await.unwrap();
    leasehold_once::create_tables(&pool).await.unwrap();
    sqlx::raw_sql(
        "CREATE TABLE accounts (name TEXT PRIMARY KEY, cents BIGINT NOT NULL);
         INSERT INTO accounts SELECT 'account:' || number, 1000 FROM generate_series(0, 19) AS number",
    )
    .execute(&pool)
    .await
    .unwrap();

    let mut killed = Mover::start(&redis, &postgres, true);
    let mut others: Vec<_> = (1..PROCESSES).map(|_| Mover::start(&redis, &postgres, false)).collect();
    let line = killed.line();
    let ["halfway", account, token] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
    let killed_at = Instant::now();
    drop(killed);
    // The longest wait of any caller would not show this: on a busy machine, callers mostly wait for each other.
    let taken_over = "SELECT EXISTS (SELECT FROM leasehold_fence WHERE resource = $1 AND token > $2::BIGINT)";
    let is_taken_over = || sqlx::query_scalar::<_, bool>(taken_over).bind(account).bind(token);
    while !is_taken_over().fetch_one(&pool).await.unwrap() {
        assert!(killed_at.elapsed() < TTL + BUSY, "nobody has used {account} since its holder was killed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // A lock that was handed over lasts for half of the TTL, and is renewed after half of that.
    assert!(killed_at.elapsed() > TTL / 4, "{account} was free after {:?}", killed_at.elapsed());
    others.iter_mut().for_each(|mover| drop(mover.process.take_stdin()));
    others.iter_mut().for_each(|mover| assert_eq!(mover.line(), "done"));

    let total: i64 =
        sqlx::query_scalar("SELECT SUM(cents)::BIGINT FROM accounts").fetch_one(&pool).await.unwrap();
    assert_eq!(total, 20 * 1_000);
}

mod helper {
    use super::*;

    /// Not a test, but the process that the test below starts. It moves money until its input ends.
    #[tokio::test]
    #[ignore = "helper: other tests start it"]
    async fn moves_money() {
        let (Ok(redis), Ok(postgres)) = (env::var(REDIS), env::var(POSTGRES)) else { return };
        let connect = Client::builder().endpoints(redis.split(',')).connect_timeout(Duration::from_secs(20));
        let locks = connect.connect().await.unwrap();
        let pool = PgPoolOptions::new().max_connections(TASKS).connect(&postgres).await.unwrap();
        let is_over = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for _ in 0..TASKS {
            let (locks, pool, is_over) = (locks.clone(), pool.clone(), Arc::clone(&is_over));
            tasks.spawn(async move {
                for turn in 0.. {
                    if is_over.load(Ordering::Relaxed) {
                        break;
                    }
                    let dice = RandomState::new().hash_one(turn);
                    let (one, distance) = (dice % ACCOUNTS, 1 + dice / ACCOUNTS % (ACCOUNTS - 1));
                    let name = |number: u64| format!("account:{}", number % ACCOUNTS);
                    let request = locks.lease(name(one)).and(name(one + distance)).ttl(TTL);
                    let lease = request.wait(Duration::from_secs(60)).acquire().await.unwrap();
                    transfer(&pool, &lease, turn == 5 && env::var(STOPS).is_ok()).await;
                    lease.release().await.unwrap();
                    // Accounts are free most of the time, as they are in a shop.
                    tokio::time::sleep(Duration::from_millis(dice % 400)).await;
                }
            });
        }
        tokio::task::spawn_blocking(|| std::io::stdin().read_line(&mut String::new()))
            .await
            .unwrap()
            .unwrap();
        is_over.store(true, Ordering::Relaxed);
        tasks.join_all().await;
        eprintln!("done");
    }
}
