//! Jobs with their results, their schedules and their missed runs: how they are shown.

use palisade_client::{JobReport, JobResult, Key, OutOfService, RunState, SlotReport, SlotRun, SlotState};

use crate::output::row::rows;
use crate::output::stored::{RunJson, out_text, run_text};
use crate::output::time::TimeOfDay;
use crate::output::{span, word};

pub(crate) const HEADINGS: &[&str] = &["KEY", "LAST SLOT", "RESULT", "TRY", "TIME", "HOST", "NEXT DUE"];
const NEVER_RUN: &str = "has never run";

pub(crate) struct Job {
    pub(crate) key: Key,
    /// Absent if the job is expected, but has never run.
    pub(crate) result: Option<JobResult>,
    /// Absent if the job appeared between the two reads.
    pub(crate) report: Option<JobReport>,
}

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

impl Job {
    pub(crate) fn pause(&self) -> Option<&OutOfService> {
        self.result.as_ref()?.paused.as_ref()
    }

    /// The job's failure, unless its newest run shows it.
    fn earlier_failure(&self) -> Option<&SlotRun> {
        let result = self.result.as_ref()?;
        result.failure.as_ref().filter(|run| run.epoch != result.newest.epoch)
    }

    /// What a row adds for a job that needs attention because of its schedule or its processes.
    fn troubles(&self) -> String {
        let Some(report) = &self.report else { return String::new() };
        let running = report.slots.iter().filter(|it| it.state == SlotState::Started(RunState::Running));
        let stuck =
            running.filter_map(|it| Some(format!("; failed: cannot kill {}", it.unkillable.as_ref()?)));
        let missed =
            report.missed.iter().filter_map(|it| Some(format!("; {} slot {}", not_run(it)?, word(&it.slot))));
        stuck.chain(missed).chain(report.not_monitored.iter().map(|_| "; not monitored".to_owned())).collect()
    }

    /// A line for scripts.
    pub(crate) fn text(&self) -> String {
        let key = self.key.as_str();
        let Some(JobResult { newest: run, .. }) = &self.result else {
            return format!("{key:<24} {:<20} {:<25} {NEVER_RUN}{}", "-", "-", self.troubles());
        };
        let time = TimeOfDay::ago(run.ago_ms).local();
        let mut text = format!("{key:<24} {:<20} {time:<25} {}", word(&run.slot), run_text(run));
        text.extend(
            self.earlier_failure().map(|run| format!("; slot {} {}", word(&run.slot), run_text(run))),
        );
        text.push_str(&self.troubles());
        text.extend(self.pause().map(|out| format!("; paused {}", out_text(out))));
        text
    }

    /// A row for a terminal.
    pub(crate) fn cells(&self) -> Vec<String> {
        let run = self.result.as_ref().map(|it| &it.newest);
        let mut result = run.map_or(NEVER_RUN.to_owned(), |run| run.state.to_string());
        result.extend(self.earlier_failure().map(|run| format!("; {} {}", run.slot, run.state)));
        result.push_str(&self.troubles());
        result.extend(self.pause().map(|_| "; paused"));
        let cells = [
            Some(self.key.to_string()),
            run.map(|run| run.slot.to_string()),
            Some(result),
            run.map(|run| run.tries.to_string()),
            run.map(|run| TimeOfDay::ago(run.ago_ms).local()),
            run.and_then(|run| run.owner.as_deref()).map(String::from),
            self.report.as_ref().and_then(|it| Some(ahead(it.next_due_ms?.saturating_sub(it.now_ms)))),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).into()
    }

    /// What there is to add to a description.
    pub(crate) fn lines(&self) -> Vec<String> {
        let failure =
            self.earlier_failure().map(|run| format!("failure   slot {} {}", run.slot, run_text(run)));
        let mut lines = Vec::from_iter(failure);
        let Some(report) = &self.report else { return lines };
        let source = if report.is_declared { ", by `palisade job expect`" } else { "" };
        lines.extend(match &report.schedule {
            Some(it) => {
                let zone = it.zone.iter().map(|zone| format!(" in {zone}"));
                let details: String =
                    zone.chain(it.grace_ms.map(|ms| format!(", grace {}", span(ms)))).collect();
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
            format!(
                "hint      if the job no longer runs, use `palisade job expect {} --none`",
                word(&self.key)
            )
        }));
        lines
    }
}

rows! {
    pub(crate) struct JobJson(job: &Job) {
        key: String = job.key.to_string(),
        ..newest: Option<RunJson> = job.result.as_ref().map(|it| RunJson::new(&it.newest)),
        ..state: JobStateJson = JobStateJson::new(job),
    }

    pub(crate) struct JobStateJson(job: &Job) {
        ?failure: Option<RunJson> = job.result.as_ref().and_then(|it| it.failure.as_ref()).map(RunJson::new),
        ?paused: Option<palisade_proxy::OutOfService> = job.pause().cloned().map(Into::into),
        ..report: Option<palisade_proxy::JobReport> = job.report.as_ref().map(Into::into),
    }
}
