//! Runs a command for no longer than its lock or key is held. The supervisor runs it and holds the deadline;
//! here its renewals are passed on, and what the supervisor reports becomes an exit status.

use std::time::Duration;

use palisade_client::{Client, LostReason};
use palisade_os::{clock, stdio};
use palisade_types::Moment;

use super::answers::{self, Answers};
use super::child::Job;
use super::endpoints::EndpointSocket;
use super::hold::Held;
use super::interrupt;
use super::launch::Launch;
use super::signals::{Caught, Signals};
use super::supervisor::protocol::{Order, Reach, Report};
use crate::exit::{self, Failure};

/// How it came to an end.
enum Over {
    /// The command ended with this status, and nothing of it is left.
    Ended(u8),
    /// Nothing of it is left, and the supervisor has ended it: it had heard of no renewal in time.
    Overdue,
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
    let kill_after = launch.at_end.kill_after;
    if !held.is_valid() {
        // We were stopped right after the grant: the command must not even start.
        return Err(held.failure(LostReason::DeadlinePassed));
    }
    let answers = Answers::open()?;
    let endpoints = EndpointSocket::open(&answers, client)?;
    let asked_at = [(answers::VARIABLE, answers.name().to_owned()), endpoints.variable()];
    let mut job = Job::start(launch, &[environment, &asked_at].concat(), reach(held))?;
    let over = tokio::select! {
        biased;
        over = follow(held, &mut job, &answers, signals) => over,
        never = endpoints.serve() => match never {},
    };
    // Nobody answers any more, whatever the end.
    drop(answers);
    let all_gone = match &over {
        Over::Ended(code) if held.is_valid() => return Ok(*code),
        Over::CannotRun(error) => return Err(job.cannot_run(*error)),
        Over::Ended(_) | Over::Overdue => true,
        Over::Lost(_) | Over::NoKeyboard | Over::TooLong => job.end(kill_at(held, kill_after)).await,
        Over::Unsupervised => job.end_alone(kill_at(held, kill_after)).await,
    };
    if !all_gone {
        stdio::say("palisade: could not kill all processes of the command");
    }
    Err(match over {
        Over::Lost(reason) => held.failure(reason),
        Over::TooLong => Failure::new(
            exit::TOO_LONG,
            "the command was terminated, because it ran for longer than --max-time",
        ),
        Over::Unsupervised => {
            Failure::new(exit::OS, "the command was terminated, because its supervisor process was killed")
        }
        Over::NoKeyboard => Failure::new(
            exit::OS,
            "the command was terminated, because it needed the terminal inside a substitution such as <(...) \
             while another job was using the terminal; hint: use a pipe instead",
        ),
        // The clock knows before the client's task does.
        _ => held.failure(LostReason::DeadlinePassed),
    })
}

/// Passes on what there is to pass on, until it is over.
async fn follow(held: &impl Held, job: &mut Job<'_>, answers: &Answers, signals: &mut Signals) -> Over {
    let mut renewals = held.renewals();
    let (mut code, mut overdue, mut stuck) = (None, false, false);
    let mut too_long = std::pin::pin!(tokio::time::sleep(held.max_time().unwrap_or_default()));
    loop {
        tokio::select! {
            biased;
            reason = held.lost() => return Over::Lost(reason),
            _ = renewals.next() => job.order(Order::Renewed(reach(held))),
            report = job.next() => match report {
                Some(Report::Started(_) | Report::Interrupted) => (),
                Some(Report::Failed(error)) => return Over::CannotRun(error),
                Some(Report::Stopped(signal)) if job.asks_in_vain(signal) => return Over::NoKeyboard,
                Some(Report::Stopped(signal)) => job.stopped(signal),
                Some(Report::Ended(status)) => code = Some(status),
                Some(Report::LeftBehind) => {
                    stdio::say("palisade: the command has exited; terminating its remaining processes");
                }
                // It is being ended, whatever has been renewed since.
                Some(Report::Overdue) => overdue = true,
                Some(Report::Stuck) => {
                    stdio::say("palisade: cannot kill some processes of the command; waiting for them");
                    stuck = true;
                }
                Some(Report::Gone) => return code.filter(|_| !overdue).map_or(Over::Overdue, Over::Ended),
                None => return Over::Unsupervised,
            },
            caught = signals.next() => match caught {
                Caught::Child => (),
                Caught::Stop => job.order(Order::Signal(libc::SIGTSTP)),
                Caught::Keyboard => job.keyboard_wanted(),
                Caught::Continue => job.order(Order::Signal(libc::SIGCONT)),
                Caught::Other(n) => {
                    // Whoever insists need not wait for what nobody can end.
                    if let (true, Some(code)) = (stuck, code) {
                        return Over::Ended(code);
                    }
                    let typed = n.0 == libc::SIGINT && interrupt::take_ctrl_c();
                    job.order(if typed { Order::Interrupt } else { Order::Signal(n.0) });
                }
            },
            () = &mut too_long, if held.max_time().is_some() && code.is_none() => return Over::TooLong,
            never = answers.serve(|| held.remaining()) => match never {},
        }
    }
}

/// How far the lease reaches, as the supervisor wants it.
fn reach(held: &impl Held) -> Reach {
    // First the clock: should we be stopped here, the lease seems to end earlier, and not later.
    let now = clock::moment();
    let deadline = now + held.remaining();
    let end = match held.grace() {
        Duration::MAX => Moment::FAR,
        grace => now + grace,
    };
    Reach { deadline, end }
}

/// When SIGKILL is due after a loss: so much later as was asked, and in any case while a quarter of the time
/// is left in which nobody else can have it. At once when the cluster has ended the session, or when we were
/// stopped past the end of the lease.
fn kill_at(held: &impl Held, kill_after: Duration) -> Moment {
    let now = clock::moment();
    let grace = held.grace();
    now + kill_after.min(grace - grace / 4)
}
