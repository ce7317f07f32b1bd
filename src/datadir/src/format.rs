//! `palisade format`: makes a node's directory. What it writes into the identity can never be
//! changed by a configuration file: cluster, node, shards, voters, limits. The cluster's id is a hash
//! of what all members must agree on, so that separate calls on separate hosts agree; the incarnation
//! is drawn at random, so that a directory formatted anew is a stranger to the cluster.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use palisade_types::codec::Writer;
use palisade_types::hash::hash128;
use palisade_types::members::check_new_id;
use palisade_types::shards::all_shards;
use palisade_types::{
    ClusterId, ClusterLimits, Diagnostic, Explain, Incarnation, Name, NodeId, SHARDS_MAX, ShardId, explain,
};
use palisade_wal::{
    BOOT_FILE, IDENTITY_FILE, Identity, boot_file, hard_state_file, identity_file, identity_file_of,
    initial_hard_state, shard_dir,
};

use crate::config;
use crate::directory::{self, DirectoryError, failed, write_new};
use crate::shards::{self, PEERS_FILE, ShardDir};

/// The most members a cluster starts with. All of them vote.
pub const INITIAL_MEMBERS_MAX: usize = palisade_types::members::VOTERS_MAX;

/// The two sources of the ID of every temporary cluster. Databases of tests store that ID, so these never change.
const TEMPORARY: (ClusterId, Incarnation) = (ClusterId(0x7e57), Incarnation(1));

/// What a node is to be.
#[derive(Clone, Debug)]
pub struct FormatSpec {
    /// The cluster's name: equal on all members.
    pub cluster: Name,
    pub node: NodeId,
    /// Where each member is reached, this node included, as `host:port`: equal on all members.
    pub peers: BTreeMap<NodeId, String>,
    /// How many shards: equal on all members. Each listens so many ports behind its node's address as its number says.
    pub shards: u32,
    /// The limits that apply reads: equal on all members.
    pub limits: ClusterLimits,
    /// Where this node listens; `None`: its address in `peers`, or all interfaces where that is a name. A name
    /// of loopback, such as `localhost`, means loopback unless `insecure` is set.
    pub listen: Option<SocketAddr>,
    /// Written into the configuration: allows listening beyond loopback.
    pub insecure: bool,
    /// Makes the only node of a cluster for a test. All such clusters have the same ID, so a test's database accepts
    /// each in turn.
    pub is_temporary: bool,
}

impl FormatSpec {
    /// The usual node: one shard, the default limits.
    pub fn new(cluster: Name, node: NodeId, peers: BTreeMap<NodeId, String>) -> FormatSpec {
        FormatSpec {
            cluster,
            node,
            peers,
            shards: 1,
            limits: ClusterLimits::default(),
            listen: None,
            insecure: false,
            is_temporary: false,
        }
    }

    /// The id of the cluster: every member computes the same.
    pub fn cluster_id(&self) -> ClusterId {
        if self.is_temporary {
            return TEMPORARY.0;
        }
        let mut bytes = b"palisade cluster, version 1\n".to_vec();
        let mut w = Writer(&mut bytes);
        w.name(&self.cluster);
        w.u32(self.peers.len() as u32);
        for (node, address) in &self.peers {
            w.u32(node.0);
            w.bytes(address.as_bytes());
        }
        w.u32(self.shards);
        self.limits.encode(&mut bytes);
        ClusterId(hash128(&bytes))
    }

    /// The configuration that this node would get; `file` is for the messages. Use it to check a spec before
    /// anything is written.
    ///
    /// # Errors
    /// When [`format`] would refuse the spec, or the node its configuration.
    pub fn config(&self, file: &Path) -> Result<config::Config, FormatError> {
        Ok(config::Config::parse(file, &self.settings()?)?)
    }

    pub(crate) fn settings(&self) -> Result<String, FormatError> {
        self.check()?;
        Ok(config::template(self.listen()?, self.insecure, &self.peers))
    }

    fn check(&self) -> Result<(), FormatError> {
        let bad = |why: String| Err(FormatError::Spec(why.into()));
        if self.peers.is_empty() || self.peers.len() > INITIAL_MEMBERS_MAX {
            return bad(format!(
                "a cluster must have 1 to {INITIAL_MEMBERS_MAX} initial members, not {}",
                self.peers.len()
            ));
        }
        if self.peers.contains_key(&NodeId(0)) {
            return bad("node IDs start at 1".into());
        }
        if !self.peers.contains_key(&self.node) {
            return bad(format!("node {} is not in the list of peers", self.node));
        }
        if !(1..=SHARDS_MAX).contains(&self.shards) {
            return bad(format!("a cluster must have 1 to {SHARDS_MAX} shards, not {}", self.shards));
        }
        for (node, address) in &self.peers {
            if let Err(why) = config::check_address(address) {
                return Err(FormatError::Spec(
                    why.context(format!("invalid address \"{address}\" for node {node}")),
                ));
            }
            if self.peers.iter().any(|(other, a)| other != node && a == address) {
                return bad(format!("two members have the same address \"{address}\""));
            }
        }
        config::check_ports(&self.peers, self.shards).map_err(FormatError::Spec)
    }

    fn listen(&self) -> Result<SocketAddr, FormatError> {
        self.listen.map_or_else(|| listen_at(&self.peers[&self.node], self.insecure), Ok)
    }
}

/// Where a node with this address listens, unless it is told.
pub(crate) fn listen_at(own: &str, insecure: bool) -> Result<SocketAddr, FormatError> {
    if let Ok(address) = own.parse() {
        return Ok(address);
    }
    let (host, port) = own
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host, port.parse().ok()?)))
        .ok_or_else(|| FormatError::Spec(format!("the address \"{own}\" has no port").into()))?;
    // Which interfaces another name means is not ours to guess, nor whether by IPv6 or IPv4.
    let ip = loopback(host).filter(|_| !insecure).unwrap_or(Ipv6Addr::UNSPECIFIED.into());
    Ok(SocketAddr::new(ip, port))
}

/// The address of a name that means loopback on every host that knows it.
fn loopback(host: &str) -> Option<IpAddr> {
    match host.to_ascii_lowercase().trim_end_matches('.') {
        "localhost" | "localhost.localdomain" | "localhost4" => Some(Ipv4Addr::LOCALHOST.into()),
        "ip6-localhost" | "ip6-loopback" | "localhost6" => Some(Ipv6Addr::LOCALHOST.into()),
        name => name.ends_with(".localhost").then_some(Ipv4Addr::LOCALHOST.into()),
    }
}

/// Why a directory was not formatted.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The node or cluster asked for makes no sense.
    Spec(Diagnostic),
    /// The directory already is a node's.
    AlreadyFormatted(String),
    /// There are other things in the directory.
    NotEmpty {
        /// The directory.
        dir: String,
        /// One of the things.
        entry: String,
    },
    /// The configuration that would be written is none.
    #[error(transparent)]
    Config(#[from] config::ConfigError),
    /// The directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
}

explain!(FormatError {
    Self::Spec(why) => why,
    Self::AlreadyFormatted(dir) => format!("the data directory {dir} is already formatted, so nothing was changed"),
    Self::NotEmpty { dir, entry } =>
        format!("the directory {dir} is not empty (it contains `{entry}`), so nothing was changed")
        .hint("choose a new directory, which can be a subdirectory of this one"),
    Self::Config(error) => error,
    Self::Directory(error) => error,
});

/// Formats a directory, making it if it does not exist, and returns the identity written. When this
/// returns, everything is durable; the identity is written last, so that an interrupted format leaves
/// no node.
///
/// # Errors
/// See [`FormatError`]; a directory that is not empty is never touched.
pub fn format(dir: &Path, spec: &FormatSpec) -> Result<Identity, FormatError> {
    make(dir, spec, Cluster { id: spec.cluster_id(), founders: &[] }, no_state)
}

/// The files of a shard that begins with nothing.
pub(crate) fn no_state(ShardDir { shard, dir, identity }: &ShardDir) -> Result<(), DirectoryError> {
    write_new(dir, &hard_state_file(*shard), &initial_hard_state(identity, *shard))
}

/// Which cluster a directory is made for.
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a> {
    pub id: ClusterId,
    /// The members it was formed of; none while it is to be formed, of those in the spec.
    pub founders: &'a [(NodeId, Incarnation)],
}

/// The same with a state: `state` writes the files of each shard, in rising order and before any identity counts.
///
/// # Errors
/// As [`format`].
pub fn make(
    dir: &Path,
    spec: &FormatSpec,
    cluster: Cluster<'_>,
    state: impl FnMut(&ShardDir) -> Result<(), DirectoryError>,
) -> Result<Identity, FormatError> {
    if let Some(highest) = spec.peers.keys().last().filter(|_| cluster.founders.is_empty()) {
        check_new_id(*highest, NodeId(0)).map_err(|why| FormatError::Spec(why.explain()))?;
    }
    make_with(dir, spec, cluster, all_shards(spec.shards), state)
}

/// The same with only these shards.
pub(crate) fn make_with(
    dir: &Path,
    spec: &FormatSpec,
    cluster: Cluster<'_>,
    shards: impl IntoIterator<Item = ShardId>,
    mut state: impl FnMut(&ShardDir) -> Result<(), DirectoryError>,
) -> Result<Identity, FormatError> {
    let settings = spec.settings()?;
    // What is written must be readable; whether it may listen there is asked when it is served.
    match config::Config::parse(&dir.join(config::FILE), &settings) {
        Ok(_) | Err(config::ConfigError::Exposed { .. }) => {}
        Err(e) => return Err(e.into()),
    }
    directory::create_dir_private(dir)?;
    refuse_strangers(dir)?;
    let _lock = directory::lock_new(dir)?;
    refuse_used(dir)?;

    let identity = Identity {
        cluster: cluster.id,
        cluster_name: spec.cluster.clone(),
        node: spec.node,
        incarnation: if spec.is_temporary { TEMPORARY.1 } else { draw_incarnation()? },
        shards: spec.shards,
        voters: match cluster.founders {
            [] => spec.peers.keys().copied().collect(),
            founders => founders.iter().map(|(node, _)| *node).collect(),
        },
        limits: spec.limits,
    };
    let begun = begun_shards(dir)?;
    let was_begun = !begun.is_empty() || dir.join(shard_dir(ShardId(0))).exists();
    // An interrupted format may have made others than this one does.
    for earlier in begun {
        let mut left = [IDENTITY_FILE, PEERS_FILE].into_iter().filter(|name| earlier.join(name).exists());
        left.try_for_each(|name| directory::remove(&earlier, name))?;
    }
    for shard in shards {
        make_shard(&ShardDir::within(dir, shard, identity.clone()), cluster, &mut state)?;
    }
    config::write(dir, &settings, was_begun)?;
    write_new(dir, IDENTITY_FILE, &identity_file(&identity))?;
    if let Some(parent) = dir.canonicalize().map_err(failed(dir, "resolve"))?.parent() {
        directory::sync_dir(parent)?;
    }
    Ok(identity)
}

/// Writes all that belongs to a shard. The identity of the only shard is that of its node, which the caller writes.
pub(crate) fn make_shard(
    made: &ShardDir,
    cluster: Cluster<'_>,
    state: impl FnOnce(&ShardDir) -> Result<(), DirectoryError>,
) -> Result<(), DirectoryError> {
    let ShardDir { shard, dir, identity } = made;
    directory::create_dir_private(dir)?;
    directory::create_dir_private(&dir.join(shard_dir(*shard)))?;
    state(made)?;
    write_new(dir, BOOT_FILE, &boot_file(identity, cluster.founders))?;
    if identity.shards > 1 {
        write_new(dir, IDENTITY_FILE, &identity_file_of(identity, Some(*shard)))?;
        directory::sync_dir(&dir.join(".."))?;
    }
    Ok(())
}

/// The directories in this one that are named as shards.
fn begun_shards(dir: &Path) -> Result<Vec<PathBuf>, DirectoryError> {
    let names = directory::entries(dir)?.into_iter().filter(|name| shards::named(name).is_some());
    Ok(names.map(|name| dir.join(name)).collect())
}

/// Before even the lock file is made.
fn refuse_strangers(dir: &Path) -> Result<(), FormatError> {
    let names = directory::entries(dir)?;
    if names.iter().any(|n| n == IDENTITY_FILE) {
        return Err(FormatError::AlreadyFormatted(dir.display().to_string()));
    }
    refuse_foreign(dir, names)?;
    begun_shards(dir)?.iter().try_for_each(|shard| refuse_foreign(shard, directory::entries(shard)?))
}

fn refuse_foreign(dir: &Path, names: Vec<String>) -> Result<(), FormatError> {
    match names.into_iter().find(|n| n != IDENTITY_FILE && directory::is_foreign(dir, n)) {
        Some(entry) => Err(FormatError::NotEmpty { dir: dir.display().to_string(), entry }),
        None => Ok(()),
    }
}

/// Under the lock: what an interrupted format left may be written over, a log may not.
pub(crate) fn refuse_used(dir: &Path) -> Result<(), FormatError> {
    refuse_strangers(dir)?;
    refuse_log(dir)?;
    begun_shards(dir)?.iter().try_for_each(|shard| refuse_log(shard))
}

/// Refuses a shard that holds more than a format writes.
pub(crate) fn refuse_log(dir: &Path) -> Result<(), FormatError> {
    for log in directory::entries(dir)?.into_iter().filter(|name| directory::is_of_log(name)) {
        let log = dir.join(log);
        if let Some(entry) =
            directory::entries(&log)?.into_iter().find(|n| n != "HARDSTATE" && n != "HARDSTATE.tmp")
        {
            return Err(FormatError::NotEmpty { dir: log.display().to_string(), entry });
        }
    }
    Ok(())
}

/// Whether this list of peers is the one from which the directory's cluster was formatted.
pub(crate) fn are_founders(dir: &Path, peers: &str) -> bool {
    let (Ok(identity), Ok(peers)) = (directory::peek_identity(dir), config::peers(peers)) else {
        return false;
    };
    let Identity { cluster, cluster_name, node, shards, limits, .. } = identity;
    FormatSpec { shards, limits, ..FormatSpec::new(cluster_name, node, peers) }.cluster_id() == cluster
}

pub(crate) fn draw_incarnation() -> Result<Incarnation, DirectoryError> {
    Ok(Incarnation(u128::from_le_bytes(random_bytes()?)))
}

/// Random bytes of the kernel.
pub fn random_bytes<const N: usize>() -> Result<[u8; N], DirectoryError> {
    let (path, mut bytes) = (Path::new("/dev/urandom"), [0; N]);
    let mut file = std::fs::File::open(path).map_err(failed(path, "open"))?;
    file.read_exact(&mut bytes).map_err(failed(path, "read"))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> FormatSpec {
        let peers = (1..=3).map(|n| (NodeId(n), format!("127.0.0.1:740{n}"))).collect();
        FormatSpec::new(Name::new("orders").unwrap(), NodeId(2), peers)
    }

    #[test]
    fn a_formatted_directory_can_be_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/node");
        let identity = format(&path, &spec()).unwrap();
        let _lock = directory::lock(&path).unwrap();
        assert_eq!(directory::identity(&path).unwrap(), identity);
        assert_eq!(identity.voters, [NodeId(1), NodeId(2), NodeId(3)]);
        let config = config::Config::read(&path).unwrap();
        assert_eq!(config.listen.to_string(), "127.0.0.1:7402");
        assert_eq!(config.peers, spec().peers);
        let recovered =
            palisade_wal::recover_shard(&directory::DirectorySource::new(&path), &identity, ShardId(0))
                .unwrap();
        assert!(recovered.blocks.is_empty());
    }

    #[test]
    fn every_start_raises_the_boot_counter() {
        let dir = tempfile::tempdir().unwrap();
        let identity = format(dir.path(), &spec()).unwrap();
        for boots in 1..=3 {
            assert_eq!(
                directory::raise_boot(dir.path(), &identity).unwrap().slots.value().starts.number,
                boots
            );
        }
    }

    #[test]
    fn members_agree_on_the_cluster_and_differ_in_incarnation() {
        let dirs: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
        let first = format(dirs[0].path(), &spec()).unwrap();
        let second = format(dirs[1].path(), &FormatSpec { node: NodeId(3), ..spec() }).unwrap();
        assert_eq!(first.cluster, second.cluster);
        assert_ne!(first.incarnation, second.incarnation);
        let id = spec().cluster_id();
        let mut others = [spec(), spec(), spec()];
        others[0].cluster = Name::new("order").unwrap();
        others[1].limits.sessions += 1;
        others[2].peers.insert(NodeId(3), "127.0.0.1:7404".into());
        assert!(others.iter().all(|o| o.cluster_id() != id));
    }

    #[test]
    fn a_directory_that_holds_something_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("thesis.tex"), "x").unwrap();
        assert!(matches!(format(dir.path(), &spec()).unwrap_err(), FormatError::NotEmpty { .. }));
        assert_eq!(directory::entries(dir.path()).unwrap(), ["thesis.tex"]);
        let dir = tempfile::tempdir().unwrap();
        let identity = format(dir.path(), &spec()).unwrap();
        assert!(matches!(format(dir.path(), &spec()).unwrap_err(), FormatError::AlreadyFormatted(_)));
        assert_eq!(directory::identity(dir.path()).unwrap(), identity);
    }

    #[test]
    fn an_interrupted_format_can_be_repeated_but_never_over_a_log() {
        let dir = tempfile::tempdir().unwrap();
        format(dir.path(), &spec()).unwrap();
        std::fs::remove_file(dir.path().join(IDENTITY_FILE)).unwrap();
        let lock = lock_soon(dir.path());
        assert!(matches!(directory::identity(dir.path()).unwrap_err(), DirectoryError::Unformatted { .. }));
        drop(lock);
        drop(lock_soon(dir.path()));
        format(dir.path(), &spec()).unwrap();
        std::fs::remove_file(dir.path().join(IDENTITY_FILE)).unwrap();
        std::fs::write(dir.path().join("shard-0000/wal-0000000000000001"), "x").unwrap();
        assert!(matches!(format(dir.path(), &spec()).unwrap_err(), FormatError::NotEmpty { .. }));
    }

    #[test]
    fn a_directory_belongs_to_one_process() {
        let dir = tempfile::tempdir().unwrap();
        format(dir.path(), &spec()).unwrap();
        let lock = lock_soon(dir.path());
        assert!(matches!(directory::lock(dir.path()).unwrap_err(), DirectoryError::InUse { .. }));
        drop(lock);
        drop(lock_soon(dir.path()));
    }

    /// Locks a directory that nobody has locked. Processes that other tests start hold its descriptors too, until
    /// they have become another program.
    fn lock_soon(dir: &Path) -> impl Sized {
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
        loop {
            match directory::lock(dir) {
                Ok(lock) => return lock,
                Err(error) => assert!(std::time::Instant::now() < deadline, "{error}"),
            }
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_directory_stays_locked_when_its_lock_file_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        format(dir.path(), &spec()).unwrap();
        let lock = lock_soon(dir.path());
        std::fs::remove_file(dir.path().join(directory::LOCK_FILE)).unwrap();
        assert!(matches!(directory::lock(dir.path()).unwrap_err(), DirectoryError::InUse { .. }));
        assert!(!dir.path().join(directory::LOCK_FILE).exists(), "nothing was done there");
        drop(lock);
        drop(lock_soon(dir.path()));
    }

    #[test]
    fn a_process_started_by_the_owner_of_a_directory_does_not_keep_it_locked() {
        let dir = tempfile::tempdir().unwrap();
        format(dir.path(), &spec()).unwrap();
        let lock = lock_soon(dir.path());
        let mut child = std::process::Command::new("sleep").arg("600").spawn().unwrap();
        drop(lock);
        drop(lock_soon(dir.path()));
        child.kill().unwrap();
        child.wait().unwrap();
    }

    #[test]
    fn what_is_no_node_is_told_apart() {
        let dir = tempfile::tempdir().unwrap();
        let at = |p: &str| directory::lock(&dir.path().join(p)).unwrap_err();
        assert!(matches!(at("nowhere"), DirectoryError::Missing { .. }));
        std::fs::create_dir(dir.path().join("empty")).unwrap();
        assert!(matches!(at("empty"), DirectoryError::Unformatted { .. }));
        std::fs::create_dir_all(dir.path().join("home/photos")).unwrap();
        assert!(matches!(at("home"), DirectoryError::Foreign { .. }));
        assert_eq!(
            directory::entries(&dir.path().join("home")).unwrap(),
            ["photos"],
            "nothing was written there"
        );
    }

    #[test]
    fn specs_that_make_no_sense_are_refused() {
        let mut bad: Vec<FormatSpec> = (0..5).map(|_| spec()).collect();
        bad[0].node = NodeId(9);
        bad[1].shards = 65;
        bad[2].peers.insert(NodeId(3), "127.0.0.1:7401".into());
        bad[3].peers.insert(NodeId(3), "nowhere".into());
        bad[4].peers.insert(NodeId(0), "127.0.0.1:7400".into());
        let dir = tempfile::tempdir().unwrap();
        for spec in bad {
            assert!(matches!(format(dir.path(), &spec).unwrap_err(), FormatError::Spec(_)));
        }
        assert!(directory::entries(dir.path()).unwrap().is_empty());
    }

    #[test]
    fn a_member_with_a_name_of_loopback_listens_on_loopback() {
        for (name, ip) in [
            ("LocalHost.", "127.0.0.1"),
            ("n2.localhost", "127.0.0.1"),
            ("ip6-localhost", "::1"),
            ("localhost.example", "::"),
        ] {
            let mut named = spec();
            named.peers.insert(NodeId(2), format!("{name}:7402"));
            assert_eq!(named.listen().unwrap(), SocketAddr::new(ip.parse().unwrap(), 7402), "{name}");
        }
    }

    #[test]
    fn a_member_reached_by_name_listens_on_all_interfaces_only_when_told_it_may() {
        let dir = tempfile::tempdir().unwrap();
        let mut named = spec();
        named.peers.insert(NodeId(2), "db2.example:7402".into());
        format(dir.path(), &named).unwrap();
        let refused = config::Config::read(dir.path()).unwrap_err();
        assert!(matches!(refused, config::ConfigError::Exposed { .. }), "{refused}");
    }
}
