//! A start of `once --schedule`: its slot, what it tells the cluster, and when it explains a skip.

use std::io::IsTerminal;
use std::time::{Duration, SystemTime};

use palisade_client::{Client, Schedule, SlotRun, announcement, slot_time};
use palisade_os::stdio;
use palisade_types::schedules::{JobChange, RunTimes};
use palisade_types::{Diagnostic, Explain};

use super::slot;
use crate::exec::terminal;
use crate::exit::Failure;
use crate::output::span;
use crate::output::stored::run_text;

/// Clocks and schedulers are off by less.
const NEAR: Duration = Duration::from_secs(5 * 60);
/// A job is early on purpose if `EARLY_RUNS` of its last `RUNS` other runs were.
const RUNS: usize = 9;
const EARLY_RUNS: usize = 2;
/// How long an exit waits for a read that only decides about a message.
const READ_WITHIN: Duration = Duration::from_secs(2);

pub(crate) struct Start {
    schedule: Schedule,
    pub(crate) slot: String,
    due: SystemTime,
    time: SystemTime,
    is_by_hand: bool,
}

impl Start {
    pub(crate) fn new(
        expression: &str,
        max_early: Option<Duration>,
        time: SystemTime,
    ) -> Result<Start, Failure> {
        let schedule = Schedule::local(expression).map_err(slot::failure)?;
        let schedule = schedule.max_early(max_early.unwrap_or(Duration::MAX));
        let slot = schedule.slot_at(time).map_err(slot::failure)?;
        let due = slot_time(&slot).unwrap_or(time);
        // A line from a crontab usually redirects its output.
        let is_by_hand = terminal::shows_stderr() || std::io::stdin().is_terminal();
        Ok(Start { schedule, slot, due, time, is_by_hand })
    }

    /// A trial by hand may have another zone or schedule than the crontab, so it replaces nothing.
    pub(crate) fn announcement(&self) -> Option<JobChange> {
        announcement(&self.schedule, !self.is_by_hand)
    }

    fn distance(&self) -> Duration {
        self.due.duration_since(self.time).unwrap_or_else(|late| late.duration())
    }

    fn near(&self) -> Duration {
        NEAR.min(self.schedule.shortest_interval() / 2)
    }

    fn is_far(&self) -> bool {
        self.distance() >= self.schedule.shortest_interval()
            || (self.is_by_hand && self.distance() > self.near())
    }

    pub(crate) fn warn_if_early_by_hand(&self, key: &str) {
        if self.is_by_hand && self.due > self.time && self.distance() > self.near() {
            stdio::say(
                format!(
                    "palisade: {key}: taking slot {}, which is not due for {}. If this run succeeds, the \
                     scheduled run is skipped",
                    self.slot,
                    span(self.distance().as_millis() as u64)
                )
                .hint("with PALISADE_MAX_EARLY=5m, a start by hand gets the slot that has passed"),
            );
        }
    }

    /// Cron mails every line, so an ordinary skip stays silent.
    pub(crate) async fn explain_unusual_skip(&self, client: &Client, done: &SlotRun) {
        let near = self.near();
        let is_stale = Duration::from_millis(done.ago_ms) > near;
        if self.is_far() || (is_stale && Self::ran_unusually_early(client, done, near).await) {
            stdio::say(self.explanation(done));
        }
    }

    async fn ran_unusually_early(client: &Client, done: &SlotRun, near: Duration) -> bool {
        let record = tokio::time::timeout(READ_WITHIN, client.own_job_record(&done.key)).await;
        matches!(record, Ok(Ok(Some(record))) if is_unusually_early(&done.slot, &record.runs, near))
    }

    fn explanation(&self, done: &SlotRun) -> Diagnostic {
        let zone = jiff::tz::TimeZone::system();
        let distance = span(self.distance().as_millis() as u64);
        let when = if self.due > self.time {
            format!("is due in {distance}")
        } else {
            format!("was due {distance} ago")
        };
        let hint = match self.is_far() {
            true => "check that the scheduler uses the same times and zone",
            false => "the slot ran before it was due, probably by hand, which PALISADE_MAX_EARLY=5m prevents",
        };
        format!(
            "palisade: {}: nothing was run, because slot {} is {}. That slot {when}, by \
             --schedule in the time zone {}",
            done.key,
            self.slot,
            run_text(done),
            zone.iana_name().unwrap_or("of this host")
        )
        .hint(format!("{hint}. To run the job anyway, give --slot a new name"))
    }
}

fn is_unusually_early(slot: &str, runs: &[RunTimes], near: Duration) -> bool {
    let was_early = |run: &&RunTimes| {
        let ended = SystemTime::UNIX_EPOCH + Duration::from_millis(run.last_ms);
        slot_time(&run.slot).is_some_and(|due| due > ended + near)
    };
    let (own, others): (Vec<_>, Vec<_>) = runs.iter().partition(|run| run.slot.as_str() == slot);
    own.iter().any(was_early) && others.into_iter().take(RUNS).filter(was_early).count() < EARLY_RUNS
}

#[cfg(test)]
mod tests {
    use palisade_types::{Name, RunState};

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn an_early_run_is_unusual_unless_two_of_the_last_nine_were_early_too() {
        // Minutes before the due time, newest first.
        for (early, is_unusual) in [
            (&[6][..], true),
            (&[5], false),
            (&[0, 6], false),
            (&[6, 6, 5, 0], true),
            (&[6, 6, 0, 0, 0, 0, 0, 0, 0, 6], false),
            (&[6, 6, 0, 0, 0, 0, 0, 0, 0, 0, 6], true),
        ] {
            let run = |(day, minutes): (u32, &u32)| {
                let slot = Name::new(&format!("2027-01-{day}T04:00Z")).unwrap();
                let ended = slot_time(&slot).unwrap() - *minutes * MINUTE;
                let ms = ended.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis() as u64;
                RunTimes { slot, state: RunState::Done, first_ms: ms - 3_600_000, last_ms: ms }
            };
            let runs: Vec<_> = (10..=30).rev().zip(early).map(run).collect();
            assert_eq!(is_unusually_early("2027-01-30T04:00Z", &runs, NEAR), is_unusual, "{early:?}");
        }
    }

    #[test]
    fn a_start_is_far_from_its_slot_after_an_interval_and_by_hand_after_minutes() {
        for (expression, minutes, is_by_hand, is_far) in [
            ("0 4 * * *", 700, false, false),
            ("0 4 * * *", 6, true, true),
            ("0 4 * * *", 5, true, false),
            ("0 9-17 * * *", 59, false, false),
            ("0 9-17 * * *", 60, false, true),
        ] {
            let (schedule, due) = (Schedule::in_zone(expression, "UTC").unwrap(), SystemTime::UNIX_EPOCH);
            for time in [due + minutes * MINUTE, due - minutes * MINUTE] {
                let start = Start { schedule: schedule.clone(), slot: String::new(), due, time, is_by_hand };
                assert_eq!(start.is_far(), is_far, "{expression}, {minutes} minutes");
            }
        }
    }
}
