//! The applications. Each works under a lock until it gives that up, or until the latest deadline that it was ever shown:
//! so long a watchdog may let the work go on, also after the session was reported lost.

use core::time::Duration;
use std::collections::BTreeMap;

use palisade_client_core::{
    AcquireSpec, CallId, ClaimId, ClaimResult, Driven, Event, Home, Router, SessionHandle, SessionSpec,
    SideLinks, WriteSpec, margin,
};
use palisade_types::{
    Cause, Class, Fence, Key, Mode, Mutants, Reply, Rng, SessionId, SessionToken, ShardId, Ticket, Time,
    Value,
};
use palisade_wire::Wait;

use super::ways::Peer;
use super::{CLOSE, END, PROMPT, REST_BEGINS, Sharded, config, names};
use crate::check::locks::Believer;
use crate::check::{Checked, Violation, demand};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It has one session, near its keys in the spared shard, and holds the first of them throughout.
    Loyal,
    /// It takes the cluster for one of a single shard.
    Stray,
    /// It uses all shards.
    Roving,
}

struct Session {
    ttl: Duration,
    /// The latest deadline that it was shown.
    shown: Time,
    is_lost: bool,
    /// The client knew the layout when it began to open this.
    was_routed: bool,
    /// The parts that were granted something.
    parts: Vec<SessionId>,
}

struct Claim {
    session: SessionHandle,
    key: Key,
    since: Time,
    grant: Option<(SessionId, Fence)>,
    /// The router has said that it is lost.
    is_lost: bool,
}

pub(super) struct App {
    pub(super) kind: Kind,
    pub(super) router: Router,
    pub(super) stands_until: Time,
    sessions: BTreeMap<SessionHandle, Session>,
    claims: BTreeMap<ClaimId, Claim>,
    pub(super) answers: BTreeMap<CallId, Reply>,
    pub(super) conflicts: u32,
    /// It was granted something by the present cluster.
    pub(super) was_served: bool,
}

impl App {
    pub(super) fn new(kind: Kind, mutants: Mutants, rng: &mut Rng, now: Time) -> App {
        let mut router = Router::new(config(), rng.next_u64(), now).expect("an endpoint");
        router.set_mutants(mutants);
        // Without side links it meets only the first shard.
        if kind != Kind::Stray {
            router.allow_side_links(SideLinks { standbys: true, client: rng.next_u64() });
        }
        let (sessions, claims, answers) = Default::default();
        App { kind, router, stands_until: now, sessions, claims, answers, conflicts: 0, was_served: false }
    }

    pub(super) fn open(&mut self, now: Time, ttl: Duration, home: Home, rng: &mut Rng) -> SessionHandle {
        let token = SessionToken(u128::from(rng.next_u64()) << 64);
        let handle =
            self.router.open_session(now, SessionSpec { ttl, home, ..SessionSpec::default() }, token);
        let was_routed = self.router.layout().is_some();
        self.sessions.insert(
            handle,
            Session { ttl, shown: Time::ZERO, is_lost: false, was_routed, parts: Vec::new() },
        );
        handle
    }

    pub(super) fn acquire(&mut self, now: Time, session: SessionHandle, key: Key, resource: Key, wait: Wait) {
        let spec =
            AcquireSpec { resource: Some(resource), wait, ..AcquireSpec::new(key.clone(), Class::Fenced) };
        let claim = self.router.acquire(now, session, spec);
        self.claims.insert(claim, Claim { session, key, since: now, grant: None, is_lost: false });
    }

    fn close(&mut self, now: Time, session: SessionHandle) {
        self.sessions.remove(&session);
        self.claims.retain(|_, claim| claim.session != session);
        self.router.close_session(now, session);
    }

    fn live(&self) -> Vec<SessionHandle> {
        self.sessions.iter().filter(|(_, session)| !session.is_lost).map(|(handle, _)| *handle).collect()
    }

    /// The grants under which it may be at work.
    fn at_work(&self, now: Time) -> impl Iterator<Item = &(SessionId, Fence)> {
        let is_believed =
            move |claim: &&Claim| self.sessions.get(&claim.session).is_some_and(|it| now < it.shown);
        self.claims.values().filter(is_believed).filter_map(|claim| claim.grant.as_ref())
    }
}

fn one_of<T: Clone>(all: &[T], rng: &mut Rng) -> Option<T> {
    all.get(rng.below(all.len().max(1) as u64) as usize).cloned()
}

impl Sharded {
    pub(super) fn run_app(&mut self, at: usize) -> Checked {
        let now = self.now;
        if now < self.apps[at].stands_until {
            return Ok(());
        }
        self.obey(at)?;
        let app = &mut self.apps[at];
        if now > CLOSE && (now <= END || app.was_served) {
            app.live().into_iter().for_each(|session| app.close(now, session));
        } else if !(REST_BEGINS..=END).contains(&now) && self.rng.per_mille(40) {
            self.act(at);
        }
        self.write(at);
        let app = &self.apps[at];
        let is_late = |claim: &&Claim| claim.grant.is_none() && now.since(claim.since) > PROMPT;
        let late = app.claims.values().filter(|_| app.kind == Kind::Loyal).find(is_late);
        demand(late.is_none(), "L10", || format!("a claim in the spared shard {} waits", self.spared))
    }

    /// Now and then a roving client makes a guarded write in some shard, or reads its keys.
    fn write(&mut self, at: usize) {
        let (now, app) = (self.now, &mut self.apps[at]);
        for (shard, writers) in (0..).zip(&mut self.writers) {
            if app.kind == Kind::Roving
                && now < REST_BEGINS
                && writers.rng.per_mille(5)
                && let Some(session) = one_of(&app.live(), &mut writers.rng)
            {
                let held =
                    app.at_work(now).find(|(part, _)| part.shard == ShardId(shard)).map(|it| it.1.clone());
                writers.step(at, &mut app.router, now, session, held.as_ref());
            }
        }
    }

    fn act(&mut self, at: usize) {
        let (now, shards) = (self.now, self.shards());
        let (app, rng) = (&mut self.apps[at], &mut self.rng);
        let is_loyal = app.kind == Kind::Loyal;
        let shard = if is_loyal { self.spared } else { ShardId(rng.below(shards.into()) as u32) };
        let keys = &self.keys[shard.0 as usize];
        let anchor = &self.keys[self.spared.0 as usize][0];
        let key = match is_loyal && app.claims.is_empty() {
            true => anchor.clone(),
            false => one_of(&keys[usize::from(shard == self.spared)..], rng).expect("a key"),
        };
        app.sessions.retain(|_, session| !session.is_lost || now < session.shown);
        app.claims.retain(|_, claim| app.sessions.contains_key(&claim.session));
        let live = app.live();
        let Some(session) = one_of(&live, rng).filter(|_| is_loyal || live.len() > 1 || rng.per_mille(900))
        else {
            let home = if is_loyal || rng.per_mille(500) { Home::Near(key) } else { Home::Any };
            app.open(now, Duration::from_millis(rng.between(1_500, 5_000)), home, rng);
            return;
        };
        if is_loyal && app.router.deadline(session).is_none() {
            return;
        }
        let releasable =
            |(id, claim): (&ClaimId, &Claim)| (!claim.is_lost && claim.key != *anchor).then_some(*id);
        let claims: Vec<ClaimId> = app.claims.iter().filter_map(releasable).collect();
        match rng.below(40) {
            0 | 1 if !is_loyal => app.close(now, session),
            2..=4 => _ = app.router.write(now, session, WriteSpec::Put { key, value: Value::default() }),
            5..=17 if let Some(claim) = one_of(&claims, rng) => {
                app.claims.remove(&claim);
                app.router.release(now, claim);
            }
            _ if app.claims.values().any(|claim| claim.key == key && !claim.is_lost) => {}
            _ => {
                // Each key has a resource of its own, in any shard.
                let keeper = ShardId((key.len() as u32 + u32::from(key.as_bytes()[1])) % shards);
                let resource = names(&format!("of {key} "), keeper, shards).next().expect("a name");
                let waits = [Wait::No, Wait::Millis(2_000), Wait::Forever];
                let wait = if is_loyal { Wait::No } else { waits[rng.below(3) as usize] };
                app.acquire(now, session, key, resource, wait);
            }
        }
    }

    /// Does what a router wants done.
    pub(super) fn obey(&mut self, at: usize) -> Checked {
        let mut is_told = false;
        while let Some(event) = self.ways.drive(self.now, Peer::App(at), &mut self.apps[at].router) {
            is_told = true;
            self.told(at, event)?;
        }
        let app = &self.apps[at];
        let is_lost = |claim: &Claim| app.sessions.get(&claim.session).is_none_or(|session| session.is_lost);
        let odd = app.claims.values().take_while(|_| is_told).find(|claim| claim.is_lost != is_lost(claim));
        demand(odd.is_none(), "V1", || format!("c{at} has lost some claims of a session, and not all"))
    }

    fn told(&mut self, at: usize, event: Event) -> Checked {
        self.trace.line(|| format!("c{at} is told {event:?}"));
        self.trace.event(self.now, 2, &[at as u64]);
        self.writers
            .iter_mut()
            .zip(&self.logs)
            .try_for_each(|(writers, log)| writers.on_event(log, at, &event))?;
        let app = &mut self.apps[at];
        match event {
            Event::SessionOpened { handle, .. } | Event::Renewed { handle, .. } => self.show(at, handle)?,
            Event::SessionFailed { handle, reason } | Event::SessionLost { handle, reason } => {
                self.report.lost += 1;
                app.sessions.entry(handle).and_modify(|session| session.is_lost = true);
                let is_excused =
                    app.sessions.get(&handle).is_some_and(|it| !it.was_routed && it.shown == Time::ZERO);
                demand(app.kind != Kind::Loyal || is_excused, "L10", || {
                    format!("a session in the spared shard: {reason:?}")
                })?;
            }
            Event::ClaimGranted { claim, fence } => self.granted(at, claim, fence)?,
            Event::ClaimLost { claim, .. } => {
                _ = app.claims.entry(claim).and_modify(|claim| claim.is_lost = true)
            }
            Event::ClaimDone { claim, result } => {
                app.claims.remove(&claim);
                self.report.unreached +=
                    u64::from(app.kind == Kind::Roving && matches!(result, ClaimResult::Refused(_)));
            }
            Event::ResourceConflict { .. } => app.conflicts += 1,
            Event::CallDone { call, result } => {
                app.answers.insert(call, result.map_or_else(Reply::Refused, |reply| *reply));
            }
            _ => {}
        }
        Ok(())
    }

    /// A watchdog may count on each deadline, and so each part that holds something must last until then.
    fn show(&mut self, at: usize, handle: SessionHandle) -> Checked {
        let app = &mut self.apps[at];
        let Some((session, deadline)) = app.sessions.get_mut(&handle).zip(app.router.deadline(handle)) else {
            return Ok(());
        };
        let before = std::mem::replace(&mut session.shown, deadline);
        let held = app.claims.values().filter(|claim| claim.session == handle);
        for (part, _) in held.filter_map(|claim| claim.grant.as_ref()) {
            self.sessions.on_lease(*part, deadline + margin(session.ttl));
        }
        demand(deadline >= before, "V5", || format!("a deadline of c{at} falls from {before} to {deadline}"))
    }

    fn granted(&mut self, at: usize, id: ClaimId, fence: Fence) -> Checked {
        let app = &mut self.apps[at];
        let (Some(handle), Some(part), Some(ticket)) =
            (app.claims.get(&id).map(|claim| claim.session), app.router.holder(id), app.router.ticket(id))
        else {
            // It was given up, or is lost already.
            return Ok(());
        };
        let session =
            app.sessions.get_mut(&handle).ok_or_else(|| Violation::new("V1", "a grant without a session"))?;
        if !session.parts.contains(&part) {
            self.report.parts_anew += u64::from(session.parts.iter().any(|old| old.shard == part.shard));
            session.parts.push(part);
            self.report.further_parts += u64::from(session.parts.len() > 1);
        }
        app.was_served = true;
        self.on_holding(at, part, ticket, &fence)?;
        self.apps[at].claims.entry(id).and_modify(|claim| claim.grant = Some((part, fence)));
        self.show(at, handle)
    }

    /// S1 and S2: a client or a caller is told of a grant.
    pub(super) fn on_holding(
        &mut self,
        client: usize,
        part: SessionId,
        ticket: Ticket,
        fence: &Fence,
    ) -> Checked {
        if let Some(writers) = self.writers.get_mut(part.shard.0 as usize) {
            writers.on_grant(fence);
        }
        // Whom an operator has evicted cannot know it at once: that is what the fence is for.
        let is_evicted = |part: SessionId| {
            matches!(self.groups[part.shard.0 as usize].machine().ended(part), Some(Cause::Evicted { .. }))
        };
        let apps = self.apps.iter().enumerate();
        let of_apps =
            apps.flat_map(|(at, app)| app.at_work(self.now).map(move |(part, held)| (at, *part, held)));
        let of_callers =
            self.proxies.at_work(self.now).map(|(at, part, held)| (self.apps.len() + at, part, held));
        let others: Vec<Believer> = of_apps
            .chain(of_callers)
            .filter(|(_, part, held)| held.key() == fence.key() && !is_evicted(*part))
            .map(|(client, _, held)| Believer { client, fence: held.clone(), mode: Mode::Exclusive })
            .collect();
        if !is_evicted(part) {
            self.locks.on_holding(client, fence, Mode::Exclusive, false, &others)?;
        }
        self.locks.on_granted(part, ticket, fence)
    }
}
