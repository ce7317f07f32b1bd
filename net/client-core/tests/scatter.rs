//! Reads of several shards, as one.

use palisade_client_core::Query;
use palisade_client_core::scatter::{merge, split};
use palisade_types::findings::{FoundLock, JobResult, LockState};
use palisade_types::limits::PAGE_VALUE_BYTES_MAX;
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::search::{Match, Matches, Search};
use palisade_types::{
    Actor, Caller, Class, Epoch, LockRow, Name, Note, NoteRow, PoolRow, PoolSize, Refusal, Reply,
    ResourceRow, Revision, Rng, RunState, SessionId, SessionRow, ShardId, SlotRun, Value, ValueRow, shard_of,
};

const READ: ReadMark = ReadMark { consistency: Consistency::Linearizable, revision: Revision(10) };
const LISTS: u64 = 8;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn asked(query: &Query, shards: u32) -> Vec<u32> {
    split(query, shards).unwrap().into_iter().map(|(shard, _)| shard.0).collect()
}

fn lock(key: Name) -> LockRow {
    LockRow { key, class: Class::Advisory, epoch: Epoch(1), holding: 0, holder: None, waiting: 0 }
}

fn note(key: Name, bytes: usize) -> NoteRow {
    NoteRow { key, note: Note { value: vec![0; bytes].into(), epoch: Epoch(1) } }
}

/// Keys stand for sessions too: the id of a key is its shard and its number.
fn session_of(key: &str, shards: u32) -> SessionId {
    SessionId { shard: shard_of(key, shards), opened: Revision(key.parse().unwrap()) }
}

fn query(list: u64, after: Option<&Name>, rows: u32, shards: u32) -> Query {
    let (prefix, after) = (None, after.cloned());
    match list {
        0 => Query::ListSessions { after: after.map(|key| session_of(&key, shards)), rows },
        1 => Query::ListLocks { after, rows },
        2 => Query::ListValues { prefix, after, rows },
        3 => Query::ListNotes { prefix, after, rows },
        4 => Query::ListJobs { prefix, after, rows },
        5 => Query::ListJobResults { failed: false, prefix, after, rows },
        6 => Query::ListPools { prefix, after, rows },
        _ => Query::ListResources { conflicts: false, after, rows },
    }
}

fn page(list: u64, keys: &[Name], more: bool, read: ReadMark, shards: u32) -> Reply {
    let keys = keys.iter().cloned();
    let (state, epoch, at) = (RunState::Done, Epoch(1), Revision(1));
    let run = |key| SlotRun { key, slot: name("s"), state, tries: 1, epoch, owner: None, ago_ms: 0 };
    let result = |key| JobResult::new(run(key), None, 0);
    let session = |key: Name| SessionRow {
        session: session_of(&key, shards),
        owner: None,
        incarnation: None,
        ttl_ms: 1,
        held: 0,
        waiting: 0,
        quarantined: false,
        values: 0,
    };
    let value = |key| ValueRow {
        key,
        value: Value::default(),
        session: SessionId::default(),
        owner: None,
        created: at,
        modified: at,
        ending: false,
    };
    let resource = |resource| ResourceRow { resource, count: 0, keys: Vec::new() };
    match list {
        0 => Reply::Sessions { read, rows: keys.map(session).collect(), more },
        1 => Reply::Locks { read, rows: keys.map(lock).collect(), more },
        2 => Reply::Values { read, rows: keys.map(value).collect(), more },
        3 => Reply::Notes { read, rows: keys.map(|key| note(key, 1)).collect(), more },
        4 => Reply::Runs { read, rows: keys.map(run).collect(), more },
        5 => Reply::JobResults { read, rows: keys.map(result).collect(), more },
        6 => Reply::Pools {
            read,
            rows: keys.map(|key| PoolRow::new(key, PoolSize::MAX, 0, 0)).collect(),
            more,
        },
        _ => Reply::Resources { read, rows: keys.map(resource).collect(), more },
    }
}

#[test]
fn paging_through_the_merge_gives_the_sorted_union_however_short_the_pages_of_shards_are() {
    for seed in 0..600 {
        let mut rng = Rng::new(seed);
        let (list, shards) = (seed % LISTS, rng.between(1, 6) as u32);
        let mut all: Vec<Name> =
            (100..160).filter(|_| rng.per_mille(600)).map(|n| name(&n.to_string())).collect();
        if list == 0 {
            all.sort_by_key(|key| session_of(key, shards));
        }
        let sum = ReadMark { revision: Revision(10 * u64::from(shards)), ..READ };
        let mut seen = 0;
        for round in 0.. {
            assert!(round < 1_000, "seed {seed} does not get on");
            let (rows, left) = (rng.between(1, 12) as usize, &all[seen..]);
            let query = query(list, all[..seen].last(), rows as u32, shards);
            let mut is_short = false;
            let answer = |(shard, _)| {
                let own: Vec<Name> =
                    left.iter().filter(|key| shard_of(key, shards) == shard).cloned().collect();
                let most = if rng.per_mille(200) { rng.below(rows as u64) as usize } else { rows };
                is_short |= most < rows;
                page(list, &own[..most.min(own.len())], own.len() > most, READ, shards)
            };
            let merged = merge(&query, split(&query, shards).unwrap().into_iter().map(answer).collect());
            let full = rows.min(left.len());
            let is_right = |n: &usize| merged == page(list, &left[..*n], *n < left.len(), sum, shards);
            let n = (0..=full).find(is_right).unwrap_or_else(|| panic!("seed {seed}: {merged:?}"));
            assert!(is_short || n == full, "seed {seed}: a page is shorter than it need be");
            seen += n;
            if seen == all.len() {
                break;
            }
        }
    }
}

#[test]
fn a_key_a_whole_tag_and_a_session_need_one_shard_and_a_log_must_be_named() {
    let values = |prefix| Query::ListValues { prefix: Some(name(prefix)), after: None, rows: 1 };
    let of =
        |shard| Query::DescribeSession { session: SessionId { shard: ShardId(shard), opened: Revision(1) } };
    assert_eq!(asked(&Query::Get { key: name("123456789") }, 4), [2]);
    assert_eq!(asked(&values("a/{123456789}"), 4), [2]);
    assert_eq!(asked(&values("a/{123456789"), 4), [0, 1, 2, 3]);
    assert_eq!((asked(&of(3), 4), asked(&of(4), 4)), (vec![3], vec![0]));
    let acts = Query::ListOperatorActs { after: Revision(0), rows: 1 };
    assert_eq!((asked(&acts, 1), split(&acts, 2)), (vec![0], None));
}

#[test]
fn a_merged_page_is_as_weak_as_the_weakest_and_one_refusal_refuses_all() {
    let (query, by_lease) = (query(1, None, 5, 2), ReadMark { consistency: Consistency::Lease, ..READ });
    let [strong, weak] = [READ, by_lease].map(|read| page(1, &[], false, read, 2));
    let sum = ReadMark { revision: Revision(20), ..by_lease };
    assert_eq!(merge(&query, vec![weak, strong.clone()]), page(1, &[], false, sum, 2));
    let refused = Reply::Refused(Refusal::InUse);
    assert_eq!(merge(&query, vec![strong, refused.clone()]), refused);
}

#[test]
fn a_merged_page_has_no_more_bytes_of_values_than_that_of_a_node() {
    let half =
        |key| Reply::Notes { read: READ, rows: vec![note(name(key), PAGE_VALUE_BYTES_MAX / 2)], more: false };
    let merged = merge(&query(3, None, 9, 3), ["c", "a", "b"].map(half).into());
    let Reply::Notes { rows, more: true, .. } = merged else { panic!("there is more") };
    assert!(rows.iter().map(|row| row.key.as_str()).eq(["a", "b"]));
}

#[test]
fn a_search_continues_where_the_slowest_shard_has_stopped_or_where_the_page_is_full() {
    let step = |keys: &[&str], next: Option<&str>, crowded: &[&str], revision| {
        let rows = keys.iter().map(|key| Match::Lock(lock(name(key)), None)).collect();
        let matches =
            Matches { rows, next: next.map(name), crowded: crowded.iter().copied().map(name).collect() };
        Reply::Matches { read: ReadMark { revision: Revision(revision), ..READ }, matches: matches.into() }
    };
    let search =
        |rows| Query::Search(Search { values: false, text: None, prefix: None, after: None, rows }.into());
    let (whole, stopped) = (step(&["a", "d", "x"], None, &["e", "y"], 1), step(&["b"], Some("m"), &[], 1));
    let replies = vec![whole.clone(), stopped, step(&[], Some("p"), &[], 1)];
    assert_eq!(merge(&search(9), replies.clone()), step(&["a", "b", "d"], Some("m"), &["e"], 3));
    assert_eq!(merge(&search(2), replies), step(&["a", "b"], Some("b"), &[], 3));
    let replies = vec![whole, step(&["b"], None, &[], 1)];
    assert_eq!(merge(&search(4), replies), step(&["a", "b", "d", "x"], None, &["e", "y"], 2));
}

#[test]
fn the_longest_waits_of_all_shards_come_first_also_if_one_has_given_up_its_search() {
    let found = |rows: &[(&str, u64)], more, revision| {
        let row = |&(key, ms)| FoundLock { lock: lock(name(key)), waited_ms: Some(ms) };
        let read = ReadMark { revision: Revision(revision), ..READ };
        Reply::FoundLocks { read, rows: rows.iter().map(row).collect(), more }
    };
    let replies =
        vec![found(&[("z", 9), ("a", 1)], false, 1), found(&[], true, 1), found(&[("m", 5)], false, 1)];
    let find = |rows| Query::FindLocks { state: LockState::Awaited, prefix: None, rows };
    assert_eq!(merge(&find(2), replies.clone()), found(&[("z", 9), ("m", 5)], true, 3));
    assert_eq!(merge(&find(9), replies), found(&[("z", 9), ("m", 5), ("a", 1)], true, 3));
}

#[test]
fn each_shard_is_asked_for_the_actors_of_its_own_sessions() {
    let sessions =
        [(2, 1), (0, 7), (2, 5)].map(|(shard, at)| SessionId { shard: ShardId(shard), opened: Revision(at) });
    let query = Query::SessionActors { sessions: sessions.into() };
    let row = |session: SessionId| (session, Actor::of(&Caller::anonymous()));
    let answer = |(shard, query)| {
        let Query::SessionActors { sessions } = query else { panic!("{query:?}") };
        assert!(sessions.iter().all(|session| session.shard == shard));
        Reply::Actors { read: READ, rows: sessions.into_iter().map(row).collect() }
    };
    let merged = merge(&query, split(&query, 4).unwrap().into_iter().map(answer).collect());
    assert_eq!(
        merged,
        Reply::Actors { read: ReadMark { revision: Revision(20), ..READ }, rows: sessions.map(row).into() }
    );
}

#[test]
fn a_read_that_cannot_be_merged_is_refused_instead_of_showing_one_shard() {
    let pages = ["1", "2"].map(|key| page(0, &[name(key)], false, READ, 2));
    assert!(matches!(merge(&Query::Members, pages.into()), Reply::Refused(Refusal::BadRequest { .. })));
}
