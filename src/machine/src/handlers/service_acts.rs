//! The record of pauses, drains and their ends.
//!
//! It is apart from the other acts, so that a script that drains places all day does not push out the record that
//! explains a forced release.

use palisade_types::ClusterVersion;
use palisade_types::limits::OPERATOR_ACTS_KEPT;

use crate::machine::Machine;
use crate::records::service::ServiceAct;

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
}
