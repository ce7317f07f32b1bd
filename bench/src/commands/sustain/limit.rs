//! What limited a run. The mean time of a request is divided among the disks, the network, the leader's threads,
//! batching and the generator, mostly by the growth of the nodes' counters.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::measure::metrics;
use crate::report::{Report, report};

/// A thread that works for this share of the time also inflates every other stage.
const SATURATED: f64 = 0.85;
/// The longest gap between batches with the default settings, in seconds.
const BATCH_GAP_MAX: f64 = 0.005;

/// The metrics of all nodes, by series. A node that did not reply has none.
pub(super) struct Readings {
    at: Instant,
    nodes: Vec<HashMap<String, f64>>,
}

/// What one shard's nodes measured. Times are means, in seconds.
#[derive(Clone, Copy, Default)]
pub(super) struct Inside {
    queue: f64,
    replicate: f64,
    /// On the leader or on a majority, whichever is slower.
    disk: f64,
    /// Applying and replying.
    work: f64,
    /// How long an event waits for the leader's current turn to end.
    turn_wait: f64,
    /// The shares of time in which the leader's thread worked, and in which that wait alone exceeded the goal.
    busy: f64,
    stalled: f64,
    /// The leader made requests wait for room in its log.
    defers: bool,
}

/// What the generator measured. Times are in seconds.
#[derive(Clone, Copy, Default)]
pub(super) struct Outside {
    /// The means from sending a request to reading its reply, and from an arrival until the generator noticed it.
    pub(super) service: f64,
    pub(super) lag: f64,
    /// To the leader's kernel, before the load and during it.
    pub(super) idle_round_trip: f64,
    pub(super) round_trip: f64,
    /// The shares of the cycles that were late, and that were already late when the generator noticed them.
    pub(super) late: f64,
    pub(super) noticed_late: f64,
    /// The cluster replied well within the goal, but all clients were in use.
    pub(super) lacks_clients: bool,
}

impl Readings {
    pub(super) fn take(nodes: &[String]) -> Readings {
        let series = |line: &str| {
            line.rsplit_once(' ').and_then(|(name, value)| Some((name.to_owned(), value.parse().ok()?)))
        };
        let read =
            |node: &String| metrics::fetch(node).unwrap_or_default().lines().filter_map(series).collect();
        Readings { at: Instant::now(), nodes: nodes.iter().map(read).collect() }
    }

    /// The slowest shard between two readings. None without the metrics of a leader.
    pub(super) fn until(&self, later: &Readings, shards: u32, goal: Duration) -> Option<Inside> {
        let total = |it: &Inside| it.queue + it.replicate + it.work + it.turn_wait;
        (0..shards)
            .filter_map(|shard| self.of_shard(later, shard, goal))
            .max_by(|a, b| total(a).total_cmp(&total(b)))
    }

    fn of_shard(&self, later: &Readings, shard: u32, goal: Duration) -> Option<Inside> {
        let seconds = (later.at - self.at).as_secs_f64();
        let grown = |node: usize, name: &str, labels: &str| {
            let series = format!("palisade_{name}{{core=\"{shard}\"{labels}}}");
            Some(later.nodes[node].get(&series)? - self.nodes[node].get(&series)?)
                .filter(|growth| *growth >= 0.0)
        };
        let sealed = |node: &usize| grown(*node, "blocks_sealed_total", "").unwrap_or(0.0) as u64;
        let leader = (0..self.nodes.len()).filter(|node| sealed(node) > 0).max_by_key(sealed)?;
        let stage = |name| {
            let label = format!(",stage=\"{name}\"");
            Some(
                grown(leader, "stage_seconds_sum", &label)?
                    / grown(leader, "stage_seconds_count", &label)?.max(1.0),
            )
        };
        let sync = |node| {
            Some(grown(node, "sync_seconds_total", "")? / grown(node, "log_batches_total", "")?.max(1.0))
        };
        let mut syncs = Vec::from_iter((0..self.nodes.len()).filter_map(sync));
        syncs.sort_by(f64::total_cmp);
        let counted = |name| grown(leader, name, "").unwrap_or(0.0);
        let mut inside = Inside {
            queue: stage("queue")?,
            replicate: stage("replicate")?,
            disk: stage("disk")?.max(*syncs.get(syncs.len() / 2)?),
            work: stage("apply")? + stage("reply")?,
            busy: counted("turn_seconds_sum") / seconds,
            defers: counted("requests_deferred_total") + counted("requests_turned_away_total")
                > counted("requests_total") / 100.0,
            ..Inside::default()
        };
        // While the disks have room, a batch waits only for the gap or for the round before it. Any longer wait means
        // that the thread did not run.
        let is_busy = |node: &usize| grown(*node, "sync_seconds_total", "") > Some(seconds / 2.0);
        if 2 * (0..self.nodes.len()).filter(is_busy).count() < self.nodes.len() {
            inside.queue = inside.queue.min(inside.replicate + BATCH_GAP_MAX);
        }
        let bucket = format!("palisade_turn_seconds_bucket{{core=\"{shard}\",le=\"");
        let bound = |series: &String| series.strip_prefix(&bucket)?.strip_suffix("\"}")?.parse::<f64>().ok();
        let mut bounds =
            Vec::from_iter(later.nodes[leader].keys().filter_map(bound).filter(|it| it.is_finite()));
        bounds.sort_by(f64::total_cmp);
        // Each longer turn adds at least the stretch up to its bucket's lower bound.
        let mut below = 0.0;
        for bound in bounds {
            let shorter = grown(leader, "turn_seconds_bucket", &format!(",le=\"{bound}\""))?;
            let per_second = (counted("turn_seconds_count") - shorter) / seconds;
            inside.turn_wait += per_second * (bound * bound - below * below) / 2.0;
            inside.stalled += per_second * (bound - goal.as_secs_f64().max(below)).max(0.0);
            below = bound;
        }
        Some(inside)
    }
}

/// What the report says of a limit: its name for scripts, and its explanation.
type Cause = (&'static str, &'static str);

const DISK: Cause = ("disk", "syncing the log took longest");
const PEER_NETWORK: Cause = ("network", "the way to the followers and back took longest");
const CLIENT_NETWORK: Cause = ("network", "the way from this host to the leader and back took longest");
const THREAD: Cause = ("thread", "requests waited longest for the leader's threads");
const THREAD_SATURATED: Cause = ("thread", "the leader's consensus thread was saturated");
const THREAD_STALLED: Cause = ("thread", "the leader's consensus thread stalled");
const BATCHING: Cause = (
    "batching",
    "requests waited longest for the next batch, so lower batch_gap_us on the nodes, at a cost in CPU",
);
const GENERATOR: Cause = ("generator", "its own delay was longer than any part of the cluster's");
const GENERATOR_STALLED: Cause = ("generator", "it fell behind its schedule, so give it an idle host");
const CLIENTS: Cause = ("generator", "all its clients were in use, so raise --clients");
const UNKNOWN: Cause = ("unknown", "the leader's metrics could not be read");

/// The parts of a request's mean time in the cluster, in seconds.
#[derive(Clone, Copy)]
struct Parts {
    disk: f64,
    peer_network: f64,
    client_network: f64,
    thread: f64,
    /// The wait for a batch, and the part of that wait which the gap between batches cannot explain.
    batch: f64,
    batch_held: f64,
}

pub(super) fn find(inside: Option<Inside>, outside: Outside) -> Report {
    let largest = shares(inside, outside).into_iter().max_by(|a, b| a.1.total_cmp(&b.1));
    let (cause, why) = largest.map_or(UNKNOWN, |(cause, _)| cause);
    let parts = inside.map(|inside| divide(inside, outside));
    let ms = |part: fn(Parts) -> f64| parts.map(|parts| part(parts) * 1e3);
    report! {
        "cause": cause,
        "why": why,
        "disk_ms": ms(|it| it.disk),
        "peer_network_ms": ms(|it| it.peer_network),
        "client_network_ms": ms(|it| it.client_network),
        "thread_ms": ms(|it| it.thread),
        "generator_ms": outside.lag * 1e3,
        "batch_ms": ms(|it| it.batch),
        "batch_held_ms": ms(|it| it.batch_held),
        "busy_percent": inside.map(|it| it.busy * 100.0),
    }
}

/// Each cause with its share of the run's delay.
///
/// Rare stalls can miss the goal and hardly move a mean. So in a run that missed the goal, a stall gets the share of
/// the late cycles that it explains. The other causes divide the rest by their mean times.
fn shares(inside: Option<Inside>, outside: Outside) -> Vec<(Cause, f64)> {
    let of_late = |cycles: f64| if outside.late > 0.01 { cycles / outside.late } else { 0.0 };
    let mut shares = vec![
        (GENERATOR_STALLED, of_late(outside.noticed_late)),
        (THREAD_STALLED, of_late(inside.map_or(0.0, |it| it.stalled))),
    ];
    let rest = (1.0 - shares.iter().map(|(_, share)| share).sum::<f64>()).max(0.0);
    let times = match inside {
        // The cluster replied in time and could do more, so the other late cycles have waited for a client.
        _ if outside.lacks_clients && !inside.is_some_and(|it| it.busy > SATURATED) => vec![(CLIENTS, 1.0)],
        Some(inside) => mean_times(inside, outside),
        None => vec![(UNKNOWN, 1.0)],
    };
    let total = times.iter().map(|(_, time)| time).sum::<f64>().max(f64::MIN_POSITIVE);
    shares.extend(times.into_iter().map(|(cause, time)| (cause, rest * time / total)));
    shares
}

fn mean_times(inside: Inside, outside: Outside) -> Vec<(Cause, f64)> {
    let Parts { mut disk, mut peer_network, client_network, thread, batch, batch_held } =
        divide(inside, outside);
    let mut times = vec![(CLIENT_NETWORK, client_network), (GENERATOR, outside.lag)];
    if inside.busy > SATURATED {
        times.push((THREAD_SATURATED, disk + peer_network + thread + batch));
    } else {
        // A shorter gap would not help a batch that waits for the round before it.
        *(if peer_network > disk { &mut peer_network } else { &mut disk }) += batch_held;
        times.extend([
            (DISK, disk),
            (PEER_NETWORK, peer_network),
            (THREAD, thread),
            (BATCHING, batch - batch_held),
        ]);
    }
    times
}

fn divide(inside: Inside, outside: Outside) -> Parts {
    let round = (inside.replicate - inside.turn_wait).max(0.0);
    let disk = (inside.disk - inside.turn_wait).clamp(0.0, round);
    let mut parts = Parts {
        disk,
        peer_network: round - disk,
        client_network: outside.round_trip,
        thread: inside.work + 2.0 * inside.turn_wait,
        batch: inside.queue,
        batch_held: (inside.queue - BATCH_GAP_MAX).max(0.0),
    };
    // No stage covers the time before the leader takes a request. The request waits for room in the log, or on a
    // congested link, which also slows the probes, or else for a thread to read it.
    let covered = parts.batch + round + parts.client_network + parts.thread + outside.lag;
    let rest = (outside.service - covered).max(0.0);
    let is_congested = outside.round_trip - outside.idle_round_trip > rest / 10.0;
    *match (inside.defers, is_congested) {
        (true, _) if parts.peer_network > parts.disk => &mut parts.peer_network,
        (true, _) => &mut parts.disk,
        (false, true) => &mut parts.client_network,
        (false, false) => &mut parts.thread,
    } += rest;
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(change: impl Fn(&mut Inside, &mut Outside)) -> String {
        let mut inside = Inside { replicate: 0.001, disk: 0.0008, ..Inside::default() };
        let mut outside = Outside { service: 0.05, late: 0.5, ..Outside::default() };
        change(&mut inside, &mut outside);
        find(Some(inside), outside).text("{cause}")
    }

    type Change = fn(&mut Inside, &mut Outside);

    /// A run in which every cause has a small part, and the stages cover the whole time of a request.
    fn beside_the_others(change: Change) -> Report {
        let mut inside = Inside {
            queue: 0.0006,
            replicate: 0.0012,
            disk: 0.0007,
            work: 0.0004,
            busy: 0.3,
            stalled: 0.001,
            ..Inside::default()
        };
        let mut outside = Outside {
            lag: 0.0003,
            round_trip: 0.0002,
            late: 0.05,
            noticed_late: 0.001,
            ..Outside::default()
        };
        change(&mut inside, &mut outside);
        find(Some(inside), outside)
    }

    #[track_caller]
    fn names((cause, why): Cause, change: Change) {
        assert_eq!(beside_the_others(change).text("{cause}: {why}"), format!("{cause}: {why}"));
    }

    #[test]
    fn each_cause_is_named_when_it_is_the_largest() {
        names(DISK, |_, _| {});
        names(BATCHING, |i, _| i.queue = 0.0021);
        names(PEER_NETWORK, |i, _| i.replicate = 0.0015);
        names(CLIENT_NETWORK, |_, o| o.round_trip = 0.0008);
        names(THREAD, |i, _| i.work = 0.0008);
        names(GENERATOR, |_, o| o.lag = 0.0008);
        names(THREAD_SATURATED, |i, _| i.busy = 0.95);
        names(THREAD_STALLED, |i, _| i.stalled = 0.03);
        names(GENERATOR_STALLED, |_, o| o.noticed_late = 0.03);
        names(CLIENTS, |_, o| o.lacks_clients = true);
    }

    #[test]
    fn no_cause_hides_a_larger_one() {
        names(THREAD_STALLED, |i, o| (i.stalled, o.noticed_late) = (0.04, 0.03));
        names(GENERATOR_STALLED, |i, o| (i.stalled, o.noticed_late) = (0.03, 0.04));
        names(THREAD_STALLED, |i, o| (i.stalled, o.lacks_clients) = (0.03, true));
        names(CLIENT_NETWORK, |i, o| (i.busy, o.round_trip) = (0.95, 0.05));
        names(THREAD_SATURATED, |i, o| (i.busy, o.lacks_clients) = (0.95, true));
    }

    #[test]
    fn a_stall_is_not_named_in_a_run_that_met_the_goal() {
        names(DISK, |i, o| (i.stalled, o.late) = (0.005, 0.005));
    }

    #[test]
    fn a_wait_beyond_the_gap_belongs_to_the_slower_part_of_the_round() {
        names(DISK, |i, _| i.queue = 0.08);
        names(PEER_NETWORK, |i, _| (i.queue, i.replicate) = (0.08, 0.002));
        let report = beside_the_others(|i, _| i.queue = 0.08);
        assert_eq!(report.text("{disk_ms:.1} {batch_ms:.1} {batch_held_ms:.1}"), "0.7 80.0 75.0");
    }

    #[test]
    fn a_slow_round_is_the_network_unless_the_disks_or_a_saturated_thread_explain_it() {
        assert_eq!(cause(|i, _| i.replicate = 0.05), "network");
        assert_eq!(cause(|i, _| (i.replicate, i.disk) = (0.05, 0.04)), "disk");
        assert_eq!(cause(|i, _| (i.replicate, i.disk, i.busy) = (0.05, 0.04, 0.95)), "thread");
    }

    #[test]
    fn time_outside_the_stages_is_a_thread_unless_the_link_or_the_log_is_full() {
        assert_eq!(cause(|_, _| {}), "thread");
        assert_eq!(cause(|_, o| o.round_trip = 0.01), "network");
        assert_eq!(cause(|i, _| i.defers = true), "disk");
    }

    #[test]
    fn a_saturated_thread_also_explains_the_wait_for_a_batch() {
        names(THREAD_SATURATED, |i, o| (i.busy, i.queue, o.round_trip) = (0.95, 0.08, 0.05));
    }

    #[test]
    fn without_metrics_only_the_generator_can_be_named() {
        let outside = Outside { late: 0.03, ..Outside::default() };
        assert_eq!(find(None, outside).get("cause"), "unknown");
        assert_eq!(find(None, Outside { noticed_late: 0.02, ..outside }).get("cause"), "generator");
    }
}
