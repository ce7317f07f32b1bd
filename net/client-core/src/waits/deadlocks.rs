//! Finds the keys that can never be freed, and the cycles among them. The time grows with the number of waits.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use palisade_types::Key;

use super::{Grant, Holder, Wait, WaitGraph};

/// A wait can be part of a deadlock once it is this old. Shards are read one page at a time, so younger waits may never
/// have existed together.
pub const DEADLOCK_AFTER_MS: u64 = 5_000;

/// A cycle of holders that wait for each other.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deadlock {
    /// The holders in the cycle, starting with the lowest key. Each holder waits for the key of the next holder, and
    /// the last holder waits for the key of the first.
    pub links: Vec<DeadlockLink>,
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
    /// done under that grant.
    pub fn command(&self) -> String {
        let newest = self.links.iter().map(|link| &link.grant).min_by_key(|grant| grant.held_ms);
        let Some(Grant { key, epoch, .. }) = newest else { return String::new() };
        let is_plain = key.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
        let word = if is_plain { key.as_str().into() } else { format!("'{}'", key.replace('\'', r"'\''")) };
        let options = format!("--epoch {epoch} --reason deadlock");
        match key.starts_with('-') {
            true => format!("palisade force-release {options} -- {word}"),
            false => format!("palisade force-release {word} {options}"),
        }
    }
}

/// A holder of the key `from` is blocked by a wait for the key `to`.
struct Edge<'a> {
    from: usize,
    holder: &'a Holder,
    /// The holder's number among all holders.
    number: usize,
    wait: usize,
    to: usize,
}

/// For each key that is stuck, one edge to a key that is stuck too.
pub(super) struct Stuck<'a> {
    graph: &'a WaitGraph,
    numbers: BTreeMap<&'a Key, usize>,
    next: Vec<Option<Edge<'a>>>,
}

impl WaitGraph {
    /// Returns the deadlocks, oldest first. No two deadlocks share a key.
    pub fn deadlocks(&self) -> Vec<Deadlock> {
        let stuck = self.stuck();
        let mut walks = vec![None; stuck.next.len()];
        let mut all: Vec<_> = (0..walks.len()).filter_map(|key| stuck.walk(key, &mut walks)).collect();
        all.sort_by_key(|deadlock| core::cmp::Reverse(deadlock.for_ms()));
        all
    }

    /// Takes every key for stuck, and then frees those whose holders can go on. A lock is stuck if any of its holders is,
    /// and a pool only if all are. A holder is stuck if any of its waits is for a key that is stuck.
    pub(super) fn stuck(&self) -> Stuck<'_> {
        let numbers: BTreeMap<&Key, usize> = self.keys.keys().zip(0..).collect();
        let (mut edges, mut stuck_waits) = (Vec::new(), Vec::new());
        let (mut stuck_holders, mut waits_for) = (vec![0; numbers.len()], vec![Vec::new(); numbers.len()]);
        for (from, node) in self.keys.values().enumerate() {
            for holder in node.holders.iter().filter(|holder| holder.grant.held_ms >= DEADLOCK_AFTER_MS) {
                let before = edges.len();
                for wait in self.blocking(holder).filter(|at| self.waits[*at].for_ms >= DEADLOCK_AFTER_MS) {
                    let to = numbers[&self.waits[wait].key];
                    waits_for[to].push(edges.len());
                    edges.push(Edge { from, holder, number: stuck_waits.len(), wait, to });
                }
                stuck_holders[from] += usize::from(edges.len() > before);
                stuck_waits.push(edges.len() - before);
            }
        }
        // A place that changed hands between two pages may have no row, so the shard's own count decides too.
        let needed: Vec<usize> = (self.keys.values())
            .map(|node| node.places_held.map_or(1, |held| node.holders.len().max(held.into())))
            .collect();
        let mut freed: Vec<usize> =
            (0..needed.len()).filter(|key| stuck_holders[*key] < needed[*key]).collect();
        while let Some(key) = freed.pop() {
            for &Edge { from, number, .. } in waits_for[key].iter().map(|at| &edges[*at]) {
                stuck_waits[number] -= 1;
                if stuck_waits[number] == 0 {
                    freed.extend((stuck_holders[from] == needed[from]).then_some(from));
                    stuck_holders[from] -= 1;
                }
            }
        }
        let is_stuck = |key: usize| stuck_holders[key] >= needed[key];
        let mut next: Vec<Option<Edge<'_>>> = needed.iter().map(|_| None).collect();
        for edge in edges.into_iter().filter(|edge| is_stuck(edge.from) && is_stuck(edge.to)) {
            let from = edge.from;
            next[from].get_or_insert(edge);
        }
        Stuck { graph: self, numbers, next }
    }
}

impl Stuck<'_> {
    /// The deadlock that keeps this key from being freed.
    pub(super) fn behind(&self, key: &Key) -> Option<Deadlock> {
        self.walk(*self.numbers.get(key)?, &mut vec![None; self.next.len()])
    }

    /// Follows the edges from a key, and returns the cycle in which they end, unless an earlier walk has found it.
    /// `walks` says for each key which walk has passed it.
    fn walk(&self, start: usize, walks: &mut [Option<usize>]) -> Option<Deadlock> {
        let mut key = start;
        while walks[key].is_none() {
            walks[key] = Some(start);
            key = self.next[key].as_ref()?.to;
        }
        if walks[key] != Some(start) {
            return None;
        }
        let after = |edge: &&Edge<'_>| self.next[edge.to].as_ref().filter(|_| edge.to != key);
        let mut cycle: Vec<&Edge<'_>> = core::iter::successors(self.next[key].as_ref(), after).collect();
        let lowest = (0..cycle.len()).min_by_key(|at| cycle[*at].from)?;
        cycle.rotate_left(lowest);
        let link = |edge: &Edge<'_>| DeadlockLink {
            grant: edge.holder.grant.clone(),
            wait: Wait::new(&self.graph.waits[edge.wait], true),
        };
        Some(Deadlock { links: cycle.into_iter().map(link).collect() })
    }
}
