//! Shard 0 of four, and clients that do not route.

use std::collections::BTreeSet;

use palisade_types::write::{Change, Guard, Write};
use palisade_types::{Mutant, Mutants};
use palisade_wire::Kind;

use super::*;

/// One of every kind of message.
#[path = "../../../../net/wire/tests/samples/mod.rs"]
#[allow(dead_code, reason = "only the requests are used")]
mod samples;

fn belongs_to(reply: Reply, shard: u32) {
    let words = format!("belongs to shard {shard} of 4, but was sent to shard 0");
    assert!(
        matches!(&reply, Reply::Refused(Refusal::BadRequest { reason })
                if reason.message().contains(&words)),
        "{reply:?}"
    );
}

#[test]
fn keys_of_other_shards_are_refused_with_the_right_shard() {
    let mut node = Node::start_with(|config| config.wal.shards = 4);
    let session = node.open(7, 10_000);
    let name = |text: &str| Key::new(text).expect("a valid test value");
    // Their CRCs end in 0, 3 and 1.
    let [own, other, resource] = ["d", "a", "b"];
    belongs_to(node.acquire(session, 1, other, Wait::No), 3);
    belongs_to(node.acquire(session, 1, "d/{a}", Wait::No), 3);
    belongs_to(node.read(Query::Describe { key: name(other) }), 3);
    let with_token = |request| Request::WithToken { token: SessionToken(7), request: Box::new(request) };
    belongs_to(node.ask(with_token(acquire(session, 1, other, Wait::No))), 3);
    belongs_to(node.ask(Request::ClaimResource { resource: name(resource), key: name(own) }), 1);
    let delete = |key| Change::Delete { key };
    let stray_guard = [Guard::Revision { key: other, modified: Revision(0) }];
    for (guards, changes) in [(&[][..], &[delete(own), delete(other)][..]), (&stray_guard, &[delete(own)])] {
        let write = Write::new(guards, changes).expect("a valid write");
        let reply = node.ask(with_token(Request::Write { session, ticket: Ticket(1), write }));
        assert!(format!("{reply:?}").contains("are in different shards"), "{reply:?}");
    }

    assert_eq!(node.epoch(session, 1, own), 1, "no refusal has used up the ticket");
    let claimed = node.ask(Request::ClaimResource { resource: name(own), key: name(other) });
    assert!(
        !matches!(claimed, Reply::Refused(_)),
        "a resource is claimed for keys of any shard: {claimed:?}"
    );
}

/// The sessions that must belong to the shard that is asked. No arm has a wildcard, so a new request must be put here.
fn sessions_in(request: &mut Request) -> Vec<&mut SessionId> {
    use {OperatorAct as A, Query as Q, Request as R};
    match request {
        R::Attach { session, .. }
        | R::CloseSession { session }
        | R::Await { session, .. }
        | R::ExplainWait { session, .. }
        | R::Acquire { session, .. }
        | R::AcquirePlace { session, .. }
        | R::AcquireStep { session, .. }
        | R::Reserve { session, .. }
        | R::Release { session, .. }
        | R::ReleaseOverheld { session, .. }
        | R::Cancel { session, .. }
        | R::Downgrade { session, .. }
        | R::Campaign { session, .. }
        | R::Proclaim { session, .. }
        | R::JoinPool { session, .. }
        | R::Share { session, .. }
        | R::Register { session, .. }
        | R::Put { session, .. }
        | R::Delete { session, .. }
        | R::Write { session, .. }
        | R::SetNote { session, .. }
        | R::OnceOnOffer { session, .. }
        | R::FinishRun { session, .. }
        | R::StopRun { session, .. } => vec![session],
        R::Renew { sessions } => sessions.iter_mut().collect(),
        R::RenewWithTokens { sessions } => sessions.iter_mut().map(|(_, session)| session).collect(),
        R::WithToken { request, .. } => sessions_in(request),
        R::Operate { act, .. } | R::OperateForced { act, .. } => match act {
            A::ReportDead { session } | A::Evict { session } => vec![session],
            A::ForceRelease { .. } | A::Retire { .. } | A::Transfer { .. } | A::Restore { .. } => vec![],
            A::AddMember { .. } | A::ChangeVoters { .. } => vec![],
        },
        R::Read { query, .. } => match query {
            Q::DescribeSession { session } | Q::PartById { session } => vec![session],
            Q::TakenBy { session, .. } => vec![session],
            Q::History(_) | Q::PoolMembers { .. } | Q::RecentHolders { .. } | Q::ListReservations { .. } => {
                vec![]
            }
            // The first names only where a page begins. The second leaves out the sessions that it does not know.
            Q::ListSessions { .. } | Q::SessionActors { .. } => vec![],
            Q::Describe { .. } | Q::Get { .. } | Q::GetNote { .. } | Q::Pool { .. } => vec![],
            Q::KeyActors { .. } | Q::FindLocks { .. } | Q::PartByToken { .. } | Q::Audit { .. } => vec![],
            Q::ListLocks { .. } | Q::ListValues { .. } | Q::ListNotes { .. } | Q::ListPools { .. } => vec![],
            Q::ListRuns { .. } | Q::ListJobs { .. } | Q::ListJobResults { .. } => vec![],
            Q::Usage { .. } | Q::Search(_) | Q::JobRecord { .. } | Q::ListJobRecords { .. } => vec![],
            Q::ListResources { .. }
            | Q::ListOperatorActs { .. }
            | Q::ListAllActions { .. }
            | Q::ListWaits { .. } => vec![],
            Q::Overview | Q::Members | Q::Host | Q::Health | Q::Limits | Q::Access | Q::WhoAmI => vec![],
            Q::PlanBackup
            | Q::HoldWrites { .. }
            | Q::PlanHeldBackup { .. }
            | Q::ReadSnapshot { .. }
            | Q::ReadBlocks { .. } => vec![],
        },
        R::OpenSession { .. } | R::OpenSessionFor { .. } | R::Watch { .. } | R::Unwatch { .. } => vec![],
        R::ClaimResource { .. } | R::ResizePool { .. } | R::SetAccess { .. } | R::SetLimits { .. } => vec![],
        R::SetService(_) | R::UpdateJob(_) | R::ChangeReservation(_) => vec![],
        R::Status | R::StandBy | R::Unreached { .. } => vec![],
    }
}

#[test]
fn every_request_that_names_a_session_of_another_shard_is_refused() {
    let mut node = Node::start_with(|config| {
        config.wal.shards = 4;
        // The keys of the samples belong to any shard, and must not be the reason for a refusal.
        config.mutants = Mutants::only(Mutant::OtherShardsKeyTaken);
    });
    let own = node.open(7, 10_000);
    let (mut naming, mut refused) = (BTreeSet::new(), BTreeSet::new());
    for (_, message) in samples::all() {
        let samples::Message::Request(_, mut request) = message else { continue };
        if format!("{request:?}").contains("session:") {
            naming.insert(request.kind());
        }
        for foreign in 0..sessions_in(&mut request).len() {
            for (at, session) in sessions_in(&mut request).into_iter().enumerate() {
                *session = SessionId { shard: ShardId(if at == foreign { 2 } else { 0 }), ..own };
            }
            belongs_to(node.ask(request.clone()), 2);
            refused.insert(request.kind());
        }
    }
    naming.extend([Kind::Renew, Kind::RenewWithTokens]);
    assert_eq!(refused, naming);
}
