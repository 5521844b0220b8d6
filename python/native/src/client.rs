//! A client that connects at its first use in each process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::internal::admin::{self, AdminError};
use leasehold::internal::{Candidate, for_python, metrics_of_this_process, settings, spare_runtime};
use leasehold::{ClientBuilder, LeaseHandle, OnUnknown, Renewal, Settings};
use pyo3::prelude::*;

use crate::access::Access;
use crate::blocks::{Blocks, Stop, Thread};
use crate::errors::{self, wrong_setting};
use crate::hold::Hold;
use crate::leader::Leader;
use crate::lease::Lease;
use crate::log;
use crate::memory::Memory;
use crate::pending::Pending;
use crate::process::{Local, lock};

/// How long the first `is_ready` waits for connections. With a late timer, the call still takes at most 0.25 s.
const FIRST_PROBE_MAX: Duration = Duration::from_millis(240);

#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Client {
    settings: Settings,
    /// These servers replace those of the settings.
    memory: Option<Memory>,
    /// What `fresh_namespace` appends to the namespace.
    suffix: Option<String>,
    access: Arc<Access>,
    connected: Mutex<Local<Arc<Connected>>>,
}

/// The client of one process.
pub(crate) struct Connected {
    client: leasehold::Client,
    memory: Option<Memory>,
    blocks: Blocks,
    is_probed: AtomicBool,
    is_shut_down: AtomicBool,
}

impl Connected {
    /// Whether a shutdown has told the blocks to stop.
    pub(crate) fn is_stopped(&self) -> bool {
        self.blocks.is_stopped()
    }

    /// Makes a new lease known to a shutdown, and to the servers in memory.
    pub(crate) fn add_lease(&self, thread: Thread, lease: LeaseHandle) -> PyResult<Stop> {
        if let Some(memory) = &self.memory {
            memory.add_lease(lease.clone())?;
        }
        Ok(self.blocks.add(thread, lease))
    }
}

/// What a block asks for. Times are in milliseconds.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Terms {
    name: String,
    more_names: Vec<String>,
    ttl_ms: Option<u64>,
    wait_ms: Option<u64>,
    holders: u16,
    min_interval_ms: Option<u64>,
    skips_unknown: bool,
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
            return memory.serve(for_python(settings.builder().map_err(wrong_setting)?));
        }
        let builder = match self.settings.endpoints.as_slice() {
            [] => ClientBuilder::from_env().and_then(|builder| self.settings.apply_to(builder)),
            _ => self.settings.builder(),
        };
        let builder = for_python(builder.map_err(errors::of_settings)?);
        let Some(suffix) = &self.suffix else { return Ok(builder) };
        let namespace = settings::space(&builder).map_err(errors::of_settings)?.namespace;
        Ok(builder.namespace(namespace + suffix))
    }

    fn connect(&self) -> PyResult<leasehold::Client> {
        let timers = spare_runtime()?;
        let _runtime = timers.enter();
        self.builder()?.connect_lazy().map_err(errors::of_connecting)
    }

    /// Runs an operator's command, over connections of its own.
    fn administer<F>(&self, command: impl FnOnce(ClientBuilder) -> F) -> PyResult<Pending>
    where
        F: Future<Output = Result<(), AdminError>> + Send + 'static,
    {
        let (builder, access) = (self.builder()?, Arc::clone(&self.access));
        let command = command(builder.clone());
        Ok(Pending::new(async move {
            if let Err(error) = command.await {
                return Err(errors::of_admin(error, &builder).await);
            }
            access.note_success();
            Ok(())
        }))
    }

    fn get(&self) -> PyResult<Arc<Connected>> {
        lock(&self.connected).get_or_make(|| {
            let client = self.connect()?;
            if let Some(memory) = &self.memory {
                memory.add_client(&client)?;
            }
            Ok(Arc::new(Connected {
                client,
                memory: self.memory.clone(),
                blocks: Blocks::default(),
                is_probed: false.into(),
                is_shut_down: false.into(),
            }))
        })
    }
}

#[pymethods]
impl Client {
    /// `settings` is JSON. Without endpoints, the environment has the rest. This reads no file or variable.
    #[new]
    #[pyo3(signature = (settings, memory = None, suffix = None))]
    fn new(settings: &str, memory: Option<Memory>, suffix: Option<String>) -> PyResult<Self> {
        let settings: Settings = serde_json::from_str(settings).map_err(wrong_setting)?;
        leasehold::Client::builder()
            .endpoints(&settings.endpoints)
            .check_endpoints()
            .map_err(wrong_setting)?;
        Ok(Self { settings, memory, suffix, access: Arc::default(), connected: Mutex::new(Local::EMPTY) })
    }

    /// The client's first use reports what goes wrong here.
    fn prepare_fork(&self) {
        drop(self.builder().map(|builder| builder.prepare_fork()));
    }

    /// `hold` owns the lease from its grant on.
    fn acquire(&self, terms: Terms, thread: Thread, hold: &Hold) -> PyResult<Pending> {
        let time = |ms: Option<u64>| ms.map(Duration::from_millis);
        let (connected, access) = (self.get()?, Arc::clone(&self.access));
        let request = connected.client.lease(terms.name).holders(terms.holders);
        let mut request = terms.more_names.into_iter().fold(request, |request, name| request.and(name));
        if let Some(ttl) = time(terms.ttl_ms) {
            request = request.ttl(ttl);
        }
        if let Some(wait) = time(terms.wait_ms) {
            request = request.wait(wait);
        }
        if let Some(interval) = time(terms.min_interval_ms) {
            request = request.min_interval(interval);
        }
        request = request.on_unknown(if terms.skips_unknown { OnUnknown::Skip } else { OnUnknown::Run });
        if let Some(longest) = time(terms.max_hold_ms) {
            request = request.max_hold(longest);
        }
        if terms.heartbeat {
            request = request.renewal(Renewal::OnHeartbeat);
        }
        let hold = hold.clone();
        Ok(Pending::new(async move {
            let lease = access.acquire(&connected.client, request).await?;
            // A job whose block never begins was cancelled. The end of the block sets the real status.
            lease.mark_failed();
            let (handle, stop) = (lease.handle(), connected.add_lease(thread, lease.handle())?);
            hold.keep(lease)?;
            Ok(Lease::new(handle, stop))
        }))
    }

    fn lead(
        &self,
        name: &str,
        ttl_ms: Option<u64>,
        pause_ms: u64,
        step_timeout_ms: Option<u64>,
    ) -> PyResult<Leader> {
        let connected = self.get()?;
        let mut election = connected.client.elect(name);
        if let Some(ttl_ms) = ttl_ms {
            election = election.ttl(Duration::from_millis(ttl_ms));
        }
        let (pause, step_timeout) =
            (Duration::from_millis(pause_ms), step_timeout_ms.map(Duration::from_millis));
        let (candidate, candidacy) =
            Candidate::new(election, pause, step_timeout).map_err(errors::of_acquiring)?;
        Ok(Leader::new(connected, candidate, candidacy))
    }

    /// Gives `None`, or the holder's application, host, process id and token.
    fn holder(&self, name: String) -> PyResult<Pending> {
        let (connected, access) = (self.get()?, Arc::clone(&self.access));
        // After a shutdown, a connection lasts only for the question.
        let is_shut_down = connected.is_shut_down.load(Ordering::Relaxed);
        let client = if is_shut_down { self.connect()? } else { connected.client.clone() };
        Ok(Pending::new(async move {
            let (holder, is_denied) = (client.holder(name).await, access.check(&client));
            let holder = holder.map_err(|error| errors::of_asking(error, is_denied))?;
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
        Ok(metrics_of_this_process(&self.get()?.client))
    }

    fn is_ready(&self) -> PyResult<Pending> {
        let begun = Instant::now();
        let (connected, access) = (self.get()?, Arc::clone(&self.access));
        Ok(Pending::new(async move {
            let Connected { client, is_probed, is_shut_down, .. } = &*connected;
            if !is_probed.swap(true, Ordering::Relaxed) {
                // The metrics have the outcome.
                drop(client.connected(FIRST_PROBE_MAX.saturating_sub(begun.elapsed())).await);
            }
            access.check(client);
            Ok(!is_shut_down.load(Ordering::Relaxed) && client.is_ready())
        }))
    }

    fn wait_until_ready(&self, within_ms: u64) -> PyResult<Pending> {
        let (connected, access) = (self.get()?, Arc::clone(&self.access));
        let within = Duration::from_millis(within_ms);
        Ok(Pending::new(async move { access.wait_until_ready(&connected.client, within).await }))
    }

    fn shutdown(&self, drain_ms: u64, thread: Thread) -> PyResult<Pending> {
        let (connected, has_connections) = (self.get()?, self.memory.is_none());
        connected.is_shut_down.store(true, Ordering::Relaxed);
        Ok(Pending::new(async move {
            let disconnect = move |client: &leasehold::Client| {
                if has_connections {
                    client.disconnect();
                }
            };
            let (client, drain) = (connected.client.clone(), Duration::from_millis(drain_ms));
            Ok(connected.blocks.shut_down(client, thread, drain, disconnect).await)
        }))
    }

    fn declare_new(&self, failovers: bool) -> PyResult<Pending> {
        self.administer(async move |builder| {
            admin::declare_new(if failovers { builder.failovers(true) } else { builder }).await
        })
    }

    /// Declares a fresh namespace new, unless another client or a fork has done so.
    fn declare_fresh(&self) -> PyResult<Pending> {
        self.administer(async |builder| match admin::declare_new(builder).await {
            Err(AdminError::NotNew { .. }) => Ok(()),
            outcome => outcome,
        })
    }

    fn allow_failovers(&self) -> PyResult<Pending> {
        self.administer(async |builder| {
            admin::Operator::LOG.set_failovers(&builder, true).await.map(drop).map_err(admin::Failure::logged)
        })
    }
}
