//! Servers in memory, and the faults that a test can cause there.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::internal::spare_runtime;
use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{Client, ClientBuilder, EndpointState, LeaseHandle};
use pyo3::prelude::*;
use tokio::time::{sleep, timeout};

use crate::errors::{self, Error, wrong_setting};
use crate::pending::Pending;
use crate::process::{Local, lock};

/// How long clients may take to notice a fault. Only a stopped process needs more than a moment.
const NOTICE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone)]
#[pyclass(frozen, from_py_object, module = "leasehold._native")]
pub(crate) struct Memory(Arc<Mutex<Local<State>>>);

struct State {
    endpoints: MemoryEndpoints,
    clients: Vec<Client>,
    /// The leases that may still be held.
    leases: Vec<LeaseHandle>,
}

impl Memory {
    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> PyResult<T> {
        // A copy of the servers would grant the parent's leases again.
        let forked =
            || Error::new_err("the servers of in_memory() serve one process; test forks with a real Redis");
        Ok(act(lock(&self.0).get().ok_or_else(forked)?))
    }

    /// Makes a builder use these servers.
    pub(crate) fn serve(&self, builder: ClientBuilder) -> PyResult<ClientBuilder> {
        self.with(|state| builder.memory(&state.endpoints))
    }

    pub(crate) fn add_client(&self, client: &Client) -> PyResult<()> {
        self.with(|state| state.clients.push(client.clone()))
    }

    pub(crate) fn add_lease(&self, lease: LeaseHandle) -> PyResult<()> {
        self.with(|state| {
            // Only when the list would grow, so that many held leases cost no more each.
            if state.leases.len() == state.leases.capacity() {
                state.leases.retain(LeaseHandle::is_valid);
            }
            state.leases.push(lease);
        })
    }
}

#[pymethods]
impl Memory {
    #[new]
    fn new() -> PyResult<Self> {
        let timers = spare_runtime()?;
        let _runtime = timers.enter();
        let endpoints = MemoryEndpoints::new(1).map_err(wrong_setting)?;
        let state = State { endpoints, clients: Vec::new(), leases: Vec::new() };
        Ok(Self(Arc::new(Mutex::new(Local::new(state)))))
    }

    /// Ends when the holder knows of the loss, and the name is free.
    fn lose(&self, name: String) -> PyResult<Pending> {
        let is_held =
            |lease: &&LeaseHandle| lease.is_valid() && lease.each_name().any(|each| each.name() == name);
        let (server, holders) = self.with(|state| {
            let holders: Vec<LeaseHandle> = state.leases.iter().filter(is_held).cloned().collect();
            (state.endpoints.servers()[0].clone(), holders)
        })?;
        if holders.is_empty() {
            return Err(Error::new_err(format!("nobody holds lease {name:?}; call lose() inside its block")));
        }
        Ok(Pending::new(async move {
            // A holder would restore a lock that is merely missing.
            let intruder = Intruder::take(server, name);
            for holder in holders {
                if !holder.renew().await.is_err_and(|error| error.is_lost()) {
                    return Err(Error::new_err(
                        "the holder cannot learn of a loss while the servers are down",
                    ));
                }
            }
            drop(intruder);
            Ok(())
        }))
    }

    /// Ends when every client has noticed.
    fn set_up(&self, is_up: bool) -> PyResult<Pending> {
        let (endpoints, clients) = self.with(|state| (state.endpoints.clone(), state.clients.clone()))?;
        endpoints.servers().iter().for_each(if is_up {
            MemoryServer::reconnect
        } else {
            MemoryServer::disconnect
        });
        let has_noticed = move |client: &Client| {
            client.endpoints().iter().all(|endpoint| (endpoint.state == EndpointState::Ready) == is_up)
        };
        Ok(Pending::new(async move {
            let noticed = async {
                // The crate has no event for an endpoint that goes down.
                while !clients.iter().all(has_noticed) {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            timeout(NOTICE_MAX, noticed).await.map_err(errors::other)
        }))
    }
}

/// Another owner that has taken a lock over, until this is dropped.
struct Intruder(MemoryServer, String);

impl Intruder {
    fn take(server: MemoryServer, name: String) -> Self {
        server.take_over(&name, NOTICE_MAX);
        Self(server, name)
    }
}

impl Drop for Intruder {
    fn drop(&mut self) {
        self.0.take_over(&self.1, Duration::ZERO);
    }
}
