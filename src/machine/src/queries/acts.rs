//! Reads of operator actions and their results.

use alloc::vec::Vec;
use core::ops::Bound;

use palisade_types::actions::{Action, ActionRow};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::{CompactSort, Key, OperatorAct, OperatorRow, Revision, SessionId, Ticket};

use crate::machine::Machine;
use crate::queries::page::page;
use crate::records::changes::Change;
use crate::records::service::{Mark, ServiceAct};

impl Machine {
    /// Whether an action would end a session or free or forget a key, if it were applied to this state.
    pub fn frees(&self, act: &OperatorAct) -> bool {
        let find = |key: &Key| self.locks.find_slot(key.as_bytes());
        match act {
            OperatorAct::ReportDead { session } => self.ends_of(*session).is_some(),
            OperatorAct::Evict { session } => self.find_session(*session).is_some(),
            OperatorAct::ForceRelease { key, epoch } => {
                find(key).is_some_and(|slot| self.holder_at(slot, *epoch).is_some())
                    || self.is_reserved_at(key, *epoch)
            }
            OperatorAct::Transfer { .. }
            | OperatorAct::Restore { .. }
            | OperatorAct::AddMember { .. }
            | OperatorAct::ChangeVoters { .. } => false,
            OperatorAct::Retire { key, epoch } if self.is_of_leftovers(key, *epoch) => {
                self.leftover_places(key).is_ok()
            }
            OperatorAct::Retire { key, epoch } => match find(key) {
                Some(slot) => self.locks.records[slot].epoch == *epoch && !self.is_in_use(slot),
                None => {
                    let is_known = self.locks.find(key.as_bytes()).is_some()
                        || (self.has_leftovers(key) && self.leftover_places(key).is_ok());
                    is_known && self.locks.last_epoch(key) == *epoch
                }
            },
        }
    }

    /// Whether an action is on record.
    pub fn has_act(&self, act: &OperatorAct) -> bool {
        self.repeats(act).is_some()
    }

    /// The action on record at this revision.
    pub fn act_at(&self, revision: Revision) -> Option<&OperatorAct> {
        self.acts.at(revision).map(|record| &record.act)
    }

    /// How many keys the end of a session would free, or a report of its death.
    pub fn keys_to_free(&self, session: SessionId) -> u32 {
        let record = self.ends_of(session).map(|slot| &self.sessions.records[slot]);
        record.map_or(0, |session| session.open.held + session.values())
    }

    /// A page of the actions on record from behind a revision, oldest first, of at most
    /// [`PAGE_ROWS_MAX`] rows; and whether more follow.
    pub fn list_operator_acts(&self, after: Revision, rows: u32, clock_ms: u64) -> (Vec<OperatorRow>, bool) {
        let all = &self.acts.0;
        let from = all.partition_point(|record| record.revision <= after);
        let rows = rows.min(PAGE_ROWS_MAX) as usize;
        let page = all.iter().skip(from).take(rows).map(|record| OperatorRow {
            revision: record.revision,
            act: record.act.clone(),
            by: record.by.clone(),
            reason: record.reason.clone(),
            ago_ms: self.calendar.ago(clock_ms, record.clock_ms),
        });
        (page.collect(), all.len() - from > rows)
    }

    /// As [`Machine::list_operator_acts`], with pauses and drains among the rows.
    pub(crate) fn list_actions(&self, after: Revision, rows: u32, now: u64) -> (Vec<ActionRow>, bool) {
        let row = |(_, act): (_, &ServiceAct)| {
            let ServiceAct { target: (key, place), in_service, order } = act.clone();
            let Mark { revision, clock_ms, by, reason } = order;
            let action = Action::Service { key, place, in_service };
            ActionRow { revision, action, by, reason, ago_ms: self.calendar.ago(now, clock_ms) }
        };
        let (acts, more) = self.list_operator_acts(after, rows, now);
        merged(
            page(self.service.acts.range((Bound::Excluded(after), Bound::Unbounded)), rows, row),
            (acts.into_iter().map(ActionRow::from).collect(), more),
            rows,
        )
    }

    /// As [`Machine::list_operator_acts`], with pauses, drains and changes of the access policy and the limits among the
    /// rows.
    pub fn list_all_actions(&self, after: Revision, rows: u32, now: u64) -> (Vec<ActionRow>, bool) {
        let row = |(&revision, change): (_, &Change)| {
            let Change { setting, clock_ms, by, detail: reason } = change.clone();
            let ago_ms = self.calendar.ago(now, clock_ms);
            ActionRow { revision, action: Action::Configured(setting), by, reason, ago_ms }
        };
        let changes = page(self.changes.range((Bound::Excluded(after), Bound::Unbounded)), rows, row);
        merged(changes, self.list_actions(after, rows, now), rows)
    }

    /// The claims of a live session that were released by force and not yet by their owner, oldest first: the last
    /// as many as a session can hold. Below [`ClusterVersion::LIMITS`](palisade_types::ClusterVersion::LIMITS) it gives those whose outcome is kept, released or not.
    pub fn lost(&self, session: SessionId) -> impl Iterator<Item = Ticket> {
        let kept = self.lost.get(&session.opened).filter(|_| session.shard == self.shard);
        let slot = if self.keeps_lost() { None } else { self.find_session(session) };
        let recent = slot.into_iter().flat_map(|slot| self.sessions.records[slot].tickets.forced());
        kept.into_iter().flatten().copied().chain(recent)
    }
}

/// One page from the pages of two records, and whether more rows follow.
fn merged(
    (mut all, more): (Vec<ActionRow>, bool),
    (others, more_others): (Vec<ActionRow>, bool),
    rows: u32,
) -> (Vec<ActionRow>, bool) {
    all.extend(others);
    all.compact_sort_by_key(|row| row.revision);
    let (rows, is_cut) = page(all.into_iter(), rows, |row| row);
    (rows, is_cut || more || more_others)
}
