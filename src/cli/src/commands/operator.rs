//! The verbs that act on sessions and keys of others, `report-dead`, `evict`, `force-release` and `retire`,
//! and `acts`, the record of what was done.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use palisade_client::{
    ActionRow, CallError, Client, Cursor, Epoch, Operator, OwnerReport, Refusal, ReportError, Revision,
    SessionId, SessionRow, ShardId,
};
use palisade_types::caller::NAME_KINDS;
use palisade_types::{CompactSort, Diagnostic, Explain};
use serde_json::Value;

use super::lookalikes::Lookalikes;
use super::{access, reads};
use crate::args::{
    ActsArgs, By, EvictArgs, ForceReleaseArgs, Global, How, ReportDeadArgs, RetireArgs, Why, variable,
};
use crate::connect;
use crate::connect::{advice, shards};
use crate::exit::{self, Failure};
use crate::output::row::{Brief, in_shard, rows};
use crate::output::stored::{NoteJson, Stored};
use crate::output::table::Table;
use crate::output::{self, ActJson, Output, columns, remark};
use crate::process;

const PAGE_ROWS: u32 = 1_000;

pub(crate) fn operator_of(client: &Client, by: &By) -> Result<Operator, Failure> {
    let by = by.by.clone().unwrap_or_else(default_by);
    Ok(client.operator(&by)?)
}

fn default_by() -> String {
    let user = variable("USER").or_else(|| variable("LOGNAME"));
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    format!("{user}@{}", connect::host())
}

fn session_id(text: &str) -> Result<SessionId, Failure> {
    text.parse().map_err(|e| Failure::usage(format!("invalid session ID {text:?}: {e}")))
}

/// Says what was done, and under which revision it is on record.
fn say_done(global: &Global, action: Revision, what: &str) -> Result<u8, Failure> {
    output::conclude(global, Brief::Action { action: action.0 }, format!("{what} (action {action})"))
}

/// Says that a session is ended, or else that some of its parts may be.
async fn say_ended(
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

/// Ends the sessions of the dead.
pub(crate) async fn report_dead(global: &Global, args: &ReportDeadArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let operator = operator_of(&client, &args.by)?;
    if let Some(session) = &args.session {
        let session = session_id(session)?;
        let done = operator.report_dead(session, &args.evidence).await;
        return say_ended(global, &client, session, done).await;
    }
    report_owner(global, &operator, &AsOf::new(&client, &operator, &args.as_of).await?, args).await
}

/// Up to where sessions are meant. It prints as `--as-of` takes it.
enum AsOf {
    One(Revision),
    Shards(Cursor),
}

impl AsOf {
    /// What is given, or else the present.
    async fn new(client: &Client, operator: &Operator, given: &[u64]) -> Result<AsOf, Failure> {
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

    fn json(&self) -> Value {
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

/// Says which sessions are meant, and only then acts: whatever happens, whoever reads this can repeat the report without
/// meeting a successor.
async fn report_owner(
    global: &Global,
    operator: &Operator,
    as_of: &AsOf,
    args: &ReportDeadArgs,
) -> Result<u8, Failure> {
    let (owner, incarnation) = (args.owner.as_deref().unwrap_or_default(), args.incarnation.as_deref());
    if incarnation.is_none() {
        let meant = match as_of {
            AsOf::One(revision) => operator.sessions_of(owner, None, *revision).await,
            AsOf::Shards(cutoff) => operator.sessions_at(owner, None, cutoff).await,
        };
        refuse_namesakes(owner, as_of, &meant.map_err(|e| report_failure(&e, as_of, 0, REPORT))?)?;
    }
    remark(format!("reporting as of revision {as_of}; to repeat this report, add --as-of {as_of}"));
    let report = match as_of {
        AsOf::One(revision) => {
            operator.report_owner_dead(owner, incarnation, *revision, &args.evidence).await
        }
        AsOf::Shards(cutoff) => {
            operator.report_owner_dead_at(owner, incarnation, cutoff, &args.evidence).await
        }
    };
    if say_all_ended(global, report, as_of, REPORT)? == 0 {
        let which =
            incarnation.map_or(String::new(), |incarnation| format!(" with incarnation {incarnation}"));
        remark(
            format!(
                "no session was reported dead: owner {owner}{which} has no live session that was \
                 opened up to that revision"
            )
            .hint("run `palisade sessions` to list the owners"),
        );
    }
    Ok(0)
}

/// What messages call the ending of several sessions, and what they say has happened to a session.
type Words = (&'static str, &'static str);
const REPORT: Words = ("report", "reported dead");
const EVICTION: Words = ("eviction", "evicted");

/// Prints the sessions that were ended, also after a failure, and returns their number.
fn say_all_ended(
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

fn report_failure(error: &CallError, as_of: &AsOf, ended: usize, words: Words) -> Failure {
    connect::failure_saying(error, halfway(error, as_of, ended, words))
}

/// One owner may be several processes, as in containers that share a host name. Who is meant must then be said, or the
/// living end with the dead.
fn refuse_namesakes(owner: &str, as_of: &AsOf, meant: &[SessionRow]) -> Result<(), Failure> {
    let mut lives: BTreeMap<Option<&str>, Vec<&SessionRow>> = BTreeMap::new();
    for row in meant {
        lives.entry(row.incarnation.as_deref()).or_default().push(row);
    }
    if lives.len() < 2 {
        return Ok(());
    }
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
    let count = lives.len();
    let choices: String = lives.into_iter().map(choice).collect();
    Err(Failure::usage(
        format!(
            "no session was reported dead: owner {owner} has {count} incarnations, and \
             some may still be alive"
        )
        .hint(format!(
            "choose the dead one from the list below, and add --as-of {as_of} if you use --owner. `palisade \
             describe KEY --json` shows which incarnation holds a lock{choices}"
        )),
    ))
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

/// Ends a session.
pub(crate) async fn evict(global: &Global, args: &EvictArgs) -> Result<u8, Failure> {
    let Some(session) = &args.session else { return evict_name(global, args).await };
    if NAME_KINDS.iter().any(|kind| session.starts_with(kind)) {
        return Err(Failure::usage(
            format!("{session:?} is not a session ID").hint("to end all sessions of a name, use --name"),
        ));
    }
    let session = session_id(session)?;
    let client = connect::client(global)?;
    let done = operator_of(&client, &args.by)?.evict(session, &args.reason).await;
    say_ended(global, &client, session, done).await
}

async fn evict_name(global: &Global, args: &EvictArgs) -> Result<u8, Failure> {
    let caller = access::caller("--name", args.name.as_slice())?;
    let (name, client) = (caller.name(), connect::client(global)?);
    let operator = operator_of(&client, &args.by)?;
    let as_of = AsOf::new(&client, &operator, &args.as_of).await?;
    let cutoff = match &as_of {
        AsOf::Shards(cutoff) => cutoff.clone(),
        AsOf::One(revision) => {
            let mut cutoff = operator.cutoff().await?;
            cutoff.revisions.iter_mut().for_each(|(_, it)| *it = *revision);
            cutoff
        }
    };
    remark(format!("evicting as of revision {as_of}; to repeat this eviction, add --as-of {as_of}"));
    let report = operator.evict_name(name, &cutoff, &args.reason).await;
    if say_all_ended(global, report, &as_of, EVICTION)? == 0 {
        remark(
            format!(
                "no session was evicted: {} has no live session that was opened up to that revision",
                output::word(name)
            )
            .hint("give the exact name that `palisade sessions` shows, which is the first name of a client"),
        );
    }
    Ok(0)
}

/// Takes a key from a grant.
pub(crate) async fn force_release(global: &Global, args: &ForceReleaseArgs) -> Result<u8, Failure> {
    let ForceReleaseArgs { key, epoch, reason, by } = args;
    let client = connect::client(global)?;
    let done = operator_of(&client, by)?.force_release(key, Epoch(*epoch), reason).await;
    if let Err(CallError::Refused(Refusal::NotHeld { .. })) = &done
        && has_no_record(&client, key).await
    {
        return Err(no_such_key(global, &client, key).await);
    }
    let what = format!(
        "{key} is released from epoch {epoch}; the old holder is notified as soon as it can be reached, and \
         only the fence stops its writes in progress"
    );
    say_done(global, done?, &what)
}

/// Whether a key is known to have no record now.
async fn has_no_record(client: &Client, key: &str) -> bool {
    client.describe(key).await.is_ok_and(|answer| answer.value.class.is_none())
}

async fn no_such_key(global: &Global, client: &Client, key: &str) -> Failure {
    let message = Lookalikes::new(global, client, How::default()).of_lock(key).await.unwrap_or_else(|| {
        format!("there is no such key: {key} has no record").hint("run `palisade locks` to list the keys")
    });
    Failure::new(exit::REFUSED, message)
}

/// Forgets an idle key: the record it has when this begins, and no later one; and its claims to resources,
/// which a key may have whose record was reclaimed.
pub(crate) async fn retire(global: &Global, args: &RetireArgs) -> Result<u8, Failure> {
    let RetireArgs { key, epoch, why: Why { reason, by } } = args;
    let client = connect::client(global)?;
    let operator = operator_of(&client, by)?;
    let (epoch, removed) = to_retire(&client, key, epoch.map(Epoch)).await?;
    let done = operator.retire(key, epoch, reason).await;
    match &done {
        Err(CallError::Refused(Refusal::NotAtEpoch { .. })) if has_no_record(&client, key).await => {
            return Err(no_such_key(global, &client, key).await);
        }
        // It may have been done.
        Err(error) if !error.is_final() => {
            let message = advice::text(error)
                .hint(format!("the key may have been retired. Retry with --epoch {epoch}"));
            return Err(connect::failure_saying(error, message));
        }
        _ => {}
    }
    let action = done?;
    let mut text = format!(
        "{key} has no record any more, and claims no resource; the last epoch was {epoch} (action {action})"
    );
    if let Some(note) = &removed.note {
        text += &format!("\nremoved its note: {}", output::bytes_text(&note.value));
    }
    if removed.is_job() {
        text += &format!("\nremoved its slots, which can now run again: {}", removed.runs.len());
    }
    if removed.is_out_of_service() {
        text += "\nremoved its pause or its drained places: the next caller creates the job or pool again, \
            fully in service";
    }
    output::conclude(global, RetiredJson::new(action, &removed), text)
}

rows! {
    struct RetiredJson(action: Revision, removed: &Stored) {
        action: u64 = action.0,
        ?removed_note: Option<NoteJson> = removed.note.is_some().then(|| NoteJson::new(removed.note.as_ref())),
        ?removed_slots: Option<usize> = removed.is_job().then_some(removed.runs.len()),
    }
}

/// The epoch that is meant, and what is known to go with its record.
async fn to_retire(client: &Client, key: &str, given: Option<Epoch>) -> Result<(Epoch, Stored), Failure> {
    match (client.describe(key).await.map(|answer| answer.value), given) {
        // A repeated command may read a newer record, which stays.
        (Ok(record), Some(epoch)) if epoch != record.epoch => Ok((epoch, Stored::default())),
        (Ok(record), _) => Ok((record.epoch, Stored::read(client, How::default(), &record, u32::MAX).await?)),
        (Err(error), Some(epoch)) if error.is_not_allowed() => Ok((epoch, Stored::default())),
        (Err(error), None) if error.is_not_allowed() => {
            let hint = "add --epoch. The command then needs only the `operate` permission";
            Err(connect::failure_saying(&error, error.hint_instead(hint)))
        }
        (Err(error), _) => Err(connect::failure(&error)),
    }
}

/// What operators did, the oldest first. Each shard has a record, and revisions, of its own.
pub(crate) async fn acts(global: &Global, args: &ActsArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    let shards = client.shard(args.shards.shard.first().copied().unwrap_or_default()).shards().await?;
    let meant = args.shards.among(shards)?;
    if args.after > 0 && meant.len() > 1 {
        return Err(Failure::usage(
            "--after needs a single shard, because each shard has its own revisions"
                .hint("choose one with --shard"),
        ));
    }
    let (mut out, mut said) = (Output::new(global.json), None);
    let mut all: Vec<(ShardId, ActionRow)> = Vec::new();
    for &shard in &meant {
        let (client, mut next) = (client.shard(shard), Some(Revision(args.after)));
        while let Some(after) = next {
            let page = reads::ask!(args.how, client, actions(after, PAGE_ROWS))?;
            reads::say_how(&mut out, page.read, &mut said)?;
            next = page.rows.last().filter(|_| page.more).map(|last| last.revision);
            all.extend(page.rows.into_iter().map(|row| (shard, row)));
        }
    }
    if meant.len() > 1 {
        all.compact_sort_by_key(|(_, row)| Reverse(row.ago_ms));
    }
    if !global.json && process::shows_stdout() {
        let skipped = usize::from(shards == 1);
        let cells = all.iter().map(|(shard, row)| columns::act(*shard, row).split_off(skipped));
        out.lines(Table::fitted(&columns::ACTS[skipped..]).lines(cells.collect()))?;
    } else {
        for (shard, row) in &all {
            let label = if shards > 1 { format!("shard {shard}, ") } else { String::new() };
            out.line(in_shard(ActJson::new(row), *shard, shards), || label + &output::act_text(row))?;
        }
    }
    out.flush()?;
    output::say_if_none(
        global,
        all.is_empty(),
        "this command lists operator actions, such as `force-release` and `evict`",
    );
    Ok(0)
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
