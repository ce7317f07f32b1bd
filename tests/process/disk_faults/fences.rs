//! Fenced resources on disks that lose power, fail and are full: who forgets a floor lets a replaced holder write.

use std::fs;
use std::path::Path;

use palisade_disk_faults::{Call, Cut, Disk, Fault, Rule};
use palisade_fence::{ClusterIdentity, Epoch, Failed, Fence, FencedFile, Key, Ledger, RedbLedger};

use super::full::{fill, with_small_disk};
use crate::fencing::gate::{Resource, answer, get, send, start, take_over};
use crate::support::{free_ports, note, until};

fn fence(epoch: u64) -> Fence {
    Fence::new(Key::new("k").expect("a name"), Epoch(epoch), Epoch(epoch))
        .expect("a fence")
        .in_cluster(ClusterIdentity(1))
}

/// Runs a test in a directory on a disk whose power can be cut.
fn on_a_disk(test: impl FnOnce(&Disk, &Path)) {
    let dir = tempfile::tempdir().expect("a directory");
    let (below, at) = (dir.path().join("below"), dir.path().join("at"));
    fs::create_dir(&below).expect("a directory");
    fs::create_dir(&at).expect("a directory");
    match Disk::mount(&below, &at) {
        Ok(disk) => test(&disk, &at),
        Err(why) => note(&format!("SKIPPED: no disk that can fail (FUSE, as root): {why}")),
    }
}

/// What a cut leaves of what is not synced: nothing, or something drawn.
fn cuts() -> impl Iterator<Item = Cut> {
    (0..12).map(|seed| if seed == 0 { Cut::Lost } else { Cut::Torn(seed) })
}

#[test]
fn a_power_cut_takes_neither_content_nor_floor_from_a_fenced_file() {
    on_a_disk(|disk, at| {
        let file = FencedFile::new(at.join("data"), fence(1).key().clone());
        for (epoch, cut) in (2..).zip(cuts()) {
            let text = format!("by {epoch}");
            file.read_fenced(&fence(epoch)).expect("a takeover");
            file.write(&fence(epoch), text.as_bytes()).expect("a write");
            disk.cut(cut).expect("a cut");
            disk.power_on().expect("power");
            let read = file.read().expect("it can be read").expect("it is there");
            assert_eq!(String::from_utf8_lossy(&read), text, "{cut:?}");
            let refused = file.write(&fence(epoch - 1), b"by a zombie");
            assert!(matches!(refused, Err(Failed::Refused(_))), "{cut:?}: {refused:?}");
        }
    });
}

#[test]
fn a_power_cut_takes_no_floor_from_a_ledger_also_after_a_sync_that_failed() {
    on_a_disk(|disk, at| {
        let path = at.join("ledger");
        for (epoch, cut) in (1..).step_by(2).zip(cuts()) {
            let ledger = RedbLedger::open(&path).expect("a ledger");
            ledger.take_over(&fence(epoch)).expect("it is admitted");
            disk.fail(Rule::every(&[Call::Sync], Fault::Io).of("ledger").nth(1));
            assert!(matches!(ledger.take_over(&fence(epoch + 1)), Err(Failed::Ledger(_))));
            disk.heal();
            // It goes on by itself, and what it admits from then on is durable.
            until("the ledger goes on", || ledger.take_over(&fence(epoch + 1)).ok());
            disk.cut(cut).expect("a cut");
            drop(ledger);
            disk.power_on().expect("power");
            let ledger = RedbLedger::open(&path).expect("a ledger");
            assert_eq!(ledger.floor(fence(1).key()).expect("a floor"), epoch + 1, "{cut:?}");
        }
    });
}

#[test]
fn a_gate_whose_disk_was_full_goes_on_by_itself_and_has_forgotten_nothing() {
    with_small_disk(|at| {
        let (resource, port) = (Resource::start(), free_ports());
        let gate = start(at, port, resource.port, "60s");
        // The resource answers whenever it is asked.
        (0..10_000).for_each(|_| resource.go.send(()).expect("it listens"));
        let status = |fence: &str| match take_over(port, fence) {
            taken if taken.starts_with("HTTP/1.1 204") => answer(send(port, fence, "x"))[..12].to_owned(),
            refused => refused[..12].to_owned(),
        };
        assert_eq!(status("k@7/7"), "HTTP/1.1 200");
        assert!(get(port + 100, "/healthz").starts_with("HTTP/1.1 200"));
        let foreign = fill(at);
        // Other keys take what room the ledger has left.
        let mut keys = 0;
        until("a write is refused", || {
            keys += 1;
            (status(&format!("{}{keys}@1/1", "x".repeat(500))) == "HTTP/1.1 503").then_some(())
        });
        // What a refused write has left free may do for a smaller one, so the gate may be well until the next.
        fs::remove_file(foreign).expect("the file is there");
        until("the gate is well", || get(port + 100, "/healthz").starts_with("HTTP/1.1 200").then_some(()));
        assert_eq!(status("k@8/8"), "HTTP/1.1 200");
        assert_eq!(status("k@7/7"), "HTTP/1.1 412");
        drop(gate);
    });
}
