//! The notes of keys.

use palisade_types::limits::{KEY_COST, NOTE_COST};
use palisade_types::{Key, Note};

use crate::containers::frozen::FreezableMap;

/// All notes.
#[derive(Default)]
pub(crate) struct Notes {
    pub(crate) by_key: FreezableMap<Key, Note>,
    pub(crate) value_bytes: u64,
    pub(crate) key_bytes: u64,
}

impl Notes {
    /// Replaces a key's note. An empty one removes it.
    pub(crate) fn set(&mut self, key: &Key, note: Note) {
        if let Some(before) = self.by_key.remove(key) {
            self.value_bytes -= before.value.len() as u64;
            self.key_bytes -= key.len() as u64;
        }
        if !note.value.is_empty() {
            self.value_bytes += note.value.len() as u64;
            self.key_bytes += key.len() as u64;
            self.by_key.insert(key.clone(), note);
        }
    }

    /// What notes add to the account of the state.
    pub(crate) fn bytes(&self) -> u64 {
        self.by_key.len() as u64 * NOTE_COST + self.value_bytes
    }

    /// The same with the records of the keys, which notes keep from being reclaimed.
    pub(crate) fn share_bytes(&self) -> u64 {
        self.bytes() + self.by_key.len() as u64 * KEY_COST + self.key_bytes
    }

    /// The part of [`Notes::share_bytes`] that one key has.
    pub(crate) fn share_of(&self, key: &Key) -> u64 {
        self.by_key.get(key).map_or(0, |note| NOTE_COST + KEY_COST + (key.len() + note.value.len()) as u64)
    }
}
