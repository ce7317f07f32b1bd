//! One run against one cluster, and the instruments around it.

use std::io::IsTerminal;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::generators::{Generators, WARMUP};
use super::limit::{self, Outside, Readings};
use super::marks::{Marker, Marks};
use super::plan::Plan;
use super::timeline::{Timeline, quantiles};
use super::{Options, goal};
use crate::clock::NEVER;
use crate::cluster::pin::Pinned;
use crate::cluster::{Cluster, Launch};
use crate::commands::watch::changes;
use crate::driver::{Generator, LATE_MAX, Pace, Totals, fill_caches};
use crate::error::{BenchError, Result};
use crate::measure::cpu::Sampler;
use crate::measure::delivery::WatchLoad;
use crate::measure::floor::Floor;
use crate::measure::{Measured, Meter, Monitor, histogram, metrics};
use crate::process::resident_mb;
use crate::report::{Report, Spread, report};
use crate::sys;
use crate::wire::Part;
use crate::wire::connect::{Leader, await_leader};

/// The floor of the idle machine is measured for a tenth of the run's time, and at most for so long.
const IDLE_FLOOR_MAX: Duration = Duration::from_secs(10);
const MB_PER_MIB: f64 = 1.048_576;
const PROBE_EVERY: Duration = Duration::from_millis(500);
const PROGRESS: &str = "{second:5} s  {acquires} cycles/s  p99 {p99_ms:ms}  max {max_ms:ms}";

/// A cluster on this machine, and what can be measured only there.
pub(super) struct Local {
    floor: Floor,
    marker: Marker,
    pinned: Option<Pinned>,
    cluster: Cluster,
}

/// Starts a cluster for the run.
pub(super) fn temporary(options: &Options, plan: &Plan) -> Result<Report> {
    let pinned = options.pin_leader.then(Pinned::new).transpose()?;
    let mut cluster =
        Cluster::format(plan.nodes, &Launch { delay: plan.delay, ..options.launch.clone() }, false)?;
    let idle_floor = Floor::alone(cluster.dir(), plan.delay, IDLE_FLOOR_MAX.min(plan.length() / 10))?;
    cluster.configure(plan.settings)?;
    cluster.start_all()?;
    fill_caches(&cluster.endpoints(), options.key_bytes.into())?;
    let leader = await_leader(&cluster.endpoints())?;
    let floor = Floor::start(cluster.dir(), plan.delay)?;
    let marker = Marker::start((0..plan.nodes).map(|node| cluster.node_dir(node)).collect());
    let local = Some(Local { floor, marker, pinned, cluster });
    let report = Trial { options, plan, leader: &leader, local, setup_rate: None }.run()?;
    Ok(report.and(report! { "idle_floor": quantiles(&idle_floor), "pinned": options.pin_leader }))
}

pub(super) struct Trial<'a> {
    pub(super) options: &'a Options,
    pub(super) plan: &'a Plan,
    /// Of the first shard.
    pub(super) leader: &'a Leader,
    pub(super) local: Option<Local>,
    pub(super) setup_rate: Option<u64>,
}

impl Trial<'_> {
    pub(super) fn run(&self) -> Result<Report> {
        let Trial { options, plan, leader, .. } = *self;
        let idle_round_trip = median((0..5).map_while(|_| metrics::round_trip(&leader.address)));
        let earlier = metrics::fetch(&leader.address).unwrap_or_default();
        let generator = |part: Part| Generator {
            scenario: plan.scenario(part, options.key_bytes.into(), self.setup_rate),
            endpoints: part.endpoints(&leader.members),
            pace: Pace::of(plan.rate.map(|rate| part.rate(rate)), Pace::TICK_US),
            cpu: None,
        };
        let generators =
            Generators::spawn(Part::all(leader.part.shards).map(generator), plan.watches, plan.seconds);
        let mut observers = None;
        let report = generators.next().and_then(|_| {
            if let Some(Local { pinned: Some(pinned), cluster, .. }) = &self.local {
                let node = cluster.leader().ok_or_else(|| BenchError::NoLeader(cluster.endpoints()))?;
                pinned.isolate(cluster.pid(node)?, &cluster.pids())?;
            }
            observers =
                (plan.observers > 0).then(|| observe(leader.members.clone(), plan.observers, plan.length()));
            self.measure(&generators, idle_round_trip, &earlier).inspect_err(|_| sys::interrupt())
        });
        let watch = observers.map(Monitor::join).transpose();
        if !sys::is_interrupted() {
            eprintln!("closing the sessions");
        }
        match (generators.close(), report) {
            // An overloaded cluster can lose its leader or sessions. The figures until then say why.
            (Err(lost @ BenchError::Lost(_)), Ok(report)) if options.goal().is_some() => {
                let goal = Report::new(report.get("goal").clone()).and(report! { "passed": false });
                Ok(report.and(report! { "goal": goal, "aborted": self.explain(&lost) }))
            }
            (Err(lost @ BenchError::Lost(_)), _) => Err(BenchError::Aborted(self.explain(&lost))),
            (Err(BenchError::Interrupted), Err(error)) | (Err(error), _) => Err(error),
            (Ok(()), report) => Ok(report?.and(report! { "watch": watch? })),
        }
    }

    fn explain(&self, lost: &BenchError) -> String {
        let Plan { sessions, locks, ttl, .. } = self.plan;
        match self.local {
            Some(_) => lost.to_string(),
            None => format!(
                "{lost}. Up to {sessions} sessions with {locks} held locks are left to expire (TTL {ttl:?})"
            ),
        }
    }

    fn measure(&self, generators: &Generators, idle_round_trip: f64, earlier: &str) -> Result<Report> {
        let Trial { options, plan, leader, .. } = *self;
        let cluster = self.local.as_ref().map(|local| &local.cluster);
        let sampler = Sampler::new(&cluster.map(Cluster::pids).unwrap_or_default());
        let start = generators.begin();
        let backup = cluster.filter(|_| plan.has_backup).map(|it| back_up(it, start + plan.length() / 2));
        let (_, first) = generators.next()?;
        let (before, readings) = (sampler.sample()?, Readings::take(&leader.members));
        let ((tell, round_trips), address) = (mpsc::channel(), leader.address.clone());
        let _probe = Monitor::<()>::spawn(move |sleep_until| {
            loop {
                let _ = tell.send(metrics::round_trip(&address));
                sleep_until(Instant::now() + PROBE_EVERY)?;
            }
        });
        let mut timeline = Timeline::new();
        let end = self.follow(generators, first, &mut timeline);
        let (usage, later) = (before.until(&sampler.sample()?), Readings::take(&leader.members));
        timeline.plot(options.plot.as_deref())?;
        let (meter, last) = end?;

        let (seconds, skipped) = (timeline.seconds.len() as u32, last.skipped - first.skipped);
        let p99 = options.goal().unwrap_or(goal::DEFAULT_P99);
        let goal = goal::check(p99, &timeline.latency, plan.rate, seconds, skipped);
        // The nodes' stages cover acquires and releases alike, so this mean must too.
        let service = meter.service_ns as f64 / 2e9 / timeline.latency.len().max(1) as f64;
        // A cycle keeps its client for an acquire and a release.
        let clients_needed = 2.0 * service * plan.rate.unwrap_or(0) as f64;
        let noticed_late = goal::above(&meter.lag, p99.min(Duration::from_nanos(LATE_MAX)));
        let outside = Outside {
            service,
            lag: meter.lag.mean() / 1e6,
            idle_round_trip,
            round_trip: median(round_trips.try_iter().flatten()),
            late: goal.number("late_percent").unwrap_or(0.0) / 100.0,
            noticed_late: noticed_late as f64 / meter.lag.len().max(1) as f64,
            lacks_clients: clients_needed > plan.sessions.into() && service < p99.as_secs_f64() / 2.0,
        };
        let measured = Measured { latency: timeline.latency.clone(), seconds: seconds.into(), usage };
        Ok(timeline.figures().and(measured.threads()).and(report! {
            "goal": options.goal().map(|_| goal),
            "limit": limit::find(readings.until(&later, leader.part.shards, p99), outside),
            "leader": state(&leader.address, earlier),
            "rate": plan.rate,
            "operations_per_s": measured.per_second(),
            "backlog": last.backlog,
            "skipped": skipped,
            "errors": last.retries - first.retries,
            "backup_s": backup.filter(|_| !sys::is_interrupted()).map(Monitor::join).transpose()?,
            "server_cpu_us_per_op": measured.cpu_us(measured.usage.servers),
            "client_cpu_us_per_op": measured.cpu_us(measured.usage.own),
            "others_cores": measured.usage.others_cores(),
            "steal_cores": measured.usage.steal_cores(),
        }))
    }

    /// Records the counted seconds, until a driver stops. Returns the sums of the generator's own measurements.
    fn follow(
        &self,
        generators: &Generators,
        mut totals: Totals,
        timeline: &mut Timeline,
    ) -> Result<(Meter, Totals)> {
        let take = || match &self.local {
            Some(Local { floor, marker, cluster, .. }) => {
                let memory = cluster.pids().into_iter().map(|pid| Some(resident_mb(pid)? / MB_PER_MIB));
                let memory = memory
                    .collect::<Option<_>>()
                    .ok_or_else(|| BenchError::Clients("a node has ended".to_owned()))?;
                floor.take().map(|floor| (floor, marker.take(), memory))
            }
            None => Ok((histogram([]), Marks::default(), Vec::new())),
        };
        take()?;
        let mut all = Meter::new(0..NEVER);
        for second in 1..=self.plan.seconds {
            let Ok((meter, counts)) = generators.next() else { break };
            let (floor, marks, memory) = take()?;
            let figures = timeline.add(&meter.own, &floor, marks, memory);
            if second == 1 || second % 10 == 0 || std::io::stderr().is_terminal() {
                eprintln!("{}", figures.text(PROGRESS));
            }
            all.lag += meter.lag;
            all.service_ns += meter.service_ns;
            totals = counts;
            if timeline.latency.len() >= self.plan.cycles {
                break;
            }
        }
        Ok((all, totals))
    }
}

/// In seconds, or 0 of no times.
fn median(times: impl Iterator<Item = Duration>) -> f64 {
    Spread::of(times.map(|time| time.as_secs_f64())).map_or(0.0, |spread| spread.median)
}

/// The leader's own account, which shows that the load was the planned one. Counters start at the earlier metrics.
fn state(leader: &str, earlier: &str) -> Report {
    let text = metrics::fetch(leader).unwrap_or_default();
    let read = |name| metrics::sum(&text, name);
    let grown = |name| read(name)?.checked_sub(metrics::sum(earlier, name)?);
    report! {
        "sessions": read("palisade_sessions"),
        "locks": read("palisade_locks_held"),
        "watches": read("palisade_watches"),
        "keys": read("palisade_keys"),
        "snapshots": grown("palisade_snapshots_taken_total"),
        "expired": grown("palisade_sessions_expired_total"),
    }
}

/// The delay from a change of one key to each of its watchers.
fn observe(endpoints: Vec<String>, watchers: u32, duration: Duration) -> Monitor<Report> {
    let load = WatchLoad { watchers, connections: 20, changes_per_second: 1, warmup: WARMUP, duration };
    Monitor::spawn(move |_| {
        let (deliveries, _) = changes::measure(&load, false, &endpoints, &[])?;
        match deliveries.changes() - deliveries.complete() {
            0 => Ok(quantiles(&deliveries.to_each)),
            missed => Err(BenchError::Clients(format!("{missed} changes did not reach all watchers"))),
        }
    })
}

/// Takes a backup onto the nodes' disk at this time, and returns the seconds that it took.
fn back_up(cluster: &Cluster, at: Instant) -> Monitor<f64> {
    let (mut command, file) =
        (cluster.command(), cluster.dir().join(format!("backup-{}", std::process::id())));
    Monitor::spawn(move |sleep_until| {
        sleep_until(at)?;
        let output =
            command.arg("backup").arg(&file).output().map_err(|e| BenchError::io("the backup", e))?;
        if !output.status.success() {
            return Err(BenchError::Clients(String::from_utf8_lossy(&output.stderr).into_owned()));
        }
        Ok(at.elapsed().as_secs_f64())
    })
}
