//! Leaps: how far they go, what they leave alone, and the leads of clusters that are ahead of the date.

use core::time::Duration;

use palisade_types::Epoch;

use super::*;

/// In 2027. It is a whole number of seconds.
const TODAY: u64 = 1_800_000_000_000;
const YEAR: u64 = 365 * 24 * 3_600_000;

fn number(date_ms: u64) -> u64 {
    (date_ms / 1_000) << 20
}

fn world_at(version: ClusterVersion) -> World {
    let mut w = World::new();
    w.apply(&Command::RaiseVersion { version });
    w
}

fn apply(machine: &mut Machine, command: &Command) {
    let mut bytes = Vec::new();
    command.encode(&mut bytes);
    machine.apply(Applied { index: machine.index().next(), clock_ms: 0 }, &bytes, &mut Vec::new()).unwrap();
}

/// A cluster of the last version without leaps, with this revision and epoch, that is upgraded on this date.
fn upgraded(revision: u64, epoch: u64, date_ms: u64) -> Machine {
    let mut machine = world_at(ClusterVersion::SCHEDULES).machine;
    (machine.applied, machine.locks.epoch_floor) = (Revision(revision), Epoch(epoch));
    apply(&mut machine, &Command::RaiseVersion { version: ClusterVersion::LEAPS });
    apply(&mut machine, &Command::Leap { date_ms });
    machine
}

#[test]
fn a_leap_raises_revisions_sessions_and_the_epochs_of_all_later_grants_but_not_the_index() {
    let mut w = world_at(ClusterVersion::LEAPS);
    let (holder, waiter) = (w.open(1), w.open(2));
    let held = w.take(holder, 1, "held");
    w.queue(waiter, 1, "held");
    w.take(holder, 2, "free");
    w.release(holder, 2);
    w.apply(&Command::Leap { date_ms: TODAY });
    assert_eq!((w.machine.revision().0, w.machine.index().0), (number(TODAY), w.index));
    assert_eq!(w.machine.claim(holder, Ticket(1)), Some(crate::ClaimView::Held(held)));
    assert_eq!(w.open(3).opened.0, number(TODAY) + 1);
    w.release(holder, 1);
    w.take(holder, 3, "free");
    w.take(holder, 4, "new");
    for key in ["held", "free", "new"] {
        assert!((1..=4).contains(&(w.describe(key).epoch.0 - number(TODAY))), "{key}");
    }
}

#[test]
fn a_leap_never_goes_back_and_ignores_impossible_dates_and_older_versions() {
    let mut w = world_at(ClusterVersion::SCHEDULES);
    w.apply(&Command::Leap { date_ms: TODAY });
    assert_eq!(w.machine.revision(), Revision(2));
    w.apply(&Command::RaiseVersion { version: ClusterVersion::LEAPS });
    w.apply(&Command::Leap { date_ms: TODAY });
    let session = w.open(1);
    for (ticket, date_ms) in (1..).zip([TODAY - YEAR, 0, TODAY + 180 * YEAR, u64::MAX]) {
        let before = w.machine.revision();
        w.apply(&Command::Leap { date_ms });
        assert_eq!(w.machine.revision(), before.next(), "{date_ms}");
        assert_eq!(w.take(session, ticket, "k").epoch().0, number(TODAY) + ticket);
        w.release(session, ticket);
    }
}

#[test]
fn the_last_holders_of_a_key_are_kept_whatever_leaps_lie_between_them() {
    let mut w = world_at(ClusterVersion::LEAPS);
    let (session, mut epochs) = (w.open(1), Vec::new());
    for ticket in 1..30 {
        w.apply(&Command::Leap { date_ms: TODAY + ticket * 7 });
        epochs.extend([w.take(session, ticket, "k").epoch(); 2]);
        w.release(session, ticket);
        let mut kept: Vec<Epoch> = w.describe("k").transitions.iter().map(|it| it.epoch).collect();
        kept.sort_unstable();
        assert_eq!(kept, epochs[epochs.len().saturating_sub(8)..]);
    }
}

#[test]
fn the_entries_before_a_leaderships_leap_show_no_revision_of_their_own() {
    let mut w = world_at(ClusterVersion::LEAPS);
    let before = w.machine.revision();
    for _ in 0..2 {
        w.lead();
        let chunks = snapshot::chunks(&mut w.machine);
        let copy = snapshot::restore(ClusterLimits::default(), &chunks, 1, Mutants::NONE).unwrap();
        assert_eq!((w.machine.revision(), copy.revision()), (before, before));
    }
    w.apply(&Command::Leap { date_ms: TODAY });
    assert_eq!(w.machine.revision().0, number(TODAY));
}

#[test]
fn a_cluster_is_born_at_its_first_leap_or_where_the_upgrade_finds_it() {
    let mut w = world_at(ClusterVersion::LEAPS);
    assert_eq!(w.machine.birth(), None);
    for date_ms in [TODAY, TODAY + YEAR] {
        w.apply(&Command::Leap { date_ms });
        assert_eq!(w.machine.birth(), Some(Revision(number(TODAY))));
    }
    assert_eq!(upgraded(70, 5, TODAY).birth(), Some(Revision(71)));
}

#[test]
fn a_cluster_that_is_ahead_at_its_upgrade_rises_with_the_date_however_often_the_upgrade_is_rolled_back() {
    let (era, restored) = (1 << 52, number(TODAY - YEAR));
    let ahead = number(TODAY + YEAR);
    for (revision, epoch) in
        [(70, 5), (restored, restored), (era + restored, 1 << 62), (ahead, ahead), (70, ahead)]
    {
        let mut used = (revision, epoch);
        for date_ms in (0..5).map(|hours| TODAY + hours * 3_600_000) {
            let mut machine = upgraded(revision, epoch, date_ms);
            for date_ms in [date_ms, date_ms + 60_000] {
                apply(&mut machine, &Command::Leap { date_ms });
                let first = (machine.revision().0, machine.next_epoch(Epoch(0)).0);
                assert!(first.0 > used.0 && first.1 > used.1, "{first:?} after {used:?}");
                assert!(first.0 < 1 << 53 && machine.ahead_of(date_ms).is_none());
                used = (first.0 + number(59_000), first.1 + number(59_000));
            }
        }
    }
    assert_eq!(upgraded(restored, restored, TODAY).revision().0, number(TODAY), "it is not ahead");
}

#[test]
fn a_leap_that_followed_wrong_clocks_is_noticed_until_the_date_has_caught_up() {
    let mut w = world_at(ClusterVersion::LEAPS);
    for date_ms in [TODAY, TODAY + 3_600_000, TODAY] {
        w.apply(&Command::Leap { date_ms });
    }
    assert_eq!(w.machine.ahead_of(TODAY), Some(Duration::from_secs(3_600)));
    assert_eq!(w.machine.ahead_of(TODAY + 3_595_000), None);
}

#[test]
fn no_leap_takes_a_number_beyond_what_a_double_holds() {
    let mut machine = upgraded((1 << 52) + number(TODAY), (1 << 52) + number(TODAY), TODAY);
    for years in 0..200 {
        apply(&mut machine, &Command::Leap { date_ms: TODAY + years * YEAR });
        assert!(machine.revision().0.max(machine.next_epoch(Epoch(0)).0) < (1 << 53) - (1 << 47));
    }
}

#[test]
fn restores_of_a_backup_that_was_taken_while_the_clocks_were_ahead_pass_what_came_after_it() {
    for ahead_ms in [3_600_000, YEAR, 150 * YEAR] {
        // The clocks stay wrong for another minute.
        let mut used = number(TODAY + ahead_ms + 60_000);
        for date_ms in [TODAY + 61_000, TODAY + 65_000] {
            let mut w = world_at(ClusterVersion::LEAPS);
            w.apply(&Command::Leap { date_ms: TODAY + ahead_ms });
            let (machine, by) = (&mut w.machine, name("a test"));
            let at = Applied { index: machine.index().next(), clock_ms: 0 };
            machine.restore_as_new(at, Epoch(0), by.clone(), by).unwrap();
            machine.stay_ahead(TODAY + ahead_ms);
            apply(machine, &Command::Leap { date_ms });
            let first = machine.revision().0.min(machine.next_epoch(Epoch(0)).0);
            assert!(first > used && machine.ahead_of(date_ms).is_none(), "{first} after {used}");
            used = first + number(3_000);
        }
    }
}
