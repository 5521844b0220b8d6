//! Leads each name to the set that grants it: the URL's set, unless that is a
//! [directory](leasehold_proto::membership::directory).
//!
//! The engines and [`Sets`] keep the rules, so a caller with an outdated route is only sent back.

use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use leasehold_proto::advice::Action;
use leasehold_proto::engine::{Command, DirectoryEvent, Permit};
use leasehold_proto::membership::directory::{SetList, set_of};
use leasehold_proto::{LeaseName, Moment, Sets};

use crate::endpoint::AdminEndpoint;
use crate::error::EndpointReasons;
use crate::runtime::common::Common;
use crate::runtime::inbox::{Inbox, Input};
use crate::runtime::metrics::Metrics;
use crate::runtime::set::Set;
use crate::status::EndpointState;
use crate::system::sync::lock;

/// How often to look whether all listed sets vote. The list itself may change meanwhile.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// The sets of one client.
pub(crate) struct Router {
    /// The URL's set.
    pub(crate) root: Arc<Set>,
    listed: Mutex<Listed>,
    pub(crate) common: Arc<Common>,
}

#[derive(Default)]
struct Listed {
    list: Option<Arc<SetList>>,
    /// All are connected from the start: metrics must show each, and only a client lets a restarted member vote again.
    sets: Vec<Arc<Set>>,
    permit_until: Moment,
    /// Sets of earlier lists, whose holders may still be cleaning up.
    retired: Vec<Weak<Set>>,
}

impl Router {
    /// Starts the driver of the URL's set.
    pub(crate) fn start(
        common: Arc<Common>,
        endpoints: Vec<Arc<dyn AdminEndpoint>>,
    ) -> io::Result<Arc<Self>> {
        let (root, mut driver) = Set::new(&common, endpoints, None)?;
        let router = Arc::new(Self { root, listed: Mutex::default(), common });
        driver.on_directory = Box::new(follow(Arc::downgrade(&router)));
        router.common.tasks.spawn(driver);
        Ok(router)
    }

    /// Reads the listed sets. A fork has none, because a thread of its parent may have held the mutex.
    fn read<T: Default>(&self, read: impl FnOnce(&Listed) -> T) -> T {
        if self.common.is_forked() { T::default() } else { read(&lock(&self.listed)) }
    }

    /// The set that grants a name, as far as the client knows.
    pub(crate) fn route(&self, name: &LeaseName) -> Arc<Set> {
        self.read(|listed| set_of(name, &listed.sets).cloned()).unwrap_or_else(|| Arc::clone(&self.root))
    }

    pub(crate) fn listed(&self) -> Vec<Arc<Set>> {
        self.read(|listed| listed.sets.clone())
    }

    /// The URL's set, followed by those that it lists.
    pub(crate) fn sets(&self) -> Vec<Arc<Set>> {
        [vec![Arc::clone(&self.root)], self.listed()].concat()
    }

    /// Closes every set that may have leases in this way, and returns them.
    pub(crate) fn close(&self, close: fn(&Set)) -> Vec<Arc<Set>> {
        // First, so that a later list starts no sets.
        self.common.close();
        close(&self.root);
        let mut sets: Vec<_> = self.read(|listed| {
            listed.retired.iter().filter_map(Weak::upgrade).chain(listed.sets.iter().cloned()).collect()
        });
        sets.iter().for_each(|set| close(set));
        sets.push(Arc::clone(&self.root));
        sets
    }

    /// The endpoints of all sets that are in certain states, with their states as reasons.
    pub(crate) fn endpoints_where(&self, is_listed: impl Fn(&EndpointState) -> bool) -> EndpointReasons {
        EndpointReasons(self.sets().iter().flat_map(|set| set.endpoints_where(&is_listed).0).collect())
    }

    /// Those of the directory and the sets of these names in which no majority votes.
    pub(crate) fn sets_in_trouble(&self, names: &[LeaseName]) -> Vec<Arc<Set>> {
        let routes: Vec<_> =
            names.iter().map(|name| self.route(name)).chain([Arc::clone(&self.root)]).collect();
        let mut sets = self.sets();
        sets.retain(|set| !set.has_ready_majority() && routes.iter().any(|route| Arc::ptr_eq(route, set)));
        sets
    }

    /// Waits until the state of each listed set is known. One that is down gets no request, which a shutdown would wait for.
    pub(crate) async fn listed_sets_connect(&self) {
        let connect = async |set: &Arc<Set>| {
            set.ask(Input::WhenConnected).await == Some(true) && set.has_voting_majority().await
        };
        join_all(self.listed().iter().map(connect)).await;
    }

    /// Asks whether a majority votes in each listed set. That needs a permit too.
    pub(crate) async fn listed_sets_vote(&self) -> bool {
        !join_all(self.listed().iter().map(|set| set.has_voting_majority())).await.contains(&false)
    }

    /// Waits until every endpoint of every set votes.
    pub(crate) async fn all_vote(&self) {
        self.root.all_vote().await;
        while self.lacks_permit()
            || !self.endpoints_where(|state| *state != EndpointState::Ready).0.is_empty()
        {
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    fn lacks_permit(&self) -> bool {
        self.read(|listed| !listed.sets.is_empty() && listed.permit_until <= self.common.now())
    }

    pub(crate) fn metrics(&self) -> Metrics {
        let (sets, lacks_permit) = (self.sets(), self.lacks_permit());
        Metrics {
            counters: Arc::clone(&self.common.counters),
            sharing: sets.iter().map(|set| set.sharing()).sum(),
            sets: sets.iter().map(|set| set.view(lacks_permit)).collect(),
        }
    }

    /// Starts the sets of a new list, and returns their drivers' queues. Those of the old one end with their last handles.
    fn replace(&self, list: Option<&SetList>) -> Vec<Arc<Inbox>> {
        let start = |endpoints| {
            // Only a process's first client can fail here, for lack of a thread.
            let (set, driver) = Set::new(&self.common, endpoints, list).ok()?;
            // The directory must run for as long as this set has leases.
            let directory = Arc::clone(&self.root);
            self.common.tasks.spawn(driver.map(|()| drop(directory)));
            Some(set)
        };
        let mut listed = lock(&self.listed);
        let list = list.filter(|_| !self.common.is_closed());
        let endpoints = list.into_iter().flat_map(|list| self.root.first_endpoint().connect_listed(list));
        let sets = endpoints.map(start).collect::<Option<_>>().unwrap_or_default();
        let old = std::mem::replace(&mut listed.sets, sets);
        listed.retired.retain(|set| set.strong_count() > 0);
        listed.retired.extend(old.iter().map(Arc::downgrade));
        listed.sets.iter().map(|set| Arc::clone(&set.inbox)).collect()
    }

    /// Keeps what metrics show of the directory, and logs a new list.
    fn report(&self, event: DirectoryEvent) {
        match event {
            DirectoryEvent::Permit(Permit::Until(until)) => lock(&self.listed).permit_until = until,
            DirectoryEvent::Permit(_) => {}
            DirectoryEvent::List(list) => {
                let old = std::mem::replace(&mut lock(&self.listed).list, list.clone());
                if let Some(list) = list {
                    tracing::info!(sets = list.sets().len(), "names are spread over several sets");
                } else if let Some(old) = old {
                    let spread = Action::Spread { sets: old.sets().len(), ttl_ms: old.ttl_ms() };
                    tracing::warn!(
                        "one set grants all names again; to spread them as before, {}",
                        self.common.config.reader.word(&spread.into())
                    );
                }
            }
        }
    }
}

/// Drives [`Sets`] in the directory's driver. That outlasts the router, because a lease may outlast its client.
fn follow(router: Weak<Router>) -> impl FnMut(DirectoryEvent) {
    let mut sets = Sets::default();
    move |event| {
        let router = router.upgrade();
        let start =
            |list: Option<&SetList>| router.as_ref().map(|router| router.replace(list)).unwrap_or_default();
        for (inbox, permit) in sets.handle(&event, start) {
            // A driver that has ended needs no permit.
            let _ = inbox.push(Input::Command(Command::Permit(permit)));
        }
        if let Some(router) = router {
            router.report(event);
        }
    }
}
