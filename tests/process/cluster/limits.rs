//! `palisade limits`: a change holds on every node, also on one that joins later and in a cluster made from a backup.

use palisade_client::ClusterVersion;
use serde_json::json;

use crate::cluster::members::join;
use crate::storage::backup::{lines, restore};
use crate::storage::snapshots::{SETTINGS, Told, client, work};
use crate::support::asking::{all_at, eventually, run, status};
use crate::support::shell::has;
use crate::support::{Cluster, half_the_host};

#[test]
fn changed_limits_hold_and_outlive_snapshots_a_new_node_and_a_restore() {
    let _half = half_the_host();
    let mut cluster = Cluster::start_with(SETTINGS);
    run(all_at(&cluster, ClusterVersion::NEWEST));
    let mut holders = ["a", "b"].map(|key| cluster.spawn(&format!("palisade lock --advisory --hold {key}")));
    holders.iter_mut().for_each(|holder| _ = holder.line());

    has(&cluster.prints("palisade limits set sessions=1 2>&1"), "2 in use");
    cluster.ends("palisade lock -n --advisory c -- true", 69, "live sessions has reached its limit of 1");
    let sessions = json!({ "value": 1, "used": 2, "min": 1, "max": 20_000_000 });
    assert_eq!(cluster.object("limits")["limits"]["sessions"], sessions);
    cluster.ends("palisade limits set sessions=5 --if-revision 0", 1, "the limits have revision");
    cluster.ends("palisade limits set sessions=21M", 64, "from 1 to 20000000");
    let raise = "limits set sessions=10,000,000 state-bytes=4GiB";
    assert_eq!([raise; 2].map(|raise| cluster.object(raise)["changed"].clone()), [true, false]);
    has(&cluster.prints("palisade audit"), "sessions from 1 to 10000000, state-bytes from 1073741824 to");
    has(&cluster.prints("palisade limits"), " 4GiB ");

    run(async {
        let session = client(cluster.endpoints()).session().open().await.expect("a session");
        work(&session, &mut Told::default(), 200).await;
    });
    join(&mut cluster, &[1, 2, 3], 4);
    run(eventually("the new node has a snapshot", || async {
        status(&cluster, 4).await.filter(|status| status.snapshot.0 > 400)
    }));
    (1..=4).for_each(|node| cluster.kill_node(node));
    for command in ["log inspect DIR", "log verify DIR", "backup --offline DIR file"] {
        let dir = cluster.node_dir(4).display().to_string();
        cluster.prints(&format!("palisade {}", command.replace("DIR", &dir)));
    }

    for node in 1..=3 {
        std::fs::remove_dir_all(cluster.node_dir(node)).expect("the old directory");
        lines(&restore(&cluster, &cluster.path("file"), node));
    }
    cluster.start_all();
    let limits = &cluster.object("limits")["limits"];
    assert_eq!([&limits["sessions"]["value"], &limits["state_bytes"]["value"]], [10_000_000_u64, 4 << 30]);
}

#[test]
fn a_full_state_names_its_limit_and_is_left_by_deleting() {
    let cluster = Cluster::start();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    cluster.prints(&format!("palisade set report {}", "x".repeat(16_000)));
    cluster.prints("palisade limits set state-bytes=16KiB");
    for options in ["lock -n", "lock -w 3", "--timeout 5s lock"] {
        cluster.ends(
            &format!("palisade {options} --advisory k -- true"),
            69,
            "has reached its limit of 16384",
        );
    }
    cluster.ends("palisade lock -n --advisory k -- true", 69, "raise `state-bytes`");
    let shown = crate::support::until("the warning", || {
        Some(cluster.prints("palisade limits 2>&1"))
            .filter(|it| it.contains("the size of the lasting keys has reached"))
    });
    assert_eq!(shown.matches("raise `state-bytes`").count(), 1, "{shown}");
    cluster.prints("palisade delete report && palisade lock -n --advisory k -- true");
}

#[test]
fn a_ttl_above_the_limit_is_refused_without_waiting_until_the_command_in_the_hint_is_run() {
    let _half = half_the_host();
    let cluster = Cluster::start_sharded(2);
    let raise = "palisade limits set ttl-max=10m";
    let commands =
        ["lock --advisory a", "lock --advisory d", "elect e --value v", "once j --slot 1", "put p v"];
    for command in commands {
        cluster.ends(&format!("palisade {command} --ttl 10m --timeout 1h -- true"), 64, raise);
    }
    has(&cluster.prints("palisade limits"), " 5m ");
    has(&cluster.prints(&format!("{raise} 2>&1")), "take a new backup");
    for command in commands {
        cluster.prints(&format!("palisade {command} --ttl 10m -- true"));
    }
    has(&cluster.prints("palisade audit"), "ttl-max from 5m to 10m");
    assert!(!cluster.prints("palisade limits set ttl-max=90 2>&1").contains("backup"));
    assert_eq!(cluster.object("limits")["limits"]["ttl_max"]["value"], 90_000);
}
