//! A row of `palisade history`.

use palisade_client::{Cause, KeyChange, Mode, RunState, Tenure, TenureRun, TransitionKind};
use palisade_os::clock;

use super::names;
use super::time::TimeOfDay;
use super::{span, word};
use crate::exit;

pub(crate) fn time(ms: u64) -> TimeOfDay {
    TimeOfDay::of_seconds(ms / 1_000)
}

/// Only the operator's reason is free text, and it ends the line.
pub(crate) fn tenure_text(tenure: &Tenure, asked: &str) -> String {
    let place = if tenure.key.as_str() == asked { String::new() } else { format!("{}: ", word(&tenure.key)) };
    let owner = tenure.owner.as_deref().map(|owner| format!("{}, ", word(owner))).unwrap_or_default();
    let proved = actor_text(tenure);
    let shared = if tenure.mode == Mode::Shared { ", shared" } else { "" };
    format!(
        "{} to {} ({})  {place}{owner}session {}{proved}, epoch {}{shared}, {}{}{}",
        time(tenure.from_ms).local(),
        tenure.end.map_or("now".to_owned(), |end| time(end.at_ms).local()),
        held_text(tenure),
        tenure.session,
        tenure.epoch,
        tenure.details.run.as_ref().map(run_text).unwrap_or_default(),
        end_text(tenure),
        names::operator_text(tenure.taken_by.as_ref())
    )
}

pub(crate) fn change_text(row: &Tenure, change: KeyChange) -> String {
    let owner = row.owner.as_deref().map(|owner| format!(" by {}", word(owner))).unwrap_or_default();
    let (time, revision) = (time(row.from_ms).local(), row.position().revision);
    format!("{time}  {}{owner}{}, revision {revision}", change.word(), actor_text(row))
}

fn actor_text(tenure: &Tenure) -> String {
    let address = tenure.actor.as_ref().and_then(|actor| actor.from.as_deref());
    names::text(tenure.actor.as_ref()) + &address.map(|it| format!(" from {it}")).unwrap_or_default()
}

fn held_text(tenure: &Tenure) -> String {
    let held = span(tenure.held_until_ms().unwrap_or_else(clock::wall_ms).saturating_sub(tenure.from_ms));
    match (tenure.details.outage, tenure.details.quarantine.and_then(|it| it.since_ms)) {
        (Some(_), _) => format!("at least {held} before the outage"),
        (_, Some(_)) => format!("{held} before the quarantine"),
        _ => held,
    }
}

fn run_text(TenureRun { slot, state }: &TenureRun) -> String {
    let is_late = *state == RunState::of_status(exit::TOO_LONG);
    let meaning = if is_late { " (over --max-time, or the command's own timeout)" } else { "" };
    format!("slot {} {state}{meaning}, ", word(slot))
}

fn end_text(tenure: &Tenure) -> String {
    let death = |cause| match (cause, tenure.details.outage) {
        (Cause::Expired { .. }, Some(outage)) => format!(
            "session ended (expired in an outage of the cluster, between {} and {})",
            time(outage.from_ms).local(),
            time(outage.until_ms).local()
        ),
        _ => format!("session ended ({cause})"),
    };
    let how = tenure.end.map(|end| match end.how {
        TransitionKind::SessionEnded(cause) if tenure.details.quarantine.is_some() => cause.to_string(),
        TransitionKind::SessionEnded(cause) => death(cause),
        TransitionKind::Forced => "released by force".to_owned(),
        TransitionKind::Downgraded => "turned into a shared lock".to_owned(),
        _ if tenure.details.is_overheld => "released because its maximum hold time was over".to_owned(),
        TransitionKind::Granted | TransitionKind::Released => "released".to_owned(),
    });
    match (tenure.details.quarantine, how) {
        (Some(quarantine), None) => format!("{}, in quarantine", death(quarantine.cause)),
        (Some(quarantine), Some(how)) => {
            format!("{}, then in quarantine until {how}", death(quarantine.cause))
        }
        (None, Some(how)) => how,
        (None, None) if tenure.taken_by.is_some() => "still held, but its session has ended".to_owned(),
        (None, None) => "still held".to_owned(),
    }
}
