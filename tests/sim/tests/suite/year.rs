//! A year of a daily and an hourly job, on hosts that die and whose clocks differ.
//!
//! Real are the `Schedule` that names the slots, the host's time zones, and the state machine with its snapshots. The hosts
//! are scripted: they send the commands that a client's requests become. A node's death loses a command or its answer, and
//! the state is made anew from a snapshot and the log behind it. Raft, disks, leases and client cores are not here, because
//! a year of them takes too long: `once.rs` plays 200 slots through those.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use palisade_client::Schedule;
use palisade_machine::{Applied, Command, Effect, Machine, Restore};
use palisade_types::{
    Cause, ClusterLimits, ClusterVersion, Mutants, Name, Outcome, Refusal, Reply, Rng, RunState, SessionId,
    SessionToken, ShardId, Ticket,
};

const HOSTS: usize = 3;
const TTL_MS: u64 = 30_000;
/// No instant has more failed or killed runs than leave it one try. So a try that is counted wrongly costs it its success.
const TRIES: NonZeroU16 = NonZeroU16::new(3).unwrap();
const RUN: Ticket = Ticket(1);

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// Few ended sessions are remembered, so that snapshots are quick.
fn limits() -> ClusterLimits {
    ClusterLimits { ended_sessions: 16, ..ClusterLimits::default() }
}

struct Cluster {
    machine: Machine,
    snapshot: Vec<Vec<u8>>,
    log: Vec<(Applied, Vec<u8>)>,
    deaths: u64,
}

impl Cluster {
    fn new() -> Cluster {
        let machine = Machine::new(limits(), ShardId(0), 0, Mutants::NONE);
        let mut cluster = Cluster { machine, snapshot: Vec::new(), log: Vec::new(), deaths: 0 };
        cluster.commit(&Command::RaiseVersion { version: ClusterVersion::NEWEST });
        cluster
    }

    fn commit(&mut self, command: &Command) -> Vec<Effect> {
        let (mut bytes, mut effects) = (Vec::new(), Vec::new());
        command.encode(&mut bytes);
        let at = Applied { index: self.machine.index().next(), clock_ms: 0 };
        self.machine.apply(at, &bytes, &mut effects).expect("a command");
        self.log.push((at, bytes));
        if at.index.0 % 1_000 == 1 {
            self.machine.freeze();
            self.snapshot = std::iter::from_fn(|| self.machine.next_chunk()).collect();
            self.log.clear();
        }
        effects
    }

    fn die(&mut self) {
        self.deaths += 1;
        let mut restore = Restore::new(limits(), ShardId(0), self.deaths, Mutants::NONE);
        self.snapshot.iter().for_each(|chunk| restore.push(chunk).expect("a chunk"));
        self.machine = restore.finish().expect("a snapshot");
        for (at, bytes) in &self.log {
            self.machine.apply(*at, bytes, &mut Vec::new()).expect("a command");
        }
    }
}

/// What a host does next.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Start,
    Ask,
    /// Nothing, until it is told.
    Wait,
    Report,
    /// It has died, and its session expires.
    Expire,
    Done,
}

struct Host {
    stage: Stage,
    /// When, in milliseconds from the scheduled instant.
    at: u64,
    /// What its clock adds to the true time.
    skew_ms: i64,
    session: SessionId,
    slot: Name,
}

#[derive(Debug, Default)]
struct Counts {
    instants: u64,
    failed: u64,
    stopped: u64,
    killed: u64,
    offers_to_the_dead: u64,
}

struct Year {
    schedule: Schedule,
    cluster: Cluster,
    rng: Rng,
    hosts: Vec<Host>,
    counts: Counts,
    /// Of the present instant: the time since, its successes, and the tries that it has lost.
    now: u64,
    successes: u64,
    spent: u16,
}

impl Year {
    /// Plays one instant, until every host knows that its slot is done. Gives the name of the slot.
    fn play(&mut self, instant: Timestamp) -> Name {
        (self.now, self.successes, self.spent) = (0, 0, 0);
        let mut draw = || Host {
            stage: Stage::Start,
            at: self.rng.below(60_000),
            skew_ms: self.rng.below(60_001) as i64 - 30_000,
            session: SessionId::default(),
            slot: name("none"),
        };
        self.hosts = (0..HOSTS).map(|_| draw()).collect();
        let acts = |host: &Host| !matches!(host.stage, Stage::Wait | Stage::Done);
        while let Some(host) = (0..HOSTS).filter(|n| acts(&self.hosts[*n])).min_by_key(|n| self.hosts[*n].at)
        {
            self.now = self.hosts[host].at;
            self.step(host, instant);
            // A waiter dies unnoticed: it stays in the queue until its session expires.
            let victim = self.rng.below(HOSTS as u64) as usize;
            if self.hosts[victim].stage == Stage::Wait && self.rng.per_mille(200) {
                self.next(victim, Stage::Expire, TTL_MS);
            }
        }
        assert!(
            self.hosts.iter().all(|host| host.stage == Stage::Done),
            "a host waits for ever at {instant}"
        );
        assert_eq!(self.successes, 1, "at {instant}");
        self.counts.instants += 1;
        self.hosts[0].slot.clone()
    }

    fn next(&mut self, host: usize, stage: Stage, after_ms: u64) {
        (self.hosts[host].stage, self.hosts[host].at) = (stage, self.now + after_ms);
    }

    fn step(&mut self, host: usize, instant: Timestamp) {
        let Host { stage, session, skew_ms, ref slot, .. } = self.hosts[host];
        match stage {
            Stage::Start => {
                let clock = instant + SignedDuration::from_millis(self.now as i64 + skew_ms);
                let slot = self.schedule.slot_at(clock.try_into().expect("a time")).expect("a slot");
                let token = SessionToken(self.rng.next_u64().into());
                let open = Command::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None };
                let Reply::Opened { session, .. } = self.send(&open) else { panic!("no session") };
                (self.hosts[host].session, self.hosts[host].slot) = (session, name(&slot));
                self.next(host, Stage::Ask, 1);
            }
            Stage::Ask => {
                let (key, slot) = (name("job"), slot.clone());
                let once = Command::Once {
                    session,
                    ticket: RUN,
                    key,
                    slot,
                    tries: TRIES,
                    wait: true,
                    on_offer: true,
                };
                match self.send(&once) {
                    Reply::Granted { .. } => self.begin(host, instant),
                    Reply::Queued { .. } => self.next(host, Stage::Wait, 0),
                    Reply::SlotOver { run, .. } if run.state == RunState::Done => {
                        self.exit(host, Stage::Done)
                    }
                    Reply::Refused(Refusal::TicketFinished { outcome: Outcome::Done, .. }) => {
                        assert_eq!(self.successes, 1, "at {instant}");
                        self.exit(host, Stage::Done);
                    }
                    other => panic!("at {instant}: {other:?}"),
                }
            }
            Stage::Report => self.report(host),
            Stage::Expire => {
                let cause = Cause::Expired { silent_ms: TTL_MS };
                self.send(&Command::EndSession { session, cause, release_now: 50, outage: None });
                self.next(host, Stage::Start, 10_000);
            }
            Stage::Wait | Stage::Done => unreachable!("it does nothing"),
        }
    }

    /// Whether bad luck strikes that costs a try.
    fn spends_try(&mut self) -> bool {
        let strikes = self.spent + 1 < TRIES.get() && self.rng.per_mille(150);
        self.spent += u16::from(strikes);
        strikes
    }

    fn begin(&mut self, host: usize, instant: Timestamp) {
        assert_eq!(self.successes, 0, "a run begins behind the success of {instant}");
        assert!(self.hosts.iter().all(|host| host.stage != Stage::Report), "two run at {instant}");
        let length = self.rng.below(40_000);
        if self.spends_try() {
            self.counts.killed += 1;
            return self.next(host, Stage::Expire, length + TTL_MS);
        }
        self.next(host, Stage::Report, length);
    }

    fn report(&mut self, host: usize) {
        let (session, stopped) = (self.hosts[host].session, self.rng.per_mille(100));
        let failed = !stopped && self.spends_try();
        let status = u8::from(stopped || failed);
        self.counts.stopped += u64::from(stopped);
        self.counts.failed += u64::from(failed);
        self.successes += u64::from(status == 0);
        self.send(&Command::FinishRun { session, ticket: Ticket(2), holds: RUN, status, stopped });
        self.exit(host, if status == 0 { Stage::Done } else { Stage::Start });
    }

    /// The process ends. A timer that restarts on failure may start it again.
    fn exit(&mut self, host: usize, then: Stage) {
        let session = self.hosts[host].session;
        self.next(host, then, 10_000);
        self.send(&Command::EndSession { session, cause: Cause::Closed, release_now: 50, outage: None });
    }

    /// A host's command, which it repeats if the node dies. Those who wait then lose their pushes, and ask again.
    fn send(&mut self, command: &Command) -> Reply {
        let mut woken = Vec::new();
        if self.rng.per_mille(1) {
            if self.rng.per_mille(500) {
                self.cluster.commit(command);
            }
            self.cluster.die();
            woken.extend(self.hosts.iter().map(|host| host.session));
        }
        let mut effects = self.cluster.commit(command).into_iter();
        let Some(Effect::Reply(reply)) = effects.next() else { panic!("no reply to {command:?}") };
        for effect in effects {
            if let Effect::Offered { session, .. } | Effect::SlotOver { session, .. } = effect {
                let is_dead =
                    self.hosts.iter().any(|host| host.session == session && host.stage == Stage::Expire);
                self.counts.offers_to_the_dead +=
                    u64::from(is_dead && matches!(effect, Effect::Offered { .. }));
                woken.push(session);
            }
        }
        for host in 0..HOSTS {
            if self.hosts[host].stage == Stage::Wait && woken.contains(&self.hosts[host].session) {
                self.next(host, Stage::Ask, 1);
            }
        }
        reply
    }
}

/// The instants come from reading the local clock every quarter of an hour, and not from the expression.
fn play_year(expression: &str, hour: Option<i8>, zone: &str, seed: u64) -> u64 {
    let mut year = Year {
        schedule: Schedule::in_zone(expression, zone).expect("a schedule"),
        cluster: Cluster::new(),
        rng: Rng::new(seed),
        hosts: Vec::new(),
        counts: Counts::default(),
        now: 0,
        successes: 0,
        spent: 0,
    };
    let zone = TimeZone::get(zone).expect("a zone");
    let first: Timestamp = "2027-01-01T00:00Z".parse().expect("a time");
    let quarters = (0..365 * 96).map(|quarter| first + SignedDuration::from_mins(15 * quarter));
    let is_due = |time: &Timestamp| {
        let local = zone.to_datetime(*time);
        local.minute() == 0 && hour.is_none_or(|hour| hour == local.hour())
    };
    let slots: BTreeSet<Name> = quarters.filter(is_due).map(|instant| year.play(instant)).collect();
    year.cluster.machine.check();
    let Counts { instants, failed, stopped, killed, offers_to_the_dead } = year.counts;
    println!("{:?}, {} deaths of nodes", year.counts, year.cluster.deaths);
    let least = [failed, stopped, killed, offers_to_the_dead, year.cluster.deaths].into_iter().min();
    assert!(least > Some(instants / 200) && slots.len() as u64 == instants, "{:?}", year.counts);
    instants
}

#[test]
fn for_a_year_each_midnight_has_one_success_and_no_run_behind_it() {
    for (seed, zone) in (0..).zip(["Europe/Berlin", "Australia/Lord_Howe", "Asia/Kolkata", "UTC"]) {
        assert_eq!(play_year("0 0 * * *", Some(0), zone, seed), 365, "{zone}");
    }
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn for_a_year_each_hour_has_one_success_and_no_run_behind_it() {
    for (seed, zone) in (10..).zip(["Europe/Berlin", "Asia/Kolkata"]) {
        assert_eq!(play_year("0 * * * *", None, zone, seed), 365 * 24, "{zone}");
    }
}
