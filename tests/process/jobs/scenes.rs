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

/// The kinds of scenes in which no run may be reported as missed.
const CALM: [&str; 14] = [
    "plain",
    "skewed clocks",
    "random delay",
    "takeover",
    "always early",
    "retry line",
    "polling",
    "paused",
    "failed trials",
    "early by name",
    "backfill",
    "late boot",
    "laptop abroad",
    "slot day",
];
const AWKWARD: [&str; 7] = [
    "delay beyond half",
    "moved earlier",
    "moved later",
    "overrun",
    "trial by hand",
    "scheduler in the east",
    "one host in the west",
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
        let (mut pause, mut declared) = (None, None);
        match kind {
            "plain" => {}
            "skewed clocks" => {
                let most = (gap / 3).min(4 * MINUTE);
                let skews = [0; 3].map(|_| self.rng.below(2 * most as u64) as i64 - most);
                starts.iter_mut().for_each(|it| it.skew = skews[usize::from(it.host)]);
            }
            "random delay" => starts = self.fleet(BERLIN, 0, (gap * 2 / 5).min(6 * HOUR)),
            "delay beyond half" => starts = self.fleet(BERLIN, 0, gap * 9 / 10),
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
            "trial by hand" => starts.push(hand),
            "failed trials" => starts.push(Start { status: 1, ..hand }),
            "early by name" => starts.push(Start { meant: Some(due), name: Some(slot(due)), ..hand }),
            "backfill" => starts.push(Start { name: Some(slot(dues[0] - 400 * DAY)), ..hand }),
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
            "slot day" => {
                declared = Some((BERLIN, dues[0] - MINUTE));
                starts
                    .iter_mut()
                    .for_each(|it| it.name = Some(format!("day {}", it.meant.expect("an occurrence") / DAY)));
            }
            _ => unreachable!("{kind}"),
        }
        Some(Scene { expression, starts, pause, declared, max_early: Duration::MAX })
    }

    /// The slot that 0.1.4 computes.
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
fn every_scene_runs_the_slots_of_0_1_4_and_every_night_that_nobody_started_is_reported() {
    let mut right = 0;
    each_scene(&[&CALM[..], &AWKWARD].concat(), |stage, kind, scene, what| {
        let rollout = stage.rng.below(3);
        let old = play(scene, ClusterVersion::OFFERS, |it| Some(stage.old_slot(it)), &[]);
        let new = stage.play(scene, rollout);
        assert_eq!(new.done, old.done, "{what}");
        if CALM.contains(&kind) {
            assert!(is_right(scene, &new), "{what}: {:?}", new.done);
            assert_eq!(new.missed, [], "{what}");
        }
        if !is_right(scene, &old) {
            return;
        }
        right += 1;
        // Either one night is lost, or cron is dead from then on.
        let (dues, is_dead) = (stage.occurrences(BERLIN), stage.rng.per_mille(500));
        let lost = scene.starts.iter().filter_map(|it| it.meant).min_by_key(|due| (due - dues[14]).abs());
        let mut hurt = scene.clone();
        hurt.starts.retain(|it| it.meant != lost && !(is_dead && it.meant > lost));
        let reported: Vec<_> = stage.play(&hurt, rollout).missed.into_iter().map(|it| it.slot).collect();
        let wanted = dues[14..15 + usize::from(is_dead)].iter().map(|due| slot(*due));
        assert!(reported.ends_with(&wanted.collect::<Vec<_>>()), "{what}: {reported:?}");
    });
    assert!(right > 100, "only {right} scenes were right in 0.1.4");
}

#[test]
fn max_early_keeps_a_trial_by_hand_from_taking_the_next_slot() {
    each_scene(&["trial by hand"], |stage, _, scene, what| {
        assert!(!is_right(scene, &stage.play(scene, 0)), "{what}");
        let careful = Scene { max_early: Duration::from_secs(300), ..scene.clone() };
        assert!(is_right(scene, &stage.play(&careful, 0)), "{what}");
    });
}

#[test]
fn a_slot_that_all_hosts_gave_up_on_is_reported_as_such() {
    each_scene(&["overrun"], |stage, _, scene, what| {
        let states: Vec<_> = stage.play(scene, 0).missed.iter().map(|it| it.state).collect();
        assert_eq!(states, [SlotState::GivenUp], "{what}");
    });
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
