//! What shards cost a cluster of three nodes: while idle, at one rate, during backups, and when a host dies.

use std::error::Error;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::{Options, Row};
use crate::cluster::{Cluster, DataDir, READY_TIME};
use crate::error::{BenchError, Result};
use crate::idlers::{IDLE_SESSIONS, Idlers};
use crate::measure::cpu;
use crate::measure::probe::{Probe, Pulse};
use crate::process::{own_mb, poll};
use crate::report::{Report, report};
use crate::tls;
use crate::wire::Part;

const NODES: usize = 3;
/// The node that is made to lead all shards, and killed.
const VICTIM: usize = 0;
const POLL: Duration = Duration::from_millis(50);
const CPU: &str = "server_cpu_us_per_op";

pub(super) const IDLE: &[Row] = &[
    ("one_percent", "a node with one shard, % of a CPU", 3),
    ("four_percent", "a node with four shards, % of a CPU", 3),
    ("shard_percent", "each further shard, % of a CPU", 3),
    ("one_mb", "a node with one shard, MB of its own", 1),
    ("four_mb", "a node with four shards, MB of its own", 1),
    ("shard_mb", "each further shard, MB", 1),
];

pub(super) const RATE: &[Row] = &[
    ("1.server_cpu_us_per_op", "1 shard, us of the nodes' CPU a cycle", 1),
    ("2.server_cpu_us_per_op", "2 shards", 1),
    ("4.server_cpu_us_per_op", "4 shards", 1),
    ("four_to_one", "4 shards, as a ratio to 1 shard", 2),
    ("1.operations_per_s", "1 shard, cycles/s reached", 0),
    ("2.operations_per_s", "2 shards", 0),
    ("4.operations_per_s", "4 shards", 0),
    ("1.p50_us", "1 shard, median latency in us", 0),
    ("2.p50_us", "2 shards", 0),
    ("4.p50_us", "4 shards", 0),
    ("1.p99_us", "1 shard, p99 in us", 0),
    ("2.p99_us", "2 shards", 0),
    ("4.p99_us", "4 shards", 0),
    ("4.others_cores", "cores that others used beside 4 shards", 2),
];

pub(super) const BACKUP: &[Row] = &[
    ("without.p99_us", "without backups, p99 in us", 0),
    ("during.p99_us", "during backups", 0),
    ("without.max_us", "without backups, the longest request in us", 0),
    ("during.max_us", "during backups", 0),
    ("during.backups", "backups in a round", 0),
];
/// The pause between two backups.
const BACKUP_EVERY: Duration = Duration::from_secs(1);

pub(super) const FAILOVER: &[Row] = &[
    ("one_ms", "a cluster of one shard, ms without a grant", 1),
    ("one_of_four_ms", "four shards, a client that uses one", 1),
    ("all_four_ms", "four shards, a client that needs a grant of each", 1),
];

/// With 1, 2 and 4 shards. All of them run all the time.
pub(super) struct Clusters<'a> {
    options: &'a Options,
    all: [Cluster; 3],
}

impl Clusters<'_> {
    pub(super) fn start<'a>(options: &'a Options, dir: &DataDir) -> Result<Clusters<'a>> {
        let start = |nth| options.cluster(dir, nth, NODES, 1 << nth, "");
        Ok(Clusters { options, all: [start(0)?, start(1)?, start(2)?] })
    }

    /// Each figure is the mean of the three nodes, of which one leads each shard.
    pub(super) fn idle(&self) -> Result<Vec<Report>> {
        thread::sleep(self.options.warmup);
        let measure = |nth: usize| {
            let pids = self.all[2 * nth].pids();
            let (began, before) = (Instant::now(), cpu::exact_seconds(&pids));
            thread::sleep(self.options.duration / 2);
            let percent = 100.0 * (cpu::exact_seconds(&pids) - before) / began.elapsed().as_secs_f64();
            let mb: f64 = pids.iter().map(|pid| own_mb(*pid).unwrap_or(f64::NAN)).sum();
            Ok((percent / NODES as f64, mb / NODES as f64))
        };
        self.options.by_turns(measure, |[one, four]| {
            report! {
                "one_percent": one.0, "four_percent": four.0, "shard_percent": (four.0 - one.0) / 3.0,
                "one_mb": one.1, "four_mb": four.1, "shard_mb": (four.1 - one.1) / 3.0,
            }
        })
    }

    pub(super) fn at_one_rate(&self) -> Result<Vec<Report>> {
        let figures = [CPU, "operations_per_s", "p50_us", "p99_us", "others_cores"];
        let measure = |nth: usize| Ok(self.options.at_rate(&self.all[nth])?.only(&figures));
        self.options.by_turns(measure, |[one, two, four]: [Report; 3]| {
            let ratio = four.number(CPU).zip(one.number(CPU)).map(|(four, one)| four / one);
            report! { "1": one, "2": two, "4": four, "four_to_one": ratio }
        })
    }

    pub(super) fn during_backups(&self) -> Result<Vec<Report>> {
        let four = &self.all[2];
        let measure = |nth: usize| {
            let ((done, is_done), mut backup) = (mpsc::channel::<()>(), four.command());
            backup.args(["backup", "--force"]).arg(four.dir().join("backup"));
            thread::scope(|scope| {
                let backups = scope.spawn(move || {
                    let mut count = 0_u32;
                    while nth == 1 && is_done.recv_timeout(BACKUP_EVERY) == Err(RecvTimeoutError::Timeout) {
                        let end = backup.output().map_err(|error| BenchError::Cluster(error.to_string()))?;
                        let said = String::from_utf8_lossy(&end.stderr);
                        if !end.status.success() {
                            return Err(BenchError::Cluster(format!("a backup has failed: {said}")));
                        }
                        count += 1;
                    }
                    Ok(report! { "backups": count })
                });
                let load = self.options.at_rate(four);
                drop(done);
                Ok(load?.only(&["p99_us", "max_us"]).and(backups.join().map_err(|_| BenchError::Thread)??))
            })
        };
        self.options.by_turns(
            measure,
            |[without, during]: [Report; 2]| report! { "without": without, "during": during },
        )
    }

    pub(super) fn failovers(&mut self) -> Result<Vec<Report>> {
        let [one, _, four] = &mut self.all;
        let mut scenes = [Scene::set(one, &[1])?, Scene::set(four, &[1, 4])?];
        // Each rests while the other is struck, too.
        let rest = self.options.rest / 2;
        self.options.by_turns(
            |nth| scenes[nth].strike(rest),
            |[one, four]| report! { "one_ms": one[0], "one_of_four_ms": four[0], "all_four_ms": four[1] },
        )
    }
}

/// A cluster with its clients.
struct Scene<'a> {
    cluster: &'a mut Cluster,
    probes: Vec<Probe>,
    idlers: Idlers,
}

impl<'a> Scene<'a> {
    /// `uses`: for each client, how many shards.
    fn set(cluster: &'a mut Cluster, uses: &[usize]) -> Result<Scene<'a>> {
        let probe = |&uses: &usize| {
            let parts = Part::all(cluster.shards()).take(uses);
            let (keys, nodes) =
                (parts.map(|part| format!("{}-{uses}", part.prefix())).collect(), cluster.endpoints());
            Probe::start("a client", async move |pulse| cycle(&nodes, keys, &pulse).await)
        };
        let probes = uses.iter().map(probe).collect::<Result<_>>()?;
        Ok(Scene { probes, idlers: Idlers::of_palisade(IDLE_SESSIONS, &cluster.endpoints())?, cluster })
    }

    /// Kills a host that leads all shards, and starts it again. Returns the longest gap of each client in milliseconds.
    fn strike(&mut self, rest: Duration) -> Result<Vec<f64>> {
        let mut gather = self.cluster.command();
        gather.args(["transfer", "--to", &(VICTIM + 1).to_string()]);
        // It is refused until the node has caught up.
        poll(READY_TIME, POLL, || gather.output().ok().filter(|output| output.status.success()))
            .ok_or_else(|| BenchError::NoLeader(vec![self.cluster.endpoint(VICTIM)]))?;
        thread::sleep(rest);
        self.cluster.wait_for(VICTIM, "palisade_leads", self.cluster.shards().into(), READY_TIME)?;
        self.probes.iter().for_each(Probe::forget);
        self.cluster.kill(VICTIM);
        let gaps = self.probes.iter().map(|probe| Ok(probe.longest_gap()?.as_secs_f64() * 1e3)).collect();
        self.cluster.start(VICTIM)?;
        self.idlers.check().and(gaps)
    }
}

/// Takes all keys at once, again and again. It counts as a success when it has them all.
async fn cycle(nodes: &[String], keys: Vec<String>, pulse: &Pulse) -> Result<(), Box<dyn Error>> {
    let session = tls::client(nodes)?.session().near(&keys[0]).open().await?;
    loop {
        let acquires = keys.iter().map(|key| {
            let (session, key) = (session.clone(), key.clone());
            async move { session.fenced(key.as_str(), key.as_str()).acquire().await }
        });
        let guards =
            acquires.collect::<JoinSet<_>>().join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
        pulse.granted().await;
        let releases = guards.into_iter().map(async |guard| guard.release().await).collect::<JoinSet<_>>();
        releases.join_all().await.into_iter().try_for_each(|released| released.map(drop))?;
    }
}
