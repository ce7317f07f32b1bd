//! The lowest cluster version that is served, and what a node does about settings and members that support less.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use palisade_types::{ClusterVersion, Incarnation, NodeId, ShardId, Starts};
use palisade_wal::{IDENTITY_FILE, read_identity};
use palisade_wire::{PeerHello, VERSION_MAX, VERSION_MIN};

use crate::support::asking::{all_at, run};
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster, until};

const STEP: &str = "remove `hold_version`";

/// All files of a directory with their bytes.
fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            all.extend(files(&path));
        } else {
            all.insert(path.display().to_string(), std::fs::read(&path).expect("a file"));
        }
    }
    all
}

/// Greets node 1 as a node 2 of the last release that supports this version, and returns all that comes back.
fn answer_to_held_member(cluster: &Cluster, supports: u16) -> String {
    let file = std::fs::read(cluster.node_dir(1).join(IDENTITY_FILE)).expect("a formatted directory");
    let identity = read_identity(&file).expect("an identity").identity;
    let hello = PeerHello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        cluster: identity.cluster,
        shards: identity.shards,
        shard: ShardId(0),
        node: NodeId(2),
        incarnation: Incarnation(9),
        starts: Starts { number: 1, nonces: Vec::new() },
        expects: None,
        known: Vec::new(),
        holds: Default::default(),
        supports: ClusterVersion(supports),
    };
    let (mut bytes, mut answer) = (Vec::new(), Vec::new());
    hello.encode(&mut bytes);
    cluster.until_listening(1);
    let mut link = TcpStream::connect(cluster.endpoint(1)).expect("the node listens");
    link.write_all(&bytes).expect("the node reads");
    // A node that exits may reset the connection.
    _ = link.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn a_hold_below_the_lowest_served_version_stops_the_start_before_anything_is_changed() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_steady("");
    cluster.prints("palisade --timeout 1m set k v");
    cluster.stop_node(2);
    cluster.prints("sed -i '1i hold_version = 11' node-2/palisade.toml");
    let before = files(&cluster.node_dir(2));
    cluster.start_node(2);
    let end = until("the node gives up", || cluster.end_of(2));
    assert_eq!(end.code, Some(78), "{}", end.stderr);
    has(&end.stderr, STEP);
    assert!(files(&cluster.node_dir(2)) == before, "it has changed nothing");
}

#[test]
fn a_node_that_would_raise_the_version_without_a_held_member_exits() {
    let _one = one_cluster();
    let mut cluster = Cluster::format("");
    cluster.start_node(1);
    answer_to_held_member(&cluster, 11);
    let end = until("the node gives up", || cluster.end_of(1));
    assert_eq!(end.code, Some(78), "{}", end.stderr);
    has(&end.stderr, &format!("{STEP} from node 2"));
}

#[test]
fn after_the_raise_a_held_member_is_refused_even_by_a_node_that_has_not_replayed_its_log() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_steady("");
    run(all_at(&cluster, ClusterVersion::NEWEST));
    has(&answer_to_held_member(&cluster, 11), &format!("{STEP} from node 2"));
    cluster.kill_all();
    cluster.start_node(1);
    has(&answer_to_held_member(&cluster, 11), &format!("{STEP} from node 2"));
}
