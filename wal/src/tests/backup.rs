//! The file of a backup: it says what was put in, or is refused; and the directory that begins with a state.

use super::*;
use alloc::string::String;
use palisade_types::limits::SETTINGS_BYTES_MAX;
use palisade_types::snapshot::Edge;
use palisade_types::{ClusterIdentity, ShardId};

fn sample(blocks: usize, chunks: &[Vec<u8>]) -> (BackupHeader, Vec<Block>, Vec<u8>) {
    let mut log = Vec::new();
    for n in 0..blocks + 2 {
        log.push(block(&log, 1 + n as u64 / 2, 1 + n % 3, 20));
    }
    let from = if chunks.is_empty() { 0 } else { 2 };
    let edge = log[..from].last().map_or(Edge::default(), Block::edge);
    let snapshot = (from > 0).then(|| snapshot_of(edge, chunks.iter().map(Vec::as_slice)));
    let log = log[from..from + blocks].to_vec();
    let end = log.last().map_or(edge, Block::edge);
    let header = BackupHeader {
        cluster: ClusterId(7),
        name: Name::new("orders").unwrap(),
        shards: 1,
        shard: SHARD,
        limits: ClusterLimits::default(),
        end,
        committed: end.index.prev(),
        taken_ms: 1_700_000_000_000,
        snapshot,
        blocks: log.len() as u64,
    };
    let bytes = written(&header, chunks, &log);
    (header, log, bytes)
}

fn written(header: &BackupHeader, chunks: &[Vec<u8>], log: &[Block]) -> Vec<u8> {
    let (mut writer, mut bytes) = BackupWriter::begin(header);
    for chunk in chunks {
        bytes.extend(writer.chunk(chunk));
    }
    for block in log {
        bytes.extend(writer.block(block));
    }
    bytes.extend(writer.finish());
    bytes
}

type Read = (BackupHeader, Vec<Vec<u8>>, Vec<Block>);

fn pull_from(mut rest: &[u8]) -> impl FnMut(&mut [u8]) -> Result<usize, String> {
    move |to| {
        let n = to.len().min(rest.len());
        to[..n].copy_from_slice(&rest[..n]);
        rest = &rest[n..];
        Ok(n)
    }
}

fn read(bytes: &[u8]) -> Result<Read, BackupError> {
    let mut pull = pull_from(bytes);
    let mut reader = BackupReader::begin(&mut pull)?;
    let (mut chunks, mut log) = (Vec::new(), Vec::new());
    while let Some(part) = reader.next_part()? {
        match part {
            BackupPart::Chunk(chunk) => chunks.push(chunk),
            BackupPart::Block(block) => log.push(block),
        }
    }
    Ok((reader.header().clone(), chunks, log))
}

fn chunks() -> Vec<Vec<u8>> {
    vec![vec![1; 70], vec![2; 9]]
}

#[test]
fn what_was_put_in_is_read_back() {
    for (blocks, chunks) in [(0, chunks()), (3, chunks()), (3, Vec::new())] {
        let (header, log, bytes) = sample(blocks, &chunks);
        assert_eq!(read(&bytes), Ok((header, chunks, log)));
    }
}

#[test]
fn every_flipped_bit_every_truncation_and_anything_behind_the_end_is_refused() {
    for chunks in [chunks(), Vec::new()] {
        let (_, _, good) = sample(3, &chunks);
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&bad).is_err(), "bit {bit} of {}", good.len() * 8);
        }
        for len in 0..good.len() {
            assert!(read(&good[..len]).is_err(), "length {len}");
        }
        let mut longer = good.clone();
        longer.push(0);
        assert!(read(&longer).is_err());
    }
}

#[test]
fn parts_that_do_not_follow_are_refused_though_their_checksums_fit() {
    let chunks = chunks();
    let (header, log, _) = sample(3, &chunks);
    let swapped = [log[1].clone(), log[0].clone(), log[2].clone()];
    let other = [vec![3; 70], vec![2; 9]];
    let short = BackupHeader { blocks: 2, ..header.clone() };
    let wrong_end = BackupHeader { end: log[1].edge(), ..header.clone() };
    let bad = [
        written(&header, &chunks, &swapped),
        written(&header, &chunks, &log[..2]),
        written(&header, &chunks, &log[1..]),
        written(&header, &chunks[..1], &log),
        written(&header, &other, &log),
        written(&header, &[], &log),
        written(&short, &chunks, &log),
        written(&wrong_end, &chunks, &log),
    ];
    for (case, bytes) in bad.iter().enumerate() {
        assert!(matches!(read(bytes), Err(BackupError::Damaged { .. })), "case {case}");
    }
}

#[test]
fn settings_come_once_and_last_and_are_covered_by_the_checksums() {
    let (header, log, _) = sample(1, &[]);
    let file = |order: &str| {
        let (mut writer, mut bytes) = BackupWriter::begin(&header);
        for part in order.chars() {
            bytes.extend(if part == 's' { writer.settings("a = 1") } else { writer.block(&log[0]) });
        }
        [bytes, writer.finish()].concat()
    };
    let good = file("bs");
    assert_eq!(read(&good), read(&file("b")));
    assert!(read(&good).is_ok() && read(&file("sb")).is_err() && read(&file("bss")).is_err());
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        assert!(read(&bad).is_err(), "byte {at}");
    }
}

/// Reads a stream to its end. Returns the shard, the cluster ID and the settings of each backup in it.
fn read_stream(bytes: &[u8]) -> Result<Vec<Origin>, BackupError> {
    let mut pull = pull_from(bytes);
    let (mut next, mut all) = (Some(BackupReader::begin_stream(&mut pull)?), Vec::new());
    while let Some(mut reader) = next {
        while reader.next_part()?.is_some() {}
        all.push((reader.header().shard.0, reader.identity(), reader.settings().map(String::from)));
        next = reader.next_shard()?;
    }
    Ok(all)
}

type Origin = (u32, Option<ClusterIdentity>, Option<String>);

fn with_origin(shards: u32, (shard, identity, settings): &Origin) -> Vec<u8> {
    let header = BackupHeader { shards, shard: ShardId(*shard), ..sample(0, &[]).0 };
    let (mut writer, bytes) = BackupWriter::begin(&header);
    [bytes, writer.origin(*identity, settings.as_deref()), writer.finish()].concat()
}

#[test]
fn the_cluster_id_and_the_settings_are_read_back_each_with_or_without_the_other() {
    for identity in [None, Some(ClusterIdentity(0)), Some(ClusterIdentity(u64::MAX))] {
        for settings in [None, Some(""), Some("a = 1\n"), Some("# cluster ID: unknown\nb = 2")] {
            let origin = (0, identity, settings.map(String::from));
            assert_eq!(read_stream(&with_origin(1, &origin)), Ok(vec![origin]));
        }
    }
    let (id, text) = (Some(ClusterIdentity(7)), |len| Some("#".repeat(len)));
    let read = |len| read_stream(&with_origin(1, &(0, id, text(len)))).unwrap();
    assert_eq!(read(SETTINGS_BYTES_MAX), [(0, None, text(SETTINGS_BYTES_MAX))]);
    assert_eq!(read(SETTINGS_BYTES_MAX + 1), [(0, id, None)]);
}

#[test]
fn a_stream_gives_all_shards_and_no_damaged_stream_does() {
    let all: Vec<Origin> = (0..3).map(|shard| (shard, Some(ClusterIdentity(7)), None)).collect();
    let good: Vec<u8> = all.iter().flat_map(|origin| with_origin(3, origin)).collect();
    assert_eq!(read_stream(&good), Ok(all));
    assert!(read(&good).is_err(), "the file of one shard has nothing after its trailer");
    assert!(read_stream(&[&good[..], &[0]].concat()).is_err());
    for at in 0..good.len() {
        match read_stream(&good[..at]) {
            Ok(some) => assert_eq!(at, some.len() * good.len() / 3),
            Err(error) => {
                assert!(matches!(error, BackupError::Damaged { offset, .. } if offset == at as u64))
            }
        }
        let mut bad = good.clone();
        bad[at] ^= 1;
        assert!(read_stream(&bad).is_err(), "byte {at}");
    }
}

#[test]
fn a_newer_format_is_named() {
    let (_, _, mut bytes) = sample(1, &[]);
    bytes[4] = 2;
    let len = 12 + u32::from_le_bytes(bytes[8..12].try_into().unwrap()) as usize;
    let crc = crc32fast::hash(&bytes[..len]);
    bytes[len..len + 4].copy_from_slice(&crc.to_le_bytes());
    assert_eq!(read(&bytes), Err(BackupError::Newer(2)));
}

#[test]
fn a_directory_that_begins_with_a_state_is_one_that_goes_on_behind_it() {
    let (header, ..) = sample(0, &chunks());
    let id = header.snapshot.unwrap();
    let chunks = chunks();
    let mut disk = SimDisk::new();
    for file in first_files(&identity(), SHARD, id, &chunks, [5, 6]) {
        let mut bytes = Vec::new();
        for (offset, parts) in file.parts {
            bytes.resize(offset as usize, 0);
            parts.iter().for_each(|part| bytes.extend_from_slice(part));
        }
        disk.put(&file.name, &bytes);
    }
    let found = recover(&disk).unwrap();
    assert_eq!(found.snapshot, Some(id));
    assert_eq!((found.base, found.tail.last(), found.blocks.len()), (id.edge(), id.last, 0));
    assert_eq!((found.hard_state.term, found.hard_state.commit), (id.term, id.last));
    let mut read = Vec::new();
    read_snapshot(&disk, &identity(), SHARD, id, |chunk| read.push(chunk.to_vec())).unwrap();
    assert_eq!(read, chunks);
}
