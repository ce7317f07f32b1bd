//! A node's configuration: `palisade.toml` in its directory, and variables. What all nodes must agree on (limits,
//! members, shards) is not here but in the directory's identity; see [`crate::format`].

mod cores;
mod history;
mod http;
#[doc(hidden)]
pub mod inherit;
mod keys;
mod security;
mod shards;
mod sources;
mod template;
mod upgrade;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use self::cores::Cores;
pub use self::history::HistoryLimits;
pub use self::http::{HttpAddress, HttpLimits};
pub use palisade_tuning::Io;
pub use palisade_types::address::ADMIN_PORT_OFFSET;
use palisade_types::{ClusterVersion, NodeId, address};
use serde::Deserialize;

#[doc(hidden)]
pub use self::keys::key_names;
pub use self::keys::{environment, flag, peers};
pub use self::security::{Security, TlsFiles, TlsMode};
pub(crate) use self::shards::check_ports;
pub(crate) use self::sources::FORMED_FILE;
use self::sources::{Sources, Variables};
pub use self::template::template;
pub(crate) use self::template::write;
use crate::format::FormatSpec;
use crate::passed::{self, Passed};

/// The name of the file.
pub const FILE: &str = "palisade.toml";

/// Why a configuration is refused. Each names the file.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {file}: {error}")]
    Read { file: PathBuf, error: std::io::Error },
    /// The file is no TOML, or a value has the wrong type.
    #[error("{file}: {message}")]
    Syntax {
        file: PathBuf,
        /// What, where.
        message: String,
    },
    /// A key nobody knows.
    #[error("{file}: unknown key `{key}`{}", Suggest(key))]
    UnknownKey { file: PathBuf, key: String },
    /// A value makes no sense.
    #[error("{file}: `{key}` {why}")]
    Value {
        file: PathBuf,
        key: &'static str,
        /// What is wrong with it.
        why: String,
    },
    /// The node would be reachable from elsewhere, and nothing says that this is wanted.
    #[error(
        "{file}: `listen` is {listen}, which other hosts can reach, but connections without TLS are not \
         authenticated; hint: set `tls = \"require\"` and a certificate (`palisade certs node` creates \
         one and prints the settings), or set `insecure = true` if you trust the network"
    )]
    Exposed {
        file: PathBuf,
        /// The address.
        listen: SocketAddr,
    },
}

struct Suggest<'a>(&'a str);

impl std::fmt::Display for Suggest<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match crate::spelling::nearest(self.0, key_names()) {
            Some(near) => write!(f, "; hint: did you mean `{near}`?"),
            None => write!(f, "; hint: the known keys are {}", key_names().collect::<Vec<_>>().join(", ")),
        }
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
    /// Under load a batch is sealed so long after the one before (up to twice as long where the disk
    /// is slow), or …
    pub batch_gap: Duration,
    /// … once it holds so many commands, whichever comes first. At light load it is sealed at once.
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

#[derive(Deserialize)]
#[serde(default)]
struct Raw {
    listen: String,
    peers: BTreeMap<String, String>,
    cores: cores::Cpus,
    io: String,
    insecure: bool,
    log: String,
    log_bytes_max: u64,
    segment_bytes: u64,
    snapshot_bytes: u64,
    heartbeat_ms: u64,
    election_min_ms: u64,
    election_max_ms: u64,
    suspect_after_ms: u64,
    lease_reads: bool,
    connections_max: usize,
    inflight_max: usize,
    hello_timeout_ms: u64,
    scrub_interval_s: u64,
    clients_per_turn: usize,
    batch_gap_us: u64,
    batch_commands: usize,
    watches_max: usize,
    watches_per_connection: usize,
    watch_history: usize,
    fence_signing_key: String,
    hold_version: u64,
}

impl Default for Raw {
    fn default() -> Raw {
        Raw {
            listen: String::new(),
            peers: BTreeMap::new(),
            cores: cores::Cpus::default(),
            io: "auto".to_owned(),
            insecure: false,
            log: "info".to_owned(),
            log_bytes_max: 8 << 30,
            segment_bytes: 32 << 20,
            snapshot_bytes: 64 << 20,
            heartbeat_ms: 100,
            election_min_ms: 1_000,
            election_max_ms: 2_000,
            suspect_after_ms: 0,
            lease_reads: false,
            connections_max: 100_000,
            inflight_max: 1_024,
            hello_timeout_ms: 5_000,
            scrub_interval_s: 86_400,
            clients_per_turn: 48,
            batch_gap_us: 2_500,
            batch_commands: 512,
            watches_max: 200_000,
            watches_per_connection: 1_000,
            watch_history: 100_000,
            fence_signing_key: String::new(),
            hold_version: 0,
        }
    }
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
    /// What is set and has no effect, for the log.
    pub warnings: Vec<String>,
    /// Whether all variables count.
    pub has_all_variables: bool,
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
        let files = Sources::of_directory(dir)?;
        let read = |counts: &dyn Fn(&str) -> bool| {
            let chosen = |name: &str| variables(name).filter(|_| counts(name));
            NodeConfig::of(&files.clone().and_variables_of(dir, &chosen)?)
        };
        let all = read(&|_| true);
        if Passed::read(dir).demands(passed::VARIABLES) { all } else { upgrade::as_before(all, &read) }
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
        let raw: Raw = Sources::new(&file).and_file(&file, true).ok()?.part().ok()?;
        let list: Vec<String> = raw.peers.iter().map(|(node, address)| format!("{node}={address}")).collect();
        let is_formatted_by_hand =
            dir.join(palisade_wal::IDENTITY_FILE).exists() && !dir.join(FORMED_FILE).exists();
        (!list.is_empty() && !is_formatted_by_hand).then(|| list.join(","))
    }

    fn parse(file: &Path, text: &str, variables: Variables<'_>) -> Result<NodeConfig, ConfigError> {
        NodeConfig::of(&Sources::new(file).and_text(file, text)?.and_variables(variables)?)
    }

    fn of(sources: &Sources) -> Result<NodeConfig, ConfigError> {
        let check = |file: &Path| {
            let raw: Raw = sources.part()?;
            let io =
                raw.io.parse().map_err(|why| ConfigError::Value { file: file.to_owned(), key: "io", why })?;
            let security: security::Raw = sources.part()?;
            let (warnings, security) = (security.unused().into_iter().collect(), security.check(file)?);
            let cores = sources.part::<cores::Raw>()?.check(file)?;
            let base = raw.check(file, security.tls)?;
            let http: http::Raw = sources.part()?;
            let (http_endpoints, http_limits) = (http.endpoints(file)?, http.limits(file)?);
            let http = http.check(file, base.insecure || security.tls == TlsMode::Require)?;
            Ok(NodeConfig {
                base,
                io,
                security,
                cores,
                history: sources.part::<HistoryLimits>()?.check(file)?,
                http,
                http_endpoints,
                http_limits,
                warnings,
                has_all_variables: true,
                portable: inherit::text_of(&sources.table),
            })
        };
        check(&sources.file).map_err(|error| sources.blame(error))
    }
}

impl Raw {
    /// Sizes of the log and of what goes with it.
    fn check_sizes(&self) -> Result<(), (&'static str, String)> {
        if self.segment_bytes < 1 << 20
            || self.segment_bytes > 1 << 30
            || !self.segment_bytes.is_multiple_of(1 << 20)
        {
            let why =
                format!("is {}, but must be a multiple of 1 MiB, from 1 MiB to 1 GiB", self.segment_bytes);
            return Err(("segment_bytes", why));
        }
        if !(64 << 10..=1 << 40).contains(&self.snapshot_bytes) {
            let why = format!("is {}, but must be from 64 KiB to 1 TiB", self.snapshot_bytes);
            return Err(("snapshot_bytes", why));
        }
        if self.log_bytes_max < 4 * self.segment_bytes {
            return Err(("log_bytes_max", "must be at least four times `segment_bytes`".into()));
        }
        Ok(())
    }

    fn check_times(&self) -> Result<(), (&'static str, String)> {
        if self.heartbeat_ms < 10 || self.election_min_ms < self.heartbeat_ms.saturating_mul(5) {
            let why = "must be at least five times `heartbeat_ms`, and `heartbeat_ms` must be at least 10";
            return Err(("election_min_ms", why.into()));
        }
        let (least, most) = (self.election_min_ms.saturating_add(self.heartbeat_ms), self.election_max_ms);
        if most < least || most > 600_000 {
            let why = "must be at least `election_min_ms` plus `heartbeat_ms`, and at most 600000";
            return Err(("election_max_ms", why.into()));
        }
        let least = 2 * self.heartbeat_ms;
        if self.suspect_after_ms != 0 && !(least..=most).contains(&self.suspect_after_ms) {
            let why = format!(
                "must be from {least} (twice `heartbeat_ms`) to {most} (`election_max_ms`), or 0 for the default"
            );
            return Err(("suspect_after_ms", why));
        }
        Ok(())
    }

    fn check_version(&self) -> Result<(), (&'static str, String)> {
        let (held, newest) = (self.hold_version, ClusterVersion::NEWEST);
        if held > newest.0.into() {
            return Err((
                "hold_version",
                format!("is {held}, but this build supports only up to version {newest}"),
            ));
        }
        Ok(())
    }

    fn check(self, file: &Path, tls: TlsMode) -> Result<Config, ConfigError> {
        let value = |key: &'static str, why: String| ConfigError::Value { file: file.to_owned(), key, why };
        if self.listen.is_empty() {
            return Err(value(
                "listen",
                "is missing; hint: set it to an IP address and a port, such as \"127.0.0.1:7401\"".into(),
            ));
        }
        let listen: SocketAddr = self.listen.trim().parse().map_err(|_| {
            value("listen", format!("is \"{}\", but must be an IP address and a port", self.listen))
        })?;
        if listen.port() == 0 || listen.port().checked_add(ADMIN_PORT_OFFSET).is_none() {
            let why = format!(
                "has port {}, but the port must be from 1 to 65435, because the admin port is 100 higher",
                listen.port()
            );
            return Err(value("listen", why));
        }
        if !listen.ip().is_loopback() && !self.insecure && tls != TlsMode::Require {
            return Err(ConfigError::Exposed { file: file.to_owned(), listen });
        }
        self.check_sizes().and_then(|()| self.check_version()).map_err(|(key, why)| value(key, why))?;
        self.check_times().map_err(|(key, why)| value(key, why))?;
        let mut peers = BTreeMap::new();
        for (id, address) in self.peers {
            let number = id.parse::<u32>().ok().filter(|n| *n > 0);
            let node = number.ok_or_else(|| {
                value("peers", format!("has the key `{id}`, but node IDs must be numbers from 1"))
            })?;
            let address = address.trim();
            check_address(address).map_err(|why| {
                value("peers", format!("has the invalid address \"{address}\" for node {id}: {why}"))
            })?;
            peers.insert(NodeId(node), address.to_owned());
        }
        if peers.is_empty() {
            return Err(value(
                "peers",
                "is missing; hint: list the address of every member under `[peers]`".into(),
            ));
        }
        for (key, n, max) in [
            ("connections_max", self.connections_max, 1_000_000),
            ("inflight_max", self.inflight_max, 65_536),
            ("clients_per_turn", self.clients_per_turn, 1_024),
            ("batch_commands", self.batch_commands, palisade_types::block::COMMANDS_MAX),
            ("watches_max", self.watches_max, 10_000_000),
            ("watches_per_connection", self.watches_per_connection, 1_000_000),
            ("watch_history", self.watch_history, 100_000_000),
        ] {
            if n == 0 || n > max {
                return Err(value(key, format!("is {n}, but must be from 1 to {max}")));
            }
        }
        if !(10..=600_000).contains(&self.hello_timeout_ms) {
            return Err(value("hello_timeout_ms", "must be from 10 to 600000".into()));
        }
        if self.scrub_interval_s > 31_536_000 {
            return Err(value("scrub_interval_s", "must be from 0 to 31536000".into()));
        }
        if self.batch_gap_us > 100_000 {
            return Err(value("batch_gap_us", "must be from 0 to 100000".into()));
        }
        Ok(Config {
            listen,
            peers,
            cores: self.cores.listed().to_vec(),
            insecure: self.insecure,
            log: self.log,
            log_bytes_max: self.log_bytes_max,
            segment_bytes: self.segment_bytes,
            snapshot_bytes: self.snapshot_bytes,
            heartbeat: Duration::from_millis(self.heartbeat_ms),
            election_min: Duration::from_millis(self.election_min_ms),
            election_max: Duration::from_millis(self.election_max_ms),
            suspect_after: Some(Duration::from_millis(self.suspect_after_ms))
                .filter(|after| !after.is_zero()),
            lease_reads: self.lease_reads,
            connections_max: self.connections_max,
            inflight_max: self.inflight_max,
            hello_timeout: Duration::from_millis(self.hello_timeout_ms),
            scrub_interval: Duration::from_secs(self.scrub_interval_s),
            clients_per_turn: self.clients_per_turn,
            batch_gap: Duration::from_micros(self.batch_gap_us),
            // Bounded above.
            batch_commands: self.batch_commands as u32,
            watches_max: self.watches_max,
            watches_per_connection: self.watches_per_connection,
            watch_history: self.watch_history,
            fence_signing_key: Some(PathBuf::from(self.fence_signing_key))
                .filter(|p| !p.as_os_str().is_empty()),
            hold_version: Some(ClusterVersion(self.hold_version as u16)).filter(|v| v.0 > 0),
        })
    }
}

/// Checks the form of `host:port`.
///
/// # Errors
/// Says what is wrong.
pub fn check_address(address: &str) -> Result<(), String> {
    address::check(address).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests;
