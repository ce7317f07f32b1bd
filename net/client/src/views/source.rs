//! Where the reads of a view go, and how their replies become values.

use palisade_client_core::Query;
use palisade_types::access::AccessReport;
use palisade_types::actions::ActionRow;
use palisade_types::findings::{FoundLock, JobResult, SessionKeys, SessionPart};
use palisade_types::history::HistoryPage;
use palisade_types::pool::PoolMember;
use palisade_types::reply::ClusterReport;
use palisade_types::reservation::Reservation;
use palisade_types::schedules::JobRecord;
use palisade_types::search::Matches;
use palisade_types::{
    Actor, Description, LimitsReport, LockRow, Note, NoteRow, OperatorRow, PoolRow, Refusal, Reply,
    ResourceRow, SessionId, SessionRow, ShardId, SlotRun, ValueRow,
};

use super::answer::{Answer, Page};
use crate::cluster::client::unexpected;
use crate::errors::error::CallError;

/// The error of a [`Source`].
pub trait Fault: From<CallError> + Clone + Send + Sync {
    /// The node has answered with what belongs to another kind of request.
    fn unexpected(reply: &Reply) -> Self;
    /// Whether the caller lacks a permission.
    fn is_not_allowed(&self) -> bool;
    /// Whether the session of an operator's action has already ended.
    fn is_session_ended(&self) -> bool;
}

impl Fault for CallError {
    fn unexpected(reply: &Reply) -> CallError {
        unexpected(reply)
    }

    fn is_not_allowed(&self) -> bool {
        CallError::is_not_allowed(self)
    }

    fn is_session_ended(&self) -> bool {
        matches!(self, CallError::Refused(Refusal::SessionEnded { .. }))
    }
}

/// A cluster, as one caller reads it at one consistency level.
pub trait Source: Sync {
    /// Why a read fails.
    type Error: Fault;

    /// How many shards the cluster has.
    fn shards(&self) -> impl Future<Output = Result<u32, Self::Error>> + Send;

    /// The shards that a list covers.
    fn reach(&self) -> impl Future<Output = Result<Vec<ShardId>, Self::Error>> + Send;

    /// Asks one shard, or else merges the answers of all shards that the query concerns.
    fn ask(
        &self,
        shard: Option<ShardId>,
        query: Query,
    ) -> impl Future<Output = Result<Reply, Self::Error>> + Send;

    /// The value in the reply to [`Source::ask`].
    fn fetch_in<T: FromReply>(
        &self,
        shard: Option<ShardId>,
        query: Query,
    ) -> impl Future<Output = Result<T, Self::Error>> + Send {
        async move { T::from_reply(self.ask(shard, query).await?) }
    }

    /// The same, from the shards that the query concerns.
    fn fetch<T: FromReply>(&self, query: Query) -> impl Future<Output = Result<T, Self::Error>> + Send {
        self.fetch_in(None, query)
    }
}

/// The value in one kind of reply.
pub trait FromReply: Sized {
    /// # Errors
    /// If the reply is of another kind.
    fn from_reply<E: Fault>(reply: Reply) -> Result<Self, E>;
}

macro_rules! from_reply {
    (pages { $($reply:ident: $row:ty,)* } answers { $($one:ident.$field:ident: $kind:ty = $value:expr,)* }) => {
        $(from_reply!(Page<$row>: Reply::$reply { read, rows, more } => Page { rows, more, read });)*
        $(from_reply!(Answer<$kind>: Reply::$one { read, $field } => Answer { value: $value, read });)*
    };
    ($kind:ty: $reply:pat => $value:expr) => {
        impl FromReply for $kind {
            fn from_reply<E: Fault>(reply: Reply) -> Result<$kind, E> {
                match reply {
                    $reply => Ok($value),
                    other => Err(E::unexpected(&other)),
                }
            }
        }
    };
}

from_reply! {
    pages {
        Actions: ActionRow, FoundLocks: FoundLock, JobRecords: JobRecord, JobResults: JobResult, Locks: LockRow,
        Notes: NoteRow, OperatorActs: OperatorRow, Pools: PoolRow, Resources: ResourceRow, Runs: SlotRun,
        PoolMembers: PoolMember, Reservations: Reservation, Sessions: SessionRow, Values: ValueRow,
    }
    answers {
        Access.report: AccessReport = *report,
        Actors.rows: Vec<(SessionId, Actor)> = rows,
        Described.description: Description = *description,
        History.page: HistoryPage = *page,
        Limits.report: LimitsReport = *report,
        Matches.matches: Matches = *matches,
        Members.report: ClusterReport = *report,
        Note.note: Option<Note> = note,
        Part.part: Option<SessionPart> = part.map(|part| *part),
        SessionKeys.keys: SessionKeys = *keys,
        Value.row: Option<ValueRow> = row.map(|row| *row),
    }
}
