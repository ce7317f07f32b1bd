//! This build beside the released one, whose program `PALISADE_TEST_RELEASED` names: as nodes of one cluster across the
//! raise of its version, and as wrapper and command of each other.

use std::path::Path;

use palisade_client::ClusterVersion;

use crate::kill::{eventually, everybody_caught_up, status};
use crate::shell::{has, line_with};
use crate::snapshots::{SETTINGS, Told, client, nothing_is_lost, run, work};
use crate::support::{Cluster, note, one_cluster};
use crate::upgrade::all_at;

#[test]
#[ignore = "needs the released program: .ci/run asks for it"]
fn both_builds_are_one_cluster_until_the_raise_and_old_clients_work_after_it() {
    let Some(old) = std::env::var_os("PALISADE_TEST_RELEASED") else {
        return note("SKIPPED: PALISADE_TEST_RELEASED does not name the released `palisade`");
    };
    let old = std::fs::canonicalize(old).expect("the released program");
    let _one = one_cluster();
    let mut cluster = Cluster::format(SETTINGS);
    std::os::unix::fs::symlink(&old, cluster.path("old")).expect("a link");
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    new_commands_work_without_notes(&cluster);
    for node in 1..=2 {
        cluster.stop_node(node);
        cluster.start_node(node);
    }
    run(old_node_installs_a_snapshot(&mut cluster, &old));
    for leader in [3, 1] {
        cluster.prints(&format!("palisade transfer --to {leader}"));
        new_commands_work_without_notes(&cluster);
    }
    cluster.stop_node(3);
    cluster.start_node(3);
    run(all_at(&cluster, ClusterVersion::NEWEST));
    old_commands_work_on_noted_keys(&cluster);
    cluster.stop_node(3);
    cluster.start_node_of(3, &old);
    let end = cluster.ended_node(3);
    assert_eq!(end.code, Some(78), "{}", end.stderr);
}

fn new_commands_work_without_notes(cluster: &Cluster) {
    cluster.ends("palisade once j --slot s -- echo ran", 1, "needs cluster version 4");
    cluster.ends("palisade lock --resource r plain -- palisade note set x", 1, "needs cluster version 4");
    assert_eq!(cluster.prints("palisade note get plain; palisade locks --notes"), "");
    assert_eq!(cluster.object("describe plain")["class"], "fenced");
    assert_eq!(cluster.prints("palisade --json locks"), cluster.prints("./old --json locks"));
    let mut watch = cluster.spawn("palisade watch plain");
    line_with(&mut watch, "changes:");
    cluster.prints("palisade retire plain");
    line_with(&mut watch, "retired");
}

async fn old_node_installs_a_snapshot(cluster: &mut Cluster, old: &Path) {
    everybody_caught_up(cluster).await;
    cluster.stop_node(3);
    let session = client(cluster.endpoints()).session().open().await.expect("a session");
    let mut told = Told::default();
    work(&session, &mut told, 600).await;
    cluster.start_node_of(3, old);
    eventually("the old node installs a snapshot", || async {
        status(cluster, 3).await?;
        (cluster.metric(3, "palisade_snapshots_installed_total") > 0).then_some(())
    })
    .await;
    everybody_caught_up(cluster).await;
    nothing_is_lost(cluster, 3, &told).await;
    session.close().await.expect("a close");
}

fn old_commands_work_on_noted_keys(cluster: &Cluster) {
    let lock = "lock --advisory noted --";
    cluster
        .prints(&format!("palisade {lock} palisade note set one; palisade once j --slot s -- ./old check"));
    let mut watch = cluster.spawn("./old watch noted");
    line_with(&mut watch, "changes:");
    cluster.prints(&format!("palisade {lock} palisade note set two; ./old {lock} palisade check"));
    for what in ["granted", "released", "granted", "released"] {
        has(&watch.line(), what);
    }
    has(&cluster.prints("./old describe noted"), "class     advisory");
    has(&cluster.prints("./old describe j"), "class     fenced");
    cluster.ends("./old lock --resource r j -- echo ran", 64, "is a job");
    // The old wrapper passes the outer secret on.
    cluster.ends(
        &format!("palisade {lock} ./old lock --advisory i -- palisade note set x"),
        64,
        "holds no key",
    );
    assert_eq!(cluster.prints("palisade note get noted"), "two");
    for (wrapper, asker) in [("palisade", "./old"), ("./old", "palisade")] {
        let save = "sh -c 'export -p | grep PALISADE_ > held'";
        cluster.ends(&format!("{wrapper} {lock} {save}; . ./held; {asker} check"), 84, "lost noted");
    }
}
