//! Turns the advice on restarts into readiness, for a scheduler that evicts a ready node only while all others are ready.
//!
//! Such a scheduler, like Kubernetes with `maxUnavailable: 1`, can evict an unready node only if no other is unready. It
//! also sends clients only to ready nodes, so as few nodes as possible give up their readiness.

use palisade_types::NodeId;
use palisade_types::overview::Overview;
use palisade_types::problem::Severity;
use palisade_types::restart::RestartAdvice;

/// Why this node should be unready in order to prevent an unsafe eviction. `shards` are its overviews from the leaders.
///
/// If some voter is safe to restart, one such voter becomes unready, and is then the only node that can be evicted.
/// Otherwise all voters but the leader become unready, unless the leader cannot take their clients.
pub(super) fn blocks_evictions(own: NodeId, shards: &[&Overview]) -> Option<String> {
    let members = || shards.iter().flat_map(|shard| &shard.members);
    let mut voters: Vec<NodeId> = members().filter(|it| it.votes).map(|it| it.node).collect();
    voters.sort_unstable();
    voters.dedup();
    let objection = |node| match RestartAdvice::for_process(node, shards.iter().copied().map(Some)) {
        RestartAdvice::Unsafe(why) => Some(format!("node {node} must not be restarted: {why}")),
        _ => None,
    };
    // With fewer voters, no eviction would ever be allowed.
    let why = voters.iter().copied().find_map(objection).filter(|_| voters.len() >= 3)?;
    let is_unready =
        |node| shards.iter().flat_map(|it| it.problems_of(node)).any(|it| it.severity == Severity::NotReady);
    let lags = |node| members().any(|it| it.node == node && it.trouble.is_some());
    let leader = shards.first()?.node;
    let spare = voters.iter().copied().filter(|node| objection(*node).is_none());
    let is_chosen = match spare.max_by_key(|&node| (is_unready(node), lags(node), node != leader, node)) {
        Some(node) => node == own,
        None => own != leader && !is_unready(leader),
    };
    is_chosen.then_some(why)
}

#[cfg(test)]
mod tests {
    use palisade_types::Name;
    use palisade_types::health::Reason;
    use palisade_types::overview::MemberState;
    use palisade_types::problem::{Problem, Subject};

    use super::*;

    /// Node 1 leads. Each letter is a member: `v` a voter, `l` a learner, `o` a voter that sends no reports, `x` a silent
    /// voter, and `c` a voter whose certificate has expired. In a cut, the first node misses the second.
    fn cluster(letters: &str, cut: Option<(u32, u32)>) -> Overview {
        let (name, nodes) = (Name::new("n").unwrap(), || (1..).map(NodeId).zip(letters.chars()));
        let members = nodes()
            .map(|(node, it)| MemberState::new(node, name.clone(), it != 'l', (it == 'x').then(String::new)));
        let mut overview = Overview::new(name.clone(), NodeId(1), Some(NodeId(1)), members.collect());
        for (node, letter) in nodes().filter(|(_, letter)| !"xo".contains(*letter)) {
            let mut expired = Problem::new(Reason::Certificate, Severity::NotReady, Subject::Node(node), "");
            expired.seen_by = Some(node);
            let reaches = nodes().map(|it| it.0).filter(|to| cut != Some((node.0, to.0)));
            overview.add_report(node, reaches.collect(), (letter == 'c').then_some(expired).as_slice());
        }
        overview
    }

    fn unready(shards: &[&Overview]) -> Vec<u32> {
        let nodes = shards[0].members.iter().map(|it| it.node);
        nodes.filter(|node| blocks_evictions(*node, shards).is_some()).map(|node| node.0).collect()
    }

    #[test]
    fn the_fewest_nodes_become_unready_that_leave_no_unsafe_eviction() {
        for (members, cut, expected) in [
            ("vvv", None, &[][..]),
            ("ooo", None, &[]),
            ("vv", None, &[]),
            ("vvvvx", None, &[]),
            ("vvv", Some((2, 3)), &[3]),
            ("vvv", Some((3, 1)), &[3]),
            ("vxvl", None, &[2]),
            ("vvc", None, &[2, 3]),
            ("cvv", None, &[]),
        ] {
            assert_eq!(unready(&[&cluster(members, cut)]), expected, "{members} {cut:?}");
        }
    }

    #[test]
    fn a_restart_is_unsafe_if_any_shard_says_so() {
        assert_eq!(unready(&[&cluster("vvv", None), &cluster("vxv", None)]), [2]);
        assert_eq!(unready(&[&cluster("vvx", None), &cluster("vxv", None)]), [2, 3]);
    }
}
