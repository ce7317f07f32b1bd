use palisade_types::{ClusterLimits, Edge, Name, ShardId};
use palisade_wal::{BackupWriter, snapshot_of};

use super::*;
use crate::files::names;

const CHUNK: &[u8] = b"a state";

/// A backup of a cluster with this format ID and cluster ID, which ends at this term and index.
fn extent(format: u128, identity: Option<u64>, (term, index): (u64, u64)) -> Extent {
    let end = Edge { index: LogIndex(index), term: Term(term), ..Edge::default() };
    let snapshot = snapshot_of(end, [CHUNK]);
    let header = BackupHeader {
        cluster: ClusterId(format),
        name: Name::new("prod").unwrap(),
        shards: 1,
        shard: ShardId(0),
        limits: ClusterLimits::default(),
        end,
        committed: LogIndex(index - 5),
        taken_ms: 1,
        snapshot: Some(snapshot),
        blocks: 0,
    };
    Extent { header, identity: identity.map(ClusterIdentity) }
}

fn bytes(extent: &Extent) -> Vec<u8> {
    let (mut writer, begin) = BackupWriter::begin(&extent.header);
    [begin, writer.chunk(CHUNK), writer.origin(extent.identity, None), writer.finish()].concat()
}

/// Replaces a file with these bytes. Returns why the file was kept, after checking that it was.
fn kept(earlier: &[u8], new: &Extent) -> Option<String> {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("nightly.backup");
    fs::write(&target, earlier).unwrap();
    let publish = || fs::write(&target, "new").map_err(failed(&target, "write"));
    let aside = replace(&target, std::slice::from_ref(new), publish).unwrap();
    assert_eq!(fs::read(&target).unwrap(), b"new");
    assert_eq!(names(dir.path()).unwrap().len(), 1 + usize::from(aside.is_some()));
    aside.inspect(|aside| assert_eq!(fs::read(&aside.path).unwrap(), earlier)).map(|aside| aside.why)
}

#[test]
fn only_a_later_state_of_the_same_cluster_overwrites_a_backup() {
    let (other, more) = (Some("another cluster"), Some("the new backup lacks"));
    for (recorded, new, expected) in [
        (Some(7), extent(1, Some(7), (2, 50)), None),
        (Some(7), extent(1, Some(7), (2, 51)), None),
        // A new leader has dropped the uncommitted entries.
        (Some(7), extent(1, Some(7), (3, 45)), None),
        (None, extent(1, Some(8), (2, 51)), None),
        (None, extent(1, None, (2, 51)), None),
        (Some(7), extent(1, Some(8), (9, 99)), other),
        (Some(7), extent(1, None, (9, 99)), Some("no cluster ID")),
        (None, extent(2, Some(7), (9, 99)), other),
        (Some(7), extent(1, Some(7), (2, 49)), more),
        (Some(7), extent(1, Some(7), (1, 99)), more),
        (None, extent(1, Some(8), (3, 44)), more),
    ] {
        let why = kept(&bytes(&extent(1, recorded, (2, 50))), &new);
        let fits = why.as_ref().zip(expected).is_some_and(|(why, words)| why.contains(words));
        assert!(fits || (why.is_none() && expected.is_none()), "{recorded:?}, {new:?}: {why:?}");
    }
}

#[test]
fn a_damaged_backup_is_kept_if_its_header_shows_other_data_and_any_other_file_is_overwritten() {
    let whole = bytes(&extent(1, Some(7), (2, 50)));
    let cut = &whole[..whole.len() - 1];
    assert_eq!(kept(cut, &extent(1, Some(7), (2, 51))), None);
    assert!(
        kept(cut, &extent(1, Some(7), (2, 49))).is_some() && kept(cut, &extent(2, None, (2, 51))).is_some()
    );
    for text in ["", "no backup, but longer than a header's beginning"] {
        assert_eq!(kept(text.as_bytes(), &extent(1, Some(7), (2, 50))), None);
    }
}

#[test]
fn each_shard_of_a_directory_or_a_stream_is_compared_with_the_same_shard() {
    let shard = |shard, index| {
        let one = extent(1, Some(7), (2, index));
        Extent { header: BackupHeader { shards: 2, shard: ShardId(shard), ..one.header }, ..one }
    };
    let (dir, earlier) = (tempfile::tempdir().unwrap(), [shard(0, 90), shard(1, 20)]);
    let stream = dir.path().join("stream");
    fs::write(&stream, earlier.iter().flat_map(bytes).collect::<Vec<_>>()).unwrap();
    earlier.iter().for_each(|one| fs::write(file_of(dir.path(), one.header.shard), bytes(one)).unwrap());
    for target in [dir.path(), &stream] {
        let is_kept = |new: &[Extent]| reason_to_keep(target, new).unwrap().is_some();
        assert!(!is_kept(&[shard(0, 90), shard(1, 21)]));
        assert!(is_kept(&[shard(0, 99), shard(1, 19)]) && is_kept(&[shard(0, 99)]));
    }
}

#[test]
fn a_kept_backup_never_takes_the_name_of_another_and_gets_its_name_back_after_a_failure() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("saved.v1");
    fs::write(&target, "0").unwrap();
    for number in 1..=3 {
        let fail = || Err(failed(&target, "write")(std::io::ErrorKind::StorageFull.into()));
        assert!(set_aside(&target, fail).is_err());
        let publish = || fs::write(&target, number.to_string()).map_err(failed(&target, "write"));
        assert_eq!(set_aside(&target, publish).unwrap(), dir.path().join(format!("saved.v1.kept-{number}")));
    }
    for number in 1..=3 {
        let text = fs::read_to_string(dir.path().join(format!("saved.v1.kept-{number}"))).unwrap();
        assert_eq!(text, (number - 1).to_string());
    }
}
