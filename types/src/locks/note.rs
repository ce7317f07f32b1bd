//! Notes: the bytes that a key's exclusive holder leaves for later holders (`docs/use/once.md`).

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{Epoch, Revision, SessionId, Ticket};
use crate::base::layout::Blob;
use crate::base::name::{Key, Name};
use crate::base::value::Value;
use crate::capacity::limits::VALUE_BYTES_MAX;
use crate::layout;
use crate::locks::fence::Fence;

/// Data that the holder of a key stored for later holders. Read the note to continue where the previous holder stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The note's contents, at most [`VALUE_BYTES_MAX`] bytes. The value is empty only in an event that reports a
    /// removal.
    pub value: Value,
    /// The epoch of the grant under which the note was written.
    pub epoch: Epoch,
}

layout! {
    pub struct Note { epoch, value as Blob("note", VALUE_BYTES_MAX) }
}

/// A key and its note, in a listing of notes. Use the listing to find notes that are no longer needed.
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

/// A note, as reported by a watch. Use these events to show a holder's progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteEvent {
    /// The revision of the change, or of the current state.
    pub revision: Revision,
    pub key: Key,
    /// The session that wrote the note. The ID is 0-0 in a row of the current state, and when an operator retired the
    /// key.
    pub session: SessionId,
    /// The owner tag of that session.
    pub owner: Option<Name>,
    /// The note. An empty value means that the note was removed.
    pub note: Note,
    /// Whether this is a row of the current state rather than a change.
    pub is_present: bool,
}

/// These continue the kinds of [`crate::Happened`].
const NOTE_STANDS: u8 = 16;
const NOTED: u8 = 17;

impl NoteEvent {
    /// The name of the event's kind in JSON.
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

    /// Appends the event. The encoding starts like that of an [`crate::Event`], so selectors and histories handle both
    /// alike.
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
            revision: Revision(r.u64()?),
            session: r.session()?,
            key: r.name()?,
            owner: r.opt_name()?,
            note: Note::decode(r)?,
        })
    }

    /// An upper bound for the size of the encoded event, in bytes.
    pub fn size_max(&self) -> usize {
        let owner = self.owner.as_ref().map_or(0, |owner| owner.len());
        crate::changes::event::FIXED_MAX + self.key.len() + owner + self.note.value.len()
    }
}
