//! What the history says about a grant beyond who held it and when. An ordinary grant has none of it, and pays no byte.

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::name::Name;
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
    pub(crate) const ALL: u8 = 63;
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
    }

    /// Appends the fields that the flags announce.
    pub(crate) fn encode(&self, w: &mut Writer<'_>) {
        if let Some(run) = &self.run {
            w.name(&run.slot);
            w.u16(run.state.number());
        }
        if let Some(quarantine) = self.quarantine {
            quarantine.cause.encode(w);
            w.optional(quarantine.since_ms, Writer::u64);
        }
        if let Some(outage) = self.outage {
            w.u64(outage.from_ms);
            w.u64(outage.until_ms);
        }
    }

    pub(crate) fn decode(flags: u8, r: &mut Reader<'_>) -> Result<TenureDetails, DecodeError> {
        let has = |bit| flags & bit != 0;
        let (is_election, is_overheld) = (has(flag::ELECTION), has(flag::OVERHELD));
        let mut details = TenureDetails { is_election, is_overheld, ..TenureDetails::default() };
        if has(flag::RUN) {
            let (slot, number) = (r.name()?, r.u16()?);
            let unknown = DecodeError::Unknown { what: "state of a run", value: number.into() };
            details.run = Some(TenureRun { slot, state: RunState::of_number(number).ok_or(unknown)? });
        }
        if has(flag::QUARANTINE) {
            details.quarantine =
                Some(Quarantine { cause: Cause::decode(r)?, since_ms: r.optional(Reader::u64)? });
        }
        if has(flag::OUTAGE) {
            details.outage = Some(Outage { from_ms: r.u64()?, until_ms: r.u64()? });
        }
        Ok(details)
    }
}
