//! From a formatted directory to a node that serves.
//!
//! In this order: handle signals, lock the directory, read its configuration and identity, check the host, try the
//! credentials, bind the ports, start the threads for administration and HTTP, and then for each shard: recover the log, raise
//! the boot counter durably, and run the cores.

use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use palisade_client::upstream::AddressBook;
use palisade_datadir::config::{Config, NodeConfig};
use palisade_datadir::damage;
use palisade_datadir::directory::{self, DirectoryError};
use palisade_datadir::format::random_bytes;
use palisade_datadir::shards::{ShardDir, lacking, shard_dirs};
use palisade_fence::SigningKey;
use palisade_os::clock;
use palisade_proxy::Overflow;
use palisade_shard::roster::{Roster, holding};
use palisade_shard::{Announcement, Machine, ShardConfig, StateLoader, version_needed};
use palisade_types::{Block, NodeId, ShardId, Term};
use palisade_wal::{BOOT_FILE, IDENTITY_FILE, Identity, Recovered};
use palisade_wire::{FRAME_BYTES_MAX, Member, ServerHello, VERSION_MAX};

use crate::check::{check_members, pass_trials, place, verdict_on_node};
use crate::clients::Clients;
use crate::clients::socket_cores::{self, SocketCores};
use crate::cluster::founders::SharedFounders;
use crate::cluster::redial::Redial;
use crate::cluster::rejoin::Rejoin;
use crate::cluster::{Cluster, NodeWide};
use crate::disk::probe::DiskProbe;
use crate::disk::{Disk, OpenError, Plan, await_earlier_writes};
use crate::error::{CoreError, ServeError};
use crate::exit::{fatal, outdated};
use crate::group::{Group, Parts, shard_config};
use crate::history::{self, Keeper};
use crate::node::{Context, Node};
use crate::process::host::{self, Room};
use crate::process::{affinity, log};
use crate::settings::Settings;
use crate::sockets::{Secure, SocketLimits, Sockets};
use crate::startup::{Startup, listen};
use crate::tls::{self, Handshakes, Rights};
use crate::views::{CoreView, Cores};
use crate::{http, repair, scrub, shard_threads, signing, sys};

/// How to serve, beyond what the configuration says.
#[derive(Clone, Debug, Default)]
pub struct ServeOptions {
    /// What is logged, in place of the configuration's `log`.
    pub log: Option<String>,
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
    let NodeConfig { base: config, io, security, .. } = &all;
    log::start(options.log.as_deref().unwrap_or(&config.log));
    let identity = directory::identity(dir)?;
    check_members(dir, config, &identity)?;
    let shards = shard_dirs(dir)?;
    if let Some(why) = verdict_on_node(dir, &shards)? {
        outdated(&why);
    }
    let configs = all.of_shards(dir, &shards)?;
    affinity::begin(&configs);
    let http_cpus = configs.first().unwrap_or(&all).cores.http.clone();
    host::check(dir)?;
    let plan = host::plan(*io, shards.len())?;
    startup.secure(dir, security)?;
    if let Some(warning) = lacking(dir, &identity, &shards) {
        tracing::warn!("{warning}");
    }
    let guard = startup.cores[0].guard();
    pass_trials(dir, &all, identity.node, &guard)?;
    guard.announce();
    guard.serve(place(config, identity.node));
    let for_tls = if guard.has_files() { tls::DESCRIPTORS } else { 0 };
    let for_http = if all.http.is_empty() { 0 } else { host::files_for_http()? };
    let taken = configs.iter().map(|own| for_tls + own.cores.sockets.len() * socket_cores::DESCRIPTORS);
    let room = host::room(config.connections_max, for_http + taken.sum::<usize>(), shards.len())?;
    let dealt = startup.cores.deal(identity.node, shards.iter().map(|own| own.shard), identity.shards);
    dealt.map_err(|error| ServeError::Host { what: "cannot create an eventfd", error })?;
    let (mut shares, founders) = (Vec::new(), Arc::<SharedFounders>::default());
    let (addresses, node_wide) = (AddressBook::default(), NodeWide::of(dir));
    let http_overflow = Overflow::default();
    for ((shard, config), view) in shards.into_iter().zip(configs).zip(startup.cores.iter().cloned()) {
        let lock = (shard.dir != dir).then(|| directory::lock(&shard.dir)).transpose()?;
        // A damaged copy of its identity is mended here.
        let met = directory::boot(&shard.dir, &directory::identity(&shard.dir)?)?.value().members.clone();
        view.metrics
            .damage_found_at
            .set(damage::last_found(dir).max(damage::last_found(&shard.dir)).unwrap_or(0));
        if !met.is_empty() {
            founders.0.get_or_init(|| met);
        }
        let (founders, addresses) = (Arc::clone(&founders), addresses.clone());
        guard.set_rights(shard.shard, Rights { is_joining: !identity.is_founder(), ..Rights::default() });
        let signing_key =
            config.base.fence_signing_key.as_ref().map(|path| signing::read_key(dir, path)).transpose()?;
        let listener = listen(config.base.listen)?;
        shares.push((
            Share {
                shard,
                config,
                signing_key,
                founders,
                node_wide: node_wide.clone(),
                addresses,
                http_overflow: http_overflow.clone(),
                room,
                listener,
                view,
                plan: plan.clone(),
            },
            lock,
        ));
    }
    // The probe ends when the last shard has dropped its clone.
    drop(node_wide);
    // Whoever looks after this process learns at once that it lives, however long the log is.
    startup.administer(config.listen)?;
    let shared = (addresses, http_overflow);
    let proxy = (for_http > 0)
        .then(|| http::bind(dir, &all, &guard, identity.cluster, shared, for_http, http_cpus.len()))
        .transpose()?;
    // The other nodes serve its callers while this one reads its log.
    let http = proxy.map(|proxy| http::Serving::start(proxy, http_cpus)).transpose()?;
    let result = shard_threads::run(dir, shares, startup.cores, startup.stops);
    drop((http, lock));
    result
}

/// What one shard gets of its node.
pub(crate) struct Share {
    pub(crate) shard: ShardDir,
    /// With its own ports and CPUs.
    pub(crate) config: NodeConfig,
    pub(crate) signing_key: Option<SigningKey>,
    pub(crate) founders: Arc<SharedFounders>,
    pub(crate) node_wide: NodeWide,
    /// Where the HTTP threads look for the members.
    pub(crate) addresses: AddressBook,
    pub(crate) http_overflow: Overflow,
    pub(crate) room: Room,
    pub(crate) listener: TcpListener,
    pub(crate) view: CoreView,
    pub(crate) plan: Plan,
}

/// Recovers log and state, counts the start, and puts the node together. Whatever this build does not know is refused
/// before anything is changed.
///
/// Call it before the thread is pinned: the threads for the disk, for handshakes and for sockets inherit its CPUs.
pub(crate) fn prepare(share: Share, siblings: Cores) -> Result<Node, ServeError> {
    let Share {
        shard: ShardDir { shard: id, dir, identity },
        config,
        signing_key,
        founders,
        node_wide,
        addresses,
        http_overflow,
        room,
        listener,
        view,
        plan,
    } = share;
    let (all, dir, view) = (&config, dir.as_path(), &view);
    let NodeConfig { base: config, cores, portable, .. } = all;
    let settings = Settings::new(all, signing_key.as_ref());
    if directory::boot(dir, &identity)?.is_incomplete() {
        tracing::info!(file = BOOT_FILE, "one copy of the boot record was only partly written; replacing it");
    }
    await_earlier_writes(dir, id);
    let mut shard = shard_config(id, config, &identity, random_u64()?, random_u64()?);
    let (recovered, state) =
        load(dir, &identity, &shard, |what| repair::report_damage(dir, &view.metrics, &what))?;
    shard.authenticates = view.guard().has_files();
    shard.client_cores += cores.sockets.len() as u16;
    let (version, supports) = (version_needed(state.as_ref(), &recovered.blocks), shard.supports);
    if version > supports {
        return Err(DirectoryError::Ahead { dir: dir.to_owned(), version, supports }.into());
    }
    let boot = directory::raise_boot(dir, &identity)?;
    let start = boot.slots.value().starts.number;
    (shard.boot, shard.raft.boot) = (start, start);
    log_start(&identity, config, start, &recovered);
    let members = Roster::new(id, identity.clone(), boot, holding(&recovered), supports, Some(founders));
    let of_node = dir.parent().filter(|_| identity.shards > 1);
    let of_node = of_node.and_then(|node| node.canonicalize().ok()).map(|node| node.join(IDENTITY_FILE));
    // Whatever names it, in the log too, means the same from everywhere.
    let dir = dir.canonicalize().map_err(directory::failed(dir, "resolve"))?;
    let disk = open_disk(&dir, plan, view)?;
    let disk_probe =
        DiskProbe::start(&dir, of_node.filter(|file| file.exists()), siblings.len(), view.clone()).map_err(
            |error| ServeError::Host { what: "cannot start the thread that probes the disk", error },
        )?;
    start_scrub(&dir, config, &identity, &disk, &disk_probe, view)?;
    let redial = Redial::start(view.clone())
        .map_err(|error| ServeError::Host { what: "cannot start the thread that probes the links", error })?;
    let history = start_history(&dir, all, &disk, view)?;
    shard.keeps_history = all.history.is_on();
    let secure = secure(config, view)?;
    let sockets = open_sockets(listener, config, room, &disk, view).map_err(CoreError::Io)?.secured(secure);
    let socket_cores =
        SocketCores::start(&cores.sockets, cores.spin, &sockets, view).map_err(CoreError::Io)?;
    view.socket_heartbeats.get_or_init(|| socket_cores.heartbeats());

    let CoreView { inbox, heartbeat, metrics, pending, .. } = view.clone();
    let cluster_id = members.is_formed().then(|| members.cluster_identity());
    let hello = ServerHello { identity: cluster_id, ..hello(config, &identity, id) };
    let announcement = Announcement::at_start(&shard, hello.members.clone(), &recovered, state.as_ref());
    let cluster = Cluster::new(
        members,
        (hello.members.clone(), announcement.members().to_vec()),
        Rejoin::load(&dir, &identity, shard.boot),
        node_wide,
        clock::now(),
        random_u64()?,
        view,
    );
    let mut clients = Clients::new(
        socket_cores,
        room.clients,
        hello,
        announcement,
        addresses,
        identity.cluster_name.clone(),
        Arc::clone(&metrics),
    );
    clients.settings.clone_from(portable);
    shard.connections_max = room.clients;
    let parts = Parts { config: shard, recovered, state, version, seed: random_u64()? };
    let group = Group::new(id, parts, disk, history, identity, dir);
    let context = Context {
        siblings,
        inbox,
        heartbeat,
        metrics,
        pending,
        spin: cores.spin,
        election_min: config.election_min,
        signing_key,
        settings,
        disk_probe,
        http_overflow,
        redial,
    };
    Ok(Node::new(sockets, clients, cluster, group, context))
}

fn log_start(identity: &Identity, config: &Config, start: u64, recovered: &Recovered) {
    let last = recovered.blocks.last().map_or(recovered.base.index, Block::last);
    tracing::info!(
        node = %identity.node,
        cluster_name = %identity.cluster_name,
        format_id = %identity.cluster,
        boot = start,
        listen = %config.listen,
        last = last.0,
        snapshot = recovered.snapshot.map_or(0, |id| id.last.0),
        "starting"
    );
}

/// The consensus core's set, whose wait the inbox and the log's ring end too.
fn open_sockets(
    listener: TcpListener,
    config: &Config,
    room: Room,
    disk: &Disk,
    view: &CoreView,
) -> io::Result<Sockets> {
    let limits = SocketLimits {
        pending: room.pending,
        in_flight: config.inflight_max,
        hello: config.hello_timeout,
        per_turn: config.clients_per_turn,
    };
    let mut sockets = Sockets::new(listener, limits, Arc::clone(&view.metrics))?;
    sockets.wake_for(&*view.inbox, sys::READ | sys::EDGE)?;
    if let Some(ring) = disk.ring() {
        sockets.wake_for(&ring, sys::READ)?;
        sockets.send_in_bulk();
    }
    Ok(sockets)
}

/// The hello for clients, as far as the configuration determines it.
fn hello(config: &Config, identity: &Identity, shard: ShardId) -> ServerHello {
    let member = |(node, address): (&NodeId, &String)| Member { node: *node, address: address.clone() };
    ServerHello {
        version: VERSION_MAX,
        node: identity.node,
        cluster: identity.cluster,
        shards: identity.shards,
        shard,
        leader: None,
        members: config.peers.iter().map(member).collect(),
        members_at: None,
        frame_bytes_max: FRAME_BYTES_MAX as u32,
        inflight_max: u32::try_from(config.inflight_max).unwrap_or(u32::MAX),
        election_timeout_ms: u32::try_from(config.election_min.as_millis()).unwrap_or(u32::MAX),
        term: Term(0),
        identity: None,
    }
}

fn secure(config: &Config, view: &CoreView) -> Result<Secure, ServeError> {
    let guard = view.guard();
    let handshakes =
        guard.certificates().map(|_| Handshakes::start(&guard, &view.inbox, config.hello_timeout));
    let refused = |error| ServeError::Host { what: "cannot start the TLS handshake threads", error };
    Ok(Secure::new(guard, handshakes.transpose().map_err(refused)?))
}

fn open_disk(dir: &Path, plan: Plan, view: &CoreView) -> Result<Disk, ServeError> {
    let disk = Disk::open(dir, plan, Arc::clone(&view.inbox), Arc::clone(&view.metrics));
    let disk = disk.map_err(|error| match error {
        OpenError::Disk(fault) => fatal(CoreError::Disk(fault)),
        OpenError::Ring(error) => ServeError::IoUring(error),
        OpenError::Threads(error) => ServeError::Host { what: "cannot start the disk threads", error },
    })?;
    let status = disk.status();
    tracing::info!(io = %status.io, why = status.io_why, "disk I/O is ready");
    Ok(disk)
}

fn start_history(
    dir: &Path,
    config: &NodeConfig,
    disk: &Disk,
    view: &CoreView,
) -> Result<Keeper, ServeError> {
    let settings = history::Settings::new(dir.to_owned(), view.shard, config, disk.traffic());
    Keeper::start(view, settings)
        .map_err(|error| ServeError::Host { what: "cannot start the history thread", error })
}

fn start_scrub(
    dir: &Path,
    config: &Config,
    identity: &Identity,
    disk: &Disk,
    probe: &DiskProbe,
    view: &CoreView,
) -> Result<(), ServeError> {
    if config.scrub_interval.is_zero() {
        return Ok(());
    }
    let scrubbed = scrub::Scrubbed {
        dir: dir.to_owned(),
        identity: identity.clone(),
        interval: config.scrub_interval,
        view: view.clone(),
        log: disk.traffic(),
        probe: probe.clone(),
    };
    scrub::start(scrubbed).map_err(|error| ServeError::Host { what: "cannot start the scrub thread", error })
}

/// Recovers the log, and the state that the newest snapshot holds, if there is one.
pub(crate) fn load(
    dir: &Path,
    identity: &Identity,
    shard: &ShardConfig,
    on_damage: impl FnMut(String),
) -> Result<(Recovered, Option<Machine>), ServeError> {
    let (mut loader, began) = (StateLoader::new(shard), clock::now());
    let recovered =
        repair::recover(dir, identity, shard.shard, &mut |number, chunk| loader.push(number, chunk))?;
    repair::damage_in(&recovered).into_iter().for_each(on_damage);
    let Some(id) = recovered.snapshot else { return Ok((recovered, None)) };
    let state = loader.finish(id).map_err(|error| DirectoryError::State { dir: dir.to_owned(), error })?;
    let took_ms = clock::now().since(began).as_millis() as u64;
    tracing::info!(snapshot = id.last.0, bytes = id.bytes, took_ms, "loaded the state from a snapshot");
    Ok((recovered, Some(state)))
}

pub(crate) fn random_u64() -> Result<u64, ServeError> {
    Ok(u64::from_le_bytes(random_bytes()?))
}
