//! The list of problems, from which every report on health is made.
//!
//! A node finds the problems of itself, of its links and of its cluster, and the driver adds those of the host. Members
//! exchange their lists (`replica/reports.rs`), and the overview is the union.

mod cluster;
mod dates;
mod limits;
mod node;
mod overview;
mod recurring;

use alloc::vec::Vec;

use palisade_types::Time;
use palisade_types::health::Health;
use palisade_types::problem::Problem;
use palisade_types::time::millis;

use crate::shard::Shard;

const MAKE_ROOM: &str =
    "free disk space on that node, enlarge the disk, or delete keys with `palisade delete`";

impl Shard {
    /// The problems that the shard itself sees now.
    pub fn health(&self) -> Health {
        self.health_with(self.replica.seen, Vec::new())
    }

    /// All problems that this node sees now, beginning with those that only the driver knows.
    pub fn health_with(&self, now: Time, mut problems: Vec<Problem>) -> Health {
        let replica = &self.replica;
        for problem in replica.node_problems().into_iter().chain(replica.link_problems()) {
            // The driver's text has the cause, such as why a link is down.
            if problems.iter().all(|it| it.key() != problem.key()) {
                problems.push(problem);
            }
        }
        problems.extend(replica.cluster_problems());
        problems.extend(self.limit_problems());
        problems.extend(replica.recurring_problems());
        problems.extend(self.date_problems());
        let since_report = millis(now.since(Time::from_millis(self.replica.reports.own.sent.ms)));
        for problem in &mut problems {
            let earlier = self.replica.reports.own.problems.iter().find(|it| it.key() == problem.key());
            problem.for_ms = earlier.map_or(0, |it| it.for_ms + since_report);
            problem.seen_by = Some(replica.config.node);
        }
        Health::of(problems)
    }

    /// Whether a write has lately been slow, or is now. The health status may show something else first.
    pub fn is_disk_slow(&self) -> bool {
        self.replica.is_disk_slow()
    }
}
