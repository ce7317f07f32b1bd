//! A rolling upgrade: nodes of two versions are one cluster, which rises once the last one is replaced; an
//! older build is then refused, and leaves its directory as it is.

use std::collections::BTreeMap;
use std::path::Path;

use palisade_client::{Client, ClientConfig, ClusterVersion};

use crate::support::asking::{all_at, status};
use crate::support::{Cluster, one_cluster, until};

const OLD: ClusterVersion = ClusterVersion::FIRST;
const NEW: ClusterVersion = ClusterVersion::NEWEST;

/// The node says that it is the older build, from its next start on; or it no longer does.
fn hold(cluster: &Cluster, node: u16, held: bool) {
    let file = cluster.node_dir(node).join("palisade.toml");
    let text = std::fs::read_to_string(&file).expect("a configuration");
    let line = format!("hold_version = {OLD}\n");
    let text = if held { line + &text } else { text.replacen(&line, "", 1) };
    std::fs::write(&file, text).expect("a configuration");
}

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

#[test]
fn nodes_of_two_versions_are_one_cluster_that_rises_with_the_last_and_then_refuses_the_older_build() {
    let _one = one_cluster();
    let mut cluster = Cluster::format("");
    hold(&cluster, 3, true);
    cluster.start_all();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(upgrade(&mut cluster));
}

async fn upgrade(cluster: &mut Cluster) {
    let client = Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
    let session = client.session().open().await.expect("a session");
    let guard = session.advisory("job").acquire().await.expect("nodes of two versions serve");
    all_at(cluster, OLD).await;
    for node in 1..=3 {
        let supports = status(cluster, node).await.expect("it runs").supports;
        assert_eq!(supports, if node == 3 { OLD } else { NEW });
    }
    hold(cluster, 3, false);
    cluster.stop_node(3);
    cluster.start_node(3);
    all_at(cluster, NEW).await;
    guard.release().await.expect("the session outlived the upgrade");

    cluster.stop_node(2);
    hold(cluster, 2, true);
    let before = files(&cluster.node_dir(2));
    cluster.start_node(2);
    let end = until("the older build gives up", || cluster.end_of(2));
    assert_eq!(end.code, Some(78), "{}", end.stderr);
    assert!(end.stderr.contains("this node supports only up to version 1"), "{}", end.stderr);
    assert!(files(&cluster.node_dir(2)) == before, "it has changed nothing");
    hold(cluster, 2, false);
    cluster.start_node(2);
    all_at(cluster, NEW).await;
}
