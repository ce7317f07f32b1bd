//! A session of the Rust client across four shards. The simulator has the races.

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_client::blocking::{Client, Guard, Session};
use palisade_client::{AcquireError, CallError, Cause, ClientConfig, LostReason, ShardId, shard_of};

use crate::support::{Cluster, PATIENCE, finish, one_cluster, until};

const SHARDS: u32 = 4;

fn connect(cluster: &Cluster) -> Client {
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = PATIENCE;
    Client::connect(config).expect("a client")
}

fn key_in(shard: u32, stem: &str) -> String {
    (0..).map(|n| format!("{stem}{n}")).find(|key| shard_of(key, SHARDS) == ShardId(shard)).expect("a key")
}

fn hold(session: &Session, shard: u32) -> Guard {
    session.advisory(key_in(shard, "k")).acquire().expect("a grant")
}

fn holders(client: &Client, shard: u32) -> usize {
    client.describe(&key_in(shard, "k")).expect("a description").value.holders.len()
}

#[test]
fn a_session_has_a_part_in_each_shard_that_it_uses_and_a_close_ends_them_all() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(SHARDS);
    let client = connect(&cluster);
    let session = client.session().near(key_in(2, "k")).open().expect("a session");
    assert_eq!((client.shards().expect("a hello"), session.id().shard), (SHARDS, ShardId(2)));
    let guards = [0, 2, 3].map(|shard| hold(&session, shard));
    for guard in &guards {
        let seen = client.describe(guard.fence().key()).expect("a description").value;
        assert_eq!(seen.holders[0].session, guard.session());
    }
    let parts =
        || [0, 1, 2, 3].map(|n| client.shard(ShardId(n)).sessions(None, 9).expect("a page").rows.len());
    assert_eq!(parts(), [1, 0, 1, 1]);
    drop(guards);
    session.close().expect("a close");
    assert_eq!(parts(), [0; 4]);

    // A client that does not know the layout would try that shard's port, which may belong to another test.
    let refused = client.shard(ShardId(SHARDS)).status().expect_err("there is none");
    assert!(refused.to_string().contains("the cluster has shards 0 to 3"), "{refused}");
}

#[test]
fn the_end_of_one_part_loses_all_locks_and_frees_the_others_only_by_expiry() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(SHARDS);
    let client = connect(&cluster);
    let session = client.session().ttl(Duration::from_secs(300)).open().expect("a session");
    let [first, second] = [1, 3].map(|shard| hold(&session, shard));
    // An operator's client that names a shard reaches no other part.
    let evict = async |client: &palisade_client::Client| {
        client.operator("test")?.evict(first.session(), "a drill").await
    };
    client.shard(ShardId(1)).wait_for(evict).expect("an eviction");
    let reason = client.wait_for(async |_| second.lost().await);
    assert!(matches!(reason, LostReason::Ended(Cause::Evicted { .. })), "{reason:?}");
    drop((first, second, session));
    // It passes all that the client has sent to that shard before.
    client.session().near(key_in(3, "k")).open().expect("a session").close().expect("a close");
    assert_eq!([1, 3].map(|shard| holders(&client, shard)), [0, 1]);
}

#[test]
fn keys_of_different_shards_are_told_that_they_claim_one_resource() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(SHARDS);
    let (client, resource) = (connect(&cluster), key_in(0, "db"));
    let session = client.session().near(key_in(1, "k")).open().expect("a session");
    // It is released before the shard of its resource is reached.
    drop(session.fenced(key_in(1, "k"), &resource).acquire().expect("a grant"));
    until("the pair is on record", || client.resources(false, None, 9).expect("a page").rows.pop());
    let guard = session.fenced(key_in(2, "k"), &resource).acquire().expect("a grant");
    assert_eq!(until("a conflict", || guard.conflict()).other.as_str(), key_in(1, "k"));
}

#[test]
fn the_resource_of_a_held_lock_outlasts_new_resources_in_another_shard() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(SHARDS);
    let limit = || finish(&mut cluster.command(["limits", "set", "resource-claims=8"])).code;
    until("the limit is set", || (limit() == Some(0)).then_some(()));
    let client = connect(&cluster);
    let session = client.session().open().expect("a session");
    let lock = |stem: &str| session.fenced(key_in(1, stem), key_in(0, stem)).acquire().expect("a grant");
    let is_listed = |stem: &str| {
        let rows = client.resources(false, None, 99).expect("a page").rows;
        rows.iter().any(|row| row.resource.as_str() == key_in(0, stem)).then_some(())
    };
    let _held = lock("held");
    for stem in (0..12).map(|n| format!("order {n}/")) {
        let _brief = lock(&stem);
        until("the new resource is on record", || is_listed(&stem));
    }
    until("the held resource is on record", || is_listed("held"));
}

#[test]
fn a_shard_without_a_quorum_fails_its_own_keys_and_no_session() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_sharded(SHARDS, "");
    cluster.start_all();
    let client = connect(&cluster);
    (0..SHARDS).for_each(|shard| assert_eq!(holders(&client, shard), 0));
    for node in [2, 3] {
        cluster.kill_node(node);
        std::fs::remove_dir_all(cluster.node_dir(node).join("1")).expect("a shard's directory");
        cluster.start_node(node);
    }
    // Each client draws where its sessions begin. One in four draws the dead shard, and goes on to the next.
    let builders = [(); 16].map(|()| connect(&cluster).session().ttl(Duration::from_secs(4)));
    let mut sessions: Vec<Session> = std::thread::scope(|scope| {
        let openings = builders.map(|builder| scope.spawn(|| builder.open().expect("a session")));
        openings.map(|opening| opening.join().expect("no panic")).into()
    });
    let homes: BTreeSet<u32> = sessions.iter().map(|session| session.id().shard.0).collect();
    assert!(!homes.contains(&1) && homes.len() > 1, "{homes:?}");

    let session = sessions.pop().expect("one of them");
    let guard = hold(&session, 3);
    let error = session.advisory(key_in(1, "k")).acquire().expect_err("its shard has no leader");
    assert!(matches!(&error, AcquireError::Call(CallError::Unavailable { .. })), "{error}");
    assert!(error.to_string().contains("shard 1: ") && guard.is_valid(), "{error}");
}

#[test]
fn a_dead_shard_ends_only_sessions_that_hold_something_there_and_serves_the_others_again() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(SHARDS);
    let client = connect(&cluster);
    let ttl = Duration::from_secs(8);
    // They begin in the shard that will die, or come to it later.
    let [left, visited, with_key] =
        [1, 3, 3].map(|home| client.session().near(key_in(home, "k")).ttl(ttl).open().expect("a session"));
    for session in [&left, &visited] {
        hold(session, 1).release().expect("a release");
    }
    visited.put(&key_in(1, "gone"), "").and_then(|()| visited.delete(&key_in(1, "gone"))).expect("writes");
    with_key.put(&key_in(1, "here"), "").expect("a put");
    let kept = [hold(&left, 2), hold(&visited, 3)];

    // One node after the other, so that the other shards keep their quorums.
    let move_shard = |cluster: &mut Cluster, is_back: bool| {
        for node in [2, 3] {
            cluster.stop_node(node);
            let (own, away) = (cluster.node_dir(node).join("1"), cluster.path(&format!("away-{node}")));
            let (from, to) = if is_back { (away, own) } else { (own, away) };
            std::fs::rename(from, to).expect("a shard's directory");
            cluster.start_node(node);
            cluster.until_listening(node);
        }
    };
    move_shard(&mut cluster, false);
    let error = visited.advisory(key_in(1, "k")).try_acquire().expect_err("its shard has no leader");
    assert!(matches!(&error, CallError::Unavailable { .. }), "{error}");
    assert_eq!(client.wait_for(async |_| with_key.lost().await), LostReason::DeadlinePassed);
    assert_eq!(kept[0].lost_within(ttl / 2), None);

    move_shard(&mut cluster, true);
    for session in [&left, &visited] {
        drop(until("the shard grants again", || session.advisory(key_in(1, "k")).try_acquire().ok()?));
    }
    assert!(kept.iter().all(|guard| guard.is_valid()));
}

#[test]
fn a_wait_with_a_limit_ends_in_an_outage_although_its_session_lasts() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(1);
    let session = connect(&cluster).session().ttl(Duration::from_secs(300)).open().expect("a session");
    let _held = session.advisory("k").acquire().expect("a grant");
    let waiter = connect(&cluster).session().ttl(Duration::from_secs(300)).open().expect("a session");
    let (tell, queued) = std::sync::mpsc::channel();
    let request = waiter.advisory("k").wait(Duration::from_secs(3)).on_queued(move |_| _ = tell.send(()));
    let waiting = std::thread::spawn(move || request.acquire().map(drop));
    queued.recv_timeout(PATIENCE).expect("a place in the queue");
    cluster.kill_all();
    until("the wait ends", || waiting.is_finished().then_some(()));
    let error = waiting.join().expect("no panic").expect_err("the key is held");
    assert!(matches!(&error, AcquireError::Call(CallError::Unavailable { .. })), "{error}");
    assert!(waiter.is_valid());
    cluster.start_all();
}
