use palisade_shard::history::file::{put_row, tenures};
use palisade_types::history::{TenureEnd, TenureRef};
use palisade_types::{Epoch, Key, Mode, SessionId, TransitionKind};
use tempfile::TempDir;

use super::*;

const CLUSTER: ClusterIdentity = ClusterIdentity(7);

fn open(dir: &TempDir, cluster: ClusterIdentity) -> Store {
    let (shard_dir, shard) = (dir.path().to_owned(), ShardId(0));
    Store::open(
        Settings {
            shard_dir,
            shard,
            bytes_max: 32_000,
            age_max_ms: 2 * DAY_MS,
            free_min: 5_000,
            log: Arc::default(),
        },
        cluster,
    )
}

/// One grant ends at each revision after `after`, on this day.
fn slice(after: u64, upto: u64, day: u64) -> Slice {
    let (mut rows, key, at_ms) = (Vec::new(), Key::new("k").unwrap(), day * DAY_MS);
    for revision in (after + 1..=upto).map(LogIndex) {
        let tenure = TenureRef {
            key: &key,
            is_place: false,
            session: SessionId::default(),
            owner: None,
            trailer: &[],
            epoch: Epoch(revision.0),
            mode: Mode::Exclusive,
            from_ms: at_ms,
            end: Some(TenureEnd { revision, at_ms, how: TransitionKind::Released }),
            taken_by: None,
            details: None,
        };
        put_row(&mut rows, &tenure);
    }
    let (after, upto) = (LogIndex(after), LogIndex(upto));
    Slice {
        cluster: CLUSTER,
        span: Span { after, upto, after_ms: at_ms, upto_ms: at_ms, earliest_ms: at_ms },
        rows,
    }
}

/// The revisions of all rows on the disk.
fn kept(store: &Store) -> Vec<u64> {
    let mut all = Vec::new();
    for file in &store.files {
        let bytes = store.settings.load(file);
        let intact =
            file.read(&bytes, |rows| all.extend(tenures(rows).map(|(it, _)| it.position.revision.0)));
        assert_eq!(intact, *file);
    }
    all
}

fn stretches(store: &Store) -> Vec<(u64, u64)> {
    store.files.iter().map(|file| (file.span.after.0, file.span.upto.0)).collect()
}

fn bytes_on_disk(dir: &TempDir) -> u64 {
    fs::read_dir(dir.path().join(HISTORY_DIR)).unwrap().map(|it| it.unwrap().metadata().unwrap().len()).sum()
}

#[test]
fn a_replay_in_other_slices_writes_no_row_twice() {
    let dir = TempDir::new().unwrap();
    open(&dir, CLUSTER).append(&slice(0, 5, 1));
    let mut store = open(&dir, CLUSTER);
    [slice(0, 3, 1), slice(3, 8, 1), slice(8, 9, 1)].iter().for_each(|it| store.append(it));
    assert_eq!((kept(&store), stretches(&store)), ((1..=9).collect(), vec![(0, 9)]));
}

#[test]
fn a_file_that_is_cut_anywhere_is_made_whole_by_the_replay() {
    let dir = TempDir::new().unwrap();
    let all = [slice(0, 1, 1), slice(1, 3, 1)];
    let mut store = open(&dir, CLUSTER);
    all.iter().for_each(|it| store.append(it));
    let path = store.settings.path(&store.files[0]);
    let whole = fs::read(&path).unwrap();
    for len in 0..whole.len() {
        fs::write(&path, &whole[..len]).unwrap();
        let mut store = open(&dir, CLUSTER);
        all.iter().for_each(|it| store.append(it));
        assert_eq!(kept(&open(&dir, CLUSTER)), [1, 2, 3], "cut at {len}");
    }
}

#[test]
fn a_stretch_that_is_missed_or_cannot_be_written_lies_between_two_files() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir, CLUSTER);
    let obstacle = dir.path().join(HISTORY_DIR);
    fs::write(&obstacle, "").unwrap();
    store.append(&slice(0, 2, 1));
    fs::remove_file(obstacle).unwrap();
    [slice(2, 4, 1), slice(6, 8, 1)].iter().for_each(|it| store.append(it));
    assert_eq!(stretches(&open(&dir, CLUSTER)), [(2, 4), (6, 8)]);
}

#[test]
fn the_oldest_files_go_when_the_history_is_too_large_or_too_old() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir, CLUSTER);
    for n in 0..100 {
        store.append(&slice(n * 20, n * 20 + 20, 1));
        assert!(bytes_on_disk(&dir) <= 32_000);
    }
    assert!(bytes_on_disk(&dir) > 28_000);
    assert_eq!(kept(&store), Vec::from_iter(store.files[0].span.after.0 + 1..=2_000));
    [slice(2_000, 2_001, 2), slice(2_001, 2_002, 3)].iter().for_each(|it| store.append(it));
    store.tidy(4 * DAY_MS + 1, None);
    assert_eq!((kept(&store), bytes_on_disk(&dir)), (vec![2_002], store.bytes));
}

#[test]
fn the_history_gives_way_on_a_full_disk_and_goes_on_when_there_is_room() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir, CLUSTER);
    [slice(0, 50, 1), slice(50, 100, 1)].iter().for_each(|it| store.append(it));
    store.tidy(DAY_MS, Some(4_999));
    assert_eq!(stretches(&store), [(50, 100)]);
    store.tidy(DAY_MS, Some(0));
    store.append(&slice(100, 110, 1));
    assert_eq!((bytes_on_disk(&dir), store.end.upto), (0, LogIndex(110)));
    store.tidy(DAY_MS, Some(5_000));
    store.append(&slice(110, 120, 1));
    assert_eq!(stretches(&store), [(110, 120)]);
}

#[test]
fn files_of_another_cluster_are_deleted_and_other_files_are_left_alone() {
    let dir = TempDir::new().unwrap();
    open(&dir, CLUSTER).append(&slice(0, 5, 1));
    fs::write(dir.path().join(HISTORY_DIR).join("notes.txt"), "abc").unwrap();
    assert_eq!((kept(&open(&dir, ClusterIdentity(8))), bytes_on_disk(&dir)), (vec![], 3));
}

#[test]
fn a_large_slice_goes_to_the_disk_immediately_and_is_read_in_pieces() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir, CLUSTER);
    store.settings.bytes_max = 64 << 20;
    store.append(&slice(0, 5, 1));
    assert_eq!(store.pace.moved(), 0);
    let large = slice(5, 6_000, 1);
    store.append(&large);
    assert!(store.pace.moved() >= large.rows.len() as u64);
    assert_eq!(kept(&store), Vec::from_iter(1..=6_000));
}
