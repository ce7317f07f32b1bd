//! Who used the machine's CPU in a window: the servers, this process, the kernel's own threads on
//! their behalf (completion of disk blocks), and whoever else shared the machine. Also what the servers wrote.

use std::collections::BTreeMap;
use std::fs;
use std::time::Instant;

use crate::error::{BenchError, Result};
use crate::sys;

/// The unit of /proc's CPU times (USER_HZ), which every architecture of Linux shows as 100.
pub(crate) const TICKS_PER_SECOND: f64 = 100.0;
/// The parent of all kernel threads.
const KTHREADD: u32 = 2;

/// Takes samples of the CPU time used so far.
#[derive(Clone, Debug)]
pub(crate) struct Sampler {
    /// `None`: whatever children this process has at the time.
    servers: Option<Vec<u32>>,
}

impl Sampler {
    /// The servers are these processes; none, and their share is unknown.
    pub(crate) fn new(pids: &[u32]) -> Sampler {
        Sampler { servers: Some(pids.to_vec()) }
    }

    /// The servers are the children of this process, which may restart them.
    pub(crate) fn children() -> Sampler {
        Sampler { servers: None }
    }

    /// What has been used until now. The servers come first, as they are what is measured.
    pub(crate) fn sample(&self) -> Result<Sample> {
        let pids = self.servers.clone().unwrap_or_else(children);
        let at = Instant::now();
        let servers = pids.iter().filter_map(|&pid| Some((pid, process(pid)?.ticks))).collect();
        let consensus = pids.iter().flat_map(|&pid| consensus_ns(pid)).collect();
        let threads = pids
            .iter()
            .flat_map(|&pid| threads(pid).map(move |(id, name, ns)| ((pid, id), (name, ns))))
            .collect();
        let written = pids.iter().filter_map(|&pid| Some((pid, written(pid)?))).collect();
        let own = process(std::process::id()).map_or(0, |p| p.ticks);
        let stat = fs::read_to_string("/proc/stat").map_err(|e| BenchError::io("/proc/stat", e))?;
        let machine = Machine::parse(&stat)
            .ok_or_else(|| BenchError::Unable("/proc/stat does not read as expected".to_owned()))?;
        Ok(Sample {
            at,
            servers,
            consensus,
            threads,
            written,
            own,
            machine,
            kernel: kernel_threads(),
            allocated: sys::allocated(),
        })
    }
}

/// CPU time used up to a moment, in ticks.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    at: Instant,
    servers: BTreeMap<u32, u64>,
    /// Of the consensus threads, by their shards and servers, in nanoseconds.
    consensus: BTreeMap<(u32, u32), u64>,
    /// The name and the nanoseconds of every thread, by server and thread.
    threads: BTreeMap<(u32, u32), (String, u64)>,
    /// The bytes that each server has sent to disks.
    written: BTreeMap<u32, u64>,
    own: u64,
    machine: Machine,
    kernel: BTreeMap<u32, u64>,
    allocated: Option<(u64, u64)>,
}

impl Sample {
    /// What one of the servers used between this sample and a later one; all it ever used where it is new.
    pub(crate) fn seconds_of(&self, pid: u32, later: &Sample) -> f64 {
        let ticks = |sample: &Sample| sample.servers.get(&pid).copied().unwrap_or(0);
        ticks(later).saturating_sub(ticks(self)) as f64 / TICKS_PER_SECOND
    }

    /// The seconds that each consensus thread used until a later sample, by shard and server.
    fn consensus_until(&self, later: &Sample) -> impl Iterator<Item = ((u32, u32), f64)> {
        let before = |thread| self.consensus.get(thread).copied().unwrap_or(0);
        later
            .consensus
            .iter()
            .map(move |(thread, ns)| (*thread, ns.saturating_sub(before(thread)) as f64 / 1e9))
    }

    /// Those of one server, in the order of its shards.
    pub(crate) fn consensus_of(&self, pid: u32, later: &Sample) -> impl Iterator<Item = f64> {
        self.consensus_until(later).filter(move |(thread, _)| thread.1 == pid).map(|(_, seconds)| seconds)
    }

    fn threads_until(&self, later: &Sample) -> Vec<BTreeMap<String, f64>> {
        let mut servers = BTreeMap::<u32, BTreeMap<String, f64>>::new();
        for (thread, (name, ns)) in &later.threads {
            let ns = ns.saturating_sub(self.threads.get(thread).map_or(0, |before| before.1));
            // The kernel puts a thread's id into the names of its io_uring workers.
            let name = if name.starts_with("iou-") { "io_uring" } else { name };
            *servers.entry(thread.0).or_default().entry(name.to_owned()).or_default() += ns as f64 / 1e9;
        }
        let mut servers = Vec::from_iter(servers.into_values());
        servers.sort_by(|a, b| b.values().sum::<f64>().total_cmp(&a.values().sum()));
        servers
    }

    /// What was used between this sample and a later one. A process that was not there at the
    /// beginning counts whole, one that is gone at the end not at all.
    pub(crate) fn until(&self, later: &Sample) -> Usage {
        let seconds = |ticks: u64| ticks as f64 / TICKS_PER_SECOND;
        let grown = |from: &BTreeMap<u32, u64>, to: &BTreeMap<u32, u64>| {
            seconds(
                to.iter().map(|(pid, ticks)| ticks.saturating_sub(from.get(pid).copied().unwrap_or(0))).sum(),
            )
        };
        let mut busiest = BTreeMap::<u32, f64>::new();
        for ((shard, _), seconds) in self.consensus_until(later) {
            busiest.entry(shard).and_modify(|most| *most = most.max(seconds)).or_insert(seconds);
        }
        let written = |(pid, bytes): (&u32, &u64)| bytes.saturating_sub(*self.written.get(pid).unwrap_or(&0));
        Usage {
            seconds: later.at.duration_since(self.at).as_secs_f64(),
            servers: (!later.servers.is_empty()).then(|| grown(&self.servers, &later.servers)),
            consensus: busiest.into_values().reduce(|all, one| all + one),
            threads: self.threads_until(later),
            written: later.written.iter().map(written).max(),
            own: seconds(later.own.saturating_sub(self.own)),
            kernel: grown(&self.kernel, &later.kernel),
            busy: seconds(later.machine.busy.saturating_sub(self.machine.busy)),
            steal: seconds(later.machine.steal.saturating_sub(self.machine.steal)),
            allocated: self.allocated.zip(later.allocated).map(|(from, to)| (to.0 - from.0, to.1 - from.1)),
        }
    }
}

#[cfg(test)]
impl Sample {
    /// Processes with their ticks, on a machine that has done nothing else.
    pub(crate) fn of_servers(ticks: impl IntoIterator<Item = (u32, u64)>) -> Sample {
        tests::sample(&Vec::from_iter(ticks), 0, &[], 0, 0)
    }
}

/// CPU time used in a window, in seconds.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Usage {
    /// The length of the window.
    pub(crate) seconds: f64,
    /// By the servers; unknown when no process of theirs was named.
    pub(crate) servers: Option<f64>,
    /// By the busiest of their consensus threads, which is the leader's; of all shards together.
    pub(crate) consensus: Option<f64>,
    /// By the threads of each server, under their names. The busiest server comes first.
    pub(crate) threads: Vec<BTreeMap<String, f64>>,
    /// The bytes that one server sent to disks, if the kernel counts them. It is the server that wrote most.
    pub(crate) written: Option<u64>,
    /// By this process.
    pub(crate) own: f64,
    /// By the threads of the kernel.
    pub(crate) kernel: f64,
    /// By all together.
    pub(crate) busy: f64,
    /// Taken by the hypervisor for other guests.
    pub(crate) steal: f64,
    /// The allocations of this process and their bytes, if they were counted.
    pub(crate) allocated: Option<(u64, u64)>,
}

impl Usage {
    /// How many cores everybody else kept busy: more than a few hundredths, and the run was disturbed.
    /// Unknown when the servers' share is.
    pub(crate) fn others_cores(&self) -> Option<f64> {
        let known = self.servers? + self.own + self.kernel;
        Some(((self.busy - known) / self.seconds).max(0.0))
    }

    /// How many cores the busiest server used.
    pub(crate) fn node_cores(&self) -> Option<f64> {
        Some(self.threads.first()?.values().sum::<f64>() / self.seconds)
    }

    /// How many MB a second the server wrote that wrote most.
    pub(crate) fn node_mb_per_s(&self) -> Option<f64> {
        Some(self.written? as f64 / 1e6 / self.seconds)
    }

    /// How many cores the hypervisor took.
    pub(crate) fn steal_cores(&self) -> f64 {
        self.steal / self.seconds
    }
}

/// The first line of /proc/stat: all CPUs together, in ticks.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Machine {
    busy: u64,
    steal: u64,
}

impl Machine {
    /// Fields: user nice system idle iowait irq softirq steal.
    fn parse(stat: &str) -> Option<Machine> {
        let line = stat.lines().next()?.strip_prefix("cpu ")?;
        let fields: Vec<u64> = line.split_ascii_whitespace().map_while(|f| f.parse().ok()).collect();
        let [user, nice, system, _idle, _iowait, irq, softirq, steal, ..] = fields[..] else { return None };
        Some(Machine { busy: user + nice + system + irq + softirq, steal })
    }
}

/// What /proc/PID/stat says of a process.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Stat {
    parent: u32,
    /// User and system time of all its threads, those of io_uring among them.
    ticks: u64,
}

impl Stat {
    /// The second field, the command's name in parentheses, may hold anything.
    fn parse(stat: &str) -> Option<Stat> {
        let (_, rest) = stat.rsplit_once(')')?;
        let mut fields = rest.split_ascii_whitespace();
        let parent = fields.nth(1)?.parse().ok()?;
        let user: u64 = fields.nth(9)?.parse().ok()?;
        let system: u64 = fields.next()?.parse().ok()?;
        Some(Stat { parent, ticks: user + system })
    }
}

fn process(pid: u32) -> Option<Stat> {
    Stat::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

fn written(pid: u32) -> Option<u64> {
    let io = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    io.lines().find_map(|line| line.strip_prefix("write_bytes: "))?.parse().ok()
}

/// The threads of a process: id, name, and nanoseconds of CPU so far.
fn threads(pid: u32) -> impl Iterator<Item = (u32, String, u64)> {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().filter_map(|task| {
        let read = |file| fs::read_to_string(task.path().join(file)).ok();
        let ns = read("schedstat")?.split_once(' ')?.0.parse().ok()?;
        Some((task.file_name().to_str()?.parse().ok()?, read("comm")?.trim_end().to_owned(), ns))
    })
}

/// CPU time that a server's consensus threads have used, by shard and server. One shard runs on the main thread, and
/// on `core-0` in 0.1.0.
fn consensus_ns(pid: u32) -> Vec<((u32, u32), u64)> {
    let all: Vec<_> = threads(pid).collect();
    let of_shard =
        |(_, name, ns): &(u32, String, u64)| Some(((name.strip_prefix("shard-")?.parse().ok()?, pid), *ns));
    let shards: Vec<_> = all.iter().filter_map(of_shard).collect();
    if !shards.is_empty() {
        return shards;
    }
    let only = all.iter().find(|(_, name, _)| name == "core-0").or(all.iter().find(|(id, ..)| *id == pid));
    Vec::from_iter(only.map(|(_, _, ns)| ((0, pid), *ns)))
}

/// CPU time of the present threads of these processes. It is exact, where ticks would miss what an idle one uses.
pub(crate) fn exact_seconds(pids: &[u32]) -> f64 {
    pids.iter().flat_map(|&pid| threads(pid)).map(|(_, _, ns)| ns as f64 / 1e9).sum()
}

/// CPU time that these processes have used since they began. One that is gone counts as nothing.
pub(crate) fn total_seconds(pids: &[u32]) -> f64 {
    pids.iter().filter_map(|&pid| process(pid)).map(|stat| stat.ticks as f64 / TICKS_PER_SECOND).sum()
}

fn kernel_threads() -> BTreeMap<u32, u64> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter_map(|pid| Some((pid, process(pid)?)))
        .filter(|(_, process)| process.parent == KTHREADD)
        .map(|(pid, process)| (pid, process.ticks))
        .collect()
}

/// The children of this process, whichever of its threads started them.
fn children() -> Vec<u32> {
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    tasks
        .filter_map(|task| fs::read_to_string(task.path().join("children")).ok())
        .flat_map(|text| parse_pids(&text))
        .collect()
}

fn parse_pids(text: &str) -> Vec<u32> {
    text.split_ascii_whitespace().filter_map(|pid| pid.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_of_a_process_are_found_behind_any_name() {
        let stat = "4242 (a) b (c d)) S 17 4242 4242 0 -1 4194304 1500 0 3 0 250 125 7 9 20 0 11 0 100 1 2";
        assert_eq!(Stat::parse(stat), Some(Stat { parent: 17, ticks: 375 }));
        assert_eq!(Stat::parse("4242 (short) S 17 1"), None);
        assert_eq!(Stat::parse(""), None);
    }

    #[test]
    fn idle_and_waiting_cpus_are_not_busy() {
        let stat =
            "cpu  100 20 300 9000 500 6 70 8 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\nintr 123 0 0\nctxt 456789\n";
        assert_eq!(Machine::parse(stat), Some(Machine { busy: 496, steal: 8 }));
        assert_eq!(Machine::parse("intr 1 2 3"), None);
        assert_eq!(Machine::parse("cpu  100 20 300"), None);
    }

    #[test]
    fn children_are_a_list_of_numbers() {
        assert_eq!(parse_pids("12 34 56 \n"), [12, 34, 56]);
        assert!(parse_pids("").is_empty());
    }

    pub(super) fn sample(
        servers: &[(u32, u64)],
        own: u64,
        kernel: &[(u32, u64)],
        busy: u64,
        steal: u64,
    ) -> Sample {
        Sample {
            at: Instant::now(),
            servers: servers.iter().copied().collect(),
            consensus: servers.iter().map(|&(pid, ticks)| ((0, pid), ticks * 5_000_000)).collect(),
            threads: BTreeMap::new(),
            written: servers.iter().map(|&(pid, ticks)| (pid, ticks * 100_000)).collect(),
            own,
            machine: Machine { busy, steal },
            kernel: kernel.iter().copied().collect(),
            allocated: Some((own, 8 * own)),
        }
    }

    #[test]
    fn a_restarted_server_counts_from_its_start() {
        let before = sample(&[(1, 1000), (2, 500)], 10, &[(9, 5)], 4000, 0);
        let mut after = sample(&[(1, 1100), (3, 40)], 30, &[(9, 8), (10, 2)], 4300, 50);
        after.at = before.at + std::time::Duration::from_secs(2);
        let usage = before.until(&after);
        assert_eq!(
            usage,
            Usage {
                seconds: 2.0,
                servers: Some(1.4),
                consensus: Some(0.5),
                threads: Vec::new(),
                written: Some(10_000_000),
                own: 0.2,
                kernel: 0.05,
                busy: 3.0,
                steal: 0.5,
                allocated: Some((20, 160))
            }
        );
        assert!((usage.others_cores().unwrap() - 0.675).abs() < 1e-9);
        assert!((usage.steal_cores() - 0.25).abs() < 1e-9);
        assert_eq!(usage.node_mb_per_s(), Some(5.0));
    }

    #[test]
    fn each_shard_counts_with_its_busiest_thread() {
        let (before, mut after) = (sample(&[], 0, &[], 0, 0), sample(&[], 0, &[], 0, 0));
        after.consensus =
            [((0, 1), 3), ((0, 2), 1), ((1, 1), 1), ((1, 2), 2)].map(|(t, s)| (t, s * 1_000_000_000)).into();
        assert_eq!(Vec::from_iter(before.consensus_of(2, &after)), [1.0, 2.0]);
        assert_eq!(before.until(&after).consensus, Some(5.0));
    }

    #[test]
    fn threads_are_summed_by_name_and_the_busiest_server_comes_first() {
        let thread =
            |pid, id, name: &str, seconds: u64| ((pid, id), (name.to_owned(), seconds * 1_000_000_000));
        let (mut before, mut after) = (sample(&[], 0, &[], 0, 0), sample(&[], 0, &[], 0, 0));
        before.threads = [thread(1, 1, "main", 8)].into();
        after.threads =
            [thread(1, 1, "main", 9), thread(2, 3, "iou-wrk-2", 1), thread(2, 4, "iou-wrk-5", 2)].into();
        after.at = before.at + std::time::Duration::from_secs(4);
        assert_eq!(format!("{:?}", before.until(&after).threads), r#"[{"io_uring": 3.0}, {"main": 1.0}]"#);
        assert_eq!(before.until(&after).node_cores(), Some(0.75));
    }

    #[test]
    fn without_servers_their_share_and_that_of_others_are_unknown() {
        let before = sample(&[], 0, &[], 0, 0);
        let usage = before.until(&sample(&[], 1, &[], 5, 0));
        assert_eq!(usage.servers, None);
        assert_eq!(usage.others_cores(), None);
    }

    #[test]
    fn others_are_never_below_nothing() {
        let usage = Usage {
            seconds: 1.0,
            servers: Some(1.0),
            consensus: None,
            threads: Vec::new(),
            written: None,
            own: 0.5,
            kernel: 0.0,
            busy: 1.4,
            steal: 0.0,
            allocated: None,
        };
        assert_eq!(usage.others_cores(), Some(0.0));
    }

    #[test]
    fn this_process_can_be_sampled() {
        let sample = Sampler::new(&[std::process::id()]).sample().unwrap();
        assert_eq!((sample.servers.len(), sample.consensus.len(), sample.written.len()), (1, 1, 1));
    }
}
