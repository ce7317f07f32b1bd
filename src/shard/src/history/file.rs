//! The bytes of a file of the history: a header, and then chunks of rows. `docs/internals/history.md` has the format.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::history::{TenureHead, TenureRef};
use palisade_types::layout::{Blob, Custom, Field, Layout};
use palisade_types::{ClusterIdentity, DecodeError, Reader, Revision, ShardId, Writer, layout};

use super::source::Omitted;
use super::stream::Stream;

const MAGIC: &[u8; 8] = b"PALHIST2";
/// The length of a [`Header`].
pub const HEADER_BYTES: usize = FIRST_HEADER_BYTES + 1 + Omitted::BYTES;
const SUFFIX: &str = ".rows";
/// The first format has only [`Stream::ALL`]. Its release would delete files that it cannot read if they had its suffix.
const FIRST_MAGIC: &[u8; 8] = b"PALHIST1";
const FIRST_HEADER_BYTES: usize = 68;
const FIRST_SUFFIX: &str = ".grants";
/// How the names of history files end.
pub const SUFFIXES: [&str; 2] = [FIRST_SUFFIX, SUFFIX];

/// Returns the bytes of a file, or as many as can be read. Returns `None` if the file has been deleted.
pub type Load<'a> = &'a mut dyn FnMut(&Header) -> Option<Vec<u8>>;

/// A stretch of the log, with its dates in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The stretch begins after this revision.
    pub after: Revision,
    /// Its last revision.
    pub upto: Revision,
    /// The date of its first block.
    pub after_ms: u64,
    /// The latest date of its blocks.
    pub upto_ms: u64,
    /// No grant that ended in it began before this date.
    pub earliest_ms: u64,
}

impl Span {
    /// Has no revision, and lies after this one.
    pub fn empty(after: Revision) -> Span {
        Span { after, upto: after, after_ms: 0, upto_ms: 0, earliest_ms: u64::MAX }
    }

    /// Whether it has no revision.
    pub fn is_empty(&self) -> bool {
        self.upto <= self.after
    }

    pub(super) fn contains(&self, revision: Revision) -> bool {
        self.after < revision && revision <= self.upto
    }
}

layout! {
    struct Span { after, upto, after_ms, upto_ms, earliest_ms }
    struct Piece { span, stream as STREAM, omitted as OMITTED, rows as Blob("rows", usize::MAX) }
}

pub(super) const STREAM: Custom<Stream> = Custom(|w, stream| w.u8(stream.index() as u8), stream);
const OMITTED: Custom<Omitted> = Custom(|w, omitted| w.0.extend_from_slice(&omitted.0), omitted);

fn stream(r: &mut Reader<'_>) -> Result<Stream, DecodeError> {
    let number = r.u8()?;
    Stream::numbered(number).ok_or(DecodeError::Unknown { what: "history stream", value: number.into() })
}

fn omitted(r: &mut Reader<'_>) -> Result<Omitted, DecodeError> {
    r.take(Omitted::BYTES)?.try_into().map(Omitted).map_err(|_| DecodeError::Short)
}

/// The rows of a stream for a stretch of the log, on their way into a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub stream: Stream,
    pub span: Span,
    pub omitted: Omitted,
    pub rows: Vec<u8>,
}

impl Piece {
    /// A piece that omits nothing.
    pub fn new(stream: Stream, span: Span, rows: Vec<u8>) -> Piece {
        Piece { stream, span, omitted: Omitted::NONE, rows }
    }
}

/// What a file holds. It is written again after each chunk, and bytes beyond its length do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub cluster: ClusterIdentity,
    pub shard: ShardId,
    /// The file has every grant of the stream's kinds that ended in this stretch, unless the key is among the `omitted`.
    pub span: Span,
    /// The bytes of all chunks.
    pub len: u32,
    pub stream: Stream,
    pub omitted: Omitted,
    /// Such a file is read, but never extended.
    pub is_first_format: bool,
}

impl Header {
    /// The header of a file that is about to be extended by its first piece.
    pub fn new(cluster: ClusterIdentity, shard: ShardId, first: &Piece) -> Header {
        let Piece { stream, span, omitted, .. } = *first;
        Header { cluster, shard, span, len: 0, stream, omitted, is_first_format: false }
    }

    pub fn name(&self) -> String {
        match self.is_first_format {
            true => format!("{:020}{FIRST_SUFFIX}", self.span.after.0),
            false => format!("{}-{:020}{SUFFIX}", self.stream.name(), self.span.after.0),
        }
    }

    /// The bytes of the whole file.
    pub fn size(&self) -> u64 {
        self.own_len() as u64 + u64::from(self.len)
    }

    fn own_len(&self) -> usize {
        if self.is_first_format { FIRST_HEADER_BYTES } else { HEADER_BYTES }
    }

    /// Its bytes: [`HEADER_BYTES`], or fewer in the first format.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = if self.is_first_format { FIRST_MAGIC } else { MAGIC }.to_vec();
        let mut w = Writer(&mut bytes);
        w.u64(self.cluster.0);
        w.u32(self.shard.0);
        self.span.put(&mut w);
        w.u32(self.len);
        if !self.is_first_format {
            STREAM.put(&mut w, &self.stream);
            OMITTED.put(&mut w, &self.omitted);
        }
        let checksum = crc32fast::hash(w.0);
        w.u32(checksum);
        bytes
    }

    /// The header with which a file begins, unless it is damaged or of an unknown format.
    pub fn decode(file: &[u8]) -> Option<Header> {
        let is_first_format = file.starts_with(FIRST_MAGIC);
        let read = |r: &mut Reader<'_>| -> Result<(Header, u32), DecodeError> {
            let (cluster, shard) = (ClusterIdentity(r.u64()?), ShardId(r.u32()?));
            let (span, len) = (Span::take(r, "span")?, r.u32()?);
            let (stream, omitted) =
                if is_first_format { (Stream::ALL, Omitted::NONE) } else { (stream(r)?, omitted(r)?) };
            Ok((Header { cluster, shard, span, len, stream, omitted, is_first_format }, r.u32()?))
        };
        let fields = file.strip_prefix(MAGIC).or(file.strip_prefix(FIRST_MAGIC))?;
        let (header, checksum) = read(&mut Reader::new(fields)).ok()?;
        (crc32fast::hash(&file[..header.own_len() - 4]) == checksum).then_some(header)
    }

    /// The intact stretch of this header's file, and the rows of that stretch.
    pub fn rows(&self, file: &[u8]) -> (Span, Vec<u8>) {
        let mut all = Vec::with_capacity(file.len());
        (self.read(file, |rows| all.extend_from_slice(rows)).span, all)
    }

    /// Adds the piece that follows. Returns the chunk to append, which is empty if there are no rows.
    pub fn extend(&mut self, Piece { span: next, omitted, rows, .. }: &Piece) -> Vec<u8> {
        self.omitted.add_all(omitted);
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
        let body = file.get(self.own_len()..).unwrap_or_default();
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
fn chunk<'a>(r: &mut Reader<'a>) -> Option<(Revision, u64, &'a [u8])> {
    let start = r.rest();
    let (upto, upto_ms, rows) = (r.u64().ok()?, r.u64().ok()?, r.bytes("rows", usize::MAX).ok()?);
    let checksum = crc32fast::hash(&start[..start.len() - r.remaining()]);
    (r.u32().ok()? == checksum).then_some((Revision(upto), upto_ms, rows))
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

/// Appends a tenure that [`tenures`] has found.
pub(super) fn put_encoded(rows: &mut Vec<u8>, tenure: &[u8]) {
    rows.extend_from_slice(&(tenure.len() as u16).to_le_bytes());
    rows.extend_from_slice(tenure);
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
pub fn rows_after(rows: &[u8], revision: Revision) -> &[u8] {
    let known = tenures(rows).take_while(|(head, _)| head.position.revision <= revision);
    &rows[known.map(|(_, tenure)| 2 + tenure.len()).sum::<usize>()..]
}
