//! Fences, and the one rule a protected resource applies (`docs/start/concepts.md`, "Fences and epochs").
//!
//! A holder can pause, lose its lock and then write. Only the resource can refuse that write. It stores a
//! [`Floor`], and refuses a fence if `epoch < floor`. A holder first *takes over*, which raises the floor to the fence's
//! *barrier*. A write only checks the floor.
//!
//! The barrier is the lowest epoch among the key's holders at the time of the grant, so all grants below it
//! have ended. For an exclusive grant it equals the epoch. Shared grants are why it is a number of its own:
//! ```text
//!    the service                          the resource              floor
//! 1  grants A shared: k@5/5               accepts A                 5
//! 2  grants B shared: k@6/5               accepts B                 5
//! 3                                       accepts A: 5 >= 5         5
//! 4  B releases; A pauses and expires
//! 5  grants C exclusive: k@7/7            accepts C                 7
//! 6                                       refuses A: 5 < 7          7
//! ```
//! If step 2 raised the floor to B's epoch, step 3 would refuse A while it still holds the key.
//!
//! The resource learns only from the fences it is shown. It would accept A between steps 4 and 5. The rule
//! promises that A gets nothing through *after* C has.

use alloc::format;
use alloc::string::{String, ToString};
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::str::FromStr;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::base::ids::{Epoch, digits};
use crate::base::name::{Key, NameError};
use crate::changes::watch::ClusterIdentity;
use crate::explain;

/// A fencing token. The holder of a lock sends its fence to the protected resource with every write.
///
/// `Fence` does not implement `Ord`, because the epochs of different keys are not comparable. A fence prints and parses
/// as `key@epoch/barrier`, where the last `@` ends the key. The output of [`Fence::to_ascii`] also parses.
///
/// The fence of a grant also knows [its cluster](Fence::cluster), which is not part of the text and is not compared.
#[derive(Clone, Eq)]
pub struct Fence {
    key: Key,
    epoch: Epoch,
    barrier: Epoch,
    cluster: Option<ClusterIdentity>,
}

impl PartialEq for Fence {
    fn eq(&self, other: &Fence) -> bool {
        (self.epoch, self.barrier, &self.key) == (other.epoch, other.barrier, &other.key)
    }
}

impl Hash for Fence {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.key, self.epoch, self.barrier).hash(state);
    }
}

impl fmt::Debug for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fence { key, epoch, barrier, .. } = self;
        f.debug_struct("Fence").field("key", key).field("epoch", epoch).field("barrier", barrier).finish()
    }
}

/// The reason why a fence is invalid, or why two fences cannot be compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FenceError {
    /// The barrier is above the epoch, or the epoch is 0 or too large.
    #[error(
        "a fence must satisfy 1 <= barrier <= epoch < 2^63, but this fence has epoch {epoch} and barrier {barrier}"
    )]
    OutOfRange {
        /// The epoch given.
        epoch: u64,
        /// The barrier given.
        barrier: u64,
    },
    /// The text does not have the form `key@epoch/barrier`.
    #[error("a fence must have the form key@epoch/barrier")]
    Syntax,
    /// The key is not a valid name.
    #[error("the key of the fence is invalid: {0}")]
    Key(#[from] NameError),
    /// The two fences belong to different keys, so their epochs are not comparable.
    #[error("fences of different keys cannot be compared")]
    DifferentKeys,
}

/// All but letters, digits, `-._~` and slashes.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

impl Fence {
    /// Validates an epoch and a barrier, and creates a fence from them.
    ///
    /// # Errors
    /// [`FenceError::OutOfRange`] unless `1 <= barrier <= epoch < 2^63`.
    pub fn new(key: Key, epoch: Epoch, barrier: Epoch) -> Result<Fence, FenceError> {
        if barrier.0 == 0 || barrier > epoch || epoch > Epoch::MAX {
            return Err(FenceError::OutOfRange { epoch: epoch.0, barrier: barrier.0 });
        }
        Ok(Fence { key, epoch, barrier, cluster: None })
    }

    /// Names the cluster that has granted this fence. Use it for a fence that you have parsed, before a takeover.
    #[must_use]
    pub fn in_cluster(self, cluster: ClusterIdentity) -> Fence {
        Fence { cluster: Some(cluster), ..self }
    }

    /// The cluster that has granted this fence. A fence that was parsed from text has none.
    pub fn cluster(&self) -> Option<ClusterIdentity> {
        self.cluster
    }

    /// The key that was granted.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The number of this grant. Epochs increase with every grant of the key.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The lowest epoch that held the key at the time of this grant. All grants with a lower epoch have ended.
    pub fn barrier(&self) -> Epoch {
        self.barrier
    }

    /// Formats the fence for HTTP headers and other places that accept only ASCII.
    ///
    /// The result is the normal text form, unless the key is not ASCII or begins with a blank, which HTTP would strip.
    /// Then the whole fence is percent-encoded, including the `@`, so the two forms cannot be confused.
    pub fn to_ascii(&self) -> String {
        // The `@`, the `/` and two numbers fit, so the text is allocated once.
        let mut text = String::with_capacity(self.key.len() + 42);
        let _ = fmt::Write::write_fmt(&mut text, format_args!("{self}"));
        if text.is_ascii() && !text.starts_with(' ') {
            text
        } else {
            utf8_percent_encode(&text, ESCAPED).to_string()
        }
    }

    /// Compares two fences of the same key. The newer grant is greater.
    ///
    /// # Errors
    /// [`FenceError::DifferentKeys`] when the keys differ.
    pub fn compare(&self, other: &Fence) -> Result<Ordering, FenceError> {
        if self.key != other.key {
            return Err(FenceError::DifferentKeys);
        }
        Ok(self.epoch.cmp(&other.epoch))
    }
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}/{}", self.key, self.epoch, self.barrier)
    }
}

impl FromStr for Fence {
    type Err = FenceError;

    fn from_str(text: &str) -> Result<Fence, FenceError> {
        if !text.contains('@') && text.contains('%') {
            let decoded = percent_decode_str(text).decode_utf8().map_err(|_| FenceError::Syntax)?;
            return if decoded.contains('@') { decoded.parse() } else { Err(FenceError::Syntax) };
        }
        let (key, numbers) = text.rsplit_once('@').ok_or(FenceError::Syntax)?;
        let (epoch, barrier) = numbers.split_once('/').ok_or(FenceError::Syntax)?;
        let number = |t: &str| digits::<u64>(t).ok_or(FenceError::Syntax);
        Fence::new(Key::new(key)?, Epoch(number(epoch)?), Epoch(number(barrier)?))
    }
}

/// The lowest epoch that a protected resource still accepts for a key.
///
/// The resource stores one floor for each key, starting at 0. Only a takeover raises the floor. The resource must check
/// the floor in the same atomic step as the protected write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Floor(pub u64);

/// The resource refused a fence, because a newer holder has already used the resource. Do not retry without a new
/// grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Refused {
    /// The epoch of the refused fence.
    pub epoch: Epoch,
    /// The floor that the resource has stored.
    pub floor: u64,
}

explain!(Refused {
    Self { epoch, floor } =>
        format!("superseded: this grant has epoch {epoch}, but the resource requires at least {floor}; do not retry")
        .hint("the lock has a newer holder"),
});

impl Floor {
    /// Accepts the fence only if `epoch >= floor`, and returns `max(floor, barrier)`. A takeover stores that floor. A
    /// write must be refused if that floor is not stored already.
    ///
    /// # Errors
    /// [`Refused`] when the epoch is below the floor.
    pub fn admit(self, fence: &Fence) -> Result<Floor, Refused> {
        if fence.epoch.0 < self.0 {
            return Err(Refused { epoch: fence.epoch, floor: self.0 });
        }
        Ok(Floor(self.0.max(fence.barrier.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn fence(key: &str, epoch: u64, barrier: u64) -> Fence {
        Fence::new(Key::new(key).unwrap(), Epoch(epoch), Epoch(barrier)).unwrap()
    }

    #[test]
    fn prints_and_parses_splitting_at_the_last_at_sign() {
        for f in [fence("a", 1, 1), fence("mail@host/x@y", 12, 7)] {
            assert_eq!(f.to_string().parse::<Fence>().unwrap(), f);
        }
        assert_eq!(fence("a@b", 3, 2).to_string(), "a@b@3/2");
    }

    #[test]
    fn a_key_that_is_not_ascii_can_be_shown_in_ascii_and_none_is_taken_for_another() {
        let umlaut = fence("schl\u{fc}ssel/a b@c", 12, 7);
        assert_eq!(umlaut.to_ascii(), "schl%C3%BCssel/a%20b%40c%4012/7");
        // As other programs encode it.
        for shown in [umlaut.to_ascii().as_str(), "schl%c3%bcssel%2Fa%20b%40c%4012%2F7"] {
            assert_eq!(shown.parse(), Ok(umlaut.clone()), "{shown}");
        }
        // What looks encoded and has its `@` is a key of its own.
        let plain = fence("schl%C3%BCssel", 1, 1);
        assert_eq!(plain.to_ascii(), plain.to_string());
        assert_eq!(plain.to_ascii().parse(), Ok(plain));
        for bad in ["%FF%401/1", "%40", "a%401", "%2540"] {
            assert!(bad.parse::<Fence>().is_err(), "{bad}");
        }
    }

    #[test]
    fn the_ascii_form_survives_the_trimming_of_a_header() {
        for key in [" report", "  ", "report ", "a b", "\u{a0}report"] {
            let fence = fence(key, 2, 1);
            assert_eq!(fence.to_ascii().trim().parse(), Ok(fence), "{key:?}");
        }
    }

    #[test]
    fn the_cluster_is_neither_printed_nor_compared() {
        let granted = fence("k", 2, 1).in_cluster(ClusterIdentity(7));
        let parsed: Fence = granted.to_string().parse().unwrap();
        assert_eq!((granted.cluster(), parsed.cluster()), (Some(ClusterIdentity(7)), None));
        assert_eq!(granted, parsed);
    }

    #[test]
    fn refuses_what_is_no_fence() {
        for text in ["", "a", "a@1", "@1/1", "a@1/2", "a@0/0", "a@+1/1", "a@9223372036854775808/1", "a@1/1 "]
        {
            assert!(text.parse::<Fence>().is_err(), "{text}");
        }
    }

    #[test]
    fn fences_of_different_keys_do_not_compare() {
        assert_eq!(fence("a", 2, 2).compare(&fence("b", 1, 1)), Err(FenceError::DifferentKeys));
        assert_eq!(fence("a", 2, 2).compare(&fence("a", 1, 1)), Ok(Ordering::Greater));
    }

    #[test]
    fn a_newer_exclusive_holder_shuts_out_the_zombie_and_shared_holders_do_not_shut_out_each_other() {
        let zombie = fence("k", 1, 1);
        let floor = Floor::default().admit(&zombie).unwrap();
        assert_eq!(floor.admit(&zombie), Ok(Floor(1)), "equal epochs are accepted");
        let floor = floor.admit(&fence("k", 2, 2)).unwrap();
        assert_eq!(floor.admit(&zombie), Err(Refused { epoch: Epoch(1), floor: 2 }));
        let floor = floor.admit(&fence("k", 4, 3)).unwrap();
        assert_eq!(floor.admit(&fence("k", 3, 3)), Ok(Floor(3)), "a shared holder below a joining one stays");
    }
}
