//! Guarded writes: changes of several keys that happen together, and only if all guards are true (`docs/use/keys.md`).
//!
//! A write is kept as its bytes, which are the same on the wire and in the log:
//! ```text
//! guards u8, then each: kind u8 (1 revision, 2 held), key name, revision or epoch u64
//! changes u8, then each: kind u8 (1 lasting, 2 ephemeral, 3 delete), key name, and for 1 and 2 the value
//! ```

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{Epoch, Revision};
use crate::base::name::{self, NameError};
use crate::capacity::limits::{VALUE_BYTES_MAX, WRITE_BYTES_MAX, WRITE_CHANGES_MAX, WRITE_GUARDS_MAX};
use crate::cluster::shards::shard_of;
use crate::explain;

/// A condition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guard<'a> {
    /// The key was last changed at this revision. Revision 0 means that the key is absent.
    Revision { key: &'a str, modified: Revision },
    /// A live session holds this lock under the grant with this epoch.
    Held { key: &'a str, epoch: Epoch },
}

impl<'a> Guard<'a> {
    /// The key or lock that it is about.
    pub fn key(self) -> &'a str {
        let (Guard::Revision { key, .. } | Guard::Held { key, .. }) = self;
        key
    }

    fn encode(self, w: &mut Writer<'_>) {
        let (kind, number) = match self {
            Guard::Revision { modified, .. } => (1, modified.0),
            Guard::Held { epoch, .. } => (2, epoch.0),
        };
        w.u8(kind);
        w.name(self.key());
        w.u64(number);
    }

    fn decode(r: &mut Reader<'a>) -> Result<Guard<'a>, DecodeError> {
        match (r.u8()?, r.name_str()?, r.u64()?) {
            (1, key, revision) => Ok(Guard::Revision { key, modified: Revision(revision) }),
            (2, key, epoch) => Ok(Guard::Held { key, epoch: Epoch(epoch) }),
            (other, ..) => Err(DecodeError::Unknown { what: "guard", value: other.into() }),
        }
    }
}

/// What a write does to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Sets a key that outlives the session.
    Lasting { key: &'a str, value: &'a [u8] },
    /// Sets a key that vanishes with the session.
    Ephemeral { key: &'a str, value: &'a [u8] },
    /// Removes a key of either kind, if it exists.
    Delete { key: &'a str },
}

impl<'a> Change<'a> {
    /// The key that it changes.
    pub fn key(self) -> &'a str {
        let (Change::Lasting { key, .. } | Change::Ephemeral { key, .. } | Change::Delete { key }) = self;
        key
    }

    /// The new value, unless the key is deleted.
    pub fn value(self) -> Option<&'a [u8]> {
        match self {
            Change::Lasting { value, .. } | Change::Ephemeral { value, .. } => Some(value),
            Change::Delete { .. } => None,
        }
    }

    fn encode(self, w: &mut Writer<'_>) {
        w.u8(match self {
            Change::Lasting { .. } => 1,
            Change::Ephemeral { .. } => 2,
            Change::Delete { .. } => 3,
        });
        w.name(self.key());
        self.value().into_iter().for_each(|value| w.bytes(value));
    }

    fn decode(r: &mut Reader<'a>) -> Result<Change<'a>, DecodeError> {
        match (r.u8()?, r.name_str()?) {
            (1, key) => Ok(Change::Lasting { key, value: r.bytes("value", VALUE_BYTES_MAX)? }),
            (2, key) => Ok(Change::Ephemeral { key, value: r.bytes("value", VALUE_BYTES_MAX)? }),
            (3, key) => Ok(Change::Delete { key }),
            (other, _) => Err(DecodeError::Unknown { what: "change", value: other.into() }),
        }
    }
}

/// The reason why a guarded write is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidWrite {
    /// The write has too many guards. The field is their number.
    Guards(usize),
    /// The write changes no keys, or too many. The field is their number.
    Changes(usize),
    /// A key is not a valid name.
    Key(#[from] NameError),
    /// The write changes this key twice.
    Twice(String),
    /// A value is too long. The field is its size in bytes.
    Value(usize),
    /// The keys and values are too long in total. The field is their size in bytes.
    Bytes(usize),
    /// These two keys are in different shards.
    Shards(String, String),
}

explain!(InvalidWrite {
    Self::Guards(count) => format!("a write can have at most {WRITE_GUARDS_MAX} guards, but this write has {count}")
        .hint("guard the write with one lock, or with one key that every writer updates"),
    Self::Changes(count) =>
        format!("a write must change 1 to {WRITE_CHANGES_MAX} keys, but this write changes {count}")
        .hint("put at least one change in each write, and split a larger write if it need not be atomic"),
    Self::Key(error) => format!("a key of the write is invalid: {error}"),
    Self::Twice(text) => format!("the write changes the key {text:?} twice")
        .hint("keep only one change for each key"),
    Self::Value(count) => format!("a value can be at most {VALUE_BYTES_MAX} bytes, but this value has {count}")
        .hint("store the data elsewhere, and write a reference to it"),
    Self::Bytes(count) =>
        format!("the keys and values of a write can be at most {WRITE_BYTES_MAX} bytes in total, but this write \
         has {count}")
        .hint("use smaller values, or split the write if it need not be atomic"),
    Self::Shards(first, second) => format!("{first:?} and {second:?} are in different shards")
        .hint("give all keys and locks of one write the same {tag}, such as {orders}/leader and \
         {orders}/checkpoint"),
});

fn check(guards: &[Guard<'_>], changes: &[Change<'_>]) -> Result<(), InvalidWrite> {
    if guards.len() > WRITE_GUARDS_MAX {
        return Err(InvalidWrite::Guards(guards.len()));
    }
    if !(1..=WRITE_CHANGES_MAX).contains(&changes.len()) {
        return Err(InvalidWrite::Changes(changes.len()));
    }
    let mut bytes = guards.iter().map(|guard| guard.key().len()).sum();
    for (at, change) in changes.iter().enumerate() {
        if changes[..at].iter().any(|earlier| earlier.key() == change.key()) {
            return Err(InvalidWrite::Twice(change.key().into()));
        }
        match change.value().map_or(0, <[u8]>::len) {
            length @ ..=VALUE_BYTES_MAX => bytes += change.key().len() + length,
            length => return Err(InvalidWrite::Value(length)),
        }
    }
    if bytes > WRITE_BYTES_MAX { Err(InvalidWrite::Bytes(bytes)) } else { Ok(()) }
}

/// A valid write. Cloning shares its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write(Arc<[u8]>);

impl Write {
    /// The most bytes that a write has when it is encoded.
    pub const ENCODED_MAX: usize = 2 + 11 * WRITE_GUARDS_MAX + 7 * WRITE_CHANGES_MAX + WRITE_BYTES_MAX;

    /// A write of these changes under these guards.
    ///
    /// # Errors
    /// The first rule that they break.
    pub fn new(guards: &[Guard<'_>], changes: &[Change<'_>]) -> Result<Write, InvalidWrite> {
        check(guards, changes)?;
        let mut keys =
            guards.iter().map(|guard| guard.key()).chain(changes.iter().map(|change| change.key()));
        keys.try_for_each(name::check)?;
        let mut bytes = Vec::new();
        let mut w = Writer(&mut bytes);
        w.u8(guards.len() as u8);
        guards.iter().for_each(|guard| guard.encode(&mut w));
        w.u8(changes.len() as u8);
        changes.iter().for_each(|change| change.encode(&mut w));
        Ok(Write(bytes.into()))
    }

    /// The same write, borrowed.
    pub fn as_ref(&self) -> WriteRef<'_> {
        WriteRef(&self.0)
    }
}

/// A valid write in borrowed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteRef<'a>(&'a [u8]);

const VALID: &str = "a write is checked when it is made";

impl<'a> WriteRef<'a> {
    /// Reads a write that takes the rest of the bytes.
    ///
    /// # Errors
    /// When they are not exactly one valid write.
    pub fn decode(r: &mut Reader<'a>) -> Result<WriteRef<'a>, DecodeError> {
        let bytes = r.take(r.remaining())?;
        let mut r = Reader::new(bytes);
        let guards: Vec<_> = (0..r.u8()?).map(|_| Guard::decode(&mut r)).collect::<Result<_, _>>()?;
        let changes: Vec<_> = (0..r.u8()?).map(|_| Change::decode(&mut r)).collect::<Result<_, _>>()?;
        r.finish()?;
        let invalid = DecodeError::Unknown { what: "form of a write with bytes", value: bytes.len() as u64 };
        check(&guards, &changes).map(|()| WriteRef(bytes)).map_err(|_| invalid)
    }

    /// Its encoding.
    pub fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// The same write with bytes of its own.
    pub fn to_write(self) -> Write {
        Write(self.0.into())
    }

    /// Its guards, in order.
    pub fn guards(self) -> impl Iterator<Item = Guard<'a>> {
        let mut r = Reader::new(self.0);
        (0..r.u8().expect(VALID)).map(move |_| Guard::decode(&mut r).expect(VALID))
    }

    /// Its changes, in order.
    pub fn changes(self) -> impl Iterator<Item = Change<'a>> {
        let mut r = Reader::new(self.0);
        (0..r.u8().expect(VALID)).for_each(|_| _ = Guard::decode(&mut r));
        (0..r.u8().expect(VALID)).map(move |_| Change::decode(&mut r).expect(VALID))
    }

    /// The key that it changes first, which decides its shard.
    pub fn first_key(self) -> &'a str {
        self.changes().next().expect(VALID).key()
    }

    /// Checks that all its keys and locks are in one of so many shards.
    ///
    /// # Errors
    /// [`InvalidWrite::Shards`].
    pub fn check_shard(self, shards: u32) -> Result<(), InvalidWrite> {
        let first = self.first_key();
        let mut keys = self.changes().map(Change::key).chain(self.guards().map(Guard::key));
        let stray = keys.find(|key| shard_of(key, shards) != shard_of(first, shards));
        stray.map_or(Ok(()), |stray| Err(InvalidWrite::Shards(first.into(), stray.into())))
    }
}

/// The first guard of a write that was false.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedGuard {
    /// Its position among the guards, from 0.
    pub guard: u8,
    /// For a guard on a revision, the key's present revision. It is 0 for an absent key, and for a guard on a lock.
    pub modified: Revision,
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    /// The bytes that [`Write::new`] would make if it checked nothing.
    fn unchecked(guards: &[Guard<'_>], changes: &[Change<'_>]) -> Vec<u8> {
        let mut bytes = Vec::from([guards.len() as u8]);
        guards.iter().for_each(|guard| guard.encode(&mut Writer(&mut bytes)));
        bytes.push(changes.len() as u8);
        changes.iter().for_each(|change| change.encode(&mut Writer(&mut bytes)));
        bytes
    }

    #[test]
    fn a_write_gives_back_its_guards_and_changes_and_no_part_of_its_bytes_is_one() {
        let guards =
            [Guard::Held { key: "l", epoch: Epoch(7) }, Guard::Revision { key: "é", modified: Revision(9) }];
        let changes = [
            Change::Lasting { key: "a", value: b"" },
            Change::Ephemeral { key: "b", value: b"\xff" },
            Change::Delete { key: "c" },
        ];
        let write = Write::new(&guards, &changes).unwrap();
        let bytes = write.as_ref().bytes();
        let read = WriteRef::decode(&mut Reader::new(bytes)).unwrap();
        assert!(read.guards().eq(guards) && read.changes().eq(changes) && read.to_write() == write);
        assert!((0..bytes.len()).all(|end| WriteRef::decode(&mut Reader::new(&bytes[..end])).is_err()));
        assert!(WriteRef::decode(&mut Reader::new(&[bytes, &[0]].concat())).is_err());
    }

    #[test]
    fn what_breaks_a_rule_is_neither_made_nor_read() {
        let (keys, long): (Vec<String>, _) =
            ((0..9).map(|n| format!("{n}")).collect(), [0; VALUE_BYTES_MAX + 1]);
        let deletes: Vec<_> = keys.iter().map(|key| Change::Delete { key }).collect();
        let set = |key, length: usize| Change::Lasting { key, value: &long[..length] };
        let guards = [Guard::Revision { key: "g", modified: Revision(0) }; 9];
        let rest = WRITE_BYTES_MAX - VALUE_BYTES_MAX - 3;
        assert!(Write::new(&guards[..8], &deletes[..8]).is_ok());
        assert!(Write::new(&guards[..1], &[set("a", VALUE_BYTES_MAX), set("b", rest)]).is_ok());
        for (guards, changes, why) in [
            (&guards[..], &deletes[..1], InvalidWrite::Guards(9)),
            (&[], &deletes, InvalidWrite::Changes(9)),
            (&[], &[], InvalidWrite::Changes(0)),
            (&[], &[set("a", 1), Change::Delete { key: "a" }], InvalidWrite::Twice("a".into())),
            (&[], &[set("", 1)], InvalidWrite::Key(NameError::Empty)),
            (&[], &[set("a", long.len())], InvalidWrite::Value(long.len())),
            (
                &guards[..2],
                &[set("a", VALUE_BYTES_MAX), set("b", rest)],
                InvalidWrite::Bytes(WRITE_BYTES_MAX + 1),
            ),
        ] {
            assert!(WriteRef::decode(&mut Reader::new(&unchecked(guards, changes))).is_err(), "{why}");
            assert_eq!(Write::new(guards, changes), Err(why));
        }
    }
}
