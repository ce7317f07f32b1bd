//! The arguments of `once` and `note`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::duration;
use super::hold::{KeyArg, SessionArgs};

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
    pub(crate) fence: super::hold::FenceArgs,
    #[command(flatten)]
    pub(crate) key: KeyArg,
    /// The command to run and its arguments. No shell is used.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

#[derive(Args, Debug)]
pub(crate) struct NoteArgs {
    #[command(subcommand)]
    pub(crate) verb: NoteVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum NoteVerb {
    /// Print a key's note exactly as it was written.
    ///
    /// If the key has no note, nothing is printed.
    Get {
        /// The key [default: the key that the calling command holds].
        key: Option<String>,
    },
    /// Write the note of the key that the calling command holds.
    ///
    /// Call `note set` from a command that runs under `lock`, `elect` or `once`. An empty value removes the note.
    Set {
        /// The note (at most 16 KiB), or `-` to read stdin. Put -- before a value that can begin with a dash.
        #[arg(allow_negative_numbers = true)]
        value: OsString,
    },
}

#[derive(Args, Debug)]
pub(crate) struct JobArgs {
    #[command(subcommand)]
    pub(crate) verb: JobVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum JobVerb {
    /// Prevent new runs of a job.
    ///
    /// A run that has already started continues. Until you run `job resume`, `once` prints the reason and exits with 75
    /// instead of running the job.
    Pause {
        /// The key of the job.
        key: String,
        /// Record this reason. `once`, `jobs` and the audit log show it.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        by: super::By,
    },
    /// Allow a paused job to run again.
    ///
    /// This command does not start a run. To catch up on a missed slot, pass the slot's name to `once --slot`.
    Resume {
        /// The key of the job.
        key: String,
        #[command(flatten)]
        why: super::Why,
    },
    /// Declare when a job must run, so that a missed run is reported.
    ///
    /// `once --schedule` stores its schedule automatically. Use this command for a job that has `--slot` or has never run,
    /// or to set a grace. The next run with --schedule replaces everything except the grace.
    Expect(ExpectArgs),
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("when").args(["schedule", "none", "auto"]).required(true))]
pub(crate) struct ExpectArgs {
    /// The key of the job.
    pub(crate) key: String,
    /// Expect a run at each time of this cron schedule, such as '0 4 * * *'.
    #[arg(long, value_name = "CRON")]
    pub(crate) schedule: Option<String>,
    /// Read the schedule in this time zone, such as Europe/Berlin [default: this host's zone].
    #[arg(long, value_name = "ZONE", conflicts_with_all = ["none", "auto"])]
    pub(crate) zone: Option<String>,
    /// Report a run that has not started this long after it was due [default: learned from recent starts].
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with_all = ["none", "auto"])]
    pub(crate) grace: Option<Duration>,
    /// Expect no runs, until the job next runs with --schedule.
    #[arg(long)]
    pub(crate) none: bool,
    /// Learn the grace from the job's recent starts again.
    #[arg(long)]
    pub(crate) auto: bool,
}
