//! A client that connects at its first use in each process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::{ClientBuilder, Renewal, Settings, admin};
use pyo3::prelude::*;

use crate::errors::{self, wrong_setting};
use crate::lease::Lease;
use crate::log;
use crate::memory::Memory;
use crate::pending::Pending;
use crate::process::{Local, lock, timers};

/// How long the first `is_ready` waits for connections. With a late timer, the call still takes at most 0.25 s.
const FIRST_PROBE_MAX: Duration = Duration::from_millis(240);

#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Client {
    settings: Settings,
    /// These servers replace those of the settings.
    memory: Option<Memory>,
    connected: Mutex<Local<Arc<Connected>>>,
}

/// The client of one process.
struct Connected {
    client: leasehold::Client,
    is_probed: AtomicBool,
    is_shut_down: AtomicBool,
}

/// What a block asks for. Times are in milliseconds.
#[derive(FromPyObject)]
pub(crate) struct Terms {
    name: String,
    more_names: Vec<String>,
    ttl_ms: Option<u64>,
    wait_ms: Option<u64>,
    holders: u16,
    once_per_ms: Option<u64>,
    max_hold_ms: Option<u64>,
    heartbeat: bool,
}

impl Client {
    fn builder(&self) -> PyResult<ClientBuilder> {
        log::install();
        if let Some(memory) = &self.memory {
            // A machine that runs tests may lack the files.
            let mut settings = self.settings.clone();
            (settings.tls_ca, settings.tls_cert, settings.tls_key) = (None, None, None);
            return memory.serve(settings.builder().map_err(wrong_setting)?);
        }
        let builder = match self.settings.endpoints.as_slice() {
            [] => ClientBuilder::from_env().and_then(|builder| self.settings.apply_to(builder)),
            _ => self.settings.builder(),
        };
        builder.map_err(errors::of_settings)
    }

    fn connect(&self) -> PyResult<leasehold::Client> {
        let timers = timers()?;
        let _runtime = timers.enter();
        self.builder()?.connect_lazy().map_err(errors::of_connecting)
    }

    fn get(&self) -> PyResult<Arc<Connected>> {
        lock(&self.connected).get_or_make(|| {
            let client = self.connect()?;
            if let Some(memory) = &self.memory {
                memory.add_client(&client)?;
            }
            Ok(Arc::new(Connected { client, is_probed: false.into(), is_shut_down: false.into() }))
        })
    }
}

#[pymethods]
impl Client {
    /// `settings` is JSON. Without endpoints, the environment has the rest. This reads no file or variable.
    #[new]
    fn new(settings: &str, memory: Option<Memory>) -> PyResult<Self> {
        let settings: Settings = serde_json::from_str(settings).map_err(wrong_setting)?;
        leasehold::Client::builder()
            .endpoints(&settings.endpoints)
            .check_endpoints()
            .map_err(wrong_setting)?;
        Ok(Self { settings, memory, connected: Mutex::new(Local::EMPTY) })
    }

    /// The client's first use reports what goes wrong here.
    fn prepare_fork(&self) {
        drop(self.builder().map(|builder| builder.prepare_fork()));
    }

    fn acquire(&self, terms: Terms) -> PyResult<Pending> {
        let time = |ms: Option<u64>| ms.map(Duration::from_millis);
        let request = self.get()?.client.lease(terms.name).holders(terms.holders);
        let mut request = terms.more_names.into_iter().fold(request, |request, name| request.and(name));
        if let Some(ttl) = time(terms.ttl_ms) {
            request = request.ttl(ttl);
        }
        if let Some(wait) = time(terms.wait_ms) {
            request = request.wait(wait);
        }
        if let Some(period) = time(terms.once_per_ms) {
            request = request.once_per(period);
        }
        if let Some(longest) = time(terms.max_hold_ms) {
            request = request.max_hold(longest);
        }
        if terms.heartbeat {
            request = request.renewal(Renewal::OnHeartbeat);
        }
        let memory = self.memory.clone();
        Ok(Pending::new(async {
            let lease = request.acquire().await.map_err(errors::of_acquiring)?;
            if let Some(memory) = memory {
                memory.add_lease(lease.handle())?;
            }
            Ok(Lease::new(lease))
        }))
    }

    /// Gives `None`, or the holder's application, host, process id and token.
    fn holder(&self, name: String) -> PyResult<Pending> {
        let connected = self.get()?;
        // After a shutdown, a connection lasts only for the question.
        let is_shut_down = connected.is_shut_down.load(Ordering::Relaxed);
        let client = if is_shut_down { self.connect()? } else { connected.client.clone() };
        Ok(Pending::new(async move {
            let holder = client.holder(name).await.map_err(errors::of_asking)?;
            Ok(holder.map(|holder| {
                let who = holder.client.as_ref();
                let (application, host) = who.map(|who| (who.application.clone(), who.host.clone())).unzip();
                (
                    application,
                    host,
                    who.map(|who| who.process_id),
                    holder.fencing_token.map(|token| token.get()),
                )
            }))
        }))
    }

    fn metrics(&self) -> PyResult<String> {
        Ok(self.get()?.client.metrics().to_string())
    }

    fn is_ready(&self) -> PyResult<Pending> {
        let begun = Instant::now();
        let connected = self.get()?;
        Ok(Pending::new(async move {
            let Connected { client, is_probed, is_shut_down } = &*connected;
            if !is_probed.swap(true, Ordering::Relaxed) {
                // The metrics have the outcome.
                drop(client.connected(FIRST_PROBE_MAX.saturating_sub(begun.elapsed())).await);
            }
            let metrics = client.metrics();
            Ok(!is_shut_down.load(Ordering::Relaxed)
                && metrics.endpoints_voting() >= metrics.endpoints_needed())
        }))
    }

    fn shutdown(&self, drain_ms: u64) -> PyResult<Pending> {
        let (connected, has_connections) = (self.get()?, self.memory.is_none());
        connected.is_shut_down.store(true, Ordering::Relaxed);
        Ok(Pending::new(async move {
            let held = connected.client.shutdown(Duration::from_millis(drain_ms)).await;
            if has_connections {
                connected.client.disconnect();
            }
            Ok(held)
        }))
    }

    fn declare_new(&self, failovers: bool) -> PyResult<Pending> {
        let builder = self.builder()?;
        Ok(Pending::new(async move {
            let declared = if failovers {
                admin::declare_new_for_failovers(builder).await
            } else {
                admin::declare_new(builder).await
            };
            declared.map_err(errors::of_admin)
        }))
    }

    fn allow_failovers(&self) -> PyResult<Pending> {
        let builder = self.builder()?;
        Ok(Pending::new(async move {
            admin::set_failovers(&builder, true).await.map(drop).map_err(errors::of_admin)
        }))
    }
}
