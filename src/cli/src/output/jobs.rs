//! Jobs with their results, their schedules and their missed runs: how they are shown.

use palisade_client::views::Job;
use palisade_client::{JobResult, RunState, SlotReport, SlotRun, SlotState};

use crate::output::row::rows;
use crate::output::stored::{RunJson, out_text, run_text};
use crate::output::time::TimeOfDay;
use crate::output::{span, word};

pub(crate) const HEADINGS: &[&str] = &["KEY", "LAST SLOT", "RESULT", "TRY", "TIME", "HOST", "NEXT DUE"];
const NEVER_RUN: &str = "has never run";

fn local(ms: u64) -> String {
    TimeOfDay::of_seconds(ms / 1_000).local()
}

fn ahead(ms: u64) -> String {
    match ms / 86_400_000 {
        days @ 2.. => format!("in {days} days"),
        _ => format!("in {}", span(ms)),
    }
}

fn not_run(slot: &SlotReport) -> Option<&'static str> {
    match slot.state {
        SlotState::Started(_) => None,
        SlotState::GivenUp => Some("given up"),
        _ => Some("missed"),
    }
}

/// The job's failure, unless its newest run shows it.
fn earlier_failure(job: &Job) -> Option<&SlotRun> {
    let result = job.result.as_ref()?;
    result.failure.as_ref().filter(|run| run.epoch != result.newest.epoch)
}

/// What a row adds for a job that needs attention because of its schedule or its processes.
fn troubles(job: &Job) -> String {
    let Some(report) = &job.report else { return String::new() };
    let running = report.slots.iter().filter(|it| it.state == SlotState::Started(RunState::Running));
    let stuck = running.filter_map(|it| Some(format!("; failed: cannot kill {}", it.unkillable.as_ref()?)));
    let missed =
        report.missed.iter().filter_map(|it| Some(format!("; {} slot {}", not_run(it)?, word(&it.slot))));
    stuck.chain(missed).chain(report.not_monitored.iter().map(|_| "; not monitored".to_owned())).collect()
}

/// A line for scripts.
pub(crate) fn text(job: &Job) -> String {
    let key = job.key.as_str();
    let Some(JobResult { newest: run, .. }) = &job.result else {
        return format!("{key:<24} {:<20} {:<25} {NEVER_RUN}{}", "-", "-", troubles(job));
    };
    let time = TimeOfDay::ago(run.ago_ms).local();
    let mut text = format!("{key:<24} {:<20} {time:<25} {}", word(&run.slot), run_text(run));
    text.extend(earlier_failure(job).map(|run| format!("; slot {} {}", word(&run.slot), run_text(run))));
    text.push_str(&troubles(job));
    text.extend(job.pause().map(|out| format!("; paused {}", out_text(out))));
    text
}

/// A row for a terminal.
pub(crate) fn cells(job: &Job) -> Vec<String> {
    let run = job.result.as_ref().map(|it| &it.newest);
    let mut result = run.map_or(NEVER_RUN.to_owned(), |run| run.state.to_string());
    result.extend(earlier_failure(job).map(|run| format!("; {} {}", run.slot, run.state)));
    result.push_str(&troubles(job));
    result.extend(job.pause().map(|_| "; paused"));
    let cells = [
        Some(job.key.to_string()),
        run.map(|run| run.slot.to_string()),
        Some(result),
        run.map(|run| run.tries.to_string()),
        run.map(|run| TimeOfDay::ago(run.ago_ms).local()),
        run.and_then(|run| run.owner.as_deref()).map(String::from),
        job.report.as_ref().and_then(|it| Some(ahead(it.next_due_ms?.saturating_sub(it.now_ms)))),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).into()
}

/// What there is to add to a description.
pub(crate) fn lines(job: &Job) -> Vec<String> {
    let failure = earlier_failure(job).map(|run| format!("failure   slot {} {}", run.slot, run_text(run)));
    let mut lines = Vec::from_iter(failure);
    let Some(report) = &job.report else { return lines };
    let source = if report.is_declared { ", by `palisade job expect`" } else { "" };
    lines.extend(match &report.schedule {
        Some(it) => {
            let zone = it.zone.iter().map(|zone| format!(" in {zone}"));
            let details: String = zone.chain(it.grace_ms.map(|ms| format!(", grace {}", span(ms)))).collect();
            Some(format!("schedule  {}{details}{source}", it.expression))
        }
        None => report.is_declared.then(|| format!("schedule  none{source}")),
    });
    lines.extend(report.not_monitored.iter().map(|why| format!("next due  not monitored: {why}")));
    lines.extend(report.next_due_ms.map(|due| format!("next due  {}", local(due))));
    for slot in &report.slots {
        let name = &slot.slot;
        lines.extend(not_run(slot).map(|how| format!("{how:<9} slot {name}, {}", local(slot.time_ms))));
        lines.extend(slot.killed.iter().map(|names| format!("killed    in slot {name}: {names}")));
        lines.extend(slot.unkillable.iter().map(|names| format!("survived  in slot {name}: {names}")));
    }
    let is_running = report.slots.iter().any(|it| it.state == SlotState::Started(RunState::Running));
    lines.extend(report.missed.iter().filter(|_| !is_running).map(|_| {
        format!("hint      if the job no longer runs, use `palisade job expect {} --none`", word(&job.key))
    }));
    lines
}

rows! {
    pub(crate) struct JobJson(job: &Job) {
        key: String = job.key.to_string(),
        ..newest: Option<RunJson> = job.result.as_ref().map(|it| RunJson::new(&it.newest)),
        ..state: JobStateJson = JobStateJson::new(job),
    }

    pub(crate) struct JobStateJson(job: &Job) {
        ?failure: Option<RunJson> = job.result.as_ref().and_then(|it| it.failure.as_ref()).map(RunJson::new),
        ?paused: Option<palisade_proxy::OutOfService> = job.pause().cloned().map(palisade_proxy::OutOfService::new),
        ..report: Option<palisade_proxy::JobReport> = job.report.as_ref().map(palisade_proxy::JobReport::new),
    }
}
