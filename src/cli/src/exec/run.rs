//! Runs a command for no longer than its lock or key is held. The supervisor runs it and holds the deadline;
//! here its renewals are passed on, and what the supervisor reports becomes an exit status.

use std::time::Duration;

use palisade_client::{Client, LostReason};
use palisade_os::{clock, stdio};
use palisade_types::{Explain, Moment};

use super::answers::{self, Answers};
use super::child::Job;
use super::endpoints::EndpointSocket;
use super::hold::{Held, Trouble};
use super::interrupt;
use super::launch::Launch;
use super::leftovers::{AtEnd, Leftovers, OWN_SIGNAL, Purpose};
use super::signals::{Caught, SignalNumber, Signals};
use super::supervisor::protocol::{Order, Reach, Report};
use crate::exit::{self, Failure};

/// How it came to an end.
enum Over {
    /// The command ended with this status, and nothing of it is left.
    Ended(u8),
    /// Nothing of it is left, and the supervisor has ended it: it had heard of no renewal in time.
    Overdue,
    /// The same, because the command stayed stopped.
    StayedStopped,
    /// It cannot be run, for this reason of the system's.
    CannotRun(i32),
    /// What it was given is lost.
    Lost(LostReason),
    /// The supervisor is gone, and did not say that nothing is left.
    Unsupervised,
    /// It is stopped for a keyboard that it cannot get.
    NoKeyboard,
    /// It has had its time.
    TooLong,
    /// Its place must move, and it has had its time to stop.
    TooSlow,
}

/// Runs a command to its end, or to the loss of what is held; nothing of it is left then, but what may be at its own
/// end.
pub(crate) async fn run_command(
    client: &Client,
    held: &impl Held,
    launch: &mut Launch<'_>,
    environment: &[(&str, String)],
    signals: &mut Signals,
) -> Result<u8, Failure> {
    let at_end @ AtEnd { kill_after, .. } = launch.at_end;
    if !held.is_valid() {
        // We were stopped right after the grant: the command must not even start.
        return Err(held.failure(LostReason::DeadlinePassed));
    }
    let answers = Answers::open()?;
    let endpoints = EndpointSocket::open(&answers, client)?;
    let asked_at = [(answers::VARIABLE, answers.name().to_owned())];
    let mut job =
        Job::start(launch, &[environment, &asked_at, &endpoints.variables()].concat(), reach(held))?;
    let mut over = tokio::select! {
        biased;
        over = follow(held, &mut job, &answers, signals, at_end) => over,
        never = endpoints.serve() => match never {},
    };
    // Nobody answers any more, whatever the end.
    drop(answers);
    match &over {
        Over::Ended(code) if held.is_valid() => return Ok(*code),
        Over::CannotRun(error) => return Err(job.cannot_run(*error)),
        Over::Ended(_) | Over::Overdue | Over::StayedStopped => (),
        Over::Lost(_) | Over::NoKeyboard | Over::TooLong => job.end(kill_at(held, kill_after)).await,
        Over::TooSlow => job.end(clock::moment()).await,
        Over::Unsupervised => job.end_alone(kill_at(held, kill_after)).await,
    }
    tell_killed(held, &mut job);
    if !job.is_gone() && !matches!(over, Over::Lost(_)) {
        tell_unkillable(held, &job);
        tokio::select! {
            biased;
            () = job.outlast() => (),
            reason = held.lost() => over = Over::Lost(reason),
        }
    }
    if !job.is_gone() {
        stdio::say(format_args!(
            "palisade: could not kill all processes of the command: {}",
            job.survivors()
        ));
    }
    Err(match over {
        Over::Lost(reason) => held.failure(reason),
        Over::TooLong => Failure::new(
            exit::TOO_LONG,
            "the command was terminated, because it ran for longer than --max-time",
        ),
        Over::TooSlow => Failure::new(
            exit::TOO_LONG,
            "the command was killed, because it did not stop within --kill-after",
        ),
        Over::Unsupervised => {
            Failure::new(exit::OS, "the command was terminated, because its supervisor process was killed")
        }
        Over::NoKeyboard => Failure::new(
            exit::OS,
            "the command was terminated, because it needed the terminal inside a substitution such as \
             <(...) while another job was using the terminal"
                .hint("use a pipe instead"),
        ),
        Over::StayedStopped => Failure::new(
            exit::LOST,
            "the command was terminated, because it stayed stopped until its lease ended"
                .hint("to allow longer pauses, raise --ttl"),
        ),
        // The clock knows before the client's task does.
        _ => held.failure(LostReason::DeadlinePassed),
    })
}

/// Passes on what there is to pass on, until it is over.
async fn follow(
    held: &impl Held,
    job: &mut Job<'_>,
    answers: &Answers,
    signals: &mut Signals,
    at_end: AtEnd,
) -> Over {
    let mut renewals = held.renewals();
    let (mut overdue, mut stuck) = (None, false);
    // Whether the command was sent any signal, and SIGTERM in particular.
    let (mut was_signalled, mut was_terminated) = (false, false);
    let is_place = at_end.purpose == Purpose::Place;
    // The time starts with the first poll.
    let mut too_slow = std::pin::pin!(async { tokio::time::sleep(at_end.kill_after).await });
    // Some once the command has exited.
    let mut leftovers: Option<Leftovers> = None;
    let (mut withholds, mut deadline) = (false, reach(held).deadline);
    let mut too_long = std::pin::pin!(tokio::time::sleep(held.max_time().unwrap_or_default()));
    loop {
        // The supervisor hears of no renewal during a pause, so it ends a command that stays stopped. The session
        // itself is renewed, which keeps the key until the command is gone.
        let is_paused = job.is_paused() || leftovers.as_ref().is_some_and(Leftovers::are_stopped);
        // At its deadline the supervisor continues the processes to end them, which may be seen before its report.
        withholds = (is_paused && held.is_taken_over()) || (withholds && clock::moment().is_past(deadline));
        let must_move = is_place && signals.stop().is_some();
        let is_timed = held.max_time().is_some() && leftovers.as_ref().is_none_or(Leftovers::are_awaited);
        tokio::select! {
            biased;
            reason = held.lost() => return Over::Lost(reason),
            Some(_) = async { Some(renewals.as_mut()?.next().await) }, if !withholds => {
                let reach = reach(held);
                deadline = reach.deadline;
                job.order(Order::Renewed(reach));
            }
            report = job.next() => match report {
                Some(Report::Started(_) | Report::Interrupted | Report::Continued | Report::Leftover(_)) => (),
                Some(Report::Failed(error)) => return Over::CannotRun(error),
                Some(Report::Stopped(signal)) if job.asks_in_vain(signal) => return Over::NoKeyboard,
                Some(Report::Stopped(signal)) => job.stopped(signal),
                Some(Report::Ended { mut status, was_killed }) => {
                    // Many programs answer a signal to stop with 0, halfway through their work.
                    let stop = signals.stop().filter(|_| at_end.purpose == Purpose::Job);
                    if status == 0 {
                        interrupt::was_handled();
                        status = stop.map_or(0, exit::of_signal);
                    }
                    let was_stopped = was_killed || was_terminated || stop.is_some();
                    leftovers = Some(Leftovers::new(job, at_end, status, was_stopped));
                }
                Some(Report::LeftBehind(_)) => {
                    leftovers.iter_mut().for_each(Leftovers::terminated);
                    tell_killed(held, job);
                }
                // It is being ended, whatever has been renewed since.
                Some(Report::Overdue) => {
                    overdue = Some(if withholds { Over::StayedStopped } else { Over::Overdue });
                }
                Some(Report::Stuck) => {
                    tell_unkillable(held, job);
                    stuck = true;
                }
                Some(Report::Gone) => return match (overdue, leftovers) {
                    (None, Some(leftovers)) => Over::Ended(last_status(&leftovers, at_end, signals).await),
                    (overdue, _) => overdue.unwrap_or(Over::Overdue),
                },
                None => return Over::Unsupervised,
            },
            caught = signals.next() => match caught {
                Caught::Child => (),
                Caught::Stop => job.suspend(),
                Caught::Keyboard => job.keyboard_wanted(),
                Caught::Continue => job.resume(),
                Caught::Other(SignalNumber::WINDOW) => job.pass_on(libc::SIGWINCH),
                Caught::Other(SignalNumber(number)) => match &mut leftovers {
                    None => {
                        was_signalled = true;
                        was_terminated |= number == libc::SIGTERM;
                        job.pass_on(number);
                    }
                    Some(_) if job.is_echo(number) => (),
                    // Whoever insists need not wait for a daemon that nobody can end.
                    Some(left) if stuck && !is_place && !was_signalled && !left.may_be_work() && overdue.is_none() => {
                        return Over::Ended(left.status());
                    }
                    Some(left) => left.signalled(job, number),
                },
            },
            () = &mut too_slow, if must_move => return Over::TooSlow,
            () = &mut too_long, if is_timed => return Over::TooLong,
            Some(()) = async { leftovers.as_ref()?.due().await; Some(()) } => {
                leftovers.iter_mut().for_each(|left| left.advance(job));
            }
            never = answers.serve(|| held.remaining()) => match never {},
        }
    }
}

/// The status when nothing is left. A signal to all processes of a service may have ended the work before it comes here.
async fn last_status(leftovers: &Leftovers, at_end: AtEnd, signals: &mut Signals) -> u8 {
    let is_job = at_end.purpose == Purpose::Job;
    match (leftovers.status(), signals.stop()) {
        (0, Some(signal)) if is_job => exit::of_signal(signal),
        (0, _) if is_job || leftovers.were_working() => {
            signals.next_stop(OWN_SIGNAL).await.map_or(0, exit::of_signal)
        }
        (status, _) => status,
    }
}

/// Names the leftovers that are being killed, if there are any.
fn tell_killed(held: &impl Held, job: &mut Job<'_>) {
    let Some(names) = job.take_killed() else { return };
    stdio::say(format_args!(
        "palisade: the command has exited; terminating its remaining processes: {names}"
    ));
    held.on_trouble(Trouble::Killed(names));
}

/// Names the processes for which the key is kept.
fn tell_unkillable(held: &impl Held, job: &Job<'_>) {
    let names = job.survivors();
    stdio::say(
        format!("palisade: cannot kill some processes of the command; waiting for them: {names}")
            .hint("the key is held until they end, so kill them as root or as their owner"),
    );
    held.on_trouble(Trouble::Unkillable(names));
}

/// How far the lease reaches, as the supervisor wants it.
fn reach(held: &impl Held) -> Reach {
    // First the clock: should we be stopped here, the lease seems to end earlier, and not later.
    let now = clock::moment();
    match held.renewals() {
        Some(_) => Reach { deadline: now + held.remaining(), end: now + held.grace() },
        None => Reach { deadline: Moment::FAR, end: Moment::FAR },
    }
}

/// When SIGKILL is due after a loss: so much later as was asked, and in any case while a quarter of the time
/// is left in which nobody else can have it. At once when the cluster has ended the session, or when we were
/// stopped past the end of the lease.
fn kill_at(held: &impl Held, kill_after: Duration) -> Moment {
    let now = clock::moment();
    let grace = held.grace();
    now + kill_after.min(grace - grace / 4)
}
