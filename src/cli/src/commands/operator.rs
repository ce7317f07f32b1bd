//! What the verbs that act on sessions and keys of others share: who acts, and how the result is told.

use std::fmt;

use palisade_client::{CallError, Client, Cursor, Operator, OwnerReport, ReportError, Revision, SessionId};
use palisade_types::{Diagnostic, Explain};
use serde_json::Value;

use super::lookalikes::Lookalikes;
use crate::args::{By, Global, How, variable};
use crate::connect;
use crate::connect::{advice, shards};
use crate::exit::{self, Failure};
use crate::output::row::Brief;
use crate::output::{self, Output};

pub(crate) fn operator_of(client: &Client, by: &By) -> Result<Operator, Failure> {
    let by = by.by.clone().unwrap_or_else(default_by);
    Ok(client.operator(&by)?)
}

fn default_by() -> String {
    let user = variable("USER").or_else(|| variable("LOGNAME"));
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    format!("{user}@{}", connect::host())
}

pub(super) fn session_id(text: &str) -> Result<SessionId, Failure> {
    text.parse().map_err(|e| Failure::usage(format!("invalid session ID {text:?}: {e}")))
}

/// Says what was done, and under which revision it is on record.
pub(super) fn say_done(global: &Global, action: Revision, what: &str) -> Result<u8, Failure> {
    output::conclude(global, Brief::Action { action: action.0 }, format!("{what} (action {action})"))
}

/// Says that a session is ended, or else that some of its parts may be.
pub(super) async fn say_ended(
    global: &Global,
    client: &Client,
    session: SessionId,
    done: Result<Revision, CallError>,
) -> Result<u8, Failure> {
    match done {
        Err(error) if !error.is_final() && shards::are_several(client).await => {
            let message = advice::text(&error)
                .hint("the session may have ended in only some shards. Run the command again");
            Err(connect::failure_saying(&error, message))
        }
        done => say_done(global, done?, &format!("session {session} is ended")),
    }
}

/// Up to where sessions are meant. It prints as `--as-of` takes it.
pub(super) enum AsOf {
    One(Revision),
    Shards(Cursor),
}

impl AsOf {
    /// What is given, or else the present.
    pub(super) async fn new(client: &Client, operator: &Operator, given: &[u64]) -> Result<AsOf, Failure> {
        let shards = client.shards().await?;
        if !given.is_empty() && given.len() != shards as usize {
            return Err(Failure::usage(
                format!(
                    "--as-of needs one revision for each shard, and this cluster has \
                     {shards}; no session was ended"
                )
                .hint("copy the value that the first attempt printed"),
            ));
        }
        Ok(match (shards, given) {
            (1, [revision]) => AsOf::One(Revision(*revision)),
            (1, _) => AsOf::One(operator.as_of().await?),
            _ => {
                let mut cutoff = operator.cutoff().await?;
                cutoff.revisions.iter_mut().zip(given).for_each(|((_, revision), given)| revision.0 = *given);
                AsOf::Shards(cutoff)
            }
        })
    }

    pub(super) fn json(&self) -> Value {
        match self {
            AsOf::One(revision) => revision.0.into(),
            AsOf::Shards(_) => self.to_string().into(),
        }
    }
}

impl fmt::Display for AsOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AsOf::One(revision) => revision.fmt(f),
            AsOf::Shards(cutoff) => {
                let each: Vec<String> =
                    cutoff.revisions.iter().map(|(_, revision)| revision.to_string()).collect();
                f.write_str(&each.join(","))
            }
        }
    }
}

/// What messages call the ending of several sessions, and what they say has happened to a session.
pub(super) type Words = (&'static str, &'static str);
pub(super) const REPORT: Words = ("report", "reported dead");

/// Prints the sessions that were ended, also after a failure, and returns their number.
pub(super) fn say_all_ended(
    global: &Global,
    report: Result<OwnerReport, ReportError>,
    as_of: &AsOf,
    words: Words,
) -> Result<usize, Failure> {
    let (ended, failed) = match report {
        Ok(report) => (report.ended, None),
        Err(failed) => (failed.ended, Some(failed.error)),
    };
    let (count, mut out) = (ended.len(), Output::new(global.json));
    for session in &ended {
        out.line(Brief::Ended { ended: session.to_string() }, || format!("session {session} is ended"))?;
    }
    if failed.is_none() {
        out.line(Brief::Reported { sessions: count, as_of: as_of.json() }, || {
            format!("{count} sessions ended; to repeat this {}, add --as-of {as_of}", words.0)
        })?;
    }
    out.flush()?;
    failed.map_or(Ok(count), |error| Err(report_failure(&error, as_of, count, words)))
}

pub(super) fn report_failure(error: &CallError, as_of: &AsOf, ended: usize, words: Words) -> Failure {
    connect::failure_saying(error, halfway(error, as_of, ended, words))
}

/// Why a report failed, how far it came, and how it is repeated.
fn halfway(error: &CallError, as_of: &AsOf, ended: usize, (deed, done): Words) -> Diagnostic {
    let why = advice::text(error);
    match error {
        CallError::Beyond { .. } => why.context(format!("no session was {done}, because --as-of is invalid")),
        CallError::Name { .. } => why,
        _ => why.hint(format!(
            "{ended} sessions are known to have ended. Repeat the {deed} with --as-of {as_of}"
        )),
    }
}

/// Whether a key is known to have no record now.
pub(super) async fn has_no_record(client: &Client, key: &str) -> bool {
    client.describe(key).await.is_ok_and(|answer| answer.value.class.is_none())
}

pub(super) async fn no_such_key(global: &Global, client: &Client, key: &str) -> Failure {
    let message = Lookalikes::new(global, client, How::default()).of_lock(key).await.unwrap_or_else(|| {
        format!("there is no such key: {key} has no record").hint("run `palisade locks` to list the keys")
    });
    Failure::new(exit::REFUSED, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_that_fails_says_how_to_repeat_it_unless_nothing_was_begun() {
        let waited = std::time::Duration::from_secs(10);
        let outage = CallError::Unavailable { waited, last: "refused".into() };
        let text = halfway(&outage, &AsOf::One(Revision(42)), 7, REPORT);
        assert!(
            text.to_string().contains("7 sessions")
                && text.to_string().ends_with("Repeat the report with --as-of 42"),
            "{text}"
        );
        let beyond = CallError::Beyond { asked: Revision(42), end: Revision(9) };
        let text = halfway(&beyond, &AsOf::One(Revision(42)), 0, REPORT);
        assert!(
            text.to_string().contains("no session was reported dead") && !text.to_string().contains("Repeat"),
            "{text}"
        );
    }
}
