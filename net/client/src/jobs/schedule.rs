//! Slot names derived from the clock: the times of a cron schedule, and calendar periods (`docs/use/once.md`).

use std::time::{Duration, SystemTime};

use croner::parser::{CronParser, FixedTimeRule};
use croner::{Cron, JobType, Weekday};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use palisade_types::schedules::JobSchedule;
use palisade_types::{Diagnostic, Name, explain};

use crate::system::clock;

const HOST_ZONE: &str = "/etc/localtime";
/// Zones that need no file.
const UTC: [&str; 4] = ["UTC", "GMT", "Etc/UTC", "Etc/GMT"];
/// No zone changes its clocks by more.
const SHIFT_MAX: SignedDuration = SignedDuration::from_hours(3);
/// A schedule is never due if its zone skips so many of its times in a row. A date has every weekday sooner.
const SKIPS_MAX: usize = 16;
/// Clocks that are ahead are less far ahead than this.
const MAX_EARLY: Duration = Duration::from_secs(5 * 60);

/// A cron schedule. Use it to compute slot names on which all hosts agree, even if they start late or their
/// clocks are slightly ahead.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// # async fn backup() -> std::io::Result<()> { Ok(()) }
/// let schedule = palisade_client::Schedule::in_zone("59 23 * * *", "Europe/Berlin")?;
/// session.job("nightly", schedule.slot()?).schedule(&schedule).run(async |_| backup().await).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
    /// The expression as it was given, with single spaces.
    expression: String,
    max_early: Duration,
}

/// An error from computing a slot name. A retry does not help, so report it to the person who configured the job.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScheduleError {
    /// The cron expression is invalid. Contains the reason.
    Expression(String),
    /// The time zone cannot be loaded. Contains the zone's name.
    Zone(String),
    /// The time is outside the supported range of dates.
    Clock,
    /// The slot is empty, or is a fixed name that was probably meant to change. Contains the reason.
    Slot(Diagnostic),
}

explain!(ScheduleError {
    Self::Expression(why) => why
        .hint("write minute, hour, day of the month, month and day of the week, such as '0 4 * * 1-5'"),
    Self::Zone(zone) => format!("the time zone {zone:?} cannot be loaded")
        .hint("use a name such as Europe/Berlin or UTC, and install the tzdata package"),
    Self::Clock => "the time is outside the supported range of dates".hint("check the system clock"),
    Self::Slot(why) => why,
});

impl Schedule {
    /// Parses a cron expression in the local time zone: the zone in `TZ` if set, and otherwise the host's zone. Use it
    /// if the host's cron starts the program.
    ///
    /// # Errors
    /// Returns a [`ScheduleError`] if the expression is invalid or the time zone cannot be loaded.
    pub fn local(expression: &str) -> Result<Schedule, ScheduleError> {
        Schedule::new(expression, local_zone)
    }

    /// Parses a cron expression in a named time zone, such as `Europe/Berlin`. Use it if the scheduler has its own
    /// zone.
    ///
    /// # Errors
    /// Returns a [`ScheduleError`] if the expression is invalid or the time zone cannot be loaded.
    pub fn in_zone(expression: &str, zone: &str) -> Result<Schedule, ScheduleError> {
        Schedule::new(expression, || named_zone(zone))
    }

    fn new(
        expression: &str,
        zone: impl FnOnce() -> Result<TimeZone, ScheduleError>,
    ) -> Result<Schedule, ScheduleError> {
        let (cron, expression) = (
            parse(expression, Days::OfAnyScheduler)?,
            expression.split_whitespace().collect::<Vec<_>>().join(" "),
        );
        Ok(Schedule { cron, zone: zone()?, expression, max_early: MAX_EARLY })
    }

    /// Takes a slot at most this long before it is due, and never before half of the interval has passed. An earlier
    /// start gets the slot that has passed. The default is five minutes. Give all hosts the same value.
    #[must_use]
    pub fn max_early(self, time: Duration) -> Schedule {
        Schedule { max_early: time, ..self }
    }

    /// What the cluster stores. Returns `None` if the expression is too long for that.
    pub(crate) fn stored(&self, grace: Option<Duration>) -> Option<JobSchedule> {
        let grace_ms = grace.map(|grace| u64::try_from(grace.as_millis()).unwrap_or(u64::MAX));
        Some(JobSchedule::new(
            Name::new(&self.expression).ok()?,
            self.zone().and_then(|it| Name::new(it).ok()),
            grace_ms,
        ))
    }

    pub(crate) fn expression(&self) -> &str {
        &self.expression
    }

    /// Whether another expression has the same meaning, as `@daily` and `0 0 * * *` do.
    pub(crate) fn means(&self, expression: &str) -> bool {
        parse(expression, Days::OfAnyScheduler).is_ok_and(|cron| cron == self.cron)
    }

    /// The name of the time zone, if it has one.
    #[doc(hidden)]
    pub fn zone(&self) -> Option<&str> {
        // Hosts that spell UTC differently would keep replacing each other's schedule.
        let is_utc = self.zone.to_offset(Timestamp::MIN).is_zero()
            && self.zone.following(Timestamp::MIN).next().is_none();
        if is_utc { Some("UTC") } else { self.zone.iana_name() }
    }

    pub(crate) fn moved_to(&self, zone: &str) -> Result<Schedule, ScheduleError> {
        Ok(Schedule { zone: named_zone(zone)?, ..self.clone() })
    }

    /// Only the times at which every scheduler starts the job. A run is expected at no other time.
    pub(crate) fn certain(self) -> Result<Schedule, ScheduleError> {
        Ok(Schedule { cron: parse(&self.expression, Days::OfEveryScheduler)?, ..self })
    }

    fn times_after(&self, start: Timestamp) -> impl Iterator<Item = Timestamp> {
        let next = |at: &Timestamp| {
            let next = self.cron.find_next_occurrence(&at.to_zoned_datetime(self.zone.clone()), false);
            next.ok().map(|due| due.timestamp())
        };
        std::iter::successors(Some(start), next).skip(1)
    }

    /// The last `count` times up to `now`, followed by the next time.
    pub(crate) fn times_around(&self, now: Timestamp, count: usize) -> Result<Vec<Timestamp>, ScheduleError> {
        let never = || ScheduleError::Expression("the schedule is never due".into());
        // The search below would take seconds to reach the end of the calendar.
        if !self.has_a_date() || self.is_always_skipped(now) {
            return Err(never());
        }
        // A time that the zone skips or repeats must be one instant, whether it lies ahead or behind. So the search
        // backwards only says where the search forwards begins.
        let earlier = |at: Timestamp, by| at.checked_sub(by).map_err(|_| ScheduleError::Clock);
        let mut start = now;
        for _ in 0..=count {
            let before =
                self.cron.find_previous_occurrence(&start.to_zoned_datetime(self.zone.clone()), true);
            start = earlier(
                before.map_or(start, |due| due.timestamp().min(start)),
                SignedDuration::from_secs(1),
            )?;
        }
        let change = self.zone.following(earlier(start, SHIFT_MAX)?).next().map(|it| it.timestamp());
        if change.is_some_and(|change| change.duration_since(start) <= SHIFT_MAX) {
            start = earlier(start, 2 * SHIFT_MAX)?;
        }
        let mut times = Vec::new();
        for due in self.times_after(start) {
            times.push(due);
            if due > now {
                return Ok(times.split_off(times.len().saturating_sub(count + 1)));
            }
        }
        Err(never())
    }

    /// Returns the slot name for the scheduled time that has passed last, in UTC, such as `2026-10-25T22:59Z`. Pass the
    /// name to [`crate::Session::job`]. See also [`Schedule::max_early`].
    ///
    /// # Errors
    /// Returns [`ScheduleError::Expression`] if the schedule is never due, for example on February 30.
    pub fn slot(&self) -> Result<String, ScheduleError> {
        self.slot_at(clock::wall())
    }

    /// Returns the slot name that [`Schedule::slot`] gives at `time`. Use it to catch up on a missed run.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Schedule::slot`].
    pub fn slot_at(&self, time: SystemTime) -> Result<String, ScheduleError> {
        Ok(slot_name(self.slot_and_next(time)?[0]))
    }

    /// When the slot of a start at `time` is due, and when the next slot is.
    pub(crate) fn slot_and_next(&self, time: SystemTime) -> Result<[Timestamp; 2], ScheduleError> {
        let now = timestamp(time)?;
        let [passed, coming] = self.times_around(now, 1)?[..] else { return Err(ScheduleError::Clock) };
        let early = coming.duration_since(now);
        if early.unsigned_abs() > self.max_early || early >= now.duration_since(passed) {
            return Ok([passed, coming]);
        }
        Ok([coming, self.times_after(coming).next().ok_or(ScheduleError::Clock)?])
    }

    /// Whether it names a day of a leap year, on whichever weekday that falls.
    fn has_a_date(&self) -> bool {
        let pattern = &self.cron.pattern;
        let is_named = |month, day| {
            let mut weekdays = (0..7).map(Weekday::from_days_from_sunday);
            weekdays.any(|weekday| pattern.day_match(2024, month, day, weekday).unwrap_or(false))
        };
        let mut months = (1..=12).filter(|month| pattern.month_match(*month).unwrap_or(false));
        months.any(|month| (1..=31).any(|day| is_named(month, day)))
    }

    /// Whether it names only times that the zone skips. A job with a fixed time then runs after the change of clocks.
    fn is_always_skipped(&self, now: Timestamp) -> bool {
        // The change of clocks that skips its next time by the wall clock.
        let skipping = |from: &Timestamp| {
            let next = self.cron.find_next_occurrence(&self.zone.to_datetime(*from), true).ok()?;
            let next = self.zone.to_ambiguous_timestamp(next);
            let AmbiguousOffset::Gap { .. } = next.offset() else { return None };
            Some(self.zone.following(next.earlier().ok()?).next()?.timestamp())
        };
        self.cron.determine_job_type() != JobType::FixedTime
            && std::iter::successors(Some(now), skipping).nth(SKIPS_MAX).is_some()
    }
}

/// A calendar period in the local time zone. Use it as the slot of a job that may start at any time within the period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Period {
    /// An hour, such as `2026-10-25T02+0200`. The name includes the UTC offset, because cron starts an hourly job twice
    /// in the hour that repeats when the clocks go back.
    Hour,
    /// A day, such as `2026-10-25`.
    Day,
    /// An ISO week, such as `2026-W43`.
    Week,
}

impl Period {
    /// Returns the slot name for the period that contains `time`. Pass the name to [`crate::Session::once`].
    ///
    /// The time zone is the zone in `TZ` if set, and otherwise the host's zone.
    ///
    /// # Errors
    /// Returns [`ScheduleError::Zone`] if the time zone cannot be loaded, and [`ScheduleError::Clock`] if `time` is out
    /// of range.
    pub fn slot_at(self, time: SystemTime) -> Result<String, ScheduleError> {
        Ok(self.name(timestamp(time)?, local_zone()?))
    }

    fn name(self, time: Timestamp, zone: TimeZone) -> String {
        let format = match self {
            Period::Hour => "%FT%H%z",
            Period::Day => "%F",
            Period::Week => "%G-W%V",
        };
        time.to_zoned_datetime(zone).strftime(format).to_string()
    }
}

pub(crate) fn slot_name(due: Timestamp) -> String {
    due.strftime("%FT%H:%MZ").to_string()
}

/// Returns the time at which a slot is due, if the slot has the name that a [`Schedule`] gives it.
pub fn slot_time(slot: &str) -> Option<SystemTime> {
    let due = Some(slot).filter(|slot| slot.len() == "2026-10-25T22:59Z".len() && slot.ends_with('Z'))?;
    let seconds = u64::try_from(due.parse::<Timestamp>().ok()?.as_second()).ok()?;
    Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
}

pub(crate) fn timestamp(time: SystemTime) -> Result<Timestamp, ScheduleError> {
    Timestamp::try_from(time).map_err(|_| ScheduleError::Clock)
}

/// Schedulers disagree about two day fields if one is a step such as `*/2`. For cron, a day must then match both fields.
/// For others, one field is enough.
#[derive(PartialEq, Eq)]
enum Days {
    OfAnyScheduler,
    OfEveryScheduler,
}

fn parse(expression: &str, days: Days) -> Result<Cron, ScheduleError> {
    let wrong = |why: &str| Err(ScheduleError::Expression(why.to_owned()));
    // Kubernetes takes `0/10` for `*/10`.
    let is_wildcard = |field: &str| field.starts_with('*') || (field.contains('/') && !field.contains('-'));
    let (has_fixed_times, has_wildcard_day) = match expression.split_whitespace().collect::<Vec<_>>()[..] {
        [first, ..] if first.contains("TZ=") => {
            return wrong(
                "the time zone must be set separately from the schedule, in TZ or as the zone argument",
            );
        }
        ["@every", ..] => {
            return wrong("@every is not supported, because each host would count from its own start time");
        }
        [word] if word.starts_with('@') => (!word.eq_ignore_ascii_case("@hourly"), false),
        [minute, hour, day, _, weekday] => {
            (!is_wildcard(minute) && !is_wildcard(hour), day.starts_with('*') || weekday.starts_with('*'))
        }
        ref fields => return wrong(&format!("a schedule needs 5 fields, but this one has {}", fields.len())),
    };
    // As in cron, fixed times such as `23 0-23/2` are due once when the clocks change, and others follow the clock.
    let rule = if has_fixed_times { FixedTimeRule::All } else { FixedTimeRule::NoWildcard };
    let needs_both_days = has_wildcard_day && days == Days::OfEveryScheduler;
    let parser =
        CronParser::builder().fixed_time_rule(rule).dom_and_dow(needs_both_days).sloppy_ranges(true).build();
    parser.parse(expression).or_else(|error| wrong(error.to_string().trim_end_matches('.')))
}

/// Where the C library would fall back to UTC, this fails: a host in another zone has other slots.
fn local_zone() -> Result<TimeZone, ScheduleError> {
    if let Some(zone) = TimeZone::try_system().ok().filter(|zone| !zone.is_unknown()) {
        return Ok(zone);
    }
    let name = std::env::var_os("TZ").unwrap_or_else(|| HOST_ZONE.into());
    match name.to_string_lossy().trim_start_matches(':') {
        // By localtime(5), such a host is in UTC.
        HOST_ZONE if cfg!(unix) && std::fs::symlink_metadata(HOST_ZONE).is_err() => Ok(TimeZone::UTC),
        name => named_zone(name),
    }
}

fn named_zone(name: &str) -> Result<TimeZone, ScheduleError> {
    // That directory repeats the zones, and jiff leaves it out.
    let loaded = jiff::tz::db().get(name.strip_prefix("posix/").unwrap_or(name)).ok();
    let zone =
        loaded.filter(|zone| !zone.is_unknown()).or_else(|| UTC.contains(&name).then_some(TimeZone::UTC));
    zone.ok_or_else(|| ScheduleError::Zone(name.to_owned()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use palisade_types::Rng;

    use super::*;

    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
    /// Santiago changes its clocks at midnight, and Lord Howe Island by half an hour.
    const ZONES: [&str; 5] = [
        "UTC0",
        "<+0545>-5:45",
        BERLIN,
        "<-04>4<-03>,M9.1.6/24,M4.1.6/24",
        "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0",
    ];

    fn schedule(expression: &str, zone: &str) -> Schedule {
        Schedule::new(expression, || Ok(TimeZone::posix(zone).unwrap())).unwrap()
    }

    fn at(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    #[test]
    fn the_slot_is_the_time_that_has_passed_unless_the_next_is_only_minutes_away() {
        for (expression, now, slot) in [
            ("59 23 * * *", "2027-03-08T23:58:30+01", "2027-03-08T22:59Z"),
            ("59 23 * * *", "2027-03-09T00:00:10.5+01", "2027-03-08T22:59Z"),
            ("59 23 * * *", "2027-03-09T23:53:59+01", "2027-03-08T22:59Z"),
            ("59 23 * * *", "2027-03-09T23:54:00+01", "2027-03-09T22:59Z"),
            ("* * * * *", "2027-03-09T10:00:30Z", "2027-03-09T10:00Z"),
            ("* * * * *", "2027-03-09T10:00:31Z", "2027-03-09T10:01Z"),
            ("@daily", "2027-07-01T23:59:50+02", "2027-07-01T22:00Z"),
            (" 0\t4 * * mon-FRI\r\n", "2027-03-13T09:00+01", "2027-03-12T03:00Z"),
            ("0/10 * * * 7", "2027-03-14T09:16+01", "2027-03-14T08:20Z"),
            ("0 0 29 2 *", "2027-03-01T00:00+01", "2024-02-28T23:00Z"),
            // A time that is skipped, and one that repeats.
            ("30 2 * * *", "2027-03-28T01:59+01", "2027-03-28T01:00Z"),
            ("30 2 * * *", "2027-03-28T03:30+02", "2027-03-28T01:00Z"),
            ("30 2,14 * * *", "2027-10-31T02:30+01", "2027-10-31T00:30Z"),
            // For cron, a stepped range is a list of fixed times, and only `*` follows the clock.
            ("23 0-23/2 * * *", "2027-03-28T03:00+02", "2027-03-28T01:00Z"),
            ("23 0-23/2 * * *", "2027-10-31T02:23+01", "2027-10-31T00:23Z"),
            ("23 */2 * * *", "2027-03-28T03:00+02", "2027-03-27T23:23Z"),
            ("23 */2 * * *", "2027-10-31T02:23+01", "2027-10-31T01:23Z"),
            ("@hourly", "2027-10-31T02:00+01", "2027-10-31T01:00Z"),
        ] {
            assert_eq!(
                schedule(expression, BERLIN).slot_at(at(now).try_into().unwrap()).unwrap(),
                slot,
                "{expression} at {now}"
            );
        }
    }

    /// The starts come from reading the local clock every quarter of an hour, and not from the expression.
    #[test]
    fn for_a_year_hosts_a_minute_apart_agree_on_one_slot_for_each_start() {
        let mut rng = Rng::new(39);
        for zone in ZONES {
            for (expression, hour, minute) in [
                ("45 23 * * *", Some(23), 45),
                ("0 0 * * *", Some(0), 0),
                ("30 2 * * *", Some(2), 30),
                ("0 * * * *", None, 0),
            ] {
                let schedule = schedule(expression, zone);
                let (mut slots, mut days) = (BTreeSet::new(), BTreeSet::new());
                for quarter in 0..365 * 96 {
                    let start = at("2027-01-01T00:00Z") + SignedDuration::from_mins(15 * quarter);
                    let local = schedule.zone.to_datetime(start);
                    if local.minute() != minute || hour.is_some_and(|hour| hour != local.hour()) {
                        continue;
                    }
                    let mut by = |sign: i64| {
                        let clock = start + SignedDuration::from_millis(sign * rng.below(60_001) as i64);
                        schedule.slot_at(clock.try_into().unwrap()).unwrap()
                    };
                    let (early, late) = (by(-1), by(1));
                    assert_eq!(early, late, "{expression} in {zone} at {start}");
                    let is_new = hour.is_none() || days.insert(local.date());
                    assert_eq!(slots.insert(late), is_new, "{expression} in {zone} at {start}");
                }
                assert!(slots.len() >= if hour.is_some() { 364 } else { 8_758 });
            }
        }
    }

    #[test]
    fn a_day_gets_a_slot_by_either_reading_and_expects_a_run_only_by_both() {
        let days = |schedule: &Schedule| {
            let times = schedule.times_after(at("2027-03-01T00:00Z")).take(4);
            times.map(|due| due.strftime("%-d").to_string()).collect::<Vec<_>>().join(" ")
        };
        for (expression, slots, expected) in [
            ("0 4 */2 * 0", "1 3 5 7", "7 21 11 25"),
            ("0 4 1-7 * */3", "1 2 3 4", "3 6 7 3"),
            ("0 4 1-31/2 * 0", "1 3 5 7", "1 3 5 7"),
            ("0 4 */2 * *", "1 3 5 7", "1 3 5 7"),
            ("0 4 * * 0", "7 14 21 28", "7 14 21 28"),
        ] {
            let schedule = schedule(expression, "UTC0");
            assert_eq!(
                [days(&schedule), days(&schedule.certain().unwrap())],
                [slots, expected],
                "{expression}"
            );
        }
    }

    #[test]
    fn the_cluster_reads_the_time_of_every_name_that_a_host_computes() {
        let mut rng = Rng::new(7);
        for zone in ZONES.map(|zone| TimeZone::posix(zone).unwrap()).iter().cycle().take(5_000) {
            let time = Timestamp::from_second(60 * rng.between(1_000_000, 100_000_000) as i64).unwrap();
            let minute = time.as_second() as u64 / 60;
            let names = [
                slot_name(time),
                Period::Hour.name(time, zone.clone()),
                Period::Day.name(time, TimeZone::UTC),
                Period::Week.name(time, TimeZone::UTC),
            ];
            for name in names {
                let read = palisade_types::slot_time::SlotTime::of(&name).unwrap();
                assert!(
                    read.is_whole_name && (read.start..read.start + read.minutes).contains(&minute),
                    "{name}"
                );
            }
        }
    }

    #[test]
    fn a_wrong_schedule_or_zone_is_named() {
        for wrong in
            ["", "daily", "0 4 * *", "0 0 4 * * *", "60 4 * * *", "*/0 * * * *", "@reboot", "@ä", "é * * * *"]
        {
            assert!(matches!(Schedule::in_zone(wrong, "UTC"), Err(ScheduleError::Expression(_))), "{wrong}");
        }
        for (wrong, cause) in [
            ("CRON_TZ=UTC 0 4 * * *", "zone"),
            ("@every 1h", "@every"),
            ("0 22-2 * * *", "Range out of bounds"),
        ] {
            assert!(Schedule::in_zone(wrong, "UTC").unwrap_err().to_string().contains(cause), "{wrong}");
        }
        let never = schedule("0 0 30 2 *", BERLIN).slot_at(at("2027-01-01T00:00Z").try_into().unwrap());
        assert!(never.unwrap_err().to_string().contains("never due"));
        for wrong in ["", "Europe/Berln", "Etc/Unknown", "../../../etc/localtime"] {
            assert_eq!(Schedule::in_zone("@daily", wrong).unwrap_err(), ScheduleError::Zone(wrong.into()));
        }
    }

    #[test]
    fn a_schedule_that_is_never_due_is_recognized_without_a_search() {
        for never in ["0 0 30 2 *", "* * 31 2,4,6,9,11 *", "0 0 31W 2 *"] {
            assert!(!schedule(never, BERLIN).has_a_date(), "{never}");
        }
        let now = at("2027-01-01T00:00Z");
        assert!(schedule("*/5 2 * 3 0L", BERLIN).is_always_skipped(now));
        for rare in [
            "0 0 29 2 *",
            "0 0 * 2 1#5",
            "0 0 L 2 *",
            "0 0 31 2 1",
            "30 2 * 3 0L",
            "* 2 28 3 *",
            "* 2,3 * 3 0L",
        ] {
            assert!(schedule(rare, BERLIN).slot_at(now.try_into().unwrap()).is_ok(), "{rare}");
        }
    }

    #[test]
    fn periods_follow_the_local_calendar() {
        for (period, now, slot) in [
            (Period::Day, "2026-12-31T22:59:59Z", "2026-12-31"),
            (Period::Day, "2026-12-31T23:00Z", "2027-01-01"),
            (Period::Week, "2026-12-31T23:00Z", "2026-W53"),
            (Period::Week, "2027-01-03T23:00Z", "2027-W01"),
            (Period::Hour, "2026-10-25T00:59:59Z", "2026-10-25T02+0200"),
            (Period::Hour, "2026-10-25T01:00Z", "2026-10-25T02+0100"),
        ] {
            assert_eq!(period.name(at(now), TimeZone::posix(BERLIN).unwrap()), slot);
        }
    }
}
