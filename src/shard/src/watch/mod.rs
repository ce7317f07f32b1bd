//! Watches: who watches what, what they have been told, and what is still known.
//!
//! Every replica serves them from what it applies itself. All watchers share one history; each has
//! but a place in it. A watcher is in one of these states:
//!
//! - **live**: it has been told everything, or will be when the news of its group come round to it;
//! - **behind**: it looks through the history by itself, in steps, until it is live: after a resume,
//!   or because its connection took no more for a while. Far behind, it is told only the newest change
//!   of each key in every step. Overtaken by the end of the history, its watch ends with `Resync`;
//! - **listing**: it is told the present state, page by page, and between pages what changes of the
//!   part that it has been told;
//! - **waiting**: it knows more than this node has applied.
//!
//! Work is done in slices: a turn makes a bounded number of deliveries and looks at a bounded number
//! of events, however many watch.

mod audit;
mod backlog;
mod dates;
mod feed;
mod groups;
mod history;
mod scan;
#[cfg(test)]
mod tests;
mod visibility;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use palisade_machine::{Machine, Place};
use palisade_types::{
    AuditRow, ClusterIdentity, ConnId, Cursor, Explain, LimitKind, Mutant, Mutants, NoteEvent, Refusal,
    Reply, Revision, Selector, ShardId, Time,
};

use backlog::Backlog;
pub(crate) use feed::Turn;
use groups::Groups;
use history::History;
pub(crate) use visibility::Visibility;

use crate::table::Table;

/// How a node serves watches. Its own business: nothing of it is replicated.
#[derive(Clone, Copy, Debug)]
pub struct WatchConfig {
    /// Whose revisions it tells.
    pub cluster: ClusterIdentity,
    /// Events kept for those who come back. Default 100,000.
    pub history_events: usize,
    /// Bytes of them, at most. Default 64 MiB.
    pub history_bytes: usize,
    /// Watches of one connection. Default 1,000.
    pub per_connection: usize,
    /// Watches of this node. Default 200,000.
    pub per_node: usize,
    /// Deliveries in one turn. Default 1,000.
    pub deliveries_per_turn: usize,
    /// Events and records looked at in one turn. Default 16,384.
    pub looks_per_turn: usize,
    /// A watcher that is behind by more than so many of its own events is told only the newest change of each key.
    /// The same share of the history's bytes has that effect too. Default 20,000.
    pub coalesce_behind: usize,
    /// Bytes for one connection in one turn, about. Default 256 KiB.
    pub bytes_per_turn: usize,
    /// An idle watch is told how far it has seen about so often. Default 5 s.
    pub progress: Duration,
}

impl Default for WatchConfig {
    fn default() -> WatchConfig {
        WatchConfig {
            cluster: ClusterIdentity::default(),
            history_events: 100_000,
            history_bytes: 64 << 20,
            per_connection: 1_000,
            per_node: 200_000,
            deliveries_per_turn: 1_000,
            looks_per_turn: 16_384,
            coalesce_behind: 20_000,
            bytes_per_turn: 256 << 10,
            progress: Duration::from_secs(5),
        }
    }
}

impl WatchConfig {
    /// Whether so many events, of so many bytes, are enough to be coalesced.
    fn is_far(&self, events: u64, bytes: u64) -> bool {
        let (kept, behind) = (self.history_events.max(1) as u64, self.coalesce_behind as u64);
        events > behind
            || (behind < kept && bytes > (self.history_bytes as u64).saturating_mul(behind) / kept)
    }
}

/// What was done so far, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchCounters {
    /// Pushes to watchers.
    pub deliveries: u64,
    /// Those of them that told only the newest change of each key.
    pub coalesced: u64,
    /// Watches that ended because their client was too slow.
    pub resyncs: u64,
    /// Watches that stand.
    pub watches: u64,
}

/// What a watcher is doing.
#[derive(Debug)]
enum State {
    Live,
    Behind,
    /// This node cannot tell it what it has missed.
    Overtaken,
    Listing(Place),
    /// For this revision; then it begins with the present state, or behind the revision.
    Waiting(Revision, bool),
}

/// A watch: a place in the history. Its memory does not depend on what happens.
#[derive(Debug)]
struct Watcher {
    conn: ConnId,
    /// The client's number for it.
    id: u64,
    group: usize,
    /// Where it stands in its group.
    place: usize,
    /// The number of the next event to tell.
    next: u64,
    /// All has been told up to here.
    upto: Revision,
    state: State,
    /// Something was told since the last look.
    spoke: bool,
    /// Its last push said that more belongs to it.
    continued: bool,
    backlog: Backlog,
    visibility: Visibility,
}

/// A connection with watches.
#[derive(Debug, Default)]
struct Conn {
    /// By the client's numbers.
    watches: BTreeMap<u64, u64>,
    /// It takes no more at present.
    congested: bool,
    /// Watchers with something to do once it does.
    parked: Vec<u64>,
    /// Bytes told in the turn with this number.
    told: (u64, usize),
}

/// Beyond this many leaps, the oldest count as one, and a watch that stopped between them starts again.
const SKIPS_KEPT: usize = 1_024;

/// All watches of a shard, and its history.
pub(crate) struct Watches {
    config: WatchConfig,
    shard: ShardId,
    mutants: Mutants,
    history: History,
    groups: Groups,
    /// By their numbers, which are never used again; never iterated.
    watchers: Table<u64, Watcher>,
    last_number: u64,
    conns: BTreeMap<ConnId, Conn>,
    /// Watchers that are behind or listing, each once.
    work: VecDeque<u64>,
    /// Watchers that wait, by the revision they wait for.
    waiting: BTreeSet<(Revision, u64)>,
    /// When to look whether a watcher has heard something.
    checks: VecDeque<(Time, u64)>,
    /// The number of the first event since the state was last exchanged for another one. Whoever was to be told an
    /// earlier one is overtaken.
    exchanged: u64,
    /// While those are looked for: the connection to go on with.
    overtaking: Option<ConnId>,
    /// Some wait for a revision that has been applied.
    has_waited: bool,
    /// The watches that have ended, and are still charged to their accounts.
    ended: Vec<(ConnId, Selector)>,
    dates: dates::Dates,
    /// The revisions that leaps have left out, in order. No client has got one of them from this history.
    skipped: VecDeque<Range<Revision>>,
    /// When a watch last came with such a revision.
    pub(crate) saw_rollback_at: Option<Time>,
    turn: u64,
    counters: WatchCounters,
}

impl Watches {
    /// Nobody watches, and nothing has happened.
    pub(crate) fn new(config: WatchConfig, shard: ShardId, hash_seed: u64, mutants: Mutants) -> Watches {
        Watches {
            history: History::new(config.history_events, config.history_bytes),
            config,
            shard,
            mutants,
            groups: Groups::new(hash_seed),
            watchers: Table::new(hash_seed),
            last_number: 0,
            conns: BTreeMap::new(),
            work: VecDeque::new(),
            waiting: BTreeSet::new(),
            checks: VecDeque::new(),
            exchanged: 0,
            overtaking: None,
            has_waited: false,
            ended: Vec::new(),
            dates: dates::Dates::default(),
            skipped: VecDeque::new(),
            saw_rollback_at: None,
            turn: 0,
            counters: WatchCounters::default(),
        }
    }

    /// What was done so far.
    pub(crate) fn counters(&self) -> WatchCounters {
        WatchCounters { watches: self.watchers.len() as u64, ..self.counters }
    }

    /// Remembers what the last command changed.
    #[inline]
    pub(crate) fn record(&mut self, machine: &Machine) {
        if let Some(row) = machine.audited() {
            self.record_row(row);
        }
        for event in machine.noted() {
            self.record_note(event, machine.trailer_of(event.session));
        }
        let mut trailers = machine.trailers();
        for (at, event) in machine.news().iter().enumerate() {
            let trailer: &[u8] = match trailers {
                [(of, trailer), rest @ ..] if *of == at => {
                    trailers = rest;
                    trailer
                }
                _ => &[],
            };
            let number = self.history.push(event, trailer);
            if !self.watchers.is_empty() {
                self.groups.tell(event.key.as_ref(), number);
            }
        }
    }

    #[cold]
    fn record_note(&mut self, event: &NoteEvent, trailer: &[u8]) {
        let number = self.history.push_with(event.size_max() + trailer.len(), |w| {
            event.encode(w);
            w.0.extend_from_slice(trailer);
        });
        self.groups.tell(Some(&event.key), number);
    }

    #[inline(never)]
    fn record_row(&mut self, row: &AuditRow) {
        self.history.push_with(row.record_size_max(), |w| row.encode_record(w));
    }

    /// The block that begins at this revision is applied, and has this date.
    pub(crate) fn date(&mut self, first: Revision, date_ms: Option<u64>) {
        self.dates.note(first, date_ms.map(|ms| ms / 1_000), self.history.end(), self.history.compacted());
    }

    /// The state is another one now, or the first one is not of the beginning: what happened up to this
    /// revision is not known here. Whoever watches, and has not been told up to there, is overtaken:
    /// its watch ends with `Resync`; a cursor before it is answered `Compacted`.
    pub(crate) fn begin_behind(&mut self, revision: Revision) {
        if self.mutants.has(Mutant::InstallHiddenFromWatchers) {
            return;
        }
        self.history.begin_behind(revision);
        self.exchanged = self.history.start();
        self.overtaking = Some(ConnId(0));
    }

    /// A leap has left out these revisions.
    pub(crate) fn skip(&mut self, mut revisions: Range<Revision>) {
        if self.mutants.has(Mutant::WatchIgnoresLeaps) {
            return;
        }
        if self.mutants.has(Mutant::FirstSkippedRevisionKept) {
            revisions.start = revisions.start.next();
        }
        let oldest = self.history.compacted();
        while self.skipped.pop_front_if(|it| it.end <= oldest).is_some() {}
        if self.skipped.len() == SKIPS_KEPT {
            // Idle leaders add no events, so nothing else would bound the list.
            let merged = self.skipped.pop_front().map_or(Revision(0), |it| it.start);
            self.skipped[0].start = merged;
        }
        self.skipped.push_back(revisions);
    }

    /// If this node cannot tell what has changed since `revision`, the oldest later revision since which it can. Either
    /// the node has forgotten those changes, or the revision comes from a history that was rolled back.
    fn resumes_from(&self, revision: Revision) -> Option<Revision> {
        let next = self.skipped.get(self.skipped.partition_point(|it| it.end <= revision));
        let skipped = next.filter(|it| it.contains(&revision)).map(|it| it.end);
        skipped.max(Some(self.history.compacted())).filter(|oldest| revision < *oldest)
    }

    fn note_cursor(&mut self, now: Time, revision: Revision) {
        // The first range of a full list may be a merged one, which includes revisions that clients did get.
        let merged = usize::from(self.skipped.len() == SKIPS_KEPT);
        let next = self.skipped.partition_point(|it| it.end <= revision).max(merged);
        if self.skipped.get(next).is_some_and(|it| it.contains(&revision)) {
            self.saw_rollback_at = Some(now);
        }
    }

    /// Begins a watch. `applied` is the revision of this node's state.
    pub(crate) fn watch(&mut self, now: Time, applied: Revision, conn: ConnId, wish: Wish) -> Reply {
        let Wish { watch, selector, present, cursor, visibility } = wish;
        let own = cursor.as_ref().filter(|it| it.cluster == self.config.cluster);
        if let Some(revision) = own.and_then(|it| it.revision(self.shard)) {
            self.note_cursor(now, revision);
        }
        let from = match self.admit(conn, watch, cursor.as_ref(), present) {
            Ok(from) => from,
            Err(refusal) => return Reply::Refused(refusal),
        };
        self.last_number += 1;
        let (number, end) = (self.last_number, self.history.end());
        let group = self.groups.join(&selector, number, end);
        let place = self.groups.get(group).members.len() - 1;
        let upto = from.unwrap_or(applied);
        let watcher = Watcher {
            conn,
            id: watch,
            group,
            place,
            next: end,
            upto,
            state: State::Live,
            spoke: false,
            continued: false,
            backlog: Backlog::default(),
            visibility,
        };
        self.watchers.insert(number, watcher);
        self.conns.entry(conn).or_default().watches.insert(watch, number);
        self.checks.push_back((now + self.config.progress / 2, number));
        let waits = upto > applied && !self.mutants.has(Mutant::ResumeRepeatsEvents);
        match (waits, present) {
            (true, _) => {
                self.set_state(number, State::Waiting(upto, present));
                self.waiting.insert((upto, number));
            }
            (false, true) => self.put_to_work(number, State::Listing(Place::Start)),
            (false, false) if from.is_some() => self.go_on(number, upto),
            (false, false) => {}
        }
        Reply::Watching { watch, cluster: self.config.cluster, shard: self.shard, revision: upto }
    }

    /// The revision that a new watch goes on behind, if its cursor gives one.
    fn admit(
        &self,
        conn: ConnId,
        watch: u64,
        cursor: Option<&Cursor>,
        present: bool,
    ) -> Result<Option<Revision>, Refusal> {
        if let Some(known) = self.conns.get(&conn) {
            if known.watches.contains_key(&watch) {
                return Err(Refusal::bad_request("the watch ID is already in use on this connection"));
            }
            if known.watches.len() >= self.config.per_connection {
                return Err(LimitKind::WatchesPerConnection.exceeded(self.config.per_connection as u64));
            }
        }
        if self.watchers.len() >= self.config.per_node {
            return Err(LimitKind::WatchesPerNode.exceeded(self.config.per_node as u64));
        }
        let Some(cursor) = cursor else { return Ok(None) };
        if cursor.cluster != self.config.cluster {
            return Err(Refusal::ClusterReset);
        }
        let Some(revision) = cursor.revision(self.shard) else {
            let why =
                "the cursor has no revision for this shard, because it comes from a watch of other keys";
            return Err(Refusal::bad_request(why.hint("start the watch without the cursor")));
        };
        if let Some(oldest) = self.resumes_from(revision)
            && !present
            && !self.mutants.has(Mutant::ResumeHidesGap)
        {
            return Err(Refusal::Compacted { oldest });
        }
        Ok(Some(revision))
    }

    /// Ends a watch at its client's wish.
    pub(crate) fn unwatch(&mut self, conn: ConnId, watch: u64) -> Reply {
        if let Some(number) = self.conns.get(&conn).and_then(|c| c.watches.get(&watch)).copied() {
            self.remove(number);
        }
        Reply::Unwatched { watch }
    }

    /// A connection is closed, and its watches with it.
    pub(crate) fn close(&mut self, conn: ConnId) {
        let Some(known) = self.conns.get(&conn) else { return };
        let numbers: Vec<u64> = known.watches.values().copied().collect();
        numbers.into_iter().for_each(|number| self.remove(number));
    }

    /// The watches that have ended since the last call.
    pub(crate) fn take_ended(&mut self) -> impl Iterator<Item = (ConnId, Selector)> {
        self.ended.drain(..)
    }

    /// Each selector that is watched, with the number of its watches.
    pub(crate) fn by_selector(&self) -> impl Iterator<Item = (&Selector, usize)> {
        self.groups.iter().map(|group| (&group.selector, group.members.len()))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.watchers.is_empty()
    }

    /// Ends as many watches as a turn may, and names their connections. A client whose connection is closed goes on at
    /// another node behind its cursor. After `Resync` it would list anew, and miss the changes between.
    pub(crate) fn shed(&mut self, closed: &mut Vec<ConnId>) {
        let until = self.watchers.len().saturating_sub(self.config.deliveries_per_turn);
        while self.watchers.len() > until
            && let Some(&conn) = self.conns.keys().next()
        {
            self.close(conn);
            closed.push(conn);
        }
    }

    /// A connection takes no more at present.
    pub(crate) fn congested(&mut self, conn: ConnId) {
        if let Some(known) = self.conns.get_mut(&conn) {
            known.congested = true;
        }
    }

    /// A connection takes more again.
    pub(crate) fn cleared(&mut self, conn: ConnId) {
        if let Some(known) = self.conns.get_mut(&conn) {
            known.congested = false;
            self.work.extend(known.parked.drain(..));
        }
    }

    /// When there is something to do: now, later, or never.
    pub(crate) fn next_deadline(&self, now: Time) -> Time {
        let looks = self.overtaking.is_some() || self.has_waited;
        if looks || !self.work.is_empty() || !self.groups.busy.is_empty() {
            return now;
        }
        self.checks.front().map_or(Time::FAR, |(at, _)| *at)
    }

    /// Forgets a watch. Its number may still stand in queues, where it finds nothing.
    fn remove(&mut self, number: u64) {
        let Some(watcher) = self.watchers.remove(number) else { return };
        self.ended.push((watcher.conn, self.groups.get(watcher.group).selector.clone()));
        let watchers = &mut self.watchers;
        self.groups.leave(watcher.group, watcher.place, |moved, place| {
            if let Some(moved) = watchers.get_mut(moved) {
                moved.place = place;
            }
        });
        if let State::Waiting(revision, _) = watcher.state {
            self.waiting.remove(&(revision, number));
        }
        if let Some(conn) = self.conns.get_mut(&watcher.conn) {
            conn.watches.remove(&watcher.id);
            if conn.watches.is_empty() {
                self.conns.remove(&watcher.conn);
            }
        }
    }

    fn set_state(&mut self, number: u64, state: State) {
        if let Some(watcher) = self.watchers.get_mut(number) {
            watcher.state = state;
        }
    }

    fn put_to_work(&mut self, number: u64, state: State) {
        self.set_state(number, state);
        self.work.push_back(number);
    }

    /// Goes on behind a revision that has been applied here. What followed it may be forgotten already,
    /// if it was long waited for: then the watch is overtaken.
    fn go_on(&mut self, number: u64, revision: Revision) {
        let off_by_one =
            if self.mutants.has(Mutant::ResumeSkipsRevision) { revision.next() } else { revision };
        if self.resumes_from(revision).is_some() && !self.mutants.has(Mutant::ResumeHidesGap) {
            return self.put_to_work(number, State::Overtaken);
        }
        let next = self.history.after(off_by_one);
        if let Some(watcher) = self.watchers.get_mut(number) {
            watcher.next = next;
        }
        if next < self.history.end() {
            self.put_to_work(number, State::Behind);
        } else {
            self.set_state(number, State::Live);
        }
    }
}

/// What a client wants to watch.
pub(crate) struct Wish {
    pub(crate) watch: u64,
    pub(crate) selector: Selector,
    pub(crate) present: bool,
    pub(crate) cursor: Option<Cursor>,
    pub(crate) visibility: Visibility,
}
