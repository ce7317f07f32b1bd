//! The flags that the commands share that hold a key while they run: `lock`, `once`, `elect`, `put`.

use std::time::Duration;

use clap::Args;
use palisade_client::FenceAt;

use super::duration;

const WAITING: &str = "Waiting (default: wait until the key is free)";

/// The session that holds the key.
#[derive(Args, Debug)]
pub(crate) struct SessionArgs {
    /// Set the session's time to live (TTL), from 500ms to the cluster's `ttl-max`, which is 5m by default.
    ///
    /// If this process is killed, its locks and ephemeral keys are released shortly after the TTL expires.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration, help_heading = "Session")]
    pub(crate) ttl: Duration,
    /// Set the owner name that other clients and operators see [default: HOST:PID].
    ///
    /// In a container, the default name ends with a random suffix.
    #[arg(long, value_name = "TEXT", help_heading = "Session")]
    pub(crate) owner: Option<String>,
    /// Wait this long between SIGTERM and SIGKILL if the lock or key is lost, or a shared place must move.
    ///
    /// SIGKILL is sent earlier if the lease expires first. After the command exits, background processes that are not
    /// awaited get the same time to finish. Except under `share`, a signal that is forwarded to the command does not
    /// start this timer.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = duration, help_heading = "Session")]
    pub(crate) kill_after: Duration,
    /// Leave background processes running after the command exits.
    ///
    /// These processes then run without the lock or key. By default, `lock` and `once` wait for them if the command has
    /// succeeded, except for daemons, which `lock` terminates and `once` leaves running. In all other cases, they are
    /// terminated.
    #[arg(short = 'o', long, requires = "command", help_heading = "Session")]
    pub(crate) leave: bool,
    /// Wait for all background processes after the command exits, including daemons.
    ///
    /// A daemon is a process with its own Unix session, such as ssh-agent. The lock or key is held until the last process
    /// has ended, even if the command has failed. A signal ends the wait, and so does `once --max-time`.
    #[arg(long, requires = "command", conflicts_with = "leave", help_heading = "Session")]
    pub(crate) wait_all: bool,
    /// Exit as on SIGTERM when the parent process exits.
    ///
    /// Use this option when your program runs `palisade` as a helper process. If there is no COMMAND, a signal releases
    /// the lock or key only if the parent sent the signal.
    #[arg(long, help_heading = "Session")]
    pub(crate) with_parent: bool,
    /// Exit as on SIGTERM when stdin is closed. Cannot be used with a COMMAND.
    #[arg(long, conflicts_with = "command", help_heading = "Session")]
    pub(crate) with_stdin: bool,
}

impl SessionArgs {
    /// The session of a verb that only waits for a key.
    pub(crate) fn without_command() -> SessionArgs {
        SessionArgs {
            ttl: Duration::from_secs(30),
            owner: None,
            kill_after: Duration::ZERO,
            leave: false,
            wait_all: false,
            with_parent: false,
            with_stdin: false,
        }
    }
}

/// What to do while the key is taken. The letters are those of flock(1).
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("waiting").args(["no_wait", "wait"]))]
pub(crate) struct WaitArgs {
    /// Fail immediately if the key is already held.
    #[arg(short = 'n', long = "no-wait", visible_alias = "nonblock", help_heading = WAITING)]
    pub(crate) no_wait: bool,
    /// Wait at most this long for the key, such as 500ms, 5s or 2m.
    #[arg(short = 'w', long = "wait", value_name = "TIME", value_parser = duration, help_heading = WAITING)]
    pub(crate) wait: Option<Duration>,
    /// Print no message if the key is already held. Other errors are still printed.
    #[arg(short = 'q', long, help_heading = WAITING)]
    pub(crate) quiet: bool,
    /// Exit with this status if the key is already held.
    #[arg(short = 'E', long = "conflict-exit-code", value_name = "CODE", default_value_t = 1, help_heading = WAITING)]
    pub(crate) conflict_code: u8,
}

impl WaitArgs {
    /// How long to wait; none: for as long as it takes.
    pub(crate) fn time(&self) -> Option<Duration> {
        if self.no_wait { Some(Duration::ZERO) } else { self.wait }
    }
}

/// Where the new holder takes over.
#[derive(Args, Debug)]
pub(crate) struct FenceArgs {
    /// Take over at the gate with this URL after the grant. Can be repeated.
    ///
    /// The gate then rejects earlier holders, and accepts writes with the new fencing token. If the takeover fails, the
    /// key is released and the command does not run.
    #[arg(long, value_name = "URL", value_parser = FenceAt::gate)]
    pub(crate) fence_at: Vec<FenceAt>,
}

/// The key. `--` introduces the command, so a key that looks like an option needs `--key`.
#[derive(Args, Debug)]
pub(crate) struct KeyArg {
    /// The key.
    #[arg(required_unless_present = "key_given")]
    key: Option<String>,
    /// Give the key as an option. Write --key=KEY if the key can begin with a dash.
    #[arg(long = "key", value_name = "KEY", conflicts_with = "key")]
    key_given: Option<String>,
}

impl std::ops::Deref for KeyArg {
    type Target = str;

    fn deref(&self) -> &str {
        self.key_given.as_deref().or(self.key.as_deref()).unwrap_or_default()
    }
}
