//! The node: from a formatted directory to a process that serves.
//!
//! Start: handle signals, lock the directory, read its configuration and identity, check the host, bind the ports,
//! start the administration thread, recover the log, raise the boot counter durably; then one thread per core.
//! The main thread waits for SIGTERM or SIGINT, upon which a
//! leader hands over before it stops. An impossible state or a
//! failed write or sync ends the process at once, without a goodbye: peers and clients notice, and
//! what is on the disk is what was acknowledged.

// Both panic when nobody reads, and wait when somebody should: see `palisade_os::stdio`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod admin;
mod clients;
mod cluster;
mod disk;
pub mod echo;
mod group;
mod heartbeat;
mod inbox;
mod mailbox;
mod metrics;
mod node;
mod process;
mod repair;
mod scrub;
mod signing;
mod sockets;
mod startup;
pub mod status;
mod sys;
#[cfg(test)]
mod tests;
mod tls;
mod warnings;

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use palisade_datadir::config::{Config, ConfigError, NodeConfig};
use palisade_datadir::directory::{self, DirectoryError, DirectorySource};
use palisade_datadir::format::read_random;
use palisade_os::clock;
use palisade_os::stdio;
use palisade_shard::{Machine, ShardConfig, read_state, version_needed};
use palisade_types::{Block, ClusterVersion, NodeId, ShardId};
use palisade_wal::{Identity, RecoverError, Recovered, SourceError, WalConfig};
use palisade_wire::Member;

use self::admin::CoreView;
use self::cluster::members::Members;
use self::disk::{Disk, OpenError, Plan};
use self::inbox::{Event, Inbox};
use self::node::{Core, CoreParts, Settings};
use self::process::host::{self, Room};
use self::process::log;
use self::signing::SigningKeyError;
use self::sockets::{Secure, SocketLimits};
use self::tls::Handshakes;

pub use self::node::CoreError;
pub use self::startup::{Pending, Startup};

/// The most bytes of blocks in one message to a peer: with the largest block it still fits a frame.
const APPEND_BYTES_MAX: usize = 256 << 10;
/// How long the cores may take to end after a signal, beside handing over.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// The exit status of a node whose disk failed or whose state is impossible.
const EXIT_FATAL: i32 = 74;
/// The exit status of a node that has to be started again, and is repaired by that. Whoever looks after it does so at once.
const EXIT_REPAIR: i32 = 75;
/// The exit status of a node whose directory is an old copy, or was formatted anew: as for any directory that is not
/// what it should be.
const EXIT_OUTDATED: i32 = 78;

/// How to serve, beyond what the configuration says.
#[derive(Clone, Debug, Default)]
pub struct ServeOptions {
    /// What is logged, in place of the configuration's `log`.
    pub log: Option<String>,
}

/// Why a node did not start, or ended.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The configuration is refused.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The configuration does not fit the identity.
    #[error("{file}: `peers` names nodes {found:?}, the cluster was formatted with {expected:?}")]
    Members {
        /// The file.
        file: String,
        /// The nodes it names.
        found: Vec<NodeId>,
        /// The nodes of the identity.
        expected: Vec<NodeId>,
    },
    /// The key that fences are signed with cannot be used.
    #[error(transparent)]
    SigningKey(#[from] SigningKeyError),
    /// The configuration listens where another member is reached.
    #[error(
        "{file}: listens at {address}, which is the address of node {other}, and this is the directory of node {node}: two \
         directories may have been swapped; put each back in its place"
    )]
    AnothersAddress {
        /// The file.
        file: String,
        /// Where it listens.
        address: SocketAddr,
        /// Whose directory it is.
        node: NodeId,
        /// Whose address it is.
        other: NodeId,
    },
    /// The kernel refuses io_uring.
    #[error(
        "io_uring is not available ({0}): a kernel of 5.8 or later is needed, with kernel.io_uring_disabled = 0 and no \
         seccomp filter against it (in containers: allow io_uring_setup, io_uring_enter, io_uring_register); or set \
         `io = \"auto\"`, which does without"
    )]
    IoUring(io::Error),
    /// Too little memory may be locked.
    #[error(
        "only {bytes} bytes of memory may be locked, {needed} are needed: raise it (ulimit -l, LimitMEMLOCK=64M)"
    )]
    LockedMemory {
        /// The limit.
        bytes: u64,
        /// The least that will do.
        needed: u64,
    },
    /// The kernel has no memory for io_uring that may be locked.
    #[error(
        "io_uring gets no memory: {bytes} bytes may be locked, and the processes of this user have locked too much of them \
         already: raise the limit (ulimit -l, LimitMEMLOCK=64M)"
    )]
    MemoryLocked {
        /// The limit.
        bytes: u64,
    },
    /// Too few files may be open.
    #[error("only {limit} files may be open: raise it (ulimit -n, LimitNOFILE=)")]
    Files {
        /// The limit.
        limit: u64,
    },
    /// A port is taken.
    #[error("{address}: the port is taken by another process")]
    PortTaken {
        /// The address.
        address: SocketAddr,
    },
    /// An address cannot be listened on.
    #[error("{address}: cannot listen: {error}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Why not.
        error: io::Error,
    },
    /// The system refused something else.
    #[error("{what}: {error}")]
    Host {
        /// What was tried.
        what: &'static str,
        /// Why not.
        error: io::Error,
    },
    /// A core's thread failed.
    #[error("a core failed: {0}")]
    Executor(String),
    /// A core ended by an error.
    #[error(transparent)]
    Core(#[from] CoreError),
}

impl ServeError {
    /// The exit status after sysexits(3): 78 for what is configured wrong, 71 for what the system
    /// refuses.
    pub fn exit_code(&self) -> u8 {
        match self {
            // A file that cannot be read may be as it should be.
            ServeError::Directory(
                DirectoryError::Io { .. }
                | DirectoryError::Forbidden { .. }
                | DirectoryError::Recover { error: RecoverError::Source(SourceError::Io { .. }), .. },
            ) => 71,
            ServeError::Directory(_)
            | ServeError::Config(_)
            | ServeError::Members { .. }
            | ServeError::SigningKey(_)
            | ServeError::AnothersAddress { .. } => 78,
            _ => 71,
        }
    }
}

/// Logs why this node cannot go on, and ends the process.
pub(crate) fn fatal(why: &str) -> ! {
    tracing::error!(why, "this node ends now");
    stdio::flush();
    std::process::exit(EXIT_FATAL)
}

/// Ends the process of a node that its next start repairs.
pub(crate) fn start_again(why: &str) -> ! {
    tracing::error!(why, "this node ends now, and has to be started again");
    stdio::flush();
    std::process::exit(EXIT_REPAIR)
}

/// Ends the process of a node whose directory must not be used again: nothing that it does counts with its peers.
pub(crate) fn outdated(why: &str) -> ! {
    tracing::error!(why, "this node must not go on with this directory, and ends now");
    stdio::flush();
    std::process::exit(EXIT_OUTDATED)
}

/// Runs the node of a directory until SIGTERM or SIGINT.
///
/// # Errors
/// When it cannot start; see [`ServeError`]. A failure after the start ends the process.
pub fn serve(dir: &Path, options: &ServeOptions) -> Result<(), ServeError> {
    Startup::begin()?.serve(dir, options)
}

impl Startup {
    /// Goes on as [`serve`] does.
    ///
    /// # Errors
    /// As [`serve`].
    pub fn serve(self, dir: &Path, options: &ServeOptions) -> Result<(), ServeError> {
        run(self, dir, options)
    }
}

fn run(mut startup: Startup, dir: &Path, options: &ServeOptions) -> Result<(), ServeError> {
    let lock = directory::lock(dir)?;
    let all = NodeConfig::read(dir)?;
    let NodeConfig { base: config, io, security, cores, .. } = &all;
    log::start(options.log.as_deref().unwrap_or(&config.log));
    let identity = directory::identity(dir)?;
    check_members(dir, config, &identity)?;
    host::check(dir)?;
    let plan = host::plan(*io)?;
    startup.secure(dir, security)?;
    let taken = if startup.view.guard().has_files() { tls::DESCRIPTORS } else { 0 };
    let room =
        host::room(config.connections_max, taken + cores.sockets.len() * clients::socket_cores::DESCRIPTORS)?;
    let listener = listen(config.listen)?;
    // Whoever looks after this process learns at once that it lives, however long the log is.
    startup.administer(config.listen)?;
    let Startup { view, stops, .. } = startup;
    let parts = prepare(dir, &all, identity, room, listener, &view, plan)?;
    let result = run_cores(parts, config.election_min, stops.take());
    drop(lock);
    result
}

/// Recovers log and state, counts the start, and puts together what a core is built from. Whatever this build does not
/// know is refused before anything is changed.
fn prepare(
    dir: &Path,
    NodeConfig { base: config, cores, .. }: &NodeConfig,
    identity: Identity,
    room: Room,
    listener: TcpListener,
    view: &CoreView,
    plan: Plan,
) -> Result<CoreParts, ServeError> {
    let signing_key =
        config.fence_signing_key.as_ref().map(|path| signing::read_key(dir, path)).transpose()?;
    let boot = directory::boot(dir, &identity)?;
    let recovered = repair::recover(dir, &identity)?;
    let mut shard = shard_config(config, &identity)?;
    shard.client_cores += cores.sockets.len() as u16;
    let state = restore(dir, &identity, &shard, &recovered)?;
    let (version, supports) = (version_needed(state.as_ref(), &recovered.blocks), shard.supports);
    if version > supports {
        return Err(DirectoryError::Ahead { dir: dir.to_owned(), version, supports }.into());
    }
    let boot = directory::raise_boot(dir, boot)?;
    (shard.boot, shard.raft.boot) = (boot.value().starts.number, boot.value().starts.number);
    let last = recovered.blocks.last().map_or(recovered.base.index, Block::last);
    tracing::info!(
        node = %identity.node,
        cluster = %identity.cluster_name,
        cluster_id = %identity.cluster,
        boot = boot.value().starts.number,
        listen = %config.listen,
        last = last.0,
        snapshot = recovered.snapshot.map_or(0, |id| id.last.0),
        "starting"
    );
    start_scrub(dir, config, &identity, view)?;
    let members = Members::new(identity, boot, repair::holding(&recovered), supports);
    // Whatever names it, in the log too, means the same from everywhere.
    let dir = dir.canonicalize().map_err(directory::failed(dir, "resolve"))?;
    Ok(CoreParts {
        cores: cores.clone(),
        disk: open_disk(&dir, plan, view)?,
        dir,
        shard,
        seed: random_u64()?,
        recovered,
        state,
        settings: settings(config),
        signing_key,
        peers: others(config, members.identity().node),
        secure: secure(config, members.identity().node, view)?,
        members,
        listener,
        limits: SocketLimits {
            door: room.door,
            in_flight: config.inflight_max,
            hello: config.hello_timeout,
            per_turn: config.clients_per_turn,
        },
        clients_max: room.clients,
        metrics: Arc::clone(&view.metrics),
        heartbeat: Arc::clone(&view.heartbeat),
        socket_heartbeats: Arc::clone(&view.socket_heartbeats),
        inbox: Arc::clone(&view.inbox),
    })
}

/// Not on the core's thread, whose CPU the threads for handshakes would inherit.
fn secure(config: &Config, node: NodeId, view: &CoreView) -> Result<Secure, ServeError> {
    let guard = view.guard();
    guard.serve(node, &config.peers[&node]);
    let handshakes =
        guard.certificates().map(|_| Handshakes::start(&guard, &view.inbox, config.hello_timeout));
    let refused = |error| ServeError::Host { what: "starting the threads for handshakes", error };
    Ok(Secure::new(guard, handshakes.transpose().map_err(refused)?))
}

/// Not on the core's thread: the threads of the disk are to run beside its CPU, not on it.
fn open_disk(dir: &Path, plan: Plan, view: &CoreView) -> Result<Disk, ServeError> {
    let disk = Disk::open(dir, plan, Arc::clone(&view.inbox), Arc::clone(&view.metrics));
    let disk = disk.map_err(|error| match error {
        OpenError::Disk(fault) => fatal(&CoreError::Disk(fault).to_string()),
        OpenError::Ring(error) => ServeError::IoUring(error),
        OpenError::Threads(error) => ServeError::Host { what: "starting the threads of the disk", error },
    })?;
    let status = disk.status();
    tracing::info!(io = %status.io, why = status.io_why, "the disk is open");
    Ok(disk)
}

fn start_scrub(dir: &Path, config: &Config, identity: &Identity, view: &CoreView) -> Result<(), ServeError> {
    if config.scrub_interval.is_zero() {
        return Ok(());
    }
    let scrubbed = scrub::Scrubbed {
        dir: dir.to_owned(),
        identity: identity.clone(),
        interval: config.scrub_interval,
        metrics: Arc::clone(&view.metrics),
    };
    scrub::start(scrubbed).map_err(|error| ServeError::Host { what: "starting the scrub", error })
}

fn check_members(dir: &Path, config: &Config, identity: &Identity) -> Result<(), ServeError> {
    let found: Vec<NodeId> = config.peers.keys().copied().collect();
    // Of a node that joined later they are those it was to look for: who belongs to the cluster is in the log.
    let fits = found == identity.voters || (!identity.is_founder() && found.contains(&identity.node));
    let file = dir.join(palisade_datadir::config::FILE).display().to_string();
    if fits {
        let node = identity.node;
        let at = |address: &String| address.parse() == Ok(config.listen);
        return match config.peers.iter().find(|(other, address)| **other != node && at(address)) {
            None => Ok(()),
            Some((other, _)) => {
                Err(ServeError::AnothersAddress { file, address: config.listen, node, other: *other })
            }
        };
    }
    Err(ServeError::Members { file, found, expected: identity.voters.clone() })
}

fn listen(address: SocketAddr) -> Result<TcpListener, ServeError> {
    sockets::bind(address).map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => ServeError::PortTaken { address },
        _ => ServeError::Listen { address, error },
    })
}

/// The state that the newest snapshot holds, if there is one.
fn restore(
    dir: &Path,
    identity: &Identity,
    shard: &ShardConfig,
    recovered: &Recovered,
) -> Result<Option<Machine>, ServeError> {
    let Some(id) = recovered.snapshot else { return Ok(None) };
    let began = clock::now();
    let state = read_state(&DirectorySource::new(dir), identity, shard, id)
        .map_err(|error| DirectoryError::State { dir: dir.to_owned(), error })?;
    let took_ms = clock::now().since(began).as_millis() as u64;
    tracing::info!(snapshot = id.last.0, bytes = id.bytes, took_ms, "the state of the snapshot is restored");
    Ok(Some(state))
}

fn random_u64() -> Result<u64, ServeError> {
    let mut bytes = [0; 8];
    read_random(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

/// Room for an event, on average: names may have 512 bytes, but hardly all of them.
const WATCH_EVENT_BYTES: usize = 640;

fn shard_config(config: &Config, identity: &Identity) -> Result<ShardConfig, ServeError> {
    let voters = if identity.is_founder() { identity.voters.clone() } else { Vec::new() };
    let mut raft = palisade_raft::Config::new(identity.node, ShardId(0), voters);
    raft.heartbeat = config.heartbeat;
    raft.election_min = config.election_min;
    raft.election_max = config.election_max;
    raft.leases = config.lease_reads;
    raft.append_bytes_max = APPEND_BYTES_MAX;
    raft.disk_stall = config.election_max;
    let mut wal = WalConfig::new(identity, ShardId(0), random_u64()?);
    wal.segment_bytes = config.segment_bytes;
    wal.batch_bytes_max =
        wal.batch_bytes_max.min(usize::try_from(config.segment_bytes / 4).unwrap_or(usize::MAX));
    let mut shard = ShardConfig::new(identity.node, raft, wal, identity.limits);
    shard.hash_seed = random_u64()?;
    shard.supports = config.hold_version.unwrap_or(ClusterVersion::NEWEST);
    shard.log_bytes_max = config.log_bytes_max;
    shard.snapshot_bytes = config.snapshot_bytes;
    // So much of the log stays in memory behind a snapshot, for nodes that are a little behind.
    shard.raft.log_keep_bytes = shard.snapshot_every(0) / 4;
    shard.lease_reads = config.lease_reads;
    shard.block_gap = config.batch_gap;
    shard.block_commands = config.batch_commands;
    shard.watch.per_node = config.watches_max;
    shard.watch.per_connection = config.watches_per_connection;
    shard.watch.history_events = config.watch_history;
    shard.watch.history_bytes = config.watch_history.saturating_mul(WATCH_EVENT_BYTES);
    Ok(shard)
}

fn settings(config: &Config) -> Settings {
    let members =
        config.peers.iter().map(|(node, address)| Member { node: *node, address: address.clone() }).collect();
    Settings {
        members,
        in_flight: u32::try_from(config.inflight_max).unwrap_or(u32::MAX),
        election_min_ms: u32::try_from(config.election_min.as_millis()).unwrap_or(u32::MAX),
    }
}

fn others(config: &Config, own: NodeId) -> BTreeMap<NodeId, String> {
    config.peers.iter().filter(|(node, _)| **node != own).map(|(n, a)| (*n, a.clone())).collect()
}

/// Runs the consensus core, which starts the others, until a signal stops it.
///
/// It runs on the main thread for the sake of glibc's allocator. The heap of any other thread grows page by page, with
/// a system call for each step, and so gets no huge pages.
fn run_cores(parts: CoreParts, election_min: Duration, stops: Receiver<()>) -> Result<(), ServeError> {
    let host = |what| move |error| ServeError::Host { what, error };
    // SIGUSR2 is harmless to a node, whichever form its disk has.
    sys::install_wake_signal().map_err(host("handling signals"))?;
    let inbox = Arc::clone(&parts.inbox);
    let wait = move || wait_for_signal(&stops, &inbox, election_min + STOP_WITHIN);
    std::thread::Builder::new().name("stop".into()).spawn(wait).map_err(host("starting a thread"))?;
    parts.heartbeat.start();
    Core::new(parts).and_then(Core::run).unwrap_or_else(|error| fatal(&error.to_string()));
    tracing::info!("stopped");
    Ok(())
}

/// Pins the calling thread, if a CPU is named for it.
fn pin(cpu: Option<usize>) {
    if let Some(cpu) = cpu.filter(|cpu| !palisade_tuning::pin_current_thread(*cpu)) {
        tracing::warn!(cpu, "`cores` names a CPU that this process may not use: the core is not pinned");
    }
}

/// Waits for SIGTERM or SIGINT and passes it on; a second one, or patience running out, ends the
/// process.
fn wait_for_signal(stops: &Receiver<()>, inbox: &Inbox, patience: Duration) {
    let Ok(()) = stops.recv() else { return };
    inbox.send(Event::Stop);
    if stops.recv_timeout(patience).is_err() {
        tracing::error!("the cores do not end");
        stdio::flush();
    }
    std::process::exit(EXIT_FATAL)
}
