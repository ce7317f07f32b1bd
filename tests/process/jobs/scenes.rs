//! Seeded scenes of three hosts that start a job around a change of the clocks. `SCENE_SEEDS` sets the number of seeds.

use std::time::Duration;

use jiff::civil::Date;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ToSpan};
use palisade_client::SlotState;
use palisade_types::{ClusterVersion, Rng};

use super::fleet::{Outcome, Scene, Start, play};

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const BERLIN: &str = "Europe/Berlin";
const ZONES: [&str; 3] = ["UTC", "Asia/Tokyo", "America/New_York"];
/// The occurrences of a scene. The twelfth is the last before the change of the clocks.
const SLOTS: usize = 18;

/// A schedule, its shortest interval, and its times written without cron's syntax.
type Times = (&'static str, i64, Option<(i8, i8, fn(Date) -> bool)>);

const SCHEDULES: [Times; 8] = [
    ("* * * * *", MINUTE, None),
    ("*/15 * * * *", 15 * MINUTE, None),
    ("0 * * * *", HOUR, None),
    ("0 4 * * *", DAY, Some((4, 0, |_| true))),
    ("30 2 * * *", DAY, Some((2, 30, |_| true))),
    ("0 4 * * 1-5", DAY, Some((4, 0, |date| date.weekday().to_monday_one_offset() <= 5))),
    ("0 3 * * sun", 7 * DAY, Some((3, 0, |date| date.weekday().to_sunday_zero_offset() == 0))),
    ("0 5 1 * *", 28 * DAY, Some((5, 0, |date| date.day() == 1))),
];

/// The times of a schedule, far enough on both sides of `middle`.
fn times((_, interval, daily): Times, zone: &str, middle: i64) -> Vec<i64> {
    let Some((hour, minute, is_due)) = daily else {
        return (-40..40).map(|n| middle + n * interval).collect();
    };
    let zone = TimeZone::get(zone).expect("a zone");
    let first =
        Timestamp::from_second(middle - 30 * interval).expect("a time").in_tz("UTC").expect("UTC").date();
    let dates = first.series(1.day()).take((60 * interval / DAY) as usize).filter(|date| is_due(*date));
    let due = |date: Date| {
        let time = zone.to_ambiguous_timestamp(date.at(hour, minute, 0, 0));
        match time.offset() {
            AmbiguousOffset::Gap { .. } => zone
                .following(time.earlier().expect("a time"))
                .next()
                .expect("a change of the clocks")
                .timestamp(),
            _ => time.earlier().expect("a time"),
        }
    };
    dates.map(|date| due(date).as_second()).collect()
}

fn nearest(times: &[i64], time: i64) -> i64 {
    *times.iter().min_by_key(|due| (*due - time).abs()).expect("some times")
}

fn slot(due: i64) -> String {
    Timestamp::from_second(due).expect("a time").strftime("%FT%H:%MZ").to_string()
}

/// The kinds of scenes in which each scheduled time has one success, and no host prints a line.
const ORDINARY: [&str; 4] = ["plain", "backfill", "slot day", "neighbours"];
/// The kinds in which each scheduled time has one success, and none is reported as missed.
const CALM: [&str; 14] = [
    "early by name",
    "skewed clocks",
    "random delay",
    "takeover",
    "retry line",
    "paused",
    "outages",
    "moved later",
    "failed trials",
    "trial by hand",
    "late boot",
    "laptop abroad",
    "a host in Tokyo",
    "a host in New York",
];
const AWKWARD: [&str; 10] = [
    "delay beyond half",
    "always early",
    "polling",
    "moved earlier",
    "overrun",
    "long outage",
    "scheduler in the east",
    "one host in the west",
    "hosts move",
    "anything",
];

struct Stage {
    schedule: Times,
    middle: i64,
    rng: Rng,
}

impl Stage {
    fn occurrences(&self, zone: &str) -> Vec<i64> {
        let all = times(self.schedule, zone, self.middle);
        all[all.partition_point(|due| *due < self.middle) - 12..][..SLOTS].to_vec()
    }

    /// All hosts start by the zone's times, `shift` later, and each with a random delay.
    fn fleet(&mut self, zone: &'static str, shift: i64, delay: i64) -> Vec<Start> {
        let starts = self.occurrences(zone).into_iter().flat_map(|due| [0, 1, 2].map(|host| (due, host)));
        let start = |(due, host)| Start {
            time: due + shift + 1 + self.rng.below(delay as u64) as i64,
            host,
            meant: Some(due),
            expression: self.schedule.0,
            zone,
            skew: 0,
            status: 0,
            lasts: 2,
            waits: HOUR,
            name: None,
            is_by_hand: false,
        };
        starts.map(start).collect()
    }

    /// `None` if the kind does not fit the schedule.
    fn scene(&mut self, kind: &str) -> Option<Scene> {
        let ((expression, gap, _), dues) = (self.schedule, self.occurrences(BERLIN));
        let mut starts = self.fleet(BERLIN, 0, 2);
        let nth = self.rng.between(9, 12) as usize;
        let (last, due) = (dues[nth - 1], dues[nth]);
        let early = due - (due - last) * self.rng.between(20, 48) as i64 / 100;
        let hand = Start { time: early, meant: None, is_by_hand: true, ..starts[0].clone() };
        let (mut pause, mut declared, mut outages) = (None, None, Vec::new());
        match kind {
            "plain" => {}
            "skewed clocks" => {
                let most = (gap / 3).min(4 * MINUTE);
                let skews = [0; 3].map(|_| self.rng.below(2 * most as u64) as i64 - most);
                starts.iter_mut().for_each(|it| it.skew = skews[usize::from(it.host)]);
            }
            "random delay" => starts = self.fleet(BERLIN, 0, (gap * 2 / 5).min(6 * HOUR)),
            "neighbours" => {
                starts.iter_mut().filter(|it| it.host == 0).for_each(|it| it.zone = "Europe/Paris")
            }
            "outages" => outages = [last, due].map(|at| [at - 1, at + (gap / 3).min(HOUR)]).into(),
            "long outage" => outages.push([last - 1, due + gap / 3]),
            "takeover" => starts.iter_mut().for_each(|it| it.status = u8::from(it.host == 0)),
            "always early" => starts = self.fleet(BERLIN, -gap * 3 / 10, 2),
            "retry line" => starts.extend(self.fleet(BERLIN, gap / 4, 2)),
            "polling" => starts = [-2, 0, 2].map(|fifths| self.fleet(BERLIN, gap * fifths / 5, 2)).concat(),
            "moved earlier" | "moved later" => {
                let by = if kind == "moved later" { gap / 4 } else { -gap / 4 };
                starts.iter_mut().filter(|it| it.meant >= Some(due)).for_each(|it| it.time += by);
            }
            "overrun" => starts.iter_mut().for_each(|it| {
                it.waits = (gap / 5).min(HOUR);
                it.lasts = if it.meant == Some(last) { due - last + gap / 3 } else { it.lasts };
            }),
            "paused" => {
                pause = Some([last - gap / 9, due + gap / 9]);
                starts.iter_mut().for_each(|it| it.meant = it.meant.filter(|at| ![last, due].contains(at)));
            }
            _ if gap < HOUR => return None,
            "delay beyond half" => starts = self.fleet(BERLIN, 0, gap * 9 / 10),
            "trial by hand" => starts.push(hand),
            "failed trials" => starts.push(Start { status: 1, ..hand }),
            "early by name" => starts.push(Start { meant: Some(due), name: Some(slot(due)), ..hand }),
            "backfill" => starts.extend((0..20).map(|n| {
                let time = dues[14] + gap / 3 + 3 * n;
                Start { time, name: Some(slot(dues[0] - (400 + n) * DAY)), ..hand.clone() }
            })),
            "late boot" => {
                starts.push(Start { time: last + gap / 3, meant: Some(last), is_by_hand: false, ..hand })
            }
            _ if gap < DAY => return None,
            "laptop abroad" => starts.push(Start { time: last + 2 * HOUR, zone: "Asia/Tokyo", ..hand }),
            "scheduler in the east" => {
                starts = self.fleet("Asia/Tokyo", 0, 2);
                starts.iter_mut().for_each(|it| it.zone = BERLIN);
            }
            "one host in the west" => {
                let west = self.fleet("America/New_York", 0, 2).into_iter().filter(|it| it.host == 2);
                starts.retain(|it| it.host != 2);
                starts.extend(west.map(|it| Start {
                    meant: Some(nearest(&dues, it.time)),
                    zone: BERLIN,
                    ..it
                }));
            }
            "a host in Tokyo" | "a host in New York" => {
                let zone = if kind.ends_with("Tokyo") { "Asia/Tokyo" } else { "America/New_York" };
                starts.retain(|it| it.host != 2);
                starts.extend(self.abroad(zone, 2).filter(|it| it.time > dues[0]));
            }
            "hosts move" => {
                let zone = ZONES[self.rng.below(3) as usize];
                starts.retain(|it| it.meant < Some(due));
                starts.extend(self.abroad(zone, 0).filter(|it| it.meant >= Some(due)));
            }
            "anything" => outages = self.disturb(&mut starts),
            "slot day" => {
                declared = Some((BERLIN, dues[0] - MINUTE));
                starts
                    .iter_mut()
                    .for_each(|it| it.name = Some(format!("day {}", it.meant.expect("an occurrence") / DAY)));
            }
            _ => unreachable!("{kind}"),
        }
        Some(Scene { expression, starts, pause, declared, outages, max_early: None })
    }

    /// The starts of a host whose crontab is the same, but whose zone is not.
    fn abroad(&mut self, zone: &'static str, host: u8) -> impl Iterator<Item = Start> + use<> {
        let dues = self.occurrences(BERLIN);
        let own = self.fleet(zone, 0, 2).into_iter().filter(move |it| it.host == host);
        let within = dues[0] - DAY / 2..dues[SLOTS - 1] + DAY / 2;
        own.filter(move |it| within.contains(&it.time))
            .map(move |it| Start { meant: Some(nearest(&dues, it.time)), ..it })
    }

    /// Adds a host abroad, starts by hand, failures and hosts that are down. Returns outages.
    fn disturb(&mut self, starts: &mut Vec<Start>) -> Vec<[i64; 2]> {
        let (dues, zone) = (self.occurrences(BERLIN), ZONES[self.rng.below(3) as usize]);
        starts.extend(self.abroad(zone, 0));
        starts.retain(|_| self.rng.per_mille(600));
        starts.iter_mut().for_each(|it| it.status = self.rng.per_mille(100).into());
        for _ in 0..4 {
            let time = self.rng.between(dues[0] as u64, dues[SLOTS - 1] as u64) as i64;
            let zone = [BERLIN, zone][self.rng.below(2) as usize];
            starts.push(Start { time, zone, meant: None, is_by_hand: true, ..starts[0].clone() });
        }
        let mut outage = |due: &i64| {
            self.rng.per_mille(200).then(|| [due - 1, due + self.rng.below(2 * HOUR as u64) as i64])
        };
        dues.iter().filter_map(&mut outage).collect()
    }

    /// The slot that 0.1.5 computes.
    fn old_slot(&self, start: &Start) -> String {
        slot(nearest(&times(self.schedule, start.zone, self.middle), start.time + start.skew))
    }

    /// `rollout` is 0 if all hosts are new, 1 if they are upgraded during the scene, and 2 if one of them stays old.
    fn play(&self, scene: &Scene, rollout: u64) -> Outcome {
        let dues = self.occurrences(BERLIN);
        let is_old = |it: &Start| (rollout > 0 && it.time < dues[5]) || (rollout == 2 && it.host == 1);
        // No grace lasts beyond the middle of an interval.
        let looks: Vec<i64> = dues.windows(2).map(|pair| pair[0].midpoint(pair[1]) + 1).collect();
        play(scene, ClusterVersion::NEWEST, |it| is_old(it).then(|| self.old_slot(it)), &looks[..SLOTS - 2])
    }
}

fn is_right(scene: &Scene, outcome: &Outcome) -> bool {
    let mut meant = scene.starts.iter().filter(|it| it.meant.is_some());
    meant.all(|it| outcome.done.get(&it.meant).is_some_and(|slots| slots.len() == 1))
}

/// Calls `check` with a scene of each of these kinds for each schedule and seed.
fn each_scene(kinds: &[&str], mut check: impl FnMut(&mut Stage, &str, &Scene, &str)) {
    let seeds = std::env::var("SCENE_SEEDS").map_or(1, |seeds| seeds.parse().expect("a number"));
    let mut rng = Rng::new(0);
    for seed in 0..seeds {
        for (schedule, kind) in SCHEDULES.into_iter().flat_map(|it| kinds.iter().map(move |kind| (it, kind)))
        {
            let change = ["2027-03-28T01:00Z", "2027-10-31T01:00Z"][rng.below(2) as usize];
            let middle = change.parse::<Timestamp>().expect("a time").as_second();
            let mut stage = Stage { schedule, middle, rng: Rng::new(rng.next_u64()) };
            if let Some(scene) = stage.scene(kind) {
                check(&mut stage, kind, &scene, &format!("seed {seed}: {kind}, {}, {change}", schedule.0));
            }
        }
    }
}

#[test]
fn each_scheduled_time_has_one_success_or_a_printed_line_or_a_reported_miss() {
    each_scene(&[&CALM[..], &AWKWARD, &["anything"; 9]].concat(), |stage, _, scene, what| {
        // The grace of a slot in another zone ends at another time.
        let dues = stage.occurrences(BERLIN);
        let looks =
            dues.windows(2).flat_map(|pair| [55, 65, 80].map(|it| pair[0] + (pair[1] - pair[0]) * it / 100));
        let outcome = play(scene, ClusterVersion::NEWEST, |_| None, &looks.collect::<Vec<_>>());
        // Nobody knows of a time without a start until the schedule is stored. The last times come after the last look.
        let is_known = |due| {
            outcome.stored_at.is_some_and(|at| at < due)
                || scene.starts.iter().any(|it| it.meant == Some(due))
        };
        let all = times(stage.schedule, BERLIN, stage.middle);
        let is_paused = |due| scene.pause.is_some_and(|[from, to]| (from..to).contains(&due));
        for due in dues[..SLOTS - 2].iter().filter(|due| is_known(**due) && !is_paused(**due)) {
            let is_near = |time: i64| nearest(&all, time) == *due;
            let is_its = |slot: &String| is_near(slot.parse::<Timestamp>().expect("a time").as_second());
            // A host that takes over yesterday's slot succeeds for yesterday.
            let successes = |by_hand: bool| {
                let slots = outcome.done.iter().filter(|it| it.0.is_none() == by_hand).flat_map(|it| it.1);
                slots.filter(|slot| is_its(slot)).count()
            };
            let is_missed = outcome.missed.iter().any(|it| is_near(it.time_ms as i64 / 1_000));
            let is_right = match successes(false) {
                0 => is_missed || successes(true) > 0 || outcome.failed_trials.iter().any(is_its),
                count => count == 1,
            };
            assert!(
                is_right || outcome.told.contains(&Some(*due)),
                "{what}: {}, {:?}",
                slot(*due),
                outcome.done
            );
        }
    });
}

#[test]
fn a_calm_fleet_runs_each_time_once_and_an_ordinary_one_prints_nothing() {
    each_scene(&[&ORDINARY[..], &CALM].concat(), |stage, kind, scene, what| {
        let outcome = stage.play(scene, 0);
        assert!(is_right(scene, &outcome), "{what}: {:?}", outcome.done);
        assert_eq!(outcome.missed, [], "{what}");
        assert!(!ORDINARY.contains(&kind) || outcome.told.is_empty(), "{what}: {:?}", outcome.told);
    });
}

#[test]
fn punctual_hosts_keep_their_slots_through_an_upgrade_and_every_lost_night_is_reported() {
    let kinds =
        [&ORDINARY[..], &["skewed clocks", "random delay", "takeover", "retry line", "late boot"]].concat();
    each_scene(&kinds, |stage, _, scene, what| {
        let rollout = stage.rng.below(3);
        let old = play(scene, ClusterVersion::SCHEDULES, |it| Some(stage.old_slot(it)), &[]);
        assert_eq!(stage.play(scene, rollout).done, old.done, "{what}");
        // Either one night is lost, or cron is dead from then on.
        let (dues, is_dead) = (stage.occurrences(BERLIN), stage.rng.per_mille(500));
        let (lost, mut hurt) = (Some(dues[14]), scene.clone());
        hurt.starts.retain(|it| it.meant != lost && !(is_dead && it.meant > lost));
        let reported: Vec<_> = stage.play(&hurt, rollout).missed.into_iter().map(|it| it.slot).collect();
        let wanted = dues[14..15 + usize::from(is_dead)].iter().map(|due| slot(*due));
        assert_eq!(reported, wanted.collect::<Vec<_>>(), "{what}");
    });
}

#[test]
fn max_early_lets_a_scheduler_start_early_on_purpose() {
    each_scene(&["always early"], |stage, _, scene, what| {
        let outcome = stage.play(&Scene { max_early: Some(Duration::MAX), ..scene.clone() }, 0);
        assert!(outcome.done.iter().all(|(due, slots)| *slots == [slot(due.expect("no trial"))]), "{what}");
        assert_eq!((outcome.done.len(), outcome.missed), (SLOTS, vec![]), "{what}");
    });
}

#[test]
fn a_backfill_of_days_weeks_or_hours_hides_no_miss_and_invents_none() {
    let middle = "2027-07-01T00:00Z".parse::<Timestamp>().expect("a time").as_second();
    for (schedule, format) in
        [(3, "%F"), (6, "%G-W%V"), (2, "%FT%H%z"), (7, "%Y-%m"), (3, "%F/all"), (3, "%Y%m%d")]
    {
        let mut stage = Stage { schedule: SCHEDULES[schedule], middle, rng: Rng::new(0) };
        let (dues, gap) = (stage.occurrences(BERLIN), stage.schedule.1);
        let name = |time| {
            Some(Timestamp::from_second(time).unwrap().in_tz(BERLIN).unwrap().strftime(format).to_string())
        };
        for backfilled in [1, 30] {
            let mut scene = Scene {
                declared: Some((BERLIN, dues[0] - MINUTE)),
                ..stage.scene("plain").expect("a scene")
            };
            scene.starts.retain(|it| it.meant != Some(dues[14]));
            scene.starts.iter_mut().for_each(|it| it.name = name(it.time));
            for n in 1..=backfilled {
                let (time, name) = (dues[14] + gap / 9 + 3 * n, name(dues[0] - n * (dues[1] - dues[0])));
                scene.starts.push(Start { time, name, meant: None, ..scene.starts[0].clone() });
            }
            let reported: Vec<_> = stage.play(&scene, 0).missed.into_iter().map(|it| it.slot).collect();
            assert_eq!(reported, [slot(dues[14])], "{format}, {backfilled}");
        }
    }
}

#[test]
fn catching_up_in_order_leaves_the_slots_missed_that_were_not_caught_up() {
    let middle = "2027-07-01T00:00Z".parse::<Timestamp>().expect("a time").as_second();
    // Some jobs name their slots by the occurrence before.
    let kinds =
        [(3, "%F", 0), (3, "%F", 1), (3, "%Y%m%d", 0), (5, "%F", 1), (6, "%G-W%V", 0), (7, "%Y-%m", 1)];
    for (schedule, format, back) in kinds {
        let mut stage = Stage { schedule: SCHEDULES[schedule], middle, rng: Rng::new(0) };
        let dues = stage.occurrences(BERLIN);
        let name = |nth: usize| {
            let time = Timestamp::from_second(dues[nth - back]).unwrap().in_tz(BERLIN).unwrap();
            Some(time.strftime(format).to_string())
        };
        let plain = Scene { declared: Some((BERLIN, dues[1] - MINUTE)), ..stage.scene("plain").unwrap() };
        let start = |time, nth| Start { time, name: name(nth), ..plain.starts[0].clone() };
        let looks: Vec<i64> = dues.windows(2).map(|pair| pair[0].midpoint(pair[1]) + 1).collect();
        let missed = |starts: Vec<Start>, looks| {
            let outcome = play(&Scene { starts, ..plain.clone() }, ClusterVersion::NEWEST, |_| None, looks);
            outcome.missed.into_iter().map(|it| it.slot).collect::<Vec<_>>()
        };
        let punctual = |until| (1..until).map(|nth| start(dues[nth] + 1, nth));
        assert_eq!(missed(punctual(SLOTS).collect(), &looks), [""; 0], "{format}, {back}");
        for (until, wanted) in [(13, vec![slot(dues[14])]), (14, vec![slot(dues[14])]), (15, vec![])] {
            let late = (12..until).map(|nth| start(dues[14] + 5 * HOUR + 9 * nth as i64, nth));
            let reported = missed(punctual(12).chain(late).collect(), &looks[14..15]);
            assert_eq!(reported, wanted, "{schedule}, {format}, {back}, {until}");
        }
    }
}

#[test]
fn a_second_schedule_on_one_key_is_never_dropped_silently() {
    let middle = "2027-07-01T00:00Z".parse::<Timestamp>().expect("a time").as_second();
    for (other, is_other) in [("0 4 * * 0-6", true), ("0 4 1-31 * *", true), ("00 04 * * *", false)] {
        for delay in [-1, 0, 5] {
            let mut stage = Stage { schedule: SCHEDULES[3], middle, rng: Rng::new(0) };
            let (mut scene, due) = (stage.scene("plain").expect("a scene"), stage.occurrences(BERLIN)[9]);
            let second =
                Start { time: due + 1 + delay, expression: other, meant: None, ..scene.starts[0].clone() };
            scene.starts.push(second);
            let outcome = stage.play(&scene, 0);
            let dropped = if outcome.done.contains_key(&None) { Some(due) } else { None };
            assert_eq!(outcome.told.contains(&dropped), is_other, "{other}, {delay}");
        }
    }
}

#[test]
fn a_skip_is_silent_only_within_a_minute_or_half_an_interval_of_the_first_run() {
    let middle = "2027-07-01T00:00Z".parse::<Timestamp>().expect("a time").as_second();
    for schedule in SCHEDULES {
        let mut stage = Stage { schedule, middle, rng: Rng::new(0) };
        let (plain, due) = (stage.scene("plain").expect("a scene"), stage.occurrences(BERLIN)[0]);
        // It is early, so that half a minute later a job that is due every minute still gets the same slot.
        let first = Start { time: due - 20, ..plain.starts[0].clone() };
        let together = MINUTE.min(schedule.1 / 2);
        for (delay, is_told) in [(together - 1, false), (together, true)] {
            let starts = vec![first.clone(), Start { time: first.time + delay, host: 1, ..first.clone() }];
            let outcome = stage.play(&Scene { starts, ..plain.clone() }, 0);
            assert_eq!(outcome.done[&Some(due)], [slot(due)], "{}, {delay} s", schedule.0);
            assert_eq!(outcome.told.contains(&Some(due)), is_told, "{}, {delay} s", schedule.0);
        }
    }
}

#[test]
fn a_run_replaces_a_declared_schedule_so_an_edited_crontab_causes_no_miss() {
    let middle = "2027-07-01T00:00Z".parse::<Timestamp>().expect("a time").as_second();
    let mut stage = Stage { schedule: SCHEDULES[3], middle, rng: Rng::new(0) };
    let (mut scene, dues) = (stage.scene("plain").expect("a scene"), stage.occurrences(BERLIN));
    scene.declared = Some((BERLIN, dues[3] + HOUR));
    for edited in scene.starts.iter_mut().filter(|it| it.meant > Some(dues[5])) {
        (edited.time, edited.expression) = (edited.time - 2 * HOUR, "0 2 * * *");
    }
    let outcome = stage.play(&scene, 0);
    assert!(is_right(&scene, &outcome));
    assert_eq!((outcome.missed, Vec::from_iter(outcome.told)), (vec![], vec![Some(dues[6])]));
}

#[test]
fn a_slot_that_all_hosts_gave_up_on_is_reported_as_such() {
    each_scene(&["overrun"], |stage, _, scene, what| {
        let states: Vec<_> = stage.play(scene, 0).missed.iter().map(|it| it.state).collect();
        assert_eq!(states, [SlotState::GivenUp], "{what}");
    });
}

#[test]
fn without_a_schedule_a_slot_that_was_given_up_is_reported_until_a_run_that_is_not_a_backfill() {
    let middle = "2027-07-01T00:00Z".parse::<Timestamp>().expect("a time").as_second();
    let mut stage = Stage { schedule: SCHEDULES[3], middle, rng: Rng::new(0) };
    let plain = stage.scene("plain").expect("a scene");
    let start = |after, name: &str, lasts| Start {
        time: middle + after,
        name: Some(name.into()),
        lasts,
        waits: MINUTE,
        ..plain.starts[0].clone()
    };
    for [earlier, slow, given_up, later] in [
        ["2027-06-01", "2027-06-29", "2027-06-30", "2027-07-01"],
        ["2027-W20", "2027-W24", "2027-W25", "2027-W26"],
        ["2027-06-30T20+0200", "2027-06-30T21+0200", "2027-06-30T22+0200", "2027-06-30T23+0200"],
        ["2027-06-01/all", "2027-06-29/all", "2027-06-30/all", "2027-07-01/all"],
    ] {
        for (next, is_reported) in [(earlier, true), (given_up, false), (later, false), ("other", false)] {
            let starts = vec![start(0, slow, HOUR), start(MINUTE, given_up, 2), start(2 * HOUR, next, 2)];
            let scene = Scene { starts, ..plain.clone() };
            let missed = play(&scene, ClusterVersion::NEWEST, |_| None, &[middle + 3 * HOUR]).missed;
            let reported: Vec<_> = missed.iter().map(|it| (it.slot.as_str(), it.state)).collect();
            let wanted = Vec::from_iter(is_reported.then_some((given_up, SlotState::GivenUp)));
            assert_eq!(reported, wanted, "{given_up}, then {next}");
        }
    }
}

#[test]
fn the_grace_follows_the_longest_delay_of_the_last_ten_slots() {
    let middle = "2027-07-01T00:00Z".parse::<Timestamp>().expect("a time").as_second();
    let mut stage = Stage { schedule: SCHEDULES[3], middle, rng: Rng::new(0) };
    let dues = stage.occurrences(BERLIN);
    // Only the first of the runs is late.
    for (runs, delay, grace) in [
        (2, 0, DAY / 2),
        (3, 0, HOUR),
        (3, HOUR, 3 * HOUR),
        (3, 8 * HOUR, DAY / 2),
        (10, HOUR, 3 * HOUR),
        (11, HOUR, HOUR),
    ] {
        let mut scene = stage.scene("plain").expect("a scene");
        scene.starts.retain(|it| it.meant < Some(dues[runs]));
        scene.starts.iter_mut().filter(|it| it.meant == Some(dues[0])).for_each(|it| it.time += delay);
        let missed =
            |by| play(&scene, ClusterVersion::NEWEST, |_| None, &[dues[runs] + grace + by]).missed.len();
        assert_eq!([-MINUTE, MINUTE].map(missed), [0, 1], "{runs} runs, {delay} s late");
    }
}
