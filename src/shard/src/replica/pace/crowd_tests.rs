//! When a crowd is complete, and when a session is busy.

use palisade_types::Revision;

use super::*;

const GAP: Duration = Duration::from_millis(1);
const SOON: Duration = Duration::from_micros(100);
const LIGHT: Bounds = Bounds { light: u32::MAX, full: 256, gap: GAP };
const HEAVY: Bounds = Bounds { light: 0, ..LIGHT };

fn arrive(pace: &mut Pace, session: u64, pending: usize) {
    pace.arrived(Some(SessionId { opened: Revision(session), ..SessionId::default() }), 0, pending);
}

/// Seals blocks that have one command for each of `sessions`, among so many others that only busy sessions end a gap.
fn seal(pace: &mut Pace, blocks: u32, apart: Duration, sessions: impl IntoIterator<Item = u64> + Clone) {
    for _ in 0..blocks {
        sessions.clone().into_iter().for_each(|session| arrive(pace, session, 0));
        pace.sealed(pace.sealed_at + apart, 200, 0);
    }
}

/// After how many commands of these sessions the open block stops waiting.
fn ends_gap(pace: &mut Pace, sessions: impl IntoIterator<Item = u64>, pending: usize) -> Option<u32> {
    (1..).zip(sessions).find_map(|(commands, session)| {
        arrive(pace, session, pending);
        pace.may_seal(pace.sealed_at, commands, pending).then_some(commands)
    })
}

#[test]
fn a_crowd_is_complete_without_its_stragglers_and_counts_pending_commands_only_under_load() {
    for (crowd, enough) in [(1, 1), (2, 1), (3, 3), (7, 7), (8, 7), (15, 14), (16, 14), (200, 175)] {
        for (bounds, counted) in [(LIGHT, 0), (HEAVY, 1)] {
            let [mut arrived, mut sealed] = [(); 2].map(|()| Pace::new(bounds, Time::ZERO));
            let pending = crowd / 2;
            arrived.arrived(None, crowd - pending - 1, pending as usize);
            sealed.sealed(Time::ZERO, crowd - pending, pending as usize);
            for pace in [arrived, sealed] {
                assert_eq!((pace.enough(0), pace.enough(1)), (enough, enough - counted), "{crowd}");
            }
        }
    }
}

#[test]
fn a_crowd_shrinks_to_the_most_that_came_while_it_was_awaited_in_vain() {
    // Each block has so many commands, and is sealed after so many gaps.
    for (crowd, blocks, enough) in [
        (65, &[(5, 0)][..], 57),
        (65, &[(5, 1)], 5),
        (64, &[(5, 7)], 56),
        (64, &[(5, 8)], 5),
        (64, &[(4, 3), (6, 3), (5, 2)], 6),
        (64, &[(5, 7), (56, 1), (5, 7)], 56),
        (64, &[(6, 8), (4, 7)], 6),
        (64, &[(6, 8), (4, 8)], 4),
    ] {
        let mut pace = Pace::new(LIGHT, Time::ZERO);
        pace.sealed(Time::ZERO, crowd, 0);
        blocks.iter().for_each(|&(commands, gaps)| pace.sealed(pace.sealed_at + GAP * gaps, commands, 0));
        assert_eq!(pace.enough(0), enough, "{crowd}, then {blocks:?}");
    }
}

#[test]
fn a_session_is_busy_after_eight_blocks_and_each_further_eight_excuse_one_of_up_to_three_absent_gaps() {
    for blocks in (1..42).chain([300]) {
        for absences in 0..45 {
            let mut pace = Pace::new(LIGHT, Time::ZERO);
            seal(&mut pace, blocks, SOON, [1]);
            seal(&mut pace, absences, SOON, []);
            let gaps = absences / 10;
            let is_busy = gaps <= 3 && blocks >= 8 * (1 + gaps);
            assert_eq!(
                ends_gap(&mut pace, [1], 0).is_some(),
                is_busy,
                "in {blocks} blocks, then not in {absences}"
            );
        }
    }
}

#[test]
fn sessions_that_have_gone_quiet_do_not_keep_another_from_becoming_busy() {
    for (sessions, blocks) in [1, 32, 100].into_iter().flat_map(|it| [1, 8, 100].map(|blocks| (it, blocks))) {
        let mut pace = Pace::new(LIGHT, Time::ZERO);
        seal(&mut pace, blocks, SOON, 1..=sessions);
        seal(&mut pace, 4, GAP, []);
        seal(&mut pace, 8, SOON, [0]);
        assert_eq!(ends_gap(&mut pace, [0], 0), Some(1), "after {sessions} sessions in {blocks} blocks");
    }
}

#[test]
fn a_block_waits_for_the_crowd_of_at_most_32_busy_sessions_and_only_under_light_load() {
    for (sessions, enough) in [(1, 1), (2, 1), (3, 3), (8, 7), (30, 27), (32, 28), (100, 28)] {
        for (bounds, expected) in [(LIGHT, Some(enough)), (HEAVY, None)] {
            let mut pace = Pace::new(bounds, Time::ZERO);
            seal(&mut pace, 8, SOON, 0..sessions);
            assert_eq!(ends_gap(&mut pace, 0..sessions, 0), expected, "{sessions} sessions");
        }
    }
}

#[test]
fn the_crowd_of_a_session_includes_its_own_unanswered_commands_and_no_others() {
    for (pending, enough) in [(0, 3), (1, 3), (2, 4), (3, 5), (50, 5)] {
        let mut pace = Pace::new(LIGHT, Time::ZERO);
        seal(&mut pace, 8, SOON, [1; 3]);
        assert_eq!(ends_gap(&mut pace, [1; 2], pending), None);
        assert_eq!(ends_gap(&mut pace, [1; 9], 0), Some(enough - 2), "{pending} pending");
    }
}

#[test]
fn a_session_that_keeps_sending_less_than_its_crowd_is_not_busy() {
    let mut pace = Pace::new(LIGHT, Time::ZERO);
    seal(&mut pace, 8, SOON, [1; 5]);
    seal(&mut pace, 30, SOON, [1]);
    assert_eq!(ends_gap(&mut pace, [1; 5], 0), None);
}

#[test]
fn a_new_leadership_forgets_the_callers_but_not_the_speed_of_the_disk() {
    let mut pace = Pace::new(LIGHT, Time::ZERO);
    seal(&mut pace, 8, SOON, [1]);
    pace.durable(pace.sealed_at + GAP * 100);
    pace.restart();
    seal(&mut pace, 1, SOON, [1]);
    assert_eq!((ends_gap(&mut pace, [1], 0), pace.next()), (None, pace.sealed_at + GAP * 2));
}
