//! The argument tree. Every global flag has an environment variable.
//!
//! Doc comments are the help texts: `-h` prints their first paragraph, `--help` all of them. A new command
//! needs a variant of [`Verb`], its arguments in the module of its topic, and an entry in `topics`.

mod access;
mod generate;
mod help;
mod hold;
mod limits;
mod node;
mod once;
mod operator;
mod pool;
mod reads;
mod shards;
mod short;
mod topics;
mod usage_errors;
mod when;
mod writes;

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{Args, FromArgMatches, Parser, Subcommand};
use palisade_types::address;

pub(crate) use access::{AccessArgs, AccessTestArgs, AccessVerb, AuditArgs};
pub(crate) use generate::{CompletionsArgs, ManPagesArgs};
pub(crate) use help::{tree, visible};
pub(crate) use hold::{ElectArgs, LockArgs, PutArgs, SessionArgs, WaitArgs};
pub(crate) use limits::{LimitsArgs, LimitsVerb};
pub(crate) use node::{
    BackupArgs, DevArgs, DoctorArgs, FormatArgs, LogArgs, LogVerb, RestoreArgs, ServeArgs,
};
pub(crate) use once::{JobArgs, JobVerb, NoteArgs, NoteVerb, OnceArgs};
pub(crate) use operator::{
    ActsArgs, By, EvictArgs, ForceReleaseArgs, ReportDeadArgs, RetireArgs, TransferArgs, Why,
};
pub(crate) use pool::{PlaceArgs, PoolArgs, PoolVerb, ResizeArgs};
pub(crate) use reads::{
    CheckArgs, DescribeArgs, GetArgs, HistoryArgs, How, LocksArgs, LsArgs, ObserveArgs, Paging,
    ResourcesArgs, SessionsArgs, WatchArgs,
};
pub(crate) use shards::ShardsArg;
pub(crate) use usage_errors::explained;
pub(crate) use writes::{DeleteArgs, GuardArgs, SetArgs};

/// The port below those of the nodes that clients ask by default.
pub(crate) const DEFAULT_PORT: u16 = 7400;

/// Distributed locks with fencing.
#[derive(Parser, Debug)]
#[command(name = "palisade", version = palisade_os::build::version(), max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// The options that every command accepts.
#[derive(Args, Debug, Clone)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Nodes of the cluster: comma-separated HOST:PORT.
    #[arg(
        long,
        global = true,
        env = "PALISADE_ENDPOINTS",
        value_name = "LIST",
        value_delimiter = ',',
        default_value = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"
    )]
    pub(crate) endpoints: Vec<String>,
    /// Print JSON, one object per line.
    #[arg(long, global = true, env = "PALISADE_JSON", value_parser = clap::builder::BoolishValueParser::new(), action = clap::ArgAction::SetTrue)]
    pub(crate) json: bool,
    /// How long to wait for a usable cluster before exiting with 69.
    #[arg(long, global = true, env = "PALISADE_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// Whether `timeout` comes from the flag or the variable.
    #[arg(skip)]
    pub(crate) timeout_given: bool,
    /// What to log on stderr: error, warn, info or debug.
    ///
    /// A filter such as palisade_client=debug works too. The default is error, and warn for `proxy` and `gate`.
    /// `serve` takes it from its configuration.
    #[arg(long, global = true, env = "PALISADE_LOG", value_name = "FILTER")]
    pub(crate) log: Option<String>,
    /// The form of the log: text, or json with one object a line.
    #[arg(
        long,
        global = true,
        env = "PALISADE_LOG_FORMAT",
        value_name = "FORM",
        default_value = "text",
        ignore_case = true,
        hide_possible_values = true
    )]
    pub(crate) log_format: LogFormat,
    #[command(flatten)]
    pub(crate) credentials: crate::connect::credentials::CredentialArgs,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

#[derive(Subcommand, Debug)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum Verb {
    /// Show why a lock needs a fence (10 seconds).
    ///
    /// A worker is paused, loses its lock, and writes late.
    Demo,
    #[command(name = crate::demo::WORKER, hide = true)]
    DemoWorker(crate::demo::worker::WorkerArgs),
    /// Run a cluster on this machine.
    ///
    /// The nodes are supervised processes that listen on loopback. Their data survives a restart.
    Dev(DevArgs),
    /// Create a node's data directory.
    Format(FormatArgs),
    /// Make an authority, certificates and tokens.
    ///
    /// Use it if you have no certificate authority of your own. It needs no cluster.
    Certs(crate::commands::certs::CertsArgs),
    /// Run a node.
    ///
    /// Its configuration is DIR/palisade.toml.
    ///
    /// If PALISADE_PEERS (1=HOST:PORT,2=HOST:PORT,…) and PALISADE_CLUSTER_NAME are set, the node formats an empty
    /// DIR itself. It is the peer with this host's name, unless PALISADE_NODE gives its number. PALISADE_LISTEN
    /// and PALISADE_INSECURE=yes work like the options of `format`.
    ///
    /// If DIR is empty and the cluster exists already, the node exits with 78. With PALISADE_REPLACE=yes it takes
    /// a new number and replaces the member at its address.
    Serve(ServeArgs),
    /// Run a command while holding a lock.
    ///
    /// The command finds the fence in PALISADE_FENCE, and is stopped if the lock is lost.
    Lock(LockArgs),
    /// Run a job once for each slot, however many hosts start it.
    ///
    /// A slot starts only if no success of it is on record. Other hosts wait, and exit with 0 when it succeeds. If the
    /// run fails or its host dies, the next in line runs it.
    ///
    /// While a slot runs nobody else is started, unless its host is silent for longer than the TTL or an operator takes
    /// the lock: then two may run, the first is killed as soon as its host can, and its fence is refused. A success that
    /// could not be recorded is reported (84) and the slot runs again; so does what succeeded after the backup from which
    /// a cluster was restored.
    Once(OnceArgs),
    /// Read or write the note that a key keeps for its next holder.
    ///
    /// Only the present exclusive holder can write it.
    Note(NoteArgs),
    /// Run a command while leading an election.
    ///
    /// The command is stopped if the leadership is lost.
    Elect(ElectArgs),
    /// Check that this command's lock is still held.
    ///
    /// Use it inside a command that `lock`, `once`, `elect` or `put` runs.
    Check(CheckArgs),
    /// Publish an ephemeral key while a command runs.
    Put(PutArgs),
    /// Set a lasting key, and print its revision.
    ///
    /// The key exists until it is deleted. One write can change up to 8 keys of one shard. Manual: docs/use/keys.md
    Set(SetArgs),
    /// Delete lasting keys, and print the revision of the write.
    ///
    /// All are deleted, or none. A key that does not exist is not an error.
    Delete(DeleteArgs),
    /// Print the value of a lasting or ephemeral key.
    Get(GetArgs),
    /// List lasting and ephemeral keys.
    Ls(LsArgs),
    /// Show the state, holders, queue, note and slots of a key.
    Describe(DescribeArgs),
    /// Show who holds a key, and what that holder waits for.
    ///
    /// The chain is followed across shards and nested `lock` commands, down to a holder that waits for nothing.
    Why(DescribeArgs),
    /// List who had a lock, an election, a job or a pool, and when.
    ///
    /// Present holders come first, and then the others, latest end first. Each node keeps its own record, and the most
    /// complete one answers. A line that begins with GAP names a time that this record lacks.
    History(HistoryArgs),
    /// List locks.
    ///
    /// A free lock is listed too while the cluster keeps its record.
    Locks(LocksArgs),
    /// List jobs, each with its last run.
    ///
    /// It also shows a pause, and a failure that the last run has not made good.
    Jobs(LsArgs),
    /// Pause a job, or resume it.
    Job(JobArgs),
    /// List pools, resize one, or drain a place.
    ///
    /// `lock --of N` makes a pool, and takes any free one of its places.
    Pool(PoolArgs),
    /// List live sessions, or the keys of one.
    Sessions(SessionsArgs),
    /// List protected resources and their conflicts.
    ///
    /// A resource with more than one key is a conflict, because those locks do not exclude each other.
    Resources(ResourcesArgs),
    /// Print changes to keys or sessions.
    ///
    /// It prints the present state, and then every grant, release and note until it is signalled.
    Watch(WatchArgs),
    /// Print who leads an election.
    ///
    /// It prints the leader and its value, and then every change until it is signalled.
    Observe(ObserveArgs),
    /// Show whether the cluster is healthy, and the state of each node.
    ///
    /// Shard 0 says how many shards there are. If it answers nowhere, name the others with --shard.
    Status(ShardsArg),
    /// End the sessions of a dead process.
    ///
    /// Its locks pass on without waiting for the TTL. Be certain that the process is dead.
    ReportDead(ReportDeadArgs),
    /// End a session whose process may be alive.
    ///
    /// Its locks pass on at once. Only the fence stops the writes of the old holder.
    Evict(EvictArgs),
    /// Release a lock by force.
    ///
    /// The lock passes on at once. Only the fence stops the writes of the old holder.
    ForceRelease(ForceReleaseArgs),
    /// Delete the record of an unused lock.
    ///
    /// The key must have no holder and no waiter. Its class, its resource claims, its note and its slots are deleted
    /// too.
    Retire(RetireArgs),
    /// Move leadership to another node.
    ///
    /// Use it before you restart the leader's host. A leader that gets SIGTERM does this by itself.
    Transfer(TransferArgs),
    /// List, add, replace or remove nodes.
    Member(crate::commands::member::MemberArgs),
    /// List what operators did to locks, sessions and nodes, and why.
    ///
    /// It prints the last 1,000 actions, oldest first.
    Acts(ActsArgs),
    /// Show, test or change who may do what.
    Access(AccessArgs),
    /// Show or change the cluster's limits.
    ///
    /// Alone, it prints each limit and how much of it is in use.
    Limits(LimitsArgs),
    /// Print who changed what, as JSON lines.
    ///
    /// The lines are complete and in order. If the nodes no longer keep some, it says GAP and fails.
    Audit(AuditArgs),
    /// Serve the cluster by HTTP and JSON.
    ///
    /// The proxy keeps nothing, so run as many as you like: any of them serves any request.
    Proxy(crate::commands::proxy::ProxyArgs),
    /// Run a proxy that checks fences for an HTTP service.
    ///
    /// The proxy must be the only way to write to the service.
    Gate(crate::commands::gate::GateArgs),
    /// Check whether this host is fit for a node.
    ///
    /// It says what to change, and changes no setting itself.
    Doctor(DoctorArgs),
    /// Inspect or verify a stopped node's files.
    Log(LogArgs),
    /// Back up a cluster into a file, or one for each shard.
    ///
    /// The file holds everything that the running cluster has acknowledged. After the loss of a majority, use
    /// --offline.
    Backup(BackupArgs),
    /// Create a node of a new cluster from a backup.
    ///
    /// Stop all old nodes, then run it once for each node. It first waits for the leases of the old cluster to end. The new
    /// cluster has no sessions, and its fences are above all old ones.
    Restore(RestoreArgs),
    /// Print a completion script for a shell.
    Completions(CompletionsArgs),
    /// Write a man page for each command into a directory.
    #[command(hide = true)]
    ManPages(ManPagesArgs),
}

/// Reads arguments and environment. A variable that is set and empty counts as not set, because
/// compose files and units pass unset variables on as empty ones.
pub(crate) fn read() -> Result<Cli, clap::Error> {
    let words: Vec<OsString> = std::env::args_os().collect();
    let parse = |tree| without_empty(tree, &|name| std::env::var_os(name)).try_get_matches_from(&words);
    let matches = match parse(short::tree(&words)) {
        Err(e) if e.kind() != ErrorKind::DisplayVersion => parse(tree()),
        parsed => parsed,
    }?;
    let mut cli = Cli::from_arg_matches(&matches).map_err(|e| e.format(&mut tree()))?;
    let endpoints = cli.global.endpoints.iter().flat_map(|text| address::split(text));
    cli.global.endpoints = endpoints.map(str::to_owned).collect();
    cli.global.timeout_given =
        matches.value_source("timeout") != Some(clap::parser::ValueSource::DefaultValue);
    cli.global.credentials.prefer_options(&matches);
    Ok(cli)
}

/// A variable of the environment. One that is empty is as good as not set.
pub(crate) fn variable(name: &str) -> Option<String> {
    // Bytes that are not UTF-8 make a wrong value, which is refused, and not a missing one.
    std::env::var_os(name).filter(|value| !value.is_empty()).map(|value| value.to_string_lossy().into_owned())
}

/// The tree without the variables that are set and empty.
fn without_empty(command: clap::Command, variable: &dyn Fn(&OsStr) -> Option<OsString>) -> clap::Command {
    let is_empty =
        |name: &OsStr| variable(name).is_some_and(|value| value.as_encoded_bytes().trim_ascii().is_empty());
    let command = command.mut_args(|arg| match arg.get_env().is_some_and(is_empty) {
        true => arg.env(None::<&'static str>),
        false => arg,
    });
    command.mut_subcommands(|verb| without_empty(verb, variable))
}

/// Reads `30s`, `500ms`, `2m`, `1h`, or plain seconds with an optional fraction.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let split = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let value: f64 = number.parse().map_err(|_| "a time looks like 30s, 500ms, 2m, 1h or 1.5".to_owned())?;
    let seconds = match unit {
        "ms" => value / 1e3,
        "" | "s" => value,
        "m" => value * 60.0,
        "h" => value * 3600.0,
        _ => return Err(format!("{unit:?} is no unit of time: use ms, s, m or h")),
    };
    Duration::try_from_secs_f64(seconds).map_err(|_| "that is too long".to_owned())
}

#[cfg(test)]
mod manual;

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn lock(args: &[&str]) -> Result<LockArgs, clap::Error> {
        let all = ["palisade", "lock"].iter().chain(args);
        match Cli::try_parse_from(all)?.verb {
            Verb::Lock(l) => Ok(l),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_tree_is_well_formed() {
        tree().debug_assert();
    }

    #[test]
    fn every_global_flag_has_an_environment_variable() {
        for arg in Cli::command().get_arguments().filter(|a| a.is_global_set()) {
            assert!(arg.get_env().is_some_and(|e| e.to_string_lossy().starts_with("PALISADE_")), "{arg}");
        }
    }

    #[test]
    fn a_variable_that_is_set_and_empty_counts_for_nothing_wherever_it_belongs() {
        let tree = without_empty(Cli::command(), &|name| (name != "PALISADE_JSON").then(OsString::new));
        let is_read = |command: &clap::Command, id: &str| {
            command.get_arguments().find(|arg| arg.get_id() == id).is_some_and(|arg| arg.get_env().is_some())
        };
        assert!(!is_read(&tree, "endpoints") && !is_read(&tree, "timeout") && is_read(&tree, "json"));
        assert!(!is_read(tree.find_subcommand("gate").expect("a verb"), "upstream"));
        assert!(is_read(Cli::command().find_subcommand("gate").expect("a verb"), "upstream"));
    }

    #[test]
    fn times_read_with_and_without_a_unit() {
        let ms = |text: &str| duration(text).map(|d| d.as_millis());
        assert_eq!(ms("500ms"), Ok(500));
        assert_eq!(ms("1.5"), Ok(1500));
        assert_eq!(ms("2m"), Ok(120_000));
        assert_eq!(ms("1h"), Ok(3_600_000));
        for bad in ["", "s", "1 s", "-1", "1d", "1.2.3", "99999999999999999999h"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_death_report_is_about_one_session_or_one_owner() {
        let report = |args: &[&str]| {
            let all = ["palisade", "report-dead", "--evidence", "seen"].iter().chain(args);
            Cli::try_parse_from(all).is_ok()
        };
        assert!(
            report(&["--session", "0-7"]) && report(&["--owner", "x", "--incarnation", "y", "--as-of", "9"])
        );
        for bad in [
            &[][..],
            &["--session", "0-7", "--owner", "x"],
            &["--session", "0-7", "--as-of", "9"],
            &["--session", "0-7", "--incarnation", "y"],
            &["--incarnation", "y"],
        ] {
            assert!(!report(bad), "{bad:?}");
        }
    }

    #[test]
    fn lock_follows_the_letters_of_flock() {
        let l = lock(&["-xn", "-E", "7", "--advisory", "demo", "--", "sh", "-c", "exit 3"]).unwrap();
        assert!(l.exclusive && l.wait.no_wait && l.advisory);
        assert_eq!((l.wait.conflict_code, &*l.key, l.command.len()), (7, "demo", 3));
        assert_eq!(
            lock(&["-w", "2.5", "k", "--", "true"]).unwrap().wait.wait,
            Some(Duration::from_millis(2500))
        );
        assert!(
            lock(&["-n", "-w", "1", "k", "--", "true"]).is_err(),
            "no wait and a wait exclude each other"
        );
        assert!(lock(&["--resource", "r", "--advisory", "k", "--", "true"]).is_err());
        let shared = lock(&["-s", "--quarantine", "--advisory", "k", "--", "true"]).unwrap();
        assert!(shared.shared && shared.quarantine && !shared.exclusive);
        assert!(lock(&["-s", "-x", "k", "--", "true"]).is_err(), "one or the other");
        let elect = ["palisade", "elect", "--value", "v", "-n", "-w", "1", "e"];
        assert!(Cli::try_parse_from(elect).is_err(), "as for a lock");
    }
}
