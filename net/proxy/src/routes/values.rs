//! Reads of ephemeral keys, lasting keys and notes.

use palisade_client::Answer;
use palisade_client::views::Source;
use palisade_types::{NoteRow, ValueRow};
use palisade_wire::Query;

use super::found::{Found, ListPrefix, OfKey, Page, found, page};
use super::hints::{Hint, Sought};
use crate::fields::{Digits, Name, SessionName, Shown};
use crate::objects::objects;
use crate::operation::Operation;
use crate::reader::Reader;
use crate::rows::Note;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::read("/v1/keys/get", "Read an ephemeral or lasting key.", get_key),
        Operation::read("/v1/keys/list", "List ephemeral and lasting keys.", list_keys),
        Operation::read("/v1/notes/get", "Read the note of a key.", get_note),
        Operation::read("/v1/notes/list", "List notes.", list_notes),
    ]
}

objects! {
    /// An ephemeral or lasting key.
    struct Item(row: ValueRow) {
        /// The key.
        key: Name = Name(row.key.clone()),
        ..value: Shown = Shown(row.value.clone()),
        /// Whether this is a lasting (persistent) key, which outlives sessions.
        lasting: bool = row.is_lasting(),
        /// The session that owns the key, or "0-0" for a lasting key.
        session_id: SessionName = SessionName(row.session),
        /// The owner tag of the session that last wrote the key.
        owner: Option<Name> = row.owner.map(Name),
        /// The revision at which the key was created.
        created: Digits = Digits(row.created.0),
        /// The revision at which the key was last written.
        modified: Digits = Digits(row.modified.0),
        /// Whether the key's session has ended, so that the key is about to be deleted.
        ending: bool = row.ending,
    }

    struct GotItem(row: Option<ValueRow>, hint: Hint) {
        /// Absent if the key does not exist.
        item: Option<Item> = row.map(Item::new),
        ..hint: Hint = hint,
    }

    struct GotNote(note: Option<palisade_types::Note>) {
        /// Absent if the key has no note.
        note: Option<Note> = note.map(Note::new),
    }

    struct KeyNote(row: NoteRow) {
        /// The key.
        key: Name = Name(row.key),
        ..note: Note = Note::new(row.note),
    }
}

async fn get_key(reader: Reader, OfKey { key: Name(key), consistency }: OfKey) -> Found<GotItem> {
    let reader = reader.at(consistency);
    let Answer::<Option<ValueRow>> { value, read } = reader.fetch(Query::Get { key: key.clone() }).await?;
    let hint = Hint::for_read(&reader, Sought::Value, &key, value.is_some()).await;
    found(read, GotItem::new(value, hint))
}

async fn list_keys(reader: Reader, request: ListPrefix) -> Found<Page<Item>> {
    let (reader, (prefix, after, rows)) = request.range(reader);
    page(reader.fetch(Query::ListValues { prefix, after, rows }).await?, Item::new)
}

async fn get_note(reader: Reader, OfKey { key: Name(key), consistency }: OfKey) -> Found<GotNote> {
    let Answer { value, read } = reader.at(consistency).fetch(Query::GetNote { key }).await?;
    found(read, GotNote::new(value))
}

async fn list_notes(reader: Reader, request: ListPrefix) -> Found<Page<KeyNote>> {
    let (reader, (prefix, after, rows)) = request.range(reader);
    page(reader.fetch(Query::ListNotes { prefix, after, rows }).await?, KeyNote::new)
}
