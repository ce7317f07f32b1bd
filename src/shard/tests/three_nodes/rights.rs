//! The table of rights in the manual, row by row.

use std::num::NonZeroU16;

use palisade_types::access::{Rule, Verb};
use palisade_types::findings::LockState;
use palisade_types::history::{HistoryPosition, HistoryQuery};
use palisade_types::reservation::{NewReservation, ReservationChange, ReservationOrder};
use palisade_types::schedules::{JobChange, JobUpdate};
use palisade_types::search::Search;
use palisade_types::write::{Change, Write};
use palisade_types::{Epoch, PoolSize, Selector, ServiceOrder, SnapshotId, Value};
use palisade_wire::{Group, Kind};

use super::access::{is_not_allowed, name, set_access, watch};
use super::*;

const TABLE: &str = include_str!("../../../../docs/internals/access.md");

/// Each request that the table names, with its verbs and what they are needed for.
pub(super) fn rows() -> Vec<(&'static str, Vec<Verb>, &'static str)> {
    let words = |cell: &'static str| cell.split('`').skip(1).step_by(2);
    let mut rows = Vec::new();
    for line in TABLE.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = line.split('|').collect();
        let verbs: Vec<Verb> = words(cells[2]).map(|word| Verb::parse(word).expect("a verb")).collect();
        rows.extend(words(cells[1]).map(|what| (what, verbs.clone(), cells[3].trim())));
    }
    rows
}

/// A request about the key "k", which the session holds under ticket 1.
pub(super) fn request(what: &str, session: SessionId) -> Request {
    let (key, ticket, holds, token) = (key(), Ticket(2), Ticket(1), SessionToken(1));
    let (value, wait) = (Value::from(&b"v"[..]), Wait::No);
    let operate = |act| Request::Operate { by: name("ann"), reason: name("a test"), act };
    match what {
        "OpenSession" => {
            Request::OpenSession { token: SessionToken(2), ttl_ms: 0, owner: None, incarnation: None }
        }
        "OpenSessionFor" => Request::OpenSessionFor {
            name: name("cn:a/b"),
            token: SessionToken(2),
            ttl_ms: 0,
            tags: Box::default(),
        },
        "Attach" => Request::Attach { token, session },
        "Renew" => Request::Renew { sessions: vec![session] },
        "RenewWithTokens" => Request::RenewWithTokens { sessions: vec![(token, session)] },
        "Await" => Request::Await { session, tickets: vec![ticket] },
        "ExplainWait" => Request::ExplainWait { session, ticket, holding: Default::default() },
        "CloseSession" => Request::CloseSession { session },
        "ReleaseOverheld" => Request::ReleaseOverheld { session, ticket: holds },
        "Release" => Request::Release { session, ticket: holds },
        "Cancel" => Request::Cancel { session, ticket: holds },
        "FinishRun" => Request::FinishRun { session, ticket, holds, status: 0 },
        "Acquire" => acquire(session, 2),
        "Campaign" => Request::Campaign { session, ticket, key, value, wait },
        "OnceOnOffer" => {
            Request::OnceOnOffer { session, ticket, key, slot: name("s"), tries: NonZeroU16::MIN, wait }
        }
        "StopRun" => Request::StopRun { session, ticket, holds, status: 1 },
        "AcquirePlace" => {
            let (class, size, on_death) = (Class::Advisory, PoolSize::MAX, OnDeath::Release);
            Request::AcquirePlace { session, ticket, key, class, resource: None, size, wait, on_death }
        }
        "JoinPool" | "Share" | "Register" | "AcquireStep" | "Reserve" => of_fleets(what, session),
        _ if what.starts_with("ChangeReservation") => of_fleets(what, session),
        "ResizePool" => Request::ResizePool { key, from: PoolSize::MAX, to: PoolSize::MAX },
        "SetService" => {
            let (as_of, by, reason) = (Revision(0), name("ann"), name("a test"));
            Request::SetService(
                ServiceOrder { key, place: None, in_service: false, as_of, by, reason }.into(),
            )
        }
        "UpdateJob of an operator" => {
            Request::UpdateJob(JobUpdate { key, change: JobChange::Undeclare }.into())
        }
        "UpdateJob of a host" => {
            let change = JobChange::Processes { epoch: Epoch(1), are_alive: false, names: name("upload") };
            Request::UpdateJob(JobUpdate { key, change }.into())
        }
        "Downgrade" => Request::Downgrade { session, ticket, holds },
        "Proclaim" => Request::Proclaim { session, ticket, leads: holds, value },
        "SetNote" => Request::SetNote { session, ticket, holds, value, release: false },
        "ClaimResource" => Request::ClaimResource { resource: name("r"), key },
        "Put" => Request::Put { session, ticket, key, value },
        "Delete" => Request::Delete { session, ticket, key },
        "Write" => {
            let write = Write::new(&[], &[Change::Delete { key: &key }]).expect("a write");
            Request::Write { session, ticket, write }
        }
        "Watch key" => watch(Selector::Key(key)),
        "Watch prefix" => watch(Selector::Prefix(key)),
        "Watch keys" => watch(Selector::Keys),
        "Watch sessions" => watch(Selector::Sessions),
        "Unwatch" => Request::Unwatch { watch: 1 },
        "Status" => Request::Status,
        "StandBy" => Request::StandBy,
        "Unreached" => Request::Unreached { leader: NodeId(1), client: 1 },
        "SetLimits" => Request::SetLimits { changes: Default::default(), if_revision: Revision(0) },
        "SetAccess" => set_access(vec![], vec![]),
        "Operate force-release" => operate(OperatorAct::ForceRelease { key, epoch: Epoch(1) }),
        "Operate retire" => operate(OperatorAct::Retire { key, epoch: Epoch(1) }),
        "Operate report-dead" => operate(OperatorAct::ReportDead { session }),
        "Operate evict" => operate(OperatorAct::Evict { session }),
        "Operate transfer" => transfer(99, None),
        "Operate add-member" => operate(OperatorAct::AddMember {
            node: NodeId(4),
            incarnation: Incarnation(4),
            address: name("d:1"),
        }),
        "OperateForced transfer" => {
            let act = OperatorAct::Transfer { term: Term(99), to: None };
            Request::OperateForced { by: name("ann"), reason: name("a test"), act }
        }
        "Operate change-voters" => operate(OperatorAct::ChangeVoters { come: Some(NodeId(9)), go: None }),
        read => Request::Read { consistency: Consistency::Linearizable, query: query(read, session) },
    }
}

fn of_fleets(what: &str, session: SessionId) -> Request {
    let (key, ticket, holds, value, wait) = (key(), Ticket(2), Ticket(1), Value::from(&b"v"[..]), Wait::No);
    match what {
        "JoinPool" => {
            let (class, size) = (Class::Advisory, PoolSize::MAX);
            Request::JoinPool { session, ticket, key, class, resource: None, size, max_places: size }
        }
        "Share" => Request::Share { session, ticket, key },
        "Register" => Request::Register {
            session,
            ticket,
            key,
            value,
            registration: core::num::NonZeroU64::MIN,
            replace: true,
        },
        "AcquireStep" => {
            let (class, mode, on_death) = (Class::Advisory, Mode::Exclusive, OnDeath::Release);
            let (resource, reservation) = (None, name("run").into());
            Request::AcquireStep { session, ticket, key, class, resource, mode, wait, on_death, reservation }
        }
        "Reserve" => {
            let new = NewReservation {
                key,
                id: name("run"),
                by: name("ann"),
                reason: name("a test"),
                for_ms: None,
            };
            Request::Reserve { session, holds, new: new.into() }
        }
        _ => {
            let change = match what {
                "ChangeReservation confirm" => ReservationChange::Confirm,
                "ChangeReservation extend" => ReservationChange::Extend { for_ms: 1 },
                _ => ReservationChange::End { by: name("ann") },
            };
            Request::ChangeReservation(ReservationOrder { key, id: name("run"), change }.into())
        }
    }
}

fn query(what: &str, session: SessionId) -> Query {
    let (prefix, key, rows, start) = (Some(key()), key(), 9, Revision(0));
    match what {
        "Describe" => Query::Describe { key },
        "KeyActors" => Query::KeyActors { key },
        "History" => {
            let below = HistoryPosition::START;
            Query::History(Box::new(HistoryQuery { key, since_ms: 0, until_ms: u64::MAX, below, rows }))
        }
        "RecentHolders" => Query::RecentHolders { key },
        "TakenBy" => Query::TakenBy { key, session, epoch: Epoch(1) },
        "Get" => Query::Get { key },
        "GetNote" => Query::GetNote { key },
        "ListRuns" => Query::ListRuns { key, before: None, rows },
        "ListValues" => Query::ListValues { prefix, after: None, rows },
        "ListNotes" => Query::ListNotes { prefix, after: None, rows },
        "ListJobs" => Query::ListJobs { prefix, after: None, rows },
        "ListJobResults" => Query::ListJobResults { failed: false, prefix, after: None, rows },
        "JobRecord" => Query::JobRecord { key },
        "ListJobRecords" => Query::ListJobRecords { expected: false, prefix, after: None, rows },
        "FindLocks" => Query::FindLocks { state: LockState::Any, prefix, rows },
        "DescribeSession" => Query::DescribeSession { session },
        "PartById" => Query::PartById { session },
        "PartByToken" => Query::PartByToken { token: SessionToken(1) },
        "Overview" => Query::Overview,
        "Pool" => Query::Pool { key },
        "ListPoolMembers" => Query::PoolMembers { key },
        "ListPools" => Query::ListPools { prefix, after: None, rows },
        "ListReservations" => Query::ListReservations { prefix, after: None, rows },
        "ListWaits" => Query::ListWaits { also: None, from: 0 },
        "Search" => Query::Search(Search { values: false, text: None, prefix, after: None, rows }.into()),
        "ListLocks" => Query::ListLocks { after: None, rows },
        "ListSessions" => Query::ListSessions { after: None, rows },
        "SessionActors" => Query::SessionActors { sessions: vec![session] },
        "ListAllActions" => Query::ListAllActions { after: start, rows },
        "ListOperatorActs" => Query::ListOperatorActs { after: start, rows },
        "ListResources" => Query::ListResources { conflicts: false, after: None, rows },
        "Audit" => Query::Audit { after: start, skip: 0, rows },
        "ListMembers" => Query::Members,
        "Health" => Query::Health,
        "Host" => Query::Host,
        "PlanBackup" => Query::PlanBackup,
        "HoldWrites" => Query::HoldWrites { hold: 1, ms: 0 },
        "PlanHeldBackup" => Query::PlanHeldBackup { hold: 1 },
        "ReadSnapshot" => Query::ReadSnapshot {
            id: SnapshotId {
                last: LogIndex(0),
                term: Term(1),
                chain: 0,
                clock_ms: 0,
                bytes: 1,
                chunks: 1,
                digest: 0,
            },
            chunk: 0,
        },
        "ReadBlocks" => Query::ReadBlocks { after: LogIndex(0), upto: LogIndex(0) },
        "Usage" => Query::Usage { own: false, after: None, rows },
        "Limits" => Query::Limits,
        "Access" => Query::Access,
        "WhoAmI" => Query::WhoAmI,
        other => panic!("{other} needs a sample"),
    }
}

#[test]
fn every_kind_of_request_has_a_row() {
    let kinds: Vec<Kind> =
        rows().iter().map(|(what, ..)| request(what, SessionId::default()).kind()).collect();
    for kind in Kind::ALL.iter().filter(|kind| kind.group() == Group::Request && **kind != Kind::WithToken) {
        assert!(kinds.contains(kind), "add {kind:?} to the table in docs/internals/access.md");
    }
}

/// Whether a name with these rights gets past them with a request about a session of "cn:a". A follower must say the same
/// as the leader, or send the client there.
fn passes(what: &str, who: &str, rights: &[(Verb, &str)]) -> bool {
    let passes = passes_as(what, who, rights, |request| request);
    if request(what, SessionId::default()).kind().goes_with_token() {
        assert_eq!(passes_as(what, who, rights, tokens::with_token), passes, "{what} with its token");
    }
    passes
}

fn passes_as(what: &str, who: &str, rights: &[(Verb, &str)], wrap: fn(Request) -> Request) -> bool {
    let mut c = roll::risen(|_| ());
    let owner = c.connect(&["cn:a"]);
    let session = c.open();
    let (leader, follower) = (c.leader().expect("a leader"), c.follower());
    c.ask(leader, acquire(session, 1));
    let rule = |&(verb, prefix): &(Verb, &str)| {
        Rule::new(&[who], &[verb], &[if verb.has_keys() { prefix } else { "" }])
    };
    c.apply(rights.iter().map(rule).chain([Rule::new(&["cn:a/b"], &[Verb::Lock], &[""])]).collect(), vec![]);
    c.conn = if who == "cn:a" { owner } else { c.connect(&[who]) };
    let request = wrap(request(what, session));
    let is_refused = |reply: &Reply| match reply {
        Reply::Refused(Refusal::NotAttached { .. }) => true,
        Reply::Renewed { refused } => !refused.is_empty(),
        Reply::RenewedWithTokens { refused, .. } => !refused.is_empty(),
        reply => is_not_allowed(reply),
    };
    let (elsewhere, last) = (c.ask(follower, request.clone()), c.nodes[leader].shard.status().last);
    let refused = is_refused(&c.ask(leader, request.clone()));
    match request {
        Request::Read { .. }
        | Request::Watch { .. }
        | Request::Unwatch { .. }
        | Request::Status
        | Request::StandBy
        | Request::Unreached { .. } => {
            assert_eq!(is_refused(&elsewhere), refused, "{what}: {elsewhere:?}");
        }
        _ => assert!(matches!(elsewhere, Reply::Refused(Refusal::NotLeader { .. })), "{what}: {elsewhere:?}"),
    }
    assert!(!refused || c.nodes[leader].shard.status().last == last, "refusing {what} has cost a log entry");
    !refused
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn the_right_of_a_row_is_enough_and_all_others_together_are_not() {
    for (what, verbs, scope) in rows() {
        let others = Verb::ALL.iter().filter(|verb| !verbs.contains(verb));
        let mut others: Vec<(Verb, &str)> = others.map(|verb| (*verb, "")).collect();
        let (enough, too_little) = match scope {
            "everybody" | "its own session" => {
                assert!(passes(what, "cn:a", &[]), "{what}");
                assert_eq!(passes(what, "cn:thief", &others), scope == "everybody", "{what}");
                continue;
            }
            "the key" => ("k", Some("k/")),
            "a key with the prefix" => ("k/", Some("j")),
            "all keys" => ("", Some("k")),
            "any key" | "the cluster" => ("j", None),
            other => panic!("{other} is no scope"),
        };
        assert!(verbs.iter().all(|verb| passes(what, "cn:a", &[(*verb, enough)])), "{what}");
        others.extend(too_little.map(|prefix| (verbs[0], prefix)));
        assert!(!passes(what, "cn:a", &others), "{what}");
    }
}
