//! Selectors say what a watch covers, and cursors where it resumes (`docs/start/concepts.md`, "Watches").

use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::hash::hash128;
use crate::base::ids::{ClusterId, Incarnation, Revision, ShardId};
use crate::base::name::{Key, Name, NameError};
use crate::explain;
use crate::layout;

/// The longest cursor, in bytes.
pub const CURSOR_BYTES_MAX: usize = 1 + 8 + 2 + CURSOR_SHARDS_MAX * 12;
/// The most shards a cursor has a revision of.
pub const CURSOR_SHARDS_MAX: usize = 1_024;

const VERSION: u8 = 1;

/// Chooses the keys or sessions that a watch covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Selector {
    /// One key.
    Key(Key),
    /// All keys that start with this prefix.
    Prefix(Name),
    /// All keys.
    Keys,
    /// All sessions, and no keys.
    Sessions,
}

impl Selector {
    /// Selects one key.
    ///
    /// # Errors
    /// Fails if `key` is not a valid name.
    pub fn key(key: &str) -> Result<Selector, NameError> {
        Ok(Selector::Key(Key::new(key)?))
    }

    /// Selects all keys that start with `prefix`. An empty prefix selects all keys.
    ///
    /// # Errors
    /// Fails if `prefix` is neither empty nor a valid name.
    pub fn prefix(prefix: &str) -> Result<Selector, NameError> {
        if prefix.is_empty() { Ok(Selector::Keys) } else { Ok(Selector::Prefix(Name::new(prefix)?)) }
    }
}

layout! {
    pub enum Selector: u8, "selector" {
        1 => Key(key),
        2 => Prefix(prefix),
        3 => Keys,
        4 => Sessions,
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Selector::Key(key) => write!(f, "key {key}"),
            Selector::Prefix(prefix) => write!(f, "keys {prefix}…"),
            Selector::Keys => f.write_str("all keys"),
            Selector::Sessions => f.write_str("sessions"),
        }
    }
}

/// The cluster ID that cursors and signed fences carry. The ID is a hash of the [`ClusterId`] and the incarnations of
/// the initial members. A cluster that is restored from a backup gets a new ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ClusterIdentity(pub u64);

impl ClusterIdentity {
    /// Computes the ID from a [`ClusterId`] and the incarnations of the initial members, sorted by node ID.
    pub fn of(cluster: ClusterId, incarnations: impl IntoIterator<Item = Incarnation>) -> ClusterIdentity {
        let mut bytes = Vec::new();
        let mut w = Writer(&mut bytes);
        w.u128(cluster.0);
        for incarnation in incarnations {
            w.u128(incarnation.0);
        }
        ClusterIdentity(hash128(&bytes) as u64)
    }
}

impl fmt::Display for ClusterIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ClusterIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is no [`ClusterIdentity`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a cluster ID must be the 16 hexadecimal digits that `palisade status` shows")]
pub struct ClusterIdentityError;

impl FromStr for ClusterIdentity {
    type Err = ClusterIdentityError;

    fn from_str(text: &str) -> Result<ClusterIdentity, ClusterIdentityError> {
        let is_hex =
            |text: &str, digits: usize| text.len() == digits && text.bytes().all(|b| b.is_ascii_hexdigit());
        let identity = match text.split_once('-') {
            Some((cluster, identity)) if is_hex(cluster, 32) => identity,
            _ => text,
        };
        let number = is_hex(identity, 16).then(|| u64::from_str_radix(identity, 16).ok()).flatten();
        number.map(ClusterIdentity).ok_or(ClusterIdentityError)
    }
}

/// The position from which a watch resumes. The watcher has seen everything up to these revisions. Treat a cursor as
/// opaque. A cursor prints and parses as hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cursor {
    /// The cluster that the revisions belong to.
    pub cluster: ClusterIdentity,
    /// One revision for each shard, sorted by shard.
    pub revisions: Vec<(ShardId, Revision)>,
}

impl Cursor {
    /// Creates a cursor for a single shard.
    pub fn new(cluster: ClusterIdentity, shard: ShardId, revision: Revision) -> Cursor {
        Cursor { cluster, revisions: alloc::vec![(shard, revision)] }
    }

    /// The cursor's revision for `shard`.
    pub fn revision(&self, shard: ShardId) -> Option<Revision> {
        self.revisions.iter().find(|(of, _)| *of == shard).map(|(_, revision)| *revision)
    }

    /// Appends the cursor: version, cluster, count, then shards and revisions.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u8(VERSION);
        w.u64(self.cluster.0);
        w.u16(self.revisions.len() as u16);
        for (shard, revision) in &self.revisions {
            w.u32(shard.0);
            w.u64(revision.0);
        }
    }

    /// Reads a cursor.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    pub fn decode(r: &mut Reader<'_>) -> Result<Cursor, DecodeError> {
        match r.u8()? {
            VERSION => {}
            other => return Err(DecodeError::Unknown { what: "cursor version", value: other.into() }),
        }
        let cluster = ClusterIdentity(r.u64()?);
        let count = usize::from(r.u16()?);
        if count > CURSOR_SHARDS_MAX {
            return Err(DecodeError::TooLong { what: "a cursor", max: CURSOR_SHARDS_MAX });
        }
        let mut revisions = Vec::new();
        for _ in 0..count {
            revisions.push((ShardId(r.u32()?), Revision(r.u64()?)));
        }
        Ok(Cursor { cluster, revisions })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = Vec::new();
        self.encode(&mut Writer(&mut bytes));
        bytes.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A saved cursor could not be parsed. Start the watch without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct CursorError;

explain!(CursorError {
    Self => "invalid cursor".hint("use a cursor that a watch reported with an event"),
});

impl FromStr for Cursor {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Cursor, CursorError> {
        if !text.is_ascii() || !text.len().is_multiple_of(2) || text.len() > 2 * CURSOR_BYTES_MAX {
            return Err(CursorError);
        }
        let digits = text.as_bytes().as_chunks::<2>().0.iter();
        let byte = |pair: &[u8; 2]| u8::from_str_radix(core::str::from_utf8(pair).ok()?, 16).ok();
        let bytes: Option<Vec<u8>> = digits.map(byte).collect();
        let bytes = bytes.ok_or(CursorError)?;
        let mut r = Reader::new(&bytes);
        let cursor = Cursor::decode(&mut r).map_err(|_| CursorError)?;
        r.finish().map_err(|_| CursorError)?;
        Ok(cursor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn a_cursor_survives_its_text_and_nothing_else_is_one() {
        let cursor = Cursor::new(ClusterIdentity(0xfeed_0000_0000_beef), ShardId(0), Revision(1 << 40));
        let text = cursor.to_string();
        assert_eq!(text.parse(), Ok(cursor));
        for bad in ["", "0", "zz", "-1", "é1", &text[2..], &text[..text.len() - 2]] {
            assert_eq!(bad.parse::<Cursor>(), Err(CursorError), "{bad}");
        }
        assert_eq!((text + "00").parse::<Cursor>(), Err(CursorError));
    }

    #[test]
    fn a_cursor_names_a_bounded_number_of_shards() {
        let revisions = |n: usize| (0..n as u32).map(|shard| (ShardId(shard), Revision(7))).collect();
        let most = Cursor { cluster: ClusterIdentity(3), revisions: revisions(CURSOR_SHARDS_MAX) };
        let mut bytes = Vec::new();
        most.encode(&mut Writer(&mut bytes));
        assert_eq!(bytes.len(), CURSOR_BYTES_MAX);
        assert_eq!(Cursor::decode(&mut Reader::new(&bytes)), Ok(most));
        let more = Cursor { cluster: ClusterIdentity(3), revisions: revisions(CURSOR_SHARDS_MAX + 1) };
        bytes.clear();
        more.encode(&mut Writer(&mut bytes));
        let refused = Cursor::decode(&mut Reader::new(&bytes));
        assert_eq!(refused, Err(DecodeError::TooLong { what: "a cursor", max: CURSOR_SHARDS_MAX }));
        assert_eq!(more.to_string().parse::<Cursor>(), Err(CursorError));
    }

    #[test]
    fn an_identity_is_read_alone_and_behind_the_number_of_its_cluster() {
        let (cluster, identity) = (ClusterId(0xabc), ClusterIdentity(0x0123_4567_89ab_cdef));
        for text in [alloc::format!("{identity}"), alloc::format!("{cluster}-{identity}")] {
            assert_eq!(text.parse(), Ok(identity), "{text}");
        }
        for bad in [alloc::format!("{cluster}"), alloc::format!("{cluster}-"), alloc::format!("1-{identity}")]
        {
            assert_eq!(bad.parse::<ClusterIdentity>(), Err(ClusterIdentityError), "{bad}");
        }
    }

    #[test]
    fn clusters_with_the_same_id_and_other_members_are_told_apart() {
        let of = |n: u128| ClusterIdentity::of(ClusterId(1), [Incarnation(n), Incarnation(3)]);
        assert_ne!(of(1), of(2));
        assert_eq!(of(1), of(1));
    }
}
