//! Notes: the bytes that a key's exclusive holder leaves for later holders (`docs/use/once.md`).

use crate::codec::{DecodeError, Reader, Writer};
use crate::fence::Fence;
use crate::ids::{Epoch, LogIndex, SessionId, Ticket};
use crate::limits::VALUE_BYTES_MAX;
use crate::name::{Key, Name};
use crate::value::Value;

/// What a holder of a key wrote for later holders. Read it to continue where the last one stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// At most [`VALUE_BYTES_MAX`] bytes. Only the event of a removal has none.
    pub value: Value,
    /// The epoch of the grant under which it was written.
    pub epoch: Epoch,
}

impl Note {
    /// Appends the epoch and the value.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u64(self.epoch.0);
        w.bytes(&self.value);
    }

    /// Reads a note.
    ///
    /// # Errors
    /// When the bytes do not begin with one.
    pub fn decode(r: &mut Reader<'_>) -> Result<Note, DecodeError> {
        Ok(Note { epoch: Epoch(r.u64()?), value: Value::from(r.bytes("note", VALUE_BYTES_MAX)?) })
    }
}

/// A key in a listing of notes. List them to find notes that nobody needs any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteRow {
    pub key: Key,
    pub note: Note,
}

/// The grant of a key that has a note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotedGrant {
    pub session: SessionId,
    pub ticket: Ticket,
    /// What to show the resource.
    pub fence: Fence,
    /// The note as of this answer.
    pub note: Note,
}

/// A note as a watch reports it. Follow these to show the progress of a holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteEvent {
    /// The revision of the change, or that of the present state.
    pub revision: LogIndex,
    pub key: Key,
    /// The writer. It is 0-0 in the present state, and when an operator retired the key.
    pub session: SessionId,
    /// The owner tag of that session.
    pub owner: Option<Name>,
    /// The note. An empty value says that it was removed.
    pub note: Note,
    /// This is a row of the present state, and not a change.
    pub is_present: bool,
}

/// These continue the kinds of [`crate::Happened`].
const NOTE_STANDS: u8 = 16;
const NOTED: u8 = 17;

impl NoteEvent {
    /// What happened, by its name in JSON.
    pub fn word(&self) -> &'static str {
        match (self.is_present, self.note.value.is_empty()) {
            (true, _) => "note",
            (false, false) => "noted",
            (false, true) => "note-removed",
        }
    }

    /// Whether an encoded event is about a note.
    pub fn begins(encoded: &[u8]) -> bool {
        matches!(encoded.first(), Some(&(NOTE_STANDS | NOTED)))
    }

    /// Appends the event. It begins like an [`crate::Event`], so selectors and histories treat both alike.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u8(if self.is_present { NOTE_STANDS } else { NOTED });
        w.u64(self.revision.0);
        w.session(self.session);
        w.name(&self.key);
        w.opt_name(self.owner.as_deref());
        self.note.encode(w);
    }

    /// Reads an event of which [`NoteEvent::begins`] holds.
    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<NoteEvent, DecodeError> {
        Ok(NoteEvent {
            is_present: r.u8()? == NOTE_STANDS,
            revision: LogIndex(r.u64()?),
            session: r.session()?,
            key: r.name()?,
            owner: r.opt_name()?,
            note: Note::decode(r)?,
        })
    }

    /// Bytes that it has at most when it is encoded.
    pub fn size_max(&self) -> usize {
        let owner = self.owner.as_ref().map_or(0, |owner| owner.len());
        crate::event::FIXED_MAX + self.key.len() + owner + self.note.value.len()
    }
}
