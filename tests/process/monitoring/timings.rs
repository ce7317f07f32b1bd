//! The count of grants and the histograms of waits and holds, as Prometheus would add them up.

use rustix::process::Signal;

use crate::support::night::{holder, waiter};
use crate::support::{Cluster, one_cluster, until};

/// The sum over all nodes and shards of a metric's series for locks.
fn total(cluster: &Cluster, name: &str, more_labels: &str) -> f64 {
    let scrapes: String = (1..=3).map(|node| cluster.ask(node, "/metrics")).collect();
    let (start, end) = (format!("palisade_{name}{{"), format!("kind=\"lock\"{more_labels}}} "));
    let values = scrapes.lines().filter_map(|line| line.strip_prefix(&start)?.split_once(&end));
    values.map(|(_, value)| value.parse::<f64>().expect("a number")).sum()
}

fn until_counted(cluster: &Cluster, [grants, ungranted, holds]: [f64; 3]) {
    cluster.until_applied("");
    let names = ["grants_total", "wait_seconds_count", "ungranted_wait_seconds_count", "hold_seconds_count"];
    until("the counts", || {
        (names.map(|name| total(cluster, name, "")) == [grants, grants, ungranted, holds]).then_some(())
    });
}

#[test]
fn one_node_counts_each_wait_and_hold_and_a_replay_counts_none() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_steady("");
    let mut first = holder(&cluster, "first", "k");
    let [mut second, mut impatient] = ["second", "impatient"].map(|owner| waiter(&cluster, owner, "k"));
    cluster.until_waiting("k", 2);
    for process in [&mut impatient, &mut first] {
        process.signal(Signal::TERM);
        process.wait();
    }
    second.line();
    until_counted(&cluster, [2.0, 1.0, 1.0]);
    assert_eq!(total(&cluster, "wait_seconds_bucket", ",le=\"3600\""), 2.0);
    let [waited, held] = ["wait_seconds_sum", "hold_seconds_sum"].map(|name| total(&cluster, name, ""));
    assert!(0.0 < waited && waited <= held, "{waited} {held}");

    cluster.kill_all();
    cluster.start_all();
    cluster.prints("palisade --timeout 60s lock --advisory other -- true");
    until_counted(&cluster, [1.0, 0.0, 1.0]);
}
