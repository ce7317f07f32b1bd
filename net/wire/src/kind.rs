//! The kinds of frames and their numbers. Those of requests come from `table.rs`.

use crate::table::with_requests;
use crate::{BODY_BYTES_MAX, EVENTS_BODY_BYTES_MAX, REQUEST_BODY_BYTES_MAX};

/// Who sends a kind of frame, and what for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Opens a connection, or says why it is closed.
    Handshake,
    /// From a client; carries a request id.
    Request,
    /// From a server; carries the id of the request it answers.
    Reply,
    /// From a server, unasked.
    Push,
    /// Between nodes.
    Peer,
}

macro_rules! kinds {
    (
        requests { $($request:ident $_fields:tt = $number:literal $_columns:tt)* }
        reads { $($query:ident $_query:tt as $read:ident = $at:literal $_read_columns:tt)* }
        $($others:tt)*
    ) => {
        kinds! {
            $(#[doc = concat!("`Request::", stringify!($request), "`.")]
            $request = $number, Request;)*
            $(#[doc = concat!("`Query::", stringify!($query), "`.")]
            $read = $at, Request;)*
            $($others)*
        }
    };
    ($($(#[$doc:meta])* $name:ident = $number:literal, $group:ident;)*) => {
        /// What a frame holds. The numbers are part of the protocol and never change their meaning.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u16)]
        pub enum Kind {
            $($(#[$doc])* $name = $number,)*
        }

        impl Kind {
            /// All kinds, in the order of their numbers.
            pub const ALL: &'static [Kind] = &{
                let (mut all, mut found, mut number) = ([$(Kind::$name),*], 0, 0);
                while found < all.len() {
                    if let Some(kind) = Kind::from_number(number) {
                        (all[found], found) = (kind, found + 1);
                    }
                    number += 1;
                }
                all
            };

            /// The kind with this number.
            pub const fn from_number(number: u16) -> Option<Kind> {
                match number {
                    $($number => Some(Kind::$name),)*
                    _ => None,
                }
            }

            /// Who sends it, and what for.
            pub fn group(self) -> Group {
                match self {
                    $(Kind::$name => Group::$group,)*
                }
            }
        }
    };
}

with_requests!(kinds {
    /// A client's first frame.
    ClientHello = 0x0001, Handshake;
    /// The answer to it.
    ServerHello = 0x0002, Handshake;
    /// A peer's first frame, and the answer to it.
    PeerHello = 0x0003, Handshake;
    /// The answer of a server that will not talk; the connection is closed after it.
    HelloRefused = 0x0004, Handshake;
    /// What the other side sent is not this protocol; the connection is closed after it.
    ProtocolError = 0x0005, Handshake;

    /// `Reply::Opened`.
    Opened = 0x0201, Reply;
    /// `Reply::Attached`.
    Attached = 0x0202, Reply;
    /// `Reply::Renewed`.
    Renewed = 0x0203, Reply;
    /// `Reply::SessionClosed`.
    SessionClosed = 0x0204, Reply;
    /// `Reply::Granted`.
    Granted = 0x0210, Reply;
    /// `Reply::Queued`.
    Queued = 0x0211, Reply;
    /// `Reply::Denied`.
    Denied = 0x0212, Reply;
    /// `Reply::Finished`.
    Finished = 0x0213, Reply;
    /// `Reply::Described`.
    Described = 0x0220, Reply;
    /// `Reply::Locks`.
    Locks = 0x0221, Reply;
    /// `Reply::Sessions`.
    Sessions = 0x0222, Reply;
    /// `Reply::Status`.
    StatusIs = 0x0223, Reply;
    /// `Reply::OperatorDone`.
    OperatorDone = 0x0230, Reply;
    /// `Reply::OperatorActs`.
    OperatorActs = 0x0231, Reply;
    /// `Reply::PutDone`.
    PutDone = 0x0240, Reply;
    /// `Reply::Deleted`.
    Deleted = 0x0241, Reply;
    /// `Reply::Value`.
    Value = 0x0242, Reply;
    /// `Reply::Values`.
    Values = 0x0243, Reply;
    /// `Reply::Written`.
    Written = 0x0244, Reply;
    /// `Reply::GuardFailed`.
    GuardFailed = 0x0245, Reply;
    /// `Reply::Watching`.
    Watching = 0x0250, Reply;
    /// `Reply::Unwatched`.
    Unwatched = 0x0251, Reply;
    /// `Reply::ResourceClaimed`.
    ResourceClaimed = 0x0260, Reply;
    /// `Reply::Resources`.
    Resources = 0x0261, Reply;
    /// `Reply::BackupPlanned`.
    BackupPlanned = 0x0270, Reply;
    /// `Reply::SnapshotChunk`.
    SnapshotChunk = 0x0271, Reply;
    /// `Reply::Blocks`.
    Blocks = 0x0272, Reply;
    /// `Reply::Members`.
    Members = 0x0280, Reply;
    /// `Reply::GrantedWithNote`.
    GrantedWithNote = 0x0290, Reply;
    /// `Reply::Note`.
    Note = 0x0291, Reply;
    /// `Reply::Notes`.
    Notes = 0x0292, Reply;
    /// `Reply::SlotOver`.
    SlotOver = 0x0293, Reply;
    /// `Reply::Runs`.
    Runs = 0x0294, Reply;
    /// `Reply::Host`.
    HostIs = 0x0295, Reply;
    /// `Reply::JobRecords`.
    JobRecords = 0x0299, Reply;
    /// `Reply::Access`.
    AccessIs = 0x02a1, Reply;
    /// `Reply::Actors`.
    Actors = 0x02a2, Reply;
    /// `Reply::Audit`.
    AuditRows = 0x02a3, Reply;
    /// `Reply::History`.
    HistoryIs = 0x02a8, Reply;
    /// `Reply::Audit`, with times and owners.
    OwnedAuditRows = 0x02a9, Reply;
    /// `Reply::Health`.
    HealthIs = 0x02b0, Reply;
    /// `Reply::Health` with its problems.
    HealthWithProblems = 0x02b1, Reply;
    /// `Reply::Overview` with its problems, and with the links of its members.
    OverviewWithProblems = 0x02b2, Reply;
    /// `Reply::Reservations`.
    Reservations = 0x02b8, Reply;
    /// `Reply::RenewedWithTokens`.
    RenewedWithTokens = 0x02c0, Reply;
    /// `Reply::Awaiting`.
    Awaiting = 0x02c1, Reply;
    /// `Reply::Waits`.
    Waits = 0x02c8, Reply;
    /// `Reply::WaitExplained`.
    WaitExplained = 0x02c9, Reply;
    /// `Reply::Limits`.
    LimitsAre = 0x02d0, Reply;
    /// `Reply::Usage`.
    UsageIs = 0x02d2, Reply;
    /// `Reply::Usage`, with the counts of the other members.
    UsageWithPeers = 0x02d3, Reply;
    /// `Reply::Matches`.
    Matches = 0x02d8, Reply;
    /// `Reply::Leader`.
    LeaderIs = 0x02e0, Reply;
    /// `Reply::Pools`, with drained places.
    DrainedPools = 0x02e8, Reply;
    /// `Reply::JobResults`, with failures, pauses and first runs.
    JobStates = 0x02e9, Reply;
    /// `Reply::Actions`.
    Actions = 0x02ea, Reply;
    /// `Reply::Pools`.
    Pools = 0x02f0, Reply;
    /// `Reply::Audit`, with times.
    DatedAuditRows = 0x02f1, Reply;
    /// `Reply::Share`.
    ShareIs = 0x02f2, Reply;
    /// `Reply::PoolMembers`.
    PoolMembers = 0x02f3, Reply;
    /// `Reply::Pools`, with drained places and the number of members.
    SharedPools = 0x02f4, Reply;
    /// `Reply::Overview`.
    OverviewIs = 0x02f8, Reply;
    /// `Reply::FoundLocks`.
    FoundLocks = 0x02f9, Reply;
    /// `Reply::JobResults`.
    JobResults = 0x02fa, Reply;
    /// `Reply::SessionKeys`.
    SessionKeys = 0x02fb, Reply;
    /// `Reply::Part`.
    PartIs = 0x02fc, Reply;
    /// `Reply::Refused`.
    Refused = 0x02ff, Reply;

    /// [`crate::Push::Granted`].
    PushGranted = 0x0301, Push;
    /// [`crate::Push::Finished`].
    PushFinished = 0x0302, Push;
    /// [`crate::Push::SessionEnded`].
    PushSessionEnded = 0x0303, Push;
    /// [`crate::Push::LeaderChanged`].
    PushLeaderChanged = 0x0304, Push;
    /// [`crate::Push::MembersChanged`].
    PushMembersChanged = 0x0305, Push;
    /// [`crate::Push::GrantedWithNote`].
    PushGrantedWithNote = 0x0306, Push;
    /// [`crate::Push::SlotOver`].
    PushSlotOver = 0x0307, Push;
    /// [`crate::Push::Dismissed`].
    PushDismissed = 0x0308, Push;
    /// [`crate::Push::Offered`].
    PushOffered = 0x0309, Push;
    /// [`crate::Push::AwaitedElsewhere`].
    PushAwaitedElsewhere = 0x030a, Push;
    /// [`crate::Push::Registering`].
    PushRegistering = 0x030b, Push;
    /// [`crate::Push::Conflict`].
    PushConflict = 0x030c, Push;
    /// [`crate::Push::OverRate`].
    PushOverRate = 0x030d, Push;
    /// [`crate::Push::Events`].
    PushEvents = 0x0310, Push;
    /// [`crate::Push::Progress`].
    PushProgress = 0x0311, Push;
    /// [`crate::Push::WatchEnded`].
    PushWatchEnded = 0x0312, Push;

    /// Traffic between nodes; the body is theirs.
    Peer = 0x0401, Peer;
});

impl Kind {
    /// Its number on the wire.
    pub fn number(self) -> u16 {
        self as u16
    }

    /// The longest body it may have, in bytes.
    pub fn body_bytes_max(self) -> usize {
        if self == Kind::PushEvents {
            return EVENTS_BODY_BYTES_MAX;
        }
        match self.group() {
            Group::Handshake | Group::Request | Group::Push => REQUEST_BODY_BYTES_MAX,
            Group::Reply | Group::Peer => BODY_BYTES_MAX,
        }
    }
}
