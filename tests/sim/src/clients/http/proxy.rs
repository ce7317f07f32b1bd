//! A proxy: the real `Upstream`, with one connection for calls and one for renewals. To the nodes it is a client.

use core::mem::take;
use std::collections::BTreeMap;

use palisade_client_core::upstream::{Action, Answer, Awaited, CallId, Failure, Route, Upstream};
use palisade_client_core::{Driven, Input};
use palisade_types::write::Write;
use palisade_types::{Outcome, Refusal, Reply, SessionId, Time};
use palisade_wire::Request;

use super::{HttpEvent, Question, Response, Try};
use crate::check::keeping::Way;
use crate::check::{Checked, Violation};
use crate::clients::driver::side_links;
use crate::nodes::node::SHARD;
use crate::world::{ClientInput, Phase, World};

const ROUTE: Route = Route { shard: SHARD, shards: Some(1) };

#[derive(Default)]
pub(super) struct Proxy {
    /// `None` while the proxy is down.
    upstream: Option<Upstream>,
    life: u64,
    wake: Time,
    /// Whose each call is, and of which session.
    calls: BTreeMap<CallId, (Try, Option<SessionId>)>,
    /// The calls that are guarded writes.
    writes: BTreeMap<CallId, Write>,
}

impl World {
    /// Proxies come behind all other clients.
    pub(crate) fn client_of_proxy(&self, proxy: usize) -> usize {
        self.clients.len() + self.watchers.len() + self.roughs.len() + proxy
    }

    pub(crate) fn is_proxy(&self, client: usize) -> bool {
        client >= self.client_of_proxy(0)
    }

    pub(super) fn start_proxy(&mut self, proxy: usize) {
        let (client, seed) = (self.client_of_proxy(proxy), self.http.rng.next_u64());
        self.trace.line(|| format!("p{proxy} starts as c{client}"));
        let mut upstream = Upstream::for_cluster(self.core_config(), seed, self.now).expect("an endpoint");
        upstream.set_mutants(self.options.mutants);
        upstream.allow_side_links(side_links(seed));
        let p = &mut self.http.proxies[proxy];
        (p.upstream, p.wake) = (Some(upstream), Time::FAR);
        if let Some(o) = self.options.http {
            let gap = o.kills.next_gap(&mut self.http.rng);
            self.later(gap, HttpEvent::Kill { proxy });
        }
    }

    /// The process is killed, and its connections are reset; or its host fails, and nobody is told.
    pub(super) fn kill_proxy(&mut self, proxy: usize) {
        let Some(o) = self.options.http.filter(|_| self.phase == Phase::Storm) else { return };
        self.trace.line(|| format!("p{proxy} dies"));
        self.http.counts.kills += 1;
        let is_silent = self.http.rng.per_mille(300);
        let Proxy { life, calls, .. } = take(&mut self.http.proxies[proxy]);
        self.http.proxies[proxy].life = life + 1;
        self.hang_up_all(self.client_of_proxy(proxy), is_silent);
        for (to, _) in calls.into_values().filter(|_| !is_silent) {
            self.carry(HttpEvent::Response { to, response: Response::Failed(Failure::Unavailable) });
        }
        let down = o.kills.next_length(&mut self.http.rng);
        self.later(down, HttpEvent::Start { proxy });
    }

    pub(super) fn proxy_is_asked(&mut self, proxy: usize, of: Try, question: Question) -> Checked {
        let call = CallId(self.http.next_number());
        let p = &mut self.http.proxies[proxy];
        let Some(upstream) = &mut p.upstream else {
            self.carry(HttpEvent::Response { to: of, response: Response::Failed(Failure::Unavailable) });
            return Ok(());
        };
        match question {
            Question::Call(request, wait) => {
                p.calls.insert(call, (of, request.session()));
                if let Request::Write { write, .. } = request.inner() {
                    self.writers.check.doubts.on_proxy_asked(write);
                    p.writes.insert(call, write.clone());
                }
                upstream.call_at(self.now, call, ROUTE, request, wait);
            }
            Question::Renew(token, session) => {
                p.calls.insert(call, (of, Some(session)));
                upstream.renew_at(self.now, call, ROUTE, vec![(token, session)]);
            }
        }
        self.after_proxy(proxy)
    }

    pub(crate) fn proxy_wake(&mut self, client: usize, life: u64) -> Checked {
        let proxy = client - self.client_of_proxy(0);
        let p = &mut self.http.proxies[proxy];
        let is_due = p.life == life && p.wake <= self.now;
        let Some(upstream) = p.upstream.as_mut().filter(|_| is_due) else { return Ok(()) };
        p.wake = Time::FAR;
        upstream.handle(self.now, Input::Tick);
        self.after_proxy(proxy)
    }

    pub(crate) fn proxy_input(&mut self, client: usize, input: ClientInput) -> Checked {
        let proxy = client - self.client_of_proxy(0);
        let Some(upstream) = &mut self.http.proxies[proxy].upstream else { return Ok(()) };
        self.links.deliver(upstream, self.now, input);
        self.after_proxy(proxy)
    }

    /// Does what an upstream wants done, and comes back when it asks for it.
    fn after_proxy(&mut self, proxy: usize) -> Checked {
        let process = (self.client_of_proxy(proxy), self.http.proxies[proxy].life);
        while let Some(end) =
            self.next_event(process, self.now, |world| world.http.proxies[proxy].upstream.as_mut())?
        {
            let (call, response) = match end {
                Action::Answered { call, result } => (call, result.map(Response::Answered)),
                Action::Awaited { call, result } => (call, result.map(Response::Awaited)),
                Action::Renewed { call, result } => (call, result.map(Response::Renewed)),
                other => return Err(Violation::new("L4", format!("nobody has asked a proxy for {other:?}"))),
            };
            self.respond(proxy, call, response.unwrap_or_else(Response::Failed))?;
        }
        let p = &self.http.proxies[proxy];
        let next = p.upstream.as_ref().map_or(Time::FAR, Upstream::next_deadline);
        self.http.proxies[proxy].wake = self.wake_at(process, next, p.wake);
        Ok(())
    }

    fn respond(&mut self, proxy: usize, call: CallId, response: Response) -> Checked {
        let twice = || Violation::new("L4", format!("a proxy answers {call:?} twice: {response:?}"));
        let (to, session) = self.http.proxies[proxy].calls.remove(&call).ok_or_else(twice)?;
        if let Some(write) = self.http.proxies[proxy].writes.remove(&call)
            && let Response::Failed(Failure::Refused(refusal)) = &response
            && !matches!(refusal, Refusal::TicketFinished { outcome: Outcome::Unknown, .. })
        {
            self.writers.check.on_proxy_refused(&write)?;
        }
        let waiting = match &response {
            Response::Answered(Answer { reply: Reply::Queued { ticket, .. }, .. }) => {
                session.zip(Some(Some(*ticket)))
            }
            Response::Awaited(awaited) if *awaited == Awaited::default() => session.zip(Some(None)),
            _ => None,
        };
        let client = self.client_of_proxy(proxy);
        let has = |conn| self.links.get(conn).client == client && !self.links.get(conn).client_closed;
        waiting.map_or(Ok(()), |claim| self.http.askers.on_still_waiting(claim, has))?;
        self.carry(HttpEvent::Response { to, response });
        Ok(())
    }

    /// Whether nothing stands between any proxy and this leader.
    pub(super) fn proxies_reach(&self, leader: usize) -> bool {
        self.http.proxies.iter().enumerate().all(|(proxy, p)| {
            let (client, Some(upstream)) = (self.client_of_proxy(proxy), &p.upstream) else { return false };
            let mut conns = self.links.main_links(client, upstream).map(Some).chain([None]);
            conns.all(|conn| matches!(self.way_from(client, conn, leader), Way::Open | Way::Linked(_)))
        })
    }

    /// L4 at the end: every proxy has answered all that it was asked.
    pub(crate) fn finish_proxies(&self) -> Checked {
        match self.http.proxies.iter().flat_map(|proxy| proxy.calls.values()).next() {
            Some(open) => Err(Violation::new("L4", format!("a proxy never answered {open:?}"))),
            None => Ok(()),
        }
    }
}
