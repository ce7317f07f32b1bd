//! What the keepers of the history tell each other over the links between nodes (`net/PROTOCOL.md`, "Peers").

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::history::{HISTORY_ROWS_MAX, HistoryPage};
use palisade_types::{DecodeError, LogIndex, Reader, ShardId, Writer};
use palisade_wire::{
    VERSION_SHARED_HISTORY, history_page, history_query, put_history_page, put_history_query,
};

use super::catalog::Lack;
use super::file::{Piece, Span, omitted, stream};
use super::search::Question;
use crate::peer_codec::HISTORY;

const ASK: u8 = 1;
const PAGE: u8 = 2;
const LACKS: u8 = 3;
const PIECE: u8 = 4;
const NOTHING: u8 = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A search with its number. The sender has checked the caller's permission.
    Ask(u64, Question),
    Page(u64, HistoryPage),
    /// Asks for a piece of these stretches, unless it is older than `since_ms`.
    Lacks {
        since_ms: u64,
        lacks: Vec<Lack>,
    },
    Piece(Box<Piece>),
    /// The sender has no such piece in its files, which are written up to this revision.
    Nothing {
        upto: LogIndex,
    },
}

impl Message {
    /// If the body of a peer frame is such a message, returns the shard and the bytes for [`Message::decode`].
    #[inline]
    pub fn within(body: &[u8]) -> Option<(ShardId, &[u8])> {
        let (shard, rest) = body.split_first_chunk()?;
        Some((ShardId(u32::from_le_bytes(*shard)), rest.strip_prefix(&[HISTORY])?))
    }

    /// The body of a peer frame.
    pub fn encode(&self, shard: ShardId) -> Vec<u8> {
        let mut bytes = Vec::new();
        let w = &mut Writer(&mut bytes);
        w.u32(shard.0);
        w.u8(HISTORY);
        match self {
            Message::Ask(number, Question { query, end, end_ms }) => {
                w.u8(ASK);
                w.u64(*number);
                put_history_query(w, query);
                w.u64(end.0);
                w.u64(*end_ms);
            }
            Message::Page(number, page) => {
                w.u8(PAGE);
                w.u64(*number);
                put_history_page(w, VERSION_SHARED_HISTORY, page);
            }
            Message::Lacks { since_ms, lacks } => {
                w.u8(LACKS);
                w.u64(*since_ms);
                for lack in lacks {
                    w.u8(lack.stream.index() as u8);
                    w.u64(lack.after.0);
                    w.u64(lack.upto.0);
                }
            }
            Message::Piece(piece) => {
                w.u8(PIECE);
                piece.span.encode(w);
                w.u8(piece.stream.index() as u8);
                w.0.extend_from_slice(&piece.omitted.0);
                w.bytes(&piece.rows);
            }
            Message::Nothing { upto } => {
                w.u8(NOTHING);
                w.u64(upto.0);
            }
        }
        bytes
    }

    /// # Errors
    /// When the bytes are not a message.
    pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        let mut reader = Reader::new(bytes);
        let r = &mut reader;
        let message = match r.u8()? {
            ASK => {
                let (number, mut query) = (r.u64()?, history_query(r)?);
                query.rows = query.rows.min(HISTORY_ROWS_MAX);
                Message::Ask(number, Question { query, end: LogIndex(r.u64()?), end_ms: r.u64()? })
            }
            PAGE => Message::Page(r.u64()?, history_page(r)?),
            LACKS => {
                let (since_ms, mut lacks) = (r.u64()?, Vec::new());
                while r.remaining() > 0 {
                    lacks.push(Lack {
                        stream: stream(r)?,
                        after: LogIndex(r.u64()?),
                        upto: LogIndex(r.u64()?),
                    });
                }
                Message::Lacks { since_ms, lacks }
            }
            PIECE => Message::Piece(Box::new(Piece {
                span: Span::decode(r)?,
                stream: stream(r)?,
                omitted: omitted(r)?,
                rows: r.bytes("rows", usize::MAX)?.to_vec(),
            })),
            NOTHING => Message::Nothing { upto: LogIndex(r.u64()?) },
            other => return Err(DecodeError::Unknown { what: "history message", value: other.into() }),
        };
        reader.finish()?;
        Ok(message)
    }
}
