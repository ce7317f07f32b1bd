//! The power of all three nodes is cut at once, under load, over and over: what was acknowledged is there
//! afterwards, and every node starts again. TEST_POWER_CUTS says how often. The test needs `-- --ignored`.

use std::fs::File;
use std::io::Read;
use std::time::Instant;

use palisade_client::Client;
use palisade_disk_faults::Cut;
use palisade_types::Rng;
use rustix::process::Signal;

use super::{Machines, QUICK, grants_go_on, under_load};
use crate::cluster::kill::{Ledger, everybody_caught_up};
use crate::support::asking::{eventually, leader};
use crate::support::{half_the_host, note};

const CUTS: &str = "TEST_POWER_CUTS";
const CUTS_DEFAULT: u32 = 20;
const SEED: &str = "TEST_POWER_SEED";

/// What there was to lose.
#[derive(Default)]
struct Lost {
    /// Files and directories that were not synced when the power was cut.
    unsynced: usize,
    /// Segments whose names did not outlast it.
    names: usize,
    /// What starts had to say about what they found and put right.
    notes: usize,
}

/// The power fails, for all at once. Whether the processes or their disks go first makes a difference: a call that
/// is under way is done or fails.
fn cut_power(machines: &mut Machines, rng: &mut Rng, lost: &mut Lost) {
    let cut = |machines: &Machines, rng: &mut Rng, lost: &mut Lost| {
        for disk in &machines.disks {
            lost.unsynced += disk.unsynced();
            let kind = if rng.per_mille(800) { Cut::Torn(rng.next_u64()) } else { Cut::Lost };
            disk.cut(kind).expect("a cut");
        }
    };
    for node in 1..=3 {
        lost.notes += machines.cluster.log_of(node).matches("recovery note=").count();
    }
    let kill = |machines: &Machines| {
        for node in 1..=3 {
            machines.cluster.signal_node(node, Signal::KILL);
        }
    };
    if rng.per_mille(500) {
        kill(machines);
        cut(machines, rng, lost);
    } else {
        cut(machines, rng, lost);
        kill(machines);
    }
    machines.cluster.kill_all();
}

/// Whether a segment's header has the format of one whose file was another before.
fn is_reused(machines: &Machines, node: u16, segment: &str) -> bool {
    let mut start = [0; 5];
    let file = File::open(machines.cluster.node_dir(node).join("shard-0000").join(segment));
    file.and_then(|mut file| file.read_exact(&mut start)).is_ok() && start[4] == 2
}

/// Waits for the moment to cut: some grants after now, or after a segment has been begun, which may have to be a reused one.
async fn the_moment(machines: &Machines, ledger: &Ledger, rng: &mut Rng, reused: bool) {
    if reused || rng.per_mille(500) {
        let node = rng.between(1, 3) as u16;
        let before = machines.segments(node).into_iter().max();
        eventually("another segment", || async {
            let newest = machines.segments(node).into_iter().max().filter(|n| Some(n) > before.as_ref())?;
            (!reused || is_reused(machines, node, &newest)).then_some(())
        })
        .await;
    }
    // A segment is begun when half of the one before is left: it is used after some fifty batches.
    grants_go_on(ledger, [0, rng.below(5), rng.below(80)][rng.below(3) as usize]).await;
}

async fn rounds(machines: &mut Machines, client: &Client, ledger: &Ledger, cuts: u32, rng: &mut Rng) -> Lost {
    let mut lost = Lost::default();
    for round in 0..cuts {
        everybody_caught_up(&machines.cluster).await;
        let session = client.session().ttl(super::TTL).owner("witness").open().await.expect("a session");
        let key = format!("witness-{round}");
        let held = session.fenced(&key, "nothing").acquire().await.expect("a grant");
        the_moment(machines, ledger, rng, round % 10 == 1).await;
        let names: Vec<_> = (1..=3).map(|node| machines.segments(node)).collect();
        let began = Instant::now();
        cut_power(machines, rng, &mut lost);
        for disk in &machines.disks {
            disk.power_on().expect("power");
        }
        for (node, names) in (1..=3).zip(names) {
            let left = machines.segments(node);
            lost.names += names.iter().filter(|name| !left.contains(name)).count();
        }
        machines.cluster.start_all();
        leader(&machines.cluster).await;
        let seen = client.describe(&key).await.expect("a read").value;
        let holder = seen.holders.first().unwrap_or_else(|| panic!("{key}: an acknowledged grant is lost"));
        assert_eq!((holder.session, holder.epoch), (session.id(), held.fence().epoch()), "{key}");
        assert!(held.is_valid());
        grants_go_on(ledger, 20).await;
        held.release().await.expect("a release");
        session.close().await.expect("a close");
        note(&format!("cut {round}: back after {:?}", began.elapsed()));
    }
    lost
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn nothing_acknowledged_is_lost_when_the_power_of_all_nodes_is_cut() {
    let _half = half_the_host();
    let Some(mut machines) = Machines::start(&format!("{QUICK}snapshot_bytes = 65536")) else { return };
    let number = |name, default| std::env::var(name).map_or(default, |n| n.parse().expect("a number"));
    let cuts = number(CUTS, CUTS_DEFAULT.into()) as u32;
    let seed = number(SEED, std::process::id().into());
    let mut rng = Rng::new(seed);
    note(&format!("{SEED}={seed}"));
    let (lost, grants) = under_load(&mut machines, async |machines, client, ledger| {
        let lost = rounds(machines, client, ledger, cuts, &mut rng).await;
        (lost, ledger.read(|a| a.grants))
    });
    println!(
        "{cuts} cuts, {grants} grants; {} files and directories were not synced, {} segments lost their names, \
         {} notes of recovery",
        lost.unsynced, lost.names, lost.notes
    );
    assert!(lost.unsynced >= cuts as usize, "there was something to lose: {}", lost.unsynced);
    assert!(cuts < 20 || lost.names + lost.notes > 0, "new segments and ends of logs are among it");
}
