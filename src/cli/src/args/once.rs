//! The arguments of `once` and `note`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::duration;
use super::hold::{KeyArg, SessionArgs};

const WAITING: &str = "Waiting while the job runs elsewhere";

#[derive(Args, Debug)]
#[command(override_usage = "palisade once [OPTIONS] <KEY> --schedule <CRON> -- <COMMAND>...
       palisade once [OPTIONS] <KEY> --slot <SLOT> -- <COMMAND>...")]
#[command(group = clap::ArgGroup::new("which").args(["schedule", "slot"]).required(true))]
#[command(mut_arg("with_stdin", |arg| arg.hide(true)))]
pub(crate) struct OnceArgs {
    /// When the job is due, as in a crontab: '0 4 * * *'.
    ///
    /// The slot is the scheduled instant that is nearest to now, by this host's time zone. `once` does not wait for it.
    #[arg(long, value_name = "CRON")]
    pub(crate) schedule: Option<String>,
    /// What runs once: `day`, `hour`, `week`, or a name such as a version.
    ///
    /// The three words stand for the present period by this host's clock and time zone. The command finds the
    /// slot in PALISADE_SLOT.
    #[arg(long, value_name = "SLOT")]
    pub(crate) slot: Option<String>,
    /// How often the slot may start, on all hosts together.
    ///
    /// A higher number runs a slot that was given up.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) tries: u16,
    /// Begin a try no sooner than this after the last one has ended.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) retry_after: Option<Duration>,
    /// End the command after this time. That is a failed try with status 124.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) max_time: Option<Duration>,
    /// Say on stderr whether the slot runs here, is awaited, or is done.
    #[arg(short = 'v', long)]
    pub(crate) verbose: bool,
    /// Fail at once. This host then does not take over a failed run.
    #[arg(short = 'n', long, visible_alias = "nonblock", conflicts_with = "wait", help_heading = WAITING)]
    pub(crate) no_wait: bool,
    /// Wait at most this long.
    #[arg(short = 'w', long, value_name = "TIME", default_value = "1h", value_parser = duration, help_heading = WAITING)]
    pub(crate) wait: Duration,
    /// Print nothing if the job still runs elsewhere. Other errors are still printed.
    #[arg(short = 'q', long, help_heading = WAITING)]
    pub(crate) quiet: bool,
    /// Exit status if the job still runs elsewhere.
    #[arg(short = 'E', long = "conflict-exit-code", value_name = "CODE", default_value_t = 1, help_heading = WAITING)]
    pub(crate) conflict_code: u8,
    #[command(flatten)]
    pub(crate) session: SessionArgs,
    #[command(flatten)]
    pub(crate) key: KeyArg,
    /// The command and its arguments. It runs without a shell.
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
    /// Print a note, byte for byte.
    ///
    /// It prints nothing if there is none.
    Get {
        /// The key [default: the one that this command holds].
        key: Option<String>,
    },
    /// Write the note of the key that this command holds.
    ///
    /// Use it inside a command that `lock`, `elect` or `once` runs. An empty value removes the note.
    Set {
        /// At most 16 KiB, or - to read stdin. Put -- before a value that may begin with a dash.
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
    /// Let no new run of a job start.
    ///
    /// A run in progress finishes. Until `job resume`, `once` runs nothing, prints the reason and exits with 75.
    Pause {
        /// The job.
        key: String,
        /// Say why, for `once`, `jobs` and the audit.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        by: super::By,
    },
    /// Let a paused job run again.
    ///
    /// This starts nothing. To catch up on a slot that was missed, run `once` with its name as --slot.
    Resume {
        /// The job.
        key: String,
        #[command(flatten)]
        why: super::Why,
    },
}
