//! Probes: beside its usual work and on the same connection, each client tries to lock a key that nobody else wants.

use core::time::Duration;
use std::collections::BTreeMap;

use palisade_client_core::{
    AcquireSpec, ClaimId, ClaimResult, Event as Told, LostReason, SessionHandle, SessionSpec,
};
use palisade_types::{Class, Key, LimitKind, Refusal, SessionId, SessionToken, Ticket, Time};

use super::Obstacle;
use crate::check::Checked;
use crate::world::World;

/// The TTL of a probe's session, which must be able to expire before the run ends.
const TTL: Duration = Duration::from_secs(10);

/// Turns are fair among connections, but not within one. So a client that has waited for so long adds no more requests
/// of its own, while the clients that were served keep up the load.
const PATIENCE: Duration = Duration::from_secs(3);

/// A key that has never been used. Many of the access policies allow its prefix.
pub(crate) fn free_key(client: usize, now: Time) -> Key {
    Key::new(&format!("hot-0/{client}/{}", now.since(Time::ZERO).as_micros())).expect("a name")
}

/// One client's attempts to get a free lock.
#[derive(Clone)]
pub(crate) struct Probe<A> {
    pub(crate) attempt: Option<A>,
    pub(crate) is_served: bool,
    /// The limit that last refused an attempt, and when.
    limit: Option<(LimitKind, Time)>,
}

impl<A> Probe<A> {
    const NEW: Probe<A> = Probe { attempt: None, is_served: false, limit: None };

    pub(crate) fn on_refused(&mut self, now: Time, refusal: &Refusal) {
        self.limit = refusal.limit_kind().map(|kind| (kind, now)).or(self.limit);
        // A client that the access policy forbids to lock is owed only that answer.
        self.is_served |= refusal.is_not_allowed() || refusal.limit_kind() == Some(LimitKind::AccessDocument);
    }
}

/// The probes of a round.
#[derive(Default)]
pub(crate) struct Probes {
    began: Time,
    /// When a leader last rejected each client at its connection limit.
    pub(super) rejected: BTreeMap<usize, Time>,
    /// When the log and the state were last proved to be full.
    pub(super) proved: BTreeMap<Obstacle, Time>,
    clients: Vec<Probe<(SessionHandle, ClaimId)>>,
    callers: Vec<Probe<(SessionId, Ticket)>>,
}

impl Probes {
    pub(super) fn new(began: Time, clients: usize, callers: usize) -> Probes {
        Probes {
            began,
            rejected: BTreeMap::new(),
            proved: BTreeMap::new(),
            clients: vec![Probe::NEW; clients],
            callers: vec![Probe::NEW; callers],
        }
    }

    /// The probe of a caller of the HTTP API that has yet to be served.
    pub(crate) fn of_caller(&mut self, caller: usize) -> Option<&mut Probe<(SessionId, Ticket)>> {
        self.callers.get_mut(caller).filter(|probe| !probe.is_served)
    }

    /// Whether a client does nothing but wait for its lock.
    pub(crate) fn holds_back(&self, client: usize, now: Time) -> bool {
        self.clients.get(client).is_some_and(|probe| !probe.is_served && now >= self.began + PATIENCE)
    }

    /// The same for a caller of the HTTP API, which could otherwise cancel its probe again and again.
    pub(crate) fn caller_holds_back(&self, caller: usize, now: Time) -> bool {
        self.callers.get(caller).is_some_and(|probe| !probe.is_served && now >= self.began + PATIENCE)
    }

    /// Whether a client also gives up its earlier requests. Each would take a turn, for which the deadline has no time.
    pub(crate) fn withdraws(&self, client: usize, now: Time) -> bool {
        self.holds_back(client, now) && now >= self.began + 3 * PATIENCE
    }

    pub(super) fn unserved(&self) -> impl Iterator<Item = usize> {
        let served =
            self.clients.iter().map(|it| it.is_served).chain(self.callers.iter().map(|it| it.is_served));
        served.enumerate().filter(|(_, is_served)| !is_served).map(|(client, _)| client)
    }

    /// The limit that is proved to have kept this client from its lock.
    pub(super) fn obstacle(&self, client: usize, now: Time) -> Option<Obstacle> {
        // The pauses between attempts double, with jitter, so an attempt in the first quarter of the wait cannot be
        // the latest.
        let is_recent = |at: &Time| at.since(self.began) >= now.since(self.began) / 4;
        let mut limits = self.clients.iter().map(|it| it.limit).chain(self.callers.iter().map(|it| it.limit));
        let told = match limits.nth(client)?.filter(|(_, at)| is_recent(at)) {
            Some((LimitKind::Log, _)) => Some(Obstacle::LogFull),
            Some((LimitKind::StateBytes, _)) => Some(Obstacle::StateFull),
            _ => None,
        };
        told.filter(|told| self.proved.get(told).is_some_and(is_recent))
            .or(self.is_rejected(client, now).then_some(Obstacle::ConnectionsFull))
    }

    /// Whether the client has been kept out for most of its wait.
    fn is_rejected(&self, client: usize, now: Time) -> bool {
        self.rejected.get(&client).is_some_and(|at| at.since(self.began) >= now.since(*at))
    }

    /// A client whose usual work is to lock free keys has got one at this time.
    pub(crate) fn on_lock(&mut self, client: usize, granted: Time) {
        if let Some(probe) = self.clients.get_mut(client) {
            probe.is_served |= granted > self.began;
        }
    }

    /// A client's attempt has ended with its process.
    pub(crate) fn on_restart(&mut self, client: usize) {
        if let Some(probe) = self.clients.get_mut(client) {
            probe.attempt = None;
        }
    }

    /// Demands no more for this client.
    pub(super) fn settle(&mut self, client: usize) {
        match client.checked_sub(self.clients.len()) {
            Some(caller) => self.callers[caller].is_served = true,
            None => self.clients[client].is_served = true,
        }
    }
}

impl World {
    /// Each client that has no lock yet, and no attempt under way, opens a session and asks for a lock.
    pub(super) fn run_probes(&mut self) -> Checked {
        for client in 0..self.calm.probes.clients.len() {
            let (probe, c) = (&mut self.calm.probes.clients[client], &mut self.clients[client]);
            let Some(core) = c.core.as_mut().filter(|_| !probe.is_served && probe.attempt.is_none()) else {
                continue;
            };
            let (local, token) = (c.clock.local(self.now), SessionToken(u128::from(c.rng.next_u64())));
            let session = core.open_session(local, SessionSpec { ttl: TTL, ..SessionSpec::default() }, token);
            let spec = AcquireSpec::new(free_key(client, self.now), Class::Advisory);
            probe.attempt = Some((session, core.acquire(local, session, spec)));
            self.after_client(client)?;
        }
        Ok(())
    }

    pub(crate) fn tell_probe(&mut self, client: usize, event: &Told) {
        let Some(probe) = self.calm.probes.clients.get_mut(client) else { return };
        let Some((session, own)) = probe.attempt else { return };
        match event {
            Told::SessionDelayed { handle, refusal } if *handle == session => {
                return probe.on_refused(self.now, refusal);
            }
            Told::ClaimDelayed { claim, refusal } if *claim == own => {
                return probe.on_refused(self.now, refusal);
            }
            Told::ClaimGranted { claim, .. } if *claim == own => probe.is_served = true,
            Told::ClaimDone { claim, result: ClaimResult::Refused(refusal) }
            | Told::ClaimLost { claim, reason: LostReason::Refused(refusal) }
                if *claim == own =>
            {
                probe.on_refused(self.now, refusal)
            }
            Told::ClaimDone { claim, .. } | Told::ClaimLost { claim, .. } if *claim == own => {}
            _ => return,
        }
        probe.attempt = None;
        self.close(client, session);
    }

    pub(super) fn replace_probes(&mut self, new: Probes) -> Checked {
        let old = core::mem::replace(&mut self.calm.probes, new);
        for (client, probe) in old.clients.into_iter().enumerate() {
            let Some((session, _)) = probe.attempt else { continue };
            self.close(client, session);
            self.after_client(client)?;
        }
        Ok(())
    }
}
