use palisade_shard::history::Kind;
use palisade_shard::history::file::{put_row, tenures};
use palisade_types::history::{Tenure, TenureEnd, TenureRef};
use palisade_types::{Epoch, Key, Mode, Reader, SessionId, TransitionKind};
use tempfile::TempDir;

use super::*;

const CLUSTER: ClusterIdentity = ClusterIdentity(7);

fn open(dir: &TempDir, cluster: ClusterIdentity) -> Store {
    let (shard_dir, shard) = (dir.path().to_owned(), ShardId(0));
    let mut store = Store::open(
        Settings {
            shard_dir,
            shard,
            bytes_max: 128_000,
            age_max_ms: 2 * DAY_MS,
            free_min: 5_000,
            log: Arc::default(),
        },
        cluster,
    );
    while store.has_unsifted_files {
        store.sift_next_file();
    }
    store
}

/// One grant ends at each revision after `after`, on this day.
pub(in crate::history) fn slice(after: u64, upto: u64, day: u64) -> Slice {
    let (mut rows, key, at_ms) = (Vec::new(), Key::new("k").unwrap(), day * DAY_MS);
    for revision in (after + 1..=upto).map(Revision) {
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
    let (after, upto) = (Revision(after), Revision(upto));
    Slice {
        cluster: CLUSTER,
        span: Span { after, upto, after_ms: at_ms, upto_ms: at_ms, earliest_ms: at_ms },
        rows,
    }
}

fn rows_of(store: &Store, stream: Stream) -> Vec<Tenure> {
    let mut all = Vec::new();
    for file in store.catalog.of(stream) {
        let (intact, rows) = file.rows(&store.settings.load(file).unwrap());
        assert_eq!(intact, file.span);
        all.extend(tenures(&rows).map(|(_, row)| Tenure::decode(&mut Reader::new(row)).unwrap()));
    }
    all
}

/// The revisions in the stream of all grants.
fn kept(store: &Store) -> Vec<u64> {
    rows_of(store, Stream::ALL).iter().map(|it| it.position().revision.0).collect()
}

fn stretches(store: &Store) -> Vec<(u64, u64)> {
    store.catalog.of(Stream::ALL).iter().map(|file| (file.span.after.0, file.span.upto.0)).collect()
}

fn bytes_on_disk(dir: &TempDir) -> u64 {
    fs::read_dir(dir.path().join(HISTORY_DIR)).unwrap().map(|it| it.unwrap().metadata().unwrap().len()).sum()
}

#[test]
fn a_replay_in_other_slices_writes_no_row_twice() {
    let dir = TempDir::new().unwrap();
    open(&dir, CLUSTER).append(slice(0, 5, 1));
    let mut store = open(&dir, CLUSTER);
    [slice(0, 3, 1), slice(3, 8, 1), slice(8, 9, 1)].iter().for_each(|it| store.append(it.clone()));
    assert_eq!((kept(&store), stretches(&store)), ((1..=9).collect(), vec![(0, 9)]));
}

#[test]
fn a_file_that_is_cut_anywhere_is_made_whole_by_the_replay() {
    let dir = TempDir::new().unwrap();
    let all = [slice(0, 1, 1), slice(1, 3, 1)];
    let mut store = open(&dir, CLUSTER);
    all.iter().for_each(|it| store.append(it.clone()));
    let path = store.settings.path(&store.catalog.of(Stream::ALL)[0]);
    let whole = fs::read(&path).unwrap();
    for len in 0..whole.len() {
        fs::write(&path, &whole[..len]).unwrap();
        let mut store = open(&dir, CLUSTER);
        all.iter().for_each(|it| store.append(it.clone()));
        assert_eq!(kept(&open(&dir, CLUSTER)), [1, 2, 3], "cut at {len}");
    }
}

#[test]
fn a_stretch_that_is_missed_or_cannot_be_written_is_a_gap_until_it_is_copied() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir, CLUSTER);
    let obstacle = dir.path().join(HISTORY_DIR);
    fs::write(&obstacle, "").unwrap();
    store.append(slice(0, 2, 1));
    assert_eq!(store.stop(), Some(HistoryStop::WriteFailed));
    fs::remove_file(obstacle).unwrap();
    [slice(2, 4, 1), slice(6, 8, 1)].iter().for_each(|it| store.append(it.clone()));
    assert_eq!(stretches(&open(&dir, CLUSTER)), [(2, 4), (6, 8)]);
    let mut fill = |Slice { span, rows, .. }| store.fill(&Piece::new(Stream::ALL, span, rows));
    let copied = [(3, 6), (4, 6), (4, 6), (0, 2), (8, 9)].map(|(after, upto)| fill(slice(after, upto, 1)));
    assert_eq!((copied, store.stop()), ([false, true, false, true, false], None));
    assert_eq!(kept(&open(&dir, CLUSTER)), Vec::from_iter(1..=8));
}

#[test]
fn the_oldest_files_go_when_the_history_is_too_large_or_too_old() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir, CLUSTER);
    for n in 0..200 {
        store.append(slice(n * 20, n * 20 + 20, 1));
        assert!(bytes_on_disk(&dir) <= 128_000);
    }
    assert!(bytes_on_disk(&dir) > 108_000);
    assert_eq!(kept(&store), Vec::from_iter(store.catalog.of(Stream::ALL)[0].span.after.0 + 1..=4_000));
    [slice(4_000, 4_001, 2), slice(4_001, 4_002, 3)].iter().for_each(|it| store.append(it.clone()));
    store.tidy(4 * DAY_MS + 1, None);
    assert_eq!((kept(&store), bytes_on_disk(&dir)), (vec![4_002], store.catalog.bytes()));
}

#[test]
fn a_full_disk_takes_the_bulk_of_the_history_and_spares_a_small_rest() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir, CLUSTER);
    store.settings.bytes_max = 64 << 20;
    store.record(Piece::new(Stream::ALL, slice(0, 50, 1).span, vec![0; SPARED_BYTES as usize]));
    store.append(slice(50, 100, 1));
    store.tidy(DAY_MS, Some(4_999));
    assert_eq!((stretches(&store), store.stop()), (vec![(50, 100)], None));
    store.tidy(DAY_MS, Some(0));
    store.append(slice(100, 110, 1));
    assert_eq!((store.lacks(), store.stop()), (vec![], Some(HistoryStop::DiskFull)));
    store.tidy(DAY_MS, Some(5_000));
    store.append(slice(110, 120, 1));
    assert_eq!((stretches(&store), store.stop()), (vec![(50, 100), (110, 120)], None));
    let lacks = store.lacks().into_iter().filter(|lack| lack.stream == Stream::ALL);
    assert_eq!(Vec::from_iter(lacks.map(|lack| (lack.after.0, lack.upto.0))), [(0, 50), (100, 110)]);
}

#[test]
fn a_crash_loses_no_selection_whether_or_not_its_rows_were_deleted_from_the_stream_of_all() {
    for flood in [40, 4_000] {
        let dir = TempDir::new().unwrap();
        open(&dir, CLUSTER).append(slice(0, flood, 1));
        assert_eq!(rows_of(&open(&dir, CLUSTER), Stream::rare(Kind::Ordinary)).len(), 32);
    }
}

#[test]
fn a_file_of_the_first_format_is_read_and_sifted_but_never_changed() {
    let (dir, golden) = (TempDir::new().unwrap(), include_bytes!("first-format.grants"));
    let path = dir.path().join(HISTORY_DIR).join("00000000000000000000.grants");
    fs::create_dir(path.parent().unwrap()).unwrap();
    fs::write(&path, golden).unwrap();
    let header @ Header { cluster, span, .. } = Header::decode(golden).unwrap();
    assert!(golden.starts_with(&header.encode()));
    open(&dir, cluster).append(slice(span.upto.0, span.upto.0 + 1, span.upto_ms / DAY_MS));
    let store = open(&dir, cluster);
    let keys = |stream| Vec::from_iter(rows_of(&store, stream).iter().map(|it| it.key.to_string()));
    assert_eq!(keys(Stream::ALL), ["backup", "gpus#0", "stuck", "k"]);
    assert_eq!(keys(Stream::rare(Kind::Lost)), ["stuck"]);
    assert_eq!(fs::read(path).unwrap(), golden);
}

#[test]
fn files_of_another_cluster_are_deleted_and_other_files_are_left_alone() {
    let dir = TempDir::new().unwrap();
    open(&dir, CLUSTER).append(slice(0, 5, 1));
    fs::write(dir.path().join(HISTORY_DIR).join("notes.txt"), "abc").unwrap();
    assert_eq!((kept(&open(&dir, ClusterIdentity(8))), bytes_on_disk(&dir)), (vec![], 3));
}

#[test]
fn a_large_slice_goes_to_the_disk_immediately_and_is_read_in_pieces() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir, CLUSTER);
    store.settings.bytes_max = 64 << 20;
    store.append(slice(0, 5, 1));
    assert_eq!(store.pace.moved(), 0);
    let large = slice(5, 6_000, 1);
    store.append(large.clone());
    assert!(store.pace.moved() >= large.rows.len() as u64);
    assert_eq!(kept(&store), Vec::from_iter(1..=6_000));
}

#[test]
fn known_damage_stays_missing_across_a_restart_until_it_is_copied() {
    /// What happens to a file with two chunks, the last intact revision, and whether the disk is to blame.
    type Damage = (fn(&mut Vec<u8>), u64, bool);
    let damages: [Damage; 5] = [
        (|bytes| bytes[HEADER_BYTES + 30] ^= 1, 0, true),
        (|bytes| *bytes.last_mut().unwrap() ^= 1, 2, true),
        (|bytes| _ = bytes.pop(), 2, false),
        (|bytes| bytes[HEADER_BYTES..].fill(0), 0, false),
        (Vec::clear, 0, false),
    ];
    for (damage, intact, is_disk_fault) in damages {
        let dir = TempDir::new().unwrap();
        let mut store = open(&dir, CLUSTER);
        [slice(0, 2, 1), slice(2, 4, 1), slice(4, 6, 2)].into_iter().for_each(|it| store.append(it));
        store.write_selections();
        let file = store.catalog.of(Stream::ALL)[0];
        let (path, mut bytes) = (store.settings.path(&file), store.settings.load(&file).unwrap());
        damage(&mut bytes);
        if bytes.is_empty() { fs::remove_file(path) } else { fs::write(path, bytes) }.unwrap();
        store.verify(&file);
        assert_eq!((store.has_new_gap, store.disk_damage.take().is_some()), (true, is_disk_fault));
        let lack = Lack { stream: Stream::ALL, after: Revision(intact), upto: Revision(4) };
        assert_eq!(open(&dir, CLUSTER).catalog.lacks(Revision(6)), [lack]);
        let Slice { span, rows, .. } = slice(intact, 4, 1);
        assert!(store.fill(&Piece::new(Stream::ALL, span, rows)));
        // A search that began before the copy reports the file again.
        store.verify(&file);
        assert_eq!((kept(&store), store.disk_damage), (Vec::from_iter(1..=6), None));
    }
}
