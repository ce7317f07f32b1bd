//! The client's background task. It passes commands from the handles to the pure router, and passes the router's events
//! back.

mod claims;
mod drain;
mod explain;
mod jobs;
mod leftovers;
mod queues;
mod sessions;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::time::Duration;

use foldhash::fast::FixedState;
use palisade_client_core::{
    CallId, ClaimId, Conflict, Driven, Event, Layout, Router, SessionHandle, SideLinks, WriteId, WriteSpec,
};
use palisade_types::{Explain, NodeId, Refusal, Reply, ShardId, Time};
use tokio::sync::mpsc;

use crate::errors::error::{CallError, ConnectError, LostReason};
use crate::settings::config::ClientConfig;
use crate::state::claim::Report;
use crate::state::command::{Answer, ClientSignal, Command, HolderWrite, Opened, Tag, Work, Written};
use crate::system::clock;
use crate::system::random::random;
use crate::system::throttle::Throttle;
use crate::transport::links::{Links, Notice};
use claims::ClaimEntry;
use drain::{Drain, OpenBlock};
use explain::Explanations;
use jobs::{Recording, Unsettled};
use leftovers::Leftovers;
use queues::Queues;
use sessions::SessionEntry;

/// Commands taken in one turn before the router's actions are carried out.
const TURN: usize = 256;
/// With more waiting commands than this, the task yields after each turn.
const BACKLOG: usize = 8 * TURN;
/// How long the task goes on, once nobody holds a handle, to bring closes and releases home.
const LINGER: Duration = Duration::from_secs(5);

/// Nobody outside chooses the keys, so the hash needs no secret.
type Map<K, V> = HashMap<K, V, FixedState>;

/// Who waits for a read or a write.
enum Waiter {
    Call(Answer<Reply>),
    Greeting(Answer<Layout>),
    Write(SessionHandle, Answer<()>),
    GuardedWrite(SessionHandle, Answer<Written>),
}

pub(crate) struct Driver {
    router: Router,
    orders: mpsc::UnboundedReceiver<Command>,
    links: Links,
    session_tags: Map<Tag, SessionHandle>,
    sessions: Map<SessionHandle, SessionEntry>,
    drains: Vec<Drain>,
    blocks: BTreeMap<(SessionHandle, ClaimId), OpenBlock>,
    claims: Map<ClaimId, ClaimEntry>,
    /// When claims with a limit on their wait end, unless a leader is at work on them; and when longest holds end.
    limits: BTreeSet<(Time, ClaimId)>,
    queues: Queues,
    leftovers: Leftovers,
    unsettled: Map<ClaimId, Unsettled>,
    recordings: Map<WriteId, Recording>,
    /// When to warn that a session's renewals are failing.
    renewal_warnings: BTreeSet<(Time, SessionHandle)>,
    explanations: Explanations,
    call_timeout: Duration,
    /// The router's number for each read or write that somebody waits for. Calls and writes never share one.
    work_tags: Map<Tag, u64>,
    replies: Map<u64, Waiter>,
    /// The last leader of each shard, for the log.
    leaders: BTreeMap<ShardId, NodeId>,
    conflict_lines: Throttle,
    loss_lines: Throttle,
    client_signal: ClientSignal,
    /// Nobody holds a handle any more.
    alone: bool,
}

impl Driver {
    pub(crate) fn new(
        config: &ClientConfig,
        side_links: SideLinks,
        orders: mpsc::UnboundedReceiver<Command>,
        links: Links,
        client_signal: ClientSignal,
    ) -> Result<Driver, ConnectError> {
        let mut router = Router::new(config.for_core(), u64::from_le_bytes(random()?), clock::now())?;
        router.allow_side_links(side_links);
        router.keep_leftovers();
        Ok(Driver {
            router,
            orders,
            leaders: BTreeMap::new(),
            links,
            session_tags: Map::default(),
            sessions: Map::default(),
            drains: Vec::new(),
            blocks: BTreeMap::new(),
            claims: Map::default(),
            limits: BTreeSet::new(),
            explanations: Explanations::new(config.parent_owners.clone()),
            call_timeout: config.call_timeout,
            work_tags: Map::default(),
            replies: Map::default(),
            conflict_lines: Throttle::default(),
            loss_lines: Throttle::default(),
            queues: Queues::default(),
            leftovers: Leftovers::default(),
            unsettled: Map::default(),
            recordings: Map::default(),
            renewal_warnings: BTreeSet::new(),
            client_signal,
            alone: false,
        })
    }

    /// Runs until nobody holds a handle, and a little longer to say goodbye.
    pub(crate) async fn run(mut self) {
        while !self.alone || !self.unsettled.is_empty() {
            if let Err(error) = self.turn().await {
                // Without a clock nothing can be promised, so every guard is lost with this task.
                return tracing::error!(%error, "the timer failed; the client stops");
            }
            // The runtime notices replies and alarms only between polls, and renewals need both.
            if self.orders.len() > BACKLOG {
                tokio::task::yield_now().await;
            }
        }
        let goodbye = async { while !self.router.is_idle() && self.turn().await.is_ok() {} };
        // Whatever is not brought home by then ends with its session.
        let _ = tokio::time::timeout(LINGER, goodbye).await;
    }

    /// Waits for a socket, the alarm or an order, takes what else is there, and does what the router says.
    async fn turn(&mut self) -> io::Result<()> {
        let limit = self.limits.first().map_or(Time::FAR, |(at, _)| *at).min(self.explanations.next());
        let warning = self.renewal_warnings.first().map_or(Time::FAR, |(at, _)| *at);
        let limit = limit.min(warning).min(self.queues.next_deadline());
        let limit = self.drains.iter().map(Drain::next_step).fold(limit, Time::min);
        let expiry = self.router.next_expiry();
        let first = tokio::select! {
            biased;
            woken = self.links.wait(&mut self.router, limit, expiry) => woken.map(|()| None)?,
            order = self.orders.recv(), if !self.alone => {
                self.alone = order.is_none();
                order
            }
        };
        // Counted before the clock is read, so that no wait begins earlier than it was asked for.
        let orders = self.orders.len().min(TURN);
        let now = clock::now();
        first.into_iter().for_each(|order| self.order(now, order));
        for _ in 0..orders {
            let Ok(order) = self.orders.try_recv() else { break };
            self.order(now, order);
        }
        // Answers that have come go before the limits.
        self.poll(now);
        if self.end_unserved_claims(now) | self.explain_waits(now) {
            self.poll(now);
        }
        while self.advance_drains(now)
            | self.advance_queues(now)
            | self.leftovers.advance(&mut self.router, now)
        {
            self.poll(now);
        }
        self.warn_of_late_renewals(now);
        self.warn_of_new_leaders();
        Ok(())
    }

    fn warn_of_new_leaders(&mut self) {
        for (shard, leader) in self.router.leaders() {
            if let Some(before) = self.leaders.insert(shard, leader).filter(|before| *before != leader) {
                tracing::warn!(%shard, %before, %leader, "the leader has changed");
            }
        }
    }

    fn order(&mut self, now: Time, order: Command) {
        match order {
            Command::Open { tag, spec, lease, lost, reply } => {
                self.open(now, spec, SessionEntry::new(tag, lease, lost, reply));
            }
            Command::Reconnect => self.links.ids().for_each(|link| self.router.reconnect(now, link)),
            Command::Close(tag) => self.close(now, tag, None),
            Command::Drain(plan, reply) => self.drain(now, plan, reply),
            Command::AwaitLeftovers(reply) => self.leftovers.waiters.push(reply),
            Command::FinishRun { claim, result, reply } => self.finish_run(now, &claim, result, reply),
            Command::Acquire { session, spec, is_late, reporter } => {
                self.acquire(now, session, spec, is_late, reporter)
            }
            Command::Release(claim) => {
                self.release(now, &claim);
                self.end_block(&claim);
            }
            Command::LimitHold(claim, until) => self.limit_hold(&claim, until),
            Command::Downgrade { claim, reply } => self.downgrade(now, &claim, reply),
            Command::Abandon(claim) => {
                self.abandon(now, &claim);
                self.end_block(&claim);
            }
            Command::Begin(tag, work) => {
                if let Some((number, waiter)) = self.begin(now, work) {
                    self.work_tags.insert(tag, number);
                    self.replies.insert(number, waiter);
                }
            }
            Command::Withdraw(tag) => {
                let Some(number) = self.work_tags.remove(&tag) else { return };
                match self.replies.remove(&number) {
                    Some(Waiter::Write(..) | Waiter::GuardedWrite(..)) => {
                        self.router.drop_write(now, WriteId(number))
                    }
                    Some(_) => self.router.drop_call(CallId(number)),
                    None => {}
                }
            }
        }
    }

    /// The router repeats what a follower refuses, unless it has given up on a key's shard.
    fn refused(&self, refusal: Refusal, session: Option<SessionHandle>) -> CallError {
        match (refusal, session.and_then(|session| self.sessions.get(&session))) {
            (Refusal::NotLeader { .. }, Some(entry)) => self.links.diagnosis.unavailable(entry.ttl),
            (refusal, _) => CallError::Refused(refusal),
        }
    }

    /// Hands work to the router, unless it is refused here.
    fn begin(&mut self, now: Time, work: Work) -> Option<(u64, Waiter)> {
        let (written, reply) = match work {
            Work::Call { shard, request, reply } => {
                return Some((self.router.call_at(now, shard, *request).0, Waiter::Call(reply)));
            }
            Work::Greet { shard, request, reply } => {
                return Some((self.router.greet(now, shard, *request).0, Waiter::Greeting(reply)));
            }
            Work::Share { member, reply } => {
                let Some(call) = member.id.get().and_then(|claim| self.router.ask_share(now, *claim)) else {
                    let reason = member.lost_now().unwrap_or(LostReason::Released);
                    return reply.send(Err(CallError::SessionLost(reason))).ok().and(None);
                };
                return Some((call.0, Waiter::Call(reply)));
            }
            Work::Reserve { claim, new, reply } => {
                let Some(call) = claim.id.get().and_then(|id| self.router.reserve(now, *id, new)) else {
                    let reason = claim.lost_now().unwrap_or(LostReason::Released);
                    return reply.send(Err(CallError::SessionLost(reason))).ok().and(None);
                };
                return Some((call.0, Waiter::Call(reply)));
            }
            Work::GuardedWrite { session, write, reply } => {
                let write = self.router.write(now, session, WriteSpec::Guarded(write));
                return Some((write.0, Waiter::GuardedWrite(session, reply)));
            }
            Work::Write { session, spec, reply } => {
                (Ok((self.router.write(now, session, spec), session)), reply)
            }
            Work::WriteAsHolder { claim, what, reply } => (self.write_as_holder(now, &claim, what), reply),
        };
        match written {
            Ok((write, session)) => Some((write.0, Waiter::Write(session, reply))),
            Err(error) => reply.send(Err(error)).ok().and(None),
        }
    }

    fn write_as_holder(
        &mut self,
        now: Time,
        report: &Report,
        what: HolderWrite,
    ) -> Result<(WriteId, SessionHandle), CallError> {
        let (claim, entry) = self.claim_of(report).ok_or(CallError::SessionLost(LostReason::Closed))?;
        let session = entry.queue.session;
        let write = match what {
            HolderWrite::Proclaim(value) => self.router.proclaim(now, claim, value),
            HolderWrite::Note { value, release } => self.router.set_note(now, claim, value, release),
        };
        Ok((write, session))
    }

    fn fail_write(
        &mut self,
        now: Time,
        write: WriteId,
        error: impl FnOnce(&Driver, SessionHandle) -> CallError,
    ) {
        match self.replies.remove(&write.0) {
            Some(Waiter::Write(session, reply)) => _ = reply.send(Err(error(self, session))),
            Some(Waiter::GuardedWrite(session, reply)) => _ = reply.send(Err(error(self, session))),
            _ => self.job_recorded(now, write, |driver, session| Err(error(driver, session))),
        }
    }

    fn poll(&mut self, now: Time) {
        while let Some(notice) = self.links.poll(&mut self.router, now) {
            match notice {
                Notice::Event(event) => self.event(now, event),
                Notice::Rejected(_, error) => self.links.diagnosis.reject(error),
                Notice::Mixed(mixture) => self.links.diagnosis.reject_mixture(mixture),
                Notice::Up(..) => {}
            }
        }
    }

    fn event(&mut self, now: Time, event: Event) {
        match event {
            Event::SessionOpened { handle, session, ttl, gone_within, short_ttl } => {
                let cluster = self.router.identity();
                self.session_opened(Opened { handle, session, ttl, gone_within, short_ttl, cluster });
            }
            Event::Renewed { handle, deadline } => self.session_renewed(handle, deadline),
            Event::SessionDelayed { refusal, .. } => self.links.diagnosis.note(None, refusal.explain()),
            Event::ClaimDelayed { claim, refusal } => self.claim_delayed(now, claim, refusal),
            Event::SessionFailed { handle, reason } => self.session_over(handle, LostReason::of_core(reason)),
            Event::SessionLost { handle, reason } => self.session_lost(handle, LostReason::of_core(reason)),
            Event::SessionClosed { handle } => self.session_over(handle, LostReason::Closed),
            Event::CallDone { call, result } => match (self.replies.remove(&call.0), result) {
                (Some(Waiter::Call(reply)), result) => {
                    _ = reply.send(result.map(|it| *it).map_err(CallError::Refused))
                }
                (Some(Waiter::Greeting(reply)), Err(refusal)) => {
                    _ = reply.send(Err(CallError::Refused(refusal)))
                }
                _ => _ = self.leftovers.calls.remove(&call),
            },
            Event::Greeted { call } => {
                if let Some(Waiter::Greeting(reply)) = self.replies.remove(&call.0) {
                    let _ = reply.send(self.router.layout().ok_or(CallError::Refused(Refusal::ClusterReset)));
                }
            }
            Event::WriteDone { write, result: Ok(()) } => {
                if let Some(Waiter::Write(_, reply)) = self.replies.remove(&write.0) {
                    let _ = reply.send(Ok(()));
                }
                self.job_recorded(now, write, |_, _| Ok(()));
            }
            Event::Written { write, result } => {
                if let Some(Waiter::GuardedWrite(_, reply)) = self.replies.remove(&write.0) {
                    let _ = reply.send(Ok(result));
                }
            }
            Event::WriteDone { write, result: Err(refusal) } => {
                self.fail_write(now, write, |driver, session| driver.refused(refusal, Some(session)));
            }
            Event::WriteLost { write, reason } => {
                self.fail_write(now, write, |_, _| CallError::SessionLost(LostReason::of_core(reason)));
            }
            Event::Displaced { handle } => {
                _ = self.sessions.get(&handle).map(|it| it.lease.displaced.notify_one())
            }
            Event::ClaimQueued { claim, place, holder } => self.claim_queued(now, claim, place, holder),
            Event::ClaimGranted { claim, fence } => self.claim_granted(now, claim, fence),
            Event::ClaimConflict { claim, conflict } => {
                if let Some(entry) = self.claims.get(&claim) {
                    entry.reporter.warn(conflict);
                }
            }
            Event::ResourceConflict { key, conflict } => {
                let Conflict { resource, other, keys } = conflict;
                if self.conflict_lines.allows(now) {
                    tracing::warn!(%key, %resource, %other, keys, "another key protects the same resource");
                }
            }
            Event::ClaimDowngraded { claim, fence } => self.claim_converted(claim, Ok(fence)),
            Event::ClaimKept { claim, refusal } => self.claim_converted(claim, Err(refusal)),
            Event::ClaimDone { claim, result } => self.claim_done(now, claim, result),
            Event::ClaimLost { claim, reason } => self.claim_lost(now, claim, reason),
        }
    }
}
