//! `palisade lock`: holds a lock while a command runs, and ends the command if the lock is lost.

use std::ffi::OsString;

use clap::Args;
use palisade_client::{AcquireError, Guard, LostReason, Session};
use palisade_os::stdio;
use palisade_types::{Explain, Name};

use crate::args::{FenceArgs, Global, KeyArg, SessionArgs, WaitArgs, size};
use crate::exec::hold::{Granted, LastHolder, Wanted, acquire_and_hold, check_name, farewell};
use crate::exec::leftovers::Purpose;
use crate::exec::signals::Signals;
use crate::exit::{self, Failure};
use crate::process;

pub(super) const PURPOSE: &str = "Purpose (one is required)";

#[derive(Args, Debug)]
#[command(override_usage = "palisade lock <--resource <NAME>|--advisory> [OPTIONS] <KEY> -- <COMMAND>...
       palisade lock <--resource <NAME>|--advisory> [OPTIONS] <KEY> --hold")]
pub(crate) struct LockArgs {
    /// Name the resource that the lock protects.
    ///
    /// The command must send the fencing token in PALISADE_FENCE with every write to this resource.
    #[arg(long, value_name = "NAME", conflicts_with = "advisory", help_heading = PURPOSE)]
    pub(crate) resource: Option<String>,
    /// Take an advisory lock, whose fencing token no resource checks.
    ///
    /// Use an advisory lock if two overlapping runs would waste work but cause no damage.
    #[arg(long, conflicts_with = "fence_at", help_heading = PURPOSE)]
    pub(crate) advisory: bool,
    /// Take an exclusive lock, which has one holder at a time. This is the default.
    #[arg(short = 'x', short_alias = 'e', long, help_heading = "Lock type")]
    pub(crate) exclusive: bool,
    /// Take a shared lock, which conflicts only with exclusive locks.
    #[arg(short = 's', long, conflicts_with = "exclusive", help_heading = "Lock type")]
    pub(crate) shared: bool,
    /// Use the key as a pool (semaphore) with N places, and take any free place.
    ///
    /// The command receives the number of its place in PALISADE_PLACE. Places are numbered from 0, and each place has
    /// its own fencing token. N does not change the size of an existing pool. To change the size, use `palisade pool
    /// resize`.
    #[arg(long, visible_alias = "pool-size", value_name = "N", value_parser = size)]
    #[arg(conflicts_with = "shared", help_heading = "Lock type")]
    pub(crate) of: Option<u16>,
    /// Run as a step of the key's reservation with this ID (see `palisade reserve`).
    ///
    /// A step waits only for other steps. If the reservation has ended, the command does not run, and the exit status
    /// is 84.
    #[arg(long, value_name = "ID", value_parser = Name::new, conflicts_with = "of", help_heading = "Lock type")]
    pub(crate) reservation: Option<Name>,
    /// Keep the key locked if this session expires, until an operator releases the key.
    ///
    /// An operator releases the key with `report-dead` or `force-release`.
    #[arg(long, help_heading = "Lock type")]
    pub(crate) quarantine: bool,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
    #[command(flatten)]
    pub(crate) session: SessionArgs,
    #[command(flatten)]
    pub(crate) fence: FenceArgs,
    /// Hold the lock without running a command, until a signal arrives.
    ///
    /// The grant is printed as one line of JSON. The lock is also released when the reader of stdout closes the pipe.
    #[arg(long)]
    pub(crate) hold: bool,
    #[command(flatten)]
    pub(crate) key: KeyArg,
    /// The command to run and its arguments. No shell is used.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

/// Acquires, runs, releases.
pub(crate) async fn run(global: &Global, args: LockArgs) -> Result<u8, Failure> {
    check(&args)?;
    let (key, session, wait, command) = (&*args.key, &args.session, &args.wait, &*args.command);
    let get = async |session: &Session, queued| {
        Ok(Lock { guard: acquire(session, &args, queued).await?, quarantine: args.quarantine })
    };
    let wanted = Wanted {
        key,
        session,
        wait,
        command,
        fence_at: &args.fence.fence_at,
        tells_wait: process::shows_stderr() || args.reservation.is_some(),
    };
    acquire_and_hold(global, wanted, get).await
}

pub(super) fn check_purpose(resource: Option<&str>, advisory: bool) -> Result<(), Failure> {
    if resource.is_none() && !advisory {
        return Err(Failure::usage("either --resource or --advisory is required".hint(
            "name what the lock protects with --resource NAME, or use --advisory if \
             running twice is harmless",
        )));
    }
    resource.map_or(Ok(()), |resource| check_name("--resource", resource))
}

/// What clap cannot check.
fn check(args: &LockArgs) -> Result<(), Failure> {
    check_purpose(args.resource.as_deref(), args.advisory)?;
    if args.hold != args.command.is_empty() {
        return Err(Failure::usage(
            "either a command or --hold is required, but not both"
                .hint("put a command after --, or use --hold to hold the lock without a command"),
        ));
    }
    args.session.check("KEY", &args.key)
}

/// A lock that is held here.
pub(super) struct Lock {
    guard: Guard,
    quarantine: bool,
}

impl Granted for Lock {
    const LASTS: &str = "the lock is held";
    const PURPOSE: Purpose = Purpose::Exclusion;

    fn guard(&self) -> &Guard {
        &self.guard
    }

    fn has_quarantine(&self) -> bool {
        self.quarantine
    }

    fn loss(&self, reason: LostReason) -> Failure {
        lost(&self.guard, reason)
    }

    async fn give_up(self, global: &Global, _: u8, _: &mut Signals) -> Result<(), Failure> {
        farewell(global, "release the lock", self.guard.release()).await;
        Ok(())
    }
}

/// Says that a lock is lost.
pub(super) fn lost(guard: &Guard, reason: LostReason) -> Failure {
    Failure::new(exit::LOST, reason.context(format!("lost the lock {}", guard.fence())))
}

/// Acquires; a wait in the queue is as long as was asked.
async fn acquire(session: &Session, args: &LockArgs, queued: LastHolder) -> Result<Guard, AcquireError> {
    let on_queued = move |now| queued.note(now);
    // Two types by design: what is given to one must be given to the other.
    macro_rules! asked {
        ($request:expr) => {{
            let mut request = $request.on_queued(on_queued).reservation(args.reservation.clone());
            if args.shared {
                request = request.shared();
            }
            if let Some(size) = args.of {
                let key = args.key.to_owned();
                request = request.of(size).on_other_size(move |has| warn_of_size(&key, has, size));
            }
            if args.quarantine {
                request = request.quarantine();
            }
            match args.wait.time() {
                Some(time) => request.wait(time).acquire().await,
                None => request.acquire().await,
            }
        }};
    }
    match &args.resource {
        Some(resource) => asked!(session.fenced(&*args.key, resource)),
        None => asked!(session.advisory(&*args.key)),
    }
}

fn warn_of_size(key: &str, has: u16, asked: u16) {
    stdio::say(
        format!("palisade: warning: the pool {key} has size {has}, not {asked}")
            .hint("to change the size, run `palisade pool resize`"),
    );
}
