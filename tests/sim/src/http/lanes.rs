//! A proxy: one real `Upstream` for calls and one for renewals, as the product has. To the nodes each is a client.

use core::mem::take;
use core::time::Duration;
use std::collections::BTreeMap;

use palisade_client_core::upstream::{Action, CallId, Failure, Upstream};
use palisade_client_core::{CoreConfig, Input, LinkId};
use palisade_types::{ConnId, Time};

use super::{HttpEvent, Question, Response, Try};
use crate::check::keeping::Way;
use crate::check::{Checked, Violation};
use crate::client::{main_link, side_links};
use crate::world::{ClientInput, Event, NodeInput, Phase, World};

#[derive(Default)]
pub(super) struct Lane {
    /// `None` while the proxy is down.
    upstream: Option<Upstream>,
    life: u64,
    wake: Time,
    links: BTreeMap<LinkId, ConnId>,
    calls: BTreeMap<CallId, Try>,
}

impl World {
    /// Lanes come behind all other clients.
    pub(crate) fn client_of_lane(&self, lane: usize) -> usize {
        self.clients.len() + self.watchers.len() + self.roughs.len() + lane
    }

    pub(crate) fn is_lane(&self, client: usize) -> bool {
        client >= self.client_of_lane(0)
    }

    pub(super) fn start_proxy(&mut self, proxy: usize) -> Checked {
        self.trace.line(|| format!("p{proxy} starts"));
        let allowed = side_links(self.http.rng.next_u64());
        for lane in [2 * proxy, 2 * proxy + 1] {
            let upstream =
                Upstream::new(CoreConfig::new(self.endpoints()), self.http.rng.next_u64(), self.now);
            let lane = &mut self.http.lanes[lane];
            lane.upstream
                .insert(upstream.map_err(|e| Violation::new("config", e.to_string()))?)
                .allow_side_links(allowed);
            lane.wake = Time::FAR;
        }
        if let Some(o) = self.options.http {
            let gap = o.kills.next_gap(&mut self.http.rng);
            self.later(gap, HttpEvent::Kill { proxy });
        }
        Ok(())
    }

    /// The process is killed, and its connections are reset; or its host fails, and nobody is told.
    pub(super) fn kill_proxy(&mut self, proxy: usize) {
        let Some(o) = self.options.http.filter(|_| self.phase == Phase::Storm) else { return };
        self.trace.line(|| format!("p{proxy} dies"));
        self.http.counts.kills += 1;
        let is_silent = self.http.rng.per_mille(300);
        for lane in [2 * proxy, 2 * proxy + 1] {
            let Lane { life, links, calls, .. } = take(&mut self.http.lanes[lane]);
            self.http.lanes[lane].life = life + 1;
            links.into_values().for_each(|conn| self.hang_up(conn, is_silent));
            for to in calls.into_values().filter(|_| !is_silent) {
                self.carry(HttpEvent::Response { to, response: Response::Failed(Failure::Unavailable) });
            }
        }
        let down = o.kills.next_length(&mut self.http.rng);
        self.later(down, HttpEvent::Start { proxy });
    }

    pub(super) fn proxy_is_asked(&mut self, proxy: usize, of: Try, question: Question) -> Checked {
        let at = 2 * proxy + usize::from(matches!(question, Question::Renew(..)));
        let call = CallId(self.http.next_number());
        let lane = &mut self.http.lanes[at];
        let Some(upstream) = &mut lane.upstream else {
            self.carry(HttpEvent::Response { to: of, response: Response::Failed(Failure::Unavailable) });
            return Ok(());
        };
        lane.calls.insert(call, of);
        match question {
            Question::Call(request, wait) => upstream.call(self.now, call, request, wait),
            Question::Renew(token, session) => upstream.renew(self.now, call, vec![(token, session)]),
        }
        self.after_lane(at)
    }

    pub(crate) fn lane_wake(&mut self, client: usize, life: u64) -> Checked {
        let at = client - self.client_of_lane(0);
        let lane = &mut self.http.lanes[at];
        let is_due = lane.life == life && lane.wake <= self.now;
        let Some(upstream) = lane.upstream.as_mut().filter(|_| is_due) else { return Ok(()) };
        lane.wake = Time::FAR;
        upstream.handle(self.now, Input::Tick);
        self.after_lane(at)
    }

    /// A dead proxy has closed all its connections, so nothing of an earlier life arrives.
    pub(crate) fn lane_input(&mut self, client: usize, input: ClientInput) -> Checked {
        let at = client - self.client_of_lane(0);
        let connection = self.links.get_mut(input.conn());
        let (now, link) = (self.now, connection.link);
        let upstream = self.http.lanes[at].upstream.as_mut();
        let Some(upstream) = upstream.filter(|_| !connection.client_closed) else { return Ok(()) };
        match input {
            ClientInput::Connected { .. } => upstream.handle(now, Input::Connected { link }),
            ClientInput::Queued { .. } => upstream.queued(now, link),
            ClientInput::Secured { .. } => upstream.secured(now, link),
            ClientInput::Bytes { bytes, .. } => upstream.handle(now, Input::Received { link, bytes: &bytes }),
            ClientInput::Refused { .. } | ClientInput::Closed { .. } => {
                connection.client_closed = true;
                upstream.handle(now, Input::Disconnected { link });
            }
        }
        self.after_lane(at)
    }

    /// Does what an upstream wants done, and comes back when it asks for it.
    fn after_lane(&mut self, at: usize) -> Checked {
        let (now, client, life) = (self.now, self.client_of_lane(at), self.http.lanes[at].life);
        while let Some(action) = self.http.lanes[at].upstream.as_mut().and_then(|it| it.poll_action(now)) {
            match action {
                Action::Dial { link, endpoint } => {
                    let conn = self.dial(client, life, link, &endpoint)?;
                    self.http.lanes[at].links.insert(link, conn);
                }
                Action::Hangup { link } => {
                    if let Some(conn) = self.http.lanes[at].links.remove(&link) {
                        self.hang_up(conn, false);
                    }
                }
                Action::Send { link, bytes } => {
                    if let Some(&conn) = self.http.lanes[at].links.get(&link) {
                        self.trace.bytes(&bytes);
                        self.send_to_node(conn, NodeInput::Bytes { conn, bytes });
                    }
                }
                Action::LinkUp { .. }
                | Action::LinkDown { .. }
                | Action::Greeted { .. }
                | Action::Awaited { .. } => {
                    self.trace.line(|| format!("c{client}, of p{}: {action:?}", at / 2));
                }
                Action::Answered { call, result } => {
                    self.respond(at, call, result.map_or_else(Response::Failed, Response::Answered))?;
                }
                Action::Renewed { call, result } => {
                    self.respond(at, call, result.map_or_else(Response::Failed, Response::Renewed))?;
                }
            }
        }
        let lane = &mut self.http.lanes[at];
        let next = lane.upstream.as_ref().map_or(Time::FAR, Upstream::next_deadline);
        let next = next.max(now + Duration::from_micros(50));
        if next < lane.wake {
            lane.wake = next;
            self.queue.push(next, Event::Wake { client, life });
        }
        Ok(())
    }

    fn respond(&mut self, lane: usize, call: CallId, response: Response) -> Checked {
        let to = self.http.lanes[lane].calls.remove(&call);
        let to =
            to.ok_or_else(|| Violation::new("L4", format!("a proxy answers {call:?} twice: {response:?}")))?;
        self.carry(HttpEvent::Response { to, response });
        Ok(())
    }

    /// Whether nothing stands between any proxy's renewals and this leader.
    pub(super) fn proxies_reach(&self, leader: usize) -> bool {
        self.http.lanes.iter().enumerate().skip(1).step_by(2).all(|(at, lane)| {
            let conn = main_link(&lane.links, |link| lane.upstream.as_ref()?.role(link));
            let way = self.way_from(self.client_of_lane(at), conn, leader);
            lane.upstream.is_some() && matches!(way, Way::Open | Way::Linked(_))
        })
    }

    /// L4 at the end: every proxy has answered all that it was asked.
    pub(crate) fn finish_proxies(&self) -> Checked {
        match self.http.lanes.iter().flat_map(|lane| lane.calls.values()).next() {
            Some(open) => Err(Violation::new("L4", format!("a proxy never answered {open:?}"))),
            None => Ok(()),
        }
    }
}
