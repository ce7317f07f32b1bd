//! Pools: any free one of so many places (`docs/use/locks.md`). Each place is a key of its own, `POOL#PLACE`.

use alloc::format;
use alloc::vec::Vec;

use crate::base::codec::{DecodeError, Reader};
use crate::base::ids::{SessionId, digits};
use crate::base::layout::{Custom, Field, Implied};
use crate::base::name::{Key, Name, NameError};
use crate::cluster::service::OutOfService;
use crate::layout;

/// Stands between a pool's key and the number of a place.
pub const PLACE_MARK: char = '#';

/// The most places that a member holds, unless it names another ceiling.
pub const MAX_PLACES_DEFAULT: PoolSize = PoolSize(256);

/// The most members of one pool. Each member's share is computed from all of them, once a second.
pub const MEMBERS_MAX: u32 = 1_000;

/// How many places a pool has: 1 to [`PoolSize::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PoolSize(u16);

impl PoolSize {
    /// The largest pool.
    pub const MAX: PoolSize = PoolSize(10_000);

    /// `None` if no pool can have so many places.
    pub fn new(places: u16) -> Option<PoolSize> {
        (1..=PoolSize::MAX.0).contains(&places).then_some(PoolSize(places))
    }

    /// The number of places.
    pub const fn get(self) -> u16 {
        self.0
    }

    /// Reads a size.
    ///
    /// # Errors
    /// When the bytes do not begin with one.
    pub fn decode(r: &mut Reader<'_>) -> Result<PoolSize, DecodeError> {
        Field::take(r, "size")
    }
}

/// The key of a place.
///
/// # Errors
/// When the pool's key leaves no room for the number.
pub fn place_key(pool: &str, place: u16) -> Result<Key, NameError> {
    Key::new(&format!("{pool}{PLACE_MARK}{place}"))
}

/// The pool and the place, if [`place_key`] can have made this key.
pub fn place_of(key: &str) -> Option<(&str, u16)> {
    let (pool, number) = key.rsplit_once(PLACE_MARK)?;
    let is_plain = number == "0" || !number.starts_with('0');
    digits::<u16>(number).filter(|place| is_plain && *place < PoolSize::MAX.0).map(|place| (pool, place))
}

/// A pool and its usage.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PoolRow {
    pub key: Key,
    /// The number of places in the pool.
    pub size: u16,
    /// The number of places that are held. After the pool has shrunk, this can exceed `size`.
    pub held: u16,
    /// The number of waiters for a place.
    pub waiting: u32,
    /// The drained places, in order. A drained place is not granted again, but may still be held. After the pool has
    /// shrunk, a place's number can be beyond `size`.
    pub drained: Vec<(u16, OutOfService)>,
    /// The number of members that share the pool.
    pub members: u32,
}

impl PoolRow {
    /// Creates a row with no drained places and no members.
    pub fn new(key: Key, size: PoolSize, held: u16, waiting: u32) -> PoolRow {
        PoolRow { key, size: size.0, held, waiting, drained: Vec::new(), members: 0 }
    }
}

/// What a member of a pool should do (`docs/use/share.md`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Share {
    /// How many places the member should hold.
    pub take: u16,
    /// How many places could be granted now.
    pub free: u16,
    /// The places whose work must stop.
    pub give_back: Vec<u16>,
    /// The present size of the pool.
    pub of: u16,
    /// The number of places that no member may take, because all members are at their ceilings.
    pub unassigned: u16,
    /// When the member should ask again.
    pub next_ms: u32,
}

/// A member of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolMember {
    pub session: SessionId,
    /// The owner tag of the session.
    pub owner: Option<Name>,
    /// How many places the session holds.
    pub held: u16,
    /// How many places the member should hold.
    pub share: u16,
    /// The member's ceiling.
    pub max_places: u16,
    /// The time since the member joined.
    pub for_ms: u64,
}

layout! {
    pub struct PoolRow { key, size as SIZE, held, waiting, drained as Implied(Vec::new()), members as Implied(0) }
    pub struct Share { take, free, give_back, of, unassigned, next_ms }
    pub struct PoolMember { session, owner, held, share, max_places, for_ms }
}

const SIZE: Custom<u16> = Custom(|w, size| w.u16(*size), |r| PoolSize::decode(r).map(PoolSize::get));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_has_one_key() {
        for (pool, place) in [("gpus", 0), ("a#1", 9_999), ("#", 10)] {
            assert_eq!(place_of(&place_key(pool, place).unwrap()), Some((pool, place)));
        }
        for key in ["gpus", "gpus#", "gpus#01", "gpus#+1", "gpus#10000", "gpus#1x", "gpus#1/2"] {
            assert_eq!(place_of(key), None, "{key}");
        }
    }
}
