//! Random sequences of commands: machine, twin and model must agree on every effect and every read.

mod fleets;
mod named;
mod pooled;
mod reserved;
mod service;
mod written;

use super::*;
use palisade_types::{ClusterLimit, Epoch, NodeId, OperatorAct, Rng, Term, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::string::String;

/// What a world is like: how many of everything, and how often what is done.
struct Shape {
    limits: ClusterLimits,
    tokens: u64,
    keys: u64,
    commands: u64,
    /// Of a thousand commands, how many end a session.
    ends: u64,
    /// Whether tickets are mostly new, rather than drawn again and again.
    fresh: bool,
    /// Of a thousand acquires, how many are shared.
    shared: u64,
    /// Of a thousand commands, how many are about notes and jobs.
    kept: u64,
    /// Whether callers have names, and documents come and go.
    named: bool,
    /// Whether the cluster rises to the newest version on the way, and its limits change from then on.
    changing: bool,
    /// Of a thousand commands, how many are about pools. With any, runs are offered and stopped, and leaders tell dates.
    pooled: u64,
    /// Of a thousand commands, how many are an earlier one again. With any, the cluster keeps digests of writes.
    repeats: u64,
    /// Of a thousand commands, how many are guarded writes. With any, the machine restarts from its snapshots.
    writes: u64,
    /// Of a thousand commands, how many drain a place or pause a job, or undo that.
    service: u64,
    /// Of a thousand commands, how many make, change or end a reservation.
    reservations: u64,
    /// Whether the cluster has budgets from the start, and most acquires name one of many resources.
    budgets: bool,
    /// Whether the cluster has reserves from the start, and claims to resources are pinned and unpinned.
    reserves: bool,
    /// Whether policies have exceptions, placeholders in their limits, and quotas of bytes.
    accounts: bool,
    /// Whether leaders leap, also to dates that are past.
    leaps: bool,
    /// Whether most puts are registrations, and sessions join pools.
    fleets: bool,
}

struct Run {
    world: World,
    rng: Rng,
    keys: Vec<Key>,
    /// Every session ever opened, with the next ticket it would draw.
    sessions: Vec<(SessionId, u64)>,
    /// The claims that were offered their runs, and have not asked again.
    offers: BTreeSet<(SessionId, Ticket)>,
    reached: BTreeMap<String, u64>,
}

impl Run {
    fn opening(rng: &mut Rng, shape: &Shape) -> Command {
        let tags =
            |rng: &mut Rng| rng.per_mille(500).then(|| name(["x", "yy", "cleanup-z"][rng.below(3) as usize]));
        let token = SessionToken(u128::from(rng.below(shape.tokens)));
        let ttl_ms = [0, 500, 40_000, 3][(rng.below(1000) / 300) as usize];
        Command::OpenSession { token, ttl_ms, owner: tags(rng), incarnation: tags(rng) }
    }

    /// Mostly a live session, now and then one that may have ended.
    fn session(&mut self) -> usize {
        let live: Vec<SessionId> = self.world.machine.sessions_iter().map(|s| s.session).collect();
        if live.is_empty() || self.rng.per_mille(50) {
            return self.rng.below(self.sessions.len() as u64) as usize;
        }
        let id = live[self.rng.below(live.len() as u64) as usize];
        self.sessions.iter().position(|s| s.0 == id).unwrap()
    }

    fn command(&mut self, shape: &Shape) -> Command {
        let rng = &mut self.rng;
        if self.sessions.is_empty() || rng.per_mille(60) {
            return Run::opening(rng, shape);
        }
        if shape.reserves && rng.per_mille(120) {
            let [resource, key] = [(); 2].map(|()| self.keys[rng.below(shape.keys) as usize].clone());
            return Command::PinResource { resource, key, pinned: rng.per_mille(300) };
        }
        if rng.per_mille(2) {
            let version = rng.between(1, u64::from(ClusterVersion::NEWEST.0)) as u16;
            return Command::RaiseVersion { version: ClusterVersion(version) };
        }
        if rng.per_mille(30) {
            return Command::Sweep { releases: rng.below(4) as u32 };
        }
        let at = self.session();
        let (session, next) = self.sessions[at];
        let rng = &mut self.rng;
        if rng.per_mille(shape.ends) {
            let silent_ms = rng.below(9_000);
            let cause = if rng.per_mille(300) { Cause::Closed } else { Cause::Expired { silent_ms } };
            let release_now = [0, 1, 2, 50, 60][rng.below(5) as usize];
            return Command::EndSession { session, cause, release_now, outage: None };
        }
        if rng.per_mille(60) {
            let key = self.keys[rng.below(shape.keys) as usize].clone();
            let last = self.world.machine.describe(&key, 0).epoch.0;
            let epoch = Epoch(last.saturating_sub([0, 0, 0, 1, 2, 4, 9][rng.below(7) as usize]));
            let (rows, _) = self.world.machine.list_sessions(None, 1_000);
            let closed = rows.iter().find(|row| row.quarantined && rng.per_mille(700));
            let session = closed.map_or(session, |row| row.session);
            let act = match rng.below(7) {
                0 => OperatorAct::ReportDead { session },
                1 => OperatorAct::Evict { session },
                2 => OperatorAct::Retire { key, epoch },
                3 => {
                    let to = rng.per_mille(500).then(|| NodeId(rng.between(1, 3) as u32));
                    OperatorAct::Transfer { term: Term(rng.between(1, 9)), to }
                }
                _ => OperatorAct::ForceRelease { key, epoch },
            };
            let release_now = rng.below(3) as u32;
            let release_now = act.ends().map_or(0, |_| release_now);
            return Command::Operator { by: name("ops"), reason: name("test"), act, release_now };
        }
        let low = if shape.fresh { next.saturating_sub(3) } else { u64::from(!rng.per_mille(20)) };
        let ticket = if rng.per_mille(400) { next } else { rng.between(low.min(next), next + 1) };
        if ticket == next {
            self.sessions[at].1 += 1;
        }
        let ticket = Ticket(ticket);
        let held = |t: &u64| {
            self.world.machine.claim(session, Ticket(*t)).is_some_and(|it| it != crate::ClaimView::Queued)
        };
        let other = (1..next).rev().find(held).filter(|_| rng.per_mille(800));
        let other = Ticket(other.unwrap_or_else(|| rng.between(low.min(next), next + 1)));
        let value = |rng: &mut Rng| Value::from(["", "v", "w"][rng.below(3) as usize].as_bytes());
        let waiting = (1..next).map(Ticket).find(|it| self.world.machine.should_expect_offer(session, *it));
        if let Some(ticket) = waiting.filter(|_| rng.per_mille(300)) {
            return Command::ExpectOffer { session, ticket };
        }
        match rng.below(26) {
            19 if rng.per_mille(300) => Command::WithdrawOffer { session, ticket: other },
            20 | 21 => {
                let key = self.keys[rng.below(shape.keys) as usize].clone();
                let value = std::vec![rng.below(250) as u8; [0, 1, 9, 16_384][rng.below(4) as usize]];
                Command::Put { session, ticket, key, value: value.into() }
            }
            22 | 23 => {
                let key = self.keys[rng.below(shape.keys) as usize].clone();
                Command::Delete { session, ticket, key }
            }
            24 | 25 => {
                let key = self.keys[rng.below(shape.keys) as usize].clone();
                Command::ClaimResource { resource: name(["bucket", "db", "x"][rng.below(3) as usize]), key }
            }
            0..=10 => {
                let key = self.keys[rng.below(shape.keys) as usize].clone();
                let class = if rng.per_mille(150) { Class::Fenced } else { Class::Advisory };
                let resource = rng.per_mille(300).then(|| name(["db", "bucket"][rng.below(2) as usize]));
                let is_own = shape.budgets && rng.per_mille(700);
                let resource =
                    if is_own { Some(self.keys[rng.below(shape.keys) as usize].clone()) } else { resource };
                let registers = !shape.budgets || rng.per_mille(900);
                let mode = if rng.per_mille(shape.shared) { Mode::Shared } else { Mode::Exclusive };
                let on_death = if rng.per_mille(300) { OnDeath::Quarantine } else { OnDeath::Release };
                let wait = rng.per_mille(700);
                Command::Acquire { session, ticket, key, class, resource, mode, wait, on_death, registers }
            }
            11 | 12 => {
                let key = self.keys[rng.below(shape.keys) as usize].clone();
                Command::Campaign { session, ticket, key, value: value(rng), wait: rng.per_mille(700) }
            }
            13 => Command::Proclaim { session, ticket, leads: other, value: value(rng) },
            14 | 15 => Command::Downgrade { session, ticket, holds: other },
            16 => Command::Release { session, ticket },
            17 => Command::ReleaseOverheld { session, ticket },
            _ => Command::Cancel { session, ticket, timeout: rng.per_mille(500) },
        }
    }

    /// A command about a note or a job, mostly under a new ticket, and by a holder where it needs one.
    fn note_or_job_command(&mut self, shape: &Shape) -> Command {
        let at = self.session();
        let ((session, next), rng) = (self.sessions[at], &mut self.rng);
        let ticket = if rng.per_mille(900) { next } else { rng.between(next.saturating_sub(3), next) };
        self.sessions[at].1 = next.max(ticket + 1);
        let claim = |ticket: &u64| self.world.machine.claim(session, Ticket(*ticket));
        let held =
            (1..next).find(|t| matches!(claim(t), Some(crate::ClaimView::Held(_))) && rng.per_mille(700));
        match held.or_else(|| rng.per_mille(100).then(|| rng.below(next))) {
            Some(holds) if rng.per_mille(400) => once::finish(session, ticket, holds, rng.below(3) as u8),
            Some(holds) => {
                let value = std::vec![rng.below(250) as u8; [0, 1, 9, 2_000, 16_384][rng.below(5) as usize]];
                notes::set(session, ticket, holds, &value, rng.per_mille(400))
            }
            None => {
                // Locks meet the jobs on every third key. Slots move on, as days do.
                let key = self.keys[rng.below(shape.keys) as usize / 3 * 3].clone();
                let slot = name(&std::format!("day {}", self.world.index / 100 + rng.below(2)));
                let tries = (rng.between(1, 3) as u16).try_into().unwrap();
                let (ticket, wait) = (Ticket(ticket), rng.per_mille(850));
                Command::Once { session, ticket, key, slot, tries, wait, on_offer: false }
            }
        }
    }

    /// What leaders write of themselves and of those who were heard.
    fn call_roll(&mut self, rng: &mut Rng) {
        let effects = match rng.below(4) {
            0 => self.world.lead(),
            1 => {
                let mut began = self.world.machine.leaderships().to_vec();
                began.retain(|_| rng.per_mille(800));
                began.iter_mut().for_each(|leadership| leadership.ago_ms = rng.below(100_000));
                let began = began.into_iter().map(crate::Leadership::to_bytes).collect();
                self.world.apply(&Command::Leaderships { began })
            }
            _ => {
                let all = rng.per_mille(200);
                let some = self.sessions.iter().filter(|_| !all && rng.per_mille(300));
                let sessions = some.map(|(session, _)| session.opened.0.to_le_bytes()).take(crate::HEARD_MAX);
                self.world.apply(&Command::Heard { sessions: sessions.collect() })
            }
        };
        self.note(&effects);
    }

    /// Sets one limit to about what the small worlds have, now and then from a revision that is past.
    fn change_a_limit(&mut self, rng: &mut Rng) {
        self.world.apply(&Command::RaiseVersion { version: ClusterVersion::LIMITS });
        // No leader proposes a limit that the cluster's version lacks.
        let known: Vec<_> =
            ClusterLimit::ALL.iter().filter(|it| it.min_version() == ClusterVersion::LIMITS).collect();
        let limit = *known[rng.below(known.len() as u64) as usize];
        let value = limit.bounds().start() + rng.below(2 * small().get(limit));
        let revision = self.world.machine.limits().revision.0 / rng.between(1, 2);
        self.world.apply(&set_limits::set(&rights::admin(), &[(limit, value)], revision));
        let rows = self.world.machine.limits().rows;
        let is_above = rows.iter().any(|row| row.used > Some(row.value));
        *self.reached.entry("above a limit".into()).or_insert(0) += u64::from(is_above);
    }

    /// Opens a session with a TTL near the limit, which another shard or an operator may have just changed.
    fn try_a_ttl(&mut self, rng: &mut Rng) {
        let ttl_ms = rng.between(1, 12) * 60_000;
        let revision = self.world.machine.limits().revision.0;
        match rng.below(10) {
            0 => self.world.apply(&set_limits::set(
                &rights::admin(),
                &[(ClusterLimit::TtlMax, ttl_ms)],
                revision,
            )),
            1..4 => self.world.apply(&Command::SeenTtl { ttl_ms: ttl_ms as u32 }),
            _ => Vec::new(),
        };
        let (token, ttl_ms) =
            (SessionToken(rng.next_u64().into()), self.world.machine.ttl_max_ms() + rng.below(2) as u32);
        let effects =
            self.world.apply(&Command::OpenSession { token, ttl_ms, owner: None, incarnation: None });
        self.note(&effects);
    }

    /// Takes a key from its holder, and now and then lets an owner release what it has lost.
    fn lose_a_claim(&mut self, rng: &mut Rng) {
        let key = self.keys[rng.below(self.keys.len() as u64) as usize].clone();
        self.world.apply(&operators::force(&key, self.world.machine.describe(&key, 0).epoch.0));
        let machine = &self.world.machine;
        let lost =
            |&(session, _): &(SessionId, u64)| machine.lost(session).map(move |ticket| (session, ticket));
        let chosen = self.sessions.iter().flat_map(lost).find(|_| rng.per_mille(200));
        if let Some((session, ticket)) = chosen {
            self.world.apply(&Command::Release { session, ticket });
            *self.reached.entry("lost claim released".into()).or_insert(0) += 1;
        }
    }

    fn note(&mut self, effects: &[Effect]) {
        for effect in effects {
            if let Effect::SessionOpened { session, .. } = effect {
                self.sessions.push((*session, 1));
            }
            if let Effect::Reply(Reply::Granted { fence, .. }) | Effect::Granted { fence, .. } = effect
                && fence.barrier() < fence.epoch()
            {
                *self.reached.entry("barrier below epoch".into()).or_insert(0) += 1;
            }
            let text = std::format!("{effect:?}");
            let mut words = text.split([' ', '(', ')', '{']).filter(|w| !w.is_empty());
            let mut kind = String::from(words.next().unwrap_or(""));
            for _ in 0..2 {
                if matches!(kind.rsplit(' ').next(), Some("Reply" | "Refused")) {
                    kind = std::format!("{kind} {}", words.next().unwrap_or(""));
                }
            }
            *self.reached.entry(kind).or_insert(0) += 1;
        }
    }
}

/// Runs one world; returns how often each kind of effect was seen.
fn run(seed: u64, shape: &Shape) -> BTreeMap<String, u64> {
    let run = run_world(seed, shape, true);
    run.reached
}

/// Commands, each with where it stands.
pub(super) type Log = Vec<(Applied, Vec<u8>)>;

/// The commands of a few worlds, and their limits.
pub(super) fn logs(seeds: u64) -> Vec<(ClusterLimits, Log)> {
    let mut logs = Vec::new();
    for seed in 0..seeds {
        for i in 0..shapes().len() {
            logs.push(log(seed, i));
        }
    }
    logs
}

/// The same of one world.
pub(super) fn log(seed: u64, world: usize) -> (ClusterLimits, Log) {
    let shape = &shapes()[world];
    (shape.limits, run_world(seed * 4 + world as u64, shape, false).world.log)
}

fn raise_version(world: &mut World, shape: &Shape) {
    let raises = [
        (shape.kept > 0, if shape.named { ClusterVersion::ACCESS } else { ClusterVersion::NOTES }),
        (shape.pooled > 0, ClusterVersion::POOLS),
        (shape.repeats > 0 || shape.writes > 0, ClusterVersion::REPEATS),
        (shape.budgets, ClusterVersion::BUDGETS),
        (shape.reserves, ClusterVersion::RESERVES),
        (shape.accounts, ClusterVersion::ACCOUNTS),
        (shape.leaps || shape.fleets, ClusterVersion::LEAPS),
    ];
    for (_, version) in raises.into_iter().filter(|(is_needed, _)| *is_needed) {
        world.apply(&Command::RaiseVersion { version });
    }
}

fn run_world(seed: u64, shape: &Shape, is_compared: bool) -> Run {
    let key = |n| if shape.named { std::format!("key {}/{n}", n % 4) } else { std::format!("key {n}") };
    let mut keys: Vec<Key> = (0..shape.keys).map(|n| name(&key(n))).collect();
    if shape.pooled > 0 {
        pooled::name_like_places(&mut keys);
    }
    let world = World::with(shape.limits);
    let (sessions, offers, reached) = Default::default();
    let mut run = Run { world, rng: Rng::new(seed), keys, sessions, offers, reached };
    let (mut leaders, mut explainer) = (Rng::new(seed ^ 0x1ead), Rng::new(seed ^ 0xe8));
    raise_version(&mut run.world, shape);
    let mut earlier: Vec<Command> = Vec::new();
    for n in 0..shape.commands {
        if leaders.per_mille(60) {
            run.call_roll(&mut leaders);
        }
        if shape.leaps && leaders.per_mille(30) {
            run.try_a_ttl(&mut leaders);
        }
        if shape.leaps && leaders.per_mille(30) {
            run.world.apply(&Command::Leap { date_ms: pools::DATE + n + leaders.below(100) });
        }
        if shape.changing && n > 200 && leaders.per_mille(40) {
            run.change_a_limit(&mut leaders);
        }
        if shape.changing && leaders.per_mille(60) {
            run.lose_a_claim(&mut leaders);
        }
        if shape.writes > 0 && explainer.per_mille(100) {
            waits::explain_at_random(&mut run.world, &run.sessions, &mut explainer);
        }
        let is_kept = shape.kept > 0 && !run.sessions.is_empty() && run.rng.per_mille(shape.kept);
        let command = if is_kept { run.note_or_job_command(shape) } else { run.command(shape) };
        let command = if shape.pooled > 0 { run.pooled(shape, command) } else { command };
        let command = if shape.writes > 0 { run.written(shape, command) } else { command };
        let command = if shape.service > 0 { run.serviced(shape, command) } else { command };
        let command = if shape.fleets { run.in_fleet(command) } else { command };
        let command = if shape.reservations > 0 { run.reserved(shape, command) } else { command };
        let command = if shape.named { run.named(shape, command) } else { command };
        let is_repeat = shape.repeats > 0 && run.rng.per_mille(shape.repeats);
        let repeat =
            is_repeat.then(|| earlier.iter().nth_back(run.rng.below(20) as usize).cloned()).flatten();
        let command = repeat.unwrap_or(command);
        earlier.push(command.clone());
        let is_reopened = matches!(command, Command::OpenSession { token, .. }
            if run.world.machine.ended.find_token(token).is_some());
        run.world.clock_ms += run.rng.below(50);
        let is_unknown = match &command {
            Command::Operator { act: OperatorAct::Retire { key, .. }, .. } => {
                run.world.machine.describe(key, 0).class.is_none()
            }
            _ => false,
        };
        let (pools, before) = (run.world.model.pools(), run.before_write(&command));
        let effects = run.world.apply(&command);
        run.note_pools(&pools, &command, &effects);
        run.note_service(&effects);
        run.note_write(before, &command, &effects);
        run.note(&effects);
        run.note_access(&effects);
        let done = match (&command, &effects[..]) {
            (Command::Downgrade { .. }, [Effect::Reply(Reply::Granted { .. }), ..]) => {
                "Reply Granted again as shared"
            }
            (_, [_, Effect::SessionOpened { .. }]) if is_reopened => "token opened again",
            (_, [Effect::Reply(Reply::Refused(Refusal::TicketFinished { outcome: Outcome::Done, .. }))])
                if is_repeat =>
            {
                "repeat of a write"
            }
            (Command::Proclaim { .. }, [Effect::Reply(Reply::Finished { .. })]) => "proclaimed",
            (Command::FinishRun { .. }, [Effect::Reply(Reply::Finished { .. }), ..]) => "run finished",
            _ if !run.world.machine.noted().is_empty() => "noted",
            (Command::Operator { act: OperatorAct::Retire { .. }, .. }, [Effect::Reply(reply)])
                if is_unknown && *reply == (Reply::OperatorDone { action: Revision(run.world.index) }) =>
            {
                "claims of a key without a record withdrawn"
            }
            _ => "",
        };
        *run.reached.entry(done.into()).or_insert(0) += 1;
        *run.reached.entry("quarantine".into()).or_insert(0) +=
            run.world.machine.counts().quarantined_sessions;
        if is_compared {
            run.world.machine.check();
        }
        if run.world.machine.backlog_len() > 0 {
            *run.reached.entry("backlog".into()).or_insert(0) += 1;
        }
        if is_compared && (n % 16 == 0 || n + 1 == shape.commands) {
            run.world.compare(&run.keys);
            compare_claims(&run);
        }
        if is_compared && shape.writes > 0 && n % 200 == 199 {
            run.restart(shape);
            run.compare_restored(shape);
        }
    }
    *run.reached.entry("floor".into()).or_insert(0) += run.world.machine.epoch_floor().0;
    run
}

/// The views of sessions and claims agree with the listings, which agree with the model.
fn compare_claims(run: &Run) {
    let machine = &run.world.machine;
    let (mut rows, _) = machine.list_sessions(None, 1_000);
    rows.retain(|row| !row.quarantined);
    let views: Vec<_> = machine.sessions_iter().collect();
    assert_eq!(rows.len(), views.len());
    for (row, view) in rows.iter().zip(views) {
        assert_eq!((row.session, row.held, row.waiting), (view.session, view.held, view.waiting));
        assert_eq!(row.values, view.values);
        assert_eq!(machine.session(view.session), Some(view));
        assert_eq!(machine.ended(view.session), None);
        let next = run.sessions.iter().find(|s| s.0 == view.session).unwrap().1;
        let open = (0..=next + 1).filter_map(|t| machine.claim(view.session, Ticket(t)));
        let (mut held, mut queued) = (0, 0);
        for claim in open {
            match claim {
                crate::ClaimView::Held(fence) if machine.pool(fence.key()).is_some() => {
                    assert!(machine.pool_members(fence.key(), 0).iter().any(|it| it.session == view.session));
                    held += 1;
                }
                crate::ClaimView::Held(fence) => {
                    let holders = machine.describe(fence.key(), 0).holders;
                    let mut mine = holders.iter().filter(|h| h.session == view.session);
                    assert!(mine.any(|h| h.epoch == fence.epoch()), "{fence} is of a holder");
                    let first = holders.iter().find(|h| h.reservation().is_none()).unwrap();
                    assert!(fence.barrier() <= first.epoch, "nobody holds below {fence}");
                    held += 1;
                }
                crate::ClaimView::Queued | crate::ClaimView::Offered => queued += 1,
            }
        }
        assert_eq!((held, queued), (view.held, view.waiting));
    }
    for &(session, _) in &run.sessions {
        assert_eq!(machine.ended(session), run.world.model.ended(session));
    }
}

/// Also those of the golden snapshot.
pub(super) fn small() -> ClusterLimits {
    ClusterLimits {
        sessions: 6,
        keys_per_session: 5,
        waiters_per_key: 4,
        idle_keys: 3,
        claims: 18,
        ended_sessions: 5,
        state_bytes: 20_000,
        resource_claims: 6,
    }
}

fn shapes() -> [Shape; 23] {
    let roomy = ClusterLimits { idle_keys: 4, ended_sessions: 30, ..ClusterLimits::default() };
    let usual = Shape {
        limits: small(),
        tokens: 1_000_000,
        keys: 5,
        commands: 1_000,
        ends: 20,
        fresh: true,
        shared: 300,
        kept: 0,
        named: false,
        changing: false,
        pooled: 0,
        repeats: 0,
        writes: 0,
        service: 0,
        reservations: 0,
        budgets: false,
        reserves: false,
        accounts: false,
        leaps: false,
        fleets: false,
    };
    [
        Shape { tokens: 30, keys: 7, ends: 30, fresh: false, ..usual },
        Shape { keys: 4, ends: 60, shared: 700, ..usual },
        Shape { limits: roomy, keys: 3, commands: 1_500, ends: 15, shared: 500, ..usual },
        Shape { limits: roomy, tokens: 40, keys: 90, commands: 2_000, ends: 10, shared: 800, ..usual },
        Shape { commands: 800, ends: 40, shared: 200, kept: 500, ..usual },
        Shape { limits: roomy, keys: 12, shared: 200, kept: 600, ..usual },
        Shape { commands: 1_500, ends: 25, shared: 500, kept: 200, named: true, ..usual },
        Shape { limits: roomy, keys: 12, commands: 1_500, kept: 350, named: true, ..usual },
        Shape { keys: 9, commands: 1_500, kept: 100, changing: true, ..usual },
        Shape { keys: 12, ends: 40, kept: 150, pooled: 450, changing: true, ..usual },
        Shape { limits: roomy, keys: 12, commands: 1_500, kept: 450, pooled: 300, ..usual },
        Shape { limits: roomy, keys: 10, commands: 1_500, kept: 150, pooled: 400, named: true, ..usual },
        Shape { tokens: 9, keys: 9, ends: 70, kept: 300, repeats: 200, ..usual },
        Shape {
            keys: 12,
            commands: 1_500,
            ends: 60,
            kept: 80,
            pooled: 80,
            changing: true,
            writes: 400,
            ..usual
        },
        Shape { limits: roomy, keys: 12, kept: 150, named: true, writes: 400, ..usual },
        Shape { limits: roomy, keys: 9, commands: 1_200, ends: 0, writes: 950, ..usual },
        Shape { limits: roomy, keys: 8, kept: 500, pooled: 300, writes: 10, service: 120, ..usual },
        Shape {
            limits: ClusterLimits { idle_keys: 8, ..small() },
            keys: 12,
            kept: 60,
            pooled: 60,
            writes: 60,
            budgets: true,
            ..usual
        },
        Shape { limits: roomy, keys: 40, ends: 40, writes: 10, budgets: true, ..usual },
        Shape { keys: 6, pooled: 60, writes: 60, budgets: true, reserves: true, ..usual },
        Shape {
            limits: ClusterLimits { resource_claims: 12, ..roomy },
            keys: 5,
            changing: true,
            writes: 10,
            budgets: true,
            reserves: true,
            ..usual
        },
        // Only a session that expires before its first request frees its token.
        Shape { limits: roomy, tokens: 12, commands: 500, ends: 700, repeats: 50, ..usual },
        Shape { keys: 8, kept: 150, pooled: 150, writes: 100, budgets: true, leaps: true, ..usual },
    ]
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn random_commands_have_the_same_effects_as_in_the_model() {
    agree_with_the_model(4);
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn many_more_random_commands_have_the_same_effects_as_in_the_model() {
    let reached = agree_with_the_model(20);
    for rare in ["claims of a key without a record withdrawn", "offer taken", "token opened again"]
        .into_iter()
        .chain(written::RARE)
    {
        assert!(reached.get(rare).is_some_and(|count| *count >= 10), "{rare}: {reached:#?}");
    }
}

/// Returns how often each case was reached.
fn agree_with_the_model(seeds: u64) -> BTreeMap<String, u64> {
    let shapes = shapes();
    let mut reached = BTreeMap::new();
    for seed in 0..seeds {
        for (i, shape) in shapes.iter().enumerate().filter(|(_, shape)| shape.service == 0) {
            for (kind, count) in run(seed * 4 + i as u64, shape) {
                *reached.entry(kind).or_insert(0) += count;
            }
        }
    }
    for kind in [
        "Granted",
        "Reply Granted",
        "Reply Queued",
        "Reply Denied",
        "Reply Finished",
        "Reply Opened",
        "Reply SessionClosed",
        "SessionOpened",
        "SessionEnded",
        "Reply Refused SessionEnded",
        "Reply Refused SessionFull",
        "Reply Refused QuotaExceeded",
        "Reply Refused BadRequest",
        "Reply Refused ClassMismatch",
        "Reply Refused TicketMismatch",
        "Reply Refused TicketFinished",
        "Reply Refused NotHeld",
        "Reply Refused InUse",
        "Reply OperatorDone",
        "Reply PutDone",
        "Reply Deleted",
        "Reply Refused OwnedByOther",
        "Reply ResourceClaimed",
        "Forced",
        "Leaderships",
        "barrier below epoch",
        "quarantine",
        "Reply Granted again as shared",
        "proclaimed",
        "noted",
        "run finished",
        "SlotOver",
        "Reply SlotOver",
        "backlog",
        "floor",
        "Dismissed",
        "not allowed",
        "access-applied",
        "session-taken-over",
        "sessions of",
        "keys of",
        "keys under",
        "waiters of",
        "waiters under",
        "notes, jobs and lasting keys under",
        "above a limit",
        "lost claim released",
        "repeat of a write",
        "lasting key restored",
    ]
    .into_iter()
    .chain(pooled::CASES)
    .chain(written::CASES)
    {
        let count: u64 = reached.get(kind).copied().unwrap_or(0);
        assert!(count >= 3 * seeds, "{kind} was reached {count} times only: {reached:#?}");
    }
    reached
}
