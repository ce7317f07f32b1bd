//! An exhaustive search of clusters of three nodes. `tests/SEARCH.md` says what it checks and what it leaves out.

mod explore;
mod host;
mod steps;

use palisade_types::{Mutant, Mutants};

use self::explore::{Bounds, Coverage, explore};
use self::host::Change;

const NOTHING: Bounds = Bounds {
    blocks: 0,
    crashes: 0,
    lost_tails: 0,
    lost_logs: 0,
    elections: 0,
    narrowings: 0,
    change: None,
    leader_leaves: false,
};
const LOST_TAIL: Bounds = Bounds { blocks: 1, lost_tails: 1, ..NOTHING };
const LOST_LOG: Bounds = Bounds { blocks: 1, lost_logs: 1, ..NOTHING };
const LEADER_LEAVES: Bounds = Bounds { leader_leaves: true, ..LOST_TAIL };

fn is_safe(bounds: Bounds) -> Coverage {
    let coverage =
        explore(bounds, Mutants::NONE).unwrap_or_else(|story| panic!("within {bounds:?}:\n{story}"));
    std::println!("{} states within {bounds:?}", coverage.states);
    coverage
}

#[test]
fn no_order_of_events_loses_a_commit() {
    is_safe(Bounds { crashes: 1, ..LOST_TAIL });
    is_safe(Bounds { crashes: 1, ..LOST_LOG });
    is_safe(Bounds { blocks: 2, narrowings: 1, ..LOST_TAIL });
    is_safe(Bounds { blocks: 0, change: Some(Change::Promote(3)), ..LOST_TAIL });
    is_safe(Bounds { blocks: 0, elections: 1, ..LOST_TAIL });
    is_safe(Bounds { crashes: 1, ..LEADER_LEAVES });
}

#[test]
fn an_election_overwrites_a_proposed_block_only_if_the_block_is_not_committed() {
    let coverage = is_safe(Bounds { blocks: 1, elections: 1, ..NOTHING });
    assert!(coverage.has_overwritten, "these bounds must lead to a conflict between two logs");
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn no_order_of_events_loses_a_commit_within_wider_bounds() {
    is_safe(Bounds { blocks: 0, change: Some(Change::Remove(1)), ..LOST_TAIL });
    is_safe(Bounds { blocks: 0, elections: 1, ..LEADER_LEAVES });
}

#[test]
fn the_search_finds_the_bugs_of_repair() {
    for (mutant, bounds) in [
        (Mutant::OldAnswerClearsTail, Bounds { crashes: 1, ..LOST_TAIL }),
        (Mutant::RemovedLeaderCommits, LEADER_LEAVES),
        (Mutant::NewRecordDropsWitness, LEADER_LEAVES),
        (Mutant::OneWitnessClearsTail, LOST_TAIL),
        (Mutant::StandWithLostTail, LOST_TAIL),
        (Mutant::VoteInRepair, LOST_LOG),
        (Mutant::RepairEndsAtContact, LOST_LOG),
    ] {
        let story = explore(bounds, Mutants::only(mutant)).expect_err("a broken rule");
        assert!(story.ends_with("no quorum defends a committed block"), "{mutant:?}: {story}");
    }
}
