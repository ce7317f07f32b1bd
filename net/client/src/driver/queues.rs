//! Callers of one key queue inside the client. Only those that may get the key next are sent to the cluster, where each
//! counts against the session's limit on keys. The others are *parked* here.

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::RandomState;
use palisade_client_core::SessionHandle;
use palisade_types::{HolderInfo, Key, Mode, Name, Time};

use super::{Driver, Map};
use crate::errors::error::AcquireError;
use crate::state::caller::Caller;
use crate::state::claim::{End, Report, Reporter};
use crate::state::command::{ClaimSpec, time_of, wait_of};

/// With two claims in the cluster's queue, the key passes on without waiting for this client.
const SENT_EXCLUSIVE: u32 = 2;
/// A pool can grant several claims together.
const SENT_PLACES: u32 = 16;
/// That limit grows to this while no claim has to wait, so that a free key is not slowed down.
const SENT_PLACES_MAX: u32 = 256;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct QueueId {
    pub(super) session: SessionHandle,
    pub(super) key: Key,
    /// A slot that is over is answered even while another slot of the job runs, and a step passes other callers.
    slot: Option<Name>,
}

impl QueueId {
    pub(super) fn of(session: SessionHandle, spec: &ClaimSpec) -> QueueId {
        match spec {
            ClaimSpec::Acquire(it) | ClaimSpec::Place(it, _) | ClaimSpec::Member(it, ..) => {
                QueueId { session, key: it.key.clone(), slot: None }
            }
            ClaimSpec::Step(it, id) => QueueId { session, key: it.key.clone(), slot: Some(id.clone()) },
            ClaimSpec::Once(it) => QueueId { session, key: it.key.clone(), slot: Some(it.slot.clone()) },
        }
    }
}

#[derive(Default)]
struct Queue {
    /// The claims that the router has, and that are not granted yet.
    sent: u32,
    /// All claims that the router has.
    open: u32,
    /// How many claims in a row were granted without waiting.
    prompt_grants: u32,
    parked: BTreeSet<u64>,
    /// The position and the holder that the cluster has reported last.
    last_queued: Option<(u32, Box<HolderInfo>)>,
}

impl Queue {
    fn has_room_for(&self, spec: &ClaimSpec) -> bool {
        match spec {
            // Writers of other clients would overtake the readers that are kept back.
            ClaimSpec::Acquire(it) if it.mode == Mode::Shared => true,
            ClaimSpec::Place(..) => {
                self.sent < SENT_PLACES.saturating_add(self.prompt_grants).min(SENT_PLACES_MAX)
            }
            _ => self.sent < SENT_EXCLUSIVE,
        }
    }
}

struct Parked {
    queue: QueueId,
    spec: ClaimSpec,
    reporter: Reporter,
    deadline: Time,
}

#[derive(Default)]
pub(super) struct Queues {
    all: HashMap<QueueId, Queue, RandomState>,
    /// By a number that rises in the order of arrival.
    parked: Map<u64, Parked>,
    arrivals: u64,
    deadlines: BTreeSet<(Time, u64)>,
    /// Queues that may have room for a parked caller.
    ready: Vec<QueueId>,
}

impl Queues {
    pub(super) fn next_deadline(&self) -> Time {
        self.deadlines.first().map_or(Time::FAR, |(at, _)| *at)
    }

    /// Whether the other callers of its key allow a new claim to be sent.
    pub(super) fn is_next(&self, id: &QueueId, spec: &ClaimSpec) -> bool {
        self.all.get(id).is_none_or(|queue| queue.parked.is_empty() && queue.has_room_for(spec))
    }

    /// Counts a claim that is being sent.
    pub(super) fn enter(&mut self, id: &QueueId, waits: bool) {
        let queue = self.all.entry(id.clone()).or_default();
        queue.sent += u32::from(waits);
        queue.open += 1;
    }

    pub(super) fn park(&mut self, now: Time, id: QueueId, spec: ClaimSpec, reporter: Reporter) {
        let queue = self.all.entry(id.clone()).or_default();
        if queue.parked.is_empty() {
            self.ready.push(id.clone());
        }
        self.arrivals += 1;
        let (number, deadline) = (*reporter.parked.get_or_init(|| self.arrivals), now + time_of(spec.wait()));
        queue.parked.insert(number);
        if let Some((place, holder)) = &queue.last_queued {
            reporter.queue(place.saturating_add(queue.parked.len() as u32), holder.clone());
        }
        self.deadlines.insert((deadline, number));
        self.parked.insert(number, Parked { queue: id, spec, reporter, deadline });
    }

    pub(super) fn note_granted(&mut self, id: &QueueId, is_prompt: bool) {
        let Some(queue) = self.all.get_mut(id) else { return };
        queue.sent -= 1;
        if is_prompt {
            queue.prompt_grants = queue.prompt_grants.saturating_add(1);
            queue.last_queued = None;
        }
        if !queue.parked.is_empty() {
            self.ready.push(id.clone());
        }
    }

    /// A claim that was sent has ended.
    pub(super) fn leave(&mut self, id: &QueueId, was_waiting: bool) {
        let Some((id, mut queue)) = self.all.remove_entry(id) else { return };
        queue.sent -= u32::from(was_waiting);
        queue.open -= 1;
        if !queue.parked.is_empty() {
            self.ready.push(id.clone());
        }
        // Most keys have only one caller, so removing first saves a lookup or a clone.
        if queue.open > 0 || !queue.parked.is_empty() {
            self.all.insert(id, queue);
        }
    }

    /// The cluster has queued a claim. Parked callers that have not heard of a holder yet are told too.
    pub(super) fn note_queued(&mut self, id: &QueueId, place: u32, holder: &HolderInfo) {
        let Some(queue) = self.all.get_mut(id) else { return };
        (queue.prompt_grants, queue.last_queued) = (0, Some((place, Box::new(holder.clone()))));
        let newest_first =
            queue.parked.iter().enumerate().rev().map(|(at, number)| (at, &self.parked[number].reporter));
        for (at, reporter) in newest_first.take_while(|(_, reporter)| !reporter.was_queued()) {
            reporter.queue(place.saturating_add(at as u32 + 1), Box::new(holder.clone()));
        }
    }

    pub(super) fn parked_callers(&self, id: &QueueId) -> impl Iterator<Item = &Caller> {
        let numbers = self.all.get(id).into_iter().flat_map(|queue| &queue.parked);
        numbers.map(|number| &self.parked[number].reporter.caller)
    }

    /// Removes the caller, if it is parked.
    pub(super) fn withdraw(&mut self, report: &Report) {
        report.parked.get().and_then(|number| self.unpark(*number));
    }

    fn unpark(&mut self, number: u64) -> Option<Parked> {
        let parked = self.parked.remove(&number)?;
        self.deadlines.remove(&(parked.deadline, number));
        self.all.get_mut(&parked.queue)?.parked.remove(&number);
        self.ready.push(parked.queue.clone());
        Some(parked)
    }

    fn next_overdue(&mut self, now: Time) -> Option<Parked> {
        let &(_, number) = self.deadlines.first().filter(|(at, _)| *at <= now)?;
        self.unpark(number)
    }

    /// The next caller that the other callers of its key allow to be sent.
    fn next_to_send(&mut self) -> Option<Parked> {
        loop {
            let id = self.ready.pop()?;
            let Some(queue) = self.all.get_mut(&id) else { continue };
            match queue.parked.first() {
                Some(&first) if queue.has_room_for(&self.parked[&first].spec) => return self.unpark(first),
                None if queue.open == 0 => _ = self.all.remove(&id),
                _ => {}
            }
        }
    }
}

impl Driver {
    /// Ends the parked waits that have timed out, and sends those whose turn has come. Returns whether any was sent.
    pub(super) fn advance_queues(&mut self, now: Time) -> bool {
        while let Some(Parked { queue, reporter, .. }) = self.queues.next_overdue(now) {
            let ahead = self.queues.all.get(&queue).and_then(|queue| queue.last_queued.as_ref());
            // Any other caller asks the cluster once more, which a crowd that times out together must not do.
            let is_held = ahead.is_some_and(|(_, holder)| {
                self.router.leaders().any(|(shard, _)| shard == holder.session.shard)
            });
            reporter.end(if is_held {
                End::failed(AcquireError::TimedOut { holder: None })
            } else {
                End::Unanswered
            });
        }
        let mut has_sent = false;
        while let Some(Parked { queue, mut spec, reporter, deadline }) = self.queues.next_to_send() {
            if let Some(end) = self.refusal_by_close(queue.session, matches!(spec, ClaimSpec::Once(_))) {
                reporter.end(end);
                continue;
            }
            // Rounding up keeps it a claim that waits.
            spec.set_wait(wait_of(deadline.since(now) + std::time::Duration::from_millis(1)));
            self.send_claim(now, queue, spec, false, reporter);
            has_sent = true;
        }
        has_sent
    }
}
