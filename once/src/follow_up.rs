//! Requests that follow from others. They are recorded in the same transaction.

use crate::db::{OnceDb, Place};
use crate::error::RunError;
use crate::json;
use crate::key::Key;
use crate::record::{self, Request, recorded};
use crate::settings::REQUEST_LEN_MAX;
use crate::tx::Tx;
use crate::work::Work;

impl<D: OnceDb> Tx<'_, D> {
    /// Records a follow-up request. After the commit, an instance that runs `W` completes it within about a
    /// second, in this service or another one. This chains a payment, the order at the warehouse and the
    /// mail, each with its own steps. The request waits until some instance has a [`Once`](crate::Once) for
    /// `W`.
    ///
    /// `W` is a [`Work`], a [`DatabaseWork`](crate::DatabaseWork), or [`InSteps`](crate::InSteps) with the
    /// type of your steps. Recording the same request again has no effect.
    ///
    /// ```
    /// use leasehold_once::{DatabaseWork, Key, Leases, Once, Outcome, Tx};
    /// use sqlx::Sqlite;
    ///
    /// struct Points;
    ///
    /// impl DatabaseWork<Sqlite> for Points {
    ///     const NAME: &'static str = "points";
    ///     type Request = i64;
    ///     type Answer = i64;
    ///
    ///     async fn commit(&self, _: &mut Tx<'_, Sqlite>, cents: &i64) -> Outcome<i64> {
    ///         Ok(cents / 100)
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let pool = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await?;
    /// # leasehold_once::create_tables(&pool).await?;
    /// let mut tx = pool.begin().await?; // or in `commit` and `settle`, which have a `Tx`
    /// Tx::<Sqlite>::new(&mut tx).request::<Points>(&Key::new("A7"), &990).await?;
    /// tx.commit().await?;
    ///
    /// let points = Once::new(pool, Leases::database(), Points);
    /// assert_eq!(points.reconcile().await?, 1); // this also runs automatically every second
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same [`RunError`]s as [`Once::run`](crate::Once::run), such as
    /// [`OtherRequest`](RunError::OtherRequest). Roll the transaction back.
    pub async fn request<W: Work<D>>(&mut self, key: &Key, request: &W::Request) -> Result<(), RunError> {
        let json = |source| RunError::Json { key: key.clone(), source };
        let database = |source| RunError::Database { key: key.clone(), source };
        let text = json::readable("request", request).map_err(json)?;
        if text.len() > REQUEST_LEN_MAX {
            return Err(RunError::TooLarge { key: key.clone(), len: text.len(), limit: REQUEST_LEN_MAX });
        }
        let new = Request::new(W::NAME, key.clone(), request, text).map_err(json)?;
        if record::add::<D>(Place::Within(self.connection), &new).await.map_err(database)? {
            return Ok(());
        }
        let found = recorded::<D>(Place::Within(self.connection), &new.id).await.map_err(database)?;
        match found {
            Some(found)
                if !new.is_signed(&found.signature) && !found.has_content(request).map_err(json)? =>
            {
                Err(RunError::OtherRequest { key: key.clone() })
            }
            _ => Ok(()),
        }
    }
}
