//! What the history says about a grant beyond who held it and when. An ordinary grant has none of it, and pays no byte.

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::layout::Field;
use crate::base::name::Name;
use crate::layout;
use crate::locks::cause::Cause;
use crate::locks::once::RunState;

/// The bits of an encoded tenure's flags. Protocol version 8 and its history files know only `PLACE`.
pub(crate) mod flag {
    pub(crate) const PLACE: u8 = 1;
    pub(crate) const ELECTION: u8 = 2;
    pub(crate) const RUN: u8 = 4;
    pub(crate) const OVERHELD: u8 = 8;
    pub(crate) const QUARANTINE: u8 = 16;
    pub(crate) const OUTAGE: u8 = 32;
    pub(crate) const CHANGE: u8 = 64;
    pub(crate) const ALL: u8 = 127;
}

/// What was special about a grant. Nodes of older releases record none of this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TenureDetails {
    /// Whether the holder led an election.
    pub is_election: bool,
    /// The slot and its result, if the holder ran a job.
    pub run: Option<TenureRun>,
    /// Whether the client released the key because the maximum hold time was over.
    pub is_overheld: bool,
    /// Set if the key is or was in quarantine, after the holder's session ended.
    pub quarantine: Option<Quarantine>,
    /// Set if the holder's session expired after an outage, during which no client could renew a session.
    pub outage: Option<Outage>,
    /// Set if the row is a change of a lasting key, and not a grant. Such a row begins and ends at the change, and has
    /// the writer's owner tag and name. Its epoch is 0, and its session is 0-0.
    pub change: Option<KeyChange>,
}

/// What a write did to a lasting key. The history never has the value, so that a deleted secret does not stay there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyChange {
    Set,
    Delete,
}

impl KeyChange {
    /// The name of this change in text and JSON.
    pub fn word(self) -> &'static str {
        match self {
            KeyChange::Set => "set",
            KeyChange::Delete => "delete",
        }
    }
}

/// The run of a job that a grant was for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenureRun {
    pub slot: Name,
    pub state: RunState,
}

/// How a key came into quarantine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quarantine {
    /// Why the holder's session ended.
    pub cause: Cause,
    /// When the session ended, in milliseconds since 1970. A node that has since started from a snapshot does not know.
    pub since_ms: Option<u64>,
}

/// A period in which a shard is not known to have served clients. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The last sign of service. If the new leader was restarted, this is the last write, which can be much earlier than
    /// the failure.
    pub from_ms: u64,
    /// When the shard served clients again.
    pub until_ms: u64,
}

impl TenureDetails {
    /// Whether the grant was an ordinary one.
    pub fn is_empty(&self) -> bool {
        self.flags() == 0
    }

    pub(crate) fn flags(&self) -> u8 {
        let bit = |is_set, bit| if is_set { bit } else { 0 };
        bit(self.is_election, flag::ELECTION)
            | bit(self.run.is_some(), flag::RUN)
            | bit(self.is_overheld, flag::OVERHELD)
            | bit(self.quarantine.is_some(), flag::QUARANTINE)
            | bit(self.outage.is_some(), flag::OUTAGE)
            | bit(self.change.is_some(), flag::CHANGE)
    }

    /// Appends the fields that the flags announce.
    pub(crate) fn encode(&self, w: &mut Writer<'_>) {
        if let Some(run) = &self.run {
            run.put(w);
        }
        if let Some(quarantine) = self.quarantine {
            quarantine.put(w);
        }
        if let Some(outage) = self.outage {
            outage.put(w);
        }
        if let Some(change) = self.change {
            change.put(w);
        }
    }

    pub(crate) fn decode(flags: u8, r: &mut Reader<'_>) -> Result<TenureDetails, DecodeError> {
        let has = |bit| flags & bit != 0;
        let (is_election, is_overheld) = (has(flag::ELECTION), has(flag::OVERHELD));
        let run = has(flag::RUN).then(|| Field::take(r, "run")).transpose()?;
        let quarantine = has(flag::QUARANTINE).then(|| Field::take(r, "quarantine")).transpose()?;
        let outage = has(flag::OUTAGE).then(|| Field::take(r, "outage")).transpose()?;
        let change = has(flag::CHANGE).then(|| Field::take(r, "change")).transpose()?;
        Ok(TenureDetails { is_election, is_overheld, run, quarantine, outage, change })
    }
}

layout! {
    struct TenureRun { slot, state }
    struct Quarantine { cause, since_ms }
    enum KeyChange: u8, "change of a key" {
        1 => Set,
        2 => Delete,
    }
}
