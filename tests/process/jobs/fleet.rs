//! Plays the starts of a job through the real schedule, state machine and report, on a simulated clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use palisade_client::{JobReport, Schedule, SlotReport};
use palisade_machine::{Applied, Command, Deed, Effect, Machine, Named};
use palisade_types::schedules::{JobChange, JobRecord, JobSchedule, JobUpdate};
use palisade_types::{
    Caller, Cause, ClusterLimits, ClusterVersion, Mutants, Name, Reply, RunState, ServiceOrder, SessionId,
    SessionToken, ShardId, Ticket,
};

/// One call of `palisade once`. Times are seconds since 1970.
#[derive(Clone, Debug)]
pub(super) struct Start {
    pub(super) time: i64,
    pub(super) host: u8,
    /// The occurrence that the job's owner means, which the product cannot see. A trial means none.
    pub(super) meant: Option<i64>,
    pub(super) expression: &'static str,
    pub(super) zone: &'static str,
    /// How far the host's clock is ahead.
    pub(super) skew: i64,
    pub(super) status: u8,
    pub(super) lasts: i64,
    pub(super) waits: i64,
    /// `--slot` instead of `--schedule`.
    pub(super) name: Option<String>,
    pub(super) is_by_hand: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Scene {
    pub(super) expression: &'static str,
    pub(super) starts: Vec<Start>,
    pub(super) pause: Option<[i64; 2]>,
    /// The zone of `palisade job expect`, and when that was run.
    pub(super) declared: Option<(&'static str, i64)>,
    /// When the cluster is unavailable. No job runs at these times.
    pub(super) outages: Vec<[i64; 2]>,
    pub(super) max_early: Option<Duration>,
}

#[derive(Default)]
pub(super) struct Outcome {
    /// The slots that have succeeded for each occurrence.
    pub(super) done: BTreeMap<Option<i64>, Vec<String>>,
    /// The occurrences for which some host has printed a line.
    pub(super) told: BTreeSet<Option<i64>>,
    /// The slots whose trial by hand has failed, in front of the person who started it.
    pub(super) failed_trials: Vec<String>,
    /// When a host first stored the schedule.
    pub(super) stored_at: Option<i64>,
    /// What the looks have shown as missed.
    pub(super) missed: Vec<SlotReport>,
}

enum Event {
    Start(usize),
    Finish(SessionId),
    GiveUp(SessionId),
    Service(bool),
    Declare(&'static str),
    Look,
}

/// A start that has not ended.
#[derive(Clone)]
struct Open<'a> {
    start: &'a Start,
    slot: String,
    /// Absent with `--slot`, and on a host that runs 0.1.5.
    chosen: Option<palisade_client::Start>,
    runs: bool,
}

struct Fleet<'a> {
    scene: &'a Scene,
    machine: Machine,
    now: i64,
    /// By time, and then in the order of their planning.
    events: BTreeMap<(i64, usize), Event>,
    planned: usize,
    open: BTreeMap<SessionId, Open<'a>>,
    outcome: Outcome,
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// `old_slot` gives the slot of a start whose host runs 0.1.5, and nothing for a host that runs this build.
pub(super) fn play(
    scene: &Scene,
    version: ClusterVersion,
    old_slot: impl Fn(&Start) -> Option<String>,
    looks: &[i64],
) -> Outcome {
    let machine = Machine::new(ClusterLimits::default(), ShardId(0), 1, Mutants::NONE);
    let (events, open, outcome) = Default::default();
    let mut fleet = Fleet { scene, machine, now: 0, events, planned: 0, open, outcome };
    fleet.apply(&Command::RaiseVersion { version });
    scene.starts.iter().enumerate().for_each(|(n, start)| fleet.plan(start.time, Event::Start(n)));
    looks.iter().for_each(|time| fleet.plan(*time, Event::Look));
    for (time, in_service) in scene.pause.into_iter().flatten().zip([false, true]) {
        fleet.plan(time, Event::Service(in_service));
    }
    if let Some((zone, time)) = scene.declared {
        fleet.plan(time, Event::Declare(zone));
    }
    while let Some(((time, _), event)) = fleet.events.pop_first() {
        fleet.now = time;
        match event {
            Event::Start(n) => fleet.start(n, old_slot(&scene.starts[n])),
            Event::Finish(session) => fleet.finish(session),
            Event::GiveUp(session) if fleet.open.get(&session).is_some_and(|it| !it.runs) => {
                fleet.end(session, true)
            }
            Event::GiveUp(_) => {}
            Event::Service(in_service) => {
                let (key, as_of, by, reason) =
                    (name("job"), fleet.machine.revision(), name("ann"), name("why"));
                fleet.deed(Deed::SetService(ServiceOrder {
                    key,
                    place: None,
                    in_service,
                    as_of,
                    by,
                    reason,
                }));
            }
            Event::Declare(zone) => {
                let schedule = Some(JobSchedule::new(name(scene.expression), Some(name(zone)), None));
                fleet.update(JobChange::Declare { schedule });
            }
            Event::Look => {
                let report = JobReport::from(fleet.record());
                assert_eq!(report.not_monitored, None);
                fleet.outcome.missed.extend(report.missed);
            }
        }
    }
    fleet.outcome
}

impl Fleet<'_> {
    fn plan(&mut self, time: i64, event: Event) {
        self.planned += 1;
        self.events.insert((time, self.planned), event);
    }

    fn apply(&mut self, command: &Command) {
        let (mut bytes, mut effects) = (Vec::new(), Vec::new());
        command.encode(&mut bytes);
        let at = Applied { index: self.machine.index().next(), clock_ms: self.now as u64 * 1_000 };
        self.machine.apply(at, &bytes, &mut effects).expect("a valid command");
        for effect in effects {
            match effect {
                Effect::Granted { session, .. } | Effect::Reply(Reply::Granted { session, .. }) => {
                    self.run(session)
                }
                Effect::SlotOver { session, run, .. }
                | Effect::Reply(Reply::SlotOver { session, run, .. }) => {
                    let Open { slot, chosen, .. } = &self.open[&session];
                    let is_unusual = |it: &palisade_client::Start| {
                        it.late.is_some() || it.schedule.check_done(slot, &self.record()).is_err()
                    };
                    self.end(session, run.state != RunState::Done || chosen.as_ref().is_some_and(is_unusual));
                }
                _ => {}
            }
        }
    }

    fn record(&self) -> JobRecord {
        self.machine.job_record(&name("job"), self.now as u64 * 1_000)
    }

    fn run(&mut self, session: SessionId) {
        self.open.get_mut(&session).expect("an open start").runs = true;
        let Open { start, chosen, .. } = self.open[&session].clone();
        self.plan(self.now + start.lasts, Event::Finish(session));
        if let Some(chosen) = chosen {
            self.outcome.stored_at.get_or_insert(self.now);
            self.update(chosen.schedule.announcement(!start.is_by_hand).expect("a short schedule"));
            self.outcome.told.extend(chosen.change.filter(|_| !start.is_by_hand).map(|_| start.meant));
        }
    }

    fn deed(&mut self, deed: Deed<'_>) {
        self.apply(&Command::Named {
            bytes: Named { caller: Arc::new(Caller::anonymous()), deed }.to_bytes(),
        });
    }

    fn update(&mut self, change: JobChange) {
        self.deed(Deed::UpdateJob(JobUpdate { key: name("job"), change }));
    }

    fn start(&mut self, n: usize, old_slot: Option<String>) {
        let (scene, start) = (self.scene, &self.scene.starts[n]);
        let schedule = Schedule::in_zone(start.expression, start.zone).expect("a schedule");
        let schedule = scene.max_early.into_iter().fold(schedule, Schedule::max_early);
        let clock = SystemTime::UNIX_EPOCH + Duration::from_secs((start.time + start.skew) as u64);
        let choose = |record| palisade_client::Start::new(&schedule, clock, record).expect("a slot");
        if let Some([_, back]) = scene.outages.iter().find(|[from, to]| (*from..*to).contains(&self.now)) {
            let patience = start.waits.min(choose(None).next_in.as_secs() as i64);
            self.outcome.told.extend((back - start.time > 10).then_some(start.meant));
            if back - start.time <= if old_slot.is_some() { 10 } else { patience.max(10) } {
                self.plan(*back, Event::Start(n));
            }
            return;
        }
        if old_slot.is_some() && start.name.is_none() {
            self.update(schedule.announcement(!start.is_by_hand).expect("a short schedule"));
        }
        let (given, record) = (start.name.clone().or(old_slot), self.record());
        let chosen = given.is_none().then(|| choose(Some(&record)));
        let slot = given.or(chosen.as_ref().map(|it| it.slot.clone())).expect("a slot");
        let token = SessionToken(n as u128 + 1);
        self.apply(&Command::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None });
        let session = SessionId { shard: ShardId(0), opened: self.machine.revision() };
        self.open.insert(session, Open { start, slot: slot.clone(), chosen, runs: false });
        let (ticket, key, slot, tries) =
            (Ticket(1), name("job"), name(&slot), 2.try_into().expect("not zero"));
        self.apply(&Command::Once { session, ticket, key, slot, tries, wait: true, on_offer: false });
        self.plan(self.now + start.waits, Event::GiveUp(session));
    }

    fn finish(&mut self, session: SessionId) {
        let Open { start, slot, .. } = self.open[&session].clone();
        let (ticket, holds, status) = (Ticket(2), Ticket(1), start.status);
        self.apply(&Command::FinishRun { session, ticket, holds, status, stopped: false });
        if status == 0 {
            self.outcome.done.entry(start.meant).or_default().push(slot);
        } else if start.is_by_hand {
            self.outcome.failed_trials.push(slot);
        }
        self.end(session, status != 0);
    }

    fn end(&mut self, session: SessionId, is_told: bool) {
        let meant = self.open.remove(&session).expect("an open start").start.meant;
        self.outcome.told.extend(is_told.then_some(meant));
        self.apply(&Command::EndSession { session, cause: Cause::Closed, release_now: 9, outage: None });
    }
}
