//! Makes this instance the holder of a record: acquires its lease, and registers the lease's token.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use leasehold::{AcquireError, Lease};

use super::Engine;
use super::transaction::Write;
use crate::clock;
use crate::db::{OnceDb, within};
use crate::error::EngineError;
use crate::key::RecordId;
use crate::leases::{Held, Leases, RowLease};
use crate::outcome::Failure;
use crate::record::{Change, Holder, Registered, Reply, Request, Step, change, look, register, start};
use crate::verification::point;
use crate::work::Work;

/// A record that this instance holds.
pub(super) struct Holding {
    pub(super) held: Held,
    pub(super) registered: Registered,
    pub(super) progress: Progress,
}

/// How far a request has come while its record was taken.
pub(super) enum Progress {
    /// The token is registered, and the record says what comes next.
    Registered,
    /// The request is new, and has its reservation if it needs one. The outside call comes next.
    Begun,
    /// The request is new, and its reservation has failed.
    NotReserved(Failure),
}

/// The result of an attempt to record a request as new.
enum Started {
    Begun(Registered),
    NotReserved(Failure),
    /// The key has a record already.
    Found(Reply),
}

impl<D: OnceDb, W: Work<D>> Engine<D, W> {
    /// Acquires the lease of the record, and registers its token before reading anything. `Err` is the state of a
    /// request that is finished, or that another instance holds.
    pub(super) async fn hold(
        self: &Arc<Self>,
        request: &Request,
        value: &W::Request,
    ) -> Result<Result<Holding, Reply>, EngineError> {
        let mut may_be_new = !request.is_recorded;
        let (lease, holder) = match &self.leases {
            Leases::Redis(client) => {
                // A finished record needs no lease, and can be read while Redis is down.
                match look(self.alone(), request).await? {
                    Some(Reply::InProgress { .. }) => may_be_new = false,
                    Some(found) => return Ok(Err(found)),
                    None => {}
                }
                let lease = match client.lease(request.id.lease_name()).try_acquire().await {
                    Ok(lease) => lease,
                    Err(AcquireError::Held { left, .. }) => return Ok(Err(Reply::InProgress { left })),
                    Err(error) => return Err(error.into()),
                };
                point("leased");
                let token = i64::try_from(lease.fencing_token().get())
                    .map_err(|error| sqlx::Error::Encode(error.into()))?;
                (Some(lease), Holder::Lease { token })
            }
            Leases::Database { ttl } => {
                // The first access to the database takes longer, and must not use up the lease's time.
                within(self.store.sessions()).await?;
                (None, Holder::Row { ttl: *ttl })
            }
        };
        let mut failure = None;
        if may_be_new {
            let t0 = clock::now();
            match self.start(request, value, holder).await? {
                Started::Begun(registered) => {
                    let held = self.keep_lease(lease, holder, &request.id, registered.token, t0);
                    return Ok(Ok(Holding { held, registered, progress: Progress::Begun }));
                }
                Started::NotReserved(found) => failure = Some(found),
                // Nobody holds the record, so this instance continues the request.
                Started::Found(Reply::InProgress { left: Duration::ZERO }) => {}
                Started::Found(reply) => return Ok(Err(reply)),
            }
        }
        let t0 = clock::now();
        let Some(registered) = register(self.alone(), request, holder, self.settings.look_after).await?
        else {
            return Ok(Err(self.look(request).await?));
        };
        let held = self.keep_lease(lease, holder, &request.id, registered.token, t0);
        point("registered");
        // The record was rolled back with the reservation. Another instance may have advanced the request since.
        let failure = failure.filter(|_| registered.is_untouched());
        let progress = failure.map_or(Progress::Registered, Progress::NotReserved);
        Ok(Ok(Holding { held, registered, progress }))
    }

    /// Records a new request, registers its holder and makes its reservation, all in one commit.
    async fn start(
        &self,
        request: &Request,
        value: &W::Request,
        holder: Holder,
    ) -> Result<Started, EngineError> {
        let token = match holder {
            Holder::Lease { token } => token,
            Holder::Row { .. } => first_token(),
        };
        let mut registered = Registered::new(token);
        if W::in_steps(&self.work).is_some() {
            match self.write(None, request, value, Write::Start(&registered, holder)).await? {
                Ok(None) => registered.step = Some(Step::Reserved),
                Ok(Some(reply)) => return Ok(Started::Found(reply)),
                Err(failure) => return Ok(Started::NotReserved(failure)),
            }
        } else if start(self.alone(), request, holder, token, None, self.settings.look_after).await? {
            point("registered");
        } else {
            return Ok(Started::Found(self.look(request).await?));
        }
        point("begun");
        Ok(Started::Begun(registered))
    }

    /// Renews the lease of a record that was taken by a statement sent at `t0`, until the result is dropped.
    fn keep_lease(
        self: &Arc<Self>,
        lease: Option<Lease>,
        holder: Holder,
        id: &RecordId,
        token: i64,
        t0: Duration,
    ) -> Held {
        let row = || {
            let (engine, id, ttl) = (Arc::clone(self), id.clone(), holder.row_ttl());
            Held::Row(RowLease::keep(t0, ttl, move || {
                let (engine, id) = (Arc::clone(&engine), id.clone());
                Box::pin(async move { change(engine.alone(), &id, token, Change::Renew { ttl }).await })
            }))
        };
        lease.map_or_else(row, Held::Lease)
    }
}

/// The token of a new row that is its own lease. After a commit without an answer, only the token tells whether this
/// instance inserted the row or another one, so it is random. It is far below the tokens of Redis servers.
fn first_token() -> i64 {
    let random = RandomState::new().hash_one(std::process::id());
    1 + (random >> 32).cast_signed()
}
