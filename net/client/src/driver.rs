//! The task behind a client: turns the core's actions into connections and answers, and gives it
//! what arrives and what time it is.

mod claims;
mod drain;
mod sessions;

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use foldhash::fast::FixedState;
use palisade_client_core::{
    Action, CallId, ClaimId, Conflict, Core, Event, Input, LinkError, SessionHandle, SideLinks, WriteId,
};
use palisade_types::{Reply, Time};
use rustix::rand::{GetRandomFlags, getrandom};
use tokio::sync::mpsc;

use crate::claim::Report;
use crate::client::Trouble;
use crate::clock::{self, Alarm};
use crate::command::{Answer, Command, DrainSender, HolderWrite, Opened, Tag};
use crate::config::ClientConfig;
use crate::error::{CallError, ConnectError, LostReason};
use crate::link::Dialer;
use crate::links::{Ended, Links};
use crate::rejections::Rejections;
use claims::ClaimEntry;
use sessions::SessionEntry;

/// Commands taken in one turn before the core's actions are carried out.
const TURN: usize = 256;
/// How long the task goes on, once nobody holds a handle, to bring closes and releases home.
const LINGER: Duration = Duration::from_secs(5);

/// Nobody outside chooses the keys, so the hash needs no secret.
type Map<K, V> = HashMap<K, V, FixedState>;

pub(crate) struct Driver {
    core: Core,
    alarm: Alarm,
    orders: mpsc::UnboundedReceiver<Command>,
    links: Links,
    session_tags: Map<Tag, SessionHandle>,
    sessions: Map<SessionHandle, SessionEntry>,
    /// The sessions that are being shut down, and how far that is.
    drains: Map<SessionHandle, DrainSender>,
    claims: Map<ClaimId, ClaimEntry>,
    call_tags: Map<Tag, CallId>,
    calls: Map<CallId, Answer<Reply>>,
    write_tags: Map<Tag, WriteId>,
    writes: Map<WriteId, (Tag, Answer<()>)>,
    trouble: Trouble,
    rejections: Rejections,
    /// Nobody holds a handle any more.
    alone: bool,
}

/// What woke the task.
enum Woken {
    Order(Command),
    /// The core has been told.
    Link(Option<Ended>),
    Alarm,
    /// Nobody holds a handle any more.
    Alone,
}

impl Driver {
    pub(crate) fn new(
        config: &ClientConfig,
        side_links: SideLinks,
        orders: mpsc::UnboundedReceiver<Command>,
        trouble: Trouble,
        dialer: Dialer,
    ) -> Result<Driver, ConnectError> {
        let mut core = Core::new(config.for_core(), u64::from_le_bytes(random()?), clock::now())
            .map_err(|e| ConnectError::Config(e.to_string()))?;
        core.allow_side_links(side_links);
        Ok(Driver {
            core,
            alarm: Alarm::new()?,
            orders,
            links: Links::new(dialer),
            session_tags: Map::default(),
            sessions: Map::default(),
            drains: Map::default(),
            claims: Map::default(),
            call_tags: Map::default(),
            calls: Map::default(),
            write_tags: Map::default(),
            writes: Map::default(),
            trouble,
            rejections: Rejections::new(&config.endpoints),
            alone: false,
        })
    }

    /// Runs until nobody holds a handle, and a little longer to say goodbye.
    pub(crate) async fn run(mut self) {
        loop {
            match self.next().await {
                Ok(Woken::Alone) => break,
                Ok(woken) => self.turn(woken),
                // Without a clock nothing can be promised: every guard is lost with this task.
                Err(error) => return tracing::error!(%error, "the timer failed; the client stops"),
            }
        }
        let goodbye = async {
            while !self.core.is_idle() {
                match self.next().await {
                    Ok(Woken::Alone) | Err(_) => return,
                    Ok(woken) => self.turn(woken),
                }
            }
        };
        // Whatever is not brought home by then ends with its session.
        let _ = tokio::time::timeout(LINGER, goodbye).await;
    }

    async fn next(&mut self) -> io::Result<Woken> {
        self.alarm.set_before(self.core.next_deadline(), self.core.next_expiry())?;
        tokio::select! {
            // A node whose answer lies here is not late. The core looks at leases before any input.
            biased;
            ended = self.links.deliver(&mut self.core) => Ok(Woken::Link(ended)),
            rung = self.alarm.rung() => rung.map(|()| Woken::Alarm),
            order = self.orders.recv(), if !self.alone => match order {
                Some(order) => Ok(Woken::Order(order)),
                None => {
                    self.alone = true;
                    Ok(Woken::Alone)
                }
            },
        }
    }

    /// Takes what woke us and what else is there, then does what the core says.
    fn turn(&mut self, woken: Woken) {
        // Counted before the clock is read, so that no wait begins earlier than it was asked for.
        let orders = self.orders.len().min(TURN);
        let now = clock::now();
        match woken {
            Woken::Alarm => self.core.handle(now, Input::Tick),
            Woken::Link(Some((endpoint, end))) => {
                self.trouble.note_end(&endpoint, &end);
                self.trouble.reject(self.rejections.ended(&endpoint, &end));
            }
            Woken::Order(order) => self.order(now, order),
            Woken::Link(None) | Woken::Alone => (),
        }
        for _ in 0..orders {
            let Ok(order) = self.orders.try_recv() else { break };
            self.order(now, order);
        }
        while let Some(action) = self.core.poll_action() {
            self.perform(action);
        }
    }

    fn order(&mut self, now: Time, order: Command) {
        match order {
            Command::Open { tag, spec, lease, lost, reply } => {
                self.open(now, spec, SessionEntry::new(tag, lease, lost, reply));
            }
            Command::Reconnect => self.links.ids().for_each(|link| self.core.reconnect(now, link)),
            Command::Close { tag, reply } => self.close(now, tag, reply),
            Command::Drain { tag, reply } => self.drain(now, tag, reply),
            Command::Acquire { session, spec, reporter } => self.acquire(now, session, spec, reporter),
            Command::Release(claim) => self.release(now, &claim),
            Command::Downgrade { claim, reply } => self.downgrade(now, &claim, reply),
            Command::WriteAsHolder { claim, tag, what, reply } => {
                self.write_as_holder(now, &claim, tag, what, reply);
            }
            Command::Abandon(claim) => self.abandon(now, &claim),
            Command::Write { session, tag, spec, reply } => {
                if let Err(refused) = self.admit(session) {
                    return drop(reply.send(Err(refused)));
                }
                let write = self.core.write(now, session, spec);
                self.write_tags.insert(tag, write);
                self.writes.insert(write, (tag, reply));
            }
            Command::DropWrite { tag } => {
                if let Some(write) = self.write_tags.remove(&tag) {
                    self.writes.remove(&write);
                    self.core.drop_write(now, write);
                }
            }
            Command::Read { tag, request, reply } => {
                let call = self.core.call(now, *request);
                self.call_tags.insert(tag, call);
                self.calls.insert(call, reply);
            }
            Command::DropRead { tag } => {
                if let Some(call) = self.call_tags.remove(&tag)
                    && self.calls.remove(&call).is_some()
                {
                    self.core.drop_call(call);
                }
            }
        }
    }

    fn write_as_holder(&mut self, now: Time, claim: &Report, tag: Tag, what: HolderWrite, reply: Answer<()>) {
        // A holder whose session shuts down may still save its progress, but no longer speaks as a leader.
        let may = |entry: &ClaimEntry| !(entry.is_lost() && matches!(what, HolderWrite::Proclaim(_)));
        let Some((claim, _)) = self.claim_of(claim).filter(|(_, entry)| may(entry)) else {
            return drop(reply.send(Err(CallError::SessionLost(LostReason::Closed))));
        };
        let write = match what {
            HolderWrite::Proclaim(value) => self.core.proclaim(now, claim, value),
            HolderWrite::Note { value, release } => self.core.set_note(now, claim, value, release),
            HolderWrite::FinishRun { status, stopped: false } => self.core.finish_run(now, claim, status),
            HolderWrite::FinishRun { status, stopped: true } => self.core.stop_run(now, claim, status),
        };
        self.write_tags.insert(tag, write);
        self.writes.insert(write, (tag, reply));
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Dial { link, endpoint } => self.links.dial(link, endpoint, &self.core),
            Action::Hangup { link } => self.links.hang_up(link),
            Action::Send { link, bytes } => self.links.send(link, bytes, &self.core),
            Action::Event(event) => self.event(event),
        }
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::SessionOpened { handle, session, ttl, gone_within, short_ttl } => {
                self.session_opened(Opened { handle, session, ttl, gone_within, short_ttl });
            }
            Event::Renewed { handle, deadline } => self.session_renewed(handle, deadline),
            Event::SessionDelayed { refusal, .. } => self.trouble.note(refusal.to_string()),
            Event::ClaimDelayed { claim, refusal } => self.claim_delayed(claim, refusal),
            Event::SessionFailed { handle, reason } | Event::SessionLost { handle, reason } => {
                self.session_over(handle, LostReason::of_core(reason));
            }
            Event::SessionClosed { handle } => self.session_over(handle, LostReason::Closed),
            Event::CallDone { call, result } => {
                if let Some(reply) = self.calls.remove(&call) {
                    let _ = reply.send(result.map(|r| *r).map_err(CallError::Refused));
                }
            }
            Event::WriteDone { write, result } => self.write_over(write, result.map_err(CallError::Refused)),
            Event::WriteLost { write, reason } => {
                self.write_over(write, Err(CallError::SessionLost(LostReason::of_core(reason))));
            }
            Event::LinkUp { endpoint, node, leader } => {
                tracing::debug!(endpoint, %node, ?leader, "connected");
                self.rejections.admitted(&endpoint);
                self.trouble.note_cluster(self.core.cluster());
                if leader.is_none() {
                    // The client may stay there until there is one.
                    self.trouble.note_link(&endpoint, &LinkError::NotLeader { leader });
                }
            }
            Event::LinkDown { endpoint, error } => {
                tracing::debug!(endpoint, ?error, "disconnected");
                self.trouble.note_link(&endpoint, &error);
                self.trouble.reject(self.rejections.left(&endpoint, &error));
            }
            Event::ClaimQueued { claim, place, holder } => {
                if let Some(entry) = self.claims.get(&claim) {
                    entry.reporter.queue(place, holder);
                }
            }
            Event::ClaimGranted { claim, fence } => self.claim_granted(claim, fence),
            Event::ClaimConflict { claim, conflict } => {
                if let Some(entry) = self.claims.get(&claim) {
                    entry.reporter.warn(conflict);
                }
            }
            Event::ResourceConflict { key, conflict } => {
                let Conflict { resource, other, keys } = conflict;
                tracing::warn!(%key, %resource, %other, keys, "another key protects the same resource");
            }
            Event::ClaimDowngraded { claim, fence } => self.claim_converted(claim, Ok(fence)),
            Event::ClaimKept { claim, refusal } => self.claim_converted(claim, Err(refusal)),
            Event::ClaimDone { claim, result } => self.claim_done(claim, result),
            Event::ClaimLost { claim, reason } => self.claim_lost(claim, LostReason::of_core(reason)),
        }
    }

    fn write_over(&mut self, write: WriteId, result: Result<(), CallError>) {
        if let Some((tag, reply)) = self.writes.remove(&write) {
            self.write_tags.remove(&tag);
            let _ = reply.send(result);
        }
    }
}

/// Random bytes of the kernel.
pub(crate) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    let mut filled = 0;
    while filled < N {
        match getrandom(&mut bytes[filled..], GetRandomFlags::empty()) {
            Ok(n) => filled += n,
            Err(rustix::io::Errno::INTR) => (),
            Err(e) => return Err(e.into()),
        }
    }
    Ok(bytes)
}
