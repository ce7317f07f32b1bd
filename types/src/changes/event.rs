//! Events: what watchers are told. An event is encoded once, when its command is
//! applied, and the same bytes are kept in the history and sent to every watcher.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{Epoch, Revision, SessionId};
use crate::base::name::{Key, Name};
use crate::changes::audit::{Actor, AuditRow};
use crate::changes::happened::{self, Happened};
use crate::changes::watch::Selector;
use crate::locks::note::{Note, NoteEvent};

/// Where the key stands in an encoded event: behind the kind, the revision and the session.
const KEY_AT: usize = 1 + 8 + 12;
/// What an encoded event has at most beside its names and its value.
pub(crate) const FIXED_MAX: usize = 64;

/// One change that a watch reports, or one row of the current state that a watch starts with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The revision of the change. For a row of the current state, this is the revision of that state.
    pub revision: Revision,
    /// The affected key. `None` for an event about a session.
    pub key: Option<Key>,
    /// The session that made the change or holds the key.
    pub session: SessionId,
    /// The owner tag of that session.
    pub owner: Option<Name>,
    pub what: Happened,
}

/// Every grant and release makes one.
const _: () = assert!(size_of::<Event>() <= 96);

impl Event {
    /// Whether the event is about a lasting (persistent) key. Such an event has the session ID 0-0 and the writer's
    /// owner tag.
    pub fn is_lasting(&self) -> bool {
        self.what.is_of_value() && self.session == SessionId::default()
    }

    /// The kind of the event's key: `lock`, `ephemeral` or `lasting`.
    pub fn space(&self) -> &'static str {
        match (self.is_lasting(), self.what.is_of_value()) {
            (true, _) => "lasting",
            (false, true) => "ephemeral",
            (false, false) => "lock",
        }
    }

    /// Appends the event: kind, revision, session, key, owner, then what the kind carries.
    pub fn encode(&self, w: &mut Writer<'_>) {
        let (key, owner) = (self.key.as_deref().unwrap_or(""), self.owner.as_deref().unwrap_or(""));
        // Every grant and release is encoded, whether or not anybody watches: the fixed part leaves in one
        // write.
        let mut head = [self.what.kind(); KEY_AT];
        head[1..9].copy_from_slice(&self.revision.0.to_le_bytes());
        head[9..13].copy_from_slice(&self.session.shard.0.to_le_bytes());
        head[13..].copy_from_slice(&self.session.opened.0.to_le_bytes());
        w.0.extend_from_slice(&head);
        w.name(key);
        w.name(owner);
        self.what.encode(w);
    }

    /// Reads an event.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    pub fn decode(r: &mut Reader<'_>) -> Result<Event, DecodeError> {
        let kind = r.u8()?;
        let (revision, session) = (Revision(r.u64()?), r.session()?);
        let (key, owner) = (r.opt_name()?, r.opt_name()?);
        let what = Happened::decode(kind, r)?;
        Ok(Event { revision, key, session, owner, what })
    }

    /// Returns the key of an encoded event without decoding the rest. The result is empty if the event has no key, or
    /// if the bytes are not an event.
    pub fn key_in(encoded: &[u8]) -> &[u8] {
        let rest = encoded.get(KEY_AT..).unwrap_or_default();
        let Some((len, rest)) = rest.split_first_chunk::<2>() else { return &[] };
        rest.get(..usize::from(u16::from_le_bytes(*len))).unwrap_or_default()
    }

    /// Whether an encoded event is about an ephemeral or lasting key.
    pub fn is_of_value(encoded: &[u8]) -> bool {
        encoded.first().is_some_and(|kind| happened::is_of_value(*kind))
    }

    /// Like [`Event::is_lasting`], for an encoded event.
    pub fn is_of_lasting(encoded: &[u8]) -> bool {
        Event::is_of_value(encoded) && encoded.get(9..KEY_AT) == Some(&[0; 12])
    }

    /// Like [`Happened::grant`], for an encoded event. Does not decode the rest of the event. Also returns `None` if
    /// the bytes are not an event.
    pub fn grant_in(encoded: &[u8]) -> Option<(Epoch, Epoch)> {
        let owner_at = KEY_AT + 2 + Event::key_in(encoded).len();
        let owner = encoded.get(owner_at..)?.first_chunk::<2>()?;
        let fields = owner_at + 2 + usize::from(u16::from_le_bytes(*owner));
        happened::grant_in(*encoded.first()?, encoded.get(fields..)?)
    }

    /// An upper bound for the size of the encoded event, in bytes.
    pub fn size_max(&self) -> usize {
        let name = |name: Option<&Name>| name.map_or(0, |name| name.len());
        let value = self.what.value().map_or(0, |value| value.len());
        FIXED_MAX + name(self.key.as_ref()) + name(self.owner.as_ref()) + value
    }
}

impl Selector {
    /// Whether the selector matches an encoded event.
    pub fn selects(&self, encoded: &[u8]) -> bool {
        if AuditRow::begins(encoded) {
            return false;
        }
        let key = Event::key_in(encoded);
        match self {
            Selector::Key(own) => own.as_bytes() == key,
            Selector::Prefix(prefix) => key.starts_with(prefix.as_bytes()),
            Selector::Keys => !key.is_empty(),
            Selector::Sessions => key.is_empty(),
        }
    }
}

/// An event of a lock, key or session, or one of a note. Notes have no variant in [`Happened`], because programs
/// match on that exhaustively.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnyEvent {
    /// Of anything but a note.
    Plain(Event),
    /// Of a note.
    Note(NoteEvent),
}

impl AnyEvent {
    /// Appends the event.
    pub fn encode(&self, w: &mut Writer<'_>) {
        match self {
            AnyEvent::Plain(event) => event.encode(w),
            AnyEvent::Note(event) => event.encode(w),
        }
    }

    /// Reads an event, and the actor behind it if there is one.
    ///
    /// # Errors
    /// When the bytes do not begin with an event.
    pub fn decode(r: &mut Reader<'_>) -> Result<(AnyEvent, Option<Actor>), DecodeError> {
        let event = match NoteEvent::begins(r.rest()) {
            true => AnyEvent::Note(NoteEvent::decode(r)?),
            false => AnyEvent::Plain(Event::decode(r)?),
        };
        Ok((event, Actor::follows(r).then(|| Actor::decode(r)).transpose()?))
    }

    /// The revision of the change, or of the present state.
    pub fn revision(&self) -> Revision {
        match self {
            AnyEvent::Plain(event) => event.revision,
            AnyEvent::Note(event) => event.revision,
        }
    }
}

/// Encoded events, one behind the other, shared by all who are sent them.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Events {
    count: u32,
    bytes: Bytes,
}

impl Events {
    /// Of so many events, encoded.
    pub fn new(count: u32, bytes: Bytes) -> Events {
        Events { count, bytes }
    }

    /// Encodes events.
    pub fn of(events: impl IntoIterator<Item = AnyEvent>) -> Events {
        let (mut bytes, mut count) = (Vec::new(), 0);
        for event in events {
            event.encode(&mut Writer(&mut bytes));
            count += 1;
        }
        Events { count, bytes: bytes.into() }
    }

    /// How many there are.
    pub fn count(&self) -> u32 {
        self.count
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Reads them, and leaves out those of notes.
    ///
    /// # Errors
    /// When these are not so many events and nothing else.
    pub fn decode(&self) -> Result<Vec<Event>, DecodeError> {
        let plain = |event| if let AnyEvent::Plain(event) = event { Some(event) } else { None };
        Ok(self.decode_all()?.into_iter().filter_map(plain).collect())
    }

    /// Reads all of them.
    ///
    /// # Errors
    /// When these are not so many events and nothing else.
    pub fn decode_all(&self) -> Result<Vec<AnyEvent>, DecodeError> {
        Ok(self.decode_with_actors()?.into_iter().map(|(event, _)| event).collect())
    }

    /// Reads all of them, each with the owner of its session if that has a name.
    ///
    /// # Errors
    /// When these are not so many events and nothing else.
    pub fn decode_with_actors(&self) -> Result<Vec<(AnyEvent, Option<Actor>)>, DecodeError> {
        let mut r = Reader::new(&self.bytes);
        let all = (0..self.count).map(|_| AnyEvent::decode(&mut r)).collect::<Result<_, _>>()?;
        r.finish()?;
        Ok(all)
    }

    /// The events for whose bytes `keep` holds. Nothing is copied unless an event is left out.
    pub fn filter(&self, mut keep: impl FnMut(&[u8]) -> bool) -> Events {
        let (mut copy, mut count, mut at) = (None::<Vec<u8>>, 0, 0);
        while let Ok(length) = first_length(&self.bytes[at..]) {
            let event = &self.bytes[at..at + length];
            if keep(event) {
                copy.iter_mut().for_each(|copy| copy.extend_from_slice(event));
                count += 1;
            } else {
                copy.get_or_insert_with(|| self.bytes[..at].to_vec());
            }
            at += length;
        }
        Events { count, bytes: copy.map_or_else(|| self.bytes.slice(..at), Bytes::from) }
    }
}

/// The length of the first event, with its actor. Names are skipped unread: this runs for each watcher.
fn first_length(bytes: &[u8]) -> Result<usize, DecodeError> {
    let skip_two_names = |r: &mut Reader<'_>| {
        (0..2).try_for_each(|_| r.u16().and_then(|len| r.take(usize::from(len))).map(drop))
    };
    let mut r = Reader::new(bytes);
    let kind = r.take(KEY_AT)?[0];
    skip_two_names(&mut r)?;
    match NoteEvent::begins(bytes) {
        true => drop(Note::decode(&mut r)?),
        false => drop(Happened::decode(kind, &mut r)?),
    }
    if Actor::follows(&mut r) {
        skip_two_names(&mut r)?;
    }
    Ok(bytes.len() - r.remaining())
}

impl FromIterator<Event> for Events {
    fn from_iter<I: IntoIterator<Item = Event>>(events: I) -> Events {
        Events::of(events.into_iter().map(AnyEvent::Plain))
    }
}
