//! Tells a cluster from the clusters that came before and after it by restores, and decides which one may serve
//! (`docs/internals/cluster.md`, "A cluster and its successor").
//!
//! Two clusters are *kin* if they descend from the same `palisade format`. A restore passes on half of the format ID, so
//! every node and every backup knows its kin without any further record. The later of two has the higher
//! [birth](Machine::birth). Revisions say nothing, because an old cluster leaps too when it returns.

use core::time::Duration;

use palisade_machine::Machine;
use palisade_types::{Block, ClusterId, LogIndex, Revision};
use palisade_wire::PeerExtras;

use crate::config::ShardConfig;

/// A cluster counts as serving for so long after it had a leader, so that an election does not hide it.
pub const SERVING_FOR: Duration = Duration::from_secs(10);
/// A restored cluster begins only after no serving kin has dialed it for so long. A node that can reach an address
/// dials it at least once in that time.
pub const QUIET: Duration = Duration::from_secs(3);

/// The bits of a format ID that a restore passes on.
const INHERITED: u128 = u64::MAX as u128;

/// The format ID of a cluster that is restored from `old`. `own` is the hash of everything that defines the new cluster.
pub(crate) fn heir_of(old: ClusterId, own: ClusterId) -> ClusterId {
    ClusterId(own.0 & !INHERITED | old.0 & INHERITED)
}

/// Whether these are two different format IDs with the same origin.
pub(crate) fn are_kin(one: ClusterId, other: ClusterId) -> bool {
    one != other && (one.0 ^ other.0) & INHERITED == 0
}

/// The birth of the cluster, for a node that starts from this state and has not applied this log yet.
pub fn stored_birth(config: &ShardConfig, state: Option<&Machine>, blocks: &[Block]) -> Option<Revision> {
    let empty = Machine::new(config.limits, config.shard, 0, config.mutants);
    let state = state.unwrap_or(&empty);
    let log = blocks.iter().flat_map(|block| (block.first().0..).map(LogIndex).zip(block.commands()));
    state.birth_after(log.filter(|(index, _)| *index > state.index()))
}

/// Whether kin that has answered at `address`, the address of a current member, has replaced the cluster with this
/// birth.
///
/// A node that only gets the connection, through stale DNS or a wrong route, has another address of its own. A node
/// that knows no birth is new, and cannot tell which cluster is the later one.
pub fn is_successor(kin: &PeerExtras, address: &str, birth: Option<Revision>) -> bool {
    kin.address.eq_ignore_ascii_case(address) && birth.is_some() && kin.serving > birth
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_descendants_of_one_format_are_kin_and_no_other_cluster_is() {
        let id = |seed: u8| ClusterId(palisade_types::hash::hash128(&[seed]));
        let (first, stranger) = (id(0), id(1));
        let child = heir_of(first, id(2));
        let family = [first, child, heir_of(first, id(3)), heir_of(child, id(4))];
        for (one, other) in family.iter().flat_map(|one| family.iter().map(move |other| (*one, *other))) {
            assert_eq!(are_kin(one, other), one != other);
            assert!(!are_kin(one, stranger) && !are_kin(one, heir_of(stranger, id(2))));
        }
    }

    #[test]
    fn only_later_kin_that_serves_and_owns_the_address_is_a_successor() {
        let is = |address: &str, serving: Option<u64>, birth: u64| {
            let mut kin = PeerExtras::default();
            (kin.address, kin.serving) = (address.into(), serving.map(Revision));
            is_successor(&kin, "one.prod:7400", (birth > 0).then_some(Revision(birth)))
        };
        assert!(is("one.prod:7400", Some(90), 80) && is("ONE.prod:7400", Some(90), 80));
        assert!(!is("one.drill:7400", Some(90), 80) && !is("one.prod:7401", Some(90), 80));
        assert!(!is("one.prod:7400", None, 80), "a stray node of an abandoned restore");
        assert!(!is("one.prod:7400", Some(70), 80), "the predecessor");
        assert!(!is("one.prod:7400", Some(90), 0), "this node has just joined");
    }
}
