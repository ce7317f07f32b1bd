//! Who had a key: grants from their beginning to their end, and pages of them (`docs/internals/history.md`).

use alloc::vec::Vec;
use core::cmp::Reverse;
use core::fmt;
use core::str::FromStr;

use crate::api::reply::{Mode, Transition};
use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{Epoch, NodeId, Revision, SessionId, digits};
use crate::base::name::{Key, Name};
use crate::changes::audit::Actor;
pub use crate::changes::history_status::{HistoryStatus, HistoryStop};
use crate::changes::tenure_details::flag;
pub use crate::changes::tenure_details::{KeyChange, Outage, Quarantine, TenureDetails, TenureRun};
use crate::changes::watch::ClusterIdentity;
use crate::locks::cause::{Cause, TransitionKind};
use crate::locks::pool::place_of;

/// The most tenures of a page. So many of the largest fit a frame.
pub const HISTORY_ROWS_MAX: u32 = 250;
/// The most present holders of a key that its history lists.
pub const HISTORY_HOLDERS_MAX: usize = 10_000;
/// The most gaps of a page.
const GAPS_MAX: usize = 20;

/// One grant of a key, from start to end. Times are milliseconds since 1970, measured by the leader's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tenure {
    /// The key that was granted. In a pool, this is the key of the place.
    pub key: Key,
    /// Whether the key is a place of a pool.
    pub is_place: bool,
    pub session: SessionId,
    /// The owner tag of the session.
    pub owner: Option<Name>,
    /// The session's authenticated name and address.
    pub actor: Option<Actor>,
    pub epoch: Epoch,
    pub mode: Mode,
    /// When the key was granted.
    pub from_ms: u64,
    /// How the grant ended, or `None` while the key is still held.
    pub end: Option<TenureEnd>,
    /// The operator who ended the grant or its session.
    pub taken_by: Option<TakenBy>,
    /// What was special about the grant, such as a job's result.
    pub details: TenureDetails,
}

/// When and how a grant ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenureEnd {
    pub revision: Revision,
    /// The time at which the grant ended, in milliseconds since 1970.
    pub at_ms: u64,
    /// How the grant ended. Never [`TransitionKind::Granted`].
    pub how: TransitionKind,
}

/// The operator who ended a grant or a session, and the reason that the operator gave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakenBy {
    pub by: Name,
    pub reason: Name,
}

/// The first fields of an encoded [`Tenure`], by which a search selects rows without decoding them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenureHead<'a> {
    pub position: HistoryPosition,
    pub from_ms: u64,
    /// `u64::MAX` while the key is held.
    pub until_ms: u64,
    pub is_place: bool,
    pub key: &'a [u8],
    flags: u8,
    /// The bytes after the key.
    rest: &'a [u8],
}

impl<'a> TenureHead<'a> {
    /// # Errors
    /// When the bytes do not begin with these fields.
    #[inline]
    pub fn decode(r: &mut Reader<'a>) -> Result<TenureHead<'a>, DecodeError> {
        let position = HistoryPosition { revision: Revision(r.u64()?), epoch: Epoch(r.u64()?) };
        let (from_ms, until_ms, flags, len) = (r.u64()?, r.u64()?, r.u8()?, r.u16()?);
        if flags & !flag::ALL != 0 {
            return Err(DecodeError::Unknown { what: "flags of a tenure", value: flags.into() });
        }
        let (is_place, key) = (flags & flag::PLACE != 0, r.take(len.into())?);
        Ok(TenureHead { position, from_ms, until_ms, is_place, key, flags, rest: r.rest() })
    }

    /// The time from the grant to its end.
    #[inline]
    pub fn held_ms(&self) -> u64 {
        self.until_ms.saturating_sub(self.from_ms)
    }

    /// Whether the holder ran a job. Rows of older releases do not say so.
    #[inline]
    pub fn is_job(&self) -> bool {
        self.flags & flag::RUN != 0
    }

    /// Whether the holder led an election. Rows of older releases do not say so.
    #[inline]
    pub fn is_election(&self) -> bool {
        self.flags & flag::ELECTION != 0
    }

    /// Whether the holder lost the key: to an expiry, to an operator or to its maximum hold time.
    pub fn ended_abnormally(&self) -> bool {
        let is_loss = |how| match how {
            TransitionKind::SessionEnded(cause) => cause != Cause::Closed,
            how => how == TransitionKind::Forced,
        };
        self.flags & flag::OVERHELD != 0
            || (self.position.revision != HistoryPosition::HELD && self.how().is_ok_and(is_loss))
    }

    /// Skips the session, the mode, the owner and the actor, and reads how the grant ended.
    fn how(&self) -> Result<TransitionKind, DecodeError> {
        let skip_name = |r: &mut Reader<'_>| r.u16().and_then(|len| r.take(len.into())).map(drop);
        let r = &mut Reader::new(self.rest);
        r.session()?;
        r.u8()?;
        skip_name(r)?;
        r.optional(|r| skip_name(r).and_then(|()| skip_name(r)))?;
        TransitionKind::decode(r)
    }

    /// Whether the tenure is of this key, or of a place of this pool.
    #[inline]
    pub fn is_of(&self, key: &str) -> bool {
        let pool = || str::from_utf8(self.key).ok().and_then(place_of).map(|(pool, _)| pool);
        self.key == key.as_bytes() || (self.is_place && pool() == Some(key))
    }
}

/// A [`Tenure`] with borrowed names, so that recording one allocates nothing.
#[derive(Clone, Copy, Debug)]
pub struct TenureRef<'a> {
    pub key: &'a Key,
    pub is_place: bool,
    pub session: SessionId,
    pub owner: Option<&'a Name>,
    /// The [`Actor::trailer`], or no bytes.
    pub trailer: &'a [u8],
    pub epoch: Epoch,
    pub mode: Mode,
    pub from_ms: u64,
    pub end: Option<TenureEnd>,
    /// The operator and the reason.
    pub taken_by: Option<(&'a Name, &'a Name)>,
    pub details: Option<&'a TenureDetails>,
}

impl TenureRef<'_> {
    /// Appends the tenure. Its bytes are the same in the protocol and on disk.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u64(self.end.map_or(HistoryPosition::HELD, |end| end.revision).0);
        w.u64(self.epoch.0);
        w.u64(self.from_ms);
        w.u64(self.end.map_or(u64::MAX, |end| end.at_ms));
        w.u8(u8::from(self.is_place) | self.details.map_or(0, TenureDetails::flags));
        w.name(self.key);
        w.session(self.session);
        w.bool(self.mode == Mode::Shared);
        w.opt_name(self.owner.map(|owner| owner.as_str()));
        w.optional(self.trailer.get(1..), |w, actor| w.0.extend_from_slice(actor));
        if let Some(end) = self.end {
            end.how.encode(w);
        }
        w.optional(self.taken_by, |w, (by, reason)| {
            w.name(by);
            w.name(reason);
        });
        if let Some(details) = self.details {
            details.encode(w);
        }
    }

    /// The same with names of its own.
    pub fn to_tenure(&self) -> Tenure {
        let TenureRef { is_place, session, epoch, mode, from_ms, end, .. } = *self;
        Tenure {
            key: self.key.clone(),
            is_place,
            session,
            owner: self.owner.cloned(),
            actor: self.trailer.get(1..).and_then(|actor| Actor::decode(&mut Reader::new(actor)).ok()),
            epoch,
            mode,
            from_ms,
            end,
            taken_by: self.taken_by.map(|(by, reason)| TakenBy { by: by.clone(), reason: reason.clone() }),
            details: self.details.cloned().unwrap_or_default(),
        }
    }
}

impl Tenure {
    /// The position of this tenure in the history of its key.
    pub fn position(&self) -> HistoryPosition {
        HistoryPosition {
            revision: self.end.map_or(HistoryPosition::HELD, |end| end.revision),
            epoch: self.epoch,
        }
    }

    /// Whether this row is a [change of a lasting key](TenureDetails::change), and not a grant.
    pub fn is_change(&self) -> bool {
        self.details.change.is_some()
    }

    /// Whether [`Tenure::details`] says anything. A node of an older release lists the same grant without details.
    pub fn has_details(&self) -> bool {
        !self.details.is_empty()
    }

    /// Until when the grant counts as held, or `None` if it still does. An outage in which the session expired does not
    /// count, nor does a quarantine whose start is known.
    pub fn held_until_ms(&self) -> Option<u64> {
        let TenureDetails { outage, quarantine, .. } = self.details;
        let lost_ms = outage.map(|it| it.from_ms).or(quarantine.and_then(|it| it.since_ms));
        lost_ms.or(self.end.map(|end| end.at_ms)).map(|ms| ms.max(self.from_ms))
    }

    /// Finds the tenure that starts or ends with `transition`.
    pub fn of_transition<'a>(among: &'a [Tenure], transition: &Transition) -> Option<&'a Tenure> {
        among.iter().find(|it| (it.session, it.epoch) == (transition.session, transition.epoch))
    }

    /// The operator to show next to one of this tenure's transitions. The operator belongs to the tenure's end, or to
    /// its grant while the tenure has no end.
    pub fn taken_at(&self, transition: &Transition) -> Option<&TakenBy> {
        self.taken_by.as_ref().filter(|_| self.end.is_none() || transition.kind != TransitionKind::Granted)
    }

    /// Appends the tenure.
    pub fn encode(&self, w: &mut Writer<'_>) {
        let Tenure { ref key, is_place, session, epoch, mode, from_ms, end, .. } = *self;
        let trailer = &self.actor.as_ref().map(Actor::trailer).unwrap_or_default();
        let (owner, taken_by) = (self.owner.as_ref(), self.taken_by.as_ref().map(|it| (&it.by, &it.reason)));
        let details = Some(&self.details);
        TenureRef { key, is_place, session, owner, trailer, epoch, mode, from_ms, end, taken_by, details }
            .encode(w);
    }

    /// Reads a tenure.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    pub fn decode(r: &mut Reader<'_>) -> Result<Tenure, DecodeError> {
        let TenureHead { position, from_ms, until_ms, is_place, key, flags, .. } = TenureHead::decode(r)?;
        let HistoryPosition { revision, epoch } = position;
        Ok(Tenure {
            key: Key::from_bytes(key)?,
            is_place,
            epoch,
            from_ms,
            session: r.session()?,
            mode: if r.bool("shared")? { Mode::Shared } else { Mode::Exclusive },
            owner: r.opt_name()?,
            actor: r.optional(Actor::decode)?,
            end: match revision {
                HistoryPosition::HELD if until_ms == u64::MAX => None,
                HistoryPosition::HELD => {
                    return Err(DecodeError::Unknown { what: "the end of a held grant", value: until_ms });
                }
                _ => Some(TenureEnd { revision, at_ms: until_ms, how: TransitionKind::decode(r)? }),
            },
            taken_by: r.optional(|r| Ok(TakenBy { by: r.name()?, reason: r.name()? }))?,
            details: TenureDetails::decode(flags, r)?,
        })
    }
}

/// The order of tenures, which is the same on all nodes. A history lists the highest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryPosition {
    /// The revision of the tenure's end, or [`HistoryPosition::HELD`].
    pub revision: Revision,
    pub epoch: Epoch,
}

impl HistoryPosition {
    /// Stands for the end of a grant that is still held.
    pub const HELD: Revision = Revision(u64::MAX);
    /// Above all tenures.
    pub const START: HistoryPosition = HistoryPosition { revision: Self::HELD, epoch: Epoch(u64::MAX) };

    /// Just above the tenures that ended up to a revision.
    pub fn above(revision: Revision) -> HistoryPosition {
        HistoryPosition { revision: Revision(revision.0.saturating_add(1)), epoch: Epoch(0) }
    }
}

impl fmt::Display for HistoryPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.revision.0, self.epoch.0)
    }
}

impl FromStr for HistoryPosition {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<HistoryPosition, &'static str> {
        let read = |(revision, epoch)| {
            Some(HistoryPosition { revision: Revision(digits(revision)?), epoch: Epoch(digits(epoch)?) })
        };
        text.split_once('-').and_then(read).ok_or("expected the `next` value from the previous page")
    }
}

/// Asks for the grants of a key that were held at some time from `since_ms` to `until_ms`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryQuery {
    pub key: Key,
    pub since_ms: u64,
    pub until_ms: u64,
    /// The page has only tenures below this position.
    pub below: HistoryPosition,
    /// The most rows wanted.
    pub rows: u32,
}

/// A period for which a node has no history. Grants that ended in this period are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryGap {
    /// The start of the period, in milliseconds since 1970. 0 if the node has no earlier history.
    pub from_ms: u64,
    pub until_ms: u64,
    pub why: GapCause,
}

/// The reason why a node has no history for a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GapCause {
    /// The node's history starts later, because older files were deleted or because the node or cluster is new.
    Forgotten = 1,
    /// The node caught up from a snapshot, or its disk was too slow, nearly full or failing.
    Missed = 2,
    /// A history file cannot be read.
    Damaged = 3,
    /// History is turned off on the node.
    Off = 4,
    /// Only a selection of the period's grants remains. Grants of this key may be missing, usually because the key or
    /// keys with similar names were busy.
    Thinned = 5,
}

impl GapCause {
    /// All causes.
    pub const ALL: [GapCause; 5] =
        [GapCause::Forgotten, GapCause::Missed, GapCause::Damaged, GapCause::Off, GapCause::Thinned];

    /// The name of this cause in JSON.
    pub fn word(self) -> &'static str {
        match self {
            GapCause::Forgotten => "forgotten",
            GapCause::Missed => "missed",
            GapCause::Damaged => "damaged",
            GapCause::Off => "off",
            GapCause::Thinned => "thinned",
        }
    }
}

/// One node's answer to a [`HistoryQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryPage {
    pub cluster: ClusterIdentity,
    pub node: NodeId,
    /// By falling position. A page may be empty although another follows.
    pub tenures: Vec<Tenure>,
    /// Where the next page begins, if there is one.
    pub next: Option<HistoryPosition>,
    /// The gaps in which a grant that was asked for may have ended.
    pub gaps: Vec<HistoryGap>,
    /// How many present holders were left out, beyond [`HISTORY_HOLDERS_MAX`].
    pub unlisted: u32,
}

impl HistoryPage {
    /// A last page without tenures or gaps.
    pub fn empty(cluster: ClusterIdentity, node: NodeId) -> HistoryPage {
        HistoryPage { cluster, node, tenures: Vec::new(), next: None, gaps: Vec::new(), unlisted: 0 }
    }

    /// Adds the tenures that are new and do not belong to a later page, and keeps the first `rows`.
    pub fn add(&mut self, tenures: impl IntoIterator<Item = Tenure>, rows: usize) {
        self.tenures.extend(tenures);
        self.tenures.retain(|tenure| Some(tenure.position()) >= self.next);
        self.tenures.sort_by_key(|tenure| Reverse((tenure.position(), tenure.has_details())));
        self.tenures.dedup_by(|a, b| a.position() == b.position() && a.key == b.key);
        self.cut(rows);
    }

    /// Sets the gaps, oldest first. Overlapping gaps with the same cause become one, as do the oldest of very many.
    pub fn set_gaps(&mut self, gaps: impl IntoIterator<Item = HistoryGap>) {
        self.gaps = gaps.into_iter().collect();
        self.gaps.sort_unstable_by_key(|gap| (gap.why as u8, gap.from_ms));
        self.gaps.dedup_by(|later, earlier| {
            let overlaps = later.why == earlier.why && later.from_ms <= earlier.until_ms;
            if overlaps {
                earlier.until_ms = earlier.until_ms.max(later.until_ms);
            }
            overlaps
        });
        self.gaps.sort_by_key(|gap| gap.from_ms);
        if let excess @ 1.. = self.gaps.len().saturating_sub(GAPS_MAX) {
            self.gaps[excess].from_ms = self.gaps[0].from_ms;
            let until_ms = self.gaps.drain(..excess).fold(0, |latest, gap| gap.until_ms.max(latest));
            self.gaps[0].until_ms = self.gaps[0].until_ms.max(until_ms);
        }
    }

    /// Keeps the first so many tenures. Returns whether there were more, which `next` then leads to.
    pub fn cut(&mut self, rows: usize) -> bool {
        let has_more = self.tenures.len() > rows;
        if has_more {
            self.tenures.truncate(rows);
            self.next = self.tenures.last().map(Tenure::position);
        }
        has_more
    }
}
