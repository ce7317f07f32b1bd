//! Reads.

use alloc::vec::Vec;

use palisade_types::limits::{DESCRIBE_WAITERS_MAX, TRANSITIONS_KEPT};
use palisade_types::{
    Class, Description, Epoch, HolderInfo, Key, LockRow, Revision, SessionId, SessionRow, Standing, Ticket,
    Transition, TransitionKind, WaiterInfo,
};

use crate::containers::slab::{NONE, Slot};
use crate::machine::{Machine, SessionView};
use crate::queries::page::page;
use crate::records::claims::State;
use crate::records::lookup::{Found, View};
use crate::records::packed::By;
use crate::records::past::When;

/// One of a key's last transitions.
pub(crate) struct Happened {
    pub(crate) revision: Revision,
    pub(crate) clock_ms: u64,
    /// The session's id within the shard.
    pub(crate) session: Revision,
    pub(crate) epoch: Epoch,
    pub(crate) kind: TransitionKind,
}

impl Machine {
    /// What the key is used for; `None` when it has no record.
    pub fn class(&self, key: &Key) -> Option<Class> {
        self.locks.view_of(key).map(|view| view.lock.class)
    }

    /// Whether somebody waits for a key.
    pub fn is_awaited(&self, key: &[u8]) -> bool {
        self.locks.find_slot(key).is_some_and(|slot| self.locks.records[slot].queue.len > 0)
    }

    /// Whether somebody waits for the key or the pool of an open claim.
    pub fn blocks_others(&self, session: SessionId, ticket: Ticket) -> bool {
        let claim = self.find_session(session).and_then(|slot| self.sessions.records[slot].open.find(ticket));
        claim.is_some_and(|claim| {
            let lock = &self.locks.records[self.claims.records[claim].lock];
            self.pool_of(&lock.key).map_or(lock, |(pool, _)| &self.locks.records[pool]).queue.len > 0
        })
    }

    /// The tickets of a live session's grants that have asked for quarantine.
    pub fn held_with_quarantine(&self, session: SessionId) -> impl Iterator<Item = Ticket> {
        let record = self.find_session(session).map(|slot| &self.sessions.records[slot]);
        let claims = record.into_iter().flat_map(|it| it.open.iter());
        claims.filter_map(|(ticket, claim)| {
            let claim = &self.claims.records[claim];
            (claim.state == State::Held && claim.guards_work()).then_some(ticket)
        })
    }

    /// All about a key; `clock_ms` is the [stamp](Machine::stamp) of the moment of asking.
    pub fn describe(&self, key: &Key, clock_ms: u64) -> Description {
        let Some(view) = self.locks.view_of(key) else {
            return Description {
                key: key.clone(),
                class: None,
                resource: None,
                epoch: self.locks.epoch_floor,
                holding: 0,
                holders: Vec::new(),
                value: None,
                waiting: 0,
                waiters: Vec::new(),
                transitions: Vec::new(),
            };
        };
        let (slot, lock) = (view.slot, &view.lock);
        let waiters = self.shown_waiters(slot).take(DESCRIBE_WAITERS_MAX).map(|claim| {
            let claim = &self.claims.records[claim];
            let session = &self.sessions.records[claim.session];
            WaiterInfo {
                session: self.id(session.opened),
                owner: session.owner.clone(),
                mode: claim.mode(),
                waited_ms: self.calendar.ago(clock_ms, claim.since.clock_ms),
            }
        });
        let transitions = self.transitions(&view).into_iter().map(|happened| Transition {
            revision: happened.revision,
            kind: happened.kind,
            session: self.id(happened.session),
            epoch: happened.epoch,
            ago_ms: self.calendar.ago(clock_ms, happened.clock_ms),
        });
        let (info, stand_in) = (|claim| self.claim_info(claim, clock_ms), self.stand_in(slot, clock_ms));
        Description {
            key: lock.key.clone(),
            class: Some(lock.class),
            resource: lock.resource.clone(),
            epoch: lock.epoch,
            holding: self.shown_holding(slot) + u32::from(stand_in.is_some()),
            holders: stand_in
                .into_iter()
                .chain(self.shown_holders(slot).map(info))
                .take(DESCRIBE_WAITERS_MAX)
                .collect(),
            value: self.leader_value(lock).cloned(),
            waiting: self.shown_waiting(slot),
            waiters: waiters.collect(),
            transitions: transitions.collect(),
        }
    }

    /// A page of records in the order of their keys, from behind `after`, of at most
    /// `PAGE_ROWS_MAX` rows; and whether more follow.
    #[cfg(any(test, feature = "sim"))]
    pub fn list_locks(&self, after: Option<&str>, rows: u32, clock_ms: u64) -> (Vec<LockRow>, bool) {
        self.list_locks_under("", after, rows, clock_ms)
    }

    /// The same for the keys with a prefix.
    pub fn list_locks_under(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
        clock_ms: u64,
    ) -> (Vec<LockRow>, bool) {
        page(self.locks.walk(By::Key, prefix, after), rows, |found| self.lock_row(found, clock_ms))
    }

    pub(crate) fn lock_row(&self, found: Found, clock_ms: u64) -> LockRow {
        let View { slot, lock, .. } = self.locks.view(found);
        let stand_in = self.stand_in(slot, clock_ms);
        LockRow {
            key: lock.key.clone(),
            class: lock.class,
            epoch: lock.epoch,
            holding: self.shown_holding(slot) + u32::from(stand_in.is_some()),
            holder: stand_in
                .or_else(|| self.shown_holders(slot).next().map(|claim| self.claim_info(claim, clock_ms))),
            waiting: self.shown_waiting(slot),
        }
    }

    /// A page of sessions in the order of their ids, from behind `after`, of at most `PAGE_ROWS_MAX`
    /// rows; and whether more follow. Those that live, and those with keys in quarantine.
    pub fn list_sessions(&self, after: Option<SessionId>, rows: u32) -> (Vec<SessionRow>, bool) {
        let after = match after {
            Some(after) if after.shard > self.shard => return (Vec::new(), false),
            Some(after) if after.shard == self.shard => after.opened,
            _ => Revision(0),
        };
        let mut live = self.sessions.after(after).peekable();
        let mut dead = self.sessions.quarantined_after(after).peekable();
        let both = core::iter::from_fn(|| match (live.peek(), dead.peek()) {
            (Some(a), Some(b)) if b.opened < a.opened => dead.next(),
            (None, _) => dead.next(),
            _ => live.next(),
        });
        page(both.map(|session| self.view(session)), rows, session_row)
    }

    /// The last transitions of a key, newest first.
    pub(crate) fn transitions(&self, view: &View<'_>) -> Vec<Happened> {
        let granted = |When { revision, clock_ms }, session, epoch| Happened {
            revision,
            clock_ms,
            session,
            epoch,
            kind: TransitionKind::Granted,
        };
        let mut all = Vec::new();
        for claim in self.newest_holders(view.slot).take(TRANSITIONS_KEPT) {
            let record = &self.claims.records[claim];
            let session = self.sessions.records[record.session].opened;
            all.push(granted(record.since, session, self.tenure_of(claim).0));
        }
        for tenure in view.history.iter() {
            let (session, epoch) = (tenure.session, tenure.epoch);
            let When { revision, clock_ms } = tenure.ended;
            all.push(Happened { revision, clock_ms, session, epoch, kind: tenure.how });
            all.push(granted(tenure.granted, session, epoch));
        }
        all.sort_unstable_by_key(|happened| core::cmp::Reverse((happened.revision, happened.epoch)));
        all.truncate(TRANSITIONS_KEPT);
        all
    }

    /// The claims that hold a key or have an offer of it, from the lowest epoch to the highest.
    pub(crate) fn holders_of(&self, slot: Slot) -> impl Iterator<Item = Slot> {
        let (alone, group) = self.alone_or_group(slot);
        alone.into_iter().chain(self.holders.iter(group).map(|hold| hold.claim))
    }

    pub(crate) fn newest_holders(&self, slot: Slot) -> impl Iterator<Item = Slot> {
        let (alone, group) = self.alone_or_group(slot);
        alone
            .into_iter()
            .chain(self.holders.newest_first(group).map(|hold| hold.claim))
            .filter(|claim| self.is_granted(*claim))
    }

    /// The claim that holds a key alone, or the group that shares it.
    fn alone_or_group(&self, slot: Slot) -> (Option<Slot>, Slot) {
        let Some(lock) = self.locks.records.get(slot) else { return (None, NONE) };
        match lock.holder {
            NONE => (None, NONE),
            holder if self.claims.records[holder].is_shared() => (None, lock.holder_group()),
            holder => (Some(holder), NONE),
        }
    }

    pub(crate) fn holding(&self, slot: Slot) -> u32 {
        match self.alone_or_group(slot) {
            (Some(_), _) => 1,
            (None, NONE) => 0,
            (None, group) => self.holders.group(group).len,
        }
    }

    /// The holders of a key, or those of a pool's places.
    pub(crate) fn shown_holders(&self, slot: Slot) -> impl Iterator<Item = Slot> {
        self.excluders(slot).filter(|claim| self.is_granted(*claim))
    }

    /// The same with the claims that have an offer. Members keep nobody out, so they are not among these.
    fn excluders(&self, slot: Slot) -> impl Iterator<Item = Slot> {
        self.holders_of(self.unless_shared(slot)).chain(self.pools.holders(slot))
    }

    fn unless_shared(&self, slot: Slot) -> Slot {
        if self.pools.shared.contains(&slot) { NONE } else { slot }
    }

    pub(crate) fn shown_holding(&self, slot: Slot) -> u32 {
        self.holding(self.unless_shared(slot)) + u32::from(self.pools.held(slot))
            - self.offered(slot).count() as u32
    }

    /// The claims that have an offer of a key or a pool, and then its queue.
    pub(crate) fn shown_waiters(&self, slot: Slot) -> impl Iterator<Item = Slot> {
        let queue = self.locks.records.get(slot).into_iter().flat_map(|lock| self.claims.iter(&lock.queue));
        self.offered(slot).chain(queue.map(|(claim, _)| claim))
    }

    pub(crate) fn shown_waiting(&self, slot: Slot) -> u32 {
        self.offered(slot).count() as u32 + self.locks.records.get(slot).map_or(0, |lock| lock.queue.len)
    }

    /// The claims for which a key, or a place of a pool, is only reserved.
    pub(crate) fn offered(&self, slot: Slot) -> impl Iterator<Item = Slot> {
        self.ungranted(self.offers.of_lock(slot))
    }

    pub(crate) fn ungranted(&self, claims: impl Iterator<Item = Slot>) -> impl Iterator<Item = Slot> {
        claims.filter(|claim| !self.is_granted(*claim))
    }

    pub(crate) fn is_granted(&self, claim: Slot) -> bool {
        self.claims.records[claim].is_granted()
    }

    /// The claim that keeps a new claim out, even if it has only an offer: the lowest epoch, or a pool's lowest place.
    pub(crate) fn holder_info(&self, lock: Slot, clock_ms: u64) -> Option<HolderInfo> {
        self.excluders(lock).next().map(|claim| self.claim_info(claim, clock_ms))
    }

    pub(crate) fn claim_info(&self, claim: Slot, clock_ms: u64) -> HolderInfo {
        let (epoch, _) = self.tenure_of(claim);
        let claim = &self.claims.records[claim];
        let session = &self.sessions.records[claim.session];
        HolderInfo {
            session: self.id(session.opened),
            owner: session.owner.clone(),
            incarnation: session.incarnation.clone(),
            epoch,
            mode: claim.mode(),
            held_ms: if claim.is_granted() { self.calendar.ago(clock_ms, claim.since.clock_ms) } else { 0 },
            standing: match claim.state {
                State::Ending => Standing::Ending,
                State::Quarantined => Standing::Quarantined,
                State::Held | State::Offered | State::Queued => Standing::Live,
            },
        }
    }
}

pub(crate) fn session_row(view: SessionView<'_>) -> SessionRow {
    SessionRow {
        session: view.session,
        owner: view.owner.cloned(),
        incarnation: view.incarnation.cloned(),
        ttl_ms: view.ttl_ms,
        held: view.held,
        waiting: view.waiting,
        quarantined: view.quarantined,
        values: view.values,
    }
}
