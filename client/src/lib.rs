//! Distributed leases over three independent Redis servers, with fencing tokens and early loss notification.
//!
//! A majority of the endpoints (2 of 3) must grant and renew each lease. The client renews it in the background, and
//! tells the holder before the lease ends.
//!
//! ```no_run
//! # use std::time::Duration;
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! # struct Ledger; impl Ledger { async fn pay(&self, _: u32, _: leasehold::FencingToken) -> Result<(), std::io::Error> { Ok(()) } }
//! # let (ledger, order) = (Ledger, 7);
//! use leasehold::Client;
//!
//! let locks = Client::builder()
//!     .endpoints(["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"])
//!     .connect()
//!     .await?; // a majority is enough
//! locks.wait_until_ready(Duration::from_secs(60)).await?; // new servers vote after 31 s
//!
//! let lease = locks.lease("reconciliation:txn:948201").wait(Duration::from_secs(2)).acquire().await?;
//! ledger.pay(order, lease.fencing_token()).await?; // it pays each order once, and refuses smaller tokens
//! if let Err(lost) = lease.release().await {
//!     // The lease ended early, so another holder may have overlapped. The order is paid: do not pay it again.
//!     eprintln!("{lost}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! * **While [`Lease::is_valid`](LeaseHandle::is_valid) returns true**, no other client holds a valid lease
//!   on the name. This assumes that clocks run within 1 % of each other, and that every loss of data on an
//!   endpoint is detected. It is detected at the next request, and the endpoint then gives no votes until
//!   every earlier lease has expired (31 s by default).
//! * **Fencing tokens grow** with every lease on a name. Register the token with the resource before you read,
//!   and let the resource reject smaller ones. It is then safe even from a holder that was paused past its
//!   deadline. If only writes carry tokens, such a holder may still write before its successor does.
//! * **After a loss, nothing is guaranteed**, so stop working. [`Lease::lost`](LeaseHandle::lost) resolves a
//!   few milliseconds before the deadline. [`Lease::expiring_soon`](LeaseHandle::expiring_soon) warns when a fifth
//!   of the TTL is left.
//!
//! `docs/guarantees.md` in the repository lists every assumption.
//!
//! # Where to begin
//!
//! | you want | see |
//! |---|---|
//! | one holder | [`Client::lease`], [`LeaseRequest`] |
//! | one leader | [`Client::elect`], [`Election::lead`] |
//! | up to N holders, several names | [`LeaseRequest::holders`], [`LeaseRequest::and`] |
//! | a scheduled job that only one machine starts | [`LeaseRequest::min_interval`] |
//! | to know when a lease ends, and why | [`LeaseHandle::lost`], [`LossReason`] |
//! | tests without servers | [`memory`] |
//!
//! # Features
//!
//! * `tls`: `rediss://` endpoints, with rustls and its provider ring. Needs a C compiler.
//! * `tls-aws-lc`: the same with the provider aws-lc-rs. Choose the one that your program has already. With two, rustls
//!   panics in every library that relies on its default, such as fred. This crate never does.
//!   `cargo tree -e features -i rustls` shows which crate enables which provider.
//! * `serde`: `Settings`, which a service reads with its own. `Serialize` and `Deserialize` for [`FencingToken`].

// The layout. A module imports only from the lines below its own.
//
// * `internal`: what this repository's other crates need beyond the API.
// * `admin`: operators' commands. `lease_holder`: asks who holds a lease.
// * `client`, `request`: `Client` makes a `LeaseRequest`.
// * `recipes`: elections, N holders, schedules and several names.
// * `acquirer`: acquires one name. `work`: runs work under a lease.
// * `lease`: a `Lease` and its handles.
// * `runtime`: drives the rules, which are in the crate `leasehold-proto`. It carries messages between them, the
//   callers and the endpoints. `redis`: real servers, and the only module that uses fred.
// * `config`: settings.
// * `memory`: endpoints in this process, for tests. `observer`: reports to the user.
// * `endpoint`: what the client requires of an endpoint. `error`, `status`: errors, and the states of endpoints.
//   `system`: clocks, threads and forks.

mod acquirer;
pub mod admin;
mod client;
mod config;
mod endpoint;
mod error;
#[doc(hidden)]
pub mod internal;
mod lease;
mod lease_holder;
pub mod memory;
mod observer;
mod recipes;
mod redis;
mod request;
mod runtime;
mod status;
mod system;
mod work;

pub use client::Client;
#[cfg(feature = "serde")]
pub use config::Settings;
pub use config::{ClientBuilder, Credentials, Destination, Tls};
pub use error::{
    AcquireError, ConfigError, ConnectError, EndpointReason, EndpointReasons, ExpiryCause, HeldBy,
    HolderError, ReasonKind, ReauthenticateError, ReleaseError, RenewError, ValidateError, WorkLost,
};
pub use lease::{Lease, LeaseHandle, LeaseState};
pub use lease_holder::LeaseHolder;
pub use leasehold_proto::{FencingToken, LeaseName, LossReason, NameError, Quorum, QuorumError, Renewal};
pub use observer::{
    AcquisitionOutcome, AcquisitionReport, AttemptOutcome, AttemptReport, LossReport, Observer, RenewalReport,
};
pub use recipes::election::Election;
pub use recipes::leader::Leader;
pub use recipes::schedule::OnUnknown;
pub use request::LeaseRequest;
pub use runtime::metrics::Metrics;
pub use status::{EndpointState, EndpointStatus};
pub use work::RunOutcome;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
