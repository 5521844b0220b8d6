//! Database hosts that vanish without closing their connections.

use futures::future::join_all;
use leasehold_once::{Key, Leases, Once};
use leasehold_test_servers::{LinkDirection, LinkFault, Proxy};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};

use crate::admin::patient;
use crate::databases::postgres;
use crate::payments::{Bank, Mood, Payments, order};

#[tokio::test]
#[ignore = "needs PostgreSQL: make test-once"]
async fn connections_without_an_answer_do_not_fill_the_pool() {
    let Some((server, direct)) = postgres().await else { return };
    let proxy = Proxy::start(server.port()).unwrap();
    let options = PgConnectOptions::clone(&direct.connect_options()).port(proxy.port());
    // Without a test, statements are under way when the host vanishes.
    let pool = PgPoolOptions::new().max_connections(2).test_before_acquire(false);
    let pool = pool.connect_with(options).await.unwrap();
    let bank = Bank::new(Mood::Charges);
    let once = Once::with_settings(pool, Leases::database(), Payments::at(&bank), patient());
    for round in 0..5 {
        let pay = async |id: &str| once.run(Key::new(format!("{round}{id}")), order(id, 100)).await;
        pay("before").await.unwrap();
        // One connection may be on its way back to the pool.
        let vanished = proxy.begin(LinkDirection::Both, LinkFault::HalfOpen);
        // Only timers can advance after this.
        tokio::time::pause();
        let lost = join_all(["1", "2", "3"].map(pay)).await;
        assert!(lost.iter().any(Result::is_err), "{lost:?}");
        tokio::time::resume();
        for id in ["after", "again"] {
            assert_eq!(pay(id).await.unwrap(), format!("{id} paid"));
        }
        proxy.end(vanished);
    }
}
