//! How a connection begins: who is there, and whether they can talk. These frames keep their layout
//! in every version of the protocol, so that two versions can tell each other apart.

mod peer;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::layout::{Field, put_text, take_text};
use palisade_types::{
    ClusterId, ClusterIdentity, DecodeError, Diagnostic, Explain, LogIndex, NodeId, Reader, RequestId,
    SHARDS_MAX, ShardId, Term, Writer, layout,
};

pub use self::peer::{PeerExtras, PeerHello};
use crate::frame::{Frame, begin};
use crate::parts::take;
use crate::{ADDRESS_BYTES_MAX, CREDENTIALS_BYTES_MAX, Kind, LISTED_NODES_MAX, MessageError};

/// The first field of every hello: the bytes `PLSD`.
pub const MAGIC: u32 = u32::from_le_bytes(*b"PLSD");
/// The protocol version this build speaks.
pub const VERSION: u16 = 13;
/// The oldest version this build speaks.
pub const VERSION_MIN: u16 = 13;
/// The newest version this build speaks.
pub const VERSION_MAX: u16 = VERSION;
/// The version in a follower's answer to [`Errand::Relay`], whatever the client speaks. It selects only the layout of that
/// hello, because the client then negotiates with the leader.
pub const VERSION_OF_RELAY: u16 = 8;

/// The newest version that both this build and the sender of a [`ClientHello`] or a [`PeerHello`] speak. It reads only the
/// fields that begin these hellos in every version.
///
/// # Errors
/// The refusal to send if there is no such version, or if the frame is not a hello.
pub fn negotiate(frame: &Frame<'_>) -> Result<u16, HelloRefused> {
    let (kind, sender) = match frame.kind {
        Kind::PeerHello => (Kind::PeerHello, "the connecting node"),
        _ => (Kind::ClientHello, "this client"),
    };
    let range = body(frame, kind).and_then(|mut r| {
        magic(&mut r).and_then(|()| take(&mut r)).map_err(|error| MessageError::Body { kind, error })
    });
    let (min, max): (u16, u16) = range
        .map_err(|error| HelloRefused { reason: RefusedReason::Malformed, text: error.to_string().into() })?;
    let text = match max.min(VERSION_MAX) {
        ..VERSION_MIN => {
            format!("{sender} is too old (protocol version {max}, but {VERSION_MIN} is required)")
                .hint("upgrade it to 0.2.0 or later")
        }
        version if version < min => format!(
            "{sender} is too new (it requires protocol version {min}, but only {VERSION_MAX} is supported)"
        )
        .hint("upgrade the nodes one release at a time, and before their clients"),
        version => return Ok(version),
    };
    Err(HelloRefused { reason: RefusedReason::Version, text })
}

/// A client's first frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientHello {
    /// The oldest protocol version it speaks.
    pub version_min: u16,
    /// The newest.
    pub version_max: u16,
    /// The cluster it means; `None` takes whichever answers.
    pub cluster: Option<ClusterId>,
    /// Proof of who it is; empty for none. At most [`CREDENTIALS_BYTES_MAX`] bytes.
    pub credentials: Vec<u8>,
}

/// What a client comes for, so that a node that cannot take everybody at once knows whom to take first. It
/// follows the [`ClientHello`], and is optional.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Errand {
    /// It has nothing to lose: it reads, watches, or is about to open its first session.
    Visit,
    /// It has sessions, and wants to renew them.
    Keep {
        /// The first of them runs out in so many milliseconds.
        within_ms: u32,
    },
    /// An operator looks after the cluster.
    Operate,
    /// It is served elsewhere, and wants a standby here.
    StandBy,
    /// It does not reach this leader, and asks a follower to relay the rest of the connection there.
    Relay { leader: NodeId },
}

/// A node and where it listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    /// `host:port`, for clients and peers.
    pub address: String,
}

/// The end of a node's log. Positions are ordered as Raft orders logs, so the position of an entry that was rolled back
/// is lower than any position of the next leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    pub term: Term,
    pub index: LogIndex,
}

layout! {
    struct LogPosition { term, index }
}

/// The answer to [`ClientHello`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerHello {
    /// The protocol version of everything that follows.
    pub version: u16,
    /// Who answers.
    pub node: NodeId,
    /// Which cluster this is.
    pub cluster: ClusterId,
    /// How many shards the cluster has.
    pub shards: u32,
    /// Which of them answers.
    pub shard: ShardId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// All nodes; at most [`LISTED_NODES_MAX`].
    pub members: Vec<Member>,
    /// The position at which those are the members. `None` if the node's log does not have them yet, and in a
    /// relay's hello.
    pub members_at: Option<LogPosition>,
    /// The longest frame this server takes, header included, in bytes.
    pub frame_bytes_max: u32,
    /// The most unanswered requests a connection may have; beyond them the server stops reading.
    pub inflight_max: u32,
    /// The lower bound of the election timeout, in milliseconds: a TTL below three of them may not
    /// outlast a failover.
    pub election_timeout_ms: u32,
    /// The node's term.
    pub term: Term,
    /// What tells the cluster from one that was formed anew. `None` until it is formed.
    pub identity: Option<ClusterIdentity>,
}

/// Why a server will not talk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusedReason {
    /// No common protocol version.
    Version,
    /// It belongs to another cluster, or one with another number of shards.
    Cluster,
    /// The credentials do not suffice.
    Credentials,
    /// It has as many connections as it may have.
    Full,
    /// It is shutting down.
    Stopping,
    /// The peer is no member, or not the incarnation that was met before.
    Stranger,
    /// The first frame was no hello.
    Malformed,
    /// An earlier start of the peer is still connected: two processes have one directory or a copy of it, or
    /// the end of the earlier one has not been noticed yet.
    Twice,
    /// The peer's directory is not the one on record. It is never admitted, and the peer must exit.
    Outdated,
    /// A case of `Outdated`: the directory is an old copy. The peer must remember this across restarts, because the
    /// refusing node may be the only one with the proof, and keeps a part of that proof only in memory.
    OldCopy,
    /// A case of `Outdated`: an operator has removed the peer.
    Removed,
    /// A case of `Credentials`: the node requires TLS.
    NeedsTls,
}

impl RefusedReason {
    /// The reason of which this one is a case, or else this reason.
    pub fn general(self) -> RefusedReason {
        match self {
            RefusedReason::OldCopy | RefusedReason::Removed => RefusedReason::Outdated,
            RefusedReason::NeedsTls => RefusedReason::Credentials,
            other => other,
        }
    }

    fn number(self) -> u16 {
        match self {
            RefusedReason::Version => 1,
            RefusedReason::Cluster => 2,
            RefusedReason::Credentials => 3,
            RefusedReason::Full => 4,
            RefusedReason::Stopping => 5,
            RefusedReason::Stranger => 6,
            RefusedReason::Malformed => 7,
            RefusedReason::Twice => 8,
            RefusedReason::Outdated => 9,
            RefusedReason::OldCopy => 10,
            RefusedReason::Removed => 11,
            RefusedReason::NeedsTls => 12,
        }
    }

    fn from_number(number: u16) -> Result<RefusedReason, DecodeError> {
        Ok(match number {
            1 => RefusedReason::Version,
            2 => RefusedReason::Cluster,
            3 => RefusedReason::Credentials,
            4 => RefusedReason::Full,
            5 => RefusedReason::Stopping,
            6 => RefusedReason::Stranger,
            7 => RefusedReason::Malformed,
            8 => RefusedReason::Twice,
            9 => RefusedReason::Outdated,
            10 => RefusedReason::OldCopy,
            11 => RefusedReason::Removed,
            12 => RefusedReason::NeedsTls,
            other => return Err(DecodeError::Unknown { what: "reason", value: u64::from(other) }),
        })
    }

    /// Whether trying again, here or at another node of the list, is useless.
    pub fn is_final(self) -> bool {
        match self {
            RefusedReason::Full | RefusedReason::Stopping | RefusedReason::Twice => false,
            RefusedReason::Version
            | RefusedReason::Cluster
            | RefusedReason::Credentials
            | RefusedReason::Stranger
            | RefusedReason::Malformed
            | RefusedReason::Outdated
            | RefusedReason::OldCopy
            | RefusedReason::Removed
            | RefusedReason::NeedsTls => true,
        }
    }
}

/// The answer of a server that will not talk. The connection is closed after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelloRefused {
    pub reason: RefusedReason,
    /// The same for people; cut at [`crate::TEXT_BYTES_MAX`] bytes.
    pub text: Diagnostic,
}

/// What the other side sent is not this protocol. The connection is closed after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolError {
    /// What was wrong, for people; cut at [`crate::TEXT_BYTES_MAX`] bytes.
    pub text: String,
}

fn body<'a>(frame: &Frame<'a>, kind: Kind) -> Result<Reader<'a>, MessageError> {
    if frame.kind != kind {
        return Err(MessageError::Unexpected { found: frame.kind });
    }
    Ok(Reader::new(frame.body))
}

fn magic(r: &mut Reader<'_>) -> Result<(), DecodeError> {
    match r.u32()? {
        MAGIC => Ok(()),
        other => Err(DecodeError::Unknown { what: "magic", value: u64::from(other) }),
    }
}

impl ClientHello {
    /// Appends the message as one frame, as a client does that does not say what it comes for.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_for(None, out);
    }

    /// Appends the message as one frame, with what the client comes for.
    pub fn encode_for(&self, errand: Option<Errand>, out: &mut Vec<u8>) {
        let open = begin(out, Kind::ClientHello, RequestId(0));
        let mut w = Writer(out);
        w.u32(MAGIC);
        w.u16(self.version_min);
        w.u16(self.version_max);
        self.cluster.put(&mut w);
        w.bytes(&self.credentials);
        if let Some(errand) = errand {
            put_errand(&mut w, errand);
        }
        open.finish(out);
    }

    /// Reads the message.
    ///
    /// # Errors
    /// When the frame is another message, or malformed. A range of versions this build does not
    /// speak is no error here: see [`negotiate`].
    pub fn decode(frame: &Frame<'_>) -> Result<ClientHello, MessageError> {
        ClientHello::decode_with_errand(frame).map(|(hello, _)| hello)
    }

    /// Reads the message, and what the client comes for, if it says so in a way that this version knows.
    ///
    /// # Errors
    /// As [`ClientHello::decode`].
    pub fn decode_with_errand(frame: &Frame<'_>) -> Result<(ClientHello, Option<Errand>), MessageError> {
        let mut r = body(frame, Kind::ClientHello)?;
        let mut read = || {
            magic(&mut r)?;
            let (version_min, version_max) = (r.u16()?, r.u16()?);
            let cluster = take(&mut r)?;
            let credentials = r.bytes("credentials", CREDENTIALS_BYTES_MAX)?.to_vec();
            let errand = if r.remaining() == 0 { None } else { errand(&mut r)? };
            // A later version may add fields: they are behind what this one knows.
            Ok((ClientHello { version_min, version_max, cluster, credentials }, errand))
        };
        read().map_err(|error| MessageError::Body { kind: frame.kind, error })
    }
}

/// Behind the errand of a visit: it is a standby.
const STANDS_BY: u8 = 1;

fn put_errand(w: &mut Writer<'_>, errand: Errand) {
    match errand {
        Errand::Visit => w.u8(0),
        Errand::Keep { within_ms } => {
            w.u8(1);
            w.u32(within_ms);
        }
        Errand::Operate => w.u8(2),
        Errand::StandBy => {
            w.u8(0);
            w.u8(STANDS_BY);
        }
        Errand::Relay { leader } => {
            w.u8(3);
            w.u32(leader.0);
        }
    }
}

/// `None` for an errand of a later version: its client is served like one that does not say.
fn errand(r: &mut Reader<'_>) -> Result<Option<Errand>, DecodeError> {
    Ok(match r.u8()? {
        0 if r.remaining() > 0 && r.u8()? == STANDS_BY => Some(Errand::StandBy),
        0 => Some(Errand::Visit),
        1 => Some(Errand::Keep { within_ms: r.u32()? }),
        2 => Some(Errand::Operate),
        3 => Some(Errand::Relay { leader: NodeId(r.u32()?) }),
        _ => None,
    })
}

impl ServerHello {
    /// Appends the message as one frame. At most [`LISTED_NODES_MAX`] members; more is a bug and panics.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let open = begin(out, Kind::ServerHello, RequestId(0));
        let mut w = Writer(out);
        w.u32(MAGIC);
        w.u16(self.version);
        w.u32(self.node.0);
        w.u128(self.cluster.0);
        w.u32(self.shards);
        w.opt_node(self.leader);
        w.u32(self.frame_bytes_max);
        w.u32(self.inflight_max);
        w.u32(self.election_timeout_ms);
        put_members(&mut w, &self.members);
        w.u64(self.term.0);
        self.identity.put(&mut w);
        put_shard(&mut w, self.shard, self.shards);
        if self.version != VERSION_OF_RELAY {
            self.members_at.put(&mut w);
        }
        open.finish(out);
    }

    /// Reads the message.
    ///
    /// # Errors
    /// When the frame is another message, or malformed.
    pub fn decode(frame: &Frame<'_>) -> Result<ServerHello, MessageError> {
        let mut r = body(frame, Kind::ServerHello)?;
        let mut read = || {
            magic(&mut r)?;
            let version = r.u16()?;
            let (node, cluster, shards) = (NodeId(r.u32()?), ClusterId(r.u128()?), r.u32()?);
            let leader = r.opt_node()?;
            let (frame_bytes_max, inflight_max, election_timeout_ms) = (r.u32()?, r.u32()?, r.u32()?);
            let members = members(&mut r)?;
            let (term, identity) = (Term(r.u64()?), take(&mut r)?);
            let shard = shard(&mut r, shards)?;
            let members_at = if version == VERSION_OF_RELAY { None } else { take(&mut r)? };
            Ok(ServerHello {
                version,
                node,
                cluster,
                shards,
                shard,
                leader,
                members,
                members_at,
                frame_bytes_max,
                inflight_max,
                election_timeout_ms,
                term,
                identity,
            })
        };
        read().map_err(|error| MessageError::Body { kind: frame.kind, error })
    }
}

/// The only shard is not named, so that the hellos of its cluster stay as they were.
fn put_shard(w: &mut Writer<'_>, shard: ShardId, shards: u32) {
    if shards > 1 {
        w.u32(shard.0);
    }
}

fn shard(r: &mut Reader<'_>, shards: u32) -> Result<ShardId, DecodeError> {
    if shards <= 1 {
        return Ok(ShardId(0));
    }
    match r.u32()? {
        shard if shard < shards && shards <= SHARDS_MAX => Ok(ShardId(shard)),
        shard => Err(DecodeError::Unknown { what: "shard", value: shard.into() }),
    }
}

pub(crate) fn put_members(w: &mut Writer<'_>, members: &[Member]) {
    assert!(members.len() <= LISTED_NODES_MAX, "{} members", members.len());
    w.u16(members.len() as u16);
    for member in members {
        w.u32(member.node.0);
        w.name(&member.address[..member.address.floor_char_boundary(ADDRESS_BYTES_MAX)]);
    }
}

pub(crate) fn members(r: &mut Reader<'_>) -> Result<Vec<Member>, DecodeError> {
    let count = usize::from(r.u16()?);
    if count > LISTED_NODES_MAX {
        return Err(DecodeError::TooLong { what: "the list of members", max: LISTED_NODES_MAX });
    }
    let mut members = Vec::with_capacity(count);
    for _ in 0..count {
        members.push(Member { node: NodeId(r.u32()?), address: take_text(r, "address", ADDRESS_BYTES_MAX)? });
    }
    Ok(members)
}

impl HelloRefused {
    /// Adds the next step to a refusal of this build's version. Only a node that is too old names none itself.
    #[must_use]
    pub fn with_upgrade_step(mut self) -> HelloRefused {
        if self.reason == RefusedReason::Version && self.text.hints().is_empty() {
            self.text = self.text.hint("that node is too old, so upgrade it to 0.2.0 first");
        }
        self
    }

    /// Appends the message as one frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_until(None, out);
    }

    /// Appends the message as one frame, with when to come again, in milliseconds.
    pub fn encode_until(&self, retry_after_ms: Option<u32>, out: &mut Vec<u8>) {
        let open = begin(out, Kind::HelloRefused, RequestId(0));
        let mut w = Writer(out);
        w.u16(self.reason.number());
        self.text.put(&mut w);
        if let Some(ms) = retry_after_ms {
            w.u32(ms);
        }
        open.finish(out);
    }

    /// Reads the message.
    ///
    /// # Errors
    /// When the frame is another message, or malformed.
    pub fn decode(frame: &Frame<'_>) -> Result<HelloRefused, MessageError> {
        HelloRefused::decode_until(frame).map(|(refused, _)| refused)
    }

    /// Reads the message, and when to come again, in milliseconds, if the server says so.
    ///
    /// # Errors
    /// As [`HelloRefused::decode`].
    pub fn decode_until(frame: &Frame<'_>) -> Result<(HelloRefused, Option<u32>), MessageError> {
        let mut r = body(frame, Kind::HelloRefused)?;
        let mut read = || {
            let refused = HelloRefused { reason: RefusedReason::from_number(r.u16()?)?, text: take(&mut r)? };
            let retry_after_ms = if r.remaining() == 0 { None } else { Some(r.u32()?) };
            Ok((refused, retry_after_ms))
        };
        read().map_err(|error| MessageError::Body { kind: frame.kind, error })
    }
}

impl ProtocolError {
    /// Appends the message as one frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let open = begin(out, Kind::ProtocolError, RequestId(0));
        put_text(&mut Writer(out), &self.text);
        open.finish(out);
    }

    /// Reads the message.
    ///
    /// # Errors
    /// When the frame is another message, or malformed.
    pub fn decode(frame: &Frame<'_>) -> Result<ProtocolError, MessageError> {
        let mut r = body(frame, Kind::ProtocolError)?;
        let text = take(&mut r).map_err(|error| MessageError::Body { kind: frame.kind, error })?;
        Ok(ProtocolError { text })
    }
}
