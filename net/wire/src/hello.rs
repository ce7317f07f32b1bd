//! How a connection begins: who is there, and whether they can talk. These frames keep their layout
//! in every version of the protocol, so that two versions can tell each other apart.

mod peer;

use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::layout::{Field, put_text, take_text};
use palisade_types::older::hello as older;
pub use palisade_types::older::hello::TLS_REQUIRED;
use palisade_types::{
    ClusterId, ClusterIdentity, DecodeError, Diagnostic, LogIndex, NodeId, Reader, RequestId, SHARDS_MAX,
    ShardId, Term, Writer, layout,
};

pub use self::peer::{PeerExtras, PeerHello};
use crate::frame::{Frame, begin};
use crate::parts::take;
use crate::{ADDRESS_BYTES_MAX, CREDENTIALS_BYTES_MAX, Kind, LISTED_NODES_MAX, MessageError};

/// The first field of every hello: the bytes `PLSD`.
pub const MAGIC: u32 = u32::from_le_bytes(*b"PLSD");
/// The protocol version this build speaks.
pub const VERSION: u16 = 12;
/// The oldest version this build speaks.
pub const VERSION_MIN: u16 = 1;
/// From this version on a grant may carry a signature, and a node's status the identity of its cluster.
pub const VERSION_SIGNED: u16 = 2;
/// From this version on clients are told when the members change.
pub const VERSION_MEMBERS: u16 = 3;
/// From this version on a client says what it comes for, one that is turned away learns when to come again,
/// and all clients are told who leads.
pub const VERSION_ERRANDS: u16 = 4;
/// From this version on there are notes and jobs that run once.
pub const VERSION_NOTES: u16 = 5;
/// From this version on there are the access document and the audit, and events carry names.
pub const VERSION_ACCESS: u16 = 6;
/// From this version on a refusal gives the kind of a limit, and that a right is missing, as numbers.
pub const VERSION_LIMIT_KINDS: u16 = 7;
/// From this version on there are standbys, and clients say that they do not reach the leader.
pub const VERSION_STANDBYS: u16 = 7;
/// From this version on a cluster may have several shards. Such a one lets no earlier client in.
pub const VERSION_SHARDS: u16 = 7;
/// From this version on a follower relays a client's connection to its leader.
pub const VERSION_RELAYS: u16 = 8;
/// From this version on members compare their settings, and a host tells the differences.
pub const VERSION_SETTINGS: u16 = 8;
/// From this version on nodes exchange rejoin tokens.
pub const VERSION_REJOIN: u16 = 10;
/// From this version on a leader says that acquires register their resources, and pushes conflicts.
pub const VERSION_REGISTERING: u16 = 9;
/// From this version on nodes search and copy each other's history, and a host tells the state of its history.
pub const VERSION_SHARED_HISTORY: u16 = 9;
/// From this version on a list of members comes with its position in the log.
pub const VERSION_MEMBERS_AT: u16 = 10;
/// The first whose nodes do not let a proxy close a session that holds a lock with quarantine.
pub const VERSION_PROXY_QUARANTINE: u16 = 10;
/// From this version on, problems and the causes of refusals travel as data.
pub const VERSION_PROBLEMS: u16 = 11;
/// From this version on, a peer's hello has all of [`PeerExtras`], and a backup can hold writes.
pub const VERSION_RECOVERY: u16 = 12;
/// From this version on, a client can read accounts, and is told which rate it has exceeded.
pub const VERSION_ACCOUNTS: u16 = VERSION_RECOVERY;
/// The newest version this build speaks.
pub const VERSION_MAX: u16 = VERSION;

/// The newest version that both sides speak, if there is one: the other side's range is given.
pub fn common_version(min: u16, max: u16) -> Option<u16> {
    let version = max.min(VERSION_MAX);
    (version >= min.max(VERSION_MIN)).then_some(version)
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
/// follows the [`ClientHello`] from version 4 on; earlier clients do not say.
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
    /// It is served elsewhere, and wants a standby here. A node before [`VERSION_STANDBYS`] reads this as a visit.
    StandBy,
    /// It does not reach this leader, and asks a follower to relay the rest of the connection there. A node before
    /// [`VERSION_RELAYS`] reads this as no errand.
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
    /// The position at which those are the members. `None` if the node's log does not have them yet, and before
    /// [`VERSION_MEMBERS_AT`].
    pub members_at: Option<LogPosition>,
    /// The longest frame this server takes, header included, in bytes.
    pub frame_bytes_max: u32,
    /// The most unanswered requests a connection may have; beyond them the server stops reading.
    pub inflight_max: u32,
    /// The lower bound of the election timeout, in milliseconds: a TTL below three of them may not
    /// outlast a failover.
    pub election_timeout_ms: u32,
    /// The node's term. 0 before [`VERSION_STANDBYS`].
    pub term: Term,
    /// What tells the cluster from one that was formed anew. `None` until it is formed, and before [`VERSION_STANDBYS`].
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

    /// The reason to send in reply to a hello with this `version_max`.
    pub fn in_version(self, version_max: u16) -> RefusedReason {
        if version_max >= VERSION_PROBLEMS { self } else { self.general() }
    }

    /// An older node sends the general reason, and names the case only in the text.
    fn refined_by(self, text: &str) -> RefusedReason {
        match self {
            RefusedReason::Outdated if older::is_old_copy(text) => RefusedReason::OldCopy,
            RefusedReason::Outdated if older::is_removal(text) => RefusedReason::Removed,
            RefusedReason::Credentials if older::needs_tls(text) => RefusedReason::NeedsTls,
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
    /// speak is no error here: see [`common_version`].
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
            // A new number would make earlier nodes close visitors for it.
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
        if self.version >= VERSION_STANDBYS {
            w.u64(self.term.0);
            self.identity.put(&mut w);
            put_shard(&mut w, self.shard, self.shards);
        }
        if self.version >= VERSION_MEMBERS_AT {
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
            let term = Term(if version >= VERSION_STANDBYS { r.u64()? } else { 0 });
            let identity = if version >= VERSION_STANDBYS { take(&mut r)? } else { None };
            let shard = if version >= VERSION_SHARDS { shard(&mut r, shards)? } else { ShardId(0) };
            let members_at = if version >= VERSION_MEMBERS_AT { take(&mut r)? } else { None };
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
            let (reason, text): (_, Diagnostic) = (RefusedReason::from_number(r.u16()?)?, take(&mut r)?);
            let refused = HelloRefused { reason: reason.refined_by(text.message()), text };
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
