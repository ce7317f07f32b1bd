//! The arguments of the commands that change lasting keys: `set` and `delete`.

use std::ffi::OsString;

use clap::Args;
use palisade_client::{Fence, LogIndex};

const GUARDS: &str = "Guards (nothing is changed unless all are true)";
const MORE: &str = "More changes (all are made, or none)";

#[derive(Args, Debug)]
pub(crate) struct SetArgs {
    /// The key.
    pub(crate) key: OsString,
    /// The value, at most 16 KiB. `-` reads it from stdin.
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: OsString,
    /// Set another key in the same write. May be repeated.
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_negative_numbers = true, help_heading = MORE)]
    pub(crate) set: Vec<OsString>,
    /// Delete a key in the same write. May be repeated.
    #[arg(long, value_name = "KEY", help_heading = MORE)]
    pub(crate) delete: Vec<String>,
    #[command(flatten)]
    pub(crate) guards: GuardArgs,
}

#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// Up to 8 keys.
    #[arg(value_name = "KEY", required = true)]
    pub(crate) keys: Vec<String>,
    #[command(flatten)]
    pub(crate) guards: GuardArgs,
}

#[derive(Args, Debug)]
pub(crate) struct GuardArgs {
    /// Write only if the key has this revision, or is absent if N is 0. May be repeated.
    ///
    /// KEY can be any key. It can be left out if the write changes only one key.
    #[arg(long, value_name = "[KEY=]N", value_parser = revision, allow_negative_numbers = true, help_heading = GUARDS)]
    pub(crate) if_revision: Vec<(Option<String>, LogIndex)>,
    /// Write only if the lock is still held [default: the fence in PALISADE_FENCE].
    ///
    /// Use it without a value inside a command that `lock`, `once` or `elect` runs, or write --if-held=FENCE.
    #[arg(long, value_name = "FENCE", require_equals = true, help_heading = GUARDS)]
    #[expect(clippy::option_option, reason = "clap's form of an option whose value is optional")]
    pub(crate) if_held: Option<Option<Fence>>,
}

/// A key may have an equals sign itself.
fn revision(text: &str) -> Result<(Option<String>, LogIndex), &'static str> {
    let (key, number) = text.rsplit_once('=').map_or((None, text), |(key, number)| (Some(key), number));
    let number = number.trim().parse().map_err(|_| "write a revision such as 41, or KEY=41")?;
    Ok((key.map(str::to_owned), LogIndex(number)))
}
