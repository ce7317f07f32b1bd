//! Every setting of a node, declared once. The parser, the variables, the template, the suggestions for misspelled keys
//! and the tables of docs/reference/configuration.md all come from these declarations.
//!
//! A declaration has this form:
//!
//! ```text
//! /// The description in the manual.
//! name: type = default, section of the manual, scope, allowed values,
//!     "# The lines that precede the key in the template, if any.";
//! ```

use std::collections::BTreeMap;
use std::sync::LazyLock;

use palisade_types::block::COMMANDS_MAX;
use serde::Deserialize;
use toml::Value;

use super::keys::Allowed::{AtLeast, File, Flag, Range, Size, Time, UpTo, Words};
use super::keys::{Cpus, Key, Scope, Section};

const MIB: i64 = 1 << 20;

macro_rules! settings {
    ($(
        $(#[doc = $description:literal])+
        $name:ident: $type:ty = $default:expr, $section:ident, $scope:ident, $allowed:expr $(, $comment:literal)*;
    )+) => {
        /// The value of every key. Only the types have been checked.
        #[derive(Deserialize)]
        #[serde(default)]
        pub(super) struct Settings {
            $(pub(super) $name: $type,)+
        }

        impl Default for Settings {
            fn default() -> Settings {
                Settings { $($name: $default,)+ }
            }
        }

        /// The keys, in the order in which a node passes them on to a new node or a backup.
        pub(super) static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| vec![$(Key {
            name: stringify!($name),
            default: Value::try_from::<$type>($default).expect("a default is a TOML value"),
            section: Section::$section,
            scope: Scope::$scope,
            allowed: $allowed,
            comment: &[$($comment),*],
            #[cfg(test)]
            description: concat!($($description),+),
        }),+]);
    };
}

settings! {
    /// The address for clients and other nodes. Use `0.0.0.0` or `[::]` to listen on all interfaces.
    listen: String = String::new(), Network, Command, Words(r#"`"IP:PORT"`, with a port from 1 to 65435"#),
        "# The address for clients and other nodes. The admin port is 100 higher.";
    /// The addresses on which the node [serves the HTTP API](../deploy/proxy.md). If empty, the node does not
    /// serve the API.
    http: String = String::new(), Http, Cluster,
        Words(r#"`"IP:PORT"` or `"unix:PATH"`. Separate several addresses with commas"#),
        "# The addresses of this node's HTTP API: IP:PORT or unix:PATH, separated by commas.",
        "# If empty, the node does not serve the HTTP API.";
    /// Nodes to which the API connects, in addition to those in `[peers]`. If a shard has moved off all the nodes in
    /// `[peers]`, list the shard's new nodes here.
    http_endpoints: Vec<String> = Vec::new(), Http, Cluster, Words(r#"`["HOST:PORT", ...]`"#),
        "\n# The nodes that shards have moved to, as HOST:PORT. The HTTP API looks for shards",
        "# on these nodes and on the nodes in `peers`.";
    /// The maximum number of connections to the API, capped at half the limit on open files. Lower this value to limit
    /// memory use.
    http_connections_max: u32 = 200_000, Http, Cluster, AtLeast(4),
        "\n# HTTP API limits: total connections, requests in progress per caller, requests",
        "# per second per caller, and tokens in use.";
    /// The maximum number of requests in progress per [caller](limits.md#proxy).
    http_requests_max: u32 = 100_000, Http, Cluster, AtLeast(1);
    /// The maximum number of requests per second per caller.
    http_rate_max: u32 = 200_000, Http, Cluster, AtLeast(1);
    /// The maximum number of different tokens in use.
    http_tokens_max: u32 = 1_000, Http, Cluster, AtLeast(1);
    /// The address of each initial member, including this node.
    peers: BTreeMap<String, String> = BTreeMap::new(), Network, Command, Words(r#"`ID = "HOST:PORT"` for each node"#),
        "\n# The address of each member, including this node. After a membership change,",
        "# the log also has addresses, and the node tries both. If a host's address",
        "# changes, update it here and run `palisade member move ID=HOST:PORT`.";

    /// The CPUs to which the node [pins its threads](../deploy/sizing.md#cpus).
    cores: Cpus = Cpus::Listed(Vec::new()), Latency, Host,
        Words(r#"`"auto"`, or up to 64 different CPU numbers, such as `[2, 3, 4]`"#),
        "\n# The CPUs to pin threads to. The first CPU runs consensus, and the others serve",
        "# client sockets. If the list is empty, the kernel places the threads.",
        "# On a dedicated host, \"auto\" chooses the threads and their CPUs. A new install",
        "# of the Debian package makes \"auto\" the default.";
    /// The minimum number of threads per shard that serve client connections. A thread without a CPU in `cores` is not
    /// pinned, which suits containers.
    socket_cores: u64 = 0, Latency, Host, UpTo(63),
        "# The minimum number of socket threads. Threads beyond `cores` are not pinned.";
    /// The number of threads that serve the HTTP API. 0 means one thread, or as many as `cores = "auto"` chooses.
    http_threads: u64 = 0, Latency, Host, UpTo(64),
        "# The number of threads for the HTTP API. 0 means one, or what \"auto\" chooses.";
    /// How long each thread polls for work before sleeping. Polling avoids wake-ups but uses CPU time, so set this key
    /// only if each thread has a dedicated CPU.
    spin_us: u64 = 0, Latency, Host, UpTo(10_000),
        "# How long each thread polls before it sleeps. Use this only on dedicated CPUs.";
    /// How the node writes to disk.
    io: String = "auto".into(), Latency, Host, Words(r#"`"auto"`, `"io_uring"`, `"threads"`"#),
        "# How to write to disk: io_uring, threads, or auto (io_uring if available).";

    /// Allows the node to listen on a non-loopback address without `tls = "require"`. Connections without TLS
    /// [need no credentials](../security/threat-model.md).
    insecure: bool = false, Network, Command, Flag,
        "# Must be true to listen on a non-loopback address, unless TLS is required.";
    /// Whether the node uses TLS 1.3. The setting applies to all ports.
    tls: String = "off".into(), Tls, Cluster, Words(r#"`"off"`, `"accept"`, `"require"`"#),
        "\n# TLS on all ports: off, accept (with or without TLS) or require.",
        "# `palisade certs` creates the certificate, key and CA files. The node reloads the",
        "# files when they change. Relative paths start at this directory.";
    /// The node's certificate and certificate chain.
    tls_certificate: String = String::new(), Tls, Cluster, File("a PEM file");
    /// The certificate's private key. Keep this file [secret](../security/tls.md#connect).
    tls_key: String = String::new(), Tls, Cluster, File("an unencrypted PEM file");
    /// The [CAs](../security/tls.md#use-your-own-ca) that issue certificates to clients and nodes.
    tls_authorities: String = String::new(), Tls, Cluster, File("a PEM bundle");
    /// Additional CAs that issue certificates only to nodes. Set this key if your issuer cannot add a
    /// [member URI](#member-certificates) to certificates.
    tls_peer_authorities: String = String::new(), Tls, Cluster, File("a PEM bundle"),
        "# A file of CAs that issue certificates only to nodes.";
    /// If `tls_peer_authorities` is set, accepts a member only if the member's certificate comes from those CAs. Set
    /// this key to `false` while you [move the nodes to their own CA](../security/tls.md#a-ca-for-the-nodes).
    tls_peer_authorities_only: bool = true, Tls, Cluster, Flag,
        "# If that file is set, whether members must have certificates from its CAs.";
    /// Whether a TLS client must send a certificate or a token.
    client_certificates: String = "required".into(), Tls, Cluster, Words(r#"`"required"`, `"optional"`"#),
        "# With \"optional\", a TLS client can connect anonymously, without a certificate",
        "# or a token.";
    /// The file that lists the accepted tokens.
    tokens: String = String::new(), Tls, Cluster, File("a file"),
        "# A file of `NAME sha256:HEX` lines, for clients that authenticate with a token.";
    /// Clients that may always replace the [access policy](../security/access.md).
    admins: Vec<String> = Vec::new(), Tls, Cluster, Words(r#"Names with their kind, such as `["cn:alice"]`"#),
        "# Clients that may always replace the access policy, such as \"cn:alice\".";
    /// Whether the [admin port](../operate/monitoring.md#the-admin-port) shows notes, and the values of keys and
    /// elections. Set this key to `true` only if all who can reach that port, such as your monitoring, may read them.
    admin_port_values: bool = false, Tls, Cluster, Flag,
        "# Whether the admin port shows values and notes, also to your monitoring.";

    /// Which messages the node logs to stderr, such as `"warn"` or `"info,palisade=debug"`.
    log: String = "info".into(), Log, Host, Words("A filter of the Rust crate `tracing`"),
        "# What to log to stderr, as a tracing filter. RUST_LOG overrides this key.";
    /// The maximum size of a shard's replicated log. At this size, new sessions and locks are rejected.
    log_bytes_max: u64 = 8 << 30, Log, Cluster, Words("At least 4 × `segment_bytes`"),
        "# Above this log size, new requests are refused. Snapshots normally keep the",
        "# log much smaller. Use the same value on all nodes.";
    /// The size of one file of the replicated log.
    segment_bytes: u64 = 32 << 20, Log, Cluster,
        Size("a multiple of 1 MiB, from 1 MiB to 1 GiB", |n| n % MIB == 0 && (MIB..=1 << 30).contains(&n)),
        "# The size of one log file.";
    /// How much the log grows between two snapshots. Raise this value for fewer snapshots, or lower it for faster starts.
    snapshot_bytes: u64 = 64 << 20, Log, Cluster, Size("from 64 KiB to 1 TiB", |n| (64 << 10..=1 << 40).contains(&n)),
        "# Take a snapshot after this much log growth. Use the same value on all nodes.";

    /// The interval between the leader's heartbeats. If the network between the nodes is slow, raise this value together
    /// with the election timeouts.
    heartbeat_ms: u64 = 100, Elections, Cluster, Words("At least 10"),
        "# The next four keys must be the same on all nodes.";
    /// The minimum time that a node without a leader waits before starting another election.
    election_min_ms: u64 = 1_000, Elections, Cluster, Words("At least 5 × `heartbeat_ms`");
    /// The maximum time that a node without a leader waits before starting another election.
    election_max_ms: u64 = 2_000, Elections, Cluster, Words("From `election_min_ms` + `heartbeat_ms` to 600000");
    /// How long the leader can be silent before the followers elect a new leader. 0 selects the time automatically.
    suspect_after_ms: u64 = 0, Elections, Cluster, Words("0, or from 2 × `heartbeat_ms` to `election_max_ms`"),
        "# Replace a leader that is silent this long. 0 means 40% of election_min_ms.";
    /// Allows [lease reads](../start/concepts.md#read-consistency), which the leader answers without contacting other
    /// nodes.
    lease_reads: bool = false, Elections, Cluster, Flag,
        "# Let the leader answer lease reads without contacting the other nodes.",
        "# Such reads are correct only if the hosts' clocks run at nearly the same rate.";

    /// The maximum number of client connections per shard. Lower this value to limit memory use.
    connections_max: usize = 100_000, Network, Cluster, Range(1, 1_000_000),
        "# The maximum client connections, and requests in progress per connection.";
    /// The maximum number of unanswered requests per connection. At this limit, the node stops reading from the
    /// connection until some requests are answered. Renewals may use twice the limit.
    inflight_max: usize = 1_024, Network, Cluster, Range(1, 65_536);
    /// How long a new connection may take to identify itself. Raise this value for clients on very slow links. A TLS
    /// handshake may take the same time in addition.
    hello_timeout_ms: u64 = 5_000, Network, Cluster, Time(10, 600_000),
        "# How long a new connection may take to complete its handshake.";
    /// The pause between two *scrubs*, in which the node checks old files for damage. 0 turns scrubbing off.
    scrub_interval_s: u64 = 86_400, Log, Cluster, Time(0, 31_536_000),
        "# How often to check finished files for damage. 0 turns the check off.";
    /// How many client connections the node serves before checking the disk and the peers again. Lower this value to
    /// reduce latency, or raise it for more throughput.
    clients_per_turn: usize = 48, Latency, Cluster, Range(1, 1_024),
        "# The number of client sockets to serve in one iteration of the event loop.";
    /// The mean time between two writes to the log under load. Lower this value to reduce latency, or raise it to
    /// save CPU time and disk writes.
    batch_gap_us: u64 = 625, Latency, Cluster, Time(0, 100_000),
        "# Under load, log batches are this far apart on average, unless they reach this",
        "# many commands. Higher values save CPU time and disk writes, but add latency.";
    /// A batch that reaches this many commands is written without waiting for `batch_gap_us`.
    batch_commands: usize = 512, Latency, Cluster, Range(1, COMMANDS_MAX as i64);

    /// The maximum number of watches per shard on this node.
    watches_max: usize = 200_000, Watches, Cluster, Range(1, 10_000_000),
        "# The maximum number of watches in each shard, and on one connection.";
    /// The maximum number of watches per connection.
    watches_per_connection: usize = 1_000, Watches, Cluster, Range(1, 1_000_000);
    /// The number of recent events that the node keeps so that watches can resume. Raise this value if watches have to
    /// start again from the current state after only a short disconnection.
    watch_history: usize = 100_000, Watches, Cluster, Range(1, 100_000_000),
        "# The number of events kept so that watches can resume, up to 640 bytes each.";

    /// The maximum size of each shard's history on this node. 0 turns the history off.
    history_bytes: u64 = 512 << 20, History, Cluster,
        Size("0, or from 1 MiB to 64 GiB", |n| n == 0 || (MIB..=64 << 30).contains(&n)),
        "# The maximum size and age of each shard's lock history, which `palisade history`",
        "# reads. Set either key to 0 to turn the history off.";
    /// How many days a grant is kept after the grant has ended, plus up to one extra day. 0 turns the history off.
    history_days: u64 = 30, History, Cluster, Range(0, 3_650);

    /// The key that [signs fencing tokens](../fencing/rule.md#signed-fences). Use the same key on all nodes, and keep
    /// the file [secret](../security/tls.md#connect).
    fence_signing_key: String = String::new(), Fences, Cluster, File("an Ed25519 private key"),
        "# The private key for signing fences, the same on all nodes, with mode 0600.",
        "# Create it with `openssl genpkey -algorithm ed25519 -out FILE`.",
        "# Without a key, fences are not signed.";
    /// Keeps the cluster at or below this version during an upgrade, so that you can roll back. 0 sets no limit.
    hold_version: u64 = 0, Fences, Host,
        Words("0, or a [cluster version](../operate/upgrade.md#keep-a-rollback-possible) of at least 12"),
        "# Keep the cluster at or below this version during an upgrade, so that you can",
        "# roll back. With 0 on all nodes, the cluster moves to the highest version that",
        "# all nodes support. That step is permanent: older builds are then refused.";
}

/// The names of all keys.
pub fn key_names() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|key| key.name)
}

/// The key with this name.
pub(super) fn declared(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}
