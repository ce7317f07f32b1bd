//! A fenced file: who may write it, and what a crash at each step leaves.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;

use palisade_fence::{
    ClusterIdentity, Epoch, Failed, Fence, FencedFile, FileError, Key, OperationId, Written,
};

fn key() -> Key {
    Key::new("reports/daily").unwrap()
}

fn fence(epoch: u64, barrier: u64) -> Fence {
    Fence::new(key(), Epoch(epoch), Epoch(barrier)).unwrap().in_cluster(ClusterIdentity(1))
}

/// Takes over and then writes, as a holder does.
fn put(file: &FencedFile, fence: &Fence, content: &[u8]) -> Result<(), Failed<FileError>> {
    file.read_fenced(fence)?;
    file.write(fence, content)
}

fn operation(text: &str) -> OperationId {
    OperationId::new(text).unwrap()
}

fn content(file: &FencedFile) -> String {
    String::from_utf8(file.read().unwrap().unwrap_or_default()).unwrap()
}

/// The names in a directory, in order.
fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> =
        fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn a_zombie_is_refused_once_its_successor_has_written_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let file = FencedFile::new(dir.path().join("data"), key());
    assert_eq!(file.read().unwrap(), None);
    put(&file, &fence(7, 7), b"by 7").unwrap();
    put(&file, &fence(7, 7), b"by 7 again").unwrap();
    put(&file, &fence(8, 8), b"by 8").unwrap();
    let refused = file.write(&fence(7, 7), b"by the zombie").unwrap_err();
    assert!(refused.is_final(), "{refused}");
    assert!(matches!(&refused, Failed::Refused(r) if r.epoch == Epoch(7) && r.floor == 8), "{refused}");
    // Another handle, as after a restart.
    let file = FencedFile::new(dir.path().join("data"), key());
    assert!(file.write(&fence(7, 7), b"by the zombie").is_err());
    assert_eq!(content(&file), "by 8");
    assert_eq!(names(dir.path()), ["data", "data.fence", "data.lock"]);
}

/// The library of the first release wrote this record, and all releases up to 0.1.5 have the same form.
#[test]
fn a_file_of_the_first_release_keeps_its_floor_its_operations_and_its_content() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("report"), "Tuesday\n").unwrap();
    fs::write(dir.path().join("report.fence"), include_bytes!("data/released-first.fence")).unwrap();
    let file = FencedFile::new(dir.path().join("report"), key());
    let refused = file.write(&fence(7, 7), b"by the zombie").unwrap_err();
    assert!(matches!(&refused, Failed::Refused(r) if r.floor == 8), "{refused}");
    let again = file.write_once(&fence(8, 8), &operation("report of Monday"), b"again").unwrap();
    assert_eq!((again, &*content(&file)), (Written::Before { epoch: Epoch(7) }, "Tuesday\n"));
    // The holder that set the floor finishes its work, and the next takeover claims the file.
    file.write(&"reports/daily@8/8".parse().unwrap(), b"by 8").unwrap();
    assert!(matches!(file.write(&fence(9, 9), b"by 9"), Err(Failed::NoTakeover)));
    put(&file, &fence(9, 9), b"by 9").unwrap();
    let foreign = fence(10, 10).in_cluster(ClusterIdentity(2));
    assert!(matches!(file.read_fenced(&foreign), Err(Failed::OtherCluster { .. })));
}

#[test]
fn shared_holders_do_not_shut_each_other_out() {
    let dir = tempfile::tempdir().unwrap();
    let file = FencedFile::new(dir.path().join("data"), key());
    put(&file, &fence(9, 8), b"by 9, which joined 8").unwrap();
    put(&file, &fence(8, 8), b"by 8").unwrap();
    assert!(matches!(file.write(&fence(7, 7), b"before them"), Err(Failed::Refused(_))));
}

#[test]
fn a_fence_of_another_key_opens_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let file = FencedFile::new(dir.path().join("data"), key());
    let other = Fence::new(Key::new("another").unwrap(), Epoch(99), Epoch(99)).unwrap();
    assert!(matches!(file.write(&other, b"x"), Err(Failed::WrongKey { .. })));
    put(&file, &fence(1, 1), b"x").unwrap();
    // Nor does a handle that takes the file to be another's.
    let mistaken = FencedFile::new(dir.path().join("data"), Key::new("another").unwrap());
    assert!(matches!(mistaken.write(&other, b"y"), Err(Failed::Ledger(FileError::Damaged { .. }))));
    assert_eq!(content(&file), "x");
}

#[test]
fn an_operation_happens_once_also_when_a_successor_retries_it() {
    let dir = tempfile::tempdir().unwrap();
    let file = FencedFile::new(dir.path().join("data"), key()).keep_operations(2);
    file.read_fenced(&fence(3, 3)).unwrap();
    let of_monday = operation("report of monday");
    assert_eq!(file.write_once(&fence(3, 3), &of_monday, b"monday by 3").unwrap(), Written::Now);
    let before = Written::Before { epoch: Epoch(3) };
    assert_eq!(file.write_once(&fence(3, 3), &of_monday, b"monday again").unwrap(), before);
    file.read_fenced(&fence(4, 4)).unwrap();
    assert_eq!(file.write_once(&fence(4, 4), &of_monday, b"monday by 4").unwrap(), before);
    assert_eq!(content(&file), "monday by 3");
    assert!(matches!(file.write(&fence(3, 3), b"late"), Err(Failed::Refused(_))));
    assert_eq!(content(&file), "monday by 3");
    file.write_once(&fence(4, 4), &operation("tuesday"), b"tuesday").unwrap();
    assert!(matches!(file.write_once(&fence(3, 3), &of_monday, b"late"), Err(Failed::Refused(_))));
    file.write_once(&fence(4, 4), &operation("wednesday"), b"wednesday").unwrap();
    assert_eq!(file.write_once(&fence(4, 4), &of_monday, b"forgotten").unwrap(), Written::Now);
}

#[test]
fn a_crash_at_any_step_leaves_the_write_done_or_not_done_as_a_whole() {
    // The steps of the second of two writes, as names of files that are as after it; all others as before it.
    let steps: [(&[&str], bool); 5] = [
        (&[], false),
        (&["data.next-2"], false),
        (&["data.next-2", "data.fence-next"], false),
        (&["data.next-2", "data.fence"], true),
        (&["data", "data.fence"], true),
    ];
    for torn in [false, true] {
        for (changed, counts) in steps {
            let dir = tempfile::tempdir().unwrap();
            let at = |name: &str| dir.path().join(name);
            let file = FencedFile::new(at("data"), key());
            put(&file, &fence(1, 1), b"first").unwrap();
            file.read_fenced(&fence(2, 2)).unwrap();
            let fence_before = fs::read(at("data.fence")).unwrap();
            file.write_once(&fence(2, 2), &operation("second"), b"second").unwrap();
            let fence_after = fs::read(at("data.fence")).unwrap();
            fs::write(at("data"), "first").unwrap();
            fs::write(at("data.fence"), &fence_before).unwrap();
            for &name in changed {
                let mut bytes: &[u8] = if name.starts_with("data.fence") { &fence_after } else { b"second" };
                // What does not count yet may be torn.
                if torn && !counts {
                    bytes = &bytes[..bytes.len() / 2];
                }
                fs::write(at(name), bytes).unwrap();
            }
            let file = FencedFile::new(at("data"), key());
            let shown = content(&file);
            assert_eq!(shown, if counts { "second" } else { "first" }, "{changed:?}");
            assert!(file.write(&fence(1, 1), b"zombie").is_err(), "{changed:?}");
            let retried = file.write_once(&fence(2, 2), &operation("second"), b"second").unwrap();
            assert_eq!(retried == Written::Now, !counts, "{changed:?}");
            assert_eq!(content(&file), "second", "{changed:?}");
        }
    }
}

#[test]
fn nothing_is_written_past_a_damaged_state() {
    let dir = tempfile::tempdir().unwrap();
    let file = FencedFile::new(dir.path().join("data"), key());
    put(&file, &fence(5, 5), b"by 5").unwrap();
    let state = dir.path().join("data.fence");
    let text = fs::read_to_string(&state).unwrap().replace("floor 5", "floor 4");
    fs::write(&state, text).unwrap();
    let refused = file.write(&fence(4, 4), b"by 4").unwrap_err();
    assert!(!refused.is_final() && refused.to_string().contains("checksum"), "{refused}");
    assert_eq!(fs::read(dir.path().join("data")).unwrap(), b"by 5");
}

#[test]
fn writers_side_by_side_take_turns_and_none_older_writes_after_a_newer() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    std::thread::scope(|scope| {
        for epoch in 1..=8 {
            let file = FencedFile::new(&path, key());
            scope.spawn(move || {
                for _ in 0..5 {
                    match put(&file, &fence(epoch, epoch), epoch.to_string().as_bytes()) {
                        Ok(()) => {}
                        Err(Failed::Refused(refused)) => assert!(refused.floor > epoch),
                        Err(e) => panic!("{e}"),
                    }
                }
            });
        }
    });
    assert_eq!(content(&FencedFile::new(&path, key())), "8");
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

#[test]
fn a_file_keeps_its_mode_and_owner_and_what_lies_beside_it_is_no_more_open() {
    for (of_file, of_state) in
        [(0o600, 0o600), (0o640, 0o600), (0o644, 0o600), (0o664, 0o660), (0o666, 0o666)]
    {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        fs::write(&path, "secret").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(of_file)).unwrap();
        // Only root gives files away.
        let given = chown(&path, Some(65534), Some(65534)).is_ok();
        let file = FencedFile::new(&path, key());
        for epoch in [1, 2] {
            put(&file, &fence(epoch, epoch), b"another").unwrap();
            assert_eq!(mode(&path), of_file);
            assert_eq!(mode(&dir.path().join("data.fence")), of_state, "beside {of_file:o}");
        }
        for name in ["data", "data.fence"] {
            let owner = fs::metadata(dir.path().join(name)).unwrap();
            assert_eq!((owner.uid(), owner.gid()) == (65534, 65534), given, "{name}");
        }
    }
}

#[test]
fn a_link_stays_and_whoever_writes_by_either_name_takes_turns() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    fs::create_dir(at("real")).unwrap();
    symlink("real/data", at("first")).unwrap();
    symlink(at("first"), at("second")).unwrap();
    // The file need not be there yet.
    let (by_link, by_name) = (FencedFile::new(at("second"), key()), FencedFile::new(at("real/data"), key()));
    assert_eq!(by_link.read().unwrap(), None);
    put(&by_link, &fence(8, 8), b"by 8").unwrap();
    assert!(matches!(by_name.write(&fence(7, 7), b"by 7"), Err(Failed::Refused(_))));
    put(&by_name, &fence(9, 9), b"by 9").unwrap();
    assert!(matches!(by_link.write(&fence(8, 8), b"by 8"), Err(Failed::Refused(_))));
    assert_eq!(content(&by_link), "by 9");
    assert!(at("first").is_symlink() && at("second").is_symlink());
    assert_eq!(names(dir.path()), ["first", "real", "second"]);
    assert_eq!(names(&at("real")), ["data", "data.fence", "data.lock"]);
}

#[test]
fn a_floor_that_lies_beside_a_link_counts() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    // As it was left when a write replaced the link, which somebody has made anew since.
    put(&FencedFile::new(at("link"), key()), &fence(8, 8), b"by 8").unwrap();
    fs::rename(at("link"), at("data")).unwrap();
    symlink("data", at("link")).unwrap();
    let file = FencedFile::new(at("link"), key());
    assert!(matches!(file.write(&fence(7, 7), b"by 7"), Err(Failed::Refused(_))));
    put(&file, &fence(8, 8), b"by 8 again").unwrap();
    assert_eq!(fs::read(at("data")).unwrap(), b"by 8 again");
}

#[test]
fn a_read_with_a_fence_shuts_out_older_holders_and_changes_no_content() {
    for before in [None, Some(b"old".to_vec())] {
        let dir = tempfile::tempdir().unwrap();
        let file = FencedFile::new(dir.path().join("data"), key());
        before.iter().for_each(|content| put(&file, &fence(1, 1), content).unwrap());
        // A writer died before its write counted.
        fs::write(dir.path().join(format!("data.next-{}", 1 + before.iter().count())), "half").unwrap();
        assert_eq!(file.read_fenced(&fence(3, 2)).unwrap(), before);
        assert!(matches!(file.write_once(&fence(1, 1), &operation("late"), b""), Err(Failed::Refused(_))));
        assert!(matches!(file.read_fenced(&fence(1, 1)), Err(Failed::Refused(_))));
        assert!(matches!(file.read_fenced(&"other@9/9".parse().unwrap()), Err(Failed::WrongKey { .. })));
        assert_eq!(file.read().unwrap(), before);
        file.write(&fence(2, 2), b"shared").unwrap();
        assert_eq!(content(&file), "shared");
    }
}

#[test]
fn a_user_who_may_not_read_the_record_can_read_the_file() {
    use std::os::unix::process::CommandExt;

    if let Some(path) = std::env::var_os("FILE_OF_ANOTHER_USER") {
        return assert_eq!(content(&FencedFile::new(path, key())), "public");
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    put(&FencedFile::new(&path, key()), &fence(1, 1), b"public").unwrap();
    for (name, mode) in [("", 0o755), ("data", 0o644), ("data.fence", 0)] {
        fs::set_permissions(dir.path().join(name), Permissions::from_mode(mode)).unwrap();
    }
    let mut reader = std::process::Command::new("/proc/self/exe");
    if rustix::process::geteuid().is_root() {
        reader.uid(65534);
    }
    let output = reader.arg("may_not_read_the_record").env("FILE_OF_ANOTHER_USER", path).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
}
