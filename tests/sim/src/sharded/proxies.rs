//! Proxies of several shards, each a real `Upstream`, and their callers. A caller routes as the proxy's HTTP layer does: it
//! asks for the number of shards once, and keeps it until a call is refused for that. It has one session near one key.

use core::time::Duration;
use std::collections::BTreeMap;

use palisade_client_core::upstream::{Action, Answer, CallId, Failure, Route, Upstream};
use palisade_client_core::{Driven, SideLinks, margin};
use palisade_machine::ClaimView;
use palisade_types::{
    Class, Fence, Key, Mode, Mutants, OnDeath, Refusal, Reply, Rng, SessionId, SessionToken, Ticket, Time,
    shard_of,
};
use palisade_wire::{Request, Wait};

use super::ways::Peer;
use super::{END, PROMPT, REST_BEGINS, Sharded, config};
use crate::check::{Checked, Violation, demand};

pub(super) const PROXIES: usize = 2;
const CALLERS: usize = 3;
/// This caller uses only the spared shard.
const LOYAL: usize = 0;
const TTL: Duration = Duration::from_secs(3);

pub(super) struct Proxy {
    pub(super) upstream: Upstream,
    calls: BTreeMap<CallId, Call>,
    /// It has passed on a grant of the present cluster.
    pub(super) has_served: bool,
}

struct Call {
    caller: usize,
    /// Of the caller's session. A greeting has none.
    session: Option<(SessionToken, Route)>,
    is_renewal: bool,
    /// The proxy knew no layout. If its calls then differ in their routing, it cannot tell which are right.
    is_early: bool,
    sent: Time,
    /// L10: when it must have ended.
    due: Time,
}

#[derive(Debug)]
enum Stage {
    Asking,
    Queued,
    Holding(Fence),
    Releasing,
    Closing,
}

struct Session {
    token: SessionToken,
    key: Key,
    route: Route,
    id: Option<SessionId>,
    /// When the last acknowledged renewal was sent, or the first attempt to open.
    counts_from: Time,
    ticket: Ticket,
    stage: Stage,
}

#[derive(Default)]
struct Caller {
    shards: Option<u32>,
    session: Option<Session>,
}

pub(super) struct Proxies {
    pub(super) all: Vec<Proxy>,
    callers: [Caller; CALLERS],
    last_call: u64,
}

impl Session {
    fn is_believed(&self, now: Time) -> bool {
        now < self.counts_from + TTL - margin(TTL)
    }

    /// The next request, and for how long it may wait at the proxy.
    fn request(&self) -> (Request, Duration) {
        let Session { token, ticket, .. } = *self;
        let (key, mut wait) = (self.key.clone(), Duration::ZERO);
        let request = match (self.id, &self.stage) {
            (None, _) => {
                Request::OpenSession { token, ttl_ms: TTL.as_millis() as u32, owner: None, incarnation: None }
            }
            (Some(session), Stage::Asking) => {
                let (class, resource, mode) = (Class::Fenced, Some(key.clone()), Mode::Exclusive);
                let (wait, on_death) = (Wait::Forever, OnDeath::Release);
                Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death }
            }
            (Some(session), Stage::Queued) => {
                wait = TTL / 3;
                Request::Await { session, tickets: vec![ticket] }
            }
            (Some(session), Stage::Holding(_) | Stage::Releasing) => Request::Release { session, ticket },
            (Some(session), Stage::Closing) => Request::CloseSession { session },
        };
        (Request::WithToken { token, request: Box::new(request) }, wait)
    }
}

impl Proxy {
    fn new(mutants: Mutants, rng: &mut Rng, now: Time) -> Proxy {
        let mut upstream = Upstream::for_cluster(config(), rng.next_u64(), now).expect("an endpoint");
        upstream.set_mutants(mutants);
        upstream.allow_side_links(SideLinks { standbys: true, client: rng.next_u64() });
        Proxy { upstream, calls: BTreeMap::new(), has_served: false }
    }
}

impl Proxies {
    pub(super) fn new(mutants: Mutants, rng: &mut Rng) -> Proxies {
        let all = (0..PROXIES).map(|_| Proxy::new(mutants, rng, Time::ZERO)).collect();
        Proxies { all, callers: Default::default(), last_call: 0 }
    }

    /// The grants under which callers may be at work.
    pub(super) fn at_work(&self, now: Time) -> impl Iterator<Item = (usize, SessionId, &Fence)> {
        self.callers.iter().enumerate().filter_map(move |(at, caller)| {
            let session = caller.session.as_ref().filter(|session| session.is_believed(now))?;
            let Stage::Holding(fence) = &session.stage else { return None };
            Some((at, session.id?, fence))
        })
    }

    fn is_asking(&self, caller: usize, is_renewal: bool) -> bool {
        let mut calls = self.all.iter().flat_map(|proxy| proxy.calls.values());
        calls.any(|call| (call.caller, call.is_renewal) == (caller, is_renewal))
    }

    /// L4: whether every call has ended.
    pub(super) fn is_idle(&self) -> bool {
        self.all.iter().all(|proxy| proxy.calls.is_empty())
    }
}

impl Sharded {
    /// A proxy is killed. Its successor may be given the layout, as the upstream for a new identity is.
    pub(super) fn restart_proxy(&mut self, at: usize) {
        self.ways.close(self.now, |conn| conn.peer == Peer::Proxy(at));
        let all = &mut self.proxies.all;
        all[at] = Proxy::new(self.mutants, &mut self.rng, self.now);
        if let Some(layout) = all[(at + 1) % PROXIES].upstream.layout().filter(|_| self.rng.per_mille(500)) {
            all[at].upstream.adopt(self.now, &layout);
        }
    }

    pub(super) fn run_proxies(&mut self) -> Checked {
        if self.rng.per_mille(80) {
            let caller = self.rng.below(CALLERS as u64) as usize;
            self.caller_acts(caller);
        }
        for at in 0..PROXIES {
            while let Some(end) =
                self.ways.drive(self.now, Peer::Proxy(at), &mut self.proxies.all[at].upstream)
            {
                self.call_ended(at, end)?;
            }
        }
        let (now, Proxies { all, callers, .. }) = (self.now, &mut self.proxies);
        let machine = self.groups[self.spared.0 as usize].machine();
        let waits = |session: &Session| {
            let claim = session.id.and_then(|id| machine.claim(id, session.ticket));
            matches!((&session.stage, claim), (Stage::Queued, Some(ClaimView::Queued)))
        };
        for call in
            all.iter_mut().flat_map(|proxy| proxy.calls.values_mut()).filter(|call| call.due < Time::FAR)
        {
            // The shared wait of a session that its caller has given up lasts its whole time.
            if !call.is_renewal && callers[LOYAL].session.as_ref().is_none_or(waits) {
                call.due = now + PROMPT;
            }
            demand(now <= call.due, "L10", || format!("a call of {} waits at a proxy", call.sent))?;
        }
        Ok(())
    }

    fn caller_acts(&mut self, at: usize) {
        let (now, rng, proxies) = (self.now, &mut self.rng, &mut self.proxies);
        let winds_down =
            now > REST_BEGINS && (now <= END || proxies.all.iter().all(|proxy| proxy.has_served));
        let [is_calling, is_renewing] = [false, true].map(|is_renewal| proxies.is_asking(at, is_renewal));
        let (caller, is_loyal) = (&mut proxies.callers[at], at == LOYAL && now < END);
        caller.session.take_if(|session| !session.is_believed(now));
        if caller.session.is_none() && (winds_down || is_calling) {
            return;
        }
        if let (None, Some(shards)) = (&caller.session, caller.shards) {
            let home = if is_loyal { self.spared.0.into() } else { rng.below(self.keys.len() as u64) };
            let keys = &self.keys[home as usize];
            let key = keys[rng.between(1, keys.len() as u64 - 1) as usize].clone();
            // Now and then it has the number of an earlier cluster.
            let shards = if !is_loyal && rng.per_mille(100) { rng.between(1, 5) as u32 } else { shards };
            let route = Route { shard: shard_of(&key, shards), shards: Some(shards) };
            let (token, ticket) = (SessionToken(rng.next_u64().into()), Ticket(1));
            caller.session =
                Some(Session { token, key, route, id: None, counts_from: now, ticket, stage: Stage::Asking });
        }
        let proxy = &mut proxies.all[rng.below(PROXIES as u64) as usize];
        proxies.last_call += 1;
        let (id, upstream) = (CallId(proxies.last_call), &mut proxy.upstream);
        let is_early = upstream.layout().is_none();
        let mut call =
            Call { caller: at, session: None, is_renewal: false, is_early, sent: now, due: Time::FAR };
        if let Some(session) = &mut caller.session {
            call.session = Some((session.token, session.route));
            if is_loyal && session.id.is_some() && !is_early {
                call.due = now + PROMPT;
            }
            if let Some(part) = session.id.filter(|_| !is_renewing && now >= session.counts_from + TTL / 3) {
                call.is_renewal = true;
                upstream.renew_at(now, id, session.route, vec![(session.token, part)]);
            } else if is_calling {
                return;
            } else {
                match session.stage {
                    _ if winds_down || rng.per_mille(40) => session.stage = Stage::Closing,
                    Stage::Holding(_) if rng.per_mille(600) => return,
                    Stage::Holding(_) => session.stage = Stage::Releasing,
                    _ => {}
                }
                let (request, wait) = session.request();
                upstream.call_at(now, id, session.route, request, wait);
            }
        } else {
            upstream.greet(now, id);
        }
        proxy.calls.insert(id, call);
    }

    fn call_ended(&mut self, proxy: usize, end: Action) -> Checked {
        self.trace.event(self.now, 3, &[proxy as u64]);
        self.trace.line(|| format!("p{proxy} answers {end:?}"));
        let (id, failure) = match &end {
            Action::Answered { call, result } => (call, result.as_ref().err()),
            Action::Awaited { call, result } => (call, result.as_ref().err()),
            Action::Renewed { call, result } => (call, result.as_ref().err()),
            Action::Greeted { call, result } => (call, result.as_ref().err()),
        };
        let call = self.proxies.all[proxy].calls.remove(id);
        let call = call.ok_or_else(|| Violation::new("L4", format!("a call ends twice: {end:?}")))?;
        let route = call.session.map(|(_, route)| route);
        let is_wrong = route.is_some_and(|route| route.shards != Some(self.shards()));
        let is_reset = failure == Some(&Failure::Refused(Refusal::ClusterReset));
        let fits = match failure {
            Some(Failure::Unavailable) => true,
            Some(Failure::Refused(Refusal::ClusterReset)) => is_wrong || call.is_early || self.now > END,
            Some(Failure::Refused(Refusal::BadRequest { .. })) => false,
            _ => !is_wrong,
        };
        demand(fits, "V6", || format!("of {} shards, a call by {route:?} gets {end:?}", self.shards()))?;
        self.report.http.misrouted += u64::from(is_wrong && is_reset);
        let caller = &mut self.proxies.callers[call.caller];
        if let Action::Greeted { result, .. } = end {
            caller.shards = result.ok().map(|layout| layout.shards);
        } else if caller.session.as_ref().map(|it| (it.token, it.route)) == call.session {
            caller.shards.take_if(|_| is_reset);
            return self.caller_is_answered(proxy, &call, end);
        }
        Ok(())
    }

    fn caller_is_answered(&mut self, proxy: usize, call: &Call, end: Action) -> Checked {
        let slot = &mut self.proxies.callers[call.caller].session;
        let Some(session) = slot.as_mut().filter(|session| session.is_believed(self.now)) else {
            return Ok(());
        };
        let answer = match end {
            Action::Renewed { result: Ok(renewal), .. } if renewal.refused.is_empty() => {
                session.counts_from = call.sent;
                session.id.iter().for_each(|id| self.sessions.on_lease(*id, call.sent + TTL));
                self.report.http.renewals += 1;
                None
            }
            Action::Awaited { result: Ok(mut awaited), .. } => {
                if !awaited.ask_again.is_empty() {
                    session.stage = Stage::Asking;
                }
                self.report.http.awaited += awaited.granted.len() as u64;
                awaited.granted.remove(&session.ticket)
            }
            Action::Answered { result: Ok(answer), .. } => Some(answer),
            Action::Answered { result: Err(Failure::Unavailable), .. }
            | Action::Awaited { result: Err(Failure::Unavailable), .. }
            | Action::Renewed { result: Err(Failure::Unavailable), .. } => None,
            _ => {
                *slot = None;
                return Ok(());
            }
        };
        let Some(Answer { reply, .. }) = answer else { return Ok(()) };
        match reply {
            Reply::Opened { session: id, .. } => {
                session.id = Some(id);
                self.sessions.on_lease(id, session.counts_from + TTL);
            }
            Reply::Queued { .. } => session.stage = Stage::Queued,
            Reply::Finished { .. } => {
                (session.stage, session.ticket) = (Stage::Asking, Ticket(session.ticket.0 + 1))
            }
            Reply::Granted { session: id, ticket, fence } => {
                self.on_holding(self.apps.len() + call.caller, id, ticket, &fence)?;
                self.report.http.grants += 1;
                self.proxies.all[proxy].has_served = true;
                let session = self.proxies.callers[call.caller].session.iter_mut();
                session.for_each(|session| session.stage = Stage::Holding(fence.clone()));
            }
            _ => *slot = None,
        }
        Ok(())
    }
}
