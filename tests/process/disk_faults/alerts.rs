//! The alerts about disks that hang or are full, in a real Prometheus.

use palisade_disk_faults::{Call, Fault, Rule};

use super::Machines;
use crate::support::half_the_host;
use crate::support::night::followers;
use crate::support::prometheus::Prometheus;
use crate::support::requirements::is_installed;

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn disks_that_hang_or_are_full_fire_their_alerts() {
    if !is_installed("prometheus") {
        return;
    }
    let _half = half_the_host();
    let Some(machines) = Machines::start("") else { return };
    let cluster = &machines.cluster;
    let prometheus = Prometheus::start(cluster, None);
    let [hangs, full] = followers(cluster);

    machines.disk(hangs).hang("wal-");
    cluster.prints("palisade lock --advisory k -- true");
    prometheus.until_problem("disk_stalled", Some(hangs));
    prometheus.until_fired("VoterMissing", "");
    machines.disk(hangs).heal();

    // More than half of a log file is written, so the next one is needed.
    machines.disk(full).fail(Rule::every(&[Call::Change], Fault::NoSpace).of("wal-"));
    let note = format!("palisade note set {}", "x".repeat(16_000));
    cluster.prints(&format!("palisade lock --advisory k -- sh -c 'for n in $(seq 40); do {note}; done'"));
    prometheus.until_problem("disk_full", Some(full));
    machines.disk(full).heal();

    // No expiry can be committed.
    let mut dead = cluster.spawn("palisade lock --advisory --ttl 10s --hold k");
    dead.line();
    (1..=3).for_each(|node| machines.disk(node).hang("wal-"));
    dead.kill();
    prometheus.until_fired("ExpiryLate", "");
}
