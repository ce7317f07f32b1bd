//! Requests for other shards. Two shards that granted one key would make two holders, so no node relies on the routing of
//! its clients.

use alloc::format;
use alloc::string::ToString;

use palisade_types::{Mutant, OperatorAct, Refusal, SessionId, ShardId, shard_of};
use palisade_wire::{Query, Request};

use crate::config::ShardConfig;
use crate::refusals::bad;

/// Why a request is none for this shard.
pub(crate) fn refusal(config: &ShardConfig, request: &Request) -> Option<Refusal> {
    let (own, shards) = (config.shard, config.wal.shards);
    let elsewhere =
        |home: ShardId| format!("belongs to shard {home} of {shards}, but was sent to shard {own}");
    if let Some(key) = request.routed_by()
        && let home = shard_of(key, shards)
        && home != own
        && !config.mutants.has(Mutant::OtherShardsKeyTaken)
    {
        return Some(bad(&format!("the key or resource {}", elsewhere(home))));
    }
    if let Request::Write { write, .. } = request.inner()
        && let Err(stray) = write.as_ref().check_shard(shards)
    {
        return Some(bad(&stray.to_string()));
    }
    // This shard would call it forgotten, while it may live. One of no shard at all is just unknown.
    let session = find_session(request, &|session| session.shard != own && session.shard.0 < shards)?;
    Some(bad(&format!("session {session} {}", elsewhere(session.shard))))
}

fn find_session(request: &Request, is_meant: &dyn Fn(&SessionId) -> bool) -> Option<SessionId> {
    match request {
        Request::Attach { session, .. }
        | Request::CloseSession { session }
        | Request::Await { session, .. }
        | Request::ExplainWait { session, .. }
        | Request::Acquire { session, .. }
        | Request::AcquirePlace { session, .. }
        | Request::Release { session, .. }
        | Request::ReleaseOverheld { session, .. }
        | Request::Cancel { session, .. }
        | Request::Downgrade { session, .. }
        | Request::Campaign { session, .. }
        | Request::Proclaim { session, .. }
        | Request::Put { session, .. }
        | Request::Delete { session, .. }
        | Request::Write { session, .. }
        | Request::SetNote { session, .. }
        | Request::Once { session, .. }
        | Request::OnceOnOffer { session, .. }
        | Request::FinishRun { session, .. }
        | Request::StopRun { session, .. }
        | Request::Operate {
            act: OperatorAct::ReportDead { session } | OperatorAct::Evict { session },
            ..
        }
        | Request::Read {
            query:
                Query::DescribeSession { session } | Query::PartById { session } | Query::TakenBy { session, .. },
            ..
        } => Some(*session).filter(is_meant),
        Request::Renew { sessions } => sessions.iter().copied().find(is_meant),
        Request::AttachMany { sessions } | Request::RenewWithTokens { sessions } => {
            sessions.iter().map(|(_, session)| *session).find(is_meant)
        }
        Request::WithToken { request, .. } => find_session(request, is_meant),
        _ => None,
    }
}
