//! Searches this node's state for deadlocks and missed runs, which no core can count as it applies commands.

use std::time::Duration;

use palisade_client::views::{self, DEADLOCK_AFTER_MS};
use palisade_os::clock;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::{Key, shard_of};
use tokio::time::sleep;

use super::readiness::NodeHealth;
use super::reads::{JOBS_WITH_SERIES, Local};
use super::share::Share;
use crate::views::{CoreView, Cores, Deadlocks, Misses};

const EVERY: Duration = Duration::from_secs(1);
/// After a search, the node rests so many times as long as the search took.
const REST: u32 = 20;

pub(super) async fn run(cores: Cores) {
    tokio::join!(repeat(&cores, find_deadlocks), repeat(&cores, find_misses));
}

async fn repeat(cores: &Cores, search: impl AsyncFn(&NodeHealth)) {
    loop {
        let node = NodeHealth::gather(cores).await;
        let began = clock::now();
        search(&node).await;
        sleep(EVERY.max(clock::now().since(began) * REST)).await;
    }
}

/// A deadlock across shards counts in the shard of its lowest key.
async fn find_deadlocks(node: &NodeHealth) {
    let loads = node.each.iter().filter_map(|shard| Some(shard.report.as_ref()?.overview.as_ref()?.load));
    let mut found = Vec::new();
    if loads.map(|load| load.longest_wait_ms).max() >= Some(DEADLOCK_AFTER_MS) {
        let Ok(graph) = views::waits(&Local { cores: node.current(), caller: None }, None).await else {
            return;
        };
        let (certain, possible) = graph.value.certain_and_possible_deadlocks();
        found.extend(certain.into_iter().chain(possible));
    }
    for core in node.each.iter().map(|shard| &shard.core) {
        let mut counts = Deadlocks::default();
        for deadlock in found.iter().filter(|it| shard_of(&it.links[0].grant.key, core.shards) == core.shard)
        {
            counts.certain += u64::from(deadlock.is_certain);
            counts.possible += u64::from(!deadlock.is_certain);
            counts.suspected += u64::from(!deadlock.is_certain && !deadlock.looks_like_turns);
        }
        core.findings().deadlocks = counts;
    }
}

async fn find_misses(node: &NodeHealth) {
    for core in node.current() {
        if let Some(misses) = misses_in(core).await {
            core.findings().misses = misses;
        }
    }
}

async fn misses_in(core: &CoreView) -> Option<Misses> {
    let (source, mut after) = (Local { cores: vec![core], caller: None }, None);
    let (mut misses, mut keys) = (Misses::default(), Share::new(JOBS_WITH_SERIES, |key: &Key| key.as_str()));
    loop {
        let page = views::job_reports(&source, None, true, (None, after, PAGE_ROWS_MAX)).await.ok()?;
        after = page.rows.last().filter(|_| page.more).map(|job| job.key.clone());
        misses.not_monitored += page.rows.iter().filter(|job| job.not_monitored.is_some()).count() as u64;
        let missed: Vec<Key> =
            page.rows.into_iter().filter_map(|job| job.missed.and(Some(job.key))).collect();
        misses.missed += missed.len() as u64;
        keys.extend(missed);
        if after.is_none() {
            return Some(Misses { keys: keys.items.into(), ..misses });
        }
    }
}
