//! The search by a part of a key or of an owner tag. It has no index, because an acquire would have to maintain that.
//! A step walks the keys in order until it has done [`STEP_WORK`] units of work, and says where the next one begins.

use alloc::string::String;

use palisade_types::limits::FIND_SCAN_MAX;
use palisade_types::search::{Claimant, Match, Matches, SEARCH_ROWS_MAX, Search};
use palisade_types::{Class, Epoch, HolderInfo, Key, LockRow, Value, ValueRow};

use crate::machine::Machine;
use crate::records::lookup::Found;
use crate::records::packed::By;
use crate::with_prefix;

/// All other requests wait while a step lasts.
pub(crate) const STEP_WORK: usize = 2_000;
/// Each name is one unit of work, and one more for every so many bytes.
const BYTES_PER_UNIT: usize = 64;

struct Matcher {
    /// In lower case.
    text: String,
    lowered: String,
    work: usize,
}

/// Each letter is lowered by itself, so that a part of a name is lowered as it is within the name.
fn lower(name: &str, lowered: &mut String) {
    lowered.clear();
    if name.is_ascii() {
        lowered.push_str(name);
        return lowered.make_ascii_lowercase();
    }
    lowered.extend(name.chars().flat_map(char::to_lowercase));
}

impl Matcher {
    fn matches(&mut self, name: Option<&str>) -> bool {
        let name = name.unwrap_or_default();
        self.work += 1 + name.len() / BYTES_PER_UNIT;
        lower(name, &mut self.lowered);
        self.lowered.contains(&self.text)
    }
}

enum Examined {
    Found(Match),
    Missed,
    Crowded,
}

impl Machine {
    /// One step of a search among the keys with these prefixes, which ascend and do not overlap. They replace the
    /// search's own prefix, so that keys which the caller may not read cost nothing and never become `next`.
    pub fn search<'a>(&self, search: &Search, prefixes: impl Iterator<Item = &'a str>, now: u64) -> Matches {
        let after = search.after.as_deref();
        if search.values {
            let values = prefixes.flat_map(|prefix| self.values.after(prefix, after));
            let values = values.map(|entry| (entry.0.as_str(), entry));
            return step(search, values, |matcher, _, (key, value)| {
                if !matcher.matches(Some(key)) && !matcher.matches(value.owner.as_deref()) {
                    return Examined::Missed;
                }
                Examined::Found(Match::Value(ValueRow {
                    value: Value::default(),
                    ..self.value_row(key, value)
                }))
            });
        }
        // A job that is expected, but has never run, has no lock record.
        let keys = prefixes.flat_map(|prefix| {
            let mut locks =
                self.locks.walk(By::Key, prefix, after).map(|it| (self.locks.key(it), Some(it))).peekable();
            let mut jobs =
                with_prefix(&self.expectations.by_key, prefix, after).map(|it| it.0.as_str()).peekable();
            core::iter::from_fn(move || {
                let next_lock = locks.peek().map(|(key, _)| *key);
                let job = jobs.next_if(|job| next_lock.is_none_or(|lock| *job <= lock));
                job.filter(|job| Some(*job) != next_lock).map(|job| (job, None)).or_else(|| locks.next())
            })
        });
        step(search, keys, |matcher, key, lock| match lock {
            Some(lock) => self.examine_lock(matcher, key, lock, now),
            None if matcher.matches(Some(key))
                && let Ok(job) = Key::new(key) =>
            {
                let row = LockRow {
                    key: job,
                    class: Class::Fenced,
                    epoch: Epoch(0),
                    holding: 0,
                    holder: None,
                    waiting: 0,
                };
                Examined::Found(Match::Lock(row, None))
            }
            None => Examined::Missed,
        })
    }

    /// The holders of a pool are found at its places, which have records of their own.
    fn examine_lock(&self, matcher: &mut Matcher, key: &str, lock: Found, now: u64) -> Examined {
        let found = |claimant| Examined::Found(Match::Lock(self.lock_row(lock, now), claimant));
        if matcher.matches(Some(key)) {
            return found(None);
        }
        let Found::Slot(lock) = lock else { return Examined::Missed };
        if let Some(HolderInfo { session, owner: Some(owner), .. }) = self.stand_in(lock, now)
            && matcher.matches(Some(&owner))
        {
            return found(Some(Claimant { session, owner, is_waiting: false }));
        }
        // A step cannot end within a key, so each key has a limit of its own.
        let work_max = matcher.work + FIND_SCAN_MAX;
        let holders = self.holders_of(lock).map(|claim| &self.claims.records[claim]);
        let waiters = self.claims.iter(&self.locks.records[lock].queue).map(|(_, claim)| claim);
        for claim in holders.chain(waiters) {
            if matcher.work >= work_max {
                return Examined::Crowded;
            }
            let record = &self.sessions.records[claim.session];
            if matcher.matches(record.owner.as_deref()) {
                let (session, is_waiting) = (self.id(record.opened), !claim.is_granted());
                return found(record.owner.clone().map(|owner| Claimant { session, owner, is_waiting }));
            }
        }
        Examined::Missed
    }
}

fn step<'k, T>(
    search: &Search,
    mut records: impl Iterator<Item = (&'k str, T)>,
    examine: impl Fn(&mut Matcher, &str, T) -> Examined,
) -> Matches {
    let mut text = String::new();
    lower(search.text.as_deref().unwrap_or_default(), &mut text);
    let (mut matcher, mut matches) = (Matcher { text, lowered: String::new(), work: 0 }, Matches::default());
    while let Some((key, record)) = records.next() {
        match examine(&mut matcher, key, record) {
            Examined::Found(row) => matches.rows.push(row),
            Examined::Crowded => matches.crowded.extend(Key::new(key)),
            Examined::Missed => {}
        }
        if matcher.work >= STEP_WORK || matches.rows.len() >= search.rows.min(SEARCH_ROWS_MAX) as usize {
            matches.next = records.next().and(Key::new(key).ok());
            break;
        }
    }
    matches
}
