//! Backup files, and the first state that a restore makes of them.

use palisade_machine::Restore;
use palisade_shard::first_state;
use palisade_types::hash::hash128;
use palisade_types::{ClusterId, ClusterIdentity, Edge, Epoch, Mutants, ShardId, Term};
use palisade_wal::{BackupError, BackupHeader, BackupPart, BackupReader, BackupWriter, snapshot_of};

use crate::checksums::{length_at, seal, seal_blocks};
use crate::{name, state};

/// Bytes before the fields of the header, and before the body of a part.
const PREFIX: usize = 12;

/// Backups with and without a snapshot, blocks and settings.
pub(crate) fn files() -> Vec<Vec<u8>> {
    let file = |(commands, blocks): (usize, usize)| {
        let mut machine = state::after(ShardId(0), commands);
        let edge = Edge { index: machine.index(), term: Term(commands.min(1) as u64), ..Edge::default() };
        let blocks = &state::blocks(&machine)[..blocks];
        let chunks = if commands == 0 { vec![] } else { state::chunks(&mut machine) };
        let end = blocks.last().map_or(edge, |block| block.edge());
        let header = BackupHeader {
            cluster: ClusterId(7),
            name: name("test"),
            shards: 1,
            shard: ShardId(0),
            limits: state::LIMITS,
            end,
            committed: end.index,
            taken_ms: 1,
            snapshot: (commands > 0).then(|| snapshot_of(edge, chunks.iter().map(Vec::as_slice))),
            blocks: blocks.len() as u64,
        };
        let chunks = chunks.into_iter().map(BackupPart::Chunk);
        write(&header, &chunks.chain(blocks.iter().cloned().map(BackupPart::Block)).collect::<Vec<_>>())
    };
    [(0, 0), (0, 1), (0, 2), (2, 0), (16, 1)].map(file).into()
}

fn write(header: &BackupHeader, parts: &[BackupPart]) -> Vec<u8> {
    let (mut writer, mut file) = BackupWriter::begin(header);
    for part in parts {
        file.extend(match part {
            BackupPart::Chunk(chunk) => writer.chunk(chunk),
            BackupPart::Block(block) => writer.block(block),
        });
    }
    if header.blocks == 1 {
        file.extend(writer.origin(Some(ClusterIdentity(9)), Some("lease_reads = true\n")));
    }
    [file, writer.finish()].concat()
}

fn open<T>(mut file: &[u8], then: impl FnOnce(BackupReader<'_>) -> T) -> Result<T, BackupError> {
    let mut pull = |to: &mut [u8]| std::io::Read::read(&mut file, to).map_err(|error| error.to_string());
    BackupReader::begin(&mut pull).map(then)
}

fn read(file: &[u8]) -> Result<(BackupHeader, Vec<BackupPart>), BackupError> {
    open(file, |mut reader| {
        let parts = std::iter::from_fn(|| reader.next_part().transpose()).collect::<Result<_, _>>()?;
        Ok((reader.header().clone(), parts))
    })?
}

fn count_shards(mut stream: &[u8]) -> Result<usize, BackupError> {
    let mut pull = |to: &mut [u8]| std::io::Read::read(&mut stream, to).map_err(|error| error.to_string());
    let (mut next, mut count) = (Some(BackupReader::begin_stream(&mut pull)?), 0);
    while let Some(mut reader) = next {
        while reader.next_part()?.is_some() {}
        (next, count) = (reader.next_shard()?, count + 1);
    }
    Ok(count)
}

/// Seals the header, the parts and the whole, as far as their lengths lead.
fn seal_all(file: &mut [u8]) -> Option<()> {
    seal_blocks(file);
    let mut at = PREFIX + length_at(file, 8)? + 4;
    seal(file.get_mut(..at)?, at - 4);
    while !file[at..].starts_with(b"PEND") {
        let end = at + PREFIX + length_at(file, at + 4)?;
        seal(file.get_mut(at..end)?, 8);
        at = end;
    }
    let digest = hash128(file.get(..at + PREFIX)?);
    file.get_mut(at + PREFIX..at + PREFIX + 16)?.copy_from_slice(&digest.to_le_bytes());
    Some(())
}

/// A backup that is accepted can be written and read again, but not with a byte more or less. If it can be restored, a
/// node can start from the result.
pub(crate) fn restore(input: &[u8]) -> bool {
    let mut file = input.to_vec();
    seal_all(&mut file);
    let Ok((header, parts)) = read(&file) else { return false };
    assert_eq!(count_shards(&file), Ok(1));
    let has_successor = u64::from(header.shard.0) + 1 < u64::from(header.shards);
    assert_eq!(count_shards(&file.repeat(2)).ok(), has_successor.then_some(2));
    let again = write(&header, &parts);
    assert_eq!(read(&again).map(|(header, parts)| write(&header, &parts)), Ok(again));
    assert!(read(&file[..file.len() - 1]).is_err() && read(&[&file[..], &[0]].concat()).is_err());
    if let Ok(Ok(first)) = open(&file, |mut reader| first_state(&mut reader, Epoch(1 << 40), ClusterId(8))) {
        let mut restore = Restore::new(header.limits, ShardId(0), 1, Mutants::NONE);
        first.chunks.iter().for_each(|chunk| restore.push(chunk).expect("a chunk of a restore"));
        restore.finish().expect("the state of a restore").check();
    }
    true
}
