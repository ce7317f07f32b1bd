//! A node's configuration: `palisade.toml` in its directory, and variables. What all nodes must agree on (limits,
//! members, shards) is not here but in the directory's identity; see [`crate::format`].
//!
//! `config/settings.rs` declares every key. This module and its parts convert the values into the types that a node uses.

mod cores;
mod history;
mod http;
#[doc(hidden)]
pub mod inherit;
mod keys;
#[cfg(test)]
mod manual;
mod security;
mod settings;
mod shards;
mod sources;
mod template;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use self::cores::Cores;
pub use self::history::HistoryLimits;
pub use self::http::{HttpAddress, HttpLimits};
pub use palisade_tuning::Io;
pub use palisade_types::address::ADMIN_PORT_OFFSET;
use palisade_types::{ClusterVersion, Diagnostic, Explain, NodeId, address, explain};

use self::keys::Refusal;
pub use self::keys::{environment, flag, peers};
pub use self::security::{Security, TlsFiles, TlsMode};
use self::settings::Settings;
#[doc(hidden)]
pub use self::settings::key_names;
pub(crate) use self::shards::check_ports;
pub(crate) use self::sources::FORMED_FILE;
#[doc(hidden)]
pub use self::sources::files_have;
use self::sources::{Sources, Variables};
pub use self::template::template;
pub(crate) use self::template::write;
use crate::format::FormatSpec;

/// The name of the file.
pub const FILE: &str = "palisade.toml";

/// Why a configuration is refused. Each names the file.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    Read { file: PathBuf, error: std::io::Error },
    /// The file is no TOML, or a value has the wrong type.
    Syntax {
        file: PathBuf,
        /// What, where.
        message: Diagnostic,
    },
    /// A key nobody knows.
    UnknownKey { file: PathBuf, key: String },
    /// A value makes no sense.
    Value {
        file: PathBuf,
        key: &'static str,
        /// What is wrong with it.
        why: Diagnostic,
    },
    /// The node would be reachable from elsewhere, and nothing says that this is wanted.
    Exposed {
        file: PathBuf,
        /// The address.
        listen: SocketAddr,
    },
}

explain!(ConfigError {
    Self::Read { file, error } => crate::owner::diagnostic(error).context(format!("cannot read {}", file.display())),
    Self::Syntax { file, message } => message.context(file.display()),
    Self::UnknownKey { file, key } => format!("{}: unknown key `{key}`", file.display()).hint(suggestion(key)),
    Self::Value { file, key, why } => format!("{}: `{key}` ", file.display()).append(why),
    Self::Exposed { file, listen } =>
        format!("{}: `listen` is {listen}, which other hosts can reach, but connections without TLS are not \
         authenticated", file.display())
        .hint("set `tls = \"require\"` and a certificate (`palisade certs node` creates one and prints the \
         settings), or set `insecure = true` if you trust the network"),
});

fn suggestion(key: &str) -> String {
    match crate::spelling::nearest(key, key_names()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("the known keys are {}", key_names().collect::<Vec<_>>().join(", ")),
    }
}

/// The configuration of a node, checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Where clients and peers connect.
    pub listen: SocketAddr,
    /// Where each member is reached, this node included: `host:port`.
    pub peers: BTreeMap<NodeId, String>,
    /// CPUs to pin the cores to; empty if `cores` is not set, or is `"auto"`.
    pub cores: Vec<usize>,
    /// Allows listening beyond loopback without credentials.
    pub insecure: bool,
    /// What is logged, as a filter of `tracing` (`info`, `palisade=debug`); RUST_LOG wins.
    pub log: String,
    /// Beyond so many bytes of log new proposals are refused with `QuotaExceeded`. A snapshot is taken at the latest after
    /// an eighth of it, so the log stays below. Should be equal on all nodes, as `snapshot_bytes` should be.
    pub log_bytes_max: u64,
    /// The size of a segment of the log, in bytes; a multiple of 1 MiB.
    pub segment_bytes: u64,
    /// A snapshot is taken whenever the log has grown by so much on the disk since the last one, or by half of what the state
    /// has if that is more, and the log is cut behind the one before it. Should be equal on all nodes: then they take theirs
    /// at the same places.
    pub snapshot_bytes: u64,
    /// How often a leader is heard.
    pub heartbeat: Duration,
    /// The shortest silence of a leader before an election.
    pub election_min: Duration,
    /// The longest.
    pub election_max: Duration,
    /// The silence after which followers replace a leader, if a majority has lost it. None: derived from the others.
    pub suspect_after: Option<Duration>,
    /// Whether a leader may answer reads that ask for it by its lease: at once, without asking the others.
    /// They are then as good as the hosts' clocks (rates within a tenth of each other while an election
    /// timeout lasts, and no pause that a hypervisor hides from the clock). Must be equal on all nodes,
    /// as the election timeouts must be: with it, a node that starts grants no vote for `election_min`.
    pub lease_reads: bool,
    /// Clients served at once; more are told to come again.
    pub connections_max: usize,
    /// Requests in flight per connection; beyond them the server stops reading.
    pub inflight_max: usize,
    /// How long a new connection may take to introduce itself.
    pub hello_timeout: Duration,
    /// How long the scrub rests between two passes over files that are not written any more; zero: there is none.
    pub scrub_interval: Duration,
    /// Sockets served in one turn of the loop: the knob between latency of the log and throughput.
    pub clients_per_turn: usize,
    /// Under load, batches are this far apart on average (further where the disk is slow), unless …
    pub batch_gap: Duration,
    /// … they hold so many commands.
    pub batch_commands: u32,
    /// Watches served at once; more are refused with `QuotaExceeded`.
    pub watches_max: usize,
    /// Watches of one connection.
    pub watches_per_connection: usize,
    /// Events kept for watches that come back.
    pub watch_history: usize,
    /// The private key that fences are signed with, if they are: a file as `openssl genpkey -algorithm ed25519` makes it, whose
    /// path starts at the node's directory unless it is absolute. All nodes of a cluster have the same key.
    pub fence_signing_key: Option<PathBuf>,
    /// The highest version of the cluster that this node says it supports, if not all that its build does: while one node has
    /// this the cluster does not rise above it, so the others can still go back to an older build.
    pub hold_version: Option<ClusterVersion>,
}

impl Config {
    /// Reads and checks `DIR/palisade.toml`.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn read(dir: &Path) -> Result<Config, ConfigError> {
        NodeConfig::of(&Sources::of_directory(dir)?).map(|all| all.base)
    }

    /// Checks the text of a configuration; `file` is for the messages.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn parse(file: &Path, text: &str) -> Result<Config, ConfigError> {
        NodeConfig::parse(file, text, &|_| None).map(|all| all.base)
    }

    fn of(settings: &Settings, listen: SocketAddr) -> Result<Config, Refusal> {
        if settings.log_bytes_max < 4 * settings.segment_bytes {
            return Err(("log_bytes_max", "must be at least four times `segment_bytes`".into()));
        }
        let (held, newest) = (settings.hold_version, ClusterVersion::NEWEST);
        if held > newest.0.into() {
            let why = format!("is {held}, but this build supports only up to version {newest}");
            return Err(("hold_version", why.into()));
        }
        let oldest = ClusterVersion::OLDEST_SERVED;
        if (1..oldest.0.into()).contains(&held) {
            let why = format!("is {held}, but this build serves only at version {oldest} or higher")
                .hint("remove `hold_version` from all nodes")
                .hint(format!(
                    "in a rolling upgrade, do that under release 0.2.0, and wait for cluster version {oldest}"
                ));
            return Err(("hold_version", why));
        }
        check_times(settings)?;
        Ok(Config {
            listen,
            peers: peer_addresses(&settings.peers).map_err(|why| ("peers", why))?,
            cores: settings.cores.listed().to_vec(),
            insecure: settings.insecure,
            log: settings.log.clone(),
            log_bytes_max: settings.log_bytes_max,
            segment_bytes: settings.segment_bytes,
            snapshot_bytes: settings.snapshot_bytes,
            heartbeat: Duration::from_millis(settings.heartbeat_ms),
            election_min: Duration::from_millis(settings.election_min_ms),
            election_max: Duration::from_millis(settings.election_max_ms),
            suspect_after: Some(Duration::from_millis(settings.suspect_after_ms)).filter(|it| !it.is_zero()),
            lease_reads: settings.lease_reads,
            connections_max: settings.connections_max,
            inflight_max: settings.inflight_max,
            hello_timeout: Duration::from_millis(settings.hello_timeout_ms),
            scrub_interval: Duration::from_secs(settings.scrub_interval_s),
            clients_per_turn: settings.clients_per_turn,
            batch_gap: Duration::from_micros(settings.batch_gap_us),
            batch_commands: settings.batch_commands as u32,
            watches_max: settings.watches_max,
            watches_per_connection: settings.watches_per_connection,
            watch_history: settings.watch_history,
            fence_signing_key: security::path(&settings.fence_signing_key),
            hold_version: Some(ClusterVersion(held as u16)).filter(|v| v.0 > 0),
        })
    }
}

/// The whole configuration of a node. [`Config`] can gain no field without breaking the programs that build one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeConfig {
    /// All other settings.
    pub base: Config,
    /// How the node reaches its disk.
    pub io: Io,
    /// Who may connect, and how.
    pub security: Security,
    /// Its threads.
    pub cores: Cores,
    /// How much it keeps of who had which key.
    pub history: HistoryLimits,
    /// Where it serves the HTTP API.
    pub http: Vec<HttpAddress>,
    /// Where that looks for shards, beside the peers.
    pub http_endpoints: Vec<String>,
    /// The limits of that API.
    pub http_limits: HttpLimits,
    /// The keys that are set, as TOML, for a node that joins or is restored.
    pub portable: String,
}

impl NodeConfig {
    /// Reads and checks `DIR/palisade.toml`. The variable of a key, `PALISADE_` and the key in capitals, wins over it.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn read(dir: &Path) -> Result<NodeConfig, ConfigError> {
        crate::shards::refuse_one_of_several(dir)?;
        NodeConfig::read_with(dir, &environment)
    }

    fn read_with(dir: &Path, variables: Variables<'_>) -> Result<NodeConfig, ConfigError> {
        NodeConfig::of(&Sources::of_directory(dir)?.and_variables_of(dir, variables)?)
    }

    /// What [`NodeConfig::read`] will give once the directory is formatted so.
    ///
    /// # Errors
    /// When the specification or the configuration is wrong.
    pub fn of_new(dir: &Path, spec: &FormatSpec) -> Result<NodeConfig, crate::format::FormatError> {
        let file = dir.join(FILE);
        let formed = Sources::new(&file).and_text("the environment".as_ref(), &spec.settings()?)?;
        Ok(NodeConfig::of(&formed.and_file(&file, false)?.and_variables(&environment)?)?)
    }

    /// The peers of a file that lies in a directory before it is formatted, as [`peers`] reads them.
    pub fn peers_of_new(dir: &Path) -> Option<String> {
        let file = dir.join(FILE);
        let mut table = Sources::new(&file).and_file(&file, true).ok()?.table;
        let peers: BTreeMap<String, String> = table.remove("peers")?.try_into().ok()?;
        let list: Vec<String> = peers.iter().map(|(node, address)| format!("{node}={address}")).collect();
        let is_formatted_by_hand =
            dir.join(palisade_wal::IDENTITY_FILE).exists() && !dir.join(FORMED_FILE).exists();
        (!list.is_empty() && !is_formatted_by_hand).then(|| list.join(","))
    }

    fn parse(file: &Path, text: &str, variables: Variables<'_>) -> Result<NodeConfig, ConfigError> {
        NodeConfig::of(&Sources::new(file).and_text(file, text)?.and_variables(variables)?)
    }

    fn of(sources: &Sources) -> Result<NodeConfig, ConfigError> {
        let settings = &sources.settings()?;
        let blame = |refusal| sources.blame(refusal);
        let io = settings.io.parse().map_err(|why: String| blame(("io", why.into())))?;
        let security = Security::of(settings, sources).map_err(blame)?;
        let listen = listen_address(&settings.listen).map_err(|why| blame(("listen", why)))?;
        let may_expose = settings.insecure || security.tls == TlsMode::Require;
        if !listen.ip().is_loopback() && !may_expose {
            return Err(ConfigError::Exposed { file: sources.origin("listen"), listen });
        }
        // The conversions below rely on the bounds.
        sources.check_bounds().map_err(blame)?;
        Ok(NodeConfig {
            io,
            security,
            cores: Cores::of(settings).map_err(blame)?,
            base: Config::of(settings, listen).map_err(blame)?,
            history: HistoryLimits::of(settings),
            http_endpoints: http::endpoints(settings).map_err(blame)?,
            http_limits: HttpLimits::of(settings),
            http: http::addresses(settings, may_expose).map_err(blame)?,
            portable: inherit::text_of(&sources.table),
        })
    }
}

fn listen_address(text: &str) -> Result<SocketAddr, Diagnostic> {
    if text.is_empty() {
        return Err("is missing".hint("set it to an IP address and a port, such as \"127.0.0.1:7401\""));
    }
    let listen: SocketAddr =
        text.trim().parse().map_err(|_| format!("is \"{text}\", but must be an IP address and a port"))?;
    let port = listen.port();
    if port == 0 || port.checked_add(ADMIN_PORT_OFFSET).is_none() {
        return Err(format!(
            "has port {port}, but the port must be from 1 to 65435, because the admin port is 100 higher"
        )
        .into());
    }
    Ok(listen)
}

fn peer_addresses(table: &BTreeMap<String, String>) -> Result<BTreeMap<NodeId, String>, Diagnostic> {
    if table.is_empty() {
        return Err("is missing".hint("list the address of every member under `[peers]`"));
    }
    let mut peers = BTreeMap::new();
    for (id, address) in table {
        let number = id.parse::<u32>().ok().filter(|n| *n > 0);
        let node =
            number.ok_or_else(|| format!("has the key `{id}`, but node IDs must be numbers from 1"))?;
        let address = address.trim();
        check_address(address)
            .map_err(|why| why.context(format!("has the invalid address \"{address}\" for node {id}")))?;
        peers.insert(NodeId(node), address.to_owned());
    }
    Ok(peers)
}

fn check_times(settings: &Settings) -> Result<(), Refusal> {
    if settings.heartbeat_ms < 10 || settings.election_min_ms < settings.heartbeat_ms.saturating_mul(5) {
        let why = "must be at least five times `heartbeat_ms`, and `heartbeat_ms` must be at least 10";
        return Err(("election_min_ms", why.into()));
    }
    let (least, most) =
        (settings.election_min_ms.saturating_add(settings.heartbeat_ms), settings.election_max_ms);
    if most < least || most > 600_000 {
        let why = "must be at least `election_min_ms` plus `heartbeat_ms`, and at most 600000";
        return Err(("election_max_ms", why.into()));
    }
    let least = 2 * settings.heartbeat_ms;
    if settings.suspect_after_ms != 0 && !(least..=most).contains(&settings.suspect_after_ms) {
        let why = format!(
            "must be from {least} (twice `heartbeat_ms`) to {most} (`election_max_ms`), or 0 for the default"
        );
        return Err(("suspect_after_ms", why.into()));
    }
    Ok(())
}

/// Checks the form of `host:port`.
///
/// # Errors
/// Says what is wrong.
pub fn check_address(address: &str) -> Result<(), Diagnostic> {
    address::check(address).map_err(|e| e.explain())
}

#[cfg(test)]
mod tests;
