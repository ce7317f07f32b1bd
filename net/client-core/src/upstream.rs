//! A proxy's connection to the leader: it carries the requests of many callers, and owns no session.
//!
//! Callers keep their tokens, tickets and leases. So this only asks, repeats at the next leader what was not answered,
//! and waits for the end of a queued claim. It answers nothing that the leader has not answered after the call was made.

mod calls;
mod renewals;

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::time::millis;
use palisade_types::{NodeId, Refusal, Reply, Rng, SessionId, SessionToken, Signature, Ticket, Time};
use palisade_wire::{Errand, Push, Request};

use crate::api::{Input, LinkError, LinkId};
use crate::config::{CoreConfig, NoEndpoints};
use crate::connection::{Connection, Demand};
use crate::endpoints::Endpoints;
use crate::link::{Incoming, Peer};
use calls::{Call, Calls};
use renewals::{Frame, Renewals};

/// How long a call waits for a leader's answer. Then its caller had better ask another proxy.
pub const PATIENCE: Duration = Duration::from_secs(3);

/// The callers' leases are not known here. The search for the leader goes as if the shortest had this much left.
const DEMAND: Demand = Demand { left: Duration::from_secs(4), leader: true, any_node: false };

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

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Refused(Refusal),
    /// No leader has answered within [`PATIENCE`]. The request may have taken effect.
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
    /// The end of an [`Upstream::renew`].
    Renewed { call: CallId, result: Result<Renewal, Failure> },
}

/// What a request on its way is about.
#[derive(Debug)]
enum What {
    Call(CallId),
    Renewals(Frame),
    /// It will be asked again, so its answer counts no more.
    Void,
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
    /// When to stop waiting for news of a leader at a node that does not lead. `FAR` elsewhere.
    leave_at: Time,
    calls: Calls,
    renewals: Renewals,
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
            leave_at: Time::FAR,
            calls: Calls::default(),
            renewals: Renewals::default(),
            timers: Timers::default(),
            actions: VecDeque::new(),
        })
    }

    /// Asks what needs no attached session. If the answer is `Queued`, the call goes on until the claim has its end or
    /// `wait` is over, and then gets the one or the other.
    pub fn call(&mut self, now: Time, call: CallId, request: Request, wait: Duration) {
        self.begin_call(now, call, Call::new(now, request, wait));
    }

    /// Renews any number of sessions.
    pub fn renew(&mut self, now: Time, call: CallId, sessions: Vec<(SessionToken, SessionId)>) {
        self.begin_renewal(now, call, sessions);
    }

    /// Forgets a call. What it has asked of the cluster stands.
    pub fn withdraw(&mut self, call: CallId) {
        self.timers.clear(call);
        self.calls.remove(call);
        self.renewals.remove(call);
    }

    /// Takes an input.
    pub fn handle(&mut self, now: Time, input: Input<'_>) {
        match input {
            Input::Tick => {
                if let Some(error) = self.connection.overdue(now, DEMAND.left) {
                    self.close_link(now, error);
                }
                while let Some(call) = self.timers.take_due(now) {
                    self.call_due(now, call);
                    self.renewal_due(now, call);
                }
            }
            Input::Connected { link } => {
                let keep = Errand::Keep { within_ms: millis(DEMAND.left) as u32 };
                let errand = if self.renewals.is_empty() { Errand::Visit } else { keep };
                self.connection.connected(now, link, errand, DEMAND.left, &self.endpoints);
            }
            Input::Disconnected { link } => {
                if self.connection.current(link).is_some() {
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
        self.connection.queued(now, link, DEMAND.left);
    }

    /// As [`crate::Core::secured`].
    pub fn secured(&mut self, now: Time, link: LinkId) {
        self.connection.secured(now, link, DEMAND.left);
    }

    /// Replaces a working connection by a new one to the same node, to show a new certificate.
    pub fn reconnect(&mut self, now: Time, link: LinkId) {
        if self.connection.current(link).is_some() {
            self.ask_again(now);
            self.connection.redial(now);
            self.actions.push_back(Action::Hangup { link });
        }
    }

    /// The next thing to do, until there is none.
    pub fn poll_action(&mut self, now: Time) -> Option<Action> {
        if self.actions.is_empty() {
            self.settle(now);
        }
        let output = || self.connection.take_output().map(|(link, bytes)| Action::Send { link, bytes });
        self.actions.pop_front().or_else(output)
    }

    /// When to hand over [`Input::Tick`]; [`Time::FAR`] when nothing is due.
    pub fn next_deadline(&self) -> Time {
        let needs_link = self.connection.link.is_some() || !self.is_idle();
        let link = if needs_link { self.connection.deadline() } else { Time::FAR };
        link.min(self.leave_at).min(self.timers.next())
    }

    /// Whether the node connected leads, as far as it has said.
    pub fn is_at_leader(&self) -> bool {
        self.connection.peer().is_some_and(Peer::leads)
    }

    /// How many frames of renewals have been sent.
    pub fn renewal_frames(&self) -> u64 {
        self.renewals.frames
    }

    fn is_idle(&self) -> bool {
        self.calls.is_empty() && self.renewals.is_empty()
    }

    /// Connects, moves on, or sends what is to be sent.
    fn settle(&mut self, now: Time) {
        match self.connection.peer().filter(|peer| !peer.leads() && !self.is_idle()) {
            Some(peer) => self.seek_leader(now, peer),
            None => self.leave_at = Time::FAR,
        }
        if let Some(peer) = self.connection.peer() {
            self.send_renewals(now, peer);
            self.send_calls(now, peer);
        } else if self.connection.is_due_to_dial(now) && !self.is_idle() {
            let (link, endpoint) = self.connection.dial(now, DEMAND.left, &mut self.endpoints);
            self.actions.push_back(Action::Dial { link, endpoint });
        }
    }

    /// Leaves a node that does not lead, once there is no more sense in waiting there.
    fn seek_leader(&mut self, now: Time, peer: Peer) {
        if self.leave_at == Time::FAR {
            self.leave_at = self.connection.wait_for_leader(now, DEMAND.left, &self.endpoints).unwrap_or(now);
        }
        if now >= self.leave_at {
            self.close_link(now, LinkError::NotLeader { leader: peer.leader });
        }
    }

    fn received(&mut self, now: Time, link: LinkId, bytes: &[u8]) -> Result<(), LinkError> {
        self.connection.receive(now, link, bytes);
        while let Some(incoming) = self.connection.next_incoming(link, &mut self.endpoints)? {
            match incoming {
                Incoming::Hello(_) => {
                    self.actions
                        .push_back(Action::LinkUp { endpoint: self.connection.address().to_string() });
                }
                Incoming::Reply(request, reply, signature) => {
                    self.reply(now, request.what, reply, signature)?
                }
                Incoming::Push(Push::LeaderChanged { leader, .. }, _) => self.leader_changed(now, leader),
                Incoming::Push(Push::MembersChanged { members }, _) => self.endpoints.set_members(members),
                Incoming::Push(push, signature) => self.claim_pushed(push, signature),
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
            (What::Void, _) => {}
            (what, Reply::Refused(Refusal::NotLeader { leader } | Refusal::Interrupted { leader })) => {
                self.put_back(what);
                // A deposed leader will name the next. Any other node that refuses is of no use at present.
                match self.connection.peer() {
                    Some(peer) if peer.leads() && leader != Some(peer.node) => {
                        self.leader_changed(now, leader)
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

    fn leader_changed(&mut self, now: Time, leader: Option<NodeId>) {
        if self.is_at_leader() {
            self.ask_again(now);
        }
        self.connection.leader_changed(leader, &mut self.endpoints);
        self.leave_at = Time::FAR;
    }

    /// Gives the link up. The connection plans the next.
    fn close_link(&mut self, now: Time, error: LinkError) {
        self.ask_again(now);
        let Some((link, endpoint)) = self.connection.close(now, &error, DEMAND, &mut self.endpoints) else {
            return;
        };
        self.leave_at = Time::FAR;
        if error != LinkError::Closed {
            self.actions.push_back(Action::Hangup { link });
        }
        if error.is_other_cluster() && self.endpoints.is_replaced() {
            self.cluster_reset();
        }
        self.actions.push_back(Action::LinkDown { endpoint, error });
    }

    /// No caller can take the next cluster for the old one, because no session of that has his token. So calls go on
    /// there, unless a certain cluster is configured.
    fn cluster_reset(&mut self) {
        if self.config.cluster.is_none() {
            return self.endpoints.forget_cluster();
        }
        for call in self.timers.times.keys().copied().collect::<Vec<_>>() {
            self.end_call(call, Err(Failure::Refused(Refusal::ClusterReset)));
            self.end_renewal(call, Err(Failure::Refused(Refusal::ClusterReset)));
        }
    }

    /// Nothing that this node was asked will be answered or pushed as it should be.
    fn ask_again(&mut self, now: Time) {
        let pending = self.connection.link.iter_mut().flat_map(|link| link.pending.values_mut());
        let asked: Vec<What> = pending.map(|sent| ::core::mem::replace(&mut sent.what, What::Void)).collect();
        asked.into_iter().rev().for_each(|what| self.put_back(what));
        self.repeat_queued_claims(now);
    }

    fn put_back(&mut self, what: What) {
        match what {
            What::Call(call) => self.calls.put_back(call),
            What::Renewals(frame) => self.renewals.put_back(frame),
            What::Void => {}
        }
    }
}
