//! The rules of notes. N1: a grant carries exactly the newest note of its key. N2: only the exclusive holder writes
//! one. N3: the real machine reports the same changes of notes as the naive one.

use std::collections::{BTreeMap, BTreeSet};

use palisade_machine::model::Model;
use palisade_machine::{Applied, Machine};
use palisade_types::{
    Block, ClusterLimits, Epoch, Fence, Key, LogIndex, Mode, Mutants, Note, NoteEvent, Reply, Revision,
    SessionId, Ticket,
};
use palisade_wire::Query;

use super::{Checked, Violation, demand};
use crate::nodes::node::SHARD;

/// The note that a key had at an index.
type NoteAt = (Revision, Option<Note>);

/// What the committed log says about notes.
#[derive(Debug, Default)]
pub struct NotesCheck {
    changes: BTreeMap<Revision, Vec<NoteEvent>>,
    newest: BTreeMap<Key, Note>,
    /// One entry for each time that the log makes or repeats a grant.
    grants: BTreeMap<(Key, Epoch), Vec<NoteAt>>,
    /// Writes that reached the log while their session lived and held the key exclusively.
    entitled: BTreeSet<(SessionId, Ticket)>,
}

impl NotesCheck {
    /// The model is about to apply a write under this fence.
    pub fn before_write(&mut self, model: &Model, session: SessionId, ticket: Ticket, fence: &Fence) {
        let mut holders = model.describe(fence.key(), 0).holders;
        holders.retain(|holder| holder.reservation().is_none());
        if matches!(&holders[..], [only] if only.epoch == fence.epoch() && only.mode == Mode::Exclusive) {
            self.entitled.insert((session, ticket));
        }
    }

    /// The log changes a note.
    pub fn on_change(&mut self, event: &NoteEvent) {
        learn(&mut self.newest, event);
        self.changes.entry(event.revision).or_default().push(event.clone());
    }

    /// The log makes or repeats a grant.
    pub fn on_grant(&mut self, index: Revision, fence: &Fence) {
        let note = self.newest.get(fence.key()).cloned();
        self.grants.entry((fence.key().clone(), fence.epoch())).or_default().push((index, note));
    }

    /// A grant is reported, by a command after the index `since`.
    ///
    /// # Errors
    /// N1. A grant that the log lacks is left to S8.
    pub fn on_carried(&self, fence: &Fence, note: Option<&Note>, since: Revision) -> Checked {
        let all = self.grants.get(&(fence.key().clone(), fence.epoch())).into_iter().flatten();
        let wanted: Vec<_> = all.filter(|(index, _)| *index > since).map(|(_, note)| note.as_ref()).collect();
        demand(wanted.is_empty() || wanted.contains(&note), "N1", || {
            format!("{fence} comes with the note {note:?}, the log has {wanted:?}")
        })
    }

    /// A node acknowledges a write.
    ///
    /// # Errors
    /// N2.
    pub fn on_written(&self, session: SessionId, ticket: Ticket) -> Checked {
        demand(self.entitled.contains(&(session, ticket)), "N2", || {
            format!("{session}/{ticket} wrote a note, and was not the exclusive holder")
        })
    }

    /// Replays the log on a real machine, if any note was written.
    ///
    /// # Errors
    /// N3.
    pub fn finish(&self, blocks: &[Block], limits: ClusterLimits, mutants: Mutants) -> Checked {
        if self.changes.is_empty() {
            return Ok(());
        }
        let mut machine = Machine::new(limits, SHARD, 0, mutants);
        for block in blocks {
            for (index, command) in (block.first().0..).map(LogIndex).zip(block.commands()) {
                let (at, before) = (Applied { index, clock_ms: block.clock_ms() }, machine.revision());
                machine
                    .apply(at, command, &mut Vec::new())
                    .map_err(|e| Violation::new("R5", e.to_string()))?;
                let (real, naive) = (machine.noted(), self.changes.get(&machine.revision()));
                // The entry that begins a leadership has no revision of its own, and changes no note.
                let naive = naive.filter(|_| machine.revision() != before).map_or(&[][..], Vec::as_slice);
                demand(real == naive, "N3", || {
                    format!("at {index} the machine notes {real:?}, the model {naive:?}")
                })?;
            }
        }
        Ok(())
    }
}

/// Applies a change, or a row of a present state, to a set of notes.
pub(super) fn learn(notes: &mut BTreeMap<Key, Note>, event: &NoteEvent) {
    match event.note.value.is_empty() {
        true => notes.remove(&event.key),
        false => notes.insert(event.key.clone(), event.note.clone()),
    };
}

/// Whether a key belongs to a listing.
pub(super) fn is_listed(key: &Key, prefix: Option<&str>, after: Option<&str>) -> bool {
    key.starts_with(prefix.unwrap_or_default()) && Some(key.as_str()) > after
}

/// Whether `shown` and `more` are the first page of `all`.
pub(super) fn is_page<T: PartialEq>(
    mut all: impl Iterator<Item = T>,
    rows: u32,
    shown: &[T],
    more: bool,
) -> bool {
    all.by_ref().take(rows as usize).collect::<Vec<T>>() == shown && all.next().is_some() == more
}

/// Whether a read of notes shows what the model has.
pub(super) fn shows(model: &Model, query: &Query, reply: &Reply) -> bool {
    let mut all = model.notes().into_iter();
    match (query, reply) {
        (Query::GetNote { key }, Reply::Note { note, .. }) => {
            all.find(|row| row.key == *key).map(|row| row.note) == *note
        }
        (Query::ListNotes { prefix, after, rows }, Reply::Notes { rows: shown, more, .. }) => is_page(
            all.filter(|row| is_listed(&row.key, prefix.as_deref(), after.as_deref())),
            *rows,
            shown,
            *more,
        ),
        _ => false,
    }
}
