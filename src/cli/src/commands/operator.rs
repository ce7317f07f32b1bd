//! What the verbs that act on sessions and keys of others share: who acts, and how the result is told.

use std::collections::BTreeMap;
use std::fmt;

use palisade_client::{
    CallError, Client, Cursor, Operator, OwnerReport, ReportError, Revision, SessionId, SessionRow,
};
use palisade_types::{Diagnostic, Explain};
use serde_json::Value;

use super::lookalikes::Lookalikes;
use crate::args::{By, Global, variable};
use crate::connect;
use crate::connect::{advice, shards};
use crate::exit::{self, Failure};
use crate::output::row::Brief;
use crate::output::{self, Output};

pub(crate) fn operator_of(client: &Client, by: &By) -> Result<Operator, Failure> {
    let by = by.by.clone().unwrap_or_else(default_by);
    Ok(client.operator(&by)?)
}

pub(super) fn default_by() -> String {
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
pub(super) struct AsOf(pub(super) Cursor);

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
        let mut cutoff = operator.cutoff().await?;
        cutoff.revisions.iter_mut().zip(given).for_each(|((_, revision), given)| revision.0 = *given);
        Ok(AsOf(cutoff))
    }

    pub(super) fn json(&self) -> Value {
        if let [(_, revision)] = self.0.revisions[..] { revision.0.into() } else { self.to_string().into() }
    }
}

impl fmt::Display for AsOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            &self.0.revisions.iter().map(|(_, revision)| revision.to_string()).collect::<Vec<_>>().join(","),
        )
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
    failed
        .map_or(Ok(count), |error| Err(connect::failure_saying(&error, halfway(&error, as_of, count, words))))
}

/// The options that name each incarnation of an owner, a line for each.
fn choices(owner: &str, sessions: &[SessionRow]) -> String {
    let mut lives: BTreeMap<Option<&str>, Vec<&SessionRow>> = BTreeMap::new();
    sessions.iter().for_each(|row| lives.entry(row.incarnation.as_deref()).or_default().push(row));
    let choice = |(incarnation, rows): (Option<&str>, Vec<&SessionRow>)| {
        let sessions: Vec<String> = rows.iter().map(|row| row.session.to_string()).collect();
        let held: u64 = rows.iter().map(|row| u64::from(row.held)).sum();
        let which = match incarnation {
            Some(incarnation) => format!("--owner {owner} --incarnation {incarnation}"),
            // There is no way to name all that have none.
            None => sessions.iter().map(|id| format!("--session {id}")).collect::<Vec<_>>().join(" or "),
        };
        format!("\n  {which}  (session {}, holds {held})", sessions.join(", "))
    };
    lives.into_iter().map(choice).collect()
}

/// Why a report failed, how far it came, and how it is repeated.
fn halfway(error: &CallError, as_of: &AsOf, ended: usize, (deed, done): Words) -> Diagnostic {
    let why = advice::text(error);
    match error {
        CallError::Beyond { .. } => why.context(format!("no session was {done}, because --as-of is invalid")),
        CallError::Name { .. } => why,
        CallError::Namesakes { owner, sessions } => why.hint(format!(
            "choose the dead one from the list below, and add --as-of {as_of} if you use --owner. `palisade describe \
             KEY --json` shows which incarnation holds a lock{}",
            choices(owner, sessions)
        )),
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
    let message = Lookalikes::new(global, client).of_lock(key).await.unwrap_or_else(|| {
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
        let revisions = vec![(palisade_client::ShardId(0), Revision(42))];
        let as_of = AsOf(Cursor { cluster: palisade_client::ClusterIdentity(1), revisions });
        let outage = CallError::Unavailable { waited, last: "refused".into() };
        let text = halfway(&outage, &as_of, 7, REPORT);
        assert!(
            text.to_string().contains("7 sessions")
                && text.to_string().ends_with("Repeat the report with --as-of 42"),
            "{text}"
        );
        let beyond = CallError::Beyond { asked: Revision(42), end: Revision(9) };
        let text = halfway(&beyond, &as_of, 0, REPORT);
        assert!(
            text.to_string().contains("no session was reported dead") && !text.to_string().contains("Repeat"),
            "{text}"
        );
    }
}
