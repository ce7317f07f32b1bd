//! The arguments of the commands that hold a key while they run: `lock`, `elect`, `put`.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::Args;

use super::duration;

const PURPOSE: &str = "Purpose (one is required)";
const WAITING: &str = "Waiting (default: until the key is free)";

/// The session that holds the key.
#[derive(Args, Debug)]
pub(crate) struct SessionArgs {
    /// Time to live of the session, 500ms to 1h.
    ///
    /// The locks and keys of a killed process last this long, and a little longer.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration, help_heading = "Session")]
    pub(crate) ttl: Duration,
    /// Name shown to others [default: HOST:PID].
    ///
    /// In a container the default ends with some random digits.
    #[arg(long, value_name = "TEXT", help_heading = "Session")]
    pub(crate) owner: Option<String>,
    /// Time between SIGTERM and SIGKILL after the lock or key is lost.
    ///
    /// SIGKILL comes earlier if the lease ends earlier. Background processes get the same time after the
    /// command exits. A forwarded signal does not start this timer.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = duration, help_heading = "Session")]
    pub(crate) kill_after: Duration,
    /// Let background processes run on after the command exits.
    ///
    /// They then run without the lock or key. By default they are stopped first.
    #[arg(short = 'o', long, requires = "command", help_heading = "Session")]
    pub(crate) leave: bool,
    /// Exit when the parent process ends, as on SIGTERM.
    ///
    /// Use it in a program that runs `palisade` as a helper process. Without a command, only the parent's signals
    /// then release what is held.
    #[arg(long, help_heading = "Session")]
    pub(crate) with_parent: bool,
    /// Exit when stdin is closed, as on SIGTERM. Not with a command.
    #[arg(long, conflicts_with = "command", help_heading = "Session")]
    pub(crate) with_stdin: bool,
}

/// What to do while the key is taken. The letters are those of flock(1).
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("waiting").args(["no_wait", "wait"]))]
pub(crate) struct WaitArgs {
    /// Fail at once if the key is taken.
    #[arg(short = 'n', long = "no-wait", visible_alias = "nonblock", help_heading = WAITING)]
    pub(crate) no_wait: bool,
    /// Wait at most this long: 5, 500ms, 2m.
    #[arg(short = 'w', long = "wait", value_name = "TIME", value_parser = duration, help_heading = WAITING)]
    pub(crate) wait: Option<Duration>,
    /// Print nothing if the key is taken. Other errors are still printed.
    #[arg(short = 'q', long, help_heading = WAITING)]
    pub(crate) quiet: bool,
    /// Exit status if the key is taken.
    #[arg(short = 'E', long = "conflict-exit-code", value_name = "CODE", default_value_t = 1, help_heading = WAITING)]
    pub(crate) conflict_code: u8,
}

impl WaitArgs {
    /// How long to wait; none: for as long as it takes.
    pub(crate) fn time(&self) -> Option<Duration> {
        if self.no_wait { Some(Duration::ZERO) } else { self.wait }
    }
}

/// The key. `--` introduces the command, so a key that looks like an option needs `--key`.
#[derive(Args, Debug)]
pub(crate) struct KeyArg {
    /// The key.
    #[arg(required_unless_present = "key_given")]
    key: Option<String>,
    /// The key, if it may begin with a dash: --key=KEY.
    #[arg(long = "key", value_name = "KEY", conflicts_with = "key")]
    key_given: Option<String>,
}

impl std::ops::Deref for KeyArg {
    type Target = str;

    fn deref(&self) -> &str {
        self.key_given.as_deref().or(self.key.as_deref()).unwrap_or_default()
    }
}

#[derive(Args, Debug)]
#[command(override_usage = "palisade lock <--resource <NAME>|--advisory> [OPTIONS] <KEY> -- <COMMAND>...
       palisade lock <--resource <NAME>|--advisory> [OPTIONS] <KEY> --hold")]
pub(crate) struct LockArgs {
    /// The resource that the lock protects. Send it PALISADE_FENCE with every write.
    #[arg(long, value_name = "NAME", conflicts_with = "advisory", help_heading = PURPOSE)]
    pub(crate) resource: Option<String>,
    /// No resource checks the fence: running twice wastes work but does no damage.
    #[arg(long, help_heading = PURPOSE)]
    pub(crate) advisory: bool,
    /// Exclusive lock: one holder at a time. This is the default.
    #[arg(short = 'x', short_alias = 'e', long, help_heading = "Kind of lock")]
    pub(crate) exclusive: bool,
    /// Shared lock: conflicts only with exclusive locks.
    #[arg(short = 's', long, conflicts_with = "exclusive", help_heading = "Kind of lock")]
    pub(crate) shared: bool,
    /// Any free one of N places: the key is a pool. The command finds its place, from 0, in PALISADE_PLACE.
    ///
    /// Each place has a fence of its own. A pool that exists keeps its size: see `palisade pool`.
    #[arg(long, value_name = "N", conflicts_with = "shared", value_parser = super::pool::size, help_heading = "Kind of lock")]
    pub(crate) of: Option<u16>,
    /// If the holder's session expires, keep the key locked until an operator frees it.
    ///
    /// `report-dead` and `force-release` do that.
    #[arg(long, help_heading = "Kind of lock")]
    pub(crate) quarantine: bool,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
    #[command(flatten)]
    pub(crate) session: SessionArgs,
    /// Run no command: print one line of JSON, and hold the lock until signalled.
    ///
    /// The lock is also released when the reader of stdout goes away.
    #[arg(long)]
    pub(crate) hold: bool,
    #[command(flatten)]
    pub(crate) key: KeyArg,
    /// The command and its arguments. It runs without a shell.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

#[derive(Args, Debug)]
#[command(override_usage = "palisade elect [OPTIONS] --value <TEXT> <NAME> [-- <COMMAND>...]")]
pub(crate) struct ElectArgs {
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
    #[command(flatten)]
    pub(crate) session: SessionArgs,
    /// The value that observers see while this process leads, at most 16 KiB.
    #[arg(long, value_name = "TEXT")]
    pub(crate) value: OsString,
    /// The name of the election.
    #[arg(required_unless_present = "name_given")]
    name: Option<String>,
    /// The name, if it may begin with a dash: --name=NAME.
    #[arg(long = "name", value_name = "NAME", conflicts_with = "name")]
    name_given: Option<String>,
    /// The command and its arguments. Without one, `elect` leads until signalled.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

impl ElectArgs {
    /// The election.
    pub(crate) fn name(&self) -> &str {
        self.name_given.as_deref().or(self.name.as_deref()).unwrap_or_default()
    }
}

#[derive(Args, Debug)]
#[command(override_usage = "palisade put [OPTIONS] <KEY> <VALUE> [-- <COMMAND>...]")]
pub(crate) struct PutArgs {
    #[command(flatten)]
    pub(crate) session: SessionArgs,
    #[command(flatten)]
    pub(crate) key: KeyArg,
    /// The value: at most 16 KiB.
    #[arg(required_unless_present = "value_given")]
    value: Option<OsString>,
    /// The value, if it may begin with a dash: --value=VALUE.
    #[arg(long = "value", value_name = "VALUE", conflicts_with = "value")]
    value_given: Option<OsString>,
    /// The command and its arguments. Without one, the key stays until `put` is signalled.
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

impl PutArgs {
    /// The value.
    pub(crate) fn value(&self) -> &OsStr {
        self.value_given.as_deref().or(self.value.as_deref()).unwrap_or_default()
    }
}
