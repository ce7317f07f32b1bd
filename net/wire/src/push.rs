//! What a server tells a client unasked.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::layout::{Custom, Field, Variants};
use palisade_types::{
    Cause, DecodeError, Events, Fence, Key, LogIndex, Name, NodeId, NotedGrant, Outcome, RequestId,
    SessionId, Signature, SlotRun, Term, Ticket, Writer, layout, variants,
};

use crate::frame::{Frame, begin};
use crate::hello::{members, put_members};
use crate::parts::{Versioned, decode_body, take};
use crate::signed::{BeforeSignature, put_signature};
use crate::{
    Group, Kind, LogPosition, Member, MessageError, VERSION_ACCESS, VERSION_ACCOUNTS, VERSION_MAX,
    VERSION_MEMBERS_AT, VERSION_NOTES, VERSION_REGISTERING, VERSION_SIGNED, VERSION_STANDBYS,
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
    /// The `Busy` refusals that follow are caused by a rate in the access policy, and not by the node's load. It is sent
    /// before the first such refusal, and then at most once a second.
    OverRate {
        /// The quota, as in [`palisade_types::Refusal::QuotaExceeded`].
        what: String,
        /// The allowed requests per second.
        limit: u64,
    },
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
        match self {
            Push::Registering | Push::Conflict(_) => version >= VERSION_REGISTERING,
            Push::OverRate { .. } => version >= VERSION_ACCOUNTS,
            _ => true,
        }
    }

    fn encode_signed(&self, version: u16, signature: Option<&Signature>, out: &mut Vec<u8>) {
        let open = begin(out, Pushes(version).tag(self), RequestId(0));
        let mut w = Writer(out);
        Pushes(version).put_fields(&mut w, self);
        if matches!(self, Push::Granted { .. } | Push::GrantedWithNote(_)) {
            put_signature(&mut w, signature);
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
        decode_body(kind, frame.body, Pushes(VERSION_MAX))
    }
}

/// The pushes of a protocol version. Only the encoder depends on the version.
struct Pushes(u16);

variants! {
    impl Pushes(version) for Push: Kind, "push kind" {
        Kind::PushGranted => Granted { session, ticket, fence as BeforeSignature },
        Kind::PushGrantedWithNote => GrantedWithNote(grant as BeforeSignature),
        Kind::PushOffered => Offered { session, ticket },
        Kind::PushSlotOver => SlotOver { session, ticket, run },
        Kind::PushFinished => Finished { session, ticket, outcome },
        Kind::PushSessionEnded => SessionEnded { session, cause },
        Kind::PushAwaitedElsewhere => AwaitedElsewhere { session },
        Kind::PushRegistering => Registering,
        Kind::PushConflict => Conflict(conflict),
        Kind::PushOverRate => OverRate { limit, what },
        Kind::PushDismissed => Dismissed { retry_after_ms },
        Kind::PushLeaderChanged => LeaderChanged { leader, term as trailing_term(version) },
        Kind::PushMembersChanged => MembersChanged { members as MEMBERS, at as trailing_position(version) },
        Kind::PushEvents => Events { watch, present | coalesced | continued as FLAGS, upto, events as EVENTS },
        Kind::PushProgress => Progress { watch, upto },
        Kind::PushWatchEnded => WatchEnded { watch, why, oldest },
    }
}

layout! {
    struct ClaimConflict { session, ticket, key, resource, keys, other }
    enum WatchEnd: u8, "end of a watch" { 1 => Resync, }
}

const MEMBERS: Custom<Vec<Member>> = Custom(|w, all| put_members(w, all), members);

fn trailing_term(version: u16) -> Versioned<Term> {
    Versioned(
        version,
        |w, version, term| {
            if version >= VERSION_STANDBYS && *term != Term(0) {
                term.put(w);
            }
        },
        |r| if r.remaining() >= size_of::<u64>() { take(r) } else { Ok(Term(0)) },
    )
}

fn trailing_position(version: u16) -> Versioned<Option<LogPosition>> {
    Versioned(
        version,
        |w, version, at| {
            if let Some(at) = at.filter(|_| version >= VERSION_MEMBERS_AT) {
                at.put(w);
            }
        },
        |r| (r.remaining() >= 2 * size_of::<u64>()).then(|| take(r)).transpose(),
    )
}

const FLAGS: Custom<(bool, bool, bool)> = Custom(
    |w, &(present, coalesced, continued)| {
        let flag = |set: bool, bit: u8| if set { bit } else { 0 };
        w.u8(flag(present, PRESENT) | flag(coalesced, COALESCED) | flag(continued, CONTINUED));
    },
    |r| {
        let flags = r.u8()?;
        if flags & !(PRESENT | COALESCED | CONTINUED) != 0 {
            return Err(DecodeError::Unknown { what: "flags of events", value: flags.into() });
        }
        Ok((flags & PRESENT != 0, flags & COALESCED != 0, flags & CONTINUED != 0))
    },
);

/// A count, and then events up to the end of the body.
const EVENTS: Custom<Events> = Custom(
    |w, events| {
        w.u32(events.count());
        w.0.extend_from_slice(events.bytes());
    },
    |r| {
        let events = Events::new(r.u32()?, Bytes::copy_from_slice(r.take(r.remaining())?));
        // Validating the events here lets later readers trust them.
        events.decode_all()?;
        Ok(events)
    },
);
