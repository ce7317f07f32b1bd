//! One number for the whole replicated state: equal states, equal digests, whatever the seeds of the
//! hash maps and the places of the records.

use palisade_types::hash::Xxh3;
use palisade_types::{Cause, Class, ClusterVersion, Key, Name, OperatorAct, Revision, TransitionKind};

use crate::machine::Machine;
use crate::queries::describe::Happened;
use crate::records::claims::{List, State};
use crate::records::leaps::Leaps;
use crate::records::lookup::View;
use crate::records::packed::By;
use crate::records::session::Session;

use crate::containers::slab::Slot;
use crate::records::tickets::TICKET_MAX;
use crate::records::values::Value;
use crate::snapshot::{code, v3};

/// Four bits beside the number of the ticket.
const OUTCOME_BITS: u32 = 4;
const _: () = assert!(TICKET_MAX.0 << OUTCOME_BITS >> OUTCOME_BITS == TICKET_MAX.0);

/// Feeds fields to the hash, each with its length fixed or said.
struct Digest(Xxh3);

impl Digest {
    fn u64(&mut self, v: u64) {
        self.0.update(&v.to_le_bytes());
    }

    fn u128(&mut self, v: u128) {
        self.0.update(&v.to_le_bytes());
    }

    fn name(&mut self, v: Option<&Name>) {
        let text = v.map_or("", Name::as_str);
        self.u64(text.len() as u64);
        self.0.update(text.as_bytes());
    }

    fn bytes(&mut self, v: &[u8]) {
        self.u64(v.len() as u64);
        self.0.update(v);
    }

    fn cause(&mut self, v: Cause) {
        let (code, detail) = crate::snapshot::code::cause(v);
        self.u64(code.into());
        self.u64(detail);
    }

    fn act(&mut self, v: &OperatorAct) {
        let (code, number, key) = match v {
            OperatorAct::ReportDead { session } => (1, session.opened.0, None),
            OperatorAct::Evict { session } => (2, session.opened.0, None),
            OperatorAct::ForceRelease { key, epoch } => (3, epoch.0, Some(key)),
            OperatorAct::Retire { key, epoch } => (4, epoch.0, Some(key)),
            OperatorAct::Transfer { term, .. } => (5, term.0, None),
            OperatorAct::Restore { floor } => (6, floor.0, None),
            OperatorAct::AddMember { node, address, .. } => (7, u64::from(node.0), Some(address)),
            OperatorAct::ChangeVoters { come, .. } => (8, come.map_or(0, |node| u64::from(node.0)), None),
        };
        self.u64(code);
        self.u64(number);
        self.name(key);
        if let OperatorAct::Transfer { to, .. } = v {
            self.u64(to.map_or(0, |node| u64::from(node.0)));
        }
    }

    fn value(&mut self, key: &Key, v: &Value) {
        self.name(Some(key));
        self.u64(v.bytes.len() as u64);
        self.0.update(&v.bytes);
        self.u64(v.session.0);
        self.name(v.owner.as_ref());
        self.u64(v.created.0);
        self.u64(v.modified.0);
        self.u64(u64::from(v.ending.is_some()));
        if let Some(cause) = v.ending {
            self.cause(cause);
        }
        if let Some(registration) = v.registration {
            self.u64(registration.id.get());
            self.u64(registration.ticket.0);
        }
    }

    fn happened(&mut self, v: &Happened) {
        self.u64(v.revision.0);
        self.u64(v.clock_ms);
        self.u64(v.session.0);
        self.u64(v.epoch.0);
        match v.kind {
            TransitionKind::Granted => self.u64(1),
            TransitionKind::Released => self.u64(2),
            TransitionKind::SessionEnded(cause) => {
                self.u64(3);
                self.cause(cause);
            }
            TransitionKind::Forced => self.u64(4),
            TransitionKind::Downgraded => self.u64(5),
        }
    }
}

impl Machine {
    /// A hash of the whole replicated state. Takes time in proportion to it.
    pub fn digest(&self) -> u128 {
        let mut d = Digest(Xxh3::new());
        d.u64(self.applied.0);
        d.u64(u64::from(self.version.0));
        d.u64(self.locks.epoch_floor.0);
        d.u64(self.state_bytes());
        if self.version >= ClusterVersion::LEAPS {
            let Leaps { offset, floor, revision_lead, epoch_lead, birth, shown } = self.leaps;
            let [birth, shown] = [birth, shown].map(|it| it.map_or(u64::MAX, |it| it.0));
            [offset, floor.0, revision_lead, epoch_lead, birth, shown].into_iter().for_each(|n| d.u64(n));
            d.u64(self.ttl_max_set_ms.unwrap_or(0).into());
        }
        if let Some((at, members)) = &self.members {
            d.u64(at.0);
            d.bytes(&members.to_bytes());
        }
        d.u64(self.sessions.live() as u64);
        for session in self.sessions.after(Revision(0)) {
            self.digest_session(&mut d, session);
        }
        d.u64(self.locks.len() as u64);
        for found in self.locks.walk(By::Key, "", None) {
            self.digest_lock(&mut d, &self.locks.view(found));
        }
        d.u64(u64::from(self.locks.idle_len()));
        for lock in self.locks.idle() {
            d.name(Some(&lock.key));
        }
        for list in [&self.wanted, &self.unwanted] {
            self.digest_list(&mut d, list);
        }
        d.u64(self.due.len() as u64);
        for &slot in &self.due {
            d.name(Some(&self.locks.records[slot].key));
        }
        for session in self.sessions.quarantined_after(Revision(0)) {
            d.u64(session.opened.0);
        }
        d.u64(self.values.len() as u64);
        for (key, value) in self.values.iter() {
            d.value(key, value);
        }
        for key in self.values.ending() {
            d.name(Some(key));
        }
        d.u64(self.resources.last());
        d.u64(self.resources.len() as u64);
        for (number, resource, key) in self.resources.iter() {
            d.u64(number);
            d.name(Some(resource));
            d.name(Some(key));
        }
        if self.calls_roll() {
            self.digest_roll(&mut d);
        }
        self.digest_notes_and_jobs(&mut d);
        if self.access().is_some() {
            d.bytes(&self.access_record().in_force);
        }
        self.digest_limits_and_lost(&mut d);
        for ended in self.ended.iter() {
            d.u64(ended.opened.0);
            d.u128(ended.token.0);
            d.cause(ended.cause);
            if ended.frees_token {
                d.u64(1);
            }
        }
        if self.version >= ClusterVersion::REPEATS {
            d.u64(self.seen_ttl_ms.into());
            self.digest_writes(&mut d);
            self.digest_service(&mut d);
        }
        for (key, record) in self.expectations.by_key.iter() {
            let mut bytes = alloc::vec::Vec::new();
            record.encode(&mut palisade_types::Writer(&mut bytes));
            d.name(Some(key));
            d.bytes(&bytes);
        }
        for (key, record) in self.reservations.by_key.iter() {
            let mut bytes = alloc::vec::Vec::new();
            record.encode(&mut palisade_types::Writer(&mut bytes));
            d.name(Some(key));
            d.bytes(&bytes);
        }
        for (revision, change) in self.changes.iter() {
            [revision.0, change.clock_ms, change.setting as u64].into_iter().for_each(|n| d.u64(n));
            [&change.by, &change.detail].into_iter().for_each(|name| d.name(Some(name)));
        }
        for record in self.acts.iter() {
            d.u64(record.revision.0);
            d.u64(record.clock_ms);
            d.name(Some(&record.by));
            d.name(Some(&record.reason));
            d.act(&record.act);
        }
        d.0.digest128()
    }

    /// Adds nothing while there are no notes, jobs, pools or dates, so states of earlier versions keep their digests.
    fn digest_notes_and_jobs(&self, d: &mut Digest) {
        for (key, note) in self.notes.by_key.iter() {
            d.name(Some(key));
            d.u64(note.epoch.0);
            d.bytes(&note.value);
        }
        for ((key, epoch), run) in self.jobs.runs.iter() {
            [Some(key), Some(&run.slot), run.owner.as_ref()].into_iter().for_each(|name| d.name(name));
            [epoch.0, run.state.number().into(), run.tries.into(), run.clock_ms]
                .into_iter()
                .chain((run.stops > 0).then_some(run.stops.into()))
                .chain(run.first.into_iter().flat_map(|(epoch, clock_ms)| [epoch.0, clock_ms]))
                .for_each(|n| d.u64(n));
        }
        for ((key, hash), span) in self.jobs.forgotten.0.iter() {
            d.name(Some(key));
            d.u64(*hash);
            d.name(span.as_ref().and_then(|it| it.first.as_ref()));
            d.name(span.as_ref().map(|it| &it.last));
        }
        for (key, size) in self.pools.sizes.iter() {
            d.name(Some(key));
            d.u64(size.now.get().into());
            size.least.into_iter().for_each(|least| d.u64(least.get().into()));
        }
        if self.calendar.first != 0 {
            d.u64(self.calendar.first);
            d.u64(self.calendar.offset);
        }
    }

    /// The same while the limits are those of the charter, and no claim is lost.
    fn digest_limits_and_lost(&self, d: &mut Digest) {
        if self.limits_past.changed > Revision(0) {
            d.u64(self.limits_past.changed.0);
            d.bytes(&self.limits_record().values);
        }
        for (session, tickets) in self.lost.iter() {
            d.u64(session.0);
            d.u64(tickets.len() as u64);
            tickets.iter().for_each(|ticket| d.u64(ticket.0));
        }
    }

    fn digest_writes(&self, d: &mut Digest) {
        d.u64(self.lasting_keys_max);
        for (session, receipts) in self.receipts.iter() {
            [session.0, receipts.forgotten, receipts.kept.len() as u64].into_iter().for_each(|n| d.u64(n));
            receipts
                .kept
                .iter()
                .flat_map(|it| [it.ticket.0, it.revision.0, it.digest])
                .for_each(|n| d.u64(n));
        }
    }

    fn digest_service(&self, d: &mut Digest) {
        d.u64(self.service.returned.0);
        self.service.acts.values().for_each(|act| d.u64(act.in_service.into()));
        let acts = self.service.acts.values().map(|act| (&act.target, &act.order));
        for ((key, place), mark) in self.service.marks.iter().chain(acts) {
            [key, &mark.by, &mark.reason].into_iter().for_each(|name| d.name(Some(name)));
            [place.map_or(u64::MAX, u64::from), mark.revision.0, mark.clock_ms]
                .into_iter()
                .for_each(|n| d.u64(n));
        }
    }

    fn digest_roll(&self, d: &mut Digest) {
        let (all, len) = self.roll.all_and_len();
        d.u64(all.0);
        d.u64(self.leaderships().len() as u64);
        for leadership in self.leaderships() {
            d.u64(leadership.began.0);
            d.u64(leadership.ago_ms);
        }
        d.u64(len as u64);
        for (session, heard) in self.roll.listed() {
            d.u64(session.0);
            d.u64(heard.0);
        }
    }

    fn digest_session(&self, d: &mut Digest, session: &Session) {
        d.u64(session.opened.0);
        d.u128(session.token.0);
        d.u64(u64::from(session.ttl_ms()));
        d.name(session.owner.as_ref());
        d.name(session.incarnation.as_ref());
        if let Some(caller) = self.owner_of(self.id(session.opened)) {
            d.bytes(&v3::bytes_of(caller));
        }
        let (low, ranges) = session.tickets.ranges();
        d.u64(low);
        d.u64(ranges.len() as u64);
        for &(first, last) in ranges {
            d.u64(first);
            d.u64(last);
        }
        d.u64(session.tickets.outcomes().count() as u64);
        for (ticket, outcome) in session.tickets.outcomes() {
            d.u64(ticket << OUTCOME_BITS | u64::from(code::outcome(outcome)));
        }
        session.tickets.digests().into_iter().for_each(|digest| d.u64(digest.into()));
    }

    fn digest_lock(&self, d: &mut Digest, view: &View<'_>) {
        let (slot, lock) = (view.slot, &view.lock);
        d.name(Some(&lock.key));
        d.u64(lock.epoch.0);
        d.u64(match lock.class {
            Class::Fenced => 1,
            Class::Advisory => 2,
            Class::Election => 3,
        });
        d.name(lock.resource.as_ref());
        if self.has_budgets() {
            d.bytes(&[lock.rank as u8, lock.is_registered().into()]);
        }
        let transitions = self.transitions(view);
        d.u64(transitions.len() as u64);
        for happened in &transitions {
            d.happened(happened);
        }
        d.u64(self.holders_of(slot).count() as u64);
        for claim in self.holders_of(slot) {
            let (epoch, barrier) = self.tenure_of(claim);
            d.u64(epoch.0);
            d.u64(barrier.0);
            let record = &self.claims.records[claim];
            d.u64(if record.is_shared() { self.holders.hold(record.shared_hold()).was.0 } else { 0 });
            self.digest_claim(d, claim);
        }
        self.digest_list(d, &lock.queue);
    }

    fn digest_list(&self, d: &mut Digest, list: &List) {
        d.u64(u64::from(list.len));
        for (slot, _) in self.claims.iter(list) {
            self.digest_claim(d, slot);
        }
    }

    fn digest_claim(&self, d: &mut Digest, slot: Slot) {
        let claim = &self.claims.records[slot];
        let session = &self.sessions.records[claim.session];
        d.u64(session.opened.0);
        d.name(session.owner.as_ref());
        d.u64(claim.ticket.0);
        d.u64(claim.since.clock_ms);
        if let Some(holding) = self.claims.explained.get(&slot) {
            d.u64(holding.ids().len() as u64);
            holding.ids().iter().for_each(|grant| d.u64(grant.0));
        }
        d.u64(u64::from(claim.flags));
        d.u64(match claim.state {
            State::Queued => 0,
            State::Held => 1,
            State::Ending => 2,
            State::Quarantined => 3,
            State::Offered => 4,
        });
        d.name(claim.resource.as_ref());
        if let Some((campaign, value)) = self.candidates.said(slot) {
            d.bytes(campaign);
            d.bytes(value);
        }
        if let Some(bid) = self.jobs.bids.get(&slot) {
            d.name(Some(&bid.slot));
            d.u64(bid.tries.into());
            d.u64(bid.asked.0);
        }
        if let Some(cause) = session.ended() {
            d.cause(cause);
        }
    }
}
