//! What version 7 adds: the reads for somebody on call.

use palisade_types::findings::{FoundLock, JobResult, LockState, SessionClaim, SessionKeys};
use palisade_types::overview::{MemberState, Overview};
use palisade_types::{RunState, SlotRun};

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (session, id, read) = (session(), RequestId(0xa1b2), read());
    let requests = [
        ("overview", Query::Overview),
        ("find locks", Query::FindLocks { state: LockState::Awaited, prefix: None, rows: 25 }),
        (
            "find locks, with prefix",
            Query::FindLocks { state: LockState::Led, prefix: Some(name("a/")), rows: 1 },
        ),
        (
            "list job results",
            Query::ListJobResults { failed: true, prefix: Some(name("n")), after: Some(name("na")), rows: 9 },
        ),
        ("describe session", Query::DescribeSession { session }),
    ];
    let members = vec![
        MemberState::new(NodeId(1), name("a:1"), true, None),
        MemberState::new(NodeId(4), name("d:1"), false, Some("node 4 does not answer".into())),
    ];
    let mut overview = Overview::new(name("prod"), NodeId(1), Some(NodeId(1)), members);
    overview.trouble = Some("the disk is full".into());
    overview.problems = overview.implied_problems();
    let it = &mut overview.load;
    (it.clock_ms, it.applied, it.sessions, it.held, it.waiters) = (1, LogIndex(2), 3, 4, 5);
    (it.longest_wait_ms, it.quarantined, it.failed_jobs, it.timed, it.timed_us) = (6, 7, 8, 9, 10);
    let lock = LockRow {
        key: name("k"),
        class: Class::Fenced,
        epoch: Epoch(7),
        holding: 0,
        holder: None,
        waiting: 2,
    };
    let locks = [Some(900), None].map(|waited_ms| FoundLock { lock: lock.clone(), waited_ms });
    let run = |state| SlotRun {
        key: name("job"),
        slot: name("mon"),
        state,
        tries: 1,
        epoch: Epoch(3),
        owner: None,
        ago_ms: 5,
    };
    let jobs =
        [Some(run(RunState::Done)), None].map(|success| JobResult::new(run(RunState::Lost), success, 2));
    let mut keys = SessionKeys::default();
    (keys.session, keys.owner, keys.cause) = (session, Some(name("host:1")), Some(Cause::Closed));
    keys.claims =
        [Some(Epoch(7)), None].map(|epoch| SessionClaim { key: name("k"), epoch, for_ms: 40 }).into();
    keys.values = vec![name("svc/a")];
    let replies = [
        ("overview", Reply::Overview(overview.into())),
        ("found locks", Reply::FoundLocks { read, rows: locks.into(), more: true }),
        ("job results", Reply::JobResults { read, rows: jobs.into(), more: false }),
        ("session keys", Reply::SessionKeys { read, keys: keys.into() }),
    ];
    let ask = |query| Message::Request(id, Request::Read { consistency: read.consistency, query });
    let requests = requests.map(|(name, query)| (format!("request {name}"), ask(query)));
    requests
        .into_iter()
        .chain(replies.map(|(name, reply)| (format!("reply {name}"), Message::Reply(id, reply))))
        .collect()
}
