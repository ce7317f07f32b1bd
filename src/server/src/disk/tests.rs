use bytes::Bytes;
use palisade_os::bulk::{FREED_PIECE, Pace};
use palisade_wal::{DiskResult, OpId};

use super::*;
use crate::heartbeat::PULSE;
use crate::sys::{self, Epoll};
use crate::tests::scratch;

/// Runs a test in each form, in a new directory.
fn in_both_forms(test: impl Fn(Disk, Arc<Inbox>, &Path)) {
    let ring = |glommio_fits| Plan::Ring { is_required: false, glommio_fits };
    for plan in [ring(true), ring(false), Plan::Threads(String::new())] {
        let (dir, inbox) = (scratch(), Arc::new(Inbox::new().unwrap()));
        test(Disk::open(dir.path(), plan, Arc::clone(&inbox), Arc::default()).unwrap(), inbox, dir.path());
    }
}

/// Waits as a core does.
fn wait(disk: &mut Disk, inbox: &Inbox) -> Vec<Event> {
    let set = Epoll::new().unwrap();
    set.add(inbox, sys::READ | sys::EDGE, 0).unwrap();
    disk.ring().inspect(|ring| set.add(ring, sys::READ, 0).unwrap());
    while inbox.may_sleep(1) {
        set.wait(&mut [sys::NO_EVENT], PULSE).unwrap();
        disk.reap();
    }
    inbox.take()
}

fn done(disk: &mut Disk, inbox: &Inbox, op: DiskOp) -> Result<(), DiskFault> {
    run(disk, inbox, op).map(|bytes| assert!(bytes.is_empty(), "only a read gives bytes"))
}

fn run(disk: &mut Disk, inbox: &Inbox, op: DiskOp) -> DiskResult {
    disk.start(Owner::Shard, op);
    match wait(disk, inbox).pop() {
        Some(Event::Disk(Done { result, .. })) => result,
        other => panic!("{other:?}"),
    }
}

fn create(id: u64, file: &str, size: u64, byte: u8, ahead: bool) -> DiskOp {
    let header = Bytes::from(vec![byte; 4096]);
    DiskOp::Create { id: OpId(id), file: file.to_owned(), size, header, ahead }
}

#[test]
fn what_is_reported_done_is_in_the_file() {
    in_both_forms(|mut disk, inbox, path| {
        let file = "wal-1".to_owned();
        done(&mut disk, &inbox, create(1, &file, 3 << 20, 7, true)).unwrap();
        let parts = vec![
            (8192, vec![Bytes::from(vec![1; 100]), Bytes::from(vec![2; 8092])]),
            (4096, vec![Bytes::from(vec![3; 4096])]),
        ];
        let syncs = disk.metrics.syncs.get();
        done(&mut disk, &inbox, DiskOp::Write { id: OpId(2), file: file.clone(), parts }).unwrap();
        assert_eq!(disk.metrics.syncs.get(), syncs + 1, "one sync for all parts");
        let cut = DiskOp::Truncate { id: OpId(3), file, len: 1 << 20 };
        done(&mut disk, &inbox, cut).unwrap();
        let bytes = std::fs::read(path.join("wal-1")).unwrap();
        assert_eq!(bytes.len(), 1 << 20);
        assert!(bytes[..4096].iter().all(|b| *b == 7));
        assert!(bytes[4096..8192].iter().all(|b| *b == 3));
        assert!(bytes[8192..8292].iter().all(|b| *b == 1));
        assert!(bytes[8292..16384].iter().all(|b| *b == 2));
        assert!(bytes[16384..].iter().all(|b| *b == 0));
        assert!(!path.join("probe.tmp").exists());
    });
}

#[test]
fn writes_side_by_side_end_each_once_and_reuse_no_buffer_in_flight() {
    const WRITES: u64 = 12;
    in_both_forms(|mut disk, inbox, path| {
        done(&mut disk, &inbox, create(1, "wal-1", 4 << 20, 0, false)).unwrap();
        for round in 0..3 {
            for n in 0..WRITES {
                let pages = usize::try_from(n).unwrap() + 1;
                let bytes = Bytes::from(vec![(round * 64 + n + 1) as u8; pages * 4096]);
                let parts = vec![((1 + n * 16) * 4096, vec![bytes])];
                let op = DiskOp::Write { id: OpId(round * 64 + n + 2), file: "wal-1".into(), parts };
                disk.start(Owner::Shard, op);
            }
            let mut ended = Vec::new();
            while ended.len() < WRITES as usize {
                for event in wait(&mut disk, &inbox) {
                    match event {
                        Event::Disk(Done { id, result: Ok(_), .. }) => ended.push(id.0),
                        other => panic!("{other:?}"),
                    }
                }
            }
            ended.sort_unstable();
            assert_eq!(ended, (0..WRITES).map(|n| round * 64 + n + 2).collect::<Vec<_>>());
        }
        let bytes = std::fs::read(path.join("wal-1")).unwrap();
        for n in 0..WRITES {
            let at = usize::try_from((1 + n * 16) * 4096).unwrap();
            let pages = usize::try_from(n).unwrap() + 1;
            assert!(bytes[at..at + pages * 4096].iter().all(|b| *b == (2 * 64 + n + 1) as u8), "write {n}");
        }
    });
}

#[test]
fn a_file_is_read_renamed_and_removed() {
    in_both_forms(|mut disk, inbox, path| {
        let write = |id, file: &str, byte| {
            let parts = vec![(4096, vec![Bytes::from(vec![byte; 8192])])];
            DiskOp::Write { id: OpId(id), file: file.to_owned(), parts }
        };
        done(&mut disk, &inbox, create(1, "snap-1.tmp", 4096, 7, false)).unwrap();
        done(&mut disk, &inbox, write(2, "snap-1.tmp", 8)).unwrap();
        let rename = DiskOp::Rename { id: OpId(3), file: "snap-1.tmp".into(), to: "snap-1".into() };
        done(&mut disk, &inbox, rename).unwrap();
        // A second of the same name is another file.
        done(&mut disk, &inbox, create(4, "snap-1.tmp", 4096, 9, false)).unwrap();
        done(&mut disk, &inbox, write(5, "snap-1.tmp", 10)).unwrap();
        let read = |id, file: &str, offset| DiskOp::Read {
            id: OpId(id),
            file: file.to_owned(),
            offset,
            len: 132 << 10,
        };
        let bytes = run(&mut disk, &inbox, read(6, "snap-1", 0)).unwrap();
        assert_eq!((bytes.len(), bytes[0], bytes[4096]), (12288, 7, 8), "as far as the file goes");
        let bytes = run(&mut disk, &inbox, read(7, "snap-1.tmp", 4096)).unwrap();
        assert_eq!((bytes.len(), bytes[0]), (8192, 10));
        for id in [8, 9] {
            let remove = DiskOp::Remove { id: OpId(id), file: "snap-1.tmp".into() };
            done(&mut disk, &inbox, remove).unwrap();
        }
        let fault = run(&mut disk, &inbox, read(10, "snap-1.tmp", 0)).unwrap_err();
        let expected = DiskFault::Io { file: "snap-1.tmp".into(), op: "open", errno: libc::ENOENT };
        assert_eq!(fault, expected);
        assert_eq!(std::fs::read(path.join("snap-1")).unwrap().len(), 12288);
        assert!(!path.join("snap-1.tmp").exists());
    });
}

#[test]
fn a_file_that_is_reused_gets_another_name_and_header_and_keeps_the_rest() {
    in_both_forms(|mut disk, inbox, path| {
        let write = |id, file: &str, at, byte| {
            let parts = vec![(at, vec![Bytes::from(vec![byte; 4096])])];
            DiskOp::Write { id: OpId(id), file: file.to_owned(), parts }
        };
        let reuse = |id, size| {
            let header = Bytes::from(vec![9; 4096]);
            DiskOp::Reuse { id: OpId(id), file: "free-1".into(), to: "wal-2".into(), size, header }
        };
        done(&mut disk, &inbox, create(1, "free-1", 3 * 4096, 7, false)).unwrap();
        done(&mut disk, &inbox, write(2, "free-1", 8192, 8)).unwrap();
        let refused = done(&mut disk, &inbox, reuse(3, 1 << 62));
        assert_eq!(refused, Err(DiskFault::NoSpace { file: "wal-2".into() }), "no room for snapshots");
        done(&mut disk, &inbox, reuse(4, 3 * 4096)).unwrap();
        done(&mut disk, &inbox, write(5, "wal-2", 4096, 10)).unwrap();
        assert!(std::fs::read(path.join("wal-2")).unwrap() == [[9; 4096], [10; 4096], [8; 4096]].concat());
        assert!(!path.join("free-1").exists());
    });
}

#[test]
fn a_free_file_that_was_deleted_or_linked_is_made_anew() {
    in_both_forms(|mut disk, inbox, path| {
        done(&mut disk, &inbox, create(1, "free-2", 4096, 7, false)).unwrap();
        std::fs::hard_link(path.join("free-2"), path.join("copy")).unwrap();
        for n in [2, 3] {
            let (file, to, header) = (format!("free-{n}"), format!("wal-{n}"), Bytes::from(vec![9; 4096]));
            done(&mut disk, &inbox, DiskOp::Reuse { id: OpId(n), file, to: to.clone(), size: 8192, header })
                .unwrap();
            assert!(std::fs::read(path.join(to)).unwrap() == [[9; 4096], [0; 4096]].concat());
        }
        assert!(std::fs::read(path.join("copy")).unwrap() == [7; 4096]);
    });
}

#[test]
fn a_failure_names_the_file() {
    in_both_forms(|mut disk, inbox, _| {
        let op = DiskOp::Truncate { id: OpId(1), file: "wal-9".into(), len: 0 };
        let expected = DiskFault::Io { file: "wal-9".into(), op: "open", errno: libc::ENOENT };
        assert_eq!(done(&mut disk, &inbox, op), Err(expected));
    });
}

#[test]
fn a_missing_file_fails_an_operation_only_once_a_later_look_has_found_no_loss() {
    in_both_forms(|mut disk, inbox, _| {
        let (id, file) = (OpId(1), || "wal-1".to_owned());
        let parts = vec![(0, vec![Bytes::from(vec![1; 4096])])];
        let [earlier, failed, later] = [1, 2, 3].map(palisade_types::Time::from_millis);
        for op in [
            DiskOp::Write { id, file: file(), parts },
            DiskOp::Truncate { id, file: file(), len: 0 },
            DiskOp::Rename { id, file: file(), to: "wal-2".to_owned() },
        ] {
            disk.start(Owner::Shard, op);
            let Some(Event::Disk(done)) = wait(&mut disk, &inbox).pop() else { panic!("no end") };
            assert!(disk.screen(failed, done).is_none());
            // The failure would end the process, which may have the last copy of the data.
            for intact_at in [Some(earlier), Some(failed), None] {
                assert!(disk.follow_probe(intact_at).is_empty(), "{intact_at:?}");
            }
            assert!(matches!(disk.follow_probe(Some(later))[..], [Done { result: Err(_), .. }]));
            assert!(disk.follow_probe(Some(later)).is_empty(), "it ends once");
        }
    });
}

#[test]
fn a_large_file_is_freed_in_pieces_unless_it_has_another_name() {
    let (dir, mut pace) = (scratch(), Pace::beside(&Arc::default()));
    let (path, link) = (dir.path().join("wal-1"), dir.path().join("link"));
    let file = std::fs::File::create(&path).unwrap();
    file.set_len(3 * FREED_PIECE).unwrap();
    std::fs::hard_link(&path, &link).unwrap();
    for (name, left) in [(path, 3 * FREED_PIECE), (link, FREED_PIECE)] {
        std::fs::remove_file(name).unwrap();
        pace.free(file.try_clone().unwrap());
        assert_eq!(file.metadata().unwrap().len(), left);
    }
}

/// A write that extends its file cannot be issued inline.
#[test]
fn a_batch_that_must_wait_is_written_with_its_mark_under_a_lock() {
    in_both_forms(|mut disk, inbox, path| {
        let file = "./wal-1";
        done(&mut disk, &inbox, create(1, file, 4096, 0, false)).unwrap();
        for n in 1..100u8 {
            let part = |page: u8| (u64::from(page) * 4096, vec![Bytes::from(vec![n; 4096])]);
            let op = DiskOp::Write { id: OpId(2), file: file.into(), parts: vec![part(n), part(0)] };
            done(&mut disk, &inbox, op).unwrap();
            let bytes = std::fs::read(path.join(file)).unwrap();
            assert_eq!((bytes[0], bytes[usize::from(n) * 4096]), (n, n));
        }
        assert!(std::fs::File::open(path.join(file)).unwrap().try_lock().is_err());
    });
}
