//! A worker of the demo, in a process of its own. It changes a balance under a lock, and reports each step on stdout.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use palisade_client::blocking::{Client, Guard};
use palisade_client::{CallError, Queued};
use palisade_fence::{Failed, FencedFile, Refused};
use palisade_types::Explain;

use super::tell::Event;
use crate::args::Global;
use crate::exit::{self, Failure};

/// The lock that protects the balance.
pub(super) const KEY: &str = "accounts/7";
const RESOURCE: &str = "demo-account";
/// How long a paused worker keeps its lock, and a little more.
const TTL: Duration = Duration::from_secs(2);

#[derive(Args, Debug)]
pub(crate) struct WorkerArgs {
    /// Set the worker's name.
    #[arg(long)]
    name: String,
    /// Change the balance by this amount.
    #[arg(long, allow_negative_numbers = true)]
    amount: i64,
    /// Keep the balance in this file.
    #[arg(long)]
    file: PathBuf,
    /// Take over, and send the fence with the write.
    #[arg(long)]
    fenced: bool,
    /// Stop this process just before its first write.
    #[arg(long)]
    pause: bool,
}

/// Tries until a write is accepted.
pub(crate) fn run(global: &Global, args: &WorkerArgs) -> Result<u8, Failure> {
    let mut config = crate::connect::unpinned(&global.endpoints);
    config.call_timeout = global.timeout;
    let client = Client::connect(config).map_err(failed)?;
    let mut pauses = args.pause;
    loop {
        let session = client.session().ttl(TTL).owner(format!("worker {}", args.name)).open()?;
        let guard = session.fenced(KEY, RESOURCE).on_queued(|now| report_queued(&now)).acquire();
        let guard = guard.map_err(failed)?;
        let is_written = update(&guard, args, std::mem::take(&mut pauses))?;
        if args.fenced {
            leave_note(&guard, format!("{} is done", args.name))?;
        }
        // These fail if the lock is lost, and then there is nothing to give back.
        let _ = guard.release();
        let _ = session.close();
        if is_written {
            return Ok(0);
        }
        report(Event::Anew, "discards its work because the write was refused, and starts again.");
    }
}

/// Reads the balance and writes the new one. Returns whether the write was accepted.
fn update(guard: &Guard, args: &WorkerArgs, pauses: bool) -> Result<bool, Failure> {
    let (fence, epoch) = (guard.fence(), guard.fence().epoch().0);
    let granted = Event::Granted { fence: fence.to_string(), epoch, barrier: fence.barrier().0 };
    report(granted, &format!("acquires the lock with fence {fence}."));
    if let Some(note) = guard.note().filter(|_| args.fenced) {
        let note = String::from_utf8_lossy(&note.value).into_owned();
        let text = format!("receives the note {note:?} with the lock.");
        report(Event::NoteFound { note }, &text);
    }

    let file = FencedFile::new(&args.file, fence.key().clone());
    let balance = match args.fenced {
        true => parse(&file.read_fenced(fence).map_err(failed)?.unwrap_or_default())?,
        false => read_balance(&args.file)?,
    };
    let valid = guard.is_valid();
    let held = if valid { "still valid" } else { "NO LONGER valid" };
    let text = format!("reads the balance {balance}, and checks its lock: {held}.");
    report(Event::Read { balance, valid }, &text);
    if pauses {
        report(Event::Paused, "is PAUSED (SIGSTOP) just before it writes, and stops renewing its session.");
        signal_hook::low_level::raise(libc::SIGSTOP).map_err(|e| failed(e.to_string()))?;
    }

    let balance = balance + args.amount;
    if !args.fenced {
        write_balance(&args.file, balance)?;
        let text = format!("writes {balance} without sending its fence {fence}: accepted.");
        report(Event::Written { balance, fence: None, epoch, floor: None }, &text);
        return Ok(true);
    }
    let (attempt, sent) = (format!("writes {balance} with fence {fence}"), Some(fence.to_string()));
    match file.write(fence, balance.to_string().as_bytes()) {
        Ok(()) => {
            let event = Event::Written { balance, fence: sent, epoch, floor: None };
            report(event, &format!("{attempt}: accepted."));
            Ok(true)
        }
        Err(Failed::Refused(Refused { floor, .. })) => {
            let text = format!("{attempt}: REFUSED. Epoch {epoch} is below the floor of {floor}.");
            report(Event::Refused { balance, fence: sent, epoch, floor }, &text);
            Ok(false)
        }
        Err(error) => Err(failed(error)),
    }
}

fn leave_note(guard: &Guard, note: String) -> Result<(), Failure> {
    let attempt = format!("leaves the note {note:?} on the lock");
    match guard.set_note(&note) {
        Ok(()) => report(Event::Noted { note }, &format!("{attempt}: accepted.")),
        Err(CallError::SessionLost(_)) => {
            let text = format!("{attempt}: REFUSED. Only the current holder can write a note.");
            report(Event::NoteRefused { note }, &text);
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

fn report_queued(now: &Queued) {
    let (holder, ttl) = (now.holder.owner.as_deref().unwrap_or_default().to_owned(), TTL.as_secs());
    let text = format!("waits for the lock, which {holder} holds until its {ttl} s TTL expires ...");
    report(Event::Queued { holder }, &text);
}

fn report(event: Event, text: &str) {
    // This fails only if the demo has ended, which kills the worker.
    let _ = writeln!(std::io::stdout(), "{}", serde_json::json!((event, text)));
}

/// Reads the balance without a fence.
pub(super) fn read_balance(file: &Path) -> Result<i64, Failure> {
    parse(&std::fs::read(file).map_err(|e| failed(format!("cannot read {}: {e}", file.display())))?)
}

/// Writes the balance without a fence.
pub(super) fn write_balance(file: &Path, balance: i64) -> Result<(), Failure> {
    std::fs::write(file, balance.to_string())
        .map_err(|e| failed(format!("cannot write {}: {e}", file.display())))
}

fn parse(content: &[u8]) -> Result<i64, Failure> {
    String::from_utf8_lossy(content).parse().map_err(|_| failed("the file does not hold a balance"))
}

fn failed(why: impl Explain) -> Failure {
    Failure::new(exit::OS, why.context("the demo failed"))
}
