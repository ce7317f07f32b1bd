//! `palisade job expect`: declares when a job must run.

use std::time::Duration;

use clap::Args;
use palisade_client::views::{self, Job};
use palisade_client::{Client, Key, Schedule, ScheduleError};
use palisade_types::Explain;

use super::service::{judged, say};
use super::slot;
use crate::args::{Global, duration};
use crate::connect;
use crate::exit::Failure;
use crate::output::row::Brief;
use crate::output::span;
use crate::output::time::TimeOfDay;

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("when").args(["schedule", "none", "auto"]).required(true))]
pub(crate) struct ExpectArgs {
    /// The key of the job.
    pub(crate) key: String,
    /// Expect a run at each time of this cron schedule, such as '0 4 * * *'.
    #[arg(long, value_name = "CRON")]
    pub(crate) schedule: Option<String>,
    /// Read the schedule in this time zone, such as Europe/Berlin [default: this host's zone].
    #[arg(long, value_name = "ZONE", conflicts_with_all = ["none", "auto"])]
    pub(crate) zone: Option<String>,
    /// Report a run that has not started this long after it was due [default: learned from recent starts].
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with_all = ["none", "auto"])]
    pub(crate) grace: Option<Duration>,
    /// Expect no runs, until the job next runs with --schedule.
    #[arg(long)]
    pub(crate) none: bool,
    /// Learn the grace from the job's recent starts again.
    #[arg(long)]
    pub(crate) auto: bool,
}

pub(super) async fn run(global: &Global, client: &Client, args: &ExpectArgs) -> Result<u8, Failure> {
    let key = &*args.key;
    let operator = client.operator("palisade").map_err(|error| connect::failure(&error))?;
    let (done, state) = match &args.schedule {
        Some(expression) => {
            let schedule = schedule(expression, args.zone.as_deref())?;
            (operator.expect(key, &schedule, args.grace).await, "is expected to run")
        }
        None if args.none => (operator.expect_nothing(key).await, "is not expected to run"),
        None => (operator.expect_own_schedule(key).await, "follows the schedule that its hosts store"),
    };
    let revision = judged(key, done)?;
    // `operate` alone does not allow this read.
    let job = async { views::job(client, &Key::new(key).ok()?).await.ok() };
    let rest = job.await.map(|job| remarks(job.as_ref())).unwrap_or_default();
    let row = Brief::Expected { key, expected: !args.none, revision: revision.0 };
    say(global, row, revision, &format!("{key} {state}"), &rest)
}

fn schedule(expression: &str, zone: Option<&str>) -> Result<Schedule, Failure> {
    let schedule =
        zone.map_or_else(|| Schedule::local(expression), |zone| Schedule::in_zone(expression, zone));
    schedule.and_then(|schedule| schedule.slot().map(|_| schedule)).map_err(|error| match error {
        ScheduleError::Zone(_) if zone.is_some() => Failure::usage(error.context("--zone")),
        error => slot::failure(error),
    })
}

/// Shows a wrong zone or a misspelled key while the user still looks.
fn remarks(job: Option<&Job>) -> String {
    let report = job.and_then(|job| job.report.as_ref());
    let schedule = report.and_then(|it| it.schedule.as_ref());
    let next =
        report.and_then(|it| Some((it.next_due_ms?, schedule?.zone.as_deref()?))).map(|(due, zone)| {
            format!(
                "the schedule is in {zone}, and is next due at {}",
                TimeOfDay::of_seconds(due / 1_000).local()
            )
        });
    let grace = schedule.and_then(|it| it.grace_ms).map(|ms| format!("a run may start {} late", span(ms)));
    let none = (job.is_some() && schedule.is_none()).then(|| "no schedule is monitored now".to_owned());
    let never =
        job.is_none_or(|job| job.result.is_none()).then(|| "no job with this key has run yet".to_owned());
    [next, grace, none, never].into_iter().flatten().collect::<Vec<_>>().join("; ")
}
