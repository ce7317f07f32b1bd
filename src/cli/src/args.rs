//! What several verbs share: the global options, groups of flags, parsers of values, and names of variables.
//! Every global flag has an environment variable.

pub(crate) mod credentials;
mod hold;
mod limits;
mod node;
mod operator;
mod pool;
mod reads;
mod shards;
pub(crate) mod variables;
mod when;

use std::time::Duration;

use clap::Args;
use palisade_types::Diagnostic;

pub(crate) use hold::{FenceArgs, KeyArg, SessionArgs, WaitArgs};
pub(crate) use limits::{amount, change};
pub(crate) use node::FormatArgs;
pub(crate) use operator::{By, Why};
pub(crate) use palisade_datadir::duration::duration;
pub(crate) use pool::size;
pub(crate) use reads::{DescribeArgs, How, LsArgs, Paging};
pub(crate) use shards::ShardsArg;
pub(crate) use when::{When, when};

/// The port below those of the nodes that clients ask by default.
pub(crate) const DEFAULT_PORT: u16 = 7400;
/// The nodes of `palisade dev`.
pub(crate) const DEFAULT_ENDPOINTS: &str = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403";

/// The options that every command accepts.
#[derive(Args, Debug, Clone)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Connect to these nodes, given as a comma-separated list of HOST:PORT.
    #[arg(
        long,
        global = true,
        env = "PALISADE_ENDPOINTS",
        value_name = "LIST",
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINTS
    )]
    pub(crate) endpoints: Vec<String>,
    /// Whether `endpoints` comes from the flag or the variable.
    #[arg(skip)]
    pub(crate) endpoints_given: bool,
    /// Print JSON, one object per line.
    #[arg(long, global = true, env = "PALISADE_JSON", value_parser = clap::builder::BoolishValueParser::new(), action = clap::ArgAction::SetTrue)]
    pub(crate) json: bool,
    /// Exit with 69 if the cluster is still unavailable after this time.
    ///
    /// This option does not limit the wait for a held lock. Use --wait for that.
    #[arg(long, global = true, env = "PALISADE_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// Whether `timeout` comes from the flag or the variable.
    #[arg(skip)]
    pub(crate) timeout_given: bool,
    /// Whether the user typed `--timeout` without `--wait`. In flock and Consul, `--timeout` limits the wait for a lock.
    #[arg(skip)]
    pub(crate) timeout_without_wait: bool,
    /// Whether the command has the option `--stale`, and the user did not give it.
    #[arg(skip)]
    pub(crate) could_read_stale: bool,
    /// What looks like a mistake in the arguments and variables.
    #[arg(skip)]
    pub(crate) warnings: Vec<Diagnostic>,
    /// A misspelled variable that the command must not run without.
    #[arg(skip)]
    pub(crate) misspelled: Option<Diagnostic>,
    /// Set the level of the log on stderr: error, warn, info or debug.
    ///
    /// You can also give a filter, such as palisade_client=debug. The default level is error, except that `proxy` and
    /// `gate` use warn, and `serve` uses the level in its configuration. `put` and `share` also warn about their keys.
    #[arg(long, global = true, env = "PALISADE_LOG", value_name = "FILTER")]
    pub(crate) log: Option<String>,
    /// Set the log format: text, or json for one object per line.
    #[arg(
        long,
        global = true,
        env = "PALISADE_LOG_FORMAT",
        value_name = "FORMAT",
        default_value = "text",
        ignore_case = true,
        hide_possible_values = true
    )]
    pub(crate) log_format: LogFormat,
    #[command(flatten)]
    pub(crate) credentials: credentials::CredentialArgs,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

/// A variable of the environment. One that is empty is as good as not set.
pub(crate) fn variable(name: &str) -> Option<String> {
    // Bytes that are not UTF-8 make a wrong value, which is refused, and not a missing one.
    std::env::var_os(name).filter(|value| !value.is_empty()).map(|value| value.to_string_lossy().into_owned())
}
