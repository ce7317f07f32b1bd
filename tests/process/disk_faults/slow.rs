//! Disks that take their time, and writes that end short.

use super::{Machines, QUICK, grants_go_on, under_load};
use crate::cluster::kill::everybody_caught_up;
use crate::support::asking::{eventually, leader, status};
use crate::support::{Process, finish, half_the_host, palisade, until};

/// Waits for a sync of such a file to hang at the node.
async fn hang(machines: &Machines, node: u16, name: &str) {
    machines.disk(node).hang(name);
    eventually("a sync hangs", || async { (machines.disk(node).hanging() > 0).then_some(()) }).await;
}

#[test]
fn a_cluster_goes_on_while_a_sync_of_a_follower_hangs() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start("") else { return };
    under_load(&mut machines, async |machines, _, ledger| {
        let led = leader(&machines.cluster).await;
        let hangs = led % 3 + 1;
        hang(machines, hangs, "wal-").await;
        let term = eventually("the leader answers", || status(&machines.cluster, led)).await.term;
        grants_go_on(ledger, 300).await;
        let seen = eventually("the leader answers", || status(&machines.cluster, led)).await;
        assert_eq!((seen.role.as_str(), seen.term), ("leader", term), "nobody else was elected");
        // Whoever waits for its disk still hears and answers.
        let behind = eventually("it answers", || status(&machines.cluster, hangs)).await;
        assert_eq!(behind.role, "follower");
        assert!(machines.cluster.metric(hangs, "palisade_device_syncs_total") > 0);
        assert!(machines.disk(hangs).hanging() > 0);
        machines.disk(hangs).heal();
        everybody_caught_up(&machines.cluster).await;
    });
}

#[test]
fn a_node_whose_disk_hangs_says_so_everywhere_and_its_watchers_move() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start("") else { return };
    let run = |machines: &Machines, line: &str| finish(&mut machines.cluster.command(line.split(' ')));
    let leads = |node: &u16| machines.cluster.ask(*node, "/status").contains(r#""serving":true"#);
    (1..=3).for_each(|node| machines.cluster.until_listening(node));
    let led = until("a node leads", || (1..=3).find(leads));
    let (hangs, other) = (led % 3 + 1, (led + 1) % 3 + 1);
    let says = |machines: &Machines, path: &str, text: &str| {
        until(text, || machines.cluster.ask(hangs, path).contains(text).then_some(()));
    };
    says(&machines, "/readyz", " 200 ");
    let watch = ["--endpoints", &machines.cluster.endpoint(hangs), "watch", "late"];
    let mut watcher = Process::start(&mut machines.cluster.command(watch));
    says(&machines, "/metrics", "palisade_watches{core=\"0\"} 1\n");

    machines.disk(hangs).hang("wal-");
    assert_eq!(run(&machines, "lock --advisory early -- true").code, Some(0));
    says(&machines, "/readyz/traffic", "disk has not finished a write");
    says(&machines, "/metrics", "palisade_trouble{scope=\"node\",reason=\"disk_stalled\"} 1\n");
    says(&machines, "/metrics", "palisade_watches{core=\"0\"} 0\n");
    until("the log says it", || machines.cluster.log_of(hangs).contains("disk_stalled").then_some(()));
    assert_eq!(run(&machines, "lock --advisory late -- true").code, Some(0));
    while !watcher.line().contains("granted") {}
    let degraded =
        until("the cluster serves", || Some(run(&machines, "status")).filter(|it| it.code == Some(0)));
    assert!(degraded.stdout.contains("not ready: this node's disk"), "{}", degraded.stdout);

    machines.cluster.kill_node(other);
    until("nothing can be locked", || (run(&machines, "status").code == Some(69)).then_some(()));
    until("no node is ready", || machines.cluster.ask(led, "/readyz").contains(" 503 ").then_some(()));
    machines.disk(hangs).heal();
    says(&machines, "/readyz", " 200 ");
    until("the log says that too", || machines.cluster.log_of(hangs).contains("ready again").then_some(()));
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn a_leader_whose_sync_hangs_is_replaced_and_is_one_of_the_others_when_it_is_released() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(QUICK) else { return };
    under_load(&mut machines, async |machines, _, ledger| {
        // A batch or a seal; the directory of a new segment, which is missed when the one before is full.
        for name in ["wal-", "wal-", "shard-0000"] {
            everybody_caught_up(&machines.cluster).await;
            let led = leader(&machines.cluster).await;
            hang(machines, led, name).await;
            let others = [led % 3 + 1, (led + 1) % 3 + 1];
            eventually("another leads", || async {
                for node in others {
                    if status(&machines.cluster, node).await.is_some_and(|s| s.role == "leader") {
                        return Some(());
                    }
                }
                None
            })
            .await;
            grants_go_on(ledger, 100).await;
            let old = eventually("it answers", || status(&machines.cluster, led)).await;
            assert_ne!(old.role, "leader");
            assert!(machines.disk(led).hanging() > 0);
            machines.disk(led).heal();
            grants_go_on(ledger, 20).await;
        }
        everybody_caught_up(&machines.cluster).await;
    });
}

/// Who looks after a node must not take it for dead while it reads a long log.
#[test]
fn a_node_that_recovers_lives_and_is_not_ready() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(QUICK) else { return };
    under_load(&mut machines, async |machines, _, ledger| {
        grants_go_on(ledger, 20).await;
        let node = leader(&machines.cluster).await % 3 + 1;
        machines.cluster.kill_node(node);
        machines.disk(node).hang("wal-");
        machines.cluster.start_node(node);
        eventually("it reads its log", || async { (machines.disk(node).hanging() > 0).then_some(()) }).await;
        let ask = |path| machines.cluster.ask(node, path);
        assert!(ask("/healthz").contains(" 200 "), "{}", ask("/healthz"));
        let ready = ask("/readyz");
        assert!(ready.contains(" 503 ") && ready.contains("recovering"), "{ready}");
        machines.disk(node).heal();
        everybody_caught_up(&machines.cluster).await;
        eventually("it is ready", || async { ask("/readyz").contains(" 200 ").then_some(()) }).await;
    });
}

#[test]
fn a_snapshot_whose_sync_hangs_holds_up_nobody() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start("snapshot_bytes = 65536") else { return };
    under_load(&mut machines, async |machines, _, ledger| {
        let led = leader(&machines.cluster).await;
        let term = eventually("the leader answers", || status(&machines.cluster, led)).await.term;
        hang(machines, led, "snap-").await;
        grants_go_on(ledger, 300).await;
        let seen = eventually("the leader answers", || status(&machines.cluster, led)).await;
        assert_eq!((seen.role.as_str(), seen.term), ("leader", term), "nobody else was elected");
        let before = seen.snapshot;
        machines.disk(led).heal();
        eventually("a snapshot is durable", || async {
            (status(&machines.cluster, led).await?.snapshot > before).then_some(())
        })
        .await;
    });
}

#[test]
fn writes_that_end_short_are_written_to_their_ends() {
    /// A batch of several pages.
    const VALUE: [u8; 15_000] = [7; 15_000];
    let _half = half_the_host();
    let Some(mut machines) = Machines::start("snapshot_bytes = 262144") else { return };
    machines.disks.iter().for_each(|disk| disk.shorten(10));
    under_load(&mut machines, async |machines, client, ledger| {
        let session = client.session().ttl(super::TTL).open().await.expect("a session");
        let mut rounds = 0_u8;
        while machines.disks.iter().any(|disk| disk.struck() < 30) {
            let mut value = VALUE;
            rounds = rounds.wrapping_add(1);
            value[0] = rounds;
            session.put("value", value).await.expect("a put");
        }
        grants_go_on(ledger, 100).await;
        for node in 1..=3 {
            machines.cluster.stop_node(node);
            let end = finish(palisade().args(["log", "verify"]).arg(machines.cluster.node_dir(node)));
            assert_eq!(end.code, Some(0), "{}{}", end.stdout, end.stderr);
        }
        machines.cluster.start_all();
        everybody_caught_up(&machines.cluster).await;
        let row = client.get("value").await.expect("a read").value.expect("it is there");
        assert!(row.value[0] == rounds && row.value[1..] == VALUE[1..]);
        grants_go_on(ledger, 20).await;
        session.close().await.expect("a close");
    });
}
