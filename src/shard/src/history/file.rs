//! The bytes of a file of the history: a header, and then chunks of rows. `docs/internals/history.md` has the format.

use alloc::vec::Vec;

use palisade_types::history::{TenureHead, TenureRef};
use palisade_types::{ClusterIdentity, DecodeError, LogIndex, Reader, ShardId, Writer};

const MAGIC: &[u8; 8] = b"PALHIST1";
/// The length of a [`Header`].
pub const HEADER_BYTES: usize = 68;

/// A stretch of the log, with its dates in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The stretch begins after this revision.
    pub after: LogIndex,
    /// Its last revision.
    pub upto: LogIndex,
    /// The date of its first block.
    pub after_ms: u64,
    /// The latest date of its blocks.
    pub upto_ms: u64,
    /// No grant that ended in it began before this date.
    pub earliest_ms: u64,
}

impl Span {
    /// Has no revision, and lies after this one.
    pub fn empty(after: LogIndex) -> Span {
        Span { after, upto: after, after_ms: 0, upto_ms: 0, earliest_ms: u64::MAX }
    }

    /// Whether it has no revision.
    pub fn is_empty(&self) -> bool {
        self.upto <= self.after
    }
}

/// What a file holds. It is written again after each chunk, and bytes beyond its length do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub cluster: ClusterIdentity,
    pub shard: ShardId,
    /// The file has every grant that ended in this stretch.
    pub span: Span,
    /// The bytes of all chunks.
    pub len: u32,
}

impl Header {
    /// Its [`HEADER_BYTES`] bytes.
    pub fn encode(&self) -> Vec<u8> {
        let (mut bytes, Span { after, upto, after_ms, upto_ms, earliest_ms }) = (MAGIC.to_vec(), self.span);
        let mut w = Writer(&mut bytes);
        w.u64(self.cluster.0);
        w.u32(self.shard.0);
        [after.0, upto.0, after_ms, upto_ms, earliest_ms].into_iter().for_each(|number| w.u64(number));
        w.u32(self.len);
        let checksum = crc32fast::hash(w.0);
        w.u32(checksum);
        bytes
    }

    /// The header with which a file begins, unless it is damaged or of another format.
    pub fn decode(file: &[u8]) -> Option<Header> {
        let (fields, checksum) = file.get(..HEADER_BYTES)?.split_last_chunk::<4>()?;
        let read = |r: &mut Reader<'_>| -> Result<Header, DecodeError> {
            let (cluster, shard) = (ClusterIdentity(r.u64()?), ShardId(r.u32()?));
            let (after, upto) = (LogIndex(r.u64()?), LogIndex(r.u64()?));
            let span = Span { after, upto, after_ms: r.u64()?, upto_ms: r.u64()?, earliest_ms: r.u64()? };
            Ok(Header { cluster, shard, span, len: r.u32()? })
        };
        let header = read(&mut Reader::new(fields.strip_prefix(MAGIC)?)).ok()?;
        (crc32fast::hash(fields) == u32::from_le_bytes(*checksum)).then_some(header)
    }

    /// Adds the rows of the stretch that follows. Returns the chunk to append, which is empty if there are no rows.
    pub fn extend(&mut self, next: Span, rows: &[u8]) -> Vec<u8> {
        let span = &mut self.span;
        (span.upto, span.upto_ms) = (next.upto, span.upto_ms.max(next.upto_ms));
        span.earliest_ms = span.earliest_ms.min(next.earliest_ms);
        if rows.is_empty() {
            return Vec::new();
        }
        let mut chunk = Vec::with_capacity(24 + rows.len());
        let mut w = Writer(&mut chunk);
        w.u64(span.upto.0);
        w.u64(span.upto_ms);
        w.bytes(rows);
        let checksum = crc32fast::hash(w.0);
        w.u32(checksum);
        self.len += chunk.len() as u32;
        chunk
    }

    /// Shows the rows of each chunk of this header's file, up to the first damaged chunk. Returns the header of the
    /// intact part, which is this header if nothing is damaged.
    pub fn read<'a>(&self, file: &'a [u8], mut show: impl FnMut(&'a [u8])) -> Header {
        let body = file.get(HEADER_BYTES..).unwrap_or_default();
        let body = &body[..body.len().min(self.len as usize)];
        let span = Span { upto: self.span.after, upto_ms: self.span.after_ms, ..self.span };
        let (mut intact, mut r) = (Header { span, len: 0, ..*self }, Reader::new(body));
        while let Some((upto, upto_ms, rows)) = chunk(&mut r)
            && intact.span.upto < upto
            && upto <= self.span.upto
        {
            (intact.span.upto, intact.span.upto_ms) = (upto, upto_ms);
            intact.len = (body.len() - r.remaining()) as u32;
            show(rows);
        }
        if intact.len == self.len { *self } else { intact }
    }
}

/// The last revision of the next chunk, its date and its rows, if the chunk is intact.
fn chunk<'a>(r: &mut Reader<'a>) -> Option<(LogIndex, u64, &'a [u8])> {
    let start = r.rest();
    let (upto, upto_ms, rows) = (r.u64().ok()?, r.u64().ok()?, r.bytes("rows", usize::MAX).ok()?);
    let checksum = crc32fast::hash(&start[..start.len() - r.remaining()]);
    (r.u32().ok()? == checksum).then_some((LogIndex(upto), upto_ms, rows))
}

/// Appends a tenure after its length.
pub fn put_row(rows: &mut Vec<u8>, tenure: &TenureRef<'_>) {
    let start = rows.len();
    rows.extend_from_slice(&[0; 2]);
    tenure.encode(&mut Writer(rows));
    // Six names of 512 bytes fit.
    let len = (rows.len() - start - 2) as u16;
    rows[start..start + 2].copy_from_slice(&len.to_le_bytes());
}

/// Each encoded tenure among the rows, with its first fields.
pub fn tenures(rows: &[u8]) -> impl Iterator<Item = (TenureHead<'_>, &[u8])> {
    let mut r = Reader::new(rows);
    core::iter::from_fn(move || {
        let tenure = r.u16().and_then(|len| r.take(len.into())).ok()?;
        Some((TenureHead::decode(&mut Reader::new(tenure)).ok()?, tenure))
    })
}

/// The rows of the grants that ended after a revision.
pub fn rows_after(rows: &[u8], revision: LogIndex) -> &[u8] {
    let known = tenures(rows).take_while(|(head, _)| head.position.revision <= revision);
    &rows[known.map(|(_, tenure)| 2 + tenure.len()).sum::<usize>()..]
}
