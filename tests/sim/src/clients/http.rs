//! Callers of the HTTP API, and the proxies without state that they go through. A caller keeps its own token, tickets
//! and lease (`callers.rs`). A proxy is a real `Upstream` (`proxy.rs`). Each request goes to a proxy drawn at random,
//! and may be lost, repeated or late on its way. All of this draws from a generator of its own.

mod callers;
mod proxy;

use core::time::Duration;

use palisade_client_core::upstream::{Answer, Awaited, Failure, Renewal};
use palisade_types::{Rng, SessionId, SessionToken, Time};
use palisade_wire::Request;

use self::callers::Caller;
use self::proxy::Proxy;
use crate::check::Checked;
use crate::check::askers::AskersCheck;
use crate::runs::options::{Options, Rate};
use crate::world::{Event, Phase, World};

const PROXIES: usize = 3;

/// The callers of a run.
#[derive(Clone, Copy, Debug)]
pub struct HttpOptions {
    pub callers: usize,
    /// Of a thousand requests or answers in the storm, so many are lost. As many requests come again, up to 5 s late.
    pub loss_per_mille: u64,
    /// Of each proxy.
    pub kills: Rate,
}

/// Which cases a run has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HttpCounts {
    /// Grants that callers have believed in.
    pub grants: u64,
    /// Renewals that they saw acknowledged.
    pub renewals: u64,
    /// Forced releases that a renewal had to tell of.
    pub forced: u64,
    /// Ends of waits that had to be pushed to another connection than the first that asked.
    pub moved: u64,
    /// Requests with a wrong token that a leader has judged.
    pub forged: u64,
    /// Proxies that were killed.
    pub kills: u64,
    /// Requests that the log has refused because another request had used their ticket.
    pub mismatches: u64,
    /// Sessions that were opened with the token of an earlier one.
    pub reopened: u64,
    /// Grants that came as the answer to an await.
    pub awaited: u64,
    /// Connections of proxies that went through a follower.
    pub relayed: u64,
    /// With several shards: calls that were refused because they were routed by a wrong number of shards.
    pub misrouted: u64,
}

/// What a caller asks of a proxy.
#[derive(Clone, Debug)]
pub(crate) enum Question {
    /// With how long a queued claim waits at the proxy.
    Call(Request, Duration),
    Renew(SessionToken, SessionId),
}

/// What the proxy answers.
#[derive(Debug)]
pub(crate) enum Response {
    Answered(Answer),
    Awaited(Awaited),
    Renewed(Renewal),
    Failed(Failure),
}

/// Names one try of a caller.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Try {
    caller: usize,
    number: u64,
}

#[derive(Debug)]
pub(crate) enum HttpEvent {
    Step { caller: usize },
    Question { proxy: usize, of: Try, question: Question },
    Response { to: Try, response: Response },
    Kill { proxy: usize },
    Start { proxy: usize },
}

/// Callers and proxies. In most profiles there are none.
pub(crate) struct Http {
    rng: Rng,
    callers: Vec<Caller>,
    proxies: Vec<Proxy>,
    /// The sessions that callers have opened, in order.
    sessions: Vec<SessionId>,
    /// Numbers the tries of callers and the calls of proxies.
    numbers: u64,
    pub(crate) askers: AskersCheck,
    counts: HttpCounts,
}

impl Http {
    pub(crate) fn new(options: &Options) -> Http {
        let mut rng = Rng::new(options.seed ^ 0x70c3_25ed);
        let (callers, proxies) = options.http.map_or((0, 0), |o| (o.callers, PROXIES));
        Http {
            callers: (0..callers).map(|_| Caller::new(options, &mut rng)).collect(),
            proxies: (0..proxies).map(|_| Proxy::default()).collect(),
            rng,
            sessions: Vec::new(),
            numbers: 0,
            askers: AskersCheck::default(),
            counts: HttpCounts::default(),
        }
    }

    pub(crate) fn proxies(&self) -> usize {
        self.proxies.len()
    }

    pub(crate) fn callers(&self) -> usize {
        self.callers.len()
    }

    fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }
}

/// Callers draw even tokens, so that the checkers know a wrong one wherever it lies.
pub(crate) fn is_forged(token: SessionToken) -> bool {
    token.0 % 2 == 1
}

/// Bends a draw towards callers. Two ordinary clients compete with them for the same keys.
pub(crate) fn aim(options: &mut Options, rng: &mut Rng) {
    options.http = Some(HttpOptions {
        callers: rng.between(3, 5) as usize,
        loss_per_mille: if rng.per_mille(500) { rng.between(5, 100) } else { 0 },
        kills: Rate::draw(rng, (4_000, 20_000), 10, 3_000),
    });
    options.nodes = options.nodes.max(3);
    options.followers_relay = options.seed % 4 != 3;
    let faults = &mut options.faults;
    faults.crashes.get_or_insert(Rate::draw(rng, (5_000, 15_000), 50, 5_000));
    faults.cuts.get_or_insert(Rate::draw(rng, (4_000, 10_000), 500, 8_000));
    (options.workload.clients, options.workload.gap) = (2, Duration::from_millis(400));
    options.upgrades.iter_mut().for_each(|after| *after /= 3);
}

impl World {
    pub(crate) fn begin_http(&mut self) {
        for proxy in 0..self.http.proxies() {
            self.later(Duration::ZERO, HttpEvent::Start { proxy });
        }
        for caller in 0..self.http.callers.len() {
            self.later(Duration::from_millis(50), HttpEvent::Step { caller });
        }
    }

    pub(crate) fn on_http(&mut self, event: HttpEvent) -> Checked {
        match event {
            HttpEvent::Step { caller } => self.caller_step(caller),
            HttpEvent::Question { proxy, of, question } => self.proxy_is_asked(proxy, of, question),
            HttpEvent::Response { to, response } => self.caller_is_answered(to, response),
            HttpEvent::Kill { proxy } => {
                self.kill_proxy(proxy);
                Ok(())
            }
            HttpEvent::Start { proxy } => {
                self.start_proxy(proxy);
                Ok(())
            }
        }
    }

    pub(crate) fn http_counts(&self) -> HttpCounts {
        let (moved, forged, reopened) =
            (self.http.askers.moved, self.witness.forged, self.witness.reopened());
        let relayed = self.links.relayed(|client| self.is_proxy(client));
        HttpCounts { moved, forged, reopened, relayed, ..self.http.counts }
    }

    fn later(&mut self, after: Duration, event: HttpEvent) {
        self.queue.push(self.now + after, Event::Http(Box::new(event)));
    }

    fn loss_per_mille(&self) -> u64 {
        self.options.http.filter(|_| self.phase == Phase::Storm).map_or(0, |o| o.loss_per_mille)
    }

    /// Carries something between a caller and a proxy, or loses it.
    fn carry(&mut self, event: HttpEvent) {
        let (loss, delay) = (self.loss_per_mille(), Duration::from_micros(self.http.rng.between(50, 3_000)));
        if !self.http.rng.per_mille(loss) {
            self.later(delay, event);
        }
    }

    fn ask_proxy(&mut self, proxy: usize, of: Try, question: Question) {
        self.trace.event(self.now, 30, &[of.caller as u64, proxy as u64]);
        self.trace.line(|| format!("h{} asks p{proxy} {}: {question:?}", of.caller, of.number));
        let loss = self.loss_per_mille();
        if self.http.rng.per_mille(loss) {
            let late = Duration::from_millis(self.http.rng.below(5_000));
            self.later(late, HttpEvent::Question { proxy, of, question: question.clone() });
        }
        self.carry(HttpEvent::Question { proxy, of, question });
    }

    fn draw_proxy(&mut self) -> usize {
        self.http.rng.below(PROXIES as u64) as usize
    }

    fn calm_at(&self) -> Time {
        Time::ZERO + self.options.storm
    }
}
