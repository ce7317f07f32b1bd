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
        requests { $($request:ident $_fields:tt = $number:literal { wire: $version:literal, $($_rest:tt)* })* }
        reads { $($query:ident $_query:tt as $read:ident = $at:literal { wire: $since:literal, $($_more:tt)* })* }
        $($others:tt)*
    ) => {
        kinds! {
            $(#[doc = concat!("`Request::", stringify!($request), "`.")]
            $request = $number, Request, since $version;)*
            $(#[doc = concat!("`Query::", stringify!($query), "`.")]
            $read = $at, Request, since $since;)*
            $($others)*
        }
    };
    ($($(#[$doc:meta])* $name:ident = $number:literal, $group:ident, since $version:literal;)*) => {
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

            /// The first version of the protocol that has it. A peer of an earlier one hangs up on it.
            pub fn min_version(self) -> u16 {
                match self {
                    $(Kind::$name => $version,)*
                }
            }
        }
    };
}

with_requests!(kinds {
    /// A client's first frame.
    ClientHello = 0x0001, Handshake, since 1;
    /// The answer to it.
    ServerHello = 0x0002, Handshake, since 1;
    /// A peer's first frame, and the answer to it.
    PeerHello = 0x0003, Handshake, since 1;
    /// The answer of a server that will not talk; the connection is closed after it.
    HelloRefused = 0x0004, Handshake, since 1;
    /// What the other side sent is not this protocol; the connection is closed after it.
    ProtocolError = 0x0005, Handshake, since 1;

    /// `Reply::Opened`.
    Opened = 0x0201, Reply, since 1;
    /// `Reply::Attached`.
    Attached = 0x0202, Reply, since 1;
    /// `Reply::Renewed`.
    Renewed = 0x0203, Reply, since 1;
    /// `Reply::SessionClosed`.
    SessionClosed = 0x0204, Reply, since 1;
    /// `Reply::Granted`.
    Granted = 0x0210, Reply, since 1;
    /// `Reply::Queued`.
    Queued = 0x0211, Reply, since 1;
    /// `Reply::Denied`.
    Denied = 0x0212, Reply, since 1;
    /// `Reply::Finished`.
    Finished = 0x0213, Reply, since 1;
    /// `Reply::Described`.
    Described = 0x0220, Reply, since 1;
    /// `Reply::Locks`.
    Locks = 0x0221, Reply, since 1;
    /// `Reply::Sessions`.
    Sessions = 0x0222, Reply, since 1;
    /// `Reply::Status`.
    StatusIs = 0x0223, Reply, since 1;
    /// `Reply::OperatorDone`.
    OperatorDone = 0x0230, Reply, since 1;
    /// `Reply::OperatorActs`.
    OperatorActs = 0x0231, Reply, since 1;
    /// `Reply::PutDone`.
    PutDone = 0x0240, Reply, since 1;
    /// `Reply::Deleted`.
    Deleted = 0x0241, Reply, since 1;
    /// `Reply::Value`.
    Value = 0x0242, Reply, since 1;
    /// `Reply::Values`.
    Values = 0x0243, Reply, since 1;
    /// `Reply::Written`.
    Written = 0x0244, Reply, since 8;
    /// `Reply::GuardFailed`.
    GuardFailed = 0x0245, Reply, since 8;
    /// `Reply::Watching`.
    Watching = 0x0250, Reply, since 1;
    /// `Reply::Unwatched`.
    Unwatched = 0x0251, Reply, since 1;
    /// `Reply::ResourceClaimed`.
    ResourceClaimed = 0x0260, Reply, since 1;
    /// `Reply::Resources`.
    Resources = 0x0261, Reply, since 1;
    /// `Reply::BackupPlanned`.
    BackupPlanned = 0x0270, Reply, since 1;
    /// `Reply::SnapshotChunk`.
    SnapshotChunk = 0x0271, Reply, since 1;
    /// `Reply::Blocks`.
    Blocks = 0x0272, Reply, since 1;
    /// `Reply::Members`.
    Members = 0x0280, Reply, since 1;
    /// `Reply::GrantedWithNote`.
    GrantedWithNote = 0x0290, Reply, since 5;
    /// `Reply::Note`.
    Note = 0x0291, Reply, since 5;
    /// `Reply::Notes`.
    Notes = 0x0292, Reply, since 5;
    /// `Reply::SlotOver`.
    SlotOver = 0x0293, Reply, since 5;
    /// `Reply::Runs`.
    Runs = 0x0294, Reply, since 5;
    /// `Reply::Host`.
    HostIs = 0x0295, Reply, since 5;
    /// `Reply::JobRecords`.
    JobRecords = 0x0299, Reply, since 12;
    /// `Reply::AttachedMany`.
    AttachedMany = 0x02a0, Reply, since 6;
    /// `Reply::Access`.
    AccessIs = 0x02a1, Reply, since 6;
    /// `Reply::Actors`.
    Actors = 0x02a2, Reply, since 6;
    /// `Reply::Audit`.
    AuditRows = 0x02a3, Reply, since 6;
    /// `Reply::History`.
    HistoryIs = 0x02a8, Reply, since 8;
    /// `Reply::Audit`, with times and owners.
    OwnedAuditRows = 0x02a9, Reply, since 8;
    /// `Reply::Health`.
    HealthIs = 0x02b0, Reply, since 7;
    /// `Reply::Health` with its problems.
    HealthWithProblems = 0x02b1, Reply, since 11;
    /// `Reply::Overview` with its problems, and with the links of its members.
    OverviewWithProblems = 0x02b2, Reply, since 11;
    /// `Reply::RenewedWithTokens`.
    RenewedWithTokens = 0x02c0, Reply, since 7;
    /// `Reply::Awaiting`.
    Awaiting = 0x02c1, Reply, since 8;
    /// `Reply::Waits`.
    Waits = 0x02c8, Reply, since 8;
    /// `Reply::WaitExplained`.
    WaitExplained = 0x02c9, Reply, since 8;
    /// `Reply::Limits`.
    LimitsAre = 0x02d0, Reply, since 7;
    /// `Reply::Usage`.
    UsageIs = 0x02d2, Reply, since 12;
    /// `Reply::Matches`.
    Matches = 0x02d8, Reply, since 8;
    /// `Reply::Leader`.
    LeaderIs = 0x02e0, Reply, since 7;
    /// `Reply::Pools`, with drained places.
    DrainedPools = 0x02e8, Reply, since 8;
    /// `Reply::JobResults`, with failures, pauses and first runs.
    JobStates = 0x02e9, Reply, since 8;
    /// `Reply::Actions`.
    Actions = 0x02ea, Reply, since 9;
    /// `Reply::Pools`.
    Pools = 0x02f0, Reply, since 7;
    /// `Reply::Audit`, with times.
    DatedAuditRows = 0x02f1, Reply, since 7;
    /// `Reply::Overview`.
    OverviewIs = 0x02f8, Reply, since 7;
    /// `Reply::FoundLocks`.
    FoundLocks = 0x02f9, Reply, since 7;
    /// `Reply::JobResults`.
    JobResults = 0x02fa, Reply, since 7;
    /// `Reply::SessionKeys`.
    SessionKeys = 0x02fb, Reply, since 7;
    /// `Reply::Part`.
    PartIs = 0x02fc, Reply, since 7;
    /// `Reply::Refused`.
    Refused = 0x02ff, Reply, since 1;

    /// [`crate::Push::Granted`].
    PushGranted = 0x0301, Push, since 1;
    /// [`crate::Push::Finished`].
    PushFinished = 0x0302, Push, since 1;
    /// [`crate::Push::SessionEnded`].
    PushSessionEnded = 0x0303, Push, since 1;
    /// [`crate::Push::LeaderChanged`].
    PushLeaderChanged = 0x0304, Push, since 1;
    /// [`crate::Push::MembersChanged`].
    PushMembersChanged = 0x0305, Push, since 3;
    /// [`crate::Push::GrantedWithNote`].
    PushGrantedWithNote = 0x0306, Push, since 5;
    /// [`crate::Push::SlotOver`].
    PushSlotOver = 0x0307, Push, since 5;
    /// [`crate::Push::Dismissed`].
    PushDismissed = 0x0308, Push, since 7;
    /// [`crate::Push::Offered`].
    PushOffered = 0x0309, Push, since 7;
    /// [`crate::Push::AwaitedElsewhere`].
    PushAwaitedElsewhere = 0x030a, Push, since 8;
    /// [`crate::Push::Registering`].
    PushRegistering = 0x030b, Push, since 9;
    /// [`crate::Push::Conflict`].
    PushConflict = 0x030c, Push, since 9;
    /// [`crate::Push::OverRate`].
    PushOverRate = 0x030d, Push, since 12;
    /// [`crate::Push::Events`].
    PushEvents = 0x0310, Push, since 1;
    /// [`crate::Push::Progress`].
    PushProgress = 0x0311, Push, since 1;
    /// [`crate::Push::WatchEnded`].
    PushWatchEnded = 0x0312, Push, since 1;

    /// Traffic between nodes; the body is theirs.
    Peer = 0x0401, Peer, since 1;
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
