//! A proxy's way to the leaders. It carries the requests of many callers, and owns no session.
//!
//! Callers keep their tokens, tickets and leases. So this only asks, retries at the next leader what was not answered,
//! and waits for the end of a queued claim. It answers nothing that the leader has not answered after the call was made.

mod calls;
mod renewals;
mod types;
mod unsent;
mod window;

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use palisade_types::time::millis;
use palisade_types::{
    ClusterId, ClusterIdentity, Mutant, Mutants, Refusal, SessionId, SessionToken, ShardId, Time,
};
use palisade_wire::{ClaimConflict, Errand, Push, Request};

use crate::channel::{
    ClusterEvent, ConnectionEvent, ConnectionId, Demand, Need, Owner, Scope, drive, driven,
};
use crate::config::{CoreConfig, Layout, NoEndpoints};
use crate::io::LinkError;
use calls::{Call, Calls};
use renewals::Renewals;
pub use types::{Action, Answer, Awaited, CallId, CallerId, Failure, PATIENCE, PATIENCE_MAX, Renewal, Route};
use types::{Channel, Subject};

/// The callers' leases are not known here. The search for the leader goes as if the shortest had this much left.
const LEFT: Duration = Duration::from_secs(4);
/// For how long after its last call a connection keeps standbys.
const LASTING: Duration = Duration::from_secs(60);
/// So many conflicts wait to be taken. A further one is pushed again with the next acquire of its key.
const CONFLICTS_MAX: usize = 4_096;
const REPLACED: Failure = Failure::Refused(Refusal::ClusterReset);

/// The work for one shard.
#[derive(Debug)]
struct Shard {
    calls: Calls,
    renewals: Renewals,
}

/// A proxy's calls without I/O. See [`crate::Driven`] for how to drive it.
#[derive(Debug)]
pub struct Upstream {
    channel: Channel,
    shards: BTreeMap<ShardId, Shard>,
    /// The number of shards by which the present calls were routed.
    routed_by: Option<u32>,
    /// The calls that wait for a hello, and until when.
    greetings: BTreeMap<CallId, Time>,
    /// See [`Upstream::expect_holder`].
    holders: BTreeSet<CallId>,
    /// When each connection last had work.
    last_busy: BTreeMap<ConnectionId, Time>,
    conflicts: Vec<ClaimConflict>,
}

driven!(Upstream => Action);

impl Upstream {
    /// An upstream for all shards. Renewals have a connection of their own to each, so that they wait for no other request
    /// and no long answer. Each connection is made when it is first needed. The seed is for jitter.
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn for_cluster(config: CoreConfig, seed: u64, now: Time) -> Result<Upstream, NoEndpoints> {
        Ok(Upstream::with(Channel::new(config, Scope::Cluster, seed, now)?))
    }

    /// An upstream with one connection, to the shard of the configuration.
    ///
    /// # Errors
    /// As [`Upstream::for_cluster`].
    pub fn new(config: CoreConfig, seed: u64, now: Time) -> Result<Upstream, NoEndpoints> {
        Ok(Upstream::with(Channel::new(config, Scope::Shard, seed, now)?))
    }

    fn with(channel: Channel) -> Upstream {
        let (shards, greetings, holders, last_busy, conflicts) = Default::default();
        Upstream { channel, shards, routed_by: None, greetings, holders, last_busy, conflicts }
    }

    /// For the simulator.
    #[doc(hidden)]
    pub fn set_mutants(&mut self, mutants: Mutants) {
        self.channel.mutants = mutants;
    }

    /// Asks what needs no attached session. If the answer is `Queued`, the call goes on until the claim has its end or
    /// `wait` is over, and then gets the one or the other. A [`Request::Await`], whose tickets must be sorted, goes on
    /// until one of its claims has its end, `wait` is over, or the session has a later one.
    pub fn call_at(&mut self, now: Time, id: CallId, route: Route, request: Request, wait: Duration) {
        self.call_for(now, CallerId::default(), id, route, request, wait);
    }

    /// [`Upstream::call_at`] for one of several callers.
    pub fn call_for(
        &mut self,
        now: Time,
        caller: CallerId,
        id: CallId,
        route: Route,
        request: Request,
        wait: Duration,
    ) {
        let call = Call::new(now, caller, request, wait);
        match self.route(now, route) {
            Some((shard, channel)) => shard.calls.add(channel, id, call),
            None => self.channel.emit(call.end(id, Err(REPLACED))),
        }
    }

    /// Renews any number of sessions. Renewals that are handed over before the next poll share a frame.
    pub fn renew_at(
        &mut self,
        now: Time,
        call: CallId,
        route: Route,
        sessions: Vec<(SessionToken, SessionId)>,
    ) {
        let is_astray = self.channel.mutants.has(Mutant::RenewalGoesToFirstShard);
        match self.route(now, if is_astray { Route { shard: ShardId(0), ..route } } else { route }) {
            Some((shard, channel)) => shard.renewals.add(channel, call, sessions),
            None => self.channel.emit(Action::Renewed { call, result: Err(REPLACED) }),
        }
    }

    /// [`Upstream::call_at`] in the shard of the configuration.
    pub fn call(&mut self, now: Time, call: CallId, request: Request, wait: Duration) {
        self.call_at(now, call, Route { shard: self.channel.cluster.home(), shards: None }, request, wait);
    }

    /// [`Upstream::renew_at`] in the shard of the configuration.
    pub fn renew(&mut self, now: Time, call: CallId, sessions: Vec<(SessionToken, SessionId)>) {
        self.renew_at(now, call, Route { shard: self.channel.cluster.home(), shards: None }, sessions);
    }

    /// Asks for the layout as a node that is connected now has told it.
    pub fn greet(&mut self, now: Time, call: CallId) {
        self.channel.now = now;
        self.greetings.insert(call, now + PATIENCE);
        if self.channel.peers().next().is_some() {
            self.cluster_event(ClusterEvent::Confirmed);
        } else {
            self.channel.touch(self.greeter()).hurry();
        }
    }

    /// Until `call` is withdrawn, a session waits for work that does not name it, such as the first check of a
    /// token. New connections then get into a node that is full.
    pub fn expect_holder(&mut self, call: CallId) {
        self.holders.insert(call);
    }

    /// The cluster in use, as in its layout.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.channel.cluster.id()
    }

    /// The cluster ID in the last hello. A node shows none before its cluster is formed.
    pub fn identity(&self) -> Option<ClusterIdentity> {
        self.channel.cluster.identity
    }

    /// Takes the layout that another upstream has learnt. All upstreams of a proxy must lead to one cluster, even if its
    /// endpoints lead to two.
    pub fn adopt(&mut self, now: Time, layout: &Layout) {
        drive::adopt(self, now, layout);
    }

    /// Whether a call is a write that may have been applied. Whoever withdraws it must not report it as refused.
    pub fn may_have_written(&self, call: CallId) -> bool {
        self.shards.values().any(|shard| shard.calls.may_have_written(call))
    }

    /// Takes the conflicts that leaders have pushed. They repeat with every acquire.
    pub fn take_claim_conflicts(&mut self) -> Vec<ClaimConflict> {
        ::core::mem::take(&mut self.conflicts)
    }

    /// Forgets a call. What it has asked of the cluster stands.
    pub fn withdraw(&mut self, call: CallId) {
        for Shard { calls, renewals } in self.shards.values_mut() {
            calls.withdraw(&mut self.channel, call);
            renewals.remove(&mut self.channel, call);
        }
        self.holders.remove(&call);
        if self.greetings.remove(&call).is_some() {
            self.channel.touch(self.greeter());
        }
    }

    /// How many frames of renewals have been sent.
    pub fn renewal_frames(&self) -> u64 {
        self.shards.values().map(|shard| shard.renewals.frames).sum()
    }

    /// The work of a call's shard, unless it was routed by another layout. A list of one shard would pass for that of all.
    fn route(&mut self, now: Time, Route { shard, shards }: Route) -> Option<(&mut Shard, &mut Channel)> {
        self.channel.now = now;
        let cluster = &self.channel.cluster;
        let shards = shards.filter(|_| !self.channel.mutants.has(Mutant::RoutingNotChecked));
        // Before the first hello, the first call stands for the layout. That hello then checks all calls at once.
        let known = cluster.shards().or(self.routed_by);
        if shards.zip(known).is_some_and(|(by, known)| by != known) || cluster.check(shard).is_err() {
            return None;
        }
        self.routed_by = known.or(shards).filter(|_| cluster.scope == Scope::Cluster);
        let new = || Shard {
            calls: Calls::new(ConnectionId::first(shard)),
            renewals: Renewals::new(ConnectionId {
                shard,
                number: u64::from(cluster.scope == Scope::Cluster),
            }),
        };
        Some((self.shards.entry(shard).or_insert_with(new), &mut self.channel))
    }

    /// The connection that is made for a greeting.
    fn greeter(&self) -> ConnectionId {
        ConnectionId::first(self.channel.cluster.home())
    }

    fn end_greetings(&mut self, until: Time, result: &Result<Layout, Failure>) {
        let over: Vec<_> = self.greetings.extract_if(.., |_, at| *at <= until).collect();
        for (call, _) in over {
            self.channel.touch(self.greeter());
            self.channel.emit(Action::Greeted { call, result: result.clone() });
        }
    }

    fn fail_all(&mut self) {
        for Shard { calls, renewals } in self.shards.values_mut() {
            calls.fail_all(&mut self.channel, &REPLACED);
            renewals.fail_all(&mut self.channel, &REPLACED);
        }
    }

    fn is_renewing(&self, id: ConnectionId) -> bool {
        self.shards.get(&id.shard).is_some_and(|it| it.renewals.connection == id && !it.renewals.is_empty())
    }

    /// Whether a session that exists waits for this connection. Reads and new sessions have nothing to lose.
    fn serves_session(&self, id: ConnectionId) -> bool {
        self.is_renewing(id)
            || !self.holders.is_empty()
            || self
                .shards
                .get(&id.shard)
                .is_some_and(|it| it.calls.connection == id && it.calls.has_session())
    }

    fn is_busy(&self, id: ConnectionId) -> bool {
        self.shards.get(&id.shard).is_some_and(|it| it.calls.connection == id && !it.calls.is_empty())
            || self.is_renewing(id)
            || !self.greetings.is_empty() && id == self.greeter()
    }
}

impl Owner for Upstream {
    type Subject = Subject;
    type Event = Action;

    fn channel(&self) -> &Channel {
        &self.channel
    }

    fn channel_mut(&mut self) -> &mut Channel {
        &mut self.channel
    }

    /// A caller with a short TTL would have lost its lease at the end of the silence timeout, so a renewal is hurried.
    fn need(&self, id: ConnectionId) -> Need {
        let is_busy = self.is_busy(id);
        let is_lasting =
            is_busy || self.last_busy.get(&id).is_some_and(|at| self.channel.now < *at + LASTING);
        let standbys = if is_lasting { usize::MAX } else { 0 };
        Need { link: is_busy, leader: is_busy, is_pinned: false, standbys, is_hurried: self.is_renewing(id) }
    }

    fn demand(&self, id: ConnectionId) -> Demand {
        let errand = if self.serves_session(id) {
            Errand::Keep { within_ms: millis(LEFT) as u32 }
        } else {
            Errand::Visit
        };
        Demand {
            left: LEFT,
            leader: true,
            any_node: false,
            is_awaited: self.is_busy(id),
            waits_in_line: true,
            errand,
        }
    }

    fn needs_leader(_: &Subject) -> bool {
        true
    }

    fn next_timer(&self) -> Time {
        let shards = self.shards.values().map(|shard| shard.calls.deadline().min(shard.renewals.deadline()));
        shards.chain(self.greetings.values().copied()).min().unwrap_or(Time::FAR)
    }

    fn run_timers(&mut self, is_tick: bool) {
        for Shard { calls, renewals } in self.shards.values_mut().filter(|_| is_tick) {
            calls.tick(&mut self.channel);
            renewals.tick(&mut self.channel);
        }
        if is_tick {
            self.end_greetings(self.channel.now, &Err(Failure::Unavailable));
        }
    }

    /// No caller can take the next cluster for the old one, because none of its sessions has the caller's token. So calls
    /// go on there, unless a certain cluster is configured or the next has another number of shards.
    fn cluster_event(&mut self, event: ClusterEvent) {
        if event == ClusterEvent::Replaced {
            if self.channel.cluster.config.names_cluster() {
                self.fail_all();
                self.end_greetings(Time::FAR, &Err(REPLACED));
            }
            return;
        }
        let shards = self.channel.cluster.shards();
        if ::core::mem::replace(&mut self.routed_by, shards).is_some_and(|before| Some(before) != shards) {
            self.fail_all();
        }
        if event == ClusterEvent::Confirmed
            && let Some(layout) = self.channel.cluster.layout()
        {
            self.end_greetings(Time::FAR, &Ok(layout));
        }
    }

    fn event(&mut self, id: ConnectionId, event: ConnectionEvent<Subject>) -> Result<(), LinkError> {
        let Some(Shard { calls, renewals }) = self.shards.get_mut(&id.shard) else { return Ok(()) };
        match event {
            ConnectionEvent::Reply(request, reply, signature) => match request.what {
                Subject::Call(call) => calls.reply(&mut self.channel, call, reply, signature),
                Subject::Renewals(frame) => renewals.reply(&mut self.channel, frame, reply)?,
            },
            ConnectionEvent::Unanswered(subjects) => {
                subjects.into_iter().rev().for_each(|subject| match subject {
                    Subject::Call(call) => calls.put_back(&self.channel, call),
                    Subject::Renewals(frame) => renewals.put_back(frame),
                })
            }
            _ if id != calls.connection => {}
            ConnectionEvent::Push(Push::Conflict(pushed), _) if self.conflicts.len() < CONFLICTS_MAX => {
                self.conflicts.push(*pushed);
            }
            ConnectionEvent::Push(push, signature) => calls.push(&mut self.channel, push, signature),
            ConnectionEvent::Deposed | ConnectionEvent::Down => calls.repeat_queued(&self.channel),
            ConnectionEvent::Ready(_) => {}
        }
        Ok(())
    }

    fn send(&mut self, id: ConnectionId) {
        if self.is_busy(id) {
            self.last_busy.insert(id, self.channel.now);
        }
        let Some(Shard { calls, renewals }) = self.shards.get_mut(&id.shard) else { return };
        if id == renewals.connection {
            renewals.send(&mut self.channel);
        }
        if id == calls.connection {
            calls.send(&mut self.channel);
        }
    }
}
