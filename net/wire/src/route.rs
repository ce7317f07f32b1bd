//! Which shard a request is for. Clients route by this, and nodes refuse by it.

use palisade_types::{OperatorAct, Selector};

use crate::{Query, Request};

impl Request {
    /// The key or resource whose [shard](palisade_types::shard_of) alone takes this request, if it names one.
    pub fn routed_by(&self) -> Option<&str> {
        match self {
            Request::Acquire { key, .. }
            | Request::AcquirePlace { key, .. }
            | Request::Campaign { key, .. }
            | Request::Once { key, .. }
            | Request::OnceOnOffer { key, .. }
            | Request::Put { key, .. }
            | Request::Delete { key, .. }
            | Request::ResizePool { key, .. }
            | Request::Operate { act: OperatorAct::ForceRelease { key, .. }, .. } => Some(key),
            Request::SetService(order) => Some(&order.key),
            Request::Write { write, .. } => Some(write.as_ref().first_key()),
            // In the key's shard it would not meet the keys of other shards.
            Request::ClaimResource { resource, .. } => Some(resource),
            Request::Read { query, .. } => query.routed_by(),
            Request::WithToken { request, .. } => request.routed_by(),
            Request::Operate {
                // Any shard may have a resource that the retired key has claimed.
                act:
                    OperatorAct::Retire { .. }
                    | OperatorAct::ReportDead { .. }
                    | OperatorAct::Evict { .. }
                    | OperatorAct::Transfer { .. }
                    | OperatorAct::Restore { .. }
                    | OperatorAct::AddMember { .. }
                    | OperatorAct::ChangeVoters { .. },
                ..
            } => None,
            Request::Watch { selector, .. } => match selector {
                Selector::Key(key) => Some(key),
                Selector::Prefix(_) | Selector::Keys | Selector::Sessions => None,
            },
            Request::OpenSession { .. }
            | Request::OpenSessionFor { .. }
            | Request::Attach { .. }
            | Request::AttachMany { .. }
            | Request::Renew { .. }
            | Request::RenewWithTokens { .. }
            | Request::CloseSession { .. }
            | Request::Await { .. }
            | Request::ExplainWait { .. }
            | Request::Release { .. }
            | Request::ReleaseOverheld { .. }
            | Request::Cancel { .. }
            | Request::Downgrade { .. }
            | Request::Proclaim { .. }
            | Request::SetNote { .. }
            | Request::FinishRun { .. }
            | Request::StopRun { .. }
            | Request::Unwatch { .. }
            | Request::SetAccess { .. }
            | Request::SetLimits { .. }
            | Request::Status
            | Request::StandBy
            | Request::Unreached { .. } => None,
        }
    }
}

impl Query {
    /// As [`Request::routed_by`].
    pub fn routed_by(&self) -> Option<&str> {
        match self {
            Query::Describe { key }
            | Query::Get { key }
            | Query::GetNote { key }
            | Query::ListRuns { key, .. }
            | Query::Pool { key }
            | Query::KeyActors { key } => Some(key),
            Query::RecentHolders { key } | Query::TakenBy { key, .. } => Some(key),
            Query::History(query) => Some(&query.key),
            Query::ListLocks { .. }
            | Query::Search(_)
            | Query::ListSessions { .. }
            | Query::ListOperatorActs { .. }
            | Query::ListActions { .. }
            | Query::ListValues { .. }
            | Query::ListResources { .. }
            | Query::ListNotes { .. }
            | Query::ListJobs { .. }
            | Query::ListPools { .. }
            | Query::ListJobResults { .. }
            | Query::FindLocks { .. }
            | Query::DescribeSession { .. }
            | Query::ListWaits { .. }
            | Query::PartById { .. }
            | Query::PartByToken { .. }
            | Query::SessionActors { .. }
            | Query::Overview
            | Query::Members
            | Query::Host
            | Query::Health
            | Query::Limits
            | Query::Access
            | Query::WhoAmI
            | Query::Audit { .. }
            | Query::PlanBackup
            | Query::ReadSnapshot { .. }
            | Query::ReadBlocks { .. } => None,
        }
    }
}
