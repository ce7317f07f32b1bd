//! Deadlocks: the cycles among the keys that are stuck.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use palisade_types::Key;

use super::stuck::{Blocked, stuck_keys};
use super::{Evidence, Grant, Wait, WaitGraph};

/// A cycle of holders that wait for each other.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deadlock {
    /// The holders in the cycle, starting with the lowest key. Each holder waits for the key of the next holder, and
    /// the last holder waits for the key of the first.
    pub links: Vec<DeadlockLink>,
    /// Whether every waiting caller has said that it holds its lock. If `false`, this is only a possible deadlock, and
    /// the holders may just be slow.
    pub is_certain: bool,
    /// Whether the only evidence is that a session waits for a key that the same session holds. Usually, the session's
    /// callers are just taking turns.
    pub looks_like_turns: bool,
}

/// One holder in a deadlock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadlockLink {
    pub grant: Grant,
    pub wait: Wait,
}

impl Deadlock {
    /// How long the deadlock has existed, in milliseconds.
    pub fn for_ms(&self) -> u64 {
        self.links.iter().map(|link| link.wait.waited_ms.min(link.grant.held_ms)).min().unwrap_or(0)
    }

    /// A shell command that ends the deadlock. The command force-releases the newest grant, because the least work was
    /// done under that grant. The command is empty unless the deadlock is certain.
    pub fn command(&self) -> String {
        let newest = self.links.iter().map(|link| &link.grant).min_by_key(|grant| grant.held_ms);
        let Some(Grant { key, epoch, .. }) = newest.filter(|_| self.is_certain) else { return String::new() };
        let is_plain = key.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
        let word = if is_plain { key.as_str().into() } else { format!("'{}'", key.replace('\'', r"'\''")) };
        let options = format!("--epoch {epoch} --reason deadlock");
        match key.starts_with('-') {
            true => format!("palisade force-release {options} -- {word}"),
            false => format!("palisade force-release {word} {options}"),
        }
    }
}

impl WaitGraph {
    /// Returns the certain deadlocks, oldest first. No two deadlocks share a key.
    pub fn deadlocks(&self) -> Vec<Deadlock> {
        self.certain_and_possible_deadlocks().0
    }

    /// Returns the certain deadlocks and the possible deadlocks, each oldest first. No two deadlocks share a key.
    pub fn certain_and_possible_deadlocks(&self) -> (Vec<Deadlock>, Vec<Deadlock>) {
        let stuck = stuck_keys(self);
        let mut walks = vec![None; stuck.len()];
        let mut all: Vec<_> = (0..walks.len()).filter_map(|key| self.walk(&stuck, key, &mut walks)).collect();
        all.sort_by_cached_key(|deadlock| core::cmp::Reverse(deadlock.for_ms()));
        all.into_iter().partition(|deadlock| deadlock.is_certain)
    }

    /// The certain or possible deadlock that keeps this key from being freed.
    pub(super) fn deadlock_behind(&self, key: &Key) -> Option<Deadlock> {
        let start = self.keys.keys().position(|other| other == key)?;
        self.walk(&stuck_keys(self), start, &mut vec![None; self.keys.len()])
    }

    /// Follows the waits from a key, and returns the cycle in which they end, unless an earlier walk has found it.
    /// `walks` says for each key which walk has passed it.
    fn walk(
        &self,
        stuck: &[Option<Blocked<'_>>],
        start: usize,
        walks: &mut [Option<usize>],
    ) -> Option<Deadlock> {
        let mut key = start;
        while walks[key].is_none() {
            walks[key] = Some(start);
            key = stuck[key]?.to;
        }
        if walks[key] != Some(start) {
            return None;
        }
        let mut cycle: Vec<Blocked<'_>> =
            core::iter::successors(stuck[key], |last| stuck[last.to].filter(|_| last.to != key)).collect();
        let lowest = (0..cycle.len()).min_by_key(|at| &cycle[*at].holder.of)?;
        cycle.rotate_left(lowest);
        let link = |&Blocked { holder, row, .. }: &Blocked<'_>| DeadlockLink {
            grant: holder.grant.clone(),
            wait: Wait::new(&self.waits[row], self.blocking(holder).any(|at| at == row)),
        };
        Some(Deadlock {
            links: cycle.iter().map(link).collect(),
            is_certain: cycle[0].pass == Evidence::Stated,
            looks_like_turns: matches!(cycle[..], [Blocked { pass: Evidence::SameKey, .. }]),
        })
    }
}
