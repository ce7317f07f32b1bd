//! An application's client: sessions, locks, writes and reads, each routed to its shard.
//!
//! This file has the calls. They record work and queue it (`outbox`), and the next poll sends it. `dispatch` joins the
//! router to its channel. Each of the other modules imports only those that come after it here: `calls`, `sessions`,
//! `leftovers`, `writes`, `abandoned`, `claims`, `registry`, `parts`, `part`, `outbox`.
//!
//! Until a hello has told the layout, all work waits in the home shard. Nothing has been sent by then, so it can be moved.

mod abandoned;
mod calls;
mod claims;
mod dispatch;
mod leftovers;
mod outbox;
mod part;
mod parts;
mod registry;
mod sessions;
mod writes;

use alloc::boxed::Box;
use alloc::vec::Vec;
use palisade_types::reservation::NewReservation;
use palisade_types::waits::HeldGrants;
use palisade_types::{
    Class, Mutants, Name, NodeId, Note, PoolSize, Rng, SessionId, SessionToken, ShardId, Signature, Ticket,
    Time, Value,
};

use crate::api::{
    AcquireSpec, CallId, CallRequest, ClaimId, Event, LostReason, OnceSpec, SessionHandle, SessionSpec,
    WriteId, WriteSpec,
};
use crate::channel::{Channel, ConnectionId, Owner, Scope, drive, driven};
use crate::config::{CoreConfig, NoEndpoints};
use calls::{Call, Calls};
use claims::{Claim, Kind};
use outbox::Outbox;
pub use part::margin;
use sessions::Sessions;
use writes::Write;

/// A client of one cluster: any number of sessions, claims and reads, over one connection to each shard in use. See
/// [`crate::Driven`] for how to drive it.
#[derive(Debug)]
pub struct Router {
    out: Outbox,
    sessions: Sessions,
    calls: Calls,
}

driven!(Router => Event);

impl Router {
    /// A client that has nothing to do yet, and so does not connect. The seed is for jitter.
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn new(config: CoreConfig, seed: u64, now: Time) -> Result<Router, NoEndpoints> {
        let out = Outbox::new(Channel::new(config, Scope::Cluster, seed, now)?);
        Ok(Router {
            out,
            sessions: Sessions::new(seed, Rng::new(!seed).next_u64() as u32),
            calls: Calls::default(),
        })
    }

    /// For the simulator.
    #[doc(hidden)]
    pub fn set_mutants(&mut self, mutants: Mutants) {
        self.out.channel.mutants = mutants;
    }

    /// When the first session is lost unless it is renewed. [`Time::FAR`] if none is open. No tick may come later than
    /// this, while the others may be a little late.
    pub fn next_expiry(&self) -> Time {
        self.sessions.parts.next_expiry()
    }

    /// Whether nothing is left to do: no session, no read, no release on its way.
    pub fn is_idle(&self) -> bool {
        let has_registrations = self.out.shards().any(|shard| self.sessions.claims.registry.has_work(shard));
        self.sessions.is_empty() && self.calls.is_empty() && !has_registrations
    }

    /// The cluster ID in the last hello. A node shows none before its cluster is formed.
    pub fn identity(&self) -> Option<palisade_types::ClusterIdentity> {
        self.out.channel.cluster.identity
    }

    /// The leaders that it is connected to.
    pub fn leaders(&self) -> impl Iterator<Item = (ShardId, NodeId)> {
        self.out.channel.peers().filter(|(.., peer)| peer.leads()).map(|(shard, _, peer)| (shard, peer.node))
    }

    /// Begins a call: the deadlines that have passed come first. Returns a number for what the call makes.
    fn enter(&mut self, now: Time) -> u64 {
        self.out.channel.now = now;
        self.run_timers(false);
        self.out.new_handle()
    }

    /// Opens a session. The token must be drawn from a source fit for secrets, for this session alone. Claims may be made
    /// at once, and are sent when the session is open. The open is retried until it is answered or the caller closes the
    /// session.
    pub fn open_session(&mut self, now: Time, spec: SessionSpec, token: SessionToken) -> SessionHandle {
        let handle = SessionHandle(self.enter(now));
        self.sessions.open(&mut self.out, handle, spec, token);
        handle
    }

    /// Closes a session. Its claims are reported lost at once. The close is retried until it is answered or the lease has
    /// run out, and either is reported as [`Event::SessionClosed`].
    pub fn close_session(&mut self, now: Time, handle: SessionHandle) {
        self.enter(now);
        // Releases and writes that were asked for before would otherwise be dropped.
        drive::advance_all(self);
        self.sessions.close(&mut self.out, handle);
    }

    /// Forgets a session without closing it. It is renewed no more, and its locks stay taken until it expires. This is for
    /// a caller that must stop while guards are still in use. Its claims are reported lost.
    pub fn forget_session(&mut self, now: Time, handle: SessionHandle) {
        self.out.channel.now = now;
        drive::advance_all(self);
        self.sessions.forget(&mut self.out, handle, &LostReason::Closed);
    }

    /// Remembers the keys of a session that passes its deadline, because the cluster may keep that session for another
    /// TTL. The caller must call [`Router::free_leftovers`] regularly, and must close such a session in the end.
    pub fn keep_leftovers(&mut self) {
        self.sessions.leftovers.are_kept = true;
    }

    /// Begins the calls that free the leftovers which no work needs: waits, and whatever was released, deleted or
    /// closed. A lock with quarantine that was held at the deadline is never freed.
    pub fn free_leftovers(&mut self, now: Time) -> Vec<CallId> {
        let due = ::core::mem::take(&mut self.sessions.leftovers.due);
        due.into_iter().map(|request| self.begin_call(now, Call::to_leader(request))).collect()
    }

    /// Forgets a session, and frees its keys as leftovers. Unlike a close, this keeps its held locks with quarantine.
    pub fn leave_session(&mut self, now: Time, handle: SessionHandle) {
        self.enter(now);
        drive::advance_all(self);
        self.sessions.keep_leftovers(handle, false);
        self.sessions.forget(&mut self.out, handle, &LostReason::Closed);
        self.sessions.leftovers.free_session(handle);
    }

    /// Renews a session no more. It lasts until it is closed or its deadline passes, so that what it holds can be released
    /// one by one. Close a session that is not open yet instead.
    pub fn stop_renewing(&mut self, now: Time, handle: SessionHandle) {
        self.enter(now);
        for name in self.sessions.parts.names(handle) {
            self.sessions.parts.update(&mut self.out, name, |part, _| part.renews = false);
        }
    }

    /// Until when the session may be trusted: the end of its lease less the [`margin`]. `None` unless it is open.
    pub fn deadline(&self, handle: SessionHandle) -> Option<Time> {
        self.sessions.deadline(handle)
    }

    /// Makes a claim. A session that does not exist loses it at once.
    pub fn acquire(&mut self, now: Time, session: SessionHandle, spec: AcquireSpec) -> ClaimId {
        self.claim(now, Claim::new(now, session, spec, Kind::Lock))
    }

    /// Makes a claim to run a slot. It may also end with [`crate::ClaimResult::SlotOver`]. Once it is granted,
    /// [`Router::finish_run`] records the result. A plain release counts as a run without one.
    pub fn once(&mut self, now: Time, session: SessionHandle, spec: OnceSpec) -> ClaimId {
        let OnceSpec { key, slot, tries, wait } = spec;
        let spec = AcquireSpec { wait, ..AcquireSpec::new(key, Class::Fenced) };
        self.claim(now, Claim::new(now, session, spec, Kind::Once(slot, tries)))
    }

    /// Makes an exclusive claim to any free place of the pool that `spec` names. A new pool gets this size.
    pub fn acquire_place(
        &mut self,
        now: Time,
        session: SessionHandle,
        spec: AcquireSpec,
        size: PoolSize,
    ) -> ClaimId {
        self.claim(now, Claim::new(now, session, spec, Kind::Place(size)))
    }

    /// Makes a claim to be a member of the pool that `spec` names. A new pool gets this size.
    pub fn join_pool(
        &mut self,
        now: Time,
        session: SessionHandle,
        spec: AcquireSpec,
        size: PoolSize,
        max_places: PoolSize,
    ) -> ClaimId {
        self.claim(now, Claim::new(now, session, spec, Kind::Member { size, max_places }))
    }

    /// Asks for the share of a membership. It ends as any call does. `None` unless the membership is held.
    pub fn ask_share(&mut self, now: Time, member: ClaimId) -> Option<CallId> {
        let (claim, session) = (self.sessions.claims.get(member)?, self.holder(member)?);
        let (key, (_, ticket)) = (claim.spec.key.clone(), claim.held()?);
        Some(self.call(now, CallRequest::Share { session, ticket, key }))
    }

    /// Makes a claim for a step of the reservation with this ID.
    pub fn acquire_step(
        &mut self,
        now: Time,
        session: SessionHandle,
        spec: AcquireSpec,
        id: Name,
    ) -> ClaimId {
        self.claim(now, Claim::new(now, session, spec, Kind::Step(id)))
    }

    /// Turns a granted claim into a reservation. It ends as any call does. Abandon the claim afterwards.
    pub fn reserve(&mut self, now: Time, claim: ClaimId, new: Box<NewReservation>) -> Option<CallId> {
        let (session, holds) = (self.holder(claim)?, self.ticket(claim)?);
        Some(self.call(now, CallRequest::Reserve { session, holds, new }))
    }

    fn claim(&mut self, now: Time, claim: Claim) -> ClaimId {
        let id = ClaimId(self.enter(now));
        self.sessions.add_claim(&mut self.out, id, claim);
        id
    }

    /// Gives a claim up, whatever became of it, and reports nothing of it any more. This is for an acquire that nobody waits
    /// for, and for a guard that was dropped.
    pub fn abandon(&mut self, now: Time, claim: ClaimId) {
        self.give_up(now, claim, false);
    }

    /// As [`Router::abandon`], for a grant whose maximum hold time is over. The history of the key says so.
    pub fn abandon_overheld(&mut self, now: Time, claim: ClaimId) {
        self.sessions.claims.mark_overheld(claim);
        self.abandon(now, claim);
    }

    /// Releases a claim. [`crate::ClaimResult::Released`] is reported once that is certain, unless the claim was reported
    /// over before. A claim that an operator has released first is reported lost.
    pub fn release(&mut self, now: Time, claim: ClaimId) {
        self.give_up(now, claim, true);
    }

    /// Deadlines wait for the next tick, so that a claim that is abandoned now is not reported any more.
    fn give_up(&mut self, now: Time, claim: ClaimId, report: bool) {
        self.out.channel.now = now;
        self.sessions.leftovers.free_claim(claim);
        self.sessions.claims.give_up(&mut self.out, &mut self.sessions.parts, claim, report);
    }

    /// Downgrades a granted claim. It ends with [`Event::ClaimDowngraded`], with [`Event::ClaimKept`] if it is refused, or
    /// with the loss of the claim.
    pub fn downgrade(&mut self, now: Time, claim: ClaimId) {
        self.enter(now);
        self.sessions.claims.downgrade(&mut self.out, claim);
    }

    /// Tells the cluster which grants the caller of a queued claim holds. It ends as any call does. Drop the call when the
    /// claim is over.
    pub fn explain_wait(&mut self, now: Time, claim: ClaimId, holding: HeldGrants) -> Option<CallId> {
        let (session, ticket) = (self.holder(claim)?, self.ticket(claim)?);
        Some(self.call_at(now, Some(session.shard), CallRequest::ExplainWait { session, ticket, holding }))
    }

    /// The claims of a session, including those that are being released.
    pub fn claims(&self, session: SessionHandle) -> impl Iterator<Item = ClaimId> {
        self.sessions.parts.of_session(session).flat_map(|part| part.claims.iter().copied())
    }

    /// Whether a claim was sent, and its outstanding answer may be a grant.
    pub fn awaits_answer(&self, claim: ClaimId) -> bool {
        self.sessions.claims.get(claim).is_some_and(Claim::awaits_answer)
    }

    /// The ticket of a claim that has been sent.
    pub fn ticket(&self, claim: ClaimId) -> Option<Ticket> {
        self.sessions.claims.get(claim)?.ticket
    }

    /// The signature of the fence that was reported last for a claim, if the cluster signs.
    pub fn signature(&self, claim: ClaimId) -> Option<Signature> {
        self.sessions.claims.get(claim)?.signature
    }

    /// The note that came with the last grant of a claim.
    pub fn note(&self, claim: ClaimId) -> Option<&Note> {
        self.sessions.claims.get(claim)?.note.as_ref()
    }

    /// The id of the part of its session that has a claim, once that is open.
    pub fn holder(&self, claim: ClaimId) -> Option<SessionId> {
        self.sessions.parts.get(self.sessions.claims.get(claim)?.part)?.id
    }

    /// Whether the shard of a claim has a leader that answers this client, however slowly.
    pub fn has_leader_for(&self, claim: ClaimId) -> bool {
        let claim = self.sessions.claims.get(claim);
        claim.is_some_and(|claim| self.out.channel.has_live_leader(ConnectionId::first(claim.part.shard)))
    }

    /// Changes keys on behalf of a session. It is retried until it is answered, and a limit that is in the way
    /// is an answer. A write that names a ticket in place of a key goes to the session's first part.
    pub fn write(&mut self, now: Time, session: SessionHandle, spec: WriteSpec) -> WriteId {
        let id = WriteId(self.enter(now));
        if let WriteSpec::Delete { key } = &spec {
            self.sessions.leftovers.free_key(session, key);
        }
        self.sessions.add_write(&mut self.out, id, Write::new(session, spec), None);
        id
    }

    /// Changes the value of a claim that leads an election. It ends as a put does. A claim that is not granted, or is over,
    /// loses it at once.
    pub fn proclaim(&mut self, now: Time, claim: ClaimId, value: Value) -> WriteId {
        self.write_as_holder(now, claim, |leads| WriteSpec::Proclaim { leads, value })
    }

    /// Writes the note of a claim's key. It ends as a proclamation does. With `release`, its success also ends the claim,
    /// without an event of its own. The caller must stop acting as the holder before it asks for that.
    pub fn set_note(&mut self, now: Time, claim: ClaimId, value: Value, release: bool) -> WriteId {
        self.write_as_holder(now, claim, |holds| WriteSpec::Note { holds, value, release })
    }

    /// Records the result of a run that [`Router::once`] began. It ends the claim as a note with a release does.
    pub fn finish_run(&mut self, now: Time, claim: ClaimId, status: u8) -> WriteId {
        self.write_as_holder(now, claim, |holds| WriteSpec::FinishRun { holds, status })
    }

    /// The same for a run that was told to stop from outside. Its failure does not count as a try, within a bound.
    pub fn stop_run(&mut self, now: Time, claim: ClaimId, status: u8) -> WriteId {
        self.write_as_holder(now, claim, |holds| WriteSpec::StopRun { holds, status })
    }

    fn write_as_holder(
        &mut self,
        now: Time,
        claim: ClaimId,
        spec: impl FnOnce(Ticket) -> WriteSpec,
    ) -> WriteId {
        let id = WriteId(self.enter(now));
        // If the claim still stood in the queue, its release would be sent from there, ahead of this write.
        drive::advance_all(self);
        match self.sessions.claims.get(claim).and_then(Claim::held) {
            Some((part, holds)) => {
                self.sessions.add_write(&mut self.out, id, Write::new(part.session, spec(holds)), Some(part));
            }
            None => self.out.emit(Event::WriteLost { write: id, reason: LostReason::NoClaim }),
        }
        id
    }

    /// Nobody waits for a write any more. It may have taken effect or not, but will not do so after a write that this client
    /// begins from now on in the same shard, in any session.
    pub fn drop_write(&mut self, now: Time, write: WriteId) {
        self.out.channel.now = now;
        self.sessions.writes.give_up(&mut self.out, &mut self.sessions.parts, write);
    }

    /// Asks the shard of the request's key or session, or else shard 0. The call is retried until it is answered, or refused
    /// permanently or for lack of room. A caller that no longer waits says so with [`Router::drop_call`].
    pub fn call(&mut self, now: Time, request: CallRequest) -> CallId {
        self.call_at(now, None, request)
    }

    /// The same, but in this shard if one is named.
    pub fn call_at(&mut self, now: Time, shard: Option<ShardId>, request: CallRequest) -> CallId {
        self.begin_call(now, Call::new(shard, request, false))
    }

    /// Waits for the layout, and ends with [`Event::Greeted`]. A full node lets the client in as it would for this request,
    /// which is not sent.
    pub fn greet(&mut self, now: Time, shard: Option<ShardId>, request: CallRequest) -> CallId {
        self.begin_call(now, Call::new(shard, request, true))
    }

    fn begin_call(&mut self, now: Time, mut call: Call) -> CallId {
        let id = CallId(self.enter(now));
        // An endless series of calls that any node answers must not keep those waiting who need the leader.
        call.keeps_follower &=
            !call.route(&self.out.channel.cluster).is_ok_and(|shard| self.seeks_leader(shard));
        self.calls.add(&mut self.out, id, call);
        id
    }

    /// Forgets a call. Its answer is not reported any more.
    pub fn drop_call(&mut self, call: CallId) {
        self.out.shards().for_each(|shard| drop(self.calls.remove(&mut self.out, shard, call)));
    }
}
