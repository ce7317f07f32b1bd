//! Asks the nodes of a cluster for their status through the Rust client, and waits for an answer.

use std::time::{Duration, Instant};

use palisade_client::{Client, ClientConfig, ClusterVersion, NodeStatus, ShardId};

use super::{Cluster, PATIENCE};

pub(crate) fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(test)
}

/// Asks until there is an answer to like.
pub(crate) async fn eventually<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut ask: impl FnMut() -> F,
) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) async fn status(cluster: &Cluster, node: u16) -> Option<NodeStatus> {
    let mut config = ClientConfig::new([cluster.endpoint(node)]);
    config.call_timeout = Duration::from_secs(1);
    Client::connect(config).expect("a client").status().await.ok()
}

pub(crate) async fn leader(cluster: &Cluster) -> u16 {
    eventually("a leader", || async {
        for node in 1..=3 {
            if status(cluster, node).await.is_some_and(|s| s.role == "leader") {
                return Some(node);
            }
        }
        None
    })
    .await
}

pub(crate) async fn all_at(cluster: &Cluster, version: ClusterVersion) {
    eventually("all nodes are at the version", || async {
        for node in 1..=3 {
            status(cluster, node).await.filter(|s| s.version == version)?;
        }
        Some(())
    })
    .await;
}

/// Waits until the leader of each shard serves what a proxy needs.
pub(crate) fn until_newest(cluster: &Cluster, shards: u32) {
    run(async {
        for endpoint in cluster.endpoints() {
            let client = Client::connect(ClientConfig::new([endpoint])).expect("a client");
            for shard in (0..shards).map(|shard| client.shard(ShardId(shard))) {
                let is_newest =
                    || async { shard.status().await.ok().filter(|it| it.version == ClusterVersion::NEWEST) };
                eventually("a shard is at the newest version", is_newest).await;
            }
        }
    });
}
