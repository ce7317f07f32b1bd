//! `palisade usage` while a cluster is upgraded.

use palisade_client::ClusterVersion;

use super::Release::Seventh;
use super::{formatted, program_of};
use crate::cluster::kill::everybody_caught_up;
use crate::support::asking::{all_at, run};
use crate::support::half_the_host;
use crate::support::shell::has;

#[test]
#[ignore = "needs the released programs"]
fn usage_says_which_nodes_are_too_old() {
    let Some(old) = program_of(Seventh) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(&old, &old, "");
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    run(all_at(&cluster, ClusterVersion::OFFERS));
    cluster.ends("palisade usage", 1, "upgrade the nodes");
    cluster.stop_node(1);
    cluster.start_node(1);
    run(everybody_caught_up(&cluster));
    let said = cluster.prints("palisade usage 2>&1");
    has(&said, "address \"127.0.0.1\": ");
    assert_eq!(said.matches("are missing: runs release 0.1.4 or older").count(), 2, "{said}");
}
