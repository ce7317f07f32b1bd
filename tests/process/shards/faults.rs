//! One shard in trouble beside others that are well, and all shards of a host killed at once.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use palisade_client::{Client, ShardId};
use serde_json::Value;

use super::node::{keys, lock_each, until_ready};
use crate::cluster::forming::until_says;
use crate::cluster::kill::{Ledger, all};
use crate::node::cores::of_thread;
use crate::storage::snapshots::client;
use crate::support::asking::{eventually, run};
use crate::support::shell::has;
use crate::support::sys::stop_thread;
use crate::support::{Cluster, half_the_host, note, one_cluster};

/// Whether each shard of a node is ready, by its `/status`.
fn ready(cluster: &Cluster, node: u16) -> Vec<bool> {
    let answer = cluster.ask(node, "/status");
    let shards: Vec<Value> =
        serde_json::from_str(answer.split_once("\r\n\r\n").expect("a body").1).expect("a list");
    shards.iter().map(|shard| shard["ready"] == true).collect()
}

#[test]
fn while_one_shard_has_no_quorum_the_others_grant_and_the_verdict_names_it() {
    let _permit = one_cluster();
    let mut cluster = Cluster::start_sharded(3);
    (1..=3).for_each(|node| until_ready(&cluster, node));
    let restart = |cluster: &mut Cluster, from: &str, to: &str| {
        for node in [2, 3] {
            cluster.stop_node(node);
            fs::rename(cluster.node_dir(node).join(from), cluster.node_dir(node).join(to)).unwrap();
            cluster.start_node(node);
        }
    };
    restart(&mut cluster, "1", "away");
    let mut others = keys(3);
    let lacking = others.remove(1);
    lock_each(&cluster, "", &others);
    until_says(cluster.port(1), "/readyz", "\r\nshard 1: no leader is known");
    until_says(cluster.port(1), "/readyz/traffic", " 200 ");
    has(&cluster.ask(1, "/healthz"), " 200 ");
    until_says(
        cluster.port(1),
        "/metrics",
        "{core=\"0\"} 1\npalisade_shard_ready{core=\"1\"} 0\npalisade_shard_ready{core=\"2\"} 1\n",
    );
    assert!(!ready(&cluster, 1)[1]);
    cluster.ends(&format!("palisade lock --timeout 1s --advisory {lacking} -- echo granted"), 69, "");
    restart(&mut cluster, "away", "1");
    lock_each(&cluster, "", &[lacking]);
    until_ready(&cluster, 1);
}

#[test]
fn while_the_threads_of_one_shard_stand_still_the_others_grant_and_the_verdict_names_it() {
    let _permit = one_cluster();
    let mut cluster = Cluster::start_sharded(3);
    (1..=3).for_each(|node| until_ready(&cluster, node));
    let threads = [1, 2, 3].map(|node| of_thread(cluster.process(node), "shard-2", "Pid").parse().unwrap());
    // They go on when their tracer ends, and only then can their nodes be waited for.
    let trace = |cluster: &mut Cluster| {
        if let Err(error) = threads.into_iter().try_for_each(stop_thread) {
            return note(&format!("SKIPPED: no thread can be stopped by ptrace: {error}"));
        }
        until_says(cluster.port(1), "/healthz", "\r\nshard 2: core 2 is stalled");
        lock_each(cluster, "", &keys(3)[..2]);
        until_says(cluster.port(2), "/readyz", "\r\nshard 2: the event loop is not responding");
        assert_eq!(ready(cluster, 3), [true, true, false]);
    };
    std::thread::scope(|scope| drop(scope.spawn(|| trace(&mut cluster))));
    lock_each(&cluster, "", &keys(3));
    until_ready(&cluster, 1);
}

/// Takes the keys in turn, for ever, with one session that has a part in every shard.
async fn contend(
    client: &Client,
    keys: &[String],
    first: usize,
    held: &RefCell<BTreeSet<String>>,
    ledger: &Ledger,
) {
    let session = client.session().ttl(Duration::from_secs(30)).open().await.expect("a session");
    for key in keys.iter().cycle().skip(first) {
        let guard = session.advisory(key).acquire().await.expect("the session lives through every failover");
        assert!(held.borrow_mut().insert(key.clone()), "{key} has two holders");
        ledger.grant(key, guard.fence().epoch());
        tokio::time::sleep(Duration::from_millis(10)).await;
        held.borrow_mut().remove(key);
        guard.release().await.expect("the session lives through every failover");
    }
}

#[test]
fn a_storm_of_kills_makes_no_two_holders_and_the_epochs_of_every_shard_rise() {
    let _half = half_the_host();
    let mut cluster = Cluster::start_sharded(4);
    let rounds = std::env::var("PALISADE_KILL_ROUNDS").map_or(6, |rounds| rounds.parse().expect("a number"));
    let (keys, held, ledger) = (keys(4), RefCell::default(), Ledger::default());
    run(async {
        let clients = [(); 2].map(|()| client(cluster.endpoints()));
        let workers = (0..8).map(|n| Box::pin(contend(&clients[n % 2], &keys, n / 2, &held, &ledger)));
        let epochs = || {
            ledger.read(|all| {
                keys.iter().map(|key| all.epochs.get(key).map_or(0, |it| it.0)).collect::<Vec<_>>()
            })
        };
        let storm = async {
            for round in 0..=rounds {
                for _ in 0..=10 {
                    let before = epochs();
                    eventually("every shard grants", || async {
                        epochs().iter().zip(&before).all(|(now, before)| now > before).then_some(())
                    })
                    .await;
                }
                // Every third round takes all hosts at once, and the others one.
                match round % 3 {
                    _ if round == rounds => {}
                    2 => {
                        cluster.kill_all();
                        cluster.start_all();
                    }
                    _ => cluster.kill_and_restart((round + round / 3) % 3 + 1),
                }
            }
        };
        tokio::select! {
            () = all(workers.collect()) => unreachable!("workers work for ever"),
            () = storm => {}
        }
        for (shard, (key, epoch)) in (0..).zip(keys.iter().zip(epochs())) {
            let seen = clients[0].shard(ShardId(shard)).describe(key).await.expect("a read").value.epoch;
            assert!(seen.0 >= epoch, "{key}: {seen:?}, acknowledged {epoch}");
        }
        println!("{rounds} rounds, {} grants", ledger.read(|all| all.grants));
    });
}
