//! Changes of members whose certificates name only their own hosts, and no node IDs.

use std::fs;

use palisade_tls::issue::{Subject, Validity};

use crate::support::tls_kit::{FILES, authority, certify_client, until_logged};
use crate::support::{Cluster, finish, one_cluster, until};

#[test]
fn removed_nodes_exit_and_a_node_that_was_away_admits_new_hosts_only_with_its_token() {
    let _one = one_cluster();
    let mut cluster =
        Cluster::format_sharded(1, &format!("tls = \"require\"\nsuspect_after_ms = 2000\n{FILES}"));
    let ca = authority(&cluster, "ca");
    certify_client(&cluster, &ca, "ops", 3_600);
    let host = |node: u16| format!("127.0.0.{}", if node <= 3 { 1 } else { node });
    let addresses: Vec<String> =
        (1..=5).map(|node| format!("{}:{}", host(node), cluster.port(node))).collect();
    let certify = |cluster: &Cluster, node| {
        let subject = Subject::node(None, &[&host(node)]).expect("a host");
        ca.issue(&subject, Validity::days(9), &cluster.node_dir(node).join("tls")).expect("a certificate");
    };
    let succeeds = |cluster: &Cluster, words: &str| {
        let line = format!("palisade --credentials ops --endpoints {} {words}", addresses.join(","));
        until(&line, || (finish(&mut cluster.shell(&line)).code == Some(0)).then_some(()));
    };
    let leaves = |cluster: &mut Cluster, node| {
        let end = cluster.ended_node(node);
        assert!(end.code == Some(78) && end.stderr.contains("has left the cluster"), "{}", end.stderr);
        assert!(!end.stderr.contains("ERROR"), "{}", end.stderr);
    };
    (1..=3).for_each(|node| certify(&cluster, node));
    cluster.start_all();
    // This waits for the cluster version, which rises only while all nodes run.
    succeeds(&cluster, "limits set state-bytes=8MiB");
    let [first, third] = [1, 3].map(|node| cluster.node_dir(node).join("REJOIN"));
    // A file has 39 bytes, and 32 more for each token.
    until("node 1 has all tokens", || fs::metadata(&first).ok().filter(|file| file.len() == 39 + 3 * 32));
    cluster.kill_node(3);
    for (old, new) in [(1, 4), (2, 5)] {
        succeeds(&cluster, &format!("member add {new}={} node-{new}", addresses[usize::from(new) - 1]));
        certify(&cluster, new);
        cluster.start_newcomer(new);
        succeeds(&cluster, &format!("member replace {old} {new}"));
        leaves(&mut cluster, old);
    }

    let tokens = fs::read(&third).expect("tokens");
    fs::remove_file(&third).expect("tokens");
    cluster.start_node(3);
    until_logged(&cluster, 3, "is not known here yet");
    until_logged(&cluster, 3, "add its address to `[peers]`");
    cluster.kill_node(3);
    fs::write(&third, tokens).expect("tokens");
    cluster.start_node(3);
    // This needs node 3, and no remaining member shares the host of node 4.
    succeeds(&cluster, "member remove 4");
    leaves(&mut cluster, 4);
    assert!([3, 5].iter().all(|node| !cluster.log_of(*node).contains("ERROR")), "{}", cluster.logs());
}
