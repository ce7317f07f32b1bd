//! A proxy's connection to the leader: it carries the requests of many callers, and owns no session.
//!
//! Callers keep their tokens, tickets and leases. So this only asks, repeats at the next leader what was not answered,
//! and waits for the end of a queued claim. It answers nothing that the leader has not answered after the call was made.

mod awaits;
mod calls;
mod renewals;

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::time::millis;
use palisade_types::{
    ClusterIdentity, Refusal, Reply, Rng, SessionId, SessionToken, Signature, Ticket, Time,
};
use palisade_wire::{Errand, Request};

use crate::api::{Input, LinkError, LinkId, LinkRole, Relay};
use crate::config::{CoreConfig, Layout, NoEndpoints, SideLinks};
use crate::connection::{Change, Connection, Demand, Incoming, Left, Need, Order};
use crate::endpoints::Endpoints;
use crate::link::Peer;
use calls::{Call, Calls};
use renewals::{Frame, Renewals};

/// How long a call waits without a live leader. Then its caller had better ask another proxy.
pub const PATIENCE: Duration = Duration::from_secs(3);
/// How long it waits at a leader that lives. If that has slow disks, no other proxy would be answered sooner.
pub const PATIENCE_MAX: Duration = Duration::from_secs(30);
/// Between the two, it is checked so often that the leader still lives.
const RECHECK: Duration = Duration::from_millis(500);

/// The callers' leases are not known here. The search for the leader goes as if the shortest had this much left.
const LEFT: Duration = Duration::from_secs(4);
/// For how long after its last call it keeps standbys.
const LASTING: Duration = Duration::from_secs(60);

/// Names a call. Its maker chooses the number, and never the same twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// What a node has answered, other than a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub reply: Reply,
    /// Of a grant, if the cluster signs.
    pub signature: Option<Signature>,
}

/// The leader has renewed all sessions of a call but those that it refused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renewal {
    /// Each of these refusals is final.
    pub refused: Vec<(SessionId, Refusal)>,
    /// Claims that were released by force.
    pub lost: Vec<(SessionId, Ticket)>,
}

/// The claims of an [`Request::Await`] that have stopped waiting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Awaited {
    pub granted: BTreeMap<Ticket, Answer>,
    /// To get the result of one of these, repeat its request.
    pub ask_again: BTreeSet<Ticket>,
}

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Refused(Refusal),
    /// No leader has answered within [`PATIENCE`], or a live one within [`PATIENCE_MAX`]. The request may have taken effect.
    Unavailable,
    /// Too many calls wait to be sent.
    Overloaded,
}

/// What is to be done outside.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// As [`crate::Action::Dial`].
    Dial { link: LinkId, endpoint: String },
    /// As [`crate::Action::Hangup`].
    Hangup { link: LinkId },
    /// As [`crate::Action::Send`].
    Send { link: LinkId, bytes: Vec<u8> },
    /// A node has greeted.
    LinkUp { endpoint: String },
    /// A connection was given up.
    LinkDown { endpoint: String, error: LinkError },
    /// The end of an [`Upstream::call`].
    Answered { call: CallId, result: Result<Answer, Failure> },
    /// The same if its request is an [`Request::Await`].
    Awaited { call: CallId, result: Result<Awaited, Failure> },
    /// The end of an [`Upstream::renew`].
    Renewed { call: CallId, result: Result<Renewal, Failure> },
    /// The end of an [`Upstream::greet`].
    Greeted { call: CallId, result: Result<Layout, Failure> },
}

/// What a request on its way is about.
#[derive(Debug)]
enum What {
    Call(CallId),
    Renewals(Frame),
}

/// How long a call waits for an answer.
#[derive(Clone, Copy, Debug)]
struct Patience {
    until: Time,
    limit: Time,
}

impl Patience {
    fn new(now: Time) -> Patience {
        Patience { until: now + PATIENCE, limit: now + PATIENCE_MAX }
    }

    /// Whether the call waits on. `is_worked_on`: a live leader has it, or will when there is room.
    fn lasts(&mut self, now: Time, is_worked_on: bool) -> bool {
        if now >= self.until && is_worked_on {
            self.until = (now + RECHECK).min(self.limit);
        }
        now < self.until
    }
}

/// When each call is next looked at.
#[derive(Debug, Default)]
struct Timers {
    order: BTreeSet<(Time, CallId)>,
    times: BTreeMap<CallId, Time>,
}

impl Timers {
    fn set(&mut self, call: CallId, at: Time) {
        if let Some(before) = self.times.insert(call, at) {
            self.order.remove(&(before, call));
        }
        self.order.insert((at, call));
    }

    fn clear(&mut self, call: CallId) {
        if let Some(at) = self.times.remove(&call) {
            self.order.remove(&(at, call));
        }
    }

    fn next(&self) -> Time {
        self.order.first().map_or(Time::FAR, |(at, _)| *at)
    }

    fn take_due(&mut self, now: Time) -> Option<CallId> {
        let (_, call) = *self.order.first().filter(|(at, _)| *at <= now)?;
        self.clear(call);
        Some(call)
    }
}

/// The connection, without I/O. It is driven like [`crate::Core`], but sends only in [`Upstream::poll_action`]: renewals
/// that are handed over before that share a frame.
#[derive(Debug)]
pub struct Upstream {
    config: CoreConfig,
    rng: Rng,
    endpoints: Endpoints,
    connection: Connection<What>,
    /// Until when it has a use for standbys.
    lasts_until: Time,
    calls: Calls,
    renewals: Renewals,
    /// Calls that wait for a hello.
    greetings: BTreeSet<CallId>,
    timers: Timers,
    actions: VecDeque<Action>,
}

impl Upstream {
    /// It connects at the first call. The seed is for jitter.
    ///
    /// # Errors
    /// [`NoEndpoints`] when the configuration names no server.
    pub fn new(config: CoreConfig, seed: u64, now: Time) -> Result<Upstream, NoEndpoints> {
        if config.endpoints.is_empty() {
            return Err(NoEndpoints);
        }
        let mut rng = Rng::new(seed);
        Ok(Upstream {
            endpoints: Endpoints::new(&config),
            connection: Connection::new(config.clone(), rng.fork(), now),
            config,
            rng,
            lasts_until: Time::ZERO,
            calls: Calls::default(),
            renewals: Renewals::default(),
            greetings: BTreeSet::new(),
            timers: Timers::default(),
            actions: VecDeque::new(),
        })
    }

    /// As [`crate::Core::allow_side_links`].
    pub fn allow_side_links(&mut self, allowed: SideLinks) {
        self.connection.allow_side_links(allowed);
    }

    /// As [`crate::Core::role`].
    pub fn role(&self, link: LinkId) -> Option<LinkRole> {
        self.connection.role(link)
    }

    /// As [`crate::Core::relay`].
    pub fn relay(&self, link: LinkId) -> Option<&Relay> {
        self.connection.relay(link)
    }

    /// Asks what needs no attached session. If the answer is `Queued`, the call goes on until the claim has its end or
    /// `wait` is over, and then gets the one or the other. An [`Request::Await`], whose tickets must be sorted, goes on
    /// until one of its claims has its end, `wait` is over, or the session has a later one.
    pub fn call(&mut self, now: Time, call: CallId, request: Request, wait: Duration) {
        self.begin_call(call, Call::new(now, request, wait));
    }

    /// Renews any number of sessions.
    pub fn renew(&mut self, now: Time, call: CallId, sessions: Vec<(SessionToken, SessionId)>) {
        self.begin_renewal(now, call, sessions);
    }

    /// Connects unless it is connected, and asks nothing: any node's hello tells how many shards there are.
    pub fn greet(&mut self, now: Time, call: CallId) {
        self.greetings.insert(call);
        self.timers.set(call, now + PATIENCE);
    }

    /// As [`crate::Core::layout`].
    pub fn layout(&self) -> Option<Layout> {
        self.endpoints.layout()
    }

    /// The cluster ID in the last hello. A node shows none before its cluster is formed.
    pub fn identity(&self) -> Option<ClusterIdentity> {
        self.endpoints.identity
    }

    /// Stays with the cluster that another connection has met, unless this one has met a cluster itself.
    pub fn adopt(&mut self, layout: &Layout) {
        if self.endpoints.cluster.is_none() {
            self.endpoints.cluster = Some(layout.cluster);
            self.endpoints.set_members(layout.members.clone());
        }
    }

    /// Forgets a call. What it has asked of the cluster stands.
    pub fn withdraw(&mut self, call: CallId) {
        self.timers.clear(call);
        self.calls.withdraw(call);
        self.renewals.remove(call);
        self.greetings.remove(&call);
    }

    /// Takes an input.
    pub fn handle(&mut self, now: Time, input: Input<'_>) {
        match input {
            Input::Tick => {
                if let Some(error) = self.connection.overdue(now, LEFT) {
                    self.close_link(now, error);
                } else if now >= self.relay_due()
                    && let Some(left) = self.connection.take_relay(now, &mut self.endpoints)
                {
                    self.link_down(now, left);
                }
                self.renewals.tick(now);
                while let Some(call) = self.timers.take_due(now) {
                    self.call_due(now, call);
                    self.renewal_due(now, call);
                    self.end_greeting(call, Err(Failure::Unavailable));
                }
            }
            Input::Connected { link } => {
                let keep = Errand::Keep { within_ms: millis(LEFT) as u32 };
                let errand = if self.renewals.is_empty() { Errand::Visit } else { keep };
                self.connection.connected(now, link, errand, LEFT, &self.endpoints);
            }
            Input::Disconnected { link } => {
                if self.connection.disconnected(now, link) {
                    self.close_link(now, LinkError::Closed);
                }
            }
            Input::Received { link, bytes } => {
                if let Err(error) = self.received(now, link, bytes) {
                    self.close_link(now, error);
                }
            }
        }
    }

    /// As [`crate::Core::show_token`].
    pub fn show_token(&mut self, token: &[u8]) {
        self.connection.token = token.to_vec();
    }

    /// As [`crate::Core::queued`].
    pub fn queued(&mut self, now: Time, link: LinkId) {
        self.connection.queued(now, link, LEFT);
    }

    /// As [`crate::Core::secured`].
    pub fn secured(&mut self, now: Time, link: LinkId) {
        self.connection.secured(now, link, LEFT);
    }

    /// Replaces a working connection by a new one to the same node, to show a new certificate.
    pub fn reconnect(&mut self, now: Time, link: LinkId) {
        if let Some(left) = self.connection.redial(now, link) {
            self.ask_again(now, left.unanswered);
        }
    }

    /// The next thing to do, until there is none.
    pub fn poll_action(&mut self, now: Time) -> Option<Action> {
        if self.actions.is_empty() {
            self.settle(now);
        }
        match self.connection.take_order() {
            Some(Order::Dial(link, endpoint)) => return Some(Action::Dial { link, endpoint }),
            Some(Order::Hangup(link)) => return Some(Action::Hangup { link }),
            None => {}
        }
        let output = || self.connection.take_output().map(|(link, bytes)| Action::Send { link, bytes });
        self.actions.pop_front().or_else(output)
    }

    /// When to hand over [`Input::Tick`]; [`Time::FAR`] when nothing is due.
    pub fn next_deadline(&self) -> Time {
        let own = self.timers.next().min(self.renewals.deadline()).min(self.relay_due());
        self.connection.deadline(!self.is_idle()).min(own)
    }

    /// A caller with a short TTL would have lost its lease at the end of the silence timeout.
    fn relay_due(&self) -> Time {
        if self.renewals.is_empty() { Time::FAR } else { self.connection.relay_due() }
    }

    /// How many frames of renewals have been sent.
    pub fn renewal_frames(&self) -> u64 {
        self.renewals.frames
    }

    fn is_idle(&self) -> bool {
        self.calls.is_empty() && self.renewals.is_empty() && self.greetings.is_empty()
    }

    fn demand(&self) -> Demand {
        Demand { left: LEFT, leader: true, any_node: false, is_awaited: !self.is_idle() }
    }

    /// Connects, moves on, or sends what is to be sent.
    fn settle(&mut self, now: Time) {
        self.answer_greetings();
        let is_busy = !self.is_idle();
        if is_busy {
            self.lasts_until = now + LASTING;
            self.connection.hurry();
        }
        let standbys = if now < self.lasts_until { usize::MAX } else { 0 };
        let need = Need { link: is_busy, leader: is_busy, is_pinned: false, standbys };
        while let Some(step) = self.connection.due_step(now, need) {
            match self.connection.step(now, step, (need, self.demand()), &mut self.endpoints) {
                Some(Change::Left(left)) => self.link_down(now, left),
                Some(Change::Promoted(_)) => self.link_up(),
                None => {}
            }
        }
        if let Some(peer) = self.connection.peer() {
            self.send_renewals(now, peer);
            self.send_calls(now, peer);
        }
        self.connection.tend(now, need, &mut self.endpoints);
    }

    fn link_up(&mut self) {
        self.actions.push_back(Action::LinkUp { endpoint: self.connection.address().to_string() });
        self.answer_greetings();
    }

    fn answer_greetings(&mut self) {
        while let Some(&call) = self.greetings.first()
            && let Some(layout) = self.connection.peer().and_then(|_| self.layout())
        {
            self.end_greeting(call, Ok(layout));
        }
    }

    fn end_greeting(&mut self, call: CallId, result: Result<Layout, Failure>) {
        if self.greetings.remove(&call) {
            self.timers.clear(call);
            self.actions.push_back(Action::Greeted { call, result });
        }
    }

    fn received(&mut self, now: Time, link: LinkId, bytes: &[u8]) -> Result<(), LinkError> {
        self.connection.receive(now, link, bytes, &mut self.endpoints);
        while let Some(incoming) = self.connection.next_incoming(link, &mut self.endpoints)? {
            match incoming {
                Incoming::Hello(_) => self.link_up(),
                Incoming::Reply(request, reply, signature) => {
                    self.reply(now, request.what, reply, signature)?
                }
                Incoming::Leader(before) => self.leader_changed(now, before),
                Incoming::Push(push, signature) => self.claim_pushed(now, push, signature),
            }
        }
        Ok(())
    }

    fn reply(
        &mut self,
        now: Time,
        what: What,
        reply: Reply,
        signature: Option<Signature>,
    ) -> Result<(), LinkError> {
        match (what, reply) {
            (what, Reply::Refused(Refusal::NotLeader { leader } | Refusal::Interrupted { leader })) => {
                self.put_back(what);
                // A deposed leader will name the next. Any other node that refuses is of no use at present.
                match self.connection.peer() {
                    Some(peer) if peer.leads() && leader != Some(peer.node) => {
                        self.connection.leader_changed(leader, None, &mut self.endpoints);
                        self.leader_changed(now, peer);
                    }
                    _ => return Err(LinkError::NotLeader { leader }),
                }
            }
            (What::Call(call), reply) => {
                self.connection.served(&mut self.endpoints);
                self.call_answered(now, call, reply, signature);
            }
            (What::Renewals(frame), reply) => {
                self.connection.served(&mut self.endpoints);
                self.renewals_answered(now, frame, reply)?;
            }
        }
        Ok(())
    }

    fn leader_changed(&mut self, now: Time, before: Peer) {
        if before.leads() {
            let asked = self.connection.disown(|_| true);
            self.ask_again(now, asked);
        }
    }

    /// Gives the link up. The connection plans the next.
    fn close_link(&mut self, now: Time, error: LinkError) {
        if let Some(left) = self.connection.close(now, error, self.demand(), &mut self.endpoints) {
            self.link_down(now, left);
        }
    }

    fn link_down(&mut self, now: Time, Left { endpoint, error, unanswered }: Left<What>) {
        self.ask_again(now, unanswered);
        if error.is_other_cluster() && self.endpoints.is_replaced() {
            self.cluster_reset();
        }
        self.actions.push_back(Action::LinkDown { endpoint, error });
    }

    /// No caller can take the next cluster for the old one, because no session of that has his token. So calls go on
    /// there, unless a certain cluster is configured.
    fn cluster_reset(&mut self) {
        if !self.config.names_cluster() {
            return self.endpoints.forget_cluster();
        }
        for call in self.timers.times.keys().copied().collect::<Vec<_>>() {
            self.end_call(call, Err(Failure::Refused(Refusal::ClusterReset)));
            self.end_renewal(call, Err(Failure::Refused(Refusal::ClusterReset)));
            self.end_greeting(call, Err(Failure::Refused(Refusal::ClusterReset)));
        }
    }

    /// Nothing that this node was asked will be answered or pushed as it should be.
    fn ask_again(&mut self, now: Time, asked: Vec<What>) {
        asked.into_iter().rev().for_each(|what| self.put_back(what));
        self.repeat_queued_claims(now);
    }

    fn put_back(&mut self, what: What) {
        match what {
            What::Call(call) => self.calls.put_back(call),
            What::Renewals(frame) => self.renewals.put_back(frame),
        }
    }
}
