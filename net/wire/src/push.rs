//! What a server tells a client unasked.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use palisade_types::layout::{Custom, Field, Variants};
use palisade_types::{
    Cause, DecodeError, Events, Fence, Key, Name, NodeId, NotedGrant, Outcome, RequestId, Revision,
    SessionId, Signature, SlotRun, Term, Ticket, Writer, layout, variants,
};

use crate::frame::{Frame, begin};
use crate::hello::{members, put_members};
use crate::parts::{decode_body, take};
use crate::signed::{BeforeSignature, put_signature};
use crate::{Group, Kind, LogPosition, Member, MessageError};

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
        /// The node's term, by which the news of several nodes is ordered.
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
    /// Other nodes belong to the cluster: a connection may outlast all nodes that were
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
        upto: Revision,
        /// Them, in the order of their revisions.
        events: Events,
    },
    /// All that a watch selects has been told up to a revision.
    Progress { watch: u64, upto: Revision },
    /// A watch has ended. It can be asked for anew.
    WatchEnded {
        watch: u64,
        why: WatchEnd,
        /// What happened after this revision is kept.
        oldest: Revision,
    },
}

impl Push {
    /// Appends the push as one frame, without a signature.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_signed(None, out);
    }

    /// Appends the push as one frame. A grant has the signature behind it, if one is given.
    pub fn encode_signed(&self, signature: Option<&Signature>, out: &mut Vec<u8>) {
        let open = begin(out, Pushes.tag(self), RequestId(0));
        let mut w = Writer(out);
        Pushes.put_fields(&mut w, self);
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
        decode_body(kind, frame.body, Pushes)
    }
}

struct Pushes;

variants! {
    impl Pushes for Push: Kind, "push kind" {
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
        Kind::PushLeaderChanged => LeaderChanged { leader, term as TRAILING_TERM },
        Kind::PushMembersChanged => MembersChanged { members as MEMBERS, at as TRAILING_POSITION },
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

/// Term 0 is left out.
const TRAILING_TERM: Custom<Term> = Custom(
    |w, term| {
        if *term != Term(0) {
            term.put(w);
        }
    },
    |r| if r.remaining() >= size_of::<u64>() { take(r) } else { Ok(Term(0)) },
);

const TRAILING_POSITION: Custom<Option<LogPosition>> = Custom(
    |w, at| at.iter().for_each(|at| at.put(w)),
    |r| (r.remaining() >= 2 * size_of::<u64>()).then(|| take(r)).transpose(),
);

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
