//! One connection of an upstream: the task that drives its core, and the way of calls to that task.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use palisade_client_core::upstream::{self as core, Action, CallId};
use palisade_client_core::{CoreConfig, Input, Layout, LinkError};
use palisade_types::{SessionId, SessionToken, Time};
use palisade_wire::Request;
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::sleep;

use super::{Answer, Awaited, CLIENT, Counters, Failure, KnownLayout, Renewal};
use crate::client::Trouble;
use crate::clock;
use crate::config::ClientConfig;
use crate::driver::random;
use crate::error::ConnectError;
use crate::link::Dialer;
use crate::links::{Ended, Links};
use crate::rejections::{AuthenticationError, Rejections};

/// Orders taken before what they ask is sent.
const ORDERS_PER_TURN: usize = 1_024;
/// The longest sleep of the task.
const NAP: Duration = Duration::from_secs(3_600);

type Reply<T> = oneshot::Sender<Result<T, Failure>>;

enum Order {
    Call(CallId, Request, Duration, Reply<Answer>),
    Await(CallId, Request, Duration, Reply<Awaited>),
    Renew(CallId, Vec<(SessionToken, SessionId)>, Reply<Renewal>),
    Greet(CallId, Reply<Layout>),
    Withdraw(CallId),
}

pub(super) struct Lane {
    orders: mpsc::UnboundedSender<Order>,
    calls: AtomicU64,
    counters: Arc<Mutex<Counters>>,
}

/// Withdraws a call whose future is dropped.
struct Pending<'a>(&'a Lane, Option<CallId>);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if let Some(call) = self.1 {
            let _ = self.0.orders.send(Order::Withdraw(call));
        }
    }
}

impl Lane {
    /// It connects as `shard` says, and tells `known` of each hello.
    pub(super) fn start(
        config: &ClientConfig,
        shard: &CoreConfig,
        dialer: Dialer,
        known: Option<KnownLayout>,
    ) -> Result<Lane, ConnectError> {
        let unfit = |error: &dyn std::error::Error| ConnectError::Config(error.to_string());
        let seed = random().map(u64::from_le_bytes).map_err(|error| unfit(&error))?;
        let mut core =
            core::Upstream::new(shard.clone(), seed, clock::now()).map_err(|error| unfit(&error))?;
        core.allow_side_links(config.side_links(*CLIENT));
        let ((orders, inbox), links) = (mpsc::unbounded_channel(), Links::new(dialer));
        let counters = Arc::default();
        let task = Task {
            core,
            links,
            calls: HashMap::new(),
            awaits: HashMap::new(),
            renewals: HashMap::new(),
            greetings: HashMap::new(),
            known,
            has_begun: false,
            rejections: Rejections::new(&shard.endpoints),
            trouble: Trouble::new(shard.endpoints.clone()),
            counters: Counters::default(),
            shown: Arc::clone(&counters),
        };
        tokio::spawn(task.run(inbox));
        Ok(Lane { orders, calls: AtomicU64::new(0), counters })
    }

    pub(super) async fn call(&self, request: Request, wait: Duration) -> Result<Answer, Failure> {
        self.ask(|call, reply| Order::Call(call, request, wait, reply)).await
    }

    pub(super) async fn await_any(&self, request: Request, wait: Duration) -> Result<Awaited, Failure> {
        self.ask(|call, reply| Order::Await(call, request, wait, reply)).await
    }

    pub(super) async fn renew(&self, sessions: Vec<(SessionToken, SessionId)>) -> Result<Renewal, Failure> {
        self.ask(|call, reply| Order::Renew(call, sessions, reply)).await
    }

    pub(super) async fn greet(&self) -> Result<Layout, Failure> {
        self.ask(Order::Greet).await
    }

    /// The same without waiting for it.
    pub(super) fn greet_soon(&self) {
        let _ = self.orders.send(Order::Greet(self.next_call(), oneshot::channel().0));
    }

    fn next_call(&self) -> CallId {
        CallId(self.calls.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) fn counters(&self) -> Counters {
        *self.counters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn ask<T>(&self, order: impl FnOnce(CallId, Reply<T>) -> Order) -> Result<T, Failure> {
        let (call, (reply, answer)) = (self.next_call(), oneshot::channel());
        // If the task is gone, so is the reply's sender.
        let _ = self.orders.send(order(call, reply));
        let mut pending = Pending(self, Some(call));
        let result = answer.await;
        pending.1 = None;
        result.unwrap_or_else(|_| Err(Failure::Unavailable("the proxy is stopping".to_owned())))
    }
}

struct Task {
    core: core::Upstream,
    links: Links,
    calls: HashMap<CallId, Reply<Answer>>,
    awaits: HashMap<CallId, Reply<Awaited>>,
    renewals: HashMap<CallId, Reply<Renewal>>,
    greetings: HashMap<CallId, Reply<Layout>>,
    known: Option<KnownLayout>,
    has_begun: bool,
    rejections: Rejections,
    /// Why the last connection has ended, for those who get no answer.
    trouble: Trouble,
    counters: Counters,
    shown: Arc<Mutex<Counters>>,
}

impl Task {
    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Order>) {
        let (mut orders, mut alarm, mut alarm_at) = (Vec::new(), pin!(sleep(NAP)), Time::FAR);
        let mut now = clock::now();
        loop {
            // Nearly every call moves the deadline back. An alarm that rings too early costs less than to set it anew.
            let deadline = self.core.next_deadline();
            if deadline < alarm_at {
                alarm.set(sleep(deadline.since(now).min(NAP)));
                alarm_at = deadline;
            }
            tokio::select! {
                // What has arrived goes before the time, and the time before a flood of orders.
                biased;
                ended = self.links.deliver(&mut self.core) => self.note_end(ended),
                () = &mut alarm => {
                    alarm.set(sleep(NAP));
                    alarm_at = Time::FAR;
                    self.core.handle(clock::now(), Input::Tick);
                }
                // The alarm would take up to a millisecond, and a grant may be waiting for it.
                () = yield_now(), if deadline <= now => self.core.handle(clock::now(), Input::Tick),
                count = inbox.recv_many(&mut orders, ORDERS_PER_TURN) => {
                    if count == 0 {
                        return;
                    }
                    self.adopt_known_cluster();
                    let now = clock::now();
                    orders.drain(..).for_each(|order| self.take(now, order));
                }
            }
            now = clock::now();
            self.act(now);
        }
    }

    /// All connections of a proxy must lead to one cluster, even if its endpoints lead to two.
    fn adopt_known_cluster(&mut self) {
        // Only once: a cluster that this connection has found replaced must not come back.
        if !std::mem::replace(&mut self.has_begun, true)
            && let Some(known) = &self.known
            && let Some(hello) = &*known.hello()
        {
            self.core.adopt(&hello.layout);
        }
    }

    fn take(&mut self, now: Time, order: Order) {
        match order {
            Order::Call(call, request, wait, reply) => {
                self.counters.requests += 1;
                self.calls.insert(call, reply);
                self.core.call(now, call, request, wait);
            }
            Order::Await(call, request, wait, reply) => {
                self.counters.requests += 1;
                self.awaits.insert(call, reply);
                self.core.call(now, call, request, wait);
            }
            Order::Renew(call, sessions, reply) => {
                self.counters.renewals += sessions.len() as u64;
                self.renewals.insert(call, reply);
                self.core.renew(now, call, sessions);
            }
            Order::Greet(call, reply) => {
                self.greetings.insert(call, reply);
                self.core.greet(now, call);
            }
            Order::Withdraw(call) => {
                self.greetings.remove(&call);
                self.calls.remove(&call);
                self.awaits.remove(&call);
                self.renewals.remove(&call);
                self.core.withdraw(call);
            }
        }
    }

    fn note_end(&mut self, ended: Option<Ended>) {
        if let Some((endpoint, end)) = ended {
            self.trouble.note_end(&endpoint, &end);
            let rejection = self.rejections.ended(&endpoint, &end);
            self.reject(rejection);
        }
    }

    fn act(&mut self, now: Time) {
        while let Some(action) = self.core.poll_action(now) {
            match action {
                Action::Dial { link, endpoint } => self.links.dial(link, endpoint, &self.core),
                Action::Hangup { link } => self.links.hang_up(link),
                Action::Send { link, bytes } => self.links.send(link, bytes, &self.core),
                Action::LinkUp { endpoint } => {
                    self.counters.links += 1;
                    if let Some((known, layout)) = self.known.as_ref().zip(self.core.layout()) {
                        known.set(layout, self.core.identity());
                    }
                    self.rejections.admitted(&endpoint);
                    self.trouble.note(format!("{endpoint}: no answer"));
                }
                Action::LinkDown { endpoint, error } => self.link_down(&endpoint, &error),
                Action::Answered { call, result } => finish(self.calls.remove(&call), result, &self.trouble),
                Action::Awaited { call, result } => finish(self.awaits.remove(&call), result, &self.trouble),
                Action::Renewed { call, result } => {
                    finish(self.renewals.remove(&call), result, &self.trouble)
                }
                Action::Greeted { call, result } => {
                    finish(self.greetings.remove(&call), result, &self.trouble)
                }
            }
        }
        self.counters.renewal_frames = self.core.renewal_frames();
        *self.shown.lock().unwrap_or_else(PoisonError::into_inner) = self.counters;
    }

    fn link_down(&mut self, endpoint: &str, error: &LinkError) {
        tracing::debug!(endpoint, ?error, "an upstream lost its connection");
        self.trouble.note_link(endpoint, error);
        let rejection = self.rejections.left(endpoint, error);
        self.reject(rejection);
    }

    /// Fails all calls once authentication has failed for good.
    fn reject(&mut self, rejection: Option<AuthenticationError>) {
        let Some(failure) = rejection.map(Failure::from) else { return };
        fail_all(&mut self.calls, &mut self.core, &failure);
        fail_all(&mut self.awaits, &mut self.core, &failure);
        fail_all(&mut self.renewals, &mut self.core, &failure);
        fail_all(&mut self.greetings, &mut self.core, &failure);
    }
}

fn fail_all<T>(calls: &mut HashMap<CallId, Reply<T>>, core: &mut core::Upstream, failure: &Failure) {
    for (call, reply) in calls.drain() {
        core.withdraw(call);
        let _ = reply.send(Err(failure.clone()));
    }
}

fn finish<T>(reply: Option<Reply<T>>, result: Result<T, core::Failure>, trouble: &Trouble) {
    let Some(reply) = reply else { return };
    // Its caller may have left a moment ago.
    let _ = reply.send(result.map_err(|failure| match failure {
        core::Failure::Refused(refusal) => Failure::Refused(refusal),
        core::Failure::Overloaded => Failure::Overloaded,
        core::Failure::Unavailable => Failure::Unavailable(trouble.text()),
    }));
}
