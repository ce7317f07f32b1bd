//! A worker of the demo, in a process of its own: told on stdin what to do next, and saying on stdout what came
//! of it. What it does is what a worker does anyway, but for the waiting in between.

use std::io::{BufRead, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use palisade_client::CallError;
use palisade_client::blocking::{Client, Guard, Session};
use palisade_fence::Fence;
use palisade_types::{Diagnostic, Explain};
use serde::{Deserialize, Serialize};

use super::books::{Books, WriteOutcome};
use crate::args::Global;
use crate::exit::{self, Failure};

/// What the lock protects, and its key.
pub(super) const KEY: &str = "accounts/7";
const RESOURCE: &str = "demo-accounts.db";
/// How long a paused worker keeps its lock, and a little more.
pub(super) const TTL: Duration = Duration::from_secs(2);

#[derive(Args, Debug)]
pub(crate) struct WorkerArgs {
    /// Set the worker's name.
    #[arg(long)]
    name: String,
    /// Change the balance by this amount.
    #[arg(long, allow_negative_numbers = true)]
    amount: i64,
    /// Take over, and send the fence with the write.
    #[arg(long)]
    fenced: bool,
    /// Use this SQLite database.
    #[arg(long)]
    books: PathBuf,
}

/// The next thing to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Order {
    /// Take the lock.
    Lock,
    /// Look into the books.
    Read,
    /// Write, from what was read, with the fence of the lock.
    Write,
    /// Leave a note on the lock.
    Note,
}

/// What a worker says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Said {
    /// It stands in the queue.
    Queued { holder: String },
    /// It has the lock.
    Granted { fence: String, note: Option<String> },
    /// It has tried to leave this note.
    Noted { note: String, accepted: bool },
    /// What it read, and whether its guard was valid then.
    Read { balance: i64, valid: bool },
    /// Its write was taken.
    Written,
    /// Its write was refused, for the floor is this.
    Refused { floor: u64 },
}

/// Follows orders until there are no more.
pub(crate) fn run(global: &Global, args: &WorkerArgs) -> Result<u8, Failure> {
    let stop = |why: Diagnostic| Failure::new(exit::SOFTWARE, why.context(format!("worker {}", args.name)));
    let failed = |e: &dyn std::fmt::Display| stop(e.to_string().into());
    let mut config = crate::connect::unpinned(&global.endpoints);
    config.call_timeout = global.timeout;
    let client = Client::connect(config).map_err(|e| stop(e.explain()))?;
    let mut books = Books::open(&args.books).map_err(|e| failed(&e))?;
    let mut held: Option<(Guard, Session)> = None;
    let mut read = 0;
    for order in std::io::stdin().lock().lines() {
        let order = order.map_err(|e| failed(&e))?;
        let order: Order = serde_json::from_str(&order).map_err(|e| failed(&e))?;
        let said = match (order, &held) {
            (Order::Lock, _) => {
                // What it had before, it has lost.
                drop(held.take());
                let session = client.session().ttl(TTL).owner(format!("worker {}", args.name)).open();
                let session = session.map_err(|e| stop(e.explain()))?;
                let queued = |now: palisade_client::Queued| {
                    let holder = now.holder.owner.as_deref().unwrap_or_default().to_owned();
                    // Where nobody listens the next answer finds out.
                    let _ = say(&Said::Queued { holder });
                };
                let guard = session.fenced(KEY, RESOURCE).on_queued(queued).acquire();
                let guard = guard.map_err(|e| stop(e.explain()))?;
                if args.fenced {
                    books.take_over(guard.fence()).map_err(|e| failed(&e))?;
                }
                let fence = guard.fence().to_string();
                let note = guard.note().map(|note| String::from_utf8_lossy(&note.value).into_owned());
                held = Some((guard, session));
                Said::Granted { fence, note }
            }
            (Order::Read, Some((guard, _))) => {
                read = books.balance().map_err(|e| failed(&e))?;
                Said::Read { balance: read, valid: guard.is_valid() }
            }
            (Order::Write, Some((guard, _))) => {
                let fence: &Fence = guard.fence();
                let written = books.write(fence, args.fenced, &args.name, (read, args.amount));
                match written.map_err(|e| failed(&e))? {
                    WriteOutcome::Written => Said::Written,
                    WriteOutcome::Refused { floor } => Said::Refused { floor },
                }
            }
            (Order::Note, Some((guard, _))) => {
                let note = format!("{} is done", args.name);
                match guard.set_note(&note) {
                    Ok(()) => Said::Noted { note, accepted: true },
                    Err(CallError::SessionLost(_)) => Said::Noted { note, accepted: false },
                    Err(e) => return Err(stop(e.explain())),
                }
            }
            (Order::Read | Order::Write | Order::Note, None) => return Err(failed(&"the lock is not held")),
        };
        say(&said).map_err(|e| failed(&e))?;
    }
    if let Some((guard, session)) = held {
        // Of a lock that is lost there is nothing to give back.
        let _ = guard.release();
        let _ = session.close();
    }
    Ok(0)
}

fn say(said: &Said) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer(&mut out, said)?;
    writeln!(out)?;
    out.flush()
}
