//! The requests that wait for one endpoint, and the order in which they leave.
//!
//! Renewals go first, then the other requests of held leases, then acquisitions. So that nothing starves, every fourth
//! place goes to the oldest request that is no renewal. An acquisition therefore never overtakes an earlier release,
//! which may be for the same name.
//!
//! An owner's request can overtake its earlier one only if that is no longer wanted, and so is never sent: a vote for
//! an attempt that is decided, or a renewal of a lease that is being released. A validation changes no lock.

use std::collections::{BTreeMap, VecDeque};

use super::request::{Lane, QueuedRequest, ReplyTo};
use crate::engine::messages::LeaseId;
use crate::time::Moment;
use crate::wire::BATCH_LEN_MAX;
use crate::wire::operation::Action;

/// The most requests in each lane. Further ones are answered with "not sent".
const LANE_LEN_MAX: usize = 65_536;
/// The most releases to keep for an endpoint that is down.
const LATE_LEN_MAX: usize = 4_096;
/// One of this many places goes to the oldest request that is no renewal.
const SHARE: u64 = 4;

/// A request that will not be sent.
#[derive(Debug)]
pub(super) enum Displaced {
    /// Its lane is full.
    Full(QueuedRequest),
    /// A later request of its lease has its place.
    Replaced(QueuedRequest),
}

/// The queue for one endpoint.
#[derive(Debug, Default)]
pub(super) struct RequestQueue {
    /// Earliest deadline first. A retry has the same deadline, and so takes the place of the request that it repeats.
    renewals: BTreeMap<(Moment, ReplyTo), QueuedRequest>,
    holders: VecDeque<QueuedRequest>,
    acquisitions: VecDeque<QueuedRequest>,
    /// Releases for an endpoint that is down, or has refused them. It may recover before the locks expire.
    late: VecDeque<QueuedRequest>,
    /// When those may be sent.
    late_from: Moment,
    pushed: u64,
    popped: u64,
}

impl RequestQueue {
    /// Adds a new request.
    pub(super) fn push(&mut self, mut request: QueuedRequest) -> Option<Displaced> {
        let len = match request.lane {
            Lane::Renewal(_) => self.renewals.len(),
            Lane::Holder => self.holders.len(),
            Lane::Acquisition => self.acquisitions.len(),
        };
        if len >= LANE_LEN_MAX {
            return Some(Displaced::Full(request));
        }
        request.number = self.pushed;
        self.pushed += 1;
        self.put_back(request)
    }

    /// Puts a request that did not run back in its old place. Several batches may come back, the last one
    /// first.
    pub(super) fn put_back(&mut self, request: QueuedRequest) -> Option<Displaced> {
        let lane = match request.lane {
            Lane::Holder => &mut self.holders,
            Lane::Acquisition => &mut self.acquisitions,
            Lane::Renewal(deadline) => {
                let key = (deadline, request.reply_to);
                let is_repeated = self.renewals.get(&key).is_some_and(|other| other.number > request.number);
                let older = if is_repeated { Some(request) } else { self.renewals.insert(key, request) };
                return older.map(Displaced::Replaced);
            }
        };
        if lane.back().is_none_or(|last| last.number < request.number) {
            lane.push_back(request);
        } else {
            lane.insert(lane.partition_point(|other| other.number < request.number), request);
        }
        None
    }

    /// Keeps a release until the endpoint is back.
    pub(super) fn keep(&mut self, now: Moment, request: QueuedRequest) {
        if request.expires > now && self.late.len() < LATE_LEN_MAX {
            self.late.push_back(request);
        }
    }

    /// Lets other requests overtake the kept releases for a while, or an endpoint that refuses them would get nothing else.
    pub(super) const fn hold_kept_until(&mut self, at: Moment) {
        self.late_from = at;
    }

    /// The next request to send.
    pub(super) fn pop(&mut self, now: Moment) -> Option<QueuedRequest> {
        let is_shared = self.popped % SHARE == SHARE - 1;
        let request = if is_shared { None } else { self.pop_renewal(now) };
        let request = request.or_else(|| self.pop_other(now, is_shared)).or_else(|| self.pop_renewal(now))?;
        self.popped += 1;
        Some(request)
    }

    /// A kept release of the same name goes first, or the renewal would find the lock of that earlier owner.
    fn pop_renewal(&mut self, now: Moment) -> Option<QueuedRequest> {
        let first = self.renewals.first_entry()?;
        match self.late.iter().position(|release| release.operation.name == first.get().operation.name) {
            Some(index) if self.late_from <= now => self.late.remove(index),
            _ => Some(first.remove()),
        }
    }

    /// Releases that were kept during an outage come first, however old they are. A server that has hung runs the
    /// acquisition only when it resumes, so the lock's TTL begins then.
    fn pop_other(&mut self, now: Moment, by_age: bool) -> Option<QueuedRequest> {
        if self.late_from <= now && !self.late.is_empty() {
            return self.late.pop_front();
        }
        match (self.holders.front(), self.acquisitions.front()) {
            (Some(holder), Some(other)) if by_age && other.number < holder.number => {
                self.acquisitions.pop_front()
            }
            (Some(_), _) => self.holders.pop_front(),
            (None, _) => self.acquisitions.pop_front(),
        }
    }

    /// Removes these requests from every lane. Releases that are kept for later stay.
    pub(super) fn remove(&mut self, is_removed: impl Fn(&QueuedRequest) -> bool) -> Vec<QueuedRequest> {
        let renewals = std::mem::take(&mut self.renewals).into_values();
        let all = renewals.chain(self.holders.drain(..)).chain(self.acquisitions.drain(..));
        let (removed, others): (Vec<_>, Vec<_>) = all.partition(is_removed);
        others.into_iter().for_each(|request| _ = self.put_back(request));
        removed
    }

    /// The number of requests, without the releases that are kept for later.
    pub(super) fn len(&self) -> usize {
        self.renewals.len() + self.others_len()
    }

    /// How many of those are no renewals.
    pub(super) fn others_len(&self) -> usize {
        self.holders.len() + self.acquisitions.len()
    }

    /// From when there is anything to send, including the releases that are kept for later.
    pub(super) fn ready_at(&self) -> Option<Moment> {
        if self.len() > 0 { Some(Moment::default()) } else { self.late.front().map(|_| self.late_from) }
    }

    /// Whether a release is queued, other than one that is kept for later.
    pub(super) fn has_release(&self) -> bool {
        self.holders
            .iter()
            .chain(&self.acquisitions)
            .any(|request| request.operation.action == Action::Release)
    }

    /// Whether a renewal of this lease, which ends at `deadline`, is queued.
    pub(super) fn has_renewal(&self, lease: LeaseId, deadline: Moment) -> bool {
        self.renewals.contains_key(&(deadline, ReplyTo::Lease(lease)))
    }

    /// Whether less than a batch would go before a renewal with this deadline.
    pub(super) fn has_room(&self, deadline: Moment) -> bool {
        self.renewals.len() < BATCH_LEN_MAX
            || self.renewals.keys().nth(BATCH_LEN_MAX - 1).is_some_and(|&(other, _)| deadline < other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fence::{ClientId, OwnerId};
    use crate::name::LeaseName;
    use crate::wire::operation::{Operation, Round};

    const NOW: Moment = Moment::from_nanos(0);

    fn renewal(deadline_ms: u64) -> Lane {
        Lane::Renewal(NOW.plus_ms(deadline_ms))
    }

    /// A request of the owner with this number.
    fn request(owner: u64, lane: Lane) -> QueuedRequest {
        let name = LeaseName::new("job").expect("a name");
        QueuedRequest {
            reply_to: ReplyTo::Lease(LeaseId(owner)),
            lane,
            round: Round::default(),
            operation: Operation {
                name,
                owner: OwnerId::of(ClientId::new(1), owner),
                action: Action::Release,
            },
            timeout_ms: 500,
            expires: NOW.plus_ms(1_000),
            failed_sends: 0,
            is_repeated: false,
            number: 0,
        }
    }

    /// A queue with a request for each lane. Its owner is its index in the list.
    fn queue_of(lanes: impl IntoIterator<Item = Lane>) -> RequestQueue {
        let mut queue = RequestQueue::default();
        (0..).zip(lanes).for_each(|(owner, lane)| assert!(queue.push(request(owner, lane)).is_none()));
        queue
    }

    fn owners(queue: &mut RequestQueue) -> Vec<u64> {
        std::iter::from_fn(|| queue.pop(NOW)).map(|request| request.operation.owner.attempt()).collect()
    }

    #[test]
    fn renewals_go_by_deadline_then_holders_and_every_fourth_place_goes_by_age() {
        let mut lanes = vec![Lane::Acquisition; 3];
        lanes.extend([Lane::Holder, Lane::Holder, Lane::Holder]);
        lanes.extend([50, 40, 30, 20, 10].map(renewal));
        assert_eq!(owners(&mut queue_of(lanes)), [10, 9, 8, 0, 7, 6, 3, 1, 4, 5, 2]);
    }

    #[test]
    fn an_acquisition_never_overtakes_an_earlier_release() {
        let lanes = [vec![Lane::Holder; 8], vec![Lane::Acquisition]].concat();
        assert_eq!(owners(&mut queue_of(lanes)).last(), Some(&8));
    }

    #[test]
    fn a_renewal_overtakes_kept_releases_except_those_of_its_name() {
        let mut queue = queue_of([renewal(10)]);
        let mut other = request(1, Lane::Holder);
        other.operation.name = LeaseName::new("other").expect("a name");
        [other, request(2, Lane::Holder)].into_iter().for_each(|release| queue.keep(NOW, release));
        assert_eq!(owners(&mut queue), [2, 0, 1]);
    }

    #[test]
    fn a_retry_takes_the_place_of_the_request_that_it_repeats() {
        let mut queue = queue_of([10, 20].map(renewal));
        let sent = queue.pop(NOW).expect("the first");
        let retry = |number| QueuedRequest { round: Round(number), ..request(0, renewal(10)) };
        assert!(queue.push(retry(1)).is_none());
        assert!(matches!(queue.put_back(sent), Some(Displaced::Replaced(old)) if old.round == Round(0)));
        assert!(matches!(queue.push(retry(2)), Some(Displaced::Replaced(old)) if old.round == Round(1)));
        assert_eq!((queue.pop(NOW).map(|first| first.round), queue.len()), (Some(Round(2)), 1));
    }

    #[test]
    fn requests_that_did_not_run_return_to_their_places() {
        let mut queue = queue_of([Lane::Acquisition; 4]);
        let [first, second] = [(); 2].map(|()| queue.pop(NOW).expect("one of four"));
        assert!(queue.put_back(second).is_none() && queue.put_back(first).is_none());
        assert_eq!(owners(&mut queue), [0, 1, 2, 3]);
    }

    #[test]
    fn removing_covers_every_lane_and_keeps_the_order_of_the_rest() {
        let mut queue = queue_of([renewal(10), Lane::Holder, Lane::Acquisition].into_iter().cycle().take(9));
        assert_eq!(queue.remove(|request| (3..6).contains(&request.number)).len(), 3);
        assert_eq!(owners(&mut queue), [0, 6, 1, 2, 7, 8]);
    }

    #[test]
    fn acquisitions_cannot_fill_the_queue_for_a_holder() {
        let mut queue = queue_of(vec![Lane::Acquisition; LANE_LEN_MAX]);
        assert!(matches!(queue.push(request(0, Lane::Acquisition)), Some(Displaced::Full(_))));
        assert!(
            queue.push(request(0, Lane::Holder)).is_none() && queue.push(request(0, renewal(1))).is_none()
        );
    }

    #[test]
    fn a_full_batch_of_renewals_leaves_room_only_for_earlier_deadlines() {
        let queue = queue_of(vec![renewal(20); BATCH_LEN_MAX]);
        assert_eq!([19, 20].map(|ms| queue.has_room(NOW.plus_ms(ms))), [true, false]);
    }
}
