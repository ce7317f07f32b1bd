//! The kinds of frames and their numbers.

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
    ($($(#[$doc:meta])* $name:ident = $number:literal, $group:ident, since $version:literal;)*) => {
        /// What a frame holds. The numbers are part of the protocol and never change their meaning.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u16)]
        pub enum Kind {
            $($(#[$doc])* $name = $number,)*
        }

        impl Kind {
            /// All kinds, in the order of their numbers.
            pub const ALL: &'static [Kind] = &[$(Kind::$name),*];

            /// The kind with this number.
            pub fn from_number(number: u16) -> Option<Kind> {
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

kinds! {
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

    /// [`crate::Request::OpenSession`].
    OpenSession = 0x0101, Request, since 1;
    /// [`crate::Request::Attach`].
    Attach = 0x0102, Request, since 1;
    /// [`crate::Request::Renew`].
    Renew = 0x0103, Request, since 1;
    /// [`crate::Request::CloseSession`].
    CloseSession = 0x0104, Request, since 1;
    /// [`crate::Request::Acquire`].
    Acquire = 0x0110, Request, since 1;
    /// [`crate::Request::Release`].
    Release = 0x0111, Request, since 1;
    /// [`crate::Request::Cancel`].
    Cancel = 0x0112, Request, since 1;
    /// Turns an exclusive grant into a shared one.
    Downgrade = 0x0113, Request, since 1;
    /// Asks to lead an election.
    Campaign = 0x0114, Request, since 1;
    /// Changes the value of a leader.
    Proclaim = 0x0115, Request, since 1;
    /// [`crate::Request::Describe`].
    Describe = 0x0120, Request, since 1;
    /// [`crate::Request::ListLocks`].
    ListLocks = 0x0121, Request, since 1;
    /// [`crate::Request::ListSessions`].
    ListSessions = 0x0122, Request, since 1;
    /// [`crate::Request::Status`].
    Status = 0x0123, Request, since 1;
    /// [`crate::Request::Operate`].
    Operate = 0x0130, Request, since 1;
    /// [`crate::Request::ListOperatorActs`].
    ListOperatorActs = 0x0131, Request, since 1;
    /// [`crate::Request::Put`].
    Put = 0x0140, Request, since 1;
    /// [`crate::Request::Delete`].
    Delete = 0x0141, Request, since 1;
    /// [`crate::Request::Get`].
    Get = 0x0142, Request, since 1;
    /// [`crate::Request::ListValues`].
    ListValues = 0x0143, Request, since 1;
    /// [`crate::Request::Write`].
    Write = 0x0144, Request, since 8;

    /// [`crate::Request::Watch`].
    Watch = 0x0150, Request, since 1;
    /// [`crate::Request::Unwatch`].
    Unwatch = 0x0151, Request, since 1;

    /// [`crate::Request::ClaimResource`].
    ClaimResource = 0x0160, Request, since 1;
    /// [`crate::Query::ListResources`].
    ListResources = 0x0161, Request, since 1;

    /// [`crate::Query::PlanBackup`].
    PlanBackup = 0x0170, Request, since 1;
    /// [`crate::Query::ReadSnapshot`].
    ReadSnapshot = 0x0171, Request, since 1;
    /// [`crate::Query::ReadBlocks`].
    ReadBlocks = 0x0172, Request, since 1;
    /// [`crate::Query::Members`].
    ListMembers = 0x0180, Request, since 1;

    /// [`crate::Request::SetNote`].
    SetNote = 0x0190, Request, since 5;
    /// [`crate::Query::GetNote`].
    GetNote = 0x0191, Request, since 5;
    /// [`crate::Query::ListNotes`].
    ListNotes = 0x0192, Request, since 5;
    /// [`crate::Request::Once`].
    Once = 0x0193, Request, since 5;
    /// [`crate::Request::FinishRun`].
    FinishRun = 0x0194, Request, since 5;
    /// [`crate::Query::ListRuns`].
    ListRuns = 0x0195, Request, since 5;
    /// [`crate::Query::ListJobs`].
    ListJobs = 0x0196, Request, since 5;
    /// [`crate::Query::Host`].
    Host = 0x0197, Request, since 5;
    /// [`crate::Request::OpenSessionFor`].
    OpenSessionFor = 0x01a0, Request, since 6;
    /// [`crate::Request::AttachMany`].
    AttachMany = 0x01a1, Request, since 6;
    /// [`crate::Request::SetAccess`].
    SetAccess = 0x01a2, Request, since 6;
    /// [`crate::Query::Access`].
    Access = 0x01a3, Request, since 6;
    /// [`crate::Query::WhoAmI`].
    WhoAmI = 0x01a4, Request, since 6;
    /// [`crate::Query::KeyActors`].
    KeyActors = 0x01a5, Request, since 6;
    /// [`crate::Query::SessionActors`].
    SessionActors = 0x01a6, Request, since 6;
    /// [`crate::Query::Audit`].
    Audit = 0x01a7, Request, since 6;
    /// [`crate::Query::History`].
    History = 0x01a8, Request, since 8;
    /// [`crate::Query::RecentHolders`].
    RecentHolders = 0x01a9, Request, since 8;
    /// [`crate::Query::TakenBy`].
    TakenBy = 0x01aa, Request, since 8;
    /// [`crate::Query::Health`].
    Health = 0x01b0, Request, since 7;
    /// [`crate::Request::WithToken`].
    WithToken = 0x01c0, Request, since 7;
    /// [`crate::Request::RenewWithTokens`].
    RenewWithTokens = 0x01c1, Request, since 7;
    /// [`crate::Request::Await`].
    Await = 0x01c2, Request, since 8;
    /// [`crate::Query::ListWaits`].
    ListWaits = 0x01c8, Request, since 8;
    /// [`crate::Request::ExplainWait`].
    ExplainWait = 0x01c9, Request, since 8;
    /// [`crate::Request::SetLimits`].
    SetLimits = 0x01d0, Request, since 7;
    /// [`crate::Query::Limits`].
    Limits = 0x01d1, Request, since 7;
    /// [`crate::Query::Search`].
    Search = 0x01d8, Request, since 8;
    /// [`crate::Request::StandBy`].
    StandBy = 0x01e0, Request, since 7;
    /// [`crate::Request::Unreached`].
    Unreached = 0x01e1, Request, since 7;
    /// [`crate::Request::SetService`].
    SetService = 0x01e8, Request, since 8;
    /// [`crate::Query::ListActions`].
    ListActions = 0x01e9, Request, since 9;
    /// [`crate::Request::ReleaseOverheld`].
    ReleaseOverheld = 0x01ea, Request, since 9;
    /// [`crate::Request::OnceOnOffer`].
    OnceOnOffer = 0x01f0, Request, since 7;
    /// [`crate::Request::StopRun`].
    StopRun = 0x01f1, Request, since 7;
    /// [`crate::Request::AcquirePlace`].
    AcquirePlace = 0x01f2, Request, since 7;
    /// [`crate::Request::ResizePool`].
    ResizePool = 0x01f3, Request, since 7;
    /// [`crate::Query::Pool`].
    Pool = 0x01f4, Request, since 7;
    /// [`crate::Query::ListPools`].
    ListPools = 0x01f5, Request, since 7;
    /// [`crate::Query::Overview`].
    Overview = 0x01f8, Request, since 7;
    /// [`crate::Query::FindLocks`].
    FindLocks = 0x01f9, Request, since 7;
    /// [`crate::Query::ListJobResults`].
    ListJobResults = 0x01fa, Request, since 7;
    /// [`crate::Query::DescribeSession`].
    DescribeSession = 0x01fb, Request, since 7;
    /// [`crate::Query::PartById`].
    PartById = 0x01fc, Request, since 7;
    /// [`crate::Query::PartByToken`].
    PartByToken = 0x01fd, Request, since 7;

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
    /// [`crate::Push::Events`].
    PushEvents = 0x0310, Push, since 1;
    /// [`crate::Push::Progress`].
    PushProgress = 0x0311, Push, since 1;
    /// [`crate::Push::WatchEnded`].
    PushWatchEnded = 0x0312, Push, since 1;

    /// Traffic between nodes; the body is theirs.
    Peer = 0x0401, Peer, since 1;
}

impl Kind {
    /// Its number on the wire.
    pub fn number(self) -> u16 {
        self as u16
    }

    /// Whether a [`crate::Request::WithToken`] may hold a request of this kind.
    pub fn goes_with_token(self) -> bool {
        matches!(
            self,
            Kind::OpenSession
                | Kind::OpenSessionFor
                | Kind::CloseSession
                | Kind::Await
                | Kind::ExplainWait
                | Kind::Acquire
                | Kind::Release
                | Kind::ReleaseOverheld
                | Kind::Cancel
                | Kind::Downgrade
                | Kind::Campaign
                | Kind::Proclaim
                | Kind::Put
                | Kind::Delete
                | Kind::Write
                | Kind::SetNote
                | Kind::Once
                | Kind::FinishRun
                | Kind::OnceOnOffer
                | Kind::StopRun
                | Kind::AcquirePlace
        )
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
