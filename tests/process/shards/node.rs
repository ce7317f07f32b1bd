//! One process that runs several shards.

use crate::support::{Cluster, one_cluster, until};

pub(super) fn until_ready(cluster: &Cluster, node: u16) {
    cluster.until_listening(node);
    until("it is ready", || cluster.ask(node, "/readyz").ends_with("\r\nready\n").then_some(()));
}

#[test]
fn each_shard_has_a_leader_and_all_stop_with_their_node() {
    let _permit = one_cluster();
    let mut cluster = Cluster::start_sharded(4);
    (1..=3).for_each(|node| until_ready(&cluster, node));
    let leaders = || (1..=3).map(|node| cluster.metric(node, "palisade_leads")).sum::<u64>();
    until("four leaders", || (leaders() == 4).then_some(()));
    let log = cluster.stop_node(1);
    for shard in 0..4 {
        let is_its_stop =
            |line: &str| line.contains(&format!(" shard-{shard} ")) && line.ends_with("stopping");
        assert!(log.lines().any(is_its_stop), "{log}");
    }
}
