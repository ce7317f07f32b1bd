//! What a server tells a client unasked.

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::{
    Cause, DecodeError, Events, Fence, Key, LogIndex, Name, NodeId, NotedGrant, Outcome, Reader, RequestId,
    SessionId, Signature, SlotRun, Term, Ticket, Writer,
};

use crate::frame::{Frame, begin};
use crate::hello::{members, put_members};
use crate::once::{noted_grant, put_noted_grant, put_run, run};
use crate::parts::{claim, fence, outcome, put_claim, put_fence, put_outcome};
use crate::signed::{put_signature, signature};
use crate::{
    Group, Kind, LogPosition, Member, MessageError, VERSION_ACCESS, VERSION_MAX, VERSION_MEMBERS_AT,
    VERSION_NOTES, VERSION_REGISTERING, VERSION_SIGNED, VERSION_STANDBYS,
};

/// Bytes of a push of events before the events.
pub(crate) const EVENTS_HEAD_BYTES: usize = 8 + 1 + 8 + 4;

const PRESENT: u8 = 1;
const COALESCED: u8 = 2;
const CONTINUED: u8 = 4;

/// Why a watch has ended without the client having wished it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WatchEnd {
    /// The client was so slow that what it has not been sent is no longer kept here.
    Resync,
}

/// A claim whose resource is protected by another key too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimConflict {
    pub session: SessionId,
    pub ticket: Ticket,
    /// The key of the claim.
    pub key: Key,
    pub resource: Name,
    /// How many keys protect the resource.
    pub keys: u32,
    /// Another of those keys, which the client may read.
    pub other: Key,
}

/// News for the sessions attached to a connection, and for its watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Push {
    /// A claim that waited now holds its key.
    Granted {
        session: SessionId,
        ticket: Ticket,
        /// What to show the resource.
        fence: Fence,
    },
    /// The same for a key that has a note.
    GrantedWithNote(Box<NotedGrant>),
    /// It is the turn of a [`crate::Request::OnceOnOffer`]. Repeat that to get the grant, or give the claim up.
    Offered { session: SessionId, ticket: Ticket },
    /// A claim that waited does not run its slot: the slot is done, or has had its tries.
    SlotOver {
        session: SessionId,
        ticket: Ticket,
        /// The slot's last run.
        run: Box<SlotRun>,
    },
    /// A claim that waited is over without a grant; or one that held, and an operator took its key.
    Finished {
        session: SessionId,
        ticket: Ticket,
        /// How it ended.
        outcome: Outcome,
    },
    /// A session has ended, with everything it held.
    SessionEnded { session: SessionId, cause: Cause },
    /// This node no longer leads, or knows another leader.
    LeaderChanged {
        /// The leader, if known.
        leader: Option<NodeId>,
        /// The node's term, by which the news of several nodes is ordered. 0 if it is not said, as before [`VERSION_STANDBYS`].
        term: Term,
    },
    /// Another connection has sent a later [`crate::Request::Await`] for this session.
    AwaitedElsewhere { session: SessionId },
    /// From now on a [`crate::Request::Acquire`] needs no [`crate::Request::ClaimResource`], if its resource belongs to
    /// the shard of its key.
    Registering,
    /// Such an acquire has met a conflict. The acquire's answer follows.
    Conflict(Box<ClaimConflict>),
    /// A standby has to make room. The connection is closed after it.
    Dismissed {
        /// No standby should come to this node before so many milliseconds have passed.
        retry_after_ms: u32,
    },
    /// Other nodes belong to the cluster, from protocol version 3 on: a connection may outlast all nodes that were
    /// there when it was made.
    MembersChanged {
        /// All of them; at most [`crate::LISTED_NODES_MAX`].
        members: Vec<Member>,
        /// See [`crate::ServerHello::members_at`].
        at: Option<LogPosition>,
    },
    /// Something that a watch selects: changes, or rows of the present state.
    Events {
        watch: u64,
        /// Rows of the present state may be among them; the last such push is not continued.
        present: bool,
        /// Of changes of one key only the newest is told.
        coalesced: bool,
        /// The next push of this watch belongs to the same revision, or to the same present state.
        continued: bool,
        /// All that is selected has been told up to this revision, this push included. While the
        /// present state is being told, that is no resume point yet.
        upto: LogIndex,
        /// Them, in the order of their revisions.
        events: Events,
    },
    /// All that a watch selects has been told up to a revision.
    Progress { watch: u64, upto: LogIndex },
    /// A watch has ended. It can be asked for anew.
    WatchEnded {
        watch: u64,
        why: WatchEnd,
        /// What happened after this revision is kept.
        oldest: LogIndex,
    },
}

impl Push {
    /// Appends the push as one frame for a connection of a version: a grant with the signature behind it, if one is given and
    /// the version knows them. A version that knows no notes or no actors gets none.
    pub fn encode_in(&self, version: u16, signature: Option<&Signature>, out: &mut Vec<u8>) {
        match self {
            Push::GrantedWithNote(grant) if version < VERSION_NOTES => {
                let NotedGrant { session, ticket, fence, .. } = NotedGrant::clone(grant);
                Push::Granted { session, ticket, fence }.encode_in(version, signature, out);
            }
            &Push::Events { watch, present, coalesced, continued, upto, ref events }
                if version < VERSION_ACCESS =>
            {
                let events =
                    if version < VERSION_NOTES { events.without_notes() } else { events.without_actors() };
                Push::Events { watch, present, coalesced, continued, upto, events }.encode(out);
            }
            _ => self.encode_signed(version, signature.filter(|_| version >= VERSION_SIGNED), out),
        }
    }

    /// Appends the push as one frame, in the newest version and without a signature.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_signed(VERSION_MAX, None, out);
    }

    /// Whether a connection of this version gets the push. Earlier clients ask for conflicts themselves.
    pub fn is_for(&self, version: u16) -> bool {
        version >= VERSION_REGISTERING || !matches!(self, Push::Registering | Push::Conflict(_))
    }

    fn encode_signed(&self, version: u16, signature: Option<&Signature>, out: &mut Vec<u8>) {
        let kind = match self {
            Push::Granted { .. } => Kind::PushGranted,
            Push::GrantedWithNote(_) => Kind::PushGrantedWithNote,
            Push::Offered { .. } => Kind::PushOffered,
            Push::AwaitedElsewhere { .. } => Kind::PushAwaitedElsewhere,
            Push::Registering => Kind::PushRegistering,
            Push::Conflict(_) => Kind::PushConflict,
            Push::SlotOver { .. } => Kind::PushSlotOver,
            Push::Finished { .. } => Kind::PushFinished,
            Push::SessionEnded { .. } => Kind::PushSessionEnded,
            Push::LeaderChanged { .. } => Kind::PushLeaderChanged,
            Push::Dismissed { .. } => Kind::PushDismissed,
            Push::MembersChanged { .. } => Kind::PushMembersChanged,
            Push::Events { .. } => Kind::PushEvents,
            Push::Progress { .. } => Kind::PushProgress,
            Push::WatchEnded { .. } => Kind::PushWatchEnded,
        };
        let open = begin(out, kind, RequestId(0));
        let mut w = Writer(out);
        match self {
            Push::Granted { session, ticket, fence } => {
                put_claim(&mut w, *session, *ticket);
                put_fence(&mut w, fence);
                put_signature(&mut w, signature);
            }
            Push::GrantedWithNote(grant) => {
                put_noted_grant(&mut w, grant);
                put_signature(&mut w, signature);
            }
            Push::Offered { session, ticket } => put_claim(&mut w, *session, *ticket),
            Push::SlotOver { session, ticket, run } => {
                put_claim(&mut w, *session, *ticket);
                put_run(&mut w, run);
            }
            Push::Finished { session, ticket, outcome } => {
                put_claim(&mut w, *session, *ticket);
                put_outcome(&mut w, *outcome);
            }
            Push::SessionEnded { session, cause } => {
                w.session(*session);
                cause.encode(&mut w);
            }
            Push::LeaderChanged { leader, term } => {
                w.opt_node(*leader);
                if version >= VERSION_STANDBYS && *term != Term(0) {
                    w.u64(term.0);
                }
            }
            Push::AwaitedElsewhere { session } => w.session(*session),
            Push::Registering => {}
            Push::Conflict(conflict) => {
                put_claim(&mut w, conflict.session, conflict.ticket);
                w.name(&conflict.key);
                w.name(&conflict.resource);
                w.u32(conflict.keys);
                w.name(&conflict.other);
            }
            Push::Dismissed { retry_after_ms } => w.u32(*retry_after_ms),
            Push::MembersChanged { members, at } => {
                put_members(&mut w, members);
                if let Some(at) = at.filter(|_| version >= VERSION_MEMBERS_AT) {
                    at.encode(&mut w);
                }
            }
            Push::Events { watch, present, coalesced, continued, upto, events } => {
                w.u64(*watch);
                let flag = |set: bool, bit: u8| if set { bit } else { 0 };
                w.u8(flag(*present, PRESENT) | flag(*coalesced, COALESCED) | flag(*continued, CONTINUED));
                w.u64(upto.0);
                w.u32(events.count());
                w.0.extend_from_slice(events.bytes());
            }
            Push::Progress { watch, upto } => {
                w.u64(*watch);
                w.u64(upto.0);
            }
            Push::WatchEnded { watch, why, oldest } => {
                w.u64(*watch);
                w.u8(match why {
                    WatchEnd::Resync => 1,
                });
                w.u64(oldest.0);
            }
        }
        open.finish(out);
    }

    /// Reads a push.
    ///
    /// # Errors
    /// When the frame is no push, or malformed: the connection is to be closed.
    pub fn decode(frame: &Frame<'_>) -> Result<Push, MessageError> {
        let kind = frame.kind;
        if kind.group() != Group::Push {
            return Err(MessageError::Unexpected { found: kind });
        }
        decode_body(kind, frame.body).map_err(|error| MessageError::Body { kind, error })
    }
}

fn decode_body(kind: Kind, body: &[u8]) -> Result<Push, DecodeError> {
    let mut r = Reader::new(body);
    let push = match kind {
        Kind::PushGranted => {
            let (session, ticket) = claim(&mut r)?;
            let fence = fence(&mut r)?;
            // Whoever wants it asks for it by itself.
            signature(&mut r)?;
            Push::Granted { session, ticket, fence }
        }
        Kind::PushGrantedWithNote => Push::GrantedWithNote(noted_grant(&mut r)?),
        Kind::PushOffered => claim(&mut r).map(|(session, ticket)| Push::Offered { session, ticket })?,
        Kind::PushSlotOver => {
            let (session, ticket) = claim(&mut r)?;
            Push::SlotOver { session, ticket, run: Box::new(run(&mut r)?) }
        }
        Kind::PushFinished => {
            let (session, ticket) = claim(&mut r)?;
            Push::Finished { session, ticket, outcome: outcome(&mut r)? }
        }
        Kind::PushSessionEnded => Push::SessionEnded { session: r.session()?, cause: Cause::decode(&mut r)? },
        Kind::PushLeaderChanged => Push::LeaderChanged {
            leader: r.opt_node()?,
            term: Term(if r.remaining() >= size_of::<u64>() { r.u64()? } else { 0 }),
        },
        Kind::PushAwaitedElsewhere => Push::AwaitedElsewhere { session: r.session()? },
        Kind::PushRegistering => Push::Registering,
        Kind::PushConflict => {
            let (session, ticket) = claim(&mut r)?;
            let (key, resource, keys, other) = (r.name()?, r.name()?, r.u32()?, r.name()?);
            Push::Conflict(Box::new(ClaimConflict { session, ticket, key, resource, keys, other }))
        }
        Kind::PushDismissed => Push::Dismissed { retry_after_ms: r.u32()? },
        Kind::PushMembersChanged => Push::MembersChanged {
            members: members(&mut r)?,
            at: (r.remaining() >= 2 * size_of::<u64>()).then(|| LogPosition::decode(&mut r)).transpose()?,
        },
        Kind::PushEvents => return events(r),
        Kind::PushProgress => Push::Progress { watch: r.u64()?, upto: LogIndex(r.u64()?) },
        Kind::PushWatchEnded => {
            let watch = r.u64()?;
            let why = match r.u8()? {
                1 => WatchEnd::Resync,
                other => return Err(DecodeError::Unknown { what: "end of a watch", value: other.into() }),
            };
            Push::WatchEnded { watch, why, oldest: LogIndex(r.u64()?) }
        }
        _ => return Err(DecodeError::Unknown { what: "push kind", value: u64::from(kind.number()) }),
    };
    r.finish()?;
    Ok(push)
}

fn events(mut r: Reader<'_>) -> Result<Push, DecodeError> {
    let watch = r.u64()?;
    let flags = r.u8()?;
    if flags & !(PRESENT | COALESCED | CONTINUED) != 0 {
        return Err(DecodeError::Unknown { what: "flags of events", value: flags.into() });
    }
    let upto = LogIndex(r.u64()?);
    let count = r.u32()?;
    let bytes = Bytes::copy_from_slice(r.take(r.remaining())?);
    let events = Events::new(count, bytes);
    // Whoever reads them later need not fear what they hold.
    events.decode_all()?;
    let has = |bit: u8| flags & bit != 0;
    let (present, coalesced, continued) = (has(PRESENT), has(COALESCED), has(CONTINUED));
    Ok(Push::Events { watch, present, coalesced, continued, upto, events })
}
