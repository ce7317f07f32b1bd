//! What format 2 adds to format 1: notes and jobs. Released: these records are never edited.
//!
//! Whether a key has a note or is a job follows from them, so the record of a key stays that of [`super::v1`].

use alloc::vec::Vec;

use palisade_types::limits::{JOBS_MAX, NOTES_MAX};
use palisade_types::{Class, Epoch, Key, Name, Revision, RunState, Value};
use rkyv::with::Map;
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::restore::{maybe, name, value};
use super::v1::{Bytes, Text};
use super::{section, v5};
use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::jobs;
use crate::records::locks::{Role, mark};

const STOPS_AT: u32 = 12;

#[derive(Archive, Serialize)]
pub(crate) struct NoteRecord {
    #[rkyv(with = Text)]
    key: Name,
    #[rkyv(with = Bytes)]
    value: Value,
    epoch: u64,
}

#[derive(Archive, Serialize)]
pub(crate) struct Run {
    #[rkyv(with = Text)]
    key: Name,
    epoch: u64,
    #[rkyv(with = Text)]
    slot: Name,
    /// See [`RunState::number`]. From format 4 on, the bits from [`STOPS_AT`] count the stops.
    state: u16,
    tries: u16,
    #[rkyv(with = Map<Text>)]
    owner: Option<Name>,
    clock_ms: u64,
}

#[derive(Archive, Serialize)]
pub(crate) struct Bid {
    claim: u32,
    lock: u32,
    #[rkyv(with = Text)]
    slot: Name,
    tries: u16,
    asked: u64,
}

/// The one record of [`section::KEPT`]: how many notes, runs and bids follow.
pub(super) type Counts = [u64; 3];

impl Machine {
    pub(super) fn note_and_job_records(&self) -> Counts {
        [self.notes.by_key.len(), self.jobs.runs.len(), self.jobs.bids.len()].map(|len| len as u64)
    }

    pub(super) fn note_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let notes = self.notes.by_key.give(bytes_max, |key, note| 24 + key.len() + note.value.len())?;
        let notes =
            notes.into_iter().map(|(key, note)| NoteRecord { key, value: note.value, epoch: note.epoch.0 });
        Some(chunk(section::NOTES, &notes.collect()))
    }

    pub(super) fn run_chunk(&mut self, bytes_max: usize, format: u16) -> Option<Vec<u8>> {
        let runs = self.jobs.runs.give(bytes_max, |(key, _), run| key.len() + run.bytes() as usize)?;
        let runs = runs.into_iter().map(|((key, epoch), run)| {
            let jobs::Run { slot, state, tries, stops, owner, clock_ms, first } = run;
            let state = state.number() | u16::from(stops) << STOPS_AT;
            let base = Run { key, epoch: epoch.0, slot, state, tries, owner, clock_ms };
            v5::Run { base, first: first.map(|(epoch, clock_ms)| [epoch.0, clock_ms]) }
        });
        Some(match format {
            5.. => chunk(section::RUNS, &runs.collect()),
            _ => chunk(section::RUNS, &runs.map(|run| run.base).collect()),
        })
    }

    pub(super) fn bid_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let bids = self.jobs.bids.give(bytes_max, |_, bid| bid.bytes() as usize)?.into_iter();
        let bids = bids.map(|(claim, jobs::Bid { lock, slot, tries, asked })| Bid {
            claim,
            lock,
            slot,
            tries,
            asked: asked.0,
        });
        Some(chunk(section::BIDS, &bids.collect()))
    }

    /// The record of a key that is not idle and has reached an epoch.
    fn record_of_note_or_job(&self, key: &Key, epoch: Epoch) -> Option<Slot> {
        let slot = self.locks.find_slot(key.as_bytes())?;
        let lock = &self.locks.records[slot];
        (!lock.is_idle() && epoch <= lock.epoch).then_some(slot)
    }

    /// False if the note does not follow the last, or does not fit its key.
    pub(super) fn restore_note(&mut self, (key, note): (Key, palisade_types::Note)) -> bool {
        let follows = self.notes.by_key.last_key_value().is_none_or(|(last, _)| *last < key);
        let Some(lock) = self.record_of_note_or_job(&key, note.epoch).filter(|_| follows) else {
            return false;
        };
        let lock = &mut self.locks.records[lock];
        lock.set(mark::NOTE, true);
        self.notes.set(&lock.key, note);
        self.notes.by_key.len() <= NOTES_MAX
    }

    /// False if the run does not follow the last, replaces another, or does not fit its key.
    pub(super) fn restore_run(&mut self, (id, run): ((Key, Epoch), jobs::Run)) -> bool {
        let follows = self.jobs.runs.last_key_value().is_none_or(|(last, earlier)| {
            *last < id && (last.0 != id.0 || earlier.state != RunState::Running)
        });
        let Some(lock) = self.record_of_note_or_job(&id.0, id.1).filter(|_| follows) else { return false };
        let (lock, before) = (&mut self.locks.records[lock], self.jobs.runs.len());
        lock.role = Role::Job;
        self.jobs.record(&lock.key, id.1, run);
        let fits = self.jobs.len() <= JOBS_MAX && self.jobs.excess(&lock.key).is_none();
        lock.class == Class::Fenced && self.jobs.runs.len() > before && fits
    }

    /// False if the bid does not follow the last, or does not fit its claim.
    pub(super) fn restore_bid(&mut self, (claim, bid): (Slot, jobs::Bid)) -> bool {
        let follows = self.jobs.bids.last_key_value().is_none_or(|(last, _)| *last < claim);
        let fits = self.claims.records.get(claim).is_some_and(|claim| claim.lock == bid.lock);
        follows && fits && bid.asked <= self.applied && self.jobs.add_bid(claim, bid)
    }
}

pub(super) fn counts(counts: &rkyv::Archived<Counts>) -> Option<Counts> {
    Some(counts.map(|count| count.to_native()))
}

pub(super) fn note(n: &ArchivedNoteRecord) -> Option<(Key, palisade_types::Note)> {
    let value = value(&n.value).filter(|value| !value.is_empty())?;
    Some((name(&n.key)?, palisade_types::Note { value, epoch: Epoch(n.epoch.to_native()) }))
}

pub(super) fn run(r: &ArchivedRun) -> Option<((Key, Epoch), jobs::Run)> {
    let run = jobs::Run {
        slot: name(&r.slot)?,
        state: RunState::of_number(r.state.to_native() % (1 << STOPS_AT))?,
        stops: (r.state.to_native() >> STOPS_AT) as u8,
        tries: r.tries.to_native(),
        owner: maybe(&r.owner)?,
        clock_ms: r.clock_ms.to_native(),
        first: None,
    };
    Some(((name(&r.key)?, Epoch(r.epoch.to_native())), run))
}

pub(super) fn bid(b: &ArchivedBid) -> Option<(Slot, jobs::Bid)> {
    let (lock, tries, asked) = (b.lock.to_native(), b.tries.to_native(), Revision(b.asked.to_native()));
    (tries > 0).then_some((b.claim.to_native(), jobs::Bid { lock, slot: name(&b.slot)?, tries, asked }))
}
