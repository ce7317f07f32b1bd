//! A bad night: a job is given up, a waiter is stuck, a key is in quarantine, and a node is dead.

use palisade_types::ClusterVersion;

use crate::support::asking::all_at;
use crate::support::asking::{leader, run};
use crate::support::{Cluster, Process, until};

pub(crate) fn newest_cluster() -> Cluster {
    let cluster = Cluster::start();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster
}

/// Holds `key` under the name `owner` until it is dropped.
pub(crate) fn holder(cluster: &Cluster, owner: &str, key: &str) -> Process {
    let mut holder = waiter(cluster, owner, key);
    holder.line();
    holder
}

pub(crate) fn waiter(cluster: &Cluster, owner: &str, key: &str) -> Process {
    Process::start(&mut cluster.command([
        "lock",
        "--advisory",
        "--hold",
        "--ttl",
        "5m",
        "--owner",
        owner,
        key,
    ]))
}

pub(crate) fn give_up_a_job(cluster: &Cluster, key: &str) {
    cluster.ends(&format!("palisade once {key} --slot tonight --tries 1 -- false"), 1, "");
}

/// Returns the session that has died.
pub(crate) fn quarantine(cluster: &Cluster, key: &str) -> String {
    let mut dead = cluster
        .spawn(&format!("palisade lock --resource r --quarantine --ttl 2s --owner crashed --hold {key}"));
    dead.line();
    dead.kill();
    until("the quarantine", || {
        let holder = cluster.object(&format!("describe {key}"))["holders"][0].clone();
        (holder["standing"] == "quarantined")
            .then(|| holder["session"].as_str().expect("a session").to_owned())
    })
}

/// The two nodes that do not lead.
pub(crate) fn followers(cluster: &Cluster) -> [u16; 2] {
    let leader = run(leader(cluster));
    [leader % 3 + 1, (leader + 1) % 3 + 1]
}
