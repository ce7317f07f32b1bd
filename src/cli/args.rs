//! The argument tree. Every global flag has an environment variable.

mod keep;
mod wrong;

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use palisade_types::address;
use palisade_types::limits::PAGE_ROWS_MAX;

pub(crate) use keep::{ElectArgs, LockArgs, PutArgs, SessionArgs, WaitArgs};
pub(crate) use wrong::explained;

/// The port below those of the nodes that clients ask by default.
pub(crate) const DEFAULT_PORT: u16 = 7400;

/// Locks that carry a fence: a durable, replicated lock service.
#[derive(Parser, Debug)]
#[command(name = "palisade", version, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// What every verb understands.
#[derive(Args, Debug, Clone)]
pub(crate) struct Global {
    /// The nodes of the cluster, HOST:PORT with commas between.
    #[arg(
        long,
        global = true,
        env = "PALISADE_ENDPOINTS",
        value_name = "LIST",
        value_delimiter = ',',
        default_value = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"
    )]
    pub(crate) endpoints: Vec<String>,
    /// Print JSON, one object a line.
    #[arg(long, global = true, env = "PALISADE_JSON", value_parser = clap::builder::BoolishValueParser::new(), action = clap::ArgAction::SetTrue)]
    pub(crate) json: bool,
    /// How long to wait for a usable cluster before giving up with status 69.
    #[arg(long, global = true, env = "PALISADE_TIMEOUT", value_name = "TIME", default_value = "10s", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// Whether `timeout` comes from the flag or the variable.
    #[arg(skip)]
    pub(crate) timeout_given: bool,
    /// What to log on stderr: error, warn, info, debug, or a filter such as palisade_client=debug
    /// [default: error; for `serve` what its configuration says].
    #[arg(long, global = true, env = "PALISADE_LOG", value_name = "FILTER")]
    pub(crate) log: Option<String>,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Verb {
    /// See in ten seconds what a lock cannot do and a fence can: a paused worker, its late write, and a file.
    Demo,
    #[command(name = super::demo::WORKER, hide = true)]
    DemoWorker(super::demo::worker::WorkerArgs),
    /// Run a durable cluster on this machine: processes on loopback, supervised.
    Dev(DevArgs),
    /// Make the directory of one node.
    Format(FormatArgs),
    /// Run one node; its configuration is DIR/palisade.toml.
    Serve(ServeArgs),
    /// Hold a lock while a command runs.
    Lock(LockArgs),
    /// Campaign in an election, and lead while this process, or a command, runs.
    Elect(ElectArgs),
    /// Inside a command that `lock`, `elect` or `put` runs: status 0 while it still holds what it was given.
    Check(CheckArgs),
    /// Give an ephemeral key a value, for as long as this process, or a command, runs.
    Put(PutArgs),
    /// Print the value of an ephemeral key; status 1 when there is none.
    Get(GetArgs),
    /// List the ephemeral keys with a prefix.
    Ls(LsArgs),
    /// Tell all about one key.
    Describe(DescribeArgs),
    /// List the keys that have a record.
    Locks(LocksArgs),
    /// List the live sessions.
    Sessions(SessionsArgs),
    /// List the resources that locks protect, each with its keys: more than one are a conflict.
    Resources(ResourcesArgs),
    /// Print what changes, until signalled: first the present state, then every grant and release.
    Watch(WatchArgs),
    /// Print who leads an election and what the leader says, at first and whenever it changes, until
    /// signalled.
    Observe(ObserveArgs),
    /// Ask each endpoint what it says of itself.
    Status,
    /// End the sessions of an owner that is dead for certain, without waiting for their TTL.
    ReportDead(ReportDeadArgs),
    /// End a session whose owner may be alive.
    Evict(EvictArgs),
    /// Take a key from its holder, if the grant with this epoch still holds it.
    ForceRelease(ForceReleaseArgs),
    /// Forget the record of a key that nobody holds or awaits, and with it the key's class and its claims to
    /// resources.
    Retire(RetireArgs),
    /// Hand leadership to another node: before the leader's host is restarted, say. A leader that is
    /// stopped by SIGTERM does so by itself.
    Transfer(TransferArgs),
    /// Say who belongs to the cluster; add, promote, remove and replace members.
    Member(super::member::MemberArgs),
    /// List what operators did, and why: the last 1,000 actions, oldest first.
    Acts(ActsArgs),
    /// Stand before an HTTP resource that cannot check a fence, as its only writer.
    Gate(super::gate::GateArgs),
    /// Examine this host before a node runs on it: status 1, and what to change, when it should not.
    Doctor(DoctorArgs),
    /// Look at the log and the snapshots of a node that is stopped.
    Log(LogArgs),
    /// Write all that the running cluster has acknowledged into one file, for `restore`. When a majority is lost:
    /// all that a stopped node has on its disk, and say what may be missing.
    Backup(BackupArgs),
    /// Make the directory of one node of a new cluster from a backup: no sessions, all fences above the old ones.
    Restore(RestoreArgs),
}

#[derive(Args, Debug)]
pub(crate) struct WatchArgs {
    /// Keys that begin so; all keys if it is empty.
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// Only the key of exactly this name.
    #[arg(long, conflicts_with = "sessions")]
    pub(crate) key: bool,
    /// Sessions instead of keys.
    #[arg(long, conflicts_with = "prefix")]
    pub(crate) sessions: bool,
    /// Go on behind this cursor, instead of beginning with the present state.
    #[arg(long, value_name = "CURSOR", conflicts_with = "now")]
    pub(crate) from: Option<String>,
    /// Leave the present state out.
    #[arg(long)]
    pub(crate) now: bool,
    /// Print also how far has been seen while nothing changes.
    #[arg(long)]
    pub(crate) progress: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ObserveArgs {
    /// The name of the election.
    pub(crate) name: String,
    /// Go on behind this cursor, instead of beginning with the present state.
    #[arg(long, value_name = "CURSOR")]
    pub(crate) from: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Where a node's data lies or will lie [default: where `dev` keeps its nodes].
    pub(crate) dir: Option<PathBuf>,
    /// Leave out the measurement of the disk.
    #[arg(long)]
    pub(crate) quick: bool,
}

#[derive(Args, Debug)]
pub(crate) struct DevArgs {
    /// How many nodes.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub(crate) nodes: u32,
    /// Where the nodes keep their directories [default: palisade/dev in the user's state directory].
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Node i listens on this port plus i.
    #[arg(long, value_name = "PORT", default_value_t = DEFAULT_PORT, value_parser = clap::value_parser!(u16).range(1..=65400))]
    pub(crate) port: u16,
    /// Wipe the nodes' directories first: only what bears the identity of a Palisade node.
    #[arg(long)]
    pub(crate) fresh: bool,
}

#[derive(Args, Debug)]
pub(crate) struct FormatArgs {
    /// The name of the cluster: part of its identity.
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster: String,
    /// This node's number, one of those in --peers.
    #[arg(long, value_name = "ID")]
    pub(crate) node: u32,
    /// All initial members with their addresses, this one included: 1=HOST:PORT,2=HOST:PORT,…
    #[arg(long, value_name = "LIST")]
    pub(crate) peers: String,
    /// How many shards the cluster has, for ever.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) shards: u32,
    /// Where this node listens [default: its address in --peers].
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: Option<std::net::SocketAddr>,
    /// Allow listening beyond loopback: there are no credentials yet.
    #[arg(long)]
    pub(crate) insecure: bool,
    /// The directory: missing or empty.
    pub(crate) dir: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// Of the directory of a node that does not run, instead of the running cluster. Nothing in it is changed.
    #[arg(long, value_name = "DIR")]
    pub(crate) offline: Option<PathBuf>,
    /// Write over FILE if there is one.
    #[arg(long)]
    pub(crate) force: bool,
    /// The file to write, for its owner alone; `-` is stdout. A pipe or a device gets the bytes.
    pub(crate) file: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// When the new cluster begins, in seconds since 1970: equal on all its nodes. All epochs are above a floor that
    /// follows from it, so it must be later than the last grant of the old cluster [default: now].
    #[arg(long, value_name = "SECONDS")]
    pub(crate) as_of: Option<u64>,
    /// A floor of the epochs, should a resource have seen higher ones: equal on all nodes.
    #[arg(long, value_name = "EPOCH", default_value_t = 0)]
    pub(crate) epoch_floor: u64,
    /// A file that `palisade backup` wrote; `-` is stdin.
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) node: FormatArgs,
}

#[derive(Args, Debug)]
pub(crate) struct LogArgs {
    #[command(subcommand)]
    pub(crate) verb: LogVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum LogVerb {
    /// Show what the directory holds, and what a start would make of it. Status 1 if it would begin
    /// a repair from the other members, 78 if it would be refused.
    Inspect(ServeArgs),
    /// Read and check everything. Status 0: a start finds nothing to repair. 1: a start would mend it, alone or
    /// with the other members, or something not needed now is damaged. 78: a start is refused.
    Verify(ServeArgs),
}

#[derive(Args, Debug)]
pub(crate) struct ServeArgs {
    /// The node's directory, made by `palisade format`.
    pub(crate) dir: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct CheckArgs {
    /// Print how long it may still be relied upon if nothing is renewed any more, in seconds as `12.345s`.
    #[arg(long)]
    pub(crate) remaining: bool,
}

#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    pub(crate) how: How,
    /// The key.
    pub(crate) key: String,
}

#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// What the keys begin with; without it all are listed.
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// Start behind this key.
    #[arg(long, value_name = "KEY")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    pub(crate) how: How,
    /// The key.
    pub(crate) key: String,
}

/// How new an answer must be, and who gives it. Without any of these it is linearizable, from the leader.
#[derive(Args, Debug, Clone, Copy)]
#[command(group = clap::ArgGroup::new("how").args(["stale", "by_lease", "any_node"]))]
pub(crate) struct How {
    /// What the first endpoint that answers has applied, however old: needs no leader and no quorum. The
    /// answer says which revision it shows.
    #[arg(long)]
    pub(crate) stale: bool,
    /// What the leader says by its lease, without asking the others first, where the nodes' configuration
    /// allows that: as right as the hosts' clocks.
    #[arg(long)]
    pub(crate) by_lease: bool,
    /// As new as without it, but from whichever node answers: it asks the leader how new its answer must be.
    #[arg(long)]
    pub(crate) any_node: bool,
}

/// Where a listing starts and ends.
#[derive(Args, Debug, Clone, Copy)]
pub(crate) struct Paging {
    /// Stop after so many rows and say where to go on; without it everything is listed.
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
    /// Rows asked for at a time.
    #[arg(long, value_name = "ROWS", default_value_t = PAGE_ROWS_MAX, value_parser = clap::value_parser!(u32).range(1..=i64::from(PAGE_ROWS_MAX)))]
    pub(crate) page: u32,
}

#[derive(Args, Debug)]
pub(crate) struct LocksArgs {
    /// What the keys begin with; without it all are listed.
    #[arg(default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// Only keys that somebody holds.
    #[arg(long)]
    pub(crate) held: bool,
    /// Start behind this key.
    #[arg(long, value_name = "KEY")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct ResourcesArgs {
    /// Only resources with more than one key: locks that do not exclude each other.
    #[arg(long)]
    pub(crate) conflicts: bool,
    /// Start behind this resource.
    #[arg(long, value_name = "RESOURCE")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

/// Who acts.
#[derive(Args, Debug)]
pub(crate) struct By {
    /// Who does it, for the record [default: USER@HOST].
    #[arg(long, env = "PALISADE_BY", value_name = "TEXT")]
    pub(crate) by: Option<String>,
}

/// Who acts, and why, where that need not be said.
#[derive(Args, Debug)]
pub(crate) struct Why {
    /// Why, for the record.
    #[arg(long, value_name = "TEXT", default_value = "none given")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("whom").required(true).args(["session", "owner"]))]
pub(crate) struct ReportDeadArgs {
    /// The session that is dead.
    #[arg(long, value_name = "SESSION")]
    pub(crate) session: Option<String>,
    /// The owner that is dead: all sessions with this tag.
    #[arg(long, value_name = "TAG")]
    pub(crate) owner: Option<String>,
    /// Only this incarnation of it.
    #[arg(long, value_name = "TAG", conflicts_with = "session")]
    pub(crate) incarnation: Option<String>,
    /// Only sessions opened up to this revision, as an interrupted report has printed it [default: the
    /// present one, which is printed before anything is done].
    #[arg(long, value_name = "REVISION", conflicts_with = "session")]
    pub(crate) as_of: Option<u64>,
    /// How it is known, for the record.
    #[arg(long, value_name = "TEXT")]
    pub(crate) evidence: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
pub(crate) struct EvictArgs {
    /// The session.
    pub(crate) session: String,
    /// Why, for the record.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
pub(crate) struct ForceReleaseArgs {
    /// The key.
    pub(crate) key: String,
    /// The epoch that `describe` shows: a later grant is spared.
    #[arg(long, value_name = "N")]
    pub(crate) epoch: u64,
    /// Why, for the record.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) by: By,
}

#[derive(Args, Debug)]
pub(crate) struct RetireArgs {
    /// The key.
    pub(crate) key: String,
    /// The last epoch that `describe` shows: a record with a later one is spared [default: the one it
    /// has now].
    #[arg(long, value_name = "N")]
    pub(crate) epoch: Option<u64>,
    #[command(flatten)]
    pub(crate) why: Why,
}

#[derive(Args, Debug)]
pub(crate) struct TransferArgs {
    /// The node that is to lead [default: any that is able].
    #[arg(long, value_name = "NODE", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) to: Option<u32>,
    #[command(flatten)]
    pub(crate) why: Why,
}

#[derive(Args, Debug)]
pub(crate) struct ActsArgs {
    /// Start behind this revision.
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    pub(crate) after: u64,
    #[command(flatten)]
    pub(crate) how: How,
}

#[derive(Args, Debug)]
pub(crate) struct SessionsArgs {
    /// Start behind this session.
    #[arg(long, value_name = "SESSION")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) paging: Paging,
    #[command(flatten)]
    pub(crate) how: How,
}

/// Reads arguments and environment. A variable that is set and empty is as good as not set: compose files and units hand
/// on so what nobody has set.
pub(crate) fn read() -> Result<Cli, clap::Error> {
    let matches = without_empty(Cli::command(), &|name| std::env::var_os(name)).try_get_matches()?;
    let mut cli = Cli::from_arg_matches(&matches).map_err(|e| e.format(&mut Cli::command()))?;
    let endpoints = cli.global.endpoints.iter().flat_map(|text| address::split(text));
    cli.global.endpoints = endpoints.map(str::to_owned).collect();
    cli.global.timeout_given =
        matches.value_source("timeout") != Some(clap::parser::ValueSource::DefaultValue);
    Ok(cli)
}

/// A variable of the environment. One that is empty is as good as not set.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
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
        Cli::command().debug_assert();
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
