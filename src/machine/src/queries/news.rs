//! What watchers learn: the events of the last command, and the present state as rows.

use palisade_types::{
    AnyEvent, Class, Epoch, Event, Happened, Key, Name, NoteEvent, Revision, Selector, SessionId,
};

use crate::containers::prefix::with_prefix;
use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::locks::Lock;
use crate::records::session::Session;
use crate::records::values::Value;

/// How far a walk over the present state has come: locks and elections come first, in the order of their
/// keys, then ephemeral keys, and then notes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// It has not begun.
    Start,
    /// Behind the lock or the election with this key.
    Key(Key),
    /// Among the holders of this key, behind the one with this epoch.
    Holder(Key, Epoch),
    /// Behind all locks and elections, or behind the one that is selected.
    Locks,
    /// Behind this ephemeral key.
    Value(Key),
    /// Behind all ephemeral keys, and behind the note of this key.
    Note(Option<Key>),
    /// Behind this session.
    Session(Revision),
}

impl Place {
    /// The same as [`Place::is_past`] for the event of a note.
    pub fn is_past_note(&self, event: &NoteEvent) -> bool {
        matches!(self, Place::Note(Some(place)) if event.key <= *place)
    }

    /// Whether the walk has passed the subject of an event: what it showed of that is older.
    pub fn is_past(&self, event: &Event) -> bool {
        let of_value = event.what.is_of_value();
        match (self, &event.key) {
            (Place::Value(place), Some(key)) => !of_value || key <= place,
            (Place::Note(_), Some(_)) => true,
            (Place::Start, _) => false,
            (_, Some(_)) if of_value => false,
            (Place::Locks, Some(_)) => true,
            (Place::Key(place), Some(key)) => key <= place,
            (Place::Holder(place, shown), Some(key)) => {
                let of_shown = event.what.grant().is_some_and(|(epoch, _)| epoch <= *shown);
                key < place || (key == place && of_shown)
            }
            (Place::Session(place), None) => event.session.opened <= *place,
            _ => false,
        }
    }
}

/// What is left of a step of a walk. A record counts one, and its value one more for each KiB: so the
/// values of a step have no more KiB than it has records, or there is but one value.
struct Left {
    most: usize,
    left: usize,
}

impl Left {
    /// Whether there is room for a record with a value of so many bytes.
    fn has_room(&self, value: usize) -> bool {
        let cost = 1 + value / 1024;
        cost <= self.left || (self.left == self.most && self.left > 0)
    }

    fn take(&mut self, value: usize) {
        self.left = self.left.saturating_sub(1 + value / 1024);
    }
}

impl Machine {
    /// What the last command changed, in order, for whoever watches. All of it has that command's
    /// index as its revision.
    pub fn news(&self) -> &[Event] {
        &self.news
    }

    /// Walks on over the present state of what is selected, past at most `most` records, fewer where
    /// values are large, and shows who holds keys, of a single key also that it is free, the ephemeral
    /// keys, and the sessions that live. Returns where the walk has come, or nothing when it is over.
    pub fn present(
        &self,
        selector: &Selector,
        place: &Place,
        most: usize,
        mut show: impl FnMut(Event),
    ) -> Option<Place> {
        let mut left = Left { most, left: most };
        let prefix = match selector {
            Selector::Key(key) => return self.present_key(key, place, &mut left, show),
            Selector::Sessions => return self.present_sessions(place, most, show),
            Selector::Prefix(prefix) => Some(prefix.as_str()),
            Selector::Keys => None,
        };
        let after = match place {
            Place::Value(key) => Some(key),
            Place::Locks => None,
            _ => match self.present_locks(prefix, place, &mut left, &mut show) {
                Some(place) => return Some(place),
                None => None,
            },
        };
        self.present_values(prefix.unwrap_or_default(), after, &mut left, &mut show)
    }

    /// The same walk as [`Machine::present`], which goes on over the notes of the selected keys.
    pub fn present_all(
        &self,
        selector: &Selector,
        place: &Place,
        most: usize,
        mut show: impl FnMut(AnyEvent),
    ) -> Option<Place> {
        let (mut last, left) = match place {
            Place::Note(after) => (after.as_ref(), most),
            _ => match self.present(selector, place, most, |row| show(AnyEvent::Plain(row))) {
                Some(place) => return Some(place),
                // This step is used up. It only finds out whether there are notes.
                None => (None, 0),
            },
        };
        let (prefix, is_exact) = match selector {
            Selector::Key(key) => (key.as_str(), true),
            Selector::Prefix(prefix) => (prefix.as_str(), false),
            Selector::Keys => ("", false),
            Selector::Sessions => return None,
        };
        let mut left = Left { most, left };
        let notes = with_prefix(&self.notes.by_key, prefix, last.map(Key::as_str));
        for (key, note) in notes.take_while(|(key, _)| !is_exact || key.as_str() == prefix) {
            if !left.has_room(note.value.len()) {
                return Some(Place::Note(last.cloned()));
            }
            left.take(note.value.len());
            last = Some(key);
            let (revision, session) = (self.revision(), SessionId::default());
            let (key, note) = (key.clone(), note.clone());
            show(AnyEvent::Note(NoteEvent { revision, key, session, owner: None, note, is_present: true }));
        }
        None
    }

    /// Returns where the walk has come, or nothing when there are no more locks.
    fn present_locks(
        &self,
        prefix: Option<&str>,
        place: &Place,
        left: &mut Left,
        show: &mut impl FnMut(Event),
    ) -> Option<Place> {
        let mut last = None;
        if let Place::Holder(key, shown) = place
            && let Some(slot) = self.locks.find_slot(key.as_bytes())
            && let Some(shown) = self.present_holders(slot, *shown, left, show)
        {
            return Some(Place::Holder(key.clone(), shown));
        }
        let after = match place {
            Place::Key(key) | Place::Holder(key, _) => {
                last = Some(key.clone());
                Some(key.as_str())
            }
            _ => None,
        };
        for slot in self.locks.walk_slots(prefix, after) {
            let record = &self.locks.records[slot];
            let value = self.leader_value(record).map_or(0, |value| value.len());
            if !left.has_room(value) {
                return last.map(Place::Key);
            }
            left.take(value);
            last = Some(record.key.clone());
            // The first of its holders costs what an idle key does.
            let mut room = Left { most: left.most, left: left.left + 1 };
            let rest = self.present_holders(slot, Epoch(0), &mut room, show);
            left.left = left.left.min(room.left);
            if let Some(shown) = rest {
                return Some(Place::Holder(record.key.clone(), shown));
            }
        }
        None
    }

    /// Returns where the walk has come, or nothing when it is over.
    fn present_values(
        &self,
        prefix: &str,
        after: Option<&Key>,
        left: &mut Left,
        show: &mut impl FnMut(Event),
    ) -> Option<Place> {
        let mut last = after;
        for (key, value) in self.values.after(prefix, after.map(Key::as_str)) {
            if !left.has_room(value.bytes.len()) {
                return Some(last.map_or(Place::Locks, |key| Place::Value(key.clone())));
            }
            left.take(value.bytes.len());
            last = Some(key);
            show(self.stands(key, value));
        }
        None
    }

    fn present_key(
        &self,
        key: &Key,
        place: &Place,
        left: &mut Left,
        mut show: impl FnMut(Event),
    ) -> Option<Place> {
        if *place != Place::Locks {
            let shown = match place {
                Place::Holder(_, shown) => *shown,
                _ => Epoch(0),
            };
            let slot = self.locks.find_slot(key.as_bytes());
            if let Some(slot) = slot.filter(|&slot| self.holders_of(slot).any(|claim| self.is_granted(claim)))
            {
                if let Some(shown) = self.present_holders(slot, shown, left, &mut show) {
                    return Some(Place::Holder(key.clone(), shown));
                }
            } else if shown == Epoch(0) {
                // The next grant must have a higher epoch than this row, and an offer may have reserved the last one.
                let last = self.locks.last_epoch(key);
                let offer = slot.and_then(|slot| self.offered(slot).last());
                let epoch = Epoch(last.0 - u64::from(offer.is_some_and(|it| self.tenure_of(it).0 == last)));
                left.take(0);
                show(self.nobodys(self.revision(), key, Happened::Free { epoch }));
            }
        }
        let value = self.values.find(key)?;
        if !left.has_room(value.bytes.len()) {
            return Some(Place::Locks);
        }
        show(self.stands(key, value));
        None
    }

    /// Shows the holders of a key behind an epoch, as many as are left to be shown. Returns the epoch of
    /// the last one shown if there are more.
    fn present_holders(
        &self,
        slot: Slot,
        behind: Epoch,
        left: &mut Left,
        show: &mut impl FnMut(Event),
    ) -> Option<Epoch> {
        let mut last = behind;
        for claim in self.holders_of(slot) {
            let (epoch, barrier) = self.tenure_of(claim);
            if epoch <= behind || !self.is_granted(claim) {
                continue;
            }
            if left.left == 0 {
                return Some(last);
            }
            left.take(0);
            last = epoch;
            show(self.held(slot, claim, epoch, barrier));
        }
        None
    }

    fn held(&self, slot: Slot, claim: Slot, epoch: Epoch, barrier: Epoch) -> Event {
        let session = &self.sessions.records[self.claims.records[claim].session];
        let (lock, ending) = (&self.locks.records[slot], !session.is_live());
        Event {
            revision: self.revision(),
            key: Some(lock.key.clone()),
            session: self.id(session.opened),
            owner: session.owner.clone(),
            what: match lock.class {
                Class::Election => Happened::Leads { epoch, ending, value: self.candidates.value(claim) },
                _ => Happened::Held { epoch, barrier, ending },
            },
        }
    }

    fn stands(&self, key: &Key, value: &Value) -> Event {
        let (created, modified, ending) = (value.created, value.modified, value.ending.is_some());
        self.of_value(key, value, Happened::Stands { created, modified, ending, value: value.bytes.clone() })
    }

    pub(crate) fn of_value(&self, key: &Key, value: &Value, what: Happened) -> Event {
        Event {
            revision: self.revision(),
            key: Some(key.clone()),
            session: self.session_of(value),
            owner: value.owner.clone(),
            what,
        }
    }

    fn present_sessions(&self, place: &Place, most: usize, mut show: impl FnMut(Event)) -> Option<Place> {
        let after = match place {
            Place::Session(opened) => *opened,
            _ => Revision(0),
        };
        let mut last = Revision(0);
        for (passed, session) in self.sessions.after(after).enumerate() {
            if passed == most {
                return Some(Place::Session(last));
            }
            last = session.opened;
            show(self.of_session(session, Happened::SessionLives { ttl_ms: session.ttl_ms() }));
        }
        None
    }

    pub(crate) fn of_session(&self, session: &Session, what: Happened) -> Event {
        Event {
            revision: self.revision(),
            key: None,
            session: self.id(session.opened),
            owner: session.owner.clone(),
            what,
        }
    }

    pub(crate) fn nobodys(&self, revision: Revision, key: &Key, what: Happened) -> Event {
        Event { revision, key: Some(key.clone()), session: SessionId::default(), owner: None, what }
    }
}

/// What happened to a grant of a key.
pub(crate) fn of_grant(
    revision: Revision,
    lock: &Lock,
    session: SessionId,
    owner: Option<&Name>,
    what: Happened,
) -> Event {
    Event { revision, key: Some(lock.key.clone()), session, owner: owner.cloned(), what }
}
