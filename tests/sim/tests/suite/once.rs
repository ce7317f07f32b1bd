//! A job that several hosts run once for each slot, judged by a ledger outside the cluster.

use std::num::NonZeroU16;
use std::time::Duration;

use palisade_sim::hosts::Schedule;
use palisade_sim::options::{Options, Rate};
use palisade_sim::trace::Story;
use palisade_sim::world::World;

const SLOTS: u64 = 200;

fn every(seconds: u64, lasting_at_most: u64) -> Option<Rate> {
    let (gap, high) = (Duration::from_secs(seconds), Duration::from_secs(lasting_at_most));
    Some(Rate { gap, low: Duration::from_millis(50), high })
}

#[test]
fn every_slot_succeeds_and_none_begins_again_while_hosts_nodes_and_jobs_die() {
    let (hosts, period, late_max) = (4, Duration::from_secs(8), Duration::from_secs(30));
    let mut options = Options::by_hand(1, 3, hosts);
    options.storm = period * SLOTS as u32 + late_max;
    options.limits.state_bytes = 1 << 20;
    // With a limit on tries, bad luck could rightly leave a slot without a success.
    options.workload.schedule =
        Some(Schedule { hosts, slots: SLOTS, period, late_max, tries: NonZeroU16::MAX });
    options.workload.sessions = 1;
    options.workload.gap = Duration::from_millis(100);
    options.workload.ttl_max = Duration::from_secs(6);
    options.faults.client_crashes = every(4, 5);
    options.faults.client_pauses = every(15, 12);
    options.faults.crashes = every(15, 8);
    options.faults.kill_all = every(120, 3);
    options.faults.leader_per_mille = 600;

    // Rule O4 ends the run as soon as a job begins behind an acknowledged success.
    let report = World::run(options, Story::No).unwrap();
    let ledger = &report.ledger;
    assert_eq!(ledger.succeeded, (0..SLOTS).collect());
    assert_eq!(ledger.acknowledged, ledger.succeeded);

    let killed = ledger.begun - ledger.successes - ledger.failed;
    let (runs, failed, again, skipped) =
        (ledger.begun, ledger.failed, ledger.successes - SLOTS, ledger.skipped);
    println!(
        "{runs} runs, {failed} failed, {killed} killed, {again} successes not recorded, {skipped} skips; {report}"
    );
    assert!(
        failed >= 20 && killed >= 5 && skipped >= 2 * SLOTS && report.leader_changes >= 20,
        "too little happened"
    );
}
