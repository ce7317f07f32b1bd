//! Whole sessions. A session has one token, and a part in each shard that it has used. To its holder it is one thing:
//!
//! - S1: its deadline is the earliest of its parts'.
//! - S2: a new part sends no claim until its deadline has reached the session's, which therefore never falls.
//! - S3: a part that ends, or passes its deadline, ends the session.
//! - S4: the other parts are then forgotten, and expire. A close would free keys under which work is still being stopped.
//!
//! A part that holds and awaits nothing is given up before its deadline if its shard does not renew it. So the rules hold for
//! every part that exists, and that shard cannot end the session.

use ::core::time::Duration;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use palisade_types::limits::is_for_cleanup;
use palisade_types::{Cause, Mutant, Refusal, SessionToken, ShardId, Time, shard_of};

use super::claims::{Claim, Claims};
use super::leftovers::Leftovers;
use super::outbox::{Item, Outbox, PartId, Subject, Table};
use super::part::{Change, Joining, Part};
use super::parts::Parts;
use super::writes::{Write, Writes};
use crate::api::{ClaimId, ClaimResult, Event, Home, LostReason, SessionHandle, SessionSpec, WriteId};
use crate::channel::{ConnectionId, Peer};

/// A part lags when the TTL divided by this is left to its deadline. Its renewal is then about a third of the TTL late.
const LAGS_AT: u32 = 4;
/// A part that lags is looked at so often in a TTL, because it may fall out of use.
const REVIEWS: u32 = 64;

#[derive(Debug)]
struct Session {
    spec: SessionSpec,
    token: SessionToken,
    /// The shard of its first part, or that of another part once the first is given up.
    home: ShardId,
    /// How many parts were given up in each shard. A token opens only one session there.
    spent: BTreeMap<ShardId, u128>,
    /// The deadline that the application was last told. `None` until the session is open.
    deadline: Option<Time>,
    is_closing: bool,
    /// How long its home may take to answer.
    open_timeout: Duration,
    review_at: Time,
}

/// All sessions, with all that is done in them.
#[derive(Debug)]
pub(super) struct Sessions {
    all: Table<SessionHandle, Session>,
    pub(super) parts: Parts,
    pub(super) claims: Claims,
    pub(super) writes: Writes,
    pub(super) leftovers: Leftovers,
    /// Modulo the number of shards, where a session is opened that may begin anywhere.
    any_home: u32,
}

impl Sessions {
    /// Whether the first session in a shard is for deleting keys.
    pub(super) fn cleans_up(&self, shard: ShardId) -> bool {
        let first = self.parts.in_shard(shard).next().and_then(|part| self.all.get(&part.name.session));
        first.is_some_and(|session| is_for_cleanup(session.spec.incarnation.as_deref()))
    }

    pub(super) fn new(seed: u64, any_home: u32) -> Sessions {
        let (all, parts, writes, leftovers) = Default::default();
        Sessions { all, parts, claims: Claims::new(seed), writes, leftovers, any_home }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn deadline(&self, handle: SessionHandle) -> Option<Time> {
        self.all.get(&handle).filter(|session| !session.is_closing)?.deadline
    }

    /// Makes a session, and its first part.
    pub(super) fn open(
        &mut self,
        out: &mut Outbox,
        handle: SessionHandle,
        spec: SessionSpec,
        token: SessionToken,
    ) {
        let cluster = &out.channel.cluster;
        let shards = cluster.shards().filter(|shards| *shards > 1);
        let home = match (shards, &spec.home) {
            (None, _) => Ok(cluster.shard_of("")),
            (Some(shards), Home::Any) => Ok(ShardId(self.any_home % shards)),
            (Some(shards), Home::Near(key)) => Ok(shard_of(key, shards)),
            (Some(_), Home::Shard(shard)) => cluster.check(*shard),
        };
        let home = match home {
            Ok(home) => home,
            Err(refusal) => {
                return out.emit(Event::SessionFailed { handle, reason: LostReason::Refused(refusal) });
            }
        };
        let open_timeout = cluster.config.dial_timeout.saturating_add(cluster.config.silence_timeout);
        let (spent, mut review_at) = (BTreeMap::new(), Time::FAR);
        if shards.is_some() && spec.home == Home::Any {
            out.timers.set(Item::Session(handle), &mut review_at, out.now() + open_timeout);
        }
        self.parts.insert(out, Part::new(PartId { shard: home, session: handle }, spec.ttl, token, None));
        let session =
            Session { spec, token, home, spent, deadline: None, is_closing: false, open_timeout, review_at };
        self.all.insert(handle, session);
    }

    pub(super) fn keep_leftovers(&mut self, handle: SessionHandle, is_closing: bool) {
        for name in self.parts.names(handle) {
            if let Some(part) = self.parts.get_mut(name) {
                self.leftovers.take_over(part, &self.claims, is_closing);
            }
        }
    }

    pub(super) fn close(&mut self, out: &mut Outbox, handle: SessionHandle) {
        self.leftovers.free_session(handle);
        self.keep_leftovers(handle, true);
        if let Some(session) = self.all.get_mut(&handle) {
            session.is_closing = true;
        }
        for name in self.parts.names(handle) {
            self.lose_work(out, name, &LostReason::Closed);
            let was_sent = self.parts.update(out, name, |part, out| {
                part.is_closing = true;
                part.queue(out);
                part.first_sent.is_some()
            });
            if was_sent == Some(false) {
                self.end_part(out, name, LostReason::Closed);
            }
        }
    }

    /// Forgets a session and all its parts. Only its claims and writes are reported lost.
    pub(super) fn forget(&mut self, out: &mut Outbox, handle: SessionHandle, reason: &LostReason) {
        self.remove(out, handle);
        for name in self.parts.names(handle) {
            self.lose_work(out, name, reason);
            self.parts.remove(out, name);
        }
    }

    pub(super) fn add_claim(&mut self, out: &mut Outbox, id: ClaimId, mut claim: Claim) {
        match self.part_for(out, claim.part.session, Some(&claim.spec.key)) {
            Some(part) => {
                part.claims.insert(id);
                claim.part = part.name;
                self.claims.add(out, id, claim);
            }
            None => out.emit(Event::ClaimLost { claim: id, reason: LostReason::NoSession }),
        }
    }

    /// A write that names a ticket goes to the part that is given, or else to the session's first.
    pub(super) fn add_write(
        &mut self,
        out: &mut Outbox,
        id: WriteId,
        mut write: Write,
        given: Option<PartId>,
    ) {
        let part = match given {
            Some(name) => self.parts.get_mut(name),
            None => self.part_for(out, write.part.session, write.key()),
        };
        let Some(part) = part else {
            return out.emit(Event::WriteLost { write: id, reason: LostReason::NoSession });
        };
        part.writes.insert(id);
        write.part = part.name;
        self.writes.add(out, id, write);
    }

    /// The part of a session that takes a key. It is made if there is none yet.
    fn part_for(&mut self, out: &mut Outbox, handle: SessionHandle, key: Option<&str>) -> Option<&mut Part> {
        let session = self.all.get(&handle).filter(|session| !session.is_closing)?;
        let shard = key.map_or(session.home, |key| out.channel.cluster.shard_of(key));
        let name = PartId { shard, session: handle };
        if self.parts.get(name).is_none() {
            let token = session.token.0.wrapping_add(session.spent.get(&shard).copied().unwrap_or(0));
            let joining = Joining { must_reach: must_reach(out, session.deadline), give_up_at: Time::FAR };
            self.parts.insert(out, Part::new(name, session.spec.ttl, SessionToken(token), Some(joining)));
        }
        let is_unawaited =
            |part: &Part| part.joining.is_some() && part.claims.is_empty() && part.writes.is_empty();
        if self.parts.get(name).is_some_and(is_unawaited) {
            self.parts.update(out, name, |part, out| {
                part.joining.iter_mut().for_each(|joining| joining.give_up_at = out.now() + part.ttl);
            });
        }
        self.parts.get_mut(name)
    }

    /// Sends what a part needs.
    pub(super) fn send(&mut self, out: &mut Outbox, name: PartId) {
        if let Some(session) = self.all.get(&name.session) {
            self.parts.update(out, name, |part, out| part.send(out, &session.spec));
        }
    }

    /// Draws the consequences of what has happened to a part.
    pub(super) fn apply(&mut self, out: &mut Outbox, name: PartId, change: Change) {
        let is_joining = self.parts.get(name).is_some_and(|part| part.joining.is_some() && !part.is_closing);
        match change {
            Change::Opened => self.prolong(out, name.session, Some(name)),
            Change::Renewed => self.prolong(out, name.session, None),
            Change::TimedOut => self.give_up_part(out, name),
            Change::Ended(LostReason::Ended(Cause::Expired { .. } | Cause::Forgotten)) if is_joining => {
                self.give_up_part(out, name);
            }
            Change::Ended(reason) => self.end_part(out, name, reason),
            Change::Refused(refusal) => {
                self.refuse_work(out, name, &refusal);
                self.parts.remove(out, name);
            }
        }
    }

    /// A part was opened, renewed or given up. Tells the application of the session's new deadline.
    fn prolong(&mut self, out: &mut Outbox, handle: SessionHandle, opened: Option<PartId>) {
        let Some(session) = self.all.get_mut(&handle) else { return };
        let all = self.parts.of_session(handle).filter_map(Part::deadline);
        let deadline =
            if out.channel.mutants.has(Mutant::DeadlineOfLatestPart) { all.max() } else { all.min() };
        let first = self.parts.get(PartId { shard: session.home, session: handle });
        let Some((deadline, first)) = deadline.zip(first) else { return };
        let has_several = self.parts.of_session(handle).nth(1).is_some();
        let event = match session.deadline {
            None if opened == Some(first.name) => first.opened_event(),
            None => return,
            Some(before) => {
                (deadline != before || !has_several).then_some(Event::Renewed { handle, deadline })
            }
        };
        // While a part lags already, its reviews go on at their own pace.
        if event.is_some() || session.review_at == Time::FAR {
            let lags_at = out.now() + deadline.since(out.now()).saturating_sub(first.ttl / LAGS_AT);
            let review_at = if has_several { lags_at } else { Time::FAR };
            out.timers.set(Item::Session(handle), &mut session.review_at, review_at);
        }
        let Some(event) = event else { return };
        session.deadline = Some(deadline);
        out.emit(event);
        let least = must_reach(out, Some(deadline));
        for name in if has_several { self.parts.names(handle) } else { Vec::new() } {
            self.parts.update(out, name, |part, out| {
                // Its renewals were of no use while the session had no deadline.
                if let Some(joining) = &mut part.joining
                    && ::core::mem::replace(&mut joining.must_reach, least).is_none()
                    && part.is_attached
                {
                    part.renew_at = out.now();
                }
            });
        }
    }

    /// A part is over. Unless the session is being closed, so is the session.
    fn end_part(&mut self, out: &mut Outbox, name: PartId, reason: LostReason) {
        let handle = name.session;
        if reason == LostReason::DeadlinePassed {
            self.keep_leftovers(handle, false);
        }
        self.leftovers
            .end_close(name, self.parts.get(name).and_then(|part| part.overdue(out.now())).is_some());
        self.lose_work(out, name, &reason);
        let Some((_, session)) = self.parts.remove(out, name).zip(self.all.get(&handle)) else { return };
        let event = match session {
            Session { is_closing: true, .. } if self.parts.of_session(handle).next().is_some() => return,
            Session { is_closing: true, .. } => Event::SessionClosed { handle },
            _ if out.channel.mutants.has(Mutant::SessionOutlivesPart) && session.home != name.shard => return,
            Session { deadline: Some(_), .. } => Event::SessionLost { handle, reason: reason.clone() },
            Session { deadline: None, .. } => Event::SessionFailed { handle, reason: reason.clone() },
        };
        if out.channel.mutants.has(Mutant::OtherPartsClosed) && self.parts.of_session(handle).next().is_some()
        {
            self.close(out, handle);
        } else {
            self.forget(out, handle, &reason);
        }
        out.emit(event);
    }

    /// Leaves a part that holds nothing to expire in its shard. The session lives on.
    fn give_up_part(&mut self, out: &mut Outbox, name: PartId) {
        self.refuse_work(out, name, &Refusal::NotLeader { leader: None });
        // The next part in that shard has the same name.
        out.channel.touch(ConnectionId::first(name.shard)).disown(|subject| *subject == Subject::Part(name));
        if self.parts.remove(out, name).is_some_and(|part| part.first_sent.is_some())
            && let Some(session) = self.all.get_mut(&name.session)
        {
            *session.spent.entry(name.shard).or_default() += 1;
        }
    }

    /// Frees a session from shards that do not answer, as far as it can do without them.
    pub(super) fn review(&mut self, out: &mut Outbox, handle: SessionHandle) {
        let Some(session) = self.all.get_mut(&handle) else { return };
        out.timers.set(Item::Session(handle), &mut session.review_at, Time::FAR);
        match session.deadline {
            _ if session.is_closing => {}
            None => self.move_home(out, handle),
            // A deadline that has passed must end the session, whichever part it belongs to.
            Some(deadline) if out.now() >= deadline => {}
            Some(_) => self.shed_parts(out, handle),
        }
    }

    /// A session that holds nothing yet need not wait for a shard without a leader.
    fn move_home(&mut self, out: &mut Outbox, handle: SessionHandle) {
        let Some((session, shards)) = self.all.get_mut(&handle).zip(out.channel.cluster.shards()) else {
            return;
        };
        // Among a crowd that waits to be let in, each move loses a place in the queue.
        session.open_timeout = session.open_timeout.saturating_mul(2);
        out.timers.set(Item::Session(handle), &mut session.review_at, out.now() + session.open_timeout);
        let old = PartId { shard: session.home, session: handle };
        let is_used = |part: &Part| part.name != old || !part.claims.is_empty() || !part.writes.is_empty();
        if self.parts.of_session(handle).any(is_used) || out.peer(old.shard).is_some_and(Peer::leads) {
            return;
        }
        self.parts.remove(out, old);
        self.any_home = (old.shard.0 + 1) % shards;
        // What the old shard may have opened expires there, and its token could never open a part again.
        (session.home, session.token) =
            (ShardId(self.any_home), SessionToken(session.token.0.wrapping_add(1)));
        let name = PartId { shard: session.home, session: handle };
        self.parts.insert(out, Part::new(name, session.spec.ttl, session.token, None));
    }

    /// Gives up the unused parts that lag, if the session has a part that does not.
    fn shed_parts(&mut self, out: &mut Outbox, handle: SessionHandle) {
        let (now, Some(session)) = (out.now(), self.all.get_mut(&handle)) else { return };
        let Some(ttl) = self.parts.get(PartId { shard: session.home, session: handle }).map(|it| it.ttl)
        else {
            return;
        };
        out.timers.set(Item::Session(handle), &mut session.review_at, now + ttl / REVIEWS);
        let lags = |part: &Part| Some(part.deadline()?.since(now) <= ttl / LAGS_AT);
        let Some(sound) = self.parts.of_session(handle).find(|part| lags(part) == Some(false)) else {
            return;
        };
        let is_unused = |part: &&Part| {
            let is_claimed =
                part.claims.iter().filter_map(|id| self.claims.get(*id)).any(Claim::holds_or_waits);
            lags(part) == Some(true) && part.renews && part.keys.is_empty() && !is_claimed
        };
        let unused: Vec<PartId> =
            self.parts.of_session(handle).filter(is_unused).map(|part| part.name).collect();
        if unused.iter().any(|name| name.shard == session.home) {
            session.home = sound.name.shard;
        }
        if !unused.is_empty() {
            unused.into_iter().for_each(|name| self.give_up_part(out, name));
            self.prolong(out, handle, None);
        }
    }

    /// The cluster is gone. A session of which no part is open yet goes on with the next, unless only this one was meant.
    pub(super) fn cluster_replaced(&mut self, out: &mut Outbox) {
        for handle in self.all.keys().copied().collect::<Vec<_>>() {
            if out.channel.cluster.config.names_cluster()
                || self.parts.of_session(handle).any(|it| it.id.is_some())
            {
                for name in self.parts.names(handle) {
                    self.end_part(out, name, LostReason::ClusterReset);
                }
            }
        }
        self.claims.registry.clear(out);
        self.writes.clear_abandoned(out, &mut self.parts);
    }

    /// The layout has become known. Nothing has been sent to this cluster, so all sessions begin again in their shards.
    pub(super) fn route(&mut self, out: &mut Outbox) {
        for handle in self.all.keys().copied().collect::<Vec<_>>() {
            let (mut claims, mut writes) = (BTreeMap::new(), BTreeMap::new());
            for name in self.parts.names(handle) {
                let Some(part) = self.parts.remove(out, name) else { continue };
                let parts = &mut self.parts;
                claims.extend(
                    part.claims.iter().filter_map(|id| Some((*id, self.claims.remove(out, parts, *id)?))),
                );
                writes.extend(
                    part.writes.iter().filter_map(|id| Some((*id, self.writes.remove(out, parts, *id)?))),
                );
            }
            match self.remove(out, handle) {
                Some(Session { is_closing: false, spec, token, .. }) => self.open(out, handle, spec, token),
                _ => out.emit(Event::SessionClosed { handle }),
            }
            claims.into_iter().for_each(|(id, claim)| self.add_claim(out, id, claim));
            writes.into_iter().for_each(|(id, write)| self.add_write(out, id, write, None));
        }
    }

    fn remove(&mut self, out: &mut Outbox, handle: SessionHandle) -> Option<Session> {
        let mut session = self.all.swap_remove(&handle)?;
        out.timers.set(Item::Session(handle), &mut session.review_at, Time::FAR);
        Some(session)
    }

    /// Reports all claims and writes of a part as lost.
    fn lose_work(&mut self, out: &mut Outbox, name: PartId, reason: &LostReason) {
        while let Some(claim) = self.parts.get_mut(name).and_then(|part| part.claims.pop_first()) {
            self.claims.lose(out, &mut self.parts, claim, reason.clone());
        }
        while let Some(write) = self.parts.get_mut(name).and_then(|part| part.writes.pop_first()) {
            if self.writes.lose(out, &mut self.parts, write) {
                out.emit(Event::WriteLost { write, reason: reason.clone() });
            }
        }
    }

    /// Refuses all that waits for a part that holds nothing.
    fn refuse_work(&mut self, out: &mut Outbox, name: PartId, refusal: &Refusal) {
        while let Some(claim) = self.parts.get_mut(name).and_then(|part| part.claims.pop_first()) {
            self.claims.end(out, &mut self.parts, claim, ClaimResult::Refused(refusal.clone()));
        }
        while let Some(write) = self.parts.get_mut(name).and_then(|part| part.writes.pop_first()) {
            if self.writes.lose(out, &mut self.parts, write) {
                out.emit(Event::WriteDone { write, result: Err(refusal.clone()) });
            }
        }
    }
}

/// The deadline that a new part must reach, in a session that has this one.
fn must_reach(out: &Outbox, deadline: Option<Time>) -> Option<Time> {
    deadline.map(|at| if out.channel.mutants.has(Mutant::PartJoinsEarly) { Time::ZERO } else { at })
}
