//! When followers learn of a commit.

use crate::cluster::Cluster;
use crate::timed::ms;

const ALL: [u32; 3] = [1, 2, 3];

/// Node 1 leads, and this follower has just got a watcher.
fn watched_at(follower: u32) -> Cluster {
    let mut c = Cluster::new(3);
    c.elect(1, &ALL);
    c.node(follower).raft.set_watched(true);
    c
}

fn told(c: &Cluster) -> [bool; 2] {
    [2, 3].map(|id| c.status(id).commit == c.status(1).last)
}

/// Commits a block after a pause, and returns which followers know that without any time passing.
fn commit_after(c: &mut Cluster, pause_ms: u64) -> [bool; 2] {
    c.now = c.now + ms(pause_ms);
    c.tick(1);
    c.settle(&ALL);
    c.propose(1, "x").expect("node 1 leads");
    c.settle(&ALL);
    told(c)
}

#[test]
fn an_idle_leader_tells_a_follower_immediately_only_while_it_has_watchers() {
    for follower in [2, 3] {
        let mut c = watched_at(follower);
        for pause in [20, 0, 0, 0].repeat(20) {
            assert_eq!(commit_after(&mut c, pause), [2, 3].map(|id| id == follower));
        }
        c.node(follower).raft.set_watched(false);
        commit_after(&mut c, 20);
        assert_eq!(commit_after(&mut c, 20), [false; 2]);
        c.now = c.now + ms(5);
        c.tick(1);
        c.settle(&ALL);
        assert_eq!(told(&c), [true; 2]);
    }
}

#[test]
fn a_busy_leader_leaves_the_telling_to_its_next_block() {
    let mut c = watched_at(2);
    let told: Vec<_> = (0..100).map(|_| commit_after(&mut c, 3)).collect();
    assert_eq!(told[50..], [[false; 2]; 50]);
    assert_eq!(commit_after(&mut c, 10), [true, false]);
}
