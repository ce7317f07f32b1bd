//! The fenced resource. It records every grant and write that a client was told of, and checks each against the others.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use palisade_types::shard_of;

/// Lasting keys that were each written once, with their revisions.
pub(super) type Entries = BTreeMap<String, u64>;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind {
    Grant,
    /// The write has also created this key, which nothing overwrites.
    Write {
        entry: String,
    },
}

/// What a client was told.
#[derive(Clone, Debug)]
pub(super) struct Told {
    pub(super) kind: Kind,
    pub(super) key: String,
    /// The epoch of a grant, or the revision of a write.
    pub(super) number: u64,
    /// The format ID and the members of the cluster, as far as the client knew them.
    pub(super) cluster: String,
    pub(super) holder: String,
    pub(super) asked: Instant,
}

struct Record {
    told: Told,
    received: Instant,
    /// The operator's step at that time.
    step: usize,
}

impl fmt::Display for Record {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Told { kind, key, number, cluster, holder, asked } = &self.told;
        let noun = if *kind == Kind::Grant { "epoch" } else { "revision" };
        let (step, asked, received) = (self.step, asked.elapsed(), self.received.elapsed());
        write!(out, "{noun} {number} of {key} to {holder} in step {step} from cluster {cluster}, ")?;
        write!(out, "asked {asked:.3?} ago, received {received:.3?} ago")
    }
}

#[derive(Default)]
struct State {
    records: Vec<Record>,
    /// The first violation of each rule.
    faults: BTreeMap<&'static str, String>,
    step: usize,
}

#[derive(Clone, Default)]
pub(super) struct Resource(Arc<Mutex<State>>);

impl Resource {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin_step(&self, step: usize) {
        self.state().step = step;
    }

    /// Returns the position of the record.
    pub(super) fn record(&self, told: Told) -> usize {
        let State { records, faults, step } = &mut *self.state();
        // Under the lock, the order of the records is the order of their times.
        let new = Record { told, received: Instant::now(), step: *step };
        let (twice, backwards) = match new.told.kind {
            Kind::Grant => ("a fence was granted twice", "an epoch went backwards"),
            Kind::Write { .. } => ("a revision was used twice", "a revision went backwards"),
        };
        for old in records.iter().rev().filter(|old| old.told.key == new.told.key) {
            let rule = if old.told.number == new.told.number {
                twice
            } else if old.told.number > new.told.number && old.received < new.told.asked {
                backwards
            } else {
                continue;
            };
            faults.entry(rule).or_insert_with(|| format!("{rule}:\n  first {old}\n  then  {new}"));
        }
        records.push(new);
        records.len() - 1
    }

    /// The holder of the grant at this position has found its lease valid, no earlier than `at`.
    pub(super) fn still_held(&self, position: usize, at: Instant) {
        let State { records, faults, .. } = &mut *self.state();
        let old = &records[position];
        let is_rival = |new: &&Record| new.told.key == old.told.key && new.received < at;
        if let Some(new) = records[position + 1..].iter().find(is_rival) {
            let rule = "a lock had two holders";
            faults.entry(rule).or_insert_with(|| format!("{rule}:\n  still {old}\n  and   {new}"));
        }
    }

    #[track_caller]
    pub(super) fn check(&self) {
        let faults = Vec::from_iter(self.state().faults.values().cloned());
        assert!(faults.is_empty(), "{}", faults.join("\n"));
    }

    /// Whether every shard has answered an acquire and a write that were asked for after this time.
    pub(super) fn is_served_since(&self, time: Instant, shards: u32) -> bool {
        let state = self.state();
        let recent = state.records.iter().map(|record| &record.told).filter(|told| told.asked > time);
        let has = |shard, is_grant| {
            let mut all = recent.clone();
            all.any(|told| shard_of(&told.key, shards).0 == shard && (told.kind == Kind::Grant) == is_grant)
        };
        (0..shards).all(|shard| has(shard, true) && has(shard, false))
    }

    /// The entries of the acknowledged writes that were asked for after this time.
    pub(super) fn entries_since(&self, time: Instant) -> Entries {
        let entry = |Record { told, .. }: &Record| match &told.kind {
            Kind::Write { entry } if told.asked > time => Some((entry.clone(), told.number)),
            _ => None,
        };
        self.state().records.iter().filter_map(entry).collect()
    }

    pub(super) fn summary(&self) -> String {
        let state = self.state();
        let grants = state.records.iter().filter(|record| record.told.kind == Kind::Grant).count();
        format!("{grants} grants, {} writes", state.records.len() - grants)
    }
}
