//! A node that leaves takes its history along, so the members that stay should first have copied what they lack.

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_client::{MemberRow, NodeId};
use palisade_os::clock;
use palisade_types::{Diagnostic, Explain, ShardId, Time};

use super::{find, first_port};
use crate::commands::each_shard::Chosen;
use crate::commands::status::history::stop_warning;
use crate::connect::{self, shards};
use crate::output::remark;

/// The history never prevents a change of members. After this time, the change is made with a warning.
const WAIT_MAX: Duration = Duration::from_secs(600);
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// Half of the time that is `left` remains for the change itself.
fn longest_wait(left: Duration) -> Duration {
    WAIT_MAX.min(left / 2)
}

pub(super) struct HistoryWait<'a> {
    chosen: &'a Chosen<'a>,
    shard: ShardId,
    until: Time,
    within: Duration,
    warned: BTreeSet<Diagnostic>,
}

impl<'a> HistoryWait<'a> {
    pub(super) fn new(chosen: &'a Chosen<'a>, shard: ShardId, left: Duration) -> HistoryWait<'a> {
        HistoryWait {
            chosen,
            shard,
            until: clock::now() + longest_wait(left),
            within: ANSWER_WITHIN.min(left / 4),
            warned: BTreeSet::new(),
        }
    }

    /// Why `go` should not leave yet. Warns of what waiting would not help.
    pub(super) async fn reason_to_wait(&mut self, go: NodeId) -> Option<String> {
        let shard = self.shard;
        // If the cluster does not answer, the change itself reports that.
        let report = tokio::time::timeout(self.within, self.chosen.report(shard)).await.ok()?.ok()?;
        let is_up = |row: &MemberRow| row.answers || report.leader == Some(row.member.node);
        // Nothing can be copied from a dead node, and replacing it is urgent.
        let may_wait = is_up(find(&report, go)?) && clock::now() < self.until;
        let ask = |row: &MemberRow| {
            let (node, client) =
                (row.member.node, connect::client_of_node(&first_port(row, shard), self.within));
            async move { (node, async { client.ok()?.shard(shard).host_status().await.ok() }.await) }
        };
        let running = report.members.iter().filter(|row| is_up(row));
        for (node, host) in shards::each(running.map(ask)).await.ok()? {
            let copying = format!("node {node} is still copying the history");
            let check = "check `palisade status` before you remove another node";
            let warning = match host.map(|host| host.history) {
                Some(None) if node == go => Some(
                    format!("warning: no history is copied from node {go}, which has its history off").into(),
                ),
                _ if node == go => None,
                Some(None) => None,
                None => {
                    Some(format!("warning: cannot ask node {node} whether it has the history").hint(check))
                }
                Some(Some(history)) if history.stopped.is_some() || !history.is_copying => {
                    stop_warning(node, history)
                }
                Some(_) if may_wait => return Some(copying),
                Some(_) => Some(format!("warning: {copying}").hint(check)),
            };
            if let Some(warning) = warning.filter(|it| self.warned.insert(it.clone())) {
                remark(self.chosen.label(shard, warning));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_waits_for_the_history_for_ten_minutes_or_half_of_its_timeout() {
        for (left, wait) in [(u64::MAX, 600), (3_600, 600), (1_198, 599), (10, 5), (0, 0)] {
            assert_eq!(longest_wait(Duration::from_secs(left)), Duration::from_secs(wait));
        }
    }
}
