use alloc::vec;

use palisade_machine::{Applied, Restore};
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{ClusterLimits, Mutants, Name, OperatorAct, ShardId};

use super::*;

const VOTERS: [NodeId; 3] = [NodeId(4), NodeId(2), NodeId(7)];
const RESTORED_MS: u64 = 1_800_000_000_000;
const NOW: Time = Time::from_millis(60_000);

/// The state of a node that was restored at this time.
fn provisional(as_of_ms: u64) -> Machine {
    let mut state = Machine::new(ClusterLimits::default(), ShardId(0), 1, Mutants::NONE);
    let (floor, by) = (rise_in(as_of_ms), Name::new("test").unwrap());
    state
        .restore_as_new(Applied { index: LogIndex(floor), clock_ms: 0 }, Epoch(floor), by.clone(), by)
        .unwrap();
    state.make_provisional(as_of_ms);
    state
}

fn report(date_ms: u64, reasons: &[Reason]) -> HealthReport {
    let problem = |reason: &Reason| Problem::new(*reason, Severity::NotReady, Subject::Cluster, "");
    HealthReport {
        date_ms: Some(date_ms),
        problems: reasons.iter().map(problem).collect(),
        ..Default::default()
    }
}

/// Node 2, which has just heard that the others are ready, and what their clocks show.
fn first(clocks: [u64; 2]) -> FirstLeader {
    let mut first = FirstLeader::new(NodeId(2), &VOTERS, &provisional(RESTORED_MS)).unwrap();
    for (node, clock) in [4, 7].into_iter().zip(clocks) {
        first.on_report(NOW, NodeId(node), &report(clock, &[Reason::NoLeader]));
    }
    first
}

#[test]
fn only_the_lowest_node_settles_the_floors_and_only_once() {
    let mut state = provisional(RESTORED_MS);
    assert_eq!(VOTERS.map(|own| FirstLeader::new(own, &VOTERS, &state).is_some()), [false, true, false]);
    state.settle_floors(1).unwrap();
    assert!(FirstLeader::new(NodeId(2), &VOTERS, &state).is_none());
}

#[test]
fn the_floors_are_above_every_clock_and_every_provisional_state() {
    let floor = |first: &FirstLeader, wall_ms| rise_in(RESTORED_MS) + first.rise(NOW, wall_ms).unwrap();
    let later = RESTORED_MS + 3_600_001;
    for clocks in [
        [later, RESTORED_MS, RESTORED_MS],
        [RESTORED_MS, later, RESTORED_MS],
        [RESTORED_MS, RESTORED_MS, later],
    ] {
        assert_eq!(floor(&first([clocks[1], clocks[2]]), clocks[0]), rise_in(later));
    }
    let (earlier, mut behind) = (RESTORED_MS - 5_000, first([RESTORED_MS - 5_000; 2]));
    assert_eq!(floor(&behind, earlier), rise_in(RESTORED_MS) + 1);
    behind.on_admitted(NodeId(7), provisional(later).revision());
    behind.on_admitted(NodeId(4), LogIndex(u64::MAX));
    assert_eq!(floor(&behind, earlier), rise_in(later) + 1);
}

#[test]
fn the_first_leader_waits_for_a_fresh_report_of_each_member_and_for_plausible_clocks() {
    let mut ready = first([RESTORED_MS; 2]);
    assert_eq!(ready.rise(NOW + MISSED_AFTER, RESTORED_MS), Err(Delay::Awaited(NodeId(4))));
    ready.on_report(NOW, NodeId(7), &report(RESTORED_MS, &[Reason::Forming]));
    assert_eq!(ready.rise(NOW, RESTORED_MS), Err(Delay::Awaited(NodeId(7))));
    for wrong in [0, 2 * RESTORED_MS] {
        assert_eq!(first([RESTORED_MS, wrong]).rise(NOW, RESTORED_MS), Err(Delay::Clocks(NodeId(7))));
    }
}

#[test]
fn a_settled_snapshot_has_the_new_floors_in_a_format_that_older_builds_read() {
    let mut state = provisional(RESTORED_MS);
    let (index, chunks) = (state.revision(), chunks_of(&mut state));
    let id = snapshot_of(Edge { index, ..Edge::default() }, chunks.iter().map(Vec::as_slice));
    let settled = settle(state, id, 500).unwrap();
    let mut read = Restore::new(ClusterLimits::default(), ShardId(0), 2, Mutants::NONE);
    settled.chunks.iter().for_each(|chunk| read.push(chunk).unwrap());
    let (read, floor) = (read.finish().unwrap(), Epoch(index.0 + 500));
    assert_eq!((settled.floor, read.highest_epoch(), read.provisional_since()), (floor, floor, None));
    assert_eq!((settled.id.last, read.revision()), (LogIndex(floor.0), LogIndex(floor.0)));
    let acts: Vec<_> = read.list_operator_acts(Revision(0), 9, 0).0.into_iter().map(|row| row.act).collect();
    assert_eq!(acts, vec![OperatorAct::Restore { floor }]);
    assert!(settle(provisional(RESTORED_MS), id, 1 << 63).is_err());
}
