//! `palisade once`: runs a command unless a success of its slot is on record, and records how it ended.

use std::cell::Cell;
use std::ffi::OsString;
use std::io::IsTerminal;
use std::time::{Duration, SystemTime};

use clap::Args;
use palisade_client::{
    AcquireError, CallError, Cause, Client, LostReason, Refusal, Run, RunState, Schedule, Session, SessionId,
    SlotRun, Start, Turn,
};
use palisade_os::{clock, stdio};
use palisade_types::{Explain, Moment};

use super::patience::{Patience, REST};
use super::running::{Running, Updates};
use super::slot;
use crate::args::{FenceArgs, Global, KeyArg, SessionArgs, WaitArgs, duration};
use crate::connect;
use crate::exec::hold::{Got, LastHolder, Wanted, holder_now, in_session, unless_ended};
use crate::exec::signals::Signals;
use crate::exit::{self, Failure};
use crate::output::span;
use crate::output::stored::run_text;
use crate::process;

const WAITING: &str = "Waiting (if the job is running on another host)";

#[derive(Args, Debug)]
#[command(override_usage = "palisade once [OPTIONS] <KEY> --schedule <CRON> -- <COMMAND>...
       palisade once [OPTIONS] <KEY> --slot <SLOT> -- <COMMAND>...")]
#[command(group = clap::ArgGroup::new("which").args(["schedule", "slot"]).required(true))]
#[command(mut_arg("with_stdin", |arg| arg.hide(true)))]
pub(crate) struct OnceArgs {
    /// Derive the slot from this cron schedule, such as '0 4 * * *'.
    ///
    /// The slot is the scheduled time that has passed last, in this host's time zone. `once` does not wait for the next
    /// time, so start `once` from cron or a timer. The cluster stores the schedule, and reports missed runs.
    #[arg(long, value_name = "CRON")]
    pub(crate) schedule: Option<String>,
    /// Take a scheduled slot at most this long before it is due [default: 5m].
    ///
    /// An earlier start gets the slot that has passed. Raise this if your scheduler starts the job early on purpose.
    #[arg(long, env = "PALISADE_MAX_EARLY", value_name = "TIME", value_parser = duration)]
    pub(crate) max_early: Option<Duration>,
    /// Run once per `hour`, `day` or `week`, or once for a name such as a version.
    ///
    /// `hour`, `day` and `week` mean the current period, according to this host's clock and time zone. The command
    /// receives the slot in PALISADE_SLOT.
    #[arg(long, value_name = "SLOT")]
    pub(crate) slot: Option<String>,
    /// Allow at most N attempts per slot, counted across all hosts.
    ///
    /// To retry a slot that has used all its attempts, give a higher number.
    #[arg(long, visible_alias = "attempts", value_name = "N", default_value_t = 2)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) tries: u16,
    /// Wait at least this long after an attempt ends before starting the next attempt.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) retry_after: Option<Duration>,
    /// Stop the command after this time. The attempt then fails with status 124.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) max_time: Option<Duration>,
    /// Report on stderr whether the slot runs here, runs on another host, or is already done.
    #[arg(short = 'v', long)]
    pub(crate) verbose: bool,
    /// Fail immediately. This host then does not take over if the other run fails.
    #[arg(short = 'n', long, visible_alias = "nonblock", conflicts_with = "wait", help_heading = WAITING)]
    pub(crate) no_wait: bool,
    /// Wait at most this long. Unless you give --timeout, this also limits the wait for an unavailable cluster.
    #[arg(short = 'w', long, value_name = "TIME", default_value = "1h", value_parser = duration, help_heading = WAITING)]
    pub(crate) wait: Duration,
    /// Print no message if the job is still running elsewhere, or if a late start finds its slot done. Other errors are still printed.
    #[arg(short = 'q', long, help_heading = WAITING)]
    pub(crate) quiet: bool,
    /// Exit with this status if the job is still running elsewhere.
    #[arg(short = 'E', long = "conflict-exit-code", value_name = "CODE", default_value_t = 1, help_heading = WAITING)]
    pub(crate) conflict_code: u8,
    #[command(flatten)]
    pub(crate) session: SessionArgs,
    #[command(flatten)]
    pub(crate) fence: FenceArgs,
    #[command(flatten)]
    pub(crate) key: KeyArg,
    /// The command to run and its arguments. No shell is used.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

/// One call of the command.
struct Call<'a> {
    args: &'a OnceArgs,
    slot: String,
    /// Present with `--schedule`.
    start: Option<Start>,
    began: Moment,
    patience: Patience<'a>,
    updates: Updates,
}

/// Waits for its turn, runs, records.
pub(crate) async fn run(global: &Global, args: OnceArgs) -> Result<u8, Failure> {
    args.session.check("KEY", &args.key)?;
    if args.max_time == Some(Duration::ZERO) {
        return Err(Failure::usage(
            "--max-time 0 would stop every run immediately".hint("omit --max-time to run without a limit"),
        ));
    }
    let (began, now) = (clock::moment(), SystemTime::UNIX_EPOCH + Duration::from_millis(clock::wall_ms()));
    let schedule = args.schedule.as_deref().map(Schedule::local).transpose().map_err(slot::failure)?;
    let schedule = schedule.map(|it| args.max_early.into_iter().fold(it, Schedule::max_early));
    let start_with =
        |record| schedule.as_ref().map(|it| Start::new(it, now, record)).transpose().map_err(slot::failure);
    let (slot, next_in) = match start_with(None)? {
        Some(alone) => (alone.slot, alone.next_in),
        None => (slot::resolve(args.slot.as_deref().unwrap_or_default(), now)?, Duration::MAX),
    };
    let (mut signals, client) = (args.session.signals()?, connect::client(global)?);
    let longest = if global.timeout_given || args.no_wait { Duration::ZERO } else { args.wait.min(next_in) };
    let patience = Patience::new(&client, &args.key, longest);
    let record = match schedule {
        None => None,
        Some(_) => match unless_ended(patience.record(), &mut signals).await? {
            Ok(record) => record?,
            Err(code) => return Ok(code),
        },
    };
    let start = start_with(record.as_ref())?;
    let slot = start.as_ref().map_or(slot, |start| start.slot.clone());
    let call =
        Call { args: &args, slot, start, began, patience, updates: Updates::new(client.clone(), &args.key) };
    let end = take_turn(global, &call, &mut signals).await;
    call.updates.finish().await;
    end
}

async fn take_turn(global: &Global, call: &Call<'_>, signals: &mut Signals) -> Result<u8, Failure> {
    let Call { args, slot, patience, updates, .. } = call;
    let OnceArgs { no_wait, quiet, conflict_code, .. } = **args;
    let longest = if no_wait { Duration::ZERO } else { args.wait };
    let left = || longest.saturating_sub(clock::moment().since(call.began));
    let client = &updates.client;
    // The outage that ends the run ends the waiters' sessions too. If they all left, nobody would run the slot.
    let (abandoned, was_refused, has_run) = (Cell::new(None), Cell::new(false), Cell::new(false));
    loop {
        let get = async |session: &Session, queued: LastHolder| {
            if let Some(old) = abandoned.get() {
                end_session(client, old).await;
            }
            let turn = ask(session, args, slot, left(), &queued).await;
            abandoned.set(turn.as_ref().is_err_and(is_expiry).then(|| session.id()));
            has_run.set(matches!(turn, Ok(Turn::Run(_))));
            if matches!(turn, Err(AcquireError::TimedOut { .. }))
                && !queued.has_waited()
                && holder_now(global, client, &args.key).await.is_none()
            {
                return Ok(Got::End(Err(nowhere(
                    &args.key,
                    "the wait timed out before the cluster accepted the request",
                ))));
            }
            if let Some((start, turn)) = call.start.as_ref().zip(turn.as_ref().ok())
                && let Err(failure) = follow_up(call, start, turn).await
            {
                return Ok(Got::End(Err(failure)));
            }
            judge(args, slot, updates, turn).inspect_err(|_| was_refused.set(true))
        };
        let (key, session, command) = (&*args.key, &args.session, &*args.command);
        let wait = &WaitArgs { no_wait, wait: Some(left()), quiet, conflict_code };
        let wanted =
            Wanted { key, session, wait, command, fence_at: &args.fence.fence_at, tells_wait: args.verbose };
        // A request that is given up unanswered can still be granted, and would then use an attempt.
        let global = &Global { timeout: global.timeout.max(patience.left()), ..global.clone() };
        let failure = match in_session(global, client, signals, wanted, get).await {
            Err(failure) if !has_run.get() => failure,
            end => return end,
        };
        let retry = async {
            if abandoned.get().is_some() && failure.code == exit::UNAVAILABLE && !left().is_zero() {
                tell(args, failure.explain().append("; retrying"));
                let _ = patience.outlast(failure).await;
                tokio::time::sleep(REST).await;
                Ok(())
            } else if was_refused.take()
                && failure.code == conflict_code
                && failure.outage.is_none()
                && !quiet
            {
                Err(Failure::new(
                    conflict_code,
                    failure.append(format!("; slot {slot} was not started here")),
                ))
            } else {
                patience.outlast(failure).await.map(drop)
            }
        };
        match unless_ended(retry, signals).await? {
            Ok(retry) => retry?,
            Err(code) => return Ok(code),
        }
        was_refused.set(false);
    }
}

/// Stores the schedule with a run, and explains a skip that the job's owner may not expect.
async fn follow_up(call: &Call<'_>, start: &Start, turn: &Turn<Run>) -> Result<(), Failure> {
    let key = &*call.args.key;
    match turn {
        Turn::Run(_) => {
            // A trial by hand may have another zone or schedule than the crontab, whose line has no terminal.
            let replaces = !process::shows_stderr() && !std::io::stdin().is_terminal();
            start.schedule.announcement(replaces).into_iter().for_each(|change| call.updates.send(change));
            if let Some(change) = start.change.as_ref().filter(|_| replaces) {
                stdio::say(format_args!("palisade: {key}: {change}"));
            }
        }
        Turn::Over(last) if last.state == RunState::Done => {
            if let Ok(Some(record)) = call.updates.client.own_job_record(key).await {
                let checked = start.schedule.check_done(&start.slot, &record);
                checked.map_err(|refusal| Failure::new(exit::CONFIG, refusal.context(key)))?;
            }
            if let Some(late) = start.late.as_ref().filter(|_| !call.args.quiet) {
                stdio::say(format_args!("palisade: {key}: nothing was run, because {late}, and is done"));
            }
        }
        Turn::Over(_) => {}
    }
    Ok(())
}

async fn ask(
    session: &Session,
    args: &OnceArgs,
    slot: &str,
    wait: Duration,
    queued: &LastHolder,
) -> Result<Turn<Run>, AcquireError> {
    let (queued, paused, verbose) = (queued.clone(), queued.clone(), args.verbose);
    let on_pause = move |last: &SlotRun, rest| {
        paused.note_pause();
        if verbose {
            stdio::say(format_args!("palisade: {}", next_try(last, rest)));
        }
    };
    let job =
        session.job(&*args.key, slot).tries(args.tries).retry_after(args.retry_after.unwrap_or_default());
    job.wait(wait).on_queued(move |now| queued.note(now)).on_pause(on_pause).begin().await
}

/// Such an end never gets the status of `-E`, which may be 0.
fn nowhere(key: &str, why: impl Explain) -> Failure {
    Failure::new(
        exit::UNAVAILABLE,
        why.context(format!("{key}: the job was not started here, and might not run on any other host")),
    )
}

/// Whether silence ended the session. A waiter that an operator has evicted stays away.
fn is_expiry(error: &AcquireError) -> bool {
    let AcquireError::Call(CallError::SessionLost(reason)) = error else { return false };
    matches!(reason, LostReason::DeadlinePassed | LostReason::Ended(Cause::Expired { .. }))
}

/// Ends a session under which this process waited and ran nothing. After an outage the cluster keeps it for another TTL,
/// and its turn would hold up the job for that long. The client cannot close a session that it has given up.
async fn end_session(client: &Client, session: SessionId) {
    if let Ok(operator) = client.shard(session.shard).operator("palisade-once") {
        // It is refused if the session has expired already.
        let _ = operator.report_dead(session, "its own process gave it up while it waited").await;
    }
}

fn tell(args: &OnceArgs, what: impl Explain) {
    if args.verbose {
        stdio::say(what.context(format!("palisade: {}", &*args.key)));
    }
}

/// What the cluster's answer means for this process.
fn judge(
    args: &OnceArgs,
    slot: &str,
    updates: &Updates,
    turn: Result<Turn<Run>, AcquireError>,
) -> Result<Got<Running>, AcquireError> {
    let key = &*args.key;
    match turn {
        Ok(Turn::Run(run)) => {
            tell(args, format_args!("running slot {slot} under {}", run.fence()));
            Ok(Got::Grant(Running {
                run,
                slot: slot.to_owned(),
                max_time: args.max_time,
                updates: updates.clone(),
            }))
        }
        Ok(Turn::Over(last)) if last.state == RunState::Done => {
            tell(args, format_args!("slot {slot} is {}", run_text(&last)));
            Ok(Got::End(Ok(0)))
        }
        Ok(Turn::Over(last)) if last.tries < args.tries => {
            let rest =
                args.retry_after.unwrap_or_default().saturating_sub(Duration::from_millis(last.ago_ms));
            let message = format!("{}, after --wait ends", next_try(&last, rest))
                .hint("use a longer --wait, or run the command again later");
            Ok(Got::End(Err(Failure::new(status_of(&last), message))))
        }
        Ok(Turn::Over(last)) => Ok(Got::End(Err(given_up(&last)))),
        Err(AcquireError::Call(CallError::Refused(refusal))) if refusal.is_paused() => Ok(Got::End(Err(
            Failure::new(exit::PAUSED, refusal.context(format!("{key}: slot {slot} was not started"))),
        ))),
        Err(error @ AcquireError::Taken) => Ok(Got::End(Err(nowhere(key, error)))),
        Err(AcquireError::Call(CallError::Refused(Refusal::ClassMismatch { has }))) => Ok(Got::End(Err(
            Failure::usage(format!("{key} is not a job: its class is {has}").hint(format!(
                "use another key, or run `palisade retire {key}` once no host locks the key any more"
            ))),
        ))),
        Err(error) => Err(error),
    }
}

/// What a run that did not succeed makes of those who do not repeat it.
fn status_of(last: &SlotRun) -> u8 {
    if let RunState::Failed(status) = last.state { status.get() } else { exit::LOST }
}

fn next_try(last: &SlotRun, rest: Duration) -> String {
    let (run, rest) = (run_text(last), span(rest.as_millis() as u64));
    format!("{}: slot {} {run}; the next attempt is due in {rest}", last.key, last.slot)
}

fn given_up(last: &SlotRun) -> Failure {
    let SlotRun { key, slot, tries, .. } = last;
    let (run, more) = (run_text(last), tries.saturating_add(1));
    let hint = format!("to run the slot again, use --slot '{}' --tries {more}", slot.replace('\'', r"'\''"));
    let message = format!("{key}: slot {slot} has no attempts left; last run: {run}").hint(hint);
    Failure::new(status_of(last), message)
}
