//! The task that drives the pure upstream of one identity.

use std::collections::HashMap;
use std::ops::Add;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use palisade_client_core::upstream::{Action, CallId, CallerId, Route, Upstream};
use palisade_client_core::{CoreConfig, Driven, NoEndpoints};
use palisade_types::{ClusterId, Explain, SessionId, SessionToken, ShardId, Time, shard_of};
use palisade_wire::{Keys, Request};
use tokio::sync::{mpsc, oneshot};

use super::failure::Failure;
use super::known::KnownLayout;
use super::registry::Registrations;
use crate::errors::error::ConnectError;
use crate::settings::config::ClientConfig;
use crate::settings::credentials::Identity;
use crate::system::clock;
use crate::system::random::random;
use crate::transport::diagnosis::Diagnosis;
use crate::transport::link::Dialer;
use crate::transport::links::{Links, Notice};

/// Orders taken before what they ask is sent.
pub(super) const ORDERS_PER_TURN: usize = 1_024;

/// To the nodes a proxy is one client, however many identities it has. Alone it must not make a leader step down.
static CLIENT: LazyLock<u64> = LazyLock::new(|| random().map_or(0, u64::from_le_bytes));

/// The activity counters of an [`super::Upstream`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The number of calls other than renewals.
    pub requests: u64,
    /// The number of renewal frames sent to the cluster.
    pub renewal_frames: u64,
    /// The total number of sessions in renewal calls.
    pub renewals: u64,
    /// The number of connections that a node has accepted.
    pub links: u64,
}

impl Add for Counters {
    type Output = Counters;

    fn add(self, other: Counters) -> Counters {
        Counters {
            requests: self.requests + other.requests,
            renewal_frames: self.renewal_frames + other.renewal_frames,
            renewals: self.renewals + other.renewals,
            links: self.links + other.links,
        }
    }
}

/// Makes a pure client of a proxy from a configuration and a seed, and the links for it.
pub(super) fn connect<C: Driven>(
    config: &ClientConfig,
    identity: Identity,
    new: impl FnOnce(CoreConfig, u64) -> Result<C, NoEndpoints>,
) -> Result<(C, Links), ConnectError> {
    let config = config.clone().checked()?;
    let mut client = new(config.for_core(), u64::from_le_bytes(random()?))?;
    client.allow_side_links(config.side_links(*CLIENT));
    let (dialer, diagnosis) =
        (Dialer::for_identity(&config, identity), Diagnosis::new(config.endpoints.clone()));
    Ok((client, Links::new(&config, dialer, diagnosis)?))
}

pub(super) enum Work {
    Call(CallerId, Request, Duration),
    Renew(Vec<(SessionToken, SessionId)>),
    Greet,
}

/// Gets the action that ends a call, or the failure of authentication.
type Reply = oneshot::Sender<Result<Action, Failure>>;

pub(super) enum Order {
    Begin(CallId, Route, Work, Reply),
    ExpectHolder(CallId),
    Withdraw(CallId),
}

pub(super) struct Task {
    upstream: Upstream,
    links: Links,
    /// The proxy numbers the calls itself, so their hash needs no secret key.
    replies: HashMap<CallId, (ShardId, Reply), foldhash::fast::FixedState>,
    registrations: Registrations,
    known: KnownLayout,
    /// The cluster in `known` when this task last read or wrote it. One that it has found replaced must not come back.
    seen: Option<ClusterId>,
    counters: Counters,
}

impl Task {
    pub(super) fn new(
        upstream: Upstream,
        links: Links,
        known: KnownLayout,
        registrations: Registrations,
    ) -> Task {
        let replies = HashMap::default();
        Task { upstream, links, replies, registrations, known, seen: None, counters: Counters::default() }
    }

    pub(super) async fn run(
        mut self,
        mut inbox: mpsc::UnboundedReceiver<Order>,
        shown: Arc<Mutex<Counters>>,
    ) -> Option<()> {
        let mut orders = Vec::new();
        loop {
            tokio::select! {
                // What has arrived goes before the time, and the time before a flood of orders.
                biased;
                woken = self.links.wait(&mut self.upstream, Time::FAR, Time::FAR) => woken.ok()?,
                count = inbox.recv_many(&mut orders, ORDERS_PER_TURN) => (count > 0).then_some(())?,
            }
            // A socket that is never idle must not hold up renewals.
            let room = ORDERS_PER_TURN - orders.len();
            orders.extend(std::iter::from_fn(|| inbox.try_recv().ok()).take(room));
            let now = clock::now();
            self.share_layout(now, false);
            self.registrations.expire(now, self.upstream.cluster());
            orders.drain(..).for_each(|order| self.take(now, order));
            // A conflict is noted before the caller gets the answer that has followed it.
            for pushed in self.upstream.take_claim_conflicts() {
                self.registrations.pushed(now, pushed);
            }
            while let Some(notice) = self.links.poll(&mut self.upstream, now) {
                self.notice(now, notice);
            }
            self.counters.renewal_frames = self.upstream.renewal_frames();
            *shown.lock().unwrap_or_else(PoisonError::into_inner) = self.counters;
        }
    }

    /// Takes a cluster that another upstream has met, or else tells the others of a new one or of a new hello.
    fn share_layout(&mut self, now: Time, has_hello: bool) {
        if let Some(hello) =
            self.known.hello().as_ref().filter(|hello| Some(hello.layout.cluster) != self.seen)
        {
            self.seen = Some(hello.layout.cluster);
            self.upstream.adopt(now, &hello.layout);
        }
        if (has_hello || self.upstream.cluster() != self.seen)
            && let Some(layout) = self.upstream.layout()
        {
            let cluster = layout.cluster;
            match self.known.replace(self.seen, layout, self.upstream.identity()) {
                true => self.seen = Some(cluster),
                false => self.share_layout(now, has_hello),
            }
        }
    }

    fn take(&mut self, now: Time, order: Order) {
        let (call, route, work, reply) = match order {
            Order::Begin(call, route, work, reply) => (call, route, work, reply),
            Order::ExpectHolder(call) => return self.upstream.expect_holder(call),
            Order::Withdraw(call) => {
                self.replies.remove(&call);
                return self.upstream.withdraw(call);
            }
        };
        self.replies.insert(call, (route.shard, reply));
        match work {
            Work::Call(caller, request, wait) => {
                self.counters.requests += 1;
                self.register(now, caller, CallId(call.0 + 1), route, &request);
                self.upstream.call_for(now, caller, call, route, request, wait);
            }
            Work::Renew(sessions) => {
                self.counters.renewals += sessions.len() as u64;
                self.upstream.renew_at(now, call, route, sessions);
            }
            Work::Greet => self.upstream.greet(now, call),
        }
    }

    /// Registers the resource of an acquire, unless the acquire does that itself.
    fn register(&mut self, now: Time, caller: CallerId, call: CallId, route: Route, request: &Request) {
        let is_in_shard = |resource| route.shards.is_some_and(|n| shard_of(resource, n) == route.shard);
        if let Keys::Protects(key, Some(resource)) = request.keys()
            && !(matches!(request.inner(), Request::Acquire { .. }) && is_in_shard(resource))
            && let Request::Acquire { session, ticket, .. }
            | Request::AcquirePlace { session, ticket, .. }
            | Request::AcquireStep { session, ticket, .. } = *request.inner()
            && let Some(claim) = self.registrations.begin(now, call, (session, ticket), resource, key)
        {
            self.counters.requests += 1;
            let route = Route { shard: shard_of(resource, route.shards.unwrap_or(1)), ..route };
            self.upstream.call_for(now, caller, call, route, claim, Duration::ZERO);
        }
    }

    /// A caller may have left a moment ago, so a reply may find nobody.
    fn notice(&mut self, now: Time, notice: Notice<Action>) {
        match notice {
            Notice::Event(action) => {
                if let Action::Answered { call, .. }
                | Action::Awaited { call, .. }
                | Action::Renewed { call, .. }
                | Action::Greeted { call, .. } = action
                    && let Some((_, reply)) = self.replies.remove(&call)
                {
                    let _ = reply.send(Ok(action));
                } else if let Action::Answered { call, result } = action {
                    self.registrations.end(now, call, result);
                }
            }
            Notice::Up(shard, endpoint) => {
                self.counters.links += 1;
                // A follower's hello must not hide why the leader has rejected the proxy.
                if !self.links.diagnosis.was_just_full() {
                    self.links.diagnosis.note(Some(shard), "no answer".context(endpoint));
                }
                self.share_layout(now, true);
            }
            Notice::Mixed(mixture) => {
                for (call, (_, reply)) in self.replies.drain() {
                    self.upstream.withdraw(call);
                    let _ = reply.send(Err(Failure::Unavailable(mixture.clone())));
                }
            }
            Notice::Rejected(rejecting, error) => {
                for (call, (_, reply)) in self.replies.extract_if(|_, (shard, _)| *shard == rejecting) {
                    let failure = match self.upstream.may_have_written(call) {
                        true => {
                            Failure::Unavailable(error.context("the answer was lost, and the retry failed"))
                        }
                        false => error.clone().into(),
                    };
                    self.upstream.withdraw(call);
                    let _ = reply.send(Err(failure));
                }
            }
        }
    }
}
