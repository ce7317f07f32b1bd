//! The tree of verbs, and how a command line is read.
//!
//! Doc comments are the help texts: `-h` prints their first paragraph, `--help` all of them. A new command
//! needs a variant of [`Verb`], its arguments in the file that runs it, and an entry in `topics`.

mod help;
mod short;
mod slips;
mod topics;
mod usage_errors;

use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{FromArgMatches, Parser, Subcommand};
use palisade_types::address;

use super::access::AccessArgs;
use super::acts::ActsArgs;
use super::audit::AuditArgs;
use super::backup::BackupArgs;
use super::check::CheckArgs;
use super::doctor::DoctorArgs;
use super::elect::ElectArgs;
use super::evict::EvictArgs;
use super::force_release::ForceReleaseArgs;
use super::generate::{CompletionsArgs, ManPagesArgs};
use super::get::GetArgs;
use super::history::HistoryArgs;
use super::jobs::JobsArgs;
use super::limits::LimitsArgs;
use super::lock::LockArgs;
use super::locks::LocksArgs;
use super::log::LogArgs;
use super::node::ServeArgs;
use super::note::NoteArgs;
use super::observe::ObserveArgs;
use super::once::OnceArgs;
use super::pool::PoolArgs;
use super::put::PutArgs;
use super::report_dead::ReportDeadArgs;
use super::reserve::{ReserveArgs, UnreserveArgs};
use super::resources::ResourcesArgs;
use super::restore::RestoreArgs;
use super::retire::RetireArgs;
use super::service::JobArgs;
use super::sessions::SessionsArgs;
use super::status::StatusArgs;
use super::transfer::TransferArgs;
use super::usage::UsageArgs;
use super::watch::WatchArgs;
use super::write::{DeleteArgs, SetArgs};
use crate::args::{DescribeArgs, FormatArgs, Global, LsArgs};
use crate::dev::DevArgs;

pub(crate) use help::{tree, visible};
pub(crate) use usage_errors::explained;

/// Distributed locks with fencing tokens.
#[derive(Parser, Debug)]
#[command(name = "palisade", version = palisade_os::build::version(), max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Subcommand, Debug)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum Verb {
    /// Show why a lock needs a fencing token (takes 10 seconds).
    ///
    /// The demo pauses a worker until the worker has lost its lock, and then lets the worker write. It runs once with a
    /// fencing token and once without. You do not need a running cluster.
    Demo,
    #[command(name = crate::demo::WORKER, hide = true)]
    DemoWorker(crate::demo::worker::WorkerArgs),
    /// Run a development cluster on this machine.
    ///
    /// The nodes run as child processes and listen on loopback. The cluster keeps its data when you restart it.
    Dev(DevArgs),
    /// Create a node's data directory.
    ///
    /// With --cluster, --node and --peers, run the command once for each node of a new cluster.
    ///
    /// If the nodes start from variables (see `palisade serve --help`), run `palisade format DIR` once, on one node.
    /// That node may already be running. The command reads the same variables, and exits with 78 if a peer already
    /// belongs to a cluster. The other nodes then format themselves.
    Format(FormatArgs),
    /// Create a CA, certificates and tokens.
    ///
    /// Use this command if you do not have your own certificate authority (CA). You do not need a running cluster.
    Certs(crate::commands::certs::CertsArgs),
    /// Run a node.
    ///
    /// The node reads its configuration from DIR/palisade.toml.
    ///
    /// If DIR is empty, and PALISADE_PEERS (1=HOST:PORT,2=HOST:PORT,…) and PALISADE_CLUSTER_NAME are set, the node
    /// waits until you run `palisade format DIR` on one of the nodes. The node takes its ID from PALISADE_NODE, or else
    /// from the peer that has this host's name. PALISADE_LISTEN and PALISADE_INSECURE=yes work like --listen and
    /// --insecure of `palisade format`.
    ///
    /// If DIR is empty but the cluster already exists, the node exits with 78. With PALISADE_REPLACE=yes, the node
    /// instead takes a new ID and replaces the member that has the same address.
    ///
    /// With PALISADE_SUSPENDED=yes, the node leaves DIR alone and only answers /healthz, so that you can restore into
    /// the volume of a running container.
    Serve(ServeArgs),
    /// Run a command while holding a lock.
    ///
    /// The command receives the lock's fencing token (fence) in PALISADE_FENCE. If the lock is lost, the command is
    /// stopped.
    Lock(LockArgs),
    /// Keep a lock for a pipeline or a person while no process runs.
    ///
    /// The command waits for the key as `lock` does, reserves it, and prints the reservation's ID. Until the
    /// reservation ends, only `lock --reservation ID` gets the key. For details, see use/reservations.md in the manual.
    Reserve(ReserveArgs),
    /// End a reservation.
    ///
    /// A step that is running keeps its lock. If the reservation has already ended, the command succeeds and changes
    /// nothing. To end the reservation of another name, you need the permission `operate`.
    Unreserve(UnreserveArgs),
    /// Run a job once per slot, even if many hosts start it.
    ///
    /// A slot is one occurrence of a job, such as today's backup. Start the same `once` command on every host. One host
    /// runs the job, unless the slot has already succeeded. The other hosts wait, and exit with 0 when the run
    /// succeeds. If the run fails or its host dies, the next waiting host runs the job.
    ///
    /// Two runs can overlap if the first host stops renewing its session for longer than the TTL, or if an operator
    /// takes the lock away. The first host then kills its run as soon as it can, and that run's fencing token is stale.
    ///
    /// A successful slot can run again in two cases: `once` could not record the success and exited with 84, or the
    /// cluster was restored from a backup that is older than the success.
    Once(OnceArgs),
    /// Read or write a note for the next holder of a lock.
    ///
    /// Use a note to save progress. Only the current exclusive holder of the key can write the note.
    Note(NoteArgs),
    /// Run a command while this process leads an election.
    ///
    /// If this process loses the leadership, the command is stopped.
    Elect(ElectArgs),
    /// Share a pool among hosts, and run a command for each place.
    ///
    /// Start the same `share` command on every host. Each host gets an equal number of places, and runs the command once
    /// for each of them, with PALISADE_PLACE and the place's own PALISADE_FENCE.
    ///
    /// When a place must move, its command receives SIGTERM, and can still run `palisade note set`. SIGKILL follows after
    /// --kill-after. The place is released when all processes of its command have ended.
    ///
    /// If a command exits by itself, its place is released, and this host waits 5 seconds before it takes another.
    Share(crate::commands::share::ShareArgs),
    /// Check from inside a command that its lock is still held.
    ///
    /// Call `check` from a command that runs under `lock`, `once`, `elect`, `share` or `put`.
    Check(CheckArgs),
    /// Publish an ephemeral key while a command runs.
    ///
    /// The key replaces any other session's ephemeral key. The command keeps running through an outage, and the key
    /// returns afterwards. To claim a name that only one process may have, use `elect`.
    Put(PutArgs),
    /// Set a lasting (persistent) key and print its revision.
    ///
    /// A lasting key exists until it is deleted. One write can change up to 8 keys, which must be in the same shard.
    /// For details, see use/keys.md in the manual.
    Set(SetArgs),
    /// Delete lasting keys and print the revision of the write.
    ///
    /// The write is atomic: either all keys are deleted, or none. Deleting a key that does not exist is not an error.
    ///
    /// `delete` does not affect locks. Use `force-release` to free a lock, or `retire` to delete an unused lock. If a
    /// key has no value, but is a key prefix such as `cfg/`, the exit status is 1.
    Delete(DeleteArgs),
    /// Print the value of a lasting or ephemeral key.
    Get(GetArgs),
    /// List lasting and ephemeral keys.
    Ls(LsArgs),
    /// Show a key's state, holders, waiters, note and slots.
    Describe(DescribeArgs),
    /// Show who holds a key and what the holder is waiting for.
    ///
    /// The command follows the chain of waits across shards and nested `lock` commands. The chain ends at a holder that
    /// is not waiting, or in a deadlock.
    Why(DescribeArgs),
    /// List the holders of a key, or the changes of a lasting key.
    ///
    /// The key can be a lock, an election, a job or a pool. Current holders are listed first. Past holders follow,
    /// starting with the grant that ended last. For a lasting key, each set and delete is listed with its writer, but
    /// without the value.
    ///
    /// Each node records its own history, and the node with the most complete history answers. A line that begins with
    /// GAP shows a period that is missing from that history.
    History(HistoryArgs),
    /// List locks.
    ///
    /// The list includes free locks for as long as the cluster keeps their records.
    Locks(LocksArgs),
    /// List jobs and their latest runs.
    ///
    /// The list also shows a pause, a missed run, and an earlier failure if the job still counts as failed.
    Jobs(JobsArgs),
    /// Pause or resume a job, or declare its schedule.
    Job(JobArgs),
    /// List or resize pools (semaphores), or drain a place.
    ///
    /// A pool has a fixed number of places, and each place has one holder at a time. `palisade lock --of N` creates a
    /// pool with N places, and acquires any free place.
    Pool(PoolArgs),
    /// List open sessions, or show the keys of one session.
    Sessions(SessionsArgs),
    /// Show who uses what, and their quotas.
    ///
    /// The command lists accounts, the largest first. An account is a client's name, or a key prefix that the access
    /// policy limits. Without a policy, sessions are grouped by owner tag, and connections by address. If you may not
    /// read all keys, you see only your own accounts.
    ///
    /// `3/10` means that 3 are in use, and the quota is 10. STORED counts notes, jobs, pools, reservations and lasting
    /// keys. A quota applies to each node and shard separately, so the command shows the highest use. REFUSED is the
    /// total of all nodes.
    Usage(UsageArgs),
    /// List protected resources and their conflicts.
    ///
    /// A conflict is a resource that is protected by more than one key. Locks on different keys do not exclude each
    /// other, so their holders can use the resource concurrently.
    Resources(ResourcesArgs),
    /// Print changes to keys or sessions as they happen.
    ///
    /// The command prints the current state first. It then prints every change, such as a grant, a release or a new
    /// note, until you stop it.
    Watch(WatchArgs),
    /// Print the leader of an election, and every change.
    ///
    /// The command prints the current leader and the leader's value first. It then prints every change until you stop
    /// it.
    Observe(ObserveArgs),
    /// Show the health of the cluster and the state of each node.
    ///
    /// The command asks shard 0 for the number of shards. If shard 0 is down on all nodes, select the other shards with
    /// --shard.
    Status(StatusArgs),
    /// End the sessions of a process that you know is dead.
    ///
    /// The locks of these sessions go to the next waiters immediately, before the TTL expires. Make sure that the
    /// process is dead. If it may still be running, use `evict`.
    ReportDead(ReportDeadArgs),
    /// End sessions whose processes may still be running.
    ///
    /// The session's locks go to the next waiters immediately. The old holder can still write to any resource that does
    /// not check fencing tokens.
    Evict(EvictArgs),
    /// Take a lock away from its holder.
    ///
    /// The lock goes to the next waiter immediately. The old holder can still write to any resource that does not check
    /// fencing tokens.
    ForceRelease(ForceReleaseArgs),
    /// Delete the record of an unused lock, job or pool.
    ///
    /// The key must have no holders and no waiters. The command also deletes the key's class (such as advisory), its
    /// link to a resource, its note and its slots. A job's deleted slots can run again. A pool's places are deleted
    /// with their notes, even if the pool's own record is already gone.
    Retire(RetireArgs),
    /// Transfer leadership to another node.
    ///
    /// Run this command before you restart the leader's host. A leader that receives SIGTERM transfers leadership
    /// automatically.
    Transfer(TransferArgs),
    /// List, add, replace or remove cluster members.
    Member(crate::commands::member::MemberArgs),
    /// List recent operator actions and their reasons.
    ///
    /// The command prints the last 1,000 operator actions on locks, sessions and nodes, oldest first. It also prints
    /// the last 1,000 pauses, resumes, drains and undrains, and the last 1,000 changes of the access policy and the
    /// limits.
    Acts(ActsArgs),
    /// Show, test or change the access policy.
    Access(AccessArgs),
    /// Show or change the cluster's limits.
    ///
    /// Without a subcommand, `limits` prints each limit and its current usage.
    Limits(LimitsArgs),
    /// Print the audit log as JSON lines.
    ///
    /// The audit log shows who changed what, in order and without omissions. If the nodes have already discarded some
    /// of the requested entries, the command reports GAP and exits with 1.
    Audit(AuditArgs),
    /// Run a proxy that serves the HTTP and JSON API.
    ///
    /// The proxy is stateless. You can run several proxies, and send any request to any of them.
    Proxy(crate::commands::proxy::ProxyArgs),
    /// Check fencing tokens in front of an HTTP service.
    ///
    /// The gate is a reverse proxy that rejects writes with a stale fencing token. Make sure that clients can write to
    /// the service only through the gate.
    Gate(crate::commands::gate::GateArgs),
    /// Print the SQL that makes a database check fencing tokens.
    ///
    /// Pass the output to the database's client, or save it as a migration. You can apply it more than once.
    Sql(crate::commands::sql::SqlArgs),
    /// Check whether this host is suitable for a node.
    ///
    /// The command recommends changes to the host's settings, but does not make them.
    Doctor(DoctorArgs),
    /// Inspect, verify or rescue the data directory of a stopped node.
    Log(LogArgs),
    /// Back up a cluster.
    ///
    /// The backup contains every change that the running cluster has acknowledged. The backup is a single file, or a
    /// directory with one file per shard if the cluster has several shards. If a majority of the nodes is lost, use
    /// --offline.
    Backup(BackupArgs),
    /// Create a node of a new cluster from a backup.
    ///
    /// Stop all nodes of the old cluster, and then run `restore` once for each new node. The command first waits for
    /// the old cluster's leases to expire. The new cluster starts without sessions, and its fencing tokens are higher
    /// than all tokens of the old cluster.
    ///
    /// If you omit --cluster, --node or --peers, the command reads the same environment variables as `palisade serve`.
    Restore(RestoreArgs),
    /// Print a shell completion script.
    Completions(CompletionsArgs),
    /// Write a man page for each command into a directory.
    #[command(hide = true)]
    ManPages(ManPagesArgs),
}

/// Reads arguments and environment. A variable that is set and empty counts as not set, because
/// compose files and units pass unset variables on as empty ones.
pub(crate) fn read() -> Result<Cli, clap::Error> {
    let words: Vec<OsString> = std::env::args_os().collect();
    let parse = |tree| {
        let variables = slips::option_variables(&tree, &words);
        let matches = without_empty(tree, &|name| std::env::var_os(name)).try_get_matches_from(&words);
        matches.map(|matches| (matches, variables))
    };
    let (matches, variables) = match parse(short::tree(&words)) {
        Err(e) if e.kind() != ErrorKind::DisplayVersion => parse(tree()),
        parsed => parsed,
    }?;
    let mut cli = Cli::from_arg_matches(&matches).map_err(|e| e.format(&mut tree()))?;
    let endpoints = cli.global.endpoints.iter().flat_map(|text| address::split(text));
    cli.global.endpoints = endpoints.map(str::to_owned).collect();
    cli.global.endpoints_given = matches.value_source("endpoints") != Some(ValueSource::DefaultValue);
    cli.global.timeout_given = matches.value_source("timeout") != Some(ValueSource::DefaultValue);
    let levels = std::iter::successors(Some(&matches), |level| Some(level.subcommand()?.1));
    let verb = levels.last().unwrap_or(&matches);
    let source = |name: &str| verb.ids().find(|id| *id == name).and_then(|_| verb.value_source(name));
    let is_typed = |name| source(name) == Some(ValueSource::CommandLine);
    cli.global.timeout_without_wait = is_typed("timeout") && !is_typed("wait");
    cli.global.could_read_stale = source("stale") == Some(ValueSource::DefaultValue);
    let has_option = |name: &str| source(name).is_some_and(|it| it != ValueSource::DefaultValue);
    for slip in slips::misspelled_variables(&cli.verb, variables) {
        match cli.global.misspelled.is_none() && slip.is_unsafe(&cli.verb, has_option) {
            true => cli.global.misspelled = Some(slip.error()),
            false => cli.global.warnings.push(slip.warning()),
        }
    }
    cli.global.warnings.extend(slips::odd_prefix(&cli.verb));
    cli.global.credentials.prefer_options(&matches);
    Ok(cli)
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

#[cfg(test)]
mod aliases;
#[cfg(test)]
mod manual;

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
