//! What a key stores beyond its holders, a note and the slots of a job: how both are read and shown.

use std::collections::BTreeSet;

use palisade_client::{
    CallError, Class, Client, Description, LockRow, Note, NoteRow, Refusal, RunState, SlotRun,
};
use palisade_types::limits::PAGE_ROWS_MAX;
use serde_json::{Value, json};

use crate::args::How;
use crate::commands::reads::ask;
use crate::connect;
use crate::exit::Failure;
use crate::output::{bytes_text, hex_unless_text, span, word};

/// The answer, or none from a node of an older release. Its cluster has neither notes nor jobs.
pub(crate) fn if_supported<T>(answer: Result<T, CallError>) -> Result<Option<T>, Failure> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(CallError::Refused(Refusal::NotYet { .. })) => Ok(None),
        Err(error) => Err(connect::failure(&error)),
    }
}

/// The note and the slots of one key.
#[derive(Default)]
pub(crate) struct Stored {
    pub(crate) note: Option<Note>,
    /// Newest first. A job has at least one.
    pub(crate) runs: Vec<SlotRun>,
}

impl Stored {
    /// Reads the note and at most so many slots.
    pub(crate) async fn read(
        client: &Client,
        how: How,
        of: &Description,
        slots: u32,
    ) -> Result<Stored, Failure> {
        let mut stored = Stored::default();
        let Some(class) = of.class else { return Ok(stored) };
        stored.note = if_supported(ask!(how, client, note(&of.key)))?.and_then(|answer| answer.value);
        let mut left = if class == Class::Fenced { slots } else { 0 };
        while left > 0 {
            let before = stored.runs.last().map(|run| run.epoch);
            let page = ask!(how, client, runs(&of.key, before, left.min(PAGE_ROWS_MAX)));
            let Some(page) = if_supported(page)? else { break };
            left = if page.more { left.saturating_sub(page.rows.len() as u32) } else { 0 };
            stored.runs.extend(page.rows);
        }
        Ok(stored)
    }

    pub(crate) fn is_job(&self) -> bool {
        !self.runs.is_empty()
    }

    /// Adds what there is to a description.
    pub(crate) fn add_to(&self, mut description: Value) -> Value {
        if let Some(note) = &self.note {
            description["note"] = note_json(note);
        }
        if self.is_job() {
            description["slots"] = self.runs.iter().map(run_json).collect();
        }
        description
    }

    /// The same for people.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let note = self
            .note
            .iter()
            .map(|note| format!("note      epoch {}: {}", note.epoch, bytes_text(&note.value)));
        let heading = self.is_job().then(|| "last slots, newest first".to_owned());
        note.chain(heading).chain(self.runs.iter().map(|run| format!("  {} {}", run.slot, run_text(run))))
    }
}

/// The jobs among rows that follow the key `after`. The cluster lists a job as a fenced lock.
pub(crate) async fn jobs_among(
    client: &Client,
    how: How,
    mut after: Option<String>,
    rows: &[LockRow],
) -> Result<BTreeSet<String>, Failure> {
    let last = rows.iter().rfind(|row| row.class == Class::Fenced).map(|row| row.key.as_str());
    let mut jobs = BTreeSet::new();
    while after.as_deref() < last {
        let page = ask!(how, client, jobs("", after.as_deref(), PAGE_ROWS_MAX));
        let Some(page) = if_supported(page)? else { break };
        jobs.extend(page.rows.iter().map(|run| run.key.to_string()));
        if !page.more {
            break;
        }
        after = jobs.last().cloned();
    }
    Ok(jobs)
}

pub(crate) fn class_name(class: Class, is_job: bool) -> String {
    if is_job { "once".to_owned() } else { class.to_string() }
}

/// A note as an object. Bytes that are no text are given in hexadecimal.
pub(crate) fn note_json(note: &Note) -> Value {
    let text = std::str::from_utf8(&note.value).ok();
    json!({ "value": text, "hex": hex_unless_text(&note.value), "epoch": note.epoch.0 })
}

pub(crate) fn keyed_note_json(key: &str, note: Option<&Note>) -> Value {
    let mut object = note.map_or_else(|| json!({ "value": null, "hex": null, "epoch": null }), note_json);
    object["key"] = key.into();
    object
}

/// Over the rows of [`note_text`].
pub(crate) const NOTES_HEADING: &str = "KEY                              WRITTEN UNDER  NOTE";

pub(crate) fn note_text(row: &NoteRow) -> String {
    format!("{:<32} epoch {:<8} {}", row.key.as_str(), row.note.epoch.0, bytes_text(&row.note.value))
}

/// Over the rows of [`job_text`].
pub(crate) const JOBS_HEADING: &str = "KEY                      LAST SLOT            RUN";

pub(crate) fn job_text(run: &SlotRun) -> String {
    format!("{:<24} {:<20} {}", run.key.as_str(), word(&run.slot), run_text(run))
}

pub(crate) fn job_json(run: &SlotRun) -> Value {
    let mut object = run_json(run);
    object["key"] = run.key.as_str().into();
    object
}

fn run_json(run: &SlotRun) -> Value {
    let (state, status) = match run.state {
        RunState::Running => ("running", None),
        RunState::Done => ("done", Some(0)),
        RunState::Failed(status) => ("failed", Some(status.get())),
        RunState::Lost => ("lost", None),
    };
    json!({
        "slot": run.slot.as_str(),
        "state": state,
        "status": status,
        "tries": run.tries,
        "epoch": run.epoch.0,
        "owner": run.owner.as_deref(),
        "ago_ms": run.ago_ms,
    })
}

/// How, when and where a run went.
pub(crate) fn run_text(run: &SlotRun) -> String {
    let owner = run.owner.as_deref().map(|owner| format!("{}, ", word(owner))).unwrap_or_default();
    let when = match run.state {
        RunState::Running => format!("for {}", span(run.ago_ms)),
        _ => format!("{} ago", span(run.ago_ms)),
    };
    format!("{} ({when}, {owner}try {}, epoch {})", run.state, run.tries, run.epoch)
}
