//! Plays the starts of a job through the real schedule, state machine and report, on a simulated clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use palisade_client::{JobReport, Schedule, SlotReport, announcement};
use palisade_machine::{Applied, Command, Deed, Effect, Machine, Named};
use palisade_types::schedules::{JobChange, JobSchedule, JobUpdate};
use palisade_types::{
    Caller, Cause, ClusterLimits, ClusterVersion, Mutants, Name, Reply, ServiceOrder, SessionId,
    SessionToken, ShardId, Ticket,
};

/// One call of `palisade once`. Times are seconds since 1970.
#[derive(Clone, Debug)]
pub(super) struct Start {
    pub(super) time: i64,
    pub(super) host: u8,
    /// The occurrence that the job's owner means, which the product cannot see. A trial means none.
    pub(super) meant: Option<i64>,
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
    pub(super) max_early: Duration,
}

#[derive(Default)]
pub(super) struct Outcome {
    /// The slots that have succeeded for each occurrence.
    pub(super) done: BTreeMap<Option<i64>, Vec<String>>,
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

struct Fleet<'a> {
    scene: &'a Scene,
    machine: Machine,
    now: i64,
    /// By time, and then in the order of their planning.
    events: BTreeMap<(i64, usize), Event>,
    planned: usize,
    /// Each start that has not ended, with its slot and whether it runs.
    open: BTreeMap<SessionId, (&'a Start, String, bool)>,
    outcome: Outcome,
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// `old_slot` gives the slot of a start whose host runs 0.1.4, and nothing for a host that runs this build.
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
            Event::GiveUp(session) if fleet.open.get(&session).is_some_and(|it| !it.2) => fleet.end(session),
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
                let report = JobReport::from(fleet.machine.job_record(&name("job"), time as u64 * 1_000));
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
            if let Effect::Granted { session, .. } | Effect::Reply(Reply::Granted { session, .. }) = effect {
                let (start, _, runs) = self.open.get_mut(&session).expect("an open start");
                *runs = true;
                let end = self.now + start.lasts;
                self.plan(end, Event::Finish(session));
            }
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
        let slot = start.name.clone().or(old_slot).unwrap_or_else(|| {
            let schedule = Schedule::in_zone(scene.expression, start.zone)
                .expect("a schedule")
                .max_early(scene.max_early);
            self.update(announcement(&schedule, !start.is_by_hand).expect("a short schedule"));
            let clock = SystemTime::UNIX_EPOCH + Duration::from_secs((start.time + start.skew) as u64);
            schedule.slot_at(clock).expect("a slot")
        });
        let token = SessionToken(n as u128 + 1);
        self.apply(&Command::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None });
        let session = SessionId { shard: ShardId(0), opened: self.machine.revision() };
        self.open.insert(session, (start, slot.clone(), false));
        let (ticket, key, slot, tries) =
            (Ticket(1), name("job"), name(&slot), 2.try_into().expect("not zero"));
        self.apply(&Command::Once { session, ticket, key, slot, tries, wait: true, on_offer: false });
        self.plan(self.now + start.waits, Event::GiveUp(session));
    }

    fn finish(&mut self, session: SessionId) {
        let (start, slot, _) = self.open[&session].clone();
        let (ticket, holds, status) = (Ticket(2), Ticket(1), start.status);
        self.apply(&Command::FinishRun { session, ticket, holds, status, stopped: false });
        if status == 0 {
            self.outcome.done.entry(start.meant).or_default().push(slot);
        }
        self.end(session);
    }

    fn end(&mut self, session: SessionId) {
        self.open.remove(&session);
        self.apply(&Command::EndSession { session, cause: Cause::Closed, release_now: 9, outage: None });
    }
}
