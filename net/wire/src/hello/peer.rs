//! The hello between two nodes.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::layout::{Field, take_text};
use palisade_types::{
    Acquaintance, ClusterId, ClusterIdentity, ClusterVersion, DecodeError, Holding, Incarnation, LogIndex,
    NodeId, Reader, RequestId, Revision, STARTS_MAX, ShardId, Start, StartNonce, Starts, Term, Writer,
};

use super::{MAGIC, body, magic, put_shard, shard};
use crate::frame::{Frame, begin};
use crate::parts::take;
use crate::{ADDRESS_BYTES_MAX, Kind, LISTED_NODES_MAX, MessageError};

/// A peer's first frame, and the answer to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerHello {
    /// The oldest protocol version it speaks.
    pub version_min: u16,
    /// The newest.
    pub version_max: u16,
    pub cluster: ClusterId,
    /// How many shards its cluster has.
    pub shards: u32,
    /// Which of them it speaks for.
    pub shard: ShardId,
    pub node: NodeId,
    /// The incarnation of its directory.
    pub incarnation: Incarnation,
    /// Its starts.
    pub starts: Starts,
    /// The incarnation it knows of the node it talks to, if it has met it.
    pub expects: Option<Incarnation>,
    /// The latest start that it has let in of each member, that of the node it talks to among them; at most
    /// [`LISTED_NODES_MAX`].
    pub known: Vec<Acquaintance>,
    /// What its directory held when it was started.
    pub holds: Holding,
    /// The highest version of the cluster that it supports.
    pub supports: ClusterVersion,
}

/// The fields of a [`PeerHello`] that the I/O driver fills in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerExtras {
    /// The receiver's rejoin token.
    pub token: Option<u128>,
    /// The sender only asks whether it would be admitted, so the receiver records nothing.
    pub is_probe: bool,
    /// The sender was restored, and its cluster has not taken its first leap yet.
    pub is_unborn: bool,
    /// The ID of the sender's cluster, once that is formed.
    pub identity: Option<ClusterIdentity>,
    /// The birth of the sender's cluster, if that cluster has had a leader in the last few seconds.
    pub serving: Option<Revision>,
    /// The sender's own address in its list of members.
    pub address: String,
}

fn nonces(r: &mut Reader<'_>) -> Result<Vec<StartNonce>, DecodeError> {
    let count = usize::from(r.u16()?);
    if count > STARTS_MAX {
        return Err(DecodeError::TooLong { what: "the list of starts", max: STARTS_MAX });
    }
    (0..count).map(|_| Ok(StartNonce(r.u128()?))).collect()
}

fn known(r: &mut Reader<'_>) -> Result<Vec<Acquaintance>, DecodeError> {
    let count = usize::from(r.u16()?);
    if count > LISTED_NODES_MAX {
        return Err(DecodeError::TooLong { what: "the list of known starts", max: LISTED_NODES_MAX });
    }
    let one = |r: &mut Reader<'_>| {
        let node = NodeId(r.u32()?);
        Ok(Acquaintance { node, start: Start { number: r.u64()?, nonce: StartNonce(r.u128()?) } })
    };
    (0..count).map(|_| one(r)).collect()
}

impl PeerHello {
    /// Appends the message as one frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_with(&PeerExtras::default(), out);
    }

    /// Appends the message as one frame, with its extras.
    pub fn encode_with(&self, extras: &PeerExtras, out: &mut Vec<u8>) {
        let open = begin(out, Kind::PeerHello, RequestId(0));
        let mut w = Writer(out);
        w.u32(MAGIC);
        w.u16(self.version_min);
        w.u16(self.version_max);
        w.u128(self.cluster.0);
        w.u32(self.shards);
        w.u32(self.node.0);
        w.u128(self.incarnation.0);
        w.u64(self.starts.number);
        self.expects.put(&mut w);
        w.u16(self.starts.nonces.len() as u16);
        self.starts.nonces.iter().for_each(|nonce| w.u128(nonce.0));
        w.u16(self.known.len() as u16);
        for known in &self.known {
            w.u32(known.node.0);
            w.u64(known.start.number);
            w.u128(known.start.nonce.0);
        }
        w.u64(self.holds.term.0);
        w.u64(self.holds.last.0);
        w.u16(self.supports.0);
        put_shard(&mut w, self.shard, self.shards);
        w.bool(extras.token.is_some());
        extras.token.into_iter().for_each(|token| w.u128(token));
        w.bool(extras.is_probe);
        w.bool(extras.is_unborn);
        extras.identity.put(&mut w);
        extras.serving.put(&mut w);
        w.name(&extras.address[..extras.address.floor_char_boundary(ADDRESS_BYTES_MAX)]);
        open.finish(out);
    }

    /// Reads the message.
    ///
    /// # Errors
    /// When the frame is another message, or malformed.
    pub fn decode(frame: &Frame<'_>) -> Result<PeerHello, MessageError> {
        PeerHello::decode_with_extras(frame).map(|(hello, _)| hello)
    }

    /// Reads the message, and its extras.
    ///
    /// # Errors
    /// As [`PeerHello::decode`].
    pub fn decode_with_extras(frame: &Frame<'_>) -> Result<(PeerHello, PeerExtras), MessageError> {
        let mut r = body(frame, Kind::PeerHello)?;
        let mut read = || {
            magic(&mut r)?;
            let mut hello = PeerHello {
                version_min: r.u16()?,
                version_max: r.u16()?,
                cluster: ClusterId(r.u128()?),
                shards: r.u32()?,
                shard: ShardId(0),
                node: NodeId(r.u32()?),
                incarnation: Incarnation(r.u128()?),
                starts: Starts { number: r.u64()?, nonces: Vec::new() },
                expects: take(&mut r)?,
                known: Vec::new(),
                holds: Holding::default(),
                supports: ClusterVersion::FIRST,
            };
            (hello.starts.nonces, hello.known) = (nonces(&mut r)?, known(&mut r)?);
            hello.holds = Holding { term: Term(r.u64()?), last: LogIndex(r.u64()?) };
            (hello.supports, hello.shard) = (ClusterVersion(r.u16()?), shard(&mut r, hello.shards)?);
            let extras = PeerExtras {
                token: r.bool("rejoin token")?.then(|| r.u128()).transpose()?,
                is_probe: r.bool("probe")?,
                is_unborn: r.bool("unborn")?,
                identity: take(&mut r)?,
                serving: take(&mut r)?,
                address: take_text(&mut r, "address", ADDRESS_BYTES_MAX)?,
            };
            // A later version may add fields: they are behind what this one knows.
            Ok((hello, extras))
        };
        read().map_err(|error| MessageError::Body { kind: frame.kind, error })
    }
}
