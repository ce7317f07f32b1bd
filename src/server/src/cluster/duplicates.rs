//! Second processes that keep connecting with the identity of a member, such as clones of a virtual machine.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{Explain, NodeId, Time};

/// After a quick reboot, a member meets its own former connection for a moment. A duplicate persists for longer than this,
/// and never pauses for as long.
const PERSISTENCE: Duration = Duration::from_secs(10);

/// For each member: the first and the last of the recent attempts, and where the last one came from.
#[derive(Default)]
pub(super) struct Duplicates(BTreeMap<NodeId, (Time, Time, IpAddr)>);

impl Duplicates {
    pub(super) fn on_refused(&mut self, now: Time, node: NodeId, from: IpAddr) {
        let first = self.0.get(&node).filter(|(_, last, _)| now < *last + PERSISTENCE).map_or(now, |it| it.0);
        self.0.insert(node, (first, now, from.to_canonical()));
    }

    pub(super) fn problems(&self, now: Time) -> impl Iterator<Item = Problem> {
        let persists = move |first: Time, last: Time| first + PERSISTENCE <= last && now < last + PERSISTENCE;
        self.0.iter().filter(move |(_, it)| persists(it.0, it.1)).map(|(&node, (.., from))| {
            let cause = format!("a second process at {from} keeps connecting as node {node}, and is refused");
            let hint = "stop that process, which runs on a copy of the node's data directory";
            Problem::new(Reason::Duplicate, Severity::Warning, Subject::Node(node), cause.hint(hint))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_process_is_a_problem_only_while_it_persists() {
        let (mut all, at) = (Duplicates::default(), |second: u64| Time::from_millis(second * 1_000));
        let shown = [0, 9, 10, 30].map(|second| {
            all.on_refused(at(second), NodeId(2), [192, 0, 2, 1].into());
            [second + 9, second + 10].map(|second| all.problems(at(second)).count())
        });
        assert_eq!(shown, [[0, 0], [0, 0], [1, 0], [0, 0]]);
    }
}
