//! Grants as the history of a key shows them. Nothing here is part of the replicated state.
//!
//! `undated` is added to the cluster clock where no leader has told the date yet.

use alloc::vec::Vec;
use core::cmp::Reverse;

use palisade_types::history::{
    HISTORY_HOLDERS_MAX, HistoryPosition, HistoryQuery, Tenure, TenureEnd, TenureRef,
};
use palisade_types::limits::TRANSITIONS_KEPT;
use palisade_types::pool::place_of;
use palisade_types::{
    Cause, CompactSort, Epoch, Happened, Key, Mode, Name, OperatorAct, OperatorRow, Revision, SessionId,
    TransitionKind,
};

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::claims::flag;
use crate::records::lookup::View;

impl Machine {
    /// Whether the last command has ended a grant, or changed a lasting key.
    #[inline]
    pub fn has_ended_tenures(&self) -> bool {
        !self.releases.is_empty() || self.ended_reservation().is_some()
    }

    /// The grants that the last command has ended, and its changes of lasting keys.
    #[inline]
    pub fn ended_tenures(&self, undated: u64) -> impl Iterator<Item = TenureRef<'_>> {
        let grants = self.releases.iter().filter_map(move |release| {
            let event = &self.news[release.event];
            let (epoch, how) = match event.what {
                Happened::Released { epoch, how, .. } => (epoch, how),
                _ => (Epoch(0), TransitionKind::Released),
            };
            let [from_ms, at_ms] = release.stamps.map(|stamp| self.calendar.date_of(stamp, undated));
            let trailers = self.trailers();
            let signed = trailers.binary_search_by_key(&release.event, |(event, _)| *event);
            Some(TenureRef {
                key: event.key.as_ref()?,
                is_place: release.is_place,
                session: event.session,
                owner: event.owner.as_ref(),
                trailer: signed.map_or(&[], |at| &trailers[at].1),
                epoch,
                mode: release.mode,
                from_ms,
                end: Some(TenureEnd { revision: event.revision, at_ms, how }),
                taken_by: self.operator_of(how, event.revision),
                details: release.details.as_deref(),
            })
        });
        // The row is large, and is built only when it is taken, because every release comes this way.
        grants.chain(self.ended_reservation().into_iter().map(move |it| self.tenure_of_ended(it, undated)))
    }

    /// The present holders that a query asks for, by falling epoch and at most `most`. Also returns how many holders
    /// were not looked at.
    pub fn held_tenures(&self, query: &HistoryQuery, most: usize, undated: u64) -> (Vec<Tenure>, u32) {
        let is_due = query.below.revision == HistoryPosition::HELD;
        let Some(slot) = self.locks.find_slot(query.key.as_bytes()).filter(|_| is_due) else {
            return (Vec::new(), 0);
        };
        let holders = self.shown_holders(slot).take(HISTORY_HOLDERS_MAX);
        let mut found: Vec<(Epoch, Slot)> = holders
            .filter(|claim| {
                self.calendar.date_of(self.claims.records[*claim].since.clock_ms, undated) <= query.until_ms
            })
            .map(|claim| (self.tenure_of(claim).0, claim))
            .filter(|(epoch, _)| *epoch < query.below.epoch)
            .collect();
        found.compact_sort_by_key(|(epoch, _)| Reverse(*epoch));
        let reserved = self.reservation_tenure(&query.key, undated);
        let reserved = reserved.filter(|it| it.from_ms <= query.until_ms && it.epoch < query.below.epoch);
        let tenures =
            found.iter().map(|(_, claim)| self.held_tenure(*claim, undated)).chain(reserved).take(most);
        (tenures.collect(), self.shown_holding(slot).saturating_sub(HISTORY_HOLDERS_MAX as u32))
    }

    /// The grants among the transitions of [`Machine::describe`], by falling position. Of a grant that has ended, the
    /// state keeps neither the owner nor the mode nor the place.
    pub fn recent_tenures(&self, key: &Key, undated: u64) -> Vec<Tenure> {
        let Some(View { slot, history, .. }) = self.locks.view_of(key) else { return Vec::new() };
        let held = self.newest_holders(slot).take(TRANSITIONS_KEPT).map(|it| self.held_tenure(it, undated));
        let ended = history.iter().map(|past| {
            let (revision, how) = (past.ended.revision, past.how);
            let at_ms = self.calendar.date_of(past.ended.clock_ms, undated);
            let tenure = TenureRef {
                key,
                is_place: false,
                session: self.id(past.session),
                owner: None,
                trailer: &[],
                epoch: past.epoch,
                mode: Mode::Exclusive,
                from_ms: self.calendar.date_of(past.granted.clock_ms, undated),
                end: Some(TenureEnd { revision, at_ms, how }),
                taken_by: self.operator_of(how, revision),
                details: None,
            };
            tenure.to_tenure()
        });
        let mut all: Vec<Tenure> = held.chain(ended).collect();
        all.compact_sort_by_key(|tenure| Reverse(tenure.position()));
        all
    }

    /// The first action on record that has taken this grant away, or has ended this session.
    pub fn act_against(
        &self,
        key: &Key,
        session: SessionId,
        epoch: Epoch,
        clock_ms: u64,
    ) -> Option<OperatorRow> {
        let pool = self.pool_of(key).and(place_of(key)).map(|(pool, _)| pool);
        let record = self.acts.iter().find(|record| match &record.act {
            OperatorAct::ForceRelease { key: named, epoch: taken } => {
                *taken == epoch && (named == key || Some(named.as_str()) == pool)
            }
            other => other.ends() == Some(session),
        })?;
        self.list_operator_acts(Revision(record.revision.0 - 1), 1, clock_ms).0.pop()
    }

    /// Whether the state still shows that a session has or had this grant.
    pub fn shows_grant(&self, key: &Key, session: SessionId, epoch: Epoch) -> bool {
        let Some(View { slot, history, .. }) = self.locks.view_of(key) else { return false };
        let holder = || {
            let claim = &self.claims.records[self.holder_at(slot, epoch)?];
            Some(self.sessions.records[claim.session].opened)
        };
        let opened = history.tenure(epoch).map(|past| past.session).or_else(holder);
        opened.map(|opened| self.id(opened)) == Some(session)
    }

    /// The date of a reading of the cluster clock.
    pub fn date_or(&self, clock_ms: u64, undated: u64) -> u64 {
        self.calendar.date_of(self.stamp(clock_ms), undated)
    }

    fn held_tenure(&self, slot: Slot, undated: u64) -> Tenure {
        let claim = &self.claims.records[slot];
        let session = &self.sessions.records[claim.session];
        let details = self.details_of(claim);
        let ended_by = |cause| self.operator_of(TransitionKind::SessionEnded(cause), self.applied);
        let tenure = TenureRef {
            key: &self.locks.records[claim.lock].key,
            is_place: claim.flags & flag::PLACE != 0,
            session: self.id(session.opened),
            owner: session.owner.as_ref(),
            trailer: self.access.trailer(claim.session).map_or(&[], |trailer| trailer),
            epoch: self.tenure_of(slot).0,
            mode: claim.mode(),
            from_ms: self.calendar.date_of(claim.since.clock_ms, undated),
            end: None,
            taken_by: session.ended().and_then(ended_by),
            details: Some(&details),
        };
        tenure.to_tenure()
    }

    /// The operator who has ended a grant at this revision, and the reason.
    pub(crate) fn operator_of(&self, how: TransitionKind, revision: Revision) -> Option<(&Name, &Name)> {
        let action = match how {
            TransitionKind::Forced => revision,
            TransitionKind::SessionEnded(Cause::Evicted { action } | Cause::ReportedDead { action }) => {
                action
            }
            _ => return None,
        };
        self.acts.at(action).map(|record| (&record.by, &record.reason))
    }
}
