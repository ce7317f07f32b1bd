//! What limited a run. The mean time of a request is divided among the disks, the network, the leader's threads and
//! the generator, mostly by the growth of the nodes' counters.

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

pub(super) fn find(inside: Option<Inside>, outside: Outside) -> Report {
    let parts = inside.map(|inside| divide(inside, outside));
    // Rare stalls can miss the goal and hardly move a mean.
    let explains = |share: f64| outside.late > 0.01 && share > outside.late / 2.0;
    let (cause, why) = match inside.zip(parts) {
        _ if explains(outside.noticed_late) => {
            ("generator", "it fell behind its schedule, so give it an idle host")
        }
        Some((inside, _)) if inside.busy > SATURATED => {
            ("thread", "the leader's consensus thread was saturated")
        }
        Some((inside, _)) if explains(inside.stalled) => ("thread", "the leader's consensus thread stalled"),
        _ if outside.lacks_clients => ("generator", "all its clients were in use, so raise --clients"),
        Some((_, parts)) => {
            let causes = [
                ("disk", "syncing the log took longest"),
                ("network", "the way to the followers and back took longest"),
                ("network", "the way from this host to the leader and back took longest"),
                ("thread", "requests waited longest for the leader's threads"),
                ("generator", "its own delay was longer than any part of the cluster's"),
            ];
            causes[(0..causes.len()).max_by(|a, b| parts[*a].total_cmp(&parts[*b])).unwrap_or(0)]
        }
        None => ("unknown", "the leader's metrics could not be read"),
    };
    let ms = |nth: usize| parts.map(|parts| parts[nth] * 1e3);
    report! {
        "cause": cause,
        "why": why,
        "disk_ms": ms(0),
        "peer_network_ms": ms(1),
        "client_network_ms": ms(2),
        "thread_ms": ms(3),
        "generator_ms": outside.lag * 1e3,
        "batch_ms": inside.map(|it| it.queue * 1e3),
        "busy_percent": inside.map(|it| it.busy * 100.0),
    }
}

/// The times of the disk, the network between nodes, the network to the leader, the threads and the generator.
fn divide(inside: Inside, outside: Outside) -> [f64; 5] {
    let round = (inside.replicate - inside.turn_wait).max(0.0);
    let disk = (inside.disk - inside.turn_wait).clamp(0.0, round);
    let mut parts =
        [disk, round - disk, outside.round_trip, inside.work + 2.0 * inside.turn_wait, outside.lag];
    // No stage covers the time before the leader takes a request. The request waits for room in the log, or on a
    // congested link, which also slows the probes, or else for a thread to read it.
    let rest = (outside.service - inside.queue - parts.iter().sum::<f64>()).max(0.0);
    let is_congested = outside.round_trip - outside.idle_round_trip > rest / 10.0;
    let owner = match (inside.defers, is_congested) {
        (true, _) => usize::from(parts[1] > parts[0]),
        (false, true) => 2,
        (false, false) => 3,
    };
    parts[owner] += rest;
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
    fn without_metrics_only_the_generator_can_be_named() {
        let outside = Outside { late: 0.03, ..Outside::default() };
        assert_eq!(find(None, outside).get("cause"), "unknown");
        assert_eq!(find(None, Outside { noticed_late: 0.02, ..outside }).get("cause"), "generator");
    }
}
