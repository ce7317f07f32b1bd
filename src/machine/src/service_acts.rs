//! The record of pauses, drains and their ends.
//!
//! It is apart from the other acts, so that a script that drains places all day does not push out the record that
//! explains a forced release.

use alloc::vec::Vec;
use core::ops::Bound;

use palisade_types::actions::{Action, ActionRow};
use palisade_types::limits::OPERATOR_ACTS_KEPT;
use palisade_types::{ClusterVersion, LogIndex};

use crate::machine::Machine;
use crate::page::page;
use crate::service::{Mark, Target};

/// An order that changed whether something is in service.
#[derive(Clone)]
pub(crate) struct ServiceAct {
    pub(crate) target: Target,
    pub(crate) in_service: bool,
    pub(crate) order: Mark,
}

impl Machine {
    pub(crate) fn record_service_act(&mut self, act: ServiceAct) {
        // Members of older builds keep no such record, and replicas compare their states.
        if self.version < ClusterVersion::DETAILS {
            return;
        }
        let acts = &mut self.service.acts;
        acts.insert(act.order.revision, act);
        if let Some(&oldest) = acts.keys().next().filter(|_| acts.len() > OPERATOR_ACTS_KEPT) {
            acts.remove(&oldest);
        }
    }

    /// As [`Machine::list_operator_acts`], with pauses and drains among the rows.
    pub fn list_actions(&self, after: LogIndex, rows: u32, now: u64) -> (Vec<ActionRow>, bool) {
        let row = |(_, act): (_, &ServiceAct)| {
            let ServiceAct { target: (key, place), in_service, order } = act.clone();
            let Mark { revision, clock_ms, by, reason } = order;
            let action = Action::Service { key, place, in_service };
            ActionRow { revision, action, by, reason, ago_ms: self.calendar.ago(now, clock_ms) }
        };
        let (mut all, more_orders) =
            page(self.service.acts.range((Bound::Excluded(after), Bound::Unbounded)), rows, row);
        let (acts, more_acts) = self.list_operator_acts(after, rows, now);
        all.extend(acts.into_iter().map(ActionRow::from));
        all.sort_by_key(|row| row.revision);
        let (rows, more) = page(all.into_iter(), rows, |row| row);
        (rows, more || more_orders || more_acts)
    }
}
