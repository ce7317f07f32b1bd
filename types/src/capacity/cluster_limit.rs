//! The limits of a cluster one by one: their names and bounds, changes of them, and how much of each is in use.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::Revision;
use crate::base::time::millis;
use crate::capacity::limits::{
    ClusterLimits, KEYS_PER_SESSION_FORMATTED, KEYS_PER_SESSION_MAX, LASTING_KEYS_DEFAULT, TTL_DEFAULT,
    TTL_MAX, TTL_MAX_DEFAULT,
};
use crate::cluster::version::ClusterVersion;
use crate::explain;

/// An index grows by one of its 1,024 parts at a time, so one command then moves some 20,000 entries at most.
const RECORDS_MAX: u64 = 20_000_000;

/// A limit that an operator can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ClusterLimit {
    /// [`ClusterLimits::sessions`].
    Sessions,
    /// [`ClusterLimits::keys_per_session`].
    KeysPerSession,
    /// [`ClusterLimits::waiters_per_key`].
    WaitersPerKey,
    /// [`ClusterLimits::idle_keys`].
    IdleKeys,
    /// [`ClusterLimits::claims`].
    Claims,
    /// [`ClusterLimits::ended_sessions`].
    EndedSessions,
    /// [`ClusterLimits::state_bytes`].
    StateBytes,
    /// [`ClusterLimits::resource_claims`].
    ResourceClaims,
    /// The number of lasting keys. This limit is not in [`ClusterLimits`], because those fields are part of a cluster's
    /// identity.
    LastingKeys,
    /// The longest TTL of a new session, in milliseconds. A restore waits this long. This limit is not in
    /// [`ClusterLimits`] either.
    TtlMax,
}

impl ClusterLimit {
    /// All limits. A limit's position in this list is its number in the encoding.
    pub const ALL: &'static [ClusterLimit] = &[
        ClusterLimit::Sessions,
        ClusterLimit::KeysPerSession,
        ClusterLimit::WaitersPerKey,
        ClusterLimit::IdleKeys,
        ClusterLimit::Claims,
        ClusterLimit::EndedSessions,
        ClusterLimit::StateBytes,
        ClusterLimit::ResourceClaims,
        ClusterLimit::LastingKeys,
        ClusterLimit::TtlMax,
    ];

    /// The limit's name on the command line.
    pub fn word(self) -> &'static str {
        match self {
            ClusterLimit::Sessions => "sessions",
            ClusterLimit::KeysPerSession => "keys-per-session",
            ClusterLimit::WaitersPerKey => "waiters-per-key",
            ClusterLimit::IdleKeys => "idle-keys",
            ClusterLimit::Claims => "claims",
            ClusterLimit::EndedSessions => "ended-sessions",
            ClusterLimit::StateBytes => "state-bytes",
            ClusterLimit::ResourceClaims => "resource-claims",
            ClusterLimit::LastingKeys => "lasting-keys",
            ClusterLimit::TtlMax => "ttl-max",
        }
    }

    /// A value of this limit, exactly and as `palisade limits set` accepts it.
    pub fn spell(self, value: u64) -> String {
        if self != ClusterLimit::TtlMax {
            return value.to_string();
        }
        let units = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")];
        let whole = units.into_iter().find(|(ms, _)| value >= *ms && value.is_multiple_of(*ms));
        let (ms, unit) = whole.unwrap_or((1, "ms"));
        format!("{}{unit}", value / ms)
    }

    /// The lowest cluster version in which the limit can be changed.
    pub fn min_version(self) -> ClusterVersion {
        match self {
            ClusterLimit::LastingKeys => ClusterVersion::WRITES,
            ClusterLimit::TtlMax => ClusterVersion::TTL_LIMIT,
            _ => ClusterVersion::LIMITS,
        }
    }

    /// The range of values that the limit accepts. Every member checks this range when it reads the log, so a wider
    /// range needs a new cluster version.
    pub fn bounds(self) -> RangeInclusive<u64> {
        match self {
            // The end of a session withdraws all its waits in one step.
            ClusterLimit::KeysPerSession => 1..=KEYS_PER_SESSION_MAX.into(),
            // The end of a run answers all waiters of its slot in one step.
            ClusterLimit::WaitersPerKey => 1..=100_000,
            ClusterLimit::StateBytes => (16 << 10)..=(64 << 30),
            // A client that names no TTL always gets a session.
            ClusterLimit::TtlMax => millis(TTL_DEFAULT)..=millis(TTL_MAX),
            _ => 1..=RECORDS_MAX,
        }
    }
}

impl fmt::Display for ClusterLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

impl ClusterLimits {
    /// The value of one limit. For [`ClusterLimit::LastingKeys`] and [`ClusterLimit::TtlMax`] it is the default.
    pub fn get(&self, limit: ClusterLimit) -> u64 {
        match limit {
            ClusterLimit::Sessions => self.sessions.into(),
            ClusterLimit::KeysPerSession => self.keys_per_session.into(),
            ClusterLimit::WaitersPerKey => self.waiters_per_key.into(),
            ClusterLimit::IdleKeys => self.idle_keys.into(),
            ClusterLimit::Claims => self.claims.into(),
            ClusterLimit::EndedSessions => self.ended_sessions.into(),
            ClusterLimit::StateBytes => self.state_bytes,
            ClusterLimit::ResourceClaims => self.resource_claims.into(),
            ClusterLimit::LastingKeys => LASTING_KEYS_DEFAULT,
            ClusterLimit::TtlMax => millis(TTL_MAX_DEFAULT),
        }
    }

    /// These limits after some changes.
    #[must_use]
    pub fn with(mut self, changes: &LimitChanges) -> ClusterLimits {
        for (limit, value) in changes.iter() {
            // The bounds of all counts fit.
            let count = value as u32;
            match limit {
                ClusterLimit::Sessions => self.sessions = count,
                ClusterLimit::KeysPerSession => self.keys_per_session = count,
                ClusterLimit::WaitersPerKey => self.waiters_per_key = count,
                ClusterLimit::IdleKeys => self.idle_keys = count,
                ClusterLimit::Claims => self.claims = count,
                ClusterLimit::EndedSessions => self.ended_sessions = count,
                ClusterLimit::StateBytes => self.state_bytes = value,
                ClusterLimit::ResourceClaims => self.resource_claims = count,
                ClusterLimit::LastingKeys | ClusterLimit::TtlMax => {}
            }
        }
        self
    }
}

/// A value outside the [bounds](ClusterLimit::bounds) of its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct OutOfBounds {
    pub limit: ClusterLimit,
    pub value: u64,
}

explain!(OutOfBounds {
    Self { limit, value } => format!("{limit} cannot be {}", limit.spell(*value)).hint(format!(
        "choose a value from {} to {}", limit.spell(*limit.bounds().start()), limit.spell(*limit.bounds().end())
    )),
});

/// New values for some cluster limits. Each value is within the bounds of its limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitChanges(Vec<(ClusterLimit, u64)>);

impl LimitChanges {
    /// Validates new values for limits. If a limit appears twice, the last value is used.
    ///
    /// # Errors
    /// Returns the first value that is out of bounds.
    pub fn new(values: impl IntoIterator<Item = (ClusterLimit, u64)>) -> Result<LimitChanges, OutOfBounds> {
        let mut changes: Vec<(ClusterLimit, u64)> = Vec::new();
        for (limit, value) in values {
            if !limit.bounds().contains(&value) {
                return Err(OutOfBounds { limit, value });
            }
            changes.retain(|(other, _)| *other != limit);
            changes.push((limit, value));
        }
        changes.sort_unstable();
        Ok(LimitChanges(changes))
    }

    /// Iterates over the changes in the order of [`ClusterLimit::ALL`].
    pub fn iter(&self) -> impl Iterator<Item = (ClusterLimit, u64)> {
        self.0.iter().copied()
    }

    /// The lowest cluster version that supports all of these changes.
    pub fn min_version(&self) -> ClusterVersion {
        let needed = |(limit, value): (ClusterLimit, u64)| match limit {
            ClusterLimit::KeysPerSession if value > KEYS_PER_SESSION_FORMATTED.into() => {
                ClusterVersion::LARGE_SESSIONS
            }
            _ => limit.min_version(),
        };
        self.iter().map(needed).fold(ClusterVersion::LIMITS, ClusterVersion::max)
    }

    /// Appends a count u8, then for each change the limit's number u8 and the value u64.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u8(self.0.len() as u8);
        for (limit, value) in self.iter() {
            w.u8(limit as u8);
            w.u64(value);
        }
    }

    /// Reads what [`LimitChanges::encode`] wrote.
    ///
    /// # Errors
    /// Fails if the bytes end early, a limit is unknown or out of order, or a value is out of bounds.
    pub fn decode(r: &mut Reader<'_>) -> Result<LimitChanges, DecodeError> {
        let mut changes: Vec<(ClusterLimit, u64)> = Vec::new();
        for _ in 0..r.u8()? {
            let (number, value) = (r.u8()?, r.u64()?);
            let follows = |limit: &&ClusterLimit| changes.last().is_none_or(|(last, _)| last < *limit);
            let limit = ClusterLimit::ALL.get(usize::from(number)).filter(follows);
            let limit = *limit.ok_or(DecodeError::Unknown { what: "next limit", value: number.into() })?;
            if !limit.bounds().contains(&value) {
                return Err(DecodeError::Unknown { what: "value of a limit", value });
            }
            changes.push((limit, value));
        }
        Ok(LimitChanges(changes))
    }
}

/// The current value of one cluster limit, and its usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitRow {
    pub limit: ClusterLimit,
    pub value: u64,
    /// The current usage, which can exceed `value` after the limit was lowered. `None` for a limit that applies per
    /// session or per key.
    pub used: Option<u64>,
}

/// The cluster's current limits and their usage.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitsReport {
    /// The revision of the last change to the limits, or 0 if they have not changed since the cluster was formatted.
    pub revision: Revision,
    /// One row for each limit, in the order of [`ClusterLimit::ALL`].
    pub rows: Vec<LimitRow>,
}

impl LimitsReport {
    /// Creates a report for `limits`, which were last changed at `revision`.
    pub fn new(
        revision: Revision,
        limits: &ClusterLimits,
        used: impl Fn(ClusterLimit) -> Option<u64>,
    ) -> LimitsReport {
        let row = |&limit: &ClusterLimit| LimitRow { limit, value: limits.get(limit), used: used(limit) };
        LimitsReport { revision, rows: ClusterLimit::ALL.iter().map(row).collect() }
    }

    /// Appends the revision u64, a count u8, then for each limit its value u64 and an optional use u64.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u64(self.revision.0);
        w.u8(self.rows.len() as u8);
        for row in &self.rows {
            w.u64(row.value);
            w.optional(row.used, Writer::u64);
        }
    }

    /// Reads what [`LimitsReport::encode`] wrote.
    ///
    /// # Errors
    /// Fails if the bytes end early, or contain more limits than this build knows.
    pub fn decode(r: &mut Reader<'_>) -> Result<LimitsReport, DecodeError> {
        let (revision, count) = (Revision(r.u64()?), r.u8()?);
        let too_many = DecodeError::TooLong { what: "the list of limits", max: ClusterLimit::ALL.len() };
        let limits = ClusterLimit::ALL.get(..usize::from(count)).ok_or(too_many)?;
        let row = |&limit| Ok(LimitRow { limit, value: r.u64()?, used: r.optional(Reader::u64)? });
        Ok(LimitsReport { revision, rows: limits.iter().map(row).collect::<Result<_, DecodeError>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(u8, u64)]) -> Result<LimitChanges, DecodeError> {
        let mut bytes = alloc::vec![pairs.len() as u8];
        for (number, value) in pairs {
            bytes.push(*number);
            bytes.extend(value.to_le_bytes());
        }
        LimitChanges::decode(&mut Reader::new(&bytes))
    }

    #[test]
    fn each_limit_changes_alone_and_only_within_its_bounds() {
        let before = ClusterLimits::default();
        for (number, &limit) in (0..).zip(ClusterLimit::ALL) {
            assert!(limit as u8 == number && limit.bounds().contains(&before.get(limit)));
            let (least, most) = limit.bounds().into_inner();
            for value in [least, most] {
                let changes = LimitChanges::new([(limit, most), (limit, value)]).unwrap();
                assert_eq!(read(&[(number, value)]).as_ref(), Ok(&changes));
                for &other in ClusterLimit::ALL {
                    let is_changed = other == limit && limit.min_version() == ClusterVersion::LIMITS;
                    let expected = if is_changed { value } else { before.get(other) };
                    assert_eq!(before.with(&changes).get(other), expected);
                }
            }
            for value in [least - 1, most + 1] {
                assert_eq!(LimitChanges::new([(limit, value)]), Err(OutOfBounds { limit, value }));
                assert!(read(&[(number, value)]).is_err());
            }
        }
    }

    #[test]
    fn changes_that_are_unknown_repeated_or_out_of_order_are_not_read() {
        assert!(read(&[(0, 5), (1, 5)]).is_ok());
        for pairs in [[(0, 5), (10, 5)], [(1, 5), (1, 5)], [(1, 5), (0, 5)]] {
            assert!(read(&pairs).is_err(), "{pairs:?}");
        }
    }
}
