//! A rolling upgrade while clients lock new keys. The limits are small, so all builds keep evicting records.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use palisade_client::{ClusterVersion, Epoch, Guard, Session};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use super::Release::{self, Fifth, Fourth, Seventh, Sixth};
use super::{formatted, program_of};
use crate::cluster::kill::everybody_caught_up;
use crate::storage::snapshots::{SETTINGS, client};
use crate::support::asking::{all_at, run};
use crate::support::{Cluster, PATIENCE, finish, half_the_host, until};

const WORKERS: usize = 32;
/// A worker returns to a key after so many others. All workers together have far more keys than the cluster keeps.
const RETURNS_AFTER: usize = 20;

#[derive(Default)]
struct Load {
    keys: AtomicU64,
    is_over: AtomicBool,
}

async fn acquire(session: &Session, key: &str) -> Guard {
    session.fenced(key, format!("db/{key}")).acquire().await.expect("a grant")
}

/// Locks new keys, and a few of them again. Returns the locks that it has kept.
async fn work(session: Session, worker: usize, load: Arc<Load>) -> Vec<Guard> {
    let (mut used, mut kept) = (Vec::<(String, Epoch)>::new(), Vec::new());
    while !load.is_over.load(Relaxed) {
        let key = format!("order/{worker}/{}", load.keys.fetch_add(1, Relaxed));
        let guard = acquire(&session, &key).await;
        assert_eq!(guard.conflict(), None);
        if used.len() >= 10 * kept.len().pow(2) {
            kept.push(guard);
            continue;
        }
        used.push((key, guard.fence().epoch()));
        guard.release().await.expect("a release");
        if let Some((key, before)) =
            used.iter().nth_back(RETURNS_AFTER).filter(|_| used.len().is_multiple_of(4))
        {
            let again = acquire(&session, key).await;
            assert!(again.fence().epoch() > *before, "{} after epoch {before}", again.fence());
            again.release().await.expect("a release");
        }
    }
    kept
}

/// Waits until each node has compared its state with the others again. A node whose state differs stops.
fn replicas_agree(cluster: &Cluster, load: &Load) {
    run(everybody_caught_up(cluster));
    let agreed = |node| cluster.metric(node, "palisade_states_agreed_total");
    let goal = load.keys.load(Relaxed) + 1_000;
    until("more keys", || (load.keys.load(Relaxed) > goal).then_some(()));
    for (node, before) in [1, 2, 3].map(|node| (node, agreed(node))) {
        until("a comparison of states", || (agreed(node) > before).then_some(()));
    }
}

#[test]
#[ignore = "needs the released programs"]
fn a_load_of_new_keys_loses_nothing_in_an_upgrade_of_the_fourth_release() {
    loses_nothing(Fourth, ClusterVersion::WRITES);
}

#[test]
#[ignore = "needs the released programs"]
fn a_load_of_new_keys_loses_nothing_in_an_upgrade_of_the_fifth_release() {
    loses_nothing(Fifth, ClusterVersion::REGISTERING);
}

#[test]
#[ignore = "needs the released programs"]
fn a_load_of_new_keys_loses_nothing_in_an_upgrade_of_the_sixth_release() {
    loses_nothing(Sixth, ClusterVersion::RESERVES);
}

#[test]
#[ignore = "needs the released programs"]
fn a_load_of_new_keys_loses_nothing_in_an_upgrade_of_the_seventh_release() {
    loses_nothing(Seventh, ClusterVersion::OFFERS);
}

fn loses_nothing(release: Release, version: ClusterVersion) {
    let Some(old) = program_of(release) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(&old, &old, SETTINGS);
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    run(all_at(&cluster, version));
    cluster.prints("./old --timeout 1m limits set idle-keys=100 resource-claims=100");
    // The load has its own thread, so that it goes on while this one waits for a node.
    let driven = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let (runtime, (_stop, stopped)) = (driven.handle().clone(), oneshot::channel::<()>());
    std::thread::spawn(move || driven.block_on(stopped));
    let (user, load) = (runtime.block_on(async { client(cluster.endpoints()) }), Arc::<Load>::default());
    let open = || runtime.block_on(user.session().ttl(10 * PATIENCE).open()).expect("a session");
    let sessions = Vec::from_iter((0..WORKERS).map(|_| open()));
    let start = |(worker, session)| runtime.spawn(work(session, worker, Arc::clone(&load)));
    let workers = Vec::from_iter(sessions.iter().cloned().enumerate().map(start));

    replicas_agree(&cluster, &load);
    for (node, leader) in [(1, 1), (2, 3), (3, 1)] {
        cluster.stop_node(node);
        cluster.start_node(node);
        run(everybody_caught_up(&cluster));
        // Both builds lead a mixed cluster. Under load a transfer can fail.
        let transfer = format!("palisade transfer --to {leader}");
        until("a transfer", || (finish(&mut cluster.shell(&transfer)).code == Some(0)).then_some(()));
        replicas_agree(&cluster, &load);
    }
    run(all_at(&cluster, ClusterVersion::NEWEST));
    replicas_agree(&cluster, &load);
    load.is_over.store(true, Relaxed);
    let kept = Vec::from_iter(workers.into_iter().flat_map(|it| runtime.block_on(it).expect("a worker")));

    runtime.block_on(async {
        for node in 1..=3 {
            let reader = client(vec![cluster.endpoint(node)]).read_anywhere();
            for guard in &kept {
                let seen = reader.describe(guard.fence().key()).await.expect("a read").value;
                assert!(guard.is_valid() && seen.holders.len() == 1, "node {node}: {seen:?}");
                assert_eq!(seen.epoch, guard.fence().epoch(), "node {node}");
            }
        }
    });
    // A released client still hears of a conflict with a key that only an acquire has registered.
    cluster.prints("palisade limits set idle-keys=1k resource-claims=1k");
    let _held = runtime.block_on(acquire(&sessions[0], "last"));
    let rival = cluster.spawn("./old lock --resource db/last --hold rival");
    until("the warning", || rival.stderr().contains("the key last").then_some(()));
}
