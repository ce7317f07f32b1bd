//! Turns the advice on restarts into readiness, for a scheduler that evicts a ready node only while all others are ready.
//!
//! Such a scheduler, like Kubernetes with `maxUnavailable: 1`, can evict an unready node only if no other is unready. It
//! also sends clients only to ready nodes, so as few nodes as possible give up their readiness.

use palisade_types::NodeId;
use palisade_types::overview::Overview;
use palisade_types::problem::Severity;
use palisade_types::restart::RestartAdvice;

/// Why this node should be unready in order to prevent an unsafe eviction. `shards` has the leader's overview of
/// each of its shards, if this node hears that leader.
pub(super) fn blocks_evictions(own: NodeId, shards: &[Option<&Overview>]) -> Option<String> {
    let heard: Vec<&Overview> = shards.iter().copied().flatten().collect();
    // With fewer voters, no eviction would ever be allowed.
    let first = heard.first().filter(|it| it.voters().1 >= 3)?;
    if heard.len() == shards.len() {
        return by_advice(own, &heard);
    }
    // This node cannot know whom the others choose. One leader stays ready, even if a shard has no leader anywhere.
    let reached = |by: fn(NodeId, NodeId) -> bool| -> Vec<NodeId> {
        let members = first.members.iter().filter(|it| by(it.node, own));
        members.flat_map(|it| it.reaches.iter().flatten().copied()).collect()
    };
    let by_itself = reached(|node, own| node == own);
    let has_cut_link =
        reached(|node, own| node != own).iter().any(|it| *it != own && !by_itself.contains(it));
    let stays = first.node == own && (shards[0].is_some() || !has_cut_link);
    (!stays).then(|| "it does not hear the leader of every shard".to_owned())
}

/// If some voter is safe to restart, one such voter becomes unready, and is then the only node that can be evicted.
/// Otherwise all voters but the leader become unready, unless the leader cannot take their clients.
fn by_advice(own: NodeId, shards: &[&Overview]) -> Option<String> {
    let members = || shards.iter().flat_map(|shard| &shard.members);
    let mut voters: Vec<NodeId> = members().filter(|it| it.votes).map(|it| it.node).collect();
    voters.sort_unstable();
    voters.dedup();
    let objection = |node| match RestartAdvice::for_process(node, shards.iter().copied().map(Some)) {
        RestartAdvice::Unsafe(why) => Some(format!("node {node} must not be restarted: {why}")),
        _ => None,
    };
    let why = voters.iter().copied().find_map(objection)?;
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
        let members = nodes().map(|(node, it)| {
            MemberState::new(node, name.clone(), it != 'l', (it == 'x').then(Default::default))
        });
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
        let shards: Vec<_> = shards.iter().copied().map(Some).collect();
        nodes.filter(|node| blocks_evictions(*node, &shards).is_some()).map(|node| node.0).collect()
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
    fn a_node_that_misses_the_leader_of_a_shard_is_unready_unless_it_may_be_the_last_that_is_ready() {
        for (own, cut, is_first_missing, is_unready) in [
            (2, None, false, true),
            (2, None, true, true),
            (1, None, true, false),
            (1, Some((1, 3)), false, false),
            (1, Some((1, 3)), true, true),
        ] {
            let heard = cluster("vvv", cut);
            let shards = if is_first_missing { [None, Some(&heard)] } else { [Some(&heard), None] };
            assert_eq!(blocks_evictions(NodeId(own), &shards).is_some(), is_unready, "{own} {cut:?}");
        }
        assert_eq!(blocks_evictions(NodeId(2), &[None, None]), None);
    }

    #[test]
    fn a_restart_is_unsafe_if_any_shard_says_so() {
        assert_eq!(unready(&[&cluster("vvv", None), &cluster("vxv", None)]), [2]);
        assert_eq!(unready(&[&cluster("vvx", None), &cluster("vxv", None)]), [2, 3]);
    }
}
