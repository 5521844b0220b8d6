//! Work runs in a task of its own, and stays in its caller's span.

use leasehold_once::{DatabaseWork, Key, Leases, Once, Outcome, Tx, create_tables};
use sqlx::Sqlite;
use sqlx::sqlite::SqlitePoolOptions;
use tracing::{Instrument as _, Span};
use tracing_subscriber::Registry;
use tracing_subscriber::registry::LookupSpan as _;

/// Answers with the name of its outermost span.
struct Spy;

impl DatabaseWork<Sqlite> for Spy {
    const NAME: &'static str = "spy";
    type Request = ();
    type Answer = Option<String>;

    async fn commit(&self, _: &mut Tx<'_, Sqlite>, (): &()) -> Outcome<Option<String>> {
        let outermost = Span::current().with_subscriber(|(id, dispatch)| {
            Some(dispatch.downcast_ref::<Registry>()?.span(id)?.scope().last()?.name().to_owned())
        });
        Ok(outermost.flatten())
    }
}

#[tokio::test]
async fn work_stays_in_its_callers_span() {
    let _subscriber = tracing::subscriber::set_default(Registry::default());
    let pool = SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await.unwrap();
    create_tables(&pool).await.unwrap();
    let once = Once::new(pool, Leases::database(), Spy);
    let reply = once.run(Key::new("key"), ()).instrument(tracing::info_span!("request")).await.unwrap();
    assert_eq!(reply.as_deref(), Some("request"));
}
