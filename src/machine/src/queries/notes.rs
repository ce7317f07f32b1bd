//! Reads of notes.

use alloc::vec::Vec;

use palisade_types::{Key, Note, NoteEvent, NoteRow};

use crate::containers::prefix::with_prefix;
use crate::machine::Machine;
use crate::queries::page::page_of_values;

impl Machine {
    /// The notes that the last command changed. For watchers they come before [`Machine::news`].
    #[inline]
    pub fn noted(&self) -> &[NoteEvent] {
        &self.noted
    }

    /// The note of a key.
    #[inline]
    pub fn note(&self, key: &Key) -> Option<&Note> {
        // Every grant asks. The key's record is in the cache then, and the tree of notes is not.
        if self.notes.by_key.is_empty()
            || !self.locks.records[self.locks.find_slot(key.as_bytes())?].has_note()
        {
            return None;
        }
        self.notes.by_key.get(key)
    }

    /// A page of the notes of keys with a prefix, from behind `after`, and whether more follow.
    pub fn list_notes(&self, prefix: &str, after: Option<&str>, rows: u32) -> (Vec<NoteRow>, bool) {
        let all = with_prefix(&self.notes.by_key, prefix, after);
        let all = all.map(|(key, note)| NoteRow { key: key.clone(), note: note.clone() });
        page_of_values(all, rows, |row| row.note.value.len())
    }
}
