//! The arguments of the commands that change lasting keys: `set` and `delete`.

use std::ffi::OsString;

use clap::Args;
use palisade_client::{Fence, Revision};

const GUARDS: &str = "Guards (the write is applied only if all are true)";
const MORE: &str = "More changes (applied atomically)";

#[derive(Args, Debug)]
pub(crate) struct SetArgs {
    /// The key.
    pub(crate) key: OsString,
    /// The value (at most 16 KiB), or `-` to read the value from stdin.
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: OsString,
    /// Set another key in the same write. Can be repeated.
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_negative_numbers = true, help_heading = MORE)]
    pub(crate) set: Vec<OsString>,
    /// Delete a key in the same write. Can be repeated.
    #[arg(long, value_name = "KEY", help_heading = MORE)]
    pub(crate) delete: Vec<String>,
    #[command(flatten)]
    pub(crate) guards: GuardArgs,
}

#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The keys to delete (at most 8).
    #[arg(value_name = "KEY", required = true)]
    pub(crate) keys: Vec<String>,
    #[command(flatten)]
    pub(crate) guards: GuardArgs,
}

#[derive(Args, Debug)]
pub(crate) struct GuardArgs {
    /// Write only if KEY has revision N. Use 0 to require that KEY does not exist.
    ///
    /// KEY does not have to be one of the keys that you change. You can omit KEY if the write changes only one key.
    /// This option can be repeated.
    #[arg(long, value_name = "[KEY=]N", value_parser = revision, allow_negative_numbers = true, help_heading = GUARDS)]
    pub(crate) if_revision: Vec<(Option<String>, Revision)>,
    /// Write only if this fencing token's lock is still held [default: PALISADE_FENCE].
    ///
    /// Inside a command that runs under `lock`, `once` or `elect`, use --if-held without a value. Otherwise, write
    /// --if-held=FENCE.
    #[arg(long, value_name = "FENCE", require_equals = true, help_heading = GUARDS)]
    #[expect(clippy::option_option, reason = "clap's form of an option whose value is optional")]
    pub(crate) if_held: Option<Option<Fence>>,
}

/// A key may have an equals sign itself.
fn revision(text: &str) -> Result<(Option<String>, Revision), &'static str> {
    let (key, number) = text.rsplit_once('=').map_or((None, text), |(key, number)| (Some(key), number));
    let number = number.trim().parse().map_err(|_| "expected a revision such as 41 or KEY=41")?;
    Ok((key.map(str::to_owned), Revision(number)))
}
