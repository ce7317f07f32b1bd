//! Copies what the shard counts into the metrics.

use std::sync::Arc;

use palisade_types::Time;

use super::{Group, State};
use crate::metrics::Metrics;
use crate::process::affinity;
use crate::repair::report_damage;

impl Group {
    /// Also logs what is logged seldom, and with a count.
    pub(crate) fn publish(&mut self, now: Time, metrics: &Arc<Metrics>) {
        if let Some(what) = self.damage.clone() {
            // The report is synced, and a core must not wait for a disk.
            let (dir, metrics) = (self.dir.clone(), Arc::clone(metrics));
            let report = move || {
                affinity::unpin();
                report_damage(&dir, &metrics, &what);
            };
            if std::thread::Builder::new().name("damage".into()).spawn(report).is_ok() {
                self.damage = None;
            }
        }
        self.endings.sum_up(now, self.identity.node);
        self.warnings.turned_away(now, self.identity.node, metrics.told_to_come_again.get());
        self.stages.publish(now, metrics);
        metrics.history_stopped.set(self.history.stop().is_some().into());
        let State::Running(shard) = &self.state else { return };
        shard.date_ms(now).into_iter().for_each(|ms| self.history.set_date(ms));
        metrics.copy_from(shard, now);
        metrics.timings.copy_from(shard.timings());
        for (metric, count) in metrics.unfit_hand_overs.iter().zip(shard.counters().unfit_hand_overs) {
            metric.set(count);
        }
        self.warnings.log_is_full(now, self.identity.node, shard.is_log_full());
    }
}
