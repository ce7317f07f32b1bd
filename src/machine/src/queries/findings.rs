//! Reads for somebody on call. Each costs what its answer does, or at most [`FIND_SCAN_MAX`] steps, however large the
//! state is. Their `now` is a [stamp](Machine::stamp).

use alloc::boxed::Box;
use alloc::vec::Vec;

use palisade_types::findings::{FoundLock, JobResult, LockState, SessionClaim, SessionKeys, SessionPart};
use palisade_types::limits::FIND_SCAN_MAX;
use palisade_types::overview::Load;
use palisade_types::{CompactSort, Epoch, Happened, Key, Name, Revision, SessionId, SessionToken};

use crate::containers::prefix::with_prefix;
use crate::containers::slab::{NONE, Slot};
use crate::machine::Machine;
use crate::queries::describe::session_row;
use crate::queries::page::page;
use crate::records::claims::State;
use crate::records::jobs::Run;
use crate::records::lookup::Found;
use crate::records::packed::By;

/// A session's description lists no more keys than fit a frame. Its row still counts them all.
const SESSION_KEYS_BYTES_MAX: usize = 1_000 << 10;
/// What each of those keys takes beside its name.
const SESSION_KEY_BYTES: usize = 20;

impl Machine {
    /// What the state holds. Its clock and its timings are left to the caller.
    pub fn load(&self, now: u64) -> Load {
        let mut load = Load::default();
        (load.applied, load.sessions) = (self.index(), self.sessions.live() as u64);
        let counts = self.claims.counts();
        (load.waiters, load.quarantined) = (counts.waiting, counts.quarantined);
        let offered = self.ungranted(self.offers.all()).count() as u64;
        load.held = self.claims.records.len() as u64 - counts.waiting - counts.standing_by - offered;
        let longest = self.claims.heads().take(FIND_SCAN_MAX).find(|claim| !self.awaits_end(*claim));
        load.longest_wait_ms = longest.map_or(0, |claim| self.age_of(claim, now));
        load.failed_jobs = self.jobs.failed().len() as u64;
        load
    }

    /// The limit on the size of the state.
    pub fn state_bytes_max(&self) -> u64 {
        self.limits.state_bytes
    }

    fn age_of(&self, claim: Slot, now: u64) -> u64 {
        self.calendar.ago(now, self.claims.records[claim].since.clock_ms)
    }

    /// The first locks in a state whose keys have the prefix and may be shown, and whether there may be more.
    pub fn find_locks(
        &self,
        state: LockState,
        prefix: &str,
        is_shown: impl Fn(&str) -> bool,
        rows: u32,
        now: u64,
    ) -> (Vec<FoundLock>, bool) {
        let lock_of = |claim: Slot| Found::Slot(self.claims.records[claim].lock);
        let is_in = |claim: Slot, state| self.claims.records[claim].state == state;
        // Each step may give a lock, and the claim to show as its holder.
        let mut steps: Box<dyn Iterator<Item = Option<(Found, Option<Slot>)>>> = match state {
            LockState::Awaited => Box::new(self.claims.heads().map(|claim| Some((lock_of(claim), None)))),
            LockState::Quarantined => {
                let claims = self.sessions.quarantined_after(Revision(0)).flat_map(|dead| dead.open.iter());
                Box::new(claims.map(|(_, it)| is_in(it, State::Quarantined).then(|| (lock_of(it), Some(it)))))
            }
            LockState::Led => {
                let leads = |it| self.is_granted(it) && !self.claims.records[it].is_shared();
                Box::new(self.candidates.claims().map(move |it| leads(it).then(|| (lock_of(it), None))))
            }
            _ => Box::new(self.locks.walk(By::Key, prefix, None).map(|lock| Some((lock, None)))),
        };
        let key = |lock| self.locks.key(lock);
        let found = steps.by_ref().take(FIND_SCAN_MAX).flatten();
        let found = found.filter(|(lock, _)| key(*lock).starts_with(prefix) && is_shown(key(*lock)));
        let row = |(lock, holder): (Found, Option<Slot>)| {
            let (mut row, first) = (self.lock_row(lock, now), self.locks.view(lock).lock.queue.head);
            row.holder = holder.map(|claim| self.claim_info(claim, now)).or(row.holder);
            FoundLock { lock: row, waited_ms: (first != NONE).then(|| self.age_of(first, now)) }
        };
        let (rows, more) = if state == LockState::Led {
            let mut all: Vec<_> = found.collect();
            all.sort_unstable_by_key(|(lock, _)| key(*lock));
            page(all.into_iter(), rows, row)
        } else {
            page(found, rows, row)
        };
        (rows, more || steps.next().is_some())
    }

    /// A page of the jobs with a prefix, or of those that have failed, from behind `after`, and whether more follow.
    pub fn list_job_results(
        &self,
        failed: bool,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
        now: u64,
    ) -> (Vec<JobResult>, bool) {
        let keys: Box<dyn Iterator<Item = &Key>> = match failed {
            true => Box::new(with_prefix(self.jobs.failed(), prefix, after).map(|(key, ())| key)),
            false => Box::new(self.jobs.keys(prefix, after)),
        };
        page(keys.filter_map(|key| Some((key, self.jobs.newest(key)?))), rows, |(key, (epoch, run))| {
            let row = |(epoch, run): (Epoch, &Run)| run.row(key, epoch, self.calendar, now);
            let waiting =
                self.locks.find_slot(key.as_bytes()).map_or(0, |lock| self.locks.records[lock].queue.len);
            let mut result =
                JobResult::new(row((epoch, run)), self.jobs.newest_success(key).map(row), waiting);
            result.failure = self.jobs.failure(key).map(row);
            result.paused = self.service.pause_of(key).map(|mark| self.out_of_service(mark, now));
            result.first_run_ago_ms =
                self.jobs.unsuccessful_since(key).map(|since| self.calendar.ago(now, since));
            result
        })
    }

    /// What the state knows of a session.
    pub fn describe_session(&self, session: SessionId, now: u64) -> SessionKeys {
        let mut keys = SessionKeys::default();
        (keys.session, keys.cause) = (session, self.ended(session));
        let dead = || self.sessions.find_quarantined(session.opened).filter(|_| session.shard == self.shard);
        let Some(slot) = self.find_session(session).or_else(dead) else { return keys };
        let record = &self.sessions.records[slot];
        (keys.row, keys.owner) = (Some(session_row(self.view(record))), record.owner.clone());
        keys.claims.extend(record.open.iter().map(|(_, claim)| SessionClaim {
            key: self.locks.records[self.claims.records[claim].lock].key.clone(),
            epoch: self.is_granted(claim).then(|| self.tenure_of(claim).0),
            for_ms: self.age_of(claim, now),
        }));
        keys.claims.compact_sort_by(|a, b| a.key.cmp(&b.key));
        let mut bytes = 0;
        let mut fits = |key: &Key| {
            bytes += key.len() + SESSION_KEY_BYTES;
            bytes <= SESSION_KEYS_BYTES_MAX
        };
        keys.claims.retain(|claim| fits(&claim.key));
        keys.values.extend(self.values.keys_of(session.opened).take_while(|key| fits(key)).cloned());
        keys
    }

    /// A session that lives, has keys in quarantine, or whose end is remembered.
    pub fn part_by_id(&self, session: SessionId) -> Option<SessionPart> {
        let remembered = self.ended.find(session.opened).filter(|_| session.shard == self.shard);
        let kept = self.ends_of(session).map(|slot| self.sessions.records[slot].token);
        let is_last_trace = remembered.is_none() && self.find_session(session).is_none();
        Some(SessionPart { session, token: kept.or(remembered.map(|ended| ended.token))?, is_last_trace })
    }

    /// The same by its token.
    pub fn part_by_token(&self, token: SessionToken) -> Option<SessionPart> {
        let opened = (self.sessions.find_token(token).map(|slot| self.sessions.records[slot].opened))
            .or_else(|| self.sessions.quarantined_by_token(token))
            .or_else(|| Some(self.ended.find_token(token)?.opened))?;
        self.part_by_id(self.id(opened))
    }

    /// Of a session that the last command has ended: its owner tag, and the keys that it has lost by that command or
    /// keeps in quarantine.
    pub fn losses(&self, session: SessionId) -> (Option<Name>, Vec<Key>) {
        let news = || self.news.iter().filter(|event| event.session == session);
        let is_loss = |what: &Happened| matches!(what, Happened::Released { .. } | Happened::Vanished { .. });
        let lost = news().filter(|event| is_loss(&event.what)).filter_map(|event| event.key.clone());
        let closed = self.describe_session(session, 0).claims.into_iter().map(|claim| claim.key);
        (news().find_map(|event| event.owner.clone()), closed.chain(lost).collect())
    }
}
