//! What the keepers of the history tell each other over the links between nodes (`net/PROTOCOL.md`, "Peers").

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::layout::{Custom, Field};
use palisade_types::{DecodeError, Reader, Revision, ShardId, Writer, layout};

use super::catalog::Lack;
use super::file::{Piece, STREAM};
use crate::peer_codec::HISTORY;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Asks for a piece of these stretches, unless it is older than `since_ms`.
    Lacks {
        since_ms: u64,
        lacks: Vec<Lack>,
    },
    Piece(Box<Piece>),
    /// The sender has no such piece in its files, which are written up to this revision.
    Nothing {
        upto: Revision,
    },
}

layout! {
    enum Message: u8, "history message" {
        3 => Lacks { since_ms, lacks as LACKS },
        4 => Piece(piece),
        5 => Nothing { upto },
    }
    struct Lack { stream as STREAM, after, upto }
}

/// The list has no count, and ends with the message.
const LACKS: Custom<Vec<Lack>> = Custom(
    |w, lacks| lacks.iter().for_each(|lack| lack.put(w)),
    |r| core::iter::from_fn(|| (r.remaining() > 0).then(|| Lack::take(r, "lack"))).collect(),
);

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
        self.put(w);
        bytes
    }

    /// # Errors
    /// When the bytes are not a message.
    pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        let mut reader = Reader::new(bytes);
        let message = Message::take(&mut reader, "history message")?;
        reader.finish()?;
        Ok(message)
    }
}
