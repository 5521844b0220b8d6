//! Payments with a lock and without `leasehold-once`. Only a lease with `fence`, as the guide shows it, prevents every
//! second charge. The others are here for comparison.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use fred::clients::Client;
use fred::interfaces::ClientLike as _;
use fred::types::config::{Config, ReconnectPolicy};
use fred::types::{Builder, ClusterHash, CustomCommand};
use leasehold::{FencingToken, RunOutcome};
use leasehold_once::{Tx, fence, lease_name};
use sqlx::Pool;
use tokio_util::task::TaskTracker;

use super::halt::reach;
use super::ledger::Ledger;
use super::{Bank, Order};
use crate::Error;

/// Deletes a lock only for its owner, because it may have expired and have another one by now.
const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

pub(super) enum Lock {
    None,
    /// `SET NX PX` with this TTL on one Redis server, as Redis's documentation shows it.
    SetNx(Client, Duration),
    /// A lease alone. Nothing rejects the writes of a stale holder.
    Lease(leasehold::Client),
    /// A lease with `fence`.
    Fenced(leasehold::Client),
}

pub(super) struct Service<D: Ledger> {
    pub(super) pool: Pool<D>,
    pub(super) bank: Bank,
    pub(super) lock: Lock,
    /// Whether the token is registered before anything is read. Real services must always do this.
    pub(super) registers_first: bool,
    /// The fenced payments in progress, which a shutdown waits for.
    pub(super) tasks: TaskTracker,
}

pub(super) fn app<D: Ledger>(service: Service<D>) -> Router {
    Router::new().route("/pay", post(answer::<D>)).with_state(Arc::new(service))
}

pub(super) async fn connect(server: &str) -> Result<Client, Error> {
    let redis = Builder::from_config(Config::from_url(server)?)
        .with_performance_config(|config| config.default_command_timeout = Duration::from_secs(1))
        .set_policy(ReconnectPolicy::new_constant(0, 100))
        .build()?;
    redis.init().await?;
    Ok(redis)
}

async fn answer<D: Ledger>(
    State(service): State<Arc<Service<D>>>,
    Json(order): Json<Order>,
) -> Result<Json<String>, StatusCode> {
    service.pay_locked(order).await.map(Json).map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}

impl<D: Ledger> Service<D> {
    async fn pay_locked(self: Arc<Self>, order: Order) -> Result<String, Error> {
        let name = lease_name(["order", &order.id]);
        match &self.lock {
            Lock::None => self.pay(&order, None).await,
            Lock::SetNx(redis, ttl) => {
                let (key, ttl_ms) = (format!("lock:{}", order.id), ttl.as_millis().to_string());
                let owner = format!("{:032x}", rand::random::<u128>());
                let set = CustomCommand::new_static("SET", ClusterHash::FirstKey, false);
                let taken: Option<String> =
                    redis.custom(set, vec![&*key, &*owner, "NX", "PX", &*ttl_ms]).await?;
                taken.ok_or("somebody else pays this order")?;
                let charge = self.pay(&order, None).await?;
                let eval = CustomCommand::new_static("EVAL", ClusterHash::FirstKey, false);
                let _deleted: i64 = redis.custom(eval, vec![RELEASE, "1", &*key, &*owner]).await?;
                Ok(charge)
            }
            Lock::Lease(locks) => {
                let service = Arc::clone(&self);
                let work = move |_| async move { service.pay(&order, None).await };
                match locks.lease(name).run_in_task(work).await? {
                    RunOutcome::Done { value, .. } => value,
                    _ => Err("the lease was lost".into()),
                }
            }
            Lock::Fenced(locks) => {
                let (service, request) = (Arc::clone(&self), locks.lease(name));
                // Use a separate task. If the caller hangs up, axum drops the handler, which would release the lease.
                let paying = self.tasks.spawn(async move {
                    let lease = request.try_acquire().await?;
                    service.pay(&order, Some(lease.fencing_token())).await
                });
                paying.await?
            }
        }
    }

    async fn pay(&self, order: &Order, token: Option<FencingToken>) -> Result<String, Error> {
        let mut tx = self.pool.begin().await?;
        if let Some(token) = token.filter(|_| self.registers_first) {
            fence(&mut tx, &order.id, token).await?;
        }
        let paid = D::charge_of(&mut tx, order).await?;
        tx.commit().await?;
        if let Some(charge) = paid {
            return Ok(charge);
        }
        reach("read");

        // The bank deduplicates by id, so use the order's id. The others make a new charge with each attempt, and only
        // the lock prevents a second one.
        let id = token.map_or_else(|| format!("{:032x}", rand::random::<u128>()), |_| order.id.clone());
        let charge = self.bank.charge(&id, order).await.map_err(|failure| format!("{failure:?}"))?;

        let mut tx = self.pool.begin().await?;
        if let Some(token) = token {
            fence(&mut tx, &order.id, token).await?;
        }
        D::note(&mut tx, order, &charge).await?;
        Tx::<D>::new(&mut tx).event("payments", &order.id, order).await?;
        tx.commit().await?;
        Ok(charge)
    }
}
