//! A read of a cluster with several shards: [`split`] says which shards to ask what, and [`merge`] makes one answer of
//! theirs. Whoever asks must fail the read if one of those shards does not answer.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::{Ordering, Reverse};

use palisade_types::findings::{FoundLock, JobResult, LockState};
use palisade_types::limits::{PAGE_ROWS_MAX, PAGE_VALUE_BYTES_MAX};
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::schedules::JobRecord;
use palisade_types::search::{Matches, SEARCH_ROWS_MAX};
use palisade_types::shards::{all_shards, shard_of_prefix};
use palisade_types::{
    LockRow, NoteRow, PoolRow, Refusal, Reply, ResourceRow, Revision, SessionId, SessionRow, ShardId,
    SlotRun, ValueRow, shard_of,
};
use palisade_wire::{Query, Shards};

/// The shards to ask, at least one and in rising order, and what to ask each. What any shard can say of itself, such as
/// its members, is asked of shard 0.
///
/// `None` if the read means one log, and there are several: then its caller must name the shard.
pub fn split(query: &Query, shards: u32) -> Option<Vec<(ShardId, Query)>> {
    let one = |shard| Vec::from([(shard, query.clone())]);
    let all = || all_shards(shards).map(|shard| (shard, query.clone())).collect();
    if shards <= 1 {
        return Some(one(ShardId(0)));
    }
    Some(match query.shards() {
        Shards::Key(key) => one(shard_of(key, shards)),
        Shards::Prefix(prefix) => shard_of_prefix(prefix, shards).map_or_else(all, one),
        Shards::All => all(),
        Shards::Session(session) => one(shard_of_session(session, shards)),
        Shards::Any | Shards::Sessions([]) => one(ShardId(0)),
        Shards::Sessions(sessions) => {
            let mut by_shard = BTreeMap::<ShardId, Vec<SessionId>>::new();
            for session in sessions {
                by_shard.entry(shard_of_session(*session, shards)).or_default().push(*session);
            }
            by_shard.into_iter().map(|(shard, sessions)| (shard, Query::SessionActors { sessions })).collect()
        }
        Shards::Named => return None,
    })
}

/// The shard to ask about a session. For an id of a shard that does not exist that is shard 0, which does not know it.
pub fn shard_of_session(session: SessionId, shards: u32) -> ShardId {
    if session.shard.0 < shards { session.shard } else { ShardId(0) }
}

/// The answer to `query`, from those to all of [`split`], in its order. Its revision is the sum of theirs, and its
/// consistency the weakest. If one is a refusal, or no answer to such a query, that one is returned.
pub fn merge(query: &Query, mut replies: Vec<Reply>) -> Reply {
    if replies.len() <= 1 {
        let nothing = || Reply::Refused(Refusal::BadRequest { reason: "no shard was asked".into() });
        return replies.pop().unwrap_or_else(nothing);
    }
    macro_rules! merged {
        ($kind:ident, $join:expr) => {{
            let mut pages = Vec::new();
            for reply in replies {
                let Reply::$kind { read, rows, more } = reply else { return reply };
                pages.push(Page { read, rows, more });
            }
            let Page { read, rows, more } = $join(pages).at_most(query.rows().unwrap_or(0));
            Reply::$kind { read, rows, more }
        }};
    }
    match query {
        Query::ListLocks { .. } => merged!(Locks, |it| by_key(it, |row: &LockRow| &row.key)),
        Query::Search(search) => matches(search.rows, replies),
        Query::ListSessions { .. } => merged!(Sessions, |it| by_key(it, |row: &SessionRow| &row.session)),
        Query::ListResources { .. } => merged!(Resources, |it| by_key(it, |row: &ResourceRow| &row.resource)),
        Query::ListJobs { .. } => merged!(Runs, |it| by_key(it, |row: &SlotRun| &row.key)),
        Query::ListPools { .. } => merged!(Pools, |it| by_key(it, |row: &PoolRow| &row.key)),
        Query::ListJobResults { .. } => {
            merged!(JobResults, |it| by_key(it, |row: &JobResult| &row.newest.key))
        }
        Query::ListJobRecords { .. } => merged!(JobRecords, |it| by_key(it, |row: &JobRecord| &row.key)),
        Query::ListValues { .. } => {
            merged!(Values, |it| by_key(it, |row: &ValueRow| &row.key).within_bytes(|row| row.value.len()))
        }
        Query::ListNotes { .. } => {
            merged!(Notes, |it| by_key(it, |row: &NoteRow| &row.key).within_bytes(|row| row.note.value.len()))
        }
        // No page follows these, so nothing is skipped if a shard that has given up its search holds nobody back.
        Query::FindLocks { state, .. } => {
            merged!(FoundLocks, |it| interleaved(it, |a, b| found_first(*state, a, b)))
        }
        Query::SessionActors { sessions } => actors(sessions, replies),
        // One shard's rows would pass for a complete answer.
        _ => Reply::Refused(Refusal::BadRequest { reason: "this read cannot span several shards".into() }),
    }
}

/// What several reads promise together.
pub fn joined(marks: impl IntoIterator<Item = ReadMark>) -> ReadMark {
    let nothing = ReadMark { consistency: Consistency::Linearizable, revision: Revision(0) };
    marks.into_iter().fold(nothing, |sum, mark| ReadMark {
        consistency: sum.consistency.max(mark.consistency),
        revision: sum.revision.plus(mark.revision),
    })
}

struct Page<R> {
    read: ReadMark,
    rows: Vec<R>,
    more: bool,
}

impl<R> Page<R> {
    fn cut(mut self, rows: usize) -> Page<R> {
        self.more |= self.rows.len() > rows;
        self.rows.truncate(rows);
        self
    }

    fn at_most(self, rows: u32) -> Page<R> {
        self.cut(rows.min(PAGE_ROWS_MAX) as usize)
    }

    /// No larger than a node's page of values.
    fn within_bytes(self, bytes_of: impl Fn(&R) -> usize) -> Page<R> {
        let mut bytes = 0;
        let fits = |row: &&R| {
            bytes += bytes_of(row);
            bytes <= PAGE_VALUE_BYTES_MAX
        };
        let rows = self.rows.iter().take_while(fits).count();
        self.cut(rows)
    }
}

/// The rows up to which all shards have told everything. A page that has more may be short, and the next one begins behind
/// the last row of this one: a row beyond it would hide what that shard has in between.
fn by_key<R, K: Ord + Clone>(pages: Vec<Page<R>>, key: impl Fn(&R) -> &K) -> Page<R> {
    let unfinished = pages.iter().filter(|page| page.more);
    let last = unfinished.map(|page| page.rows.last().map(&key).cloned()).min();
    let page = interleaved(pages, |a, b| key(a).cmp(key(b)));
    let Some(last) = last else { return page };
    let known = page.rows.partition_point(|row| Some(key(row)) <= last.as_ref());
    page.cut(known)
}

/// The first rows of all, and one more than a page can have. Those of each shard stay in their order.
fn interleaved<R>(pages: Vec<Page<R>>, order: impl Fn(&R, &R) -> Ordering) -> Page<R> {
    let (read, more) = (joined(pages.iter().map(|page| page.read)), pages.iter().any(|page| page.more));
    let mut left: Vec<_> = pages.into_iter().map(|page| page.rows.into_iter()).collect();
    let next = || {
        let heads = left.iter().enumerate().filter_map(|(at, rows)| Some((at, rows.as_slice().first()?)));
        let (at, _) = heads.min_by(|a, b| order(a.1, b.1))?;
        left[at].next()
    };
    Page { read, rows: core::iter::from_fn(next).take(PAGE_ROWS_MAX as usize + 1).collect(), more }
}

/// The matches up to the key that all shards have reached. The next step finds the others again.
fn matches(rows: u32, replies: Vec<Reply>) -> Reply {
    let (mut marks, mut all) = (Vec::new(), Matches::default());
    for reply in replies {
        let Reply::Matches { read, matches } = reply else { return reply };
        let Matches { rows, next, crowded } = *matches;
        marks.push(read);
        all.rows.extend(rows);
        all.crowded.extend(crowded);
        all.next = all.next.into_iter().chain(next).min();
    }
    all.rows.sort_unstable_by(|a, b| a.key().cmp(b.key()));
    all.crowded.sort_unstable();
    let most = rows.clamp(1, SEARCH_ROWS_MAX) as usize;
    if all.rows.len() > most {
        all.next = all.next.into_iter().chain([all.rows[most - 1].key().clone()]).min();
    }
    if let Some(next) = &all.next {
        all.rows.retain(|row| row.key() <= next);
        all.crowded.retain(|key| key <= next);
    }
    Reply::Matches { read: joined(marks), matches: all.into() }
}

fn found_first(state: LockState, a: &FoundLock, b: &FoundLock) -> Ordering {
    let age = |found: &FoundLock| match state {
        LockState::Awaited => found.waited_ms,
        // The ids of two shards do not say which session is older.
        LockState::Quarantined => found.lock.holder.as_ref().map(|holder| holder.held_ms),
        _ => None,
    };
    (Reverse(age(a)), &a.lock.key).cmp(&(Reverse(age(b)), &b.lock.key))
}

/// In the order in which they were asked for.
fn actors(sessions: &[SessionId], replies: Vec<Reply>) -> Reply {
    let (mut marks, mut known) = (Vec::new(), BTreeMap::new());
    for reply in replies {
        let Reply::Actors { read, rows } = reply else { return reply };
        marks.push(read);
        known.extend(rows);
    }
    let rows = sessions.iter().filter_map(|session| Some((*session, known.get(session)?.clone()))).collect();
    Reply::Actors { read: joined(marks), rows }
}
