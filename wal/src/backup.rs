//! The file of a backup: one shard's state and log up to an index, apart from any node. `BACKUP.md`
//! beside this crate gives every byte.
//!
//! A header, the chunks of a snapshot if there is one, the blocks behind it, perhaps settings, and a trailer with a digest
//! of all before it. It is written and read piece by piece, and what was read counts only once the end was
//! reached: every byte is covered, and so is the length.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use palisade_types::block::{BODY_BYTES_MAX, HEADER_BYTES};
use palisade_types::hash::Xxh3;
use palisade_types::limits::SETTINGS_BYTES_MAX;
use palisade_types::snapshot::{Edge, SNAPSHOT_CHUNK_MAX, SnapshotId};
use palisade_types::{
    BackupPlan, Block, ClusterId, ClusterIdentity, ClusterLimits, DecodeError, LogIndex, Name, Reader,
    ShardId, Writer, explain,
};

use crate::archive::Sum;

const MAGIC: u32 = u32::from_le_bytes(*b"PBAK");
/// What this version writes, and the only one it reads.
pub const BACKUP_FORMAT: u16 = 1;
/// magic 4, format 2, 0 u16, length of the header 4.
const PREFIX: usize = 12;
/// No header is longer: names and limits are bounded.
const HEADER_MAX: usize = 4096;
/// kind u32, length u32, crc32 u32.
const PART: usize = 12;
const CHUNK: u32 = u32::from_le_bytes(*b"CHNK");
const BLOCK: u32 = u32::from_le_bytes(*b"BLCK");
const SETTINGS: u32 = u32::from_le_bytes(*b"SETS");
const END: u32 = u32::from_le_bytes(*b"PEND");
/// Begins the first line of the settings, if they record the cluster ID. Earlier releases take that line for a comment.
const IDENTITY: &str = "# cluster ID: ";
/// The bytes of the trailer behind its kind and length: digest u128.
const TRAILER: usize = 16;

/// What a backup is of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupHeader {
    /// The cluster it was taken from.
    pub cluster: ClusterId,
    pub name: Name,
    /// How many shards it has.
    pub shards: u32,
    /// The shard whose state this is.
    pub shard: ShardId,
    /// The limits under which the state was made.
    pub limits: ClusterLimits,
    /// The end: the backup has everything up to this index.
    pub end: Edge,
    /// Up to here it is known to have been committed when it was taken. What is behind it may or may not
    /// have been.
    pub committed: LogIndex,
    /// When it was taken, in milliseconds since 1970 by the clock of that host. For information only.
    pub taken_ms: u64,
    /// The snapshot in it.
    pub snapshot: Option<SnapshotId>,
    /// How many blocks come behind it.
    pub blocks: u64,
}

impl BackupHeader {
    /// That of a backup which is made as a running cluster has planned it: all of it is committed.
    pub fn of_plan(plan: &BackupPlan, taken_ms: u64) -> BackupHeader {
        BackupHeader {
            cluster: plan.cluster,
            name: plan.name.clone(),
            shards: plan.shards,
            shard: plan.shard,
            limits: plan.limits,
            end: plan.end,
            committed: plan.end.index,
            taken_ms,
            snapshot: plan.snapshot,
            blocks: plan.blocks,
        }
    }
}

/// Why bytes are no backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// A newer version wrote it.
    Newer(u16),
    /// It is none, or damaged.
    Damaged {
        /// Where that shows.
        offset: u64,
        /// What was found.
        what: String,
    },
    /// It could not be read.
    Unreadable(String),
}

explain!(BackupError {
    Self::Newer(format) => format!("the backup has format {format}, but this build reads only format 1")
        .hint("use the Palisade version that wrote the backup"),
    Self::Damaged { offset, what } => format!("the backup is damaged at byte {offset}: {what}"),
    Self::Unreadable(text) => format!("cannot read the backup: {text}"),
});

/// A part of a backup, in the order of the file.
#[derive(Clone, Debug)]
pub enum BackupPart {
    /// The next chunk of the snapshot.
    Chunk(Vec<u8>),
    /// The next block.
    Block(Block),
}

/// Encodes a backup: what each call returns is the next bytes of the file.
pub struct BackupWriter(Xxh3);

impl BackupWriter {
    /// Begins a backup with its header.
    pub fn begin(header: &BackupHeader) -> (BackupWriter, Vec<u8>) {
        let mut fields = Vec::new();
        let mut w = Writer(&mut fields);
        w.u128(header.cluster.0);
        w.name(&header.name);
        w.u32(header.shards);
        w.u32(header.shard.0);
        header.end.encode(&mut w);
        w.u64(header.committed.0);
        w.u64(header.taken_ms);
        w.bool(header.snapshot.is_some());
        if let Some(id) = &header.snapshot {
            id.encode(&mut w);
        }
        w.u64(header.blocks);
        header.limits.encode(&mut fields);
        let mut bytes = Vec::with_capacity(PREFIX + fields.len() + 4);
        let mut w = Writer(&mut bytes);
        w.u32(MAGIC);
        w.u16(BACKUP_FORMAT);
        w.u16(0);
        w.u32(fields.len() as u32);
        bytes.extend_from_slice(&fields);
        let crc = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        let mut writer = BackupWriter(Xxh3::default());
        writer.0.update(&bytes);
        (writer, bytes)
    }

    /// The next chunk of the snapshot.
    pub fn chunk(&mut self, chunk: &[u8]) -> Vec<u8> {
        self.part(CHUNK, chunk)
    }

    /// The next block.
    pub fn block(&mut self, block: &Block) -> Vec<u8> {
        self.part(BLOCK, block.bytes())
    }

    /// The configuration of a node, after the last block. One that is too long is left out. Builds before version 7 of the
    /// cluster refuse a backup that has one.
    pub fn settings(&mut self, text: &str) -> Vec<u8> {
        if text.len() > SETTINGS_BYTES_MAX { Vec::new() } else { self.part(SETTINGS, text.as_bytes()) }
    }

    /// Like [`BackupWriter::settings`], and also records the cluster ID. Call only one of the two.
    pub fn origin(&mut self, identity: Option<ClusterIdentity>, settings: Option<&str>) -> Vec<u8> {
        let line = identity.map(|identity| format!("{IDENTITY}{identity}"));
        let both = line.as_ref().zip(settings).map(|(line, settings)| format!("{line}\n{settings}"));
        let choices = [both.as_deref(), settings, line.as_deref()];
        let text = choices.into_iter().flatten().find(|text| text.len() <= SETTINGS_BYTES_MAX);
        text.map(|text| self.settings(text)).unwrap_or_default()
    }

    /// The end.
    pub fn finish(mut self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(PART + TRAILER);
        let mut w = Writer(&mut bytes);
        w.u32(END);
        w.u32(TRAILER as u32);
        w.u32(0);
        self.0.update(&bytes);
        bytes.extend_from_slice(&self.0.digest128().to_le_bytes());
        bytes
    }

    fn part(&mut self, kind: u32, body: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(PART + body.len());
        let mut w = Writer(&mut bytes);
        w.u32(kind);
        w.u32(body.len() as u32);
        let mut crc = crc32fast::Hasher::new();
        crc.update(&bytes);
        crc.update(body);
        bytes.extend_from_slice(&crc.finalize().to_le_bytes());
        bytes.extend_from_slice(body);
        self.0.update(&bytes);
        bytes
    }
}

/// Fills a buffer from where the last call ended; fewer bytes than asked for at the end alone.
pub type Pull<'a> = &'a mut dyn FnMut(&mut [u8]) -> Result<usize, String>;

/// Reads a backup.
pub struct BackupReader<'a> {
    pull: Pull<'a>,
    offset: u64,
    digest: Xxh3,
    header: BackupHeader,
    chunks: Sum,
    blocks: u64,
    /// Where what was read so far ends.
    edge: Edge,
    /// The text of the part `SETS`.
    settings: Option<String>,
    /// Whether the backups of the later shards follow this one.
    is_in_stream: bool,
}

impl<'a> BackupReader<'a> {
    /// Reads the header.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn begin(pull: Pull<'a>) -> Result<BackupReader<'a>, BackupError> {
        BackupReader::begin_at(pull, 0, &[], false)
    }

    /// Reads the first header of a stream, which has the backups of all shards one after another.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn begin_stream(pull: Pull<'a>) -> Result<BackupReader<'a>, BackupError> {
        BackupReader::begin_at(pull, 0, &[], true)
    }

    /// After the end of one shard's backup, reads the next header. Returns `None` if the input ends here.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn next_shard(self) -> Result<Option<BackupReader<'a>>, BackupError> {
        let mut first = [0];
        if !self.has_successor() || (self.pull)(&mut first).map_err(BackupError::Unreadable)? == 0 {
            return Ok(None);
        }
        BackupReader::begin_at(self.pull, self.offset + (PART + TRAILER) as u64, &first, true).map(Some)
    }

    fn has_successor(&self) -> bool {
        self.is_in_stream && self.header.shard.0.saturating_add(1) < self.header.shards
    }

    /// `begun` has the bytes at `start` that were already read.
    fn begin_at(
        pull: Pull<'a>,
        start: u64,
        begun: &[u8],
        is_in_stream: bool,
    ) -> Result<BackupReader<'a>, BackupError> {
        let mut bytes = begun.to_vec();
        bytes.resize(PREFIX, 0);
        fill(pull, start + begun.len() as u64, &mut bytes[begun.len()..])?;
        let word = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        let damaged = |what: &str| damaged(start, what);
        if word(0) != MAGIC {
            return Err(damaged("the file is not a Palisade backup"));
        }
        let (format, len) = (word(4) as u16, word(8) as usize);
        if len > HEADER_MAX {
            return Err(damaged("the header is too long"));
        }
        bytes.resize(PREFIX + len + 4, 0);
        fill(pull, start + PREFIX as u64, &mut bytes[PREFIX..])?;
        let (body, crc) = bytes.split_at(PREFIX + len);
        if crc32fast::hash(body).to_le_bytes() != *crc {
            return Err(damaged("the header's checksum does not match"));
        }
        // Only now: a format that is newer by damage is damage.
        if format != BACKUP_FORMAT {
            return Err(BackupError::Newer(format));
        }
        let header = decode(&body[PREFIX..]).map_err(|e| damaged(&format!("invalid header ({e})")))?;
        let mut digest = Xxh3::default();
        digest.update(&bytes);
        let edge = header.snapshot.map_or(Edge::default(), |id| id.edge());
        let offset = start + bytes.len() as u64;
        Ok(BackupReader {
            pull,
            offset,
            digest,
            header,
            chunks: Sum::default(),
            blocks: 0,
            edge,
            settings: None,
            is_in_stream,
        })
    }

    /// What the backup is of.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// The configuration of a node of the cluster, as TOML, if the backup has one. It is known at the end.
    pub fn settings(&self) -> Option<&str> {
        self.origin().1
    }

    /// The cluster ID, if the backup records it. It is known at the end.
    pub fn identity(&self) -> Option<ClusterIdentity> {
        self.origin().0
    }

    fn origin(&self) -> (Option<ClusterIdentity>, Option<&str>) {
        let Some(text) = self.settings.as_deref() else { return (None, None) };
        let (line, rest) = text.split_once('\n').map_or((text, None), |(line, rest)| (line, Some(rest)));
        match line.strip_prefix(IDENTITY).and_then(|digits| digits.parse().ok()) {
            Some(identity) => (Some(identity), rest),
            None => (None, Some(text)),
        }
    }

    /// The next part; `None` at the end, where everything has been checked. Build on nothing before.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn next_part(&mut self) -> Result<Option<BackupPart>, BackupError> {
        let at = self.offset;
        let mut head = [0; PART];
        fill(self.pull, at, &mut head)?;
        let word = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let (kind, len, crc) = (word(0), word(4) as usize, word(8));
        let max = match kind {
            END => return self.end(&head).map(|()| None),
            _ if self.settings.is_some() => return Err(damaged(at, "unexpected record after the settings")),
            CHUNK => SNAPSHOT_CHUNK_MAX,
            BLOCK => HEADER_BYTES + BODY_BYTES_MAX,
            SETTINGS => SETTINGS_BYTES_MAX,
            _ => return Err(damaged(at, "unknown record type")),
        };
        if len > max {
            return Err(damaged(at, "a record is too long"));
        }
        let mut body = vec![0; len];
        fill(self.pull, at + PART as u64, &mut body)?;
        let mut sum = crc32fast::Hasher::new();
        sum.update(&head[..PART - 4]);
        sum.update(&body);
        if sum.finalize() != crc {
            return Err(damaged(at, "a record's checksum does not match"));
        }
        self.digest.update(&head);
        self.digest.update(&body);
        self.offset += (PART + len) as u64;
        match kind {
            CHUNK => self.take_chunk(at, body),
            SETTINGS => {
                self.settings = Some(
                    String::from_utf8(body).map_err(|_| damaged(at, "the settings are not valid UTF-8"))?,
                );
                return self.next_part();
            }
            _ => self.take_block(at, body),
        }
        .map(Some)
    }

    fn take_chunk(&mut self, at: u64, chunk: Vec<u8>) -> Result<BackupPart, BackupError> {
        let wanted = self.header.snapshot.map_or(0, |id| id.chunks);
        if self.blocks > 0 || self.chunks.chunks >= wanted {
            return Err(damaged(at, "unexpected snapshot chunk"));
        }
        self.chunks.add(&chunk);
        if self.chunks.chunks == wanted {
            self.check_snapshot(at)?;
        }
        Ok(BackupPart::Chunk(chunk))
    }

    fn check_snapshot(&self, at: u64) -> Result<(), BackupError> {
        match self.header.snapshot {
            Some(id) if self.chunks.id(id.edge()) != id => {
                Err(damaged(at, "the snapshot's chunks do not match the header"))
            }
            _ => Ok(()),
        }
    }

    fn take_block(&mut self, at: u64, body: Vec<u8>) -> Result<BackupPart, BackupError> {
        self.check_snapshot(at)?;
        let block =
            Block::decode(Bytes::from(body)).map_err(|e| damaged(at, &format!("invalid block ({e})")))?;
        let follows = block.first() == self.edge.index.next()
            && block.prev_chain() == self.edge.chain
            && block.term() >= self.edge.term
            && block.shard() == self.header.shard;
        if !follows || self.blocks == self.header.blocks {
            return Err(damaged(
                at,
                &format!("the block at index {} does not follow index {}", block.first(), self.edge.index),
            ));
        }
        self.blocks += 1;
        self.edge = block.edge();
        Ok(BackupPart::Block(block))
    }

    fn end(&mut self, head: &[u8; PART]) -> Result<(), BackupError> {
        let at = self.offset;
        if head[4..] != [TRAILER as u8, 0, 0, 0, 0, 0, 0, 0] {
            return Err(damaged(at, "invalid trailer"));
        }
        self.digest.update(head);
        let mut digest = [0; TRAILER];
        fill(self.pull, at + PART as u64, &mut digest)?;
        if u128::from_le_bytes(digest) != self.digest.digest128() {
            return Err(damaged(at, "the digest of the whole file does not match"));
        }
        self.check_snapshot(at)?;
        if self.blocks != self.header.blocks || self.edge != self.header.end {
            return Err(damaged(at, "the log entries do not end at the index given in the header"));
        }
        if !self.has_successor() && (self.pull)(&mut [0]).map_err(BackupError::Unreadable)? > 0 {
            return Err(damaged(at + (PART + TRAILER) as u64, "unexpected data after the trailer"));
        }
        Ok(())
    }

    /// A digest of what was read so far: of two backups that were read to their end it is equal only if
    /// they are.
    pub fn digest(&self) -> u128 {
        self.digest.digest128()
    }
}

fn damaged(offset: u64, what: &str) -> BackupError {
    BackupError::Damaged { offset, what: what.to_string() }
}

fn fill(
    pull: &mut dyn FnMut(&mut [u8]) -> Result<usize, String>,
    at: u64,
    to: &mut [u8],
) -> Result<(), BackupError> {
    match pull(to).map_err(BackupError::Unreadable)? {
        read if read == to.len() => Ok(()),
        read => Err(damaged(at + read as u64, "the file is truncated")),
    }
}

fn decode(fields: &[u8]) -> Result<BackupHeader, DecodeError> {
    let mut r = Reader::new(fields);
    let (cluster, name) = (ClusterId(r.u128()?), r.name()?);
    let (shards, shard) = (r.u32()?, ShardId(r.u32()?));
    let end = Edge::decode(&mut r)?;
    let (committed, taken_ms) = (LogIndex(r.u64()?), r.u64()?);
    let snapshot = if r.bool("a snapshot")? { Some(SnapshotId::decode(&mut r)?) } else { None };
    let blocks = r.u64()?;
    let limits = ClusterLimits::decode(&mut r)?;
    r.finish()?;
    Ok(BackupHeader { cluster, name, shards, shard, limits, end, committed, taken_ms, snapshot, blocks })
}
