//! The configuration of a new directory.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;

use palisade_types::NodeId;

use super::sources::FORMED_FILE;
use super::{ADMIN_PORT_OFFSET, FILE, Raw, cores, history, http, security};
use crate::directory::{DirectoryError, failed, write_new};

/// The file `format` writes: what must be there, and every default as a comment.
pub fn template(listen: SocketAddr, insecure: bool, peers: &BTreeMap<NodeId, String>) -> String {
    let d = Raw::default();
    let mut out = String::new();
    let mut line = |text: std::fmt::Arguments<'_>| {
        // Writing to a String cannot fail.
        let _ = out.write_fmt(text);
        out.push('\n');
    };
    line(format_args!("# Configuration of one Palisade node. Unknown keys are an error."));
    line(format_args!("# A commented-out key shows its default. After `member add` or `restore`,"));
    line(format_args!("# inherited.toml may set keys that are not set here."));
    line(format_args!(
        "# The address for clients and other nodes. The admin port is {ADMIN_PORT_OFFSET} higher."
    ));
    line(format_args!("listen = \"{listen}\""));
    line(format_args!("# Must be true to listen on a non-loopback address, unless TLS is required."));
    line(format_args!("insecure = {insecure}"));
    line(format_args!("{}", http::TEMPLATE));
    line(format_args!(""));
    line(format_args!("{}", security::TEMPLATE));
    line(format_args!("{}", cores::TEMPLATE));
    line(format_args!("# How to write to disk: io_uring, threads, or auto (io_uring if available)."));
    line(format_args!("# io = \"{}\"", d.io));
    line(format_args!("# What to log to stderr, as a tracing filter. RUST_LOG overrides this key."));
    line(format_args!("# log = \"{}\"", d.log));
    line(format_args!("# Above this log size, new requests are refused. Snapshots normally keep the"));
    line(format_args!("# log much smaller. Use the same value on all nodes."));
    line(format_args!("# log_bytes_max = {}", d.log_bytes_max));
    line(format_args!("# The size of one log file."));
    line(format_args!("# segment_bytes = {}", d.segment_bytes));
    line(format_args!("# Take a snapshot after this much log growth. Use the same value on all nodes."));
    line(format_args!("# snapshot_bytes = {}", d.snapshot_bytes));
    line(format_args!("# The next four keys must be the same on all nodes."));
    line(format_args!("# heartbeat_ms = {}", d.heartbeat_ms));
    line(format_args!("# election_min_ms = {}", d.election_min_ms));
    line(format_args!("# election_max_ms = {}", d.election_max_ms));
    line(format_args!("# Let the leader answer lease reads without contacting the other nodes."));
    line(format_args!("# Such reads are correct only if the hosts' clocks run at nearly the same rate."));
    line(format_args!("# lease_reads = {}", d.lease_reads));
    line(format_args!("# Replace a leader that is silent this long. 0 means 40% of election_min_ms."));
    line(format_args!("# suspect_after_ms = {}", d.suspect_after_ms));
    line(format_args!("# The maximum client connections, and requests in progress per connection."));
    line(format_args!("# connections_max = {}", d.connections_max));
    line(format_args!("# inflight_max = {}", d.inflight_max));
    line(format_args!("# How long a new connection may take to complete its handshake."));
    line(format_args!("# hello_timeout_ms = {}", d.hello_timeout_ms));
    line(format_args!("# How often to check finished files for damage. 0 turns the check off."));
    line(format_args!("# scrub_interval_s = {}", d.scrub_interval_s));
    line(format_args!("# The number of client sockets to serve in one iteration of the event loop."));
    line(format_args!("# clients_per_turn = {}", d.clients_per_turn));
    line(format_args!("# Under load, a log batch closes after this time (up to twice as long on a slow"));
    line(format_args!("# disk) or this many commands. Higher values save CPU but add latency."));
    line(format_args!("# batch_gap_us = {}", d.batch_gap_us));
    line(format_args!("# batch_commands = {}", d.batch_commands));
    line(format_args!("# The maximum number of watches in each shard, and on one connection."));
    line(format_args!("# watches_max = {}", d.watches_max));
    line(format_args!("# watches_per_connection = {}", d.watches_per_connection));
    line(format_args!("# The number of events kept so that watches can resume, up to 640 bytes each."));
    line(format_args!("# watch_history = {}", d.watch_history));
    line(format_args!("{}", history::TEMPLATE));
    line(format_args!("# The private key for signing fences, the same on all nodes, with mode 0600."));
    line(format_args!("# Create it with `openssl genpkey -algorithm ed25519 -out FILE`."));
    line(format_args!("# Without a key, fences are not signed."));
    line(format_args!("# fence_signing_key = \"{}\"", d.fence_signing_key));
    line(format_args!("# Keep the cluster at or below this version during an upgrade, so that you can"));
    line(format_args!("# roll back. With 0 on all nodes, the cluster moves to the highest version that"));
    line(format_args!("# all nodes support. That step is permanent: older builds are then refused."));
    line(format_args!("# hold_version = {}", d.hold_version));
    line(format_args!(""));
    line(format_args!("# The address of each member, including this node. After a membership change,"));
    line(format_args!("# the log also has addresses, and the node tries both. If a host's address"));
    line(format_args!("# changes, update it here and run `palisade member move ID=HOST:PORT`."));
    line(format_args!("[peers]"));
    for (id, address) in peers {
        line(format_args!("{id} = \"{address}\""));
    }
    out
}

/// Gives a new directory these settings. A file that is there stays the operator's, and the settings go beside it, unless
/// it is what an earlier format has left.
pub(crate) fn write(dir: &Path, settings: &str, was_begun: bool) -> Result<(), DirectoryError> {
    let (file, formed) = (dir.join(FILE), dir.join(FORMED_FILE));
    match std::fs::symlink_metadata(&file) {
        Err(_) => write_new(dir, FILE, settings.as_bytes())?,
        // A file that is mounted there cannot be replaced.
        Ok(there)
            if was_begun
                && there.is_file()
                && is_untouched(&file)
                && write_new(dir, FILE, settings.as_bytes()).is_ok() => {}
        Ok(_) => {
            let head = format!("# The settings that this node was formatted with. {FILE} overrides them.\n");
            let lines = settings.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
            return write_new(dir, FORMED_FILE, lines.fold(head, |text, line| text + line + "\n").as_bytes());
        }
    }
    if formed.exists() { std::fs::remove_file(&formed).map_err(failed(&formed, "unlink")) } else { Ok(()) }
}

fn is_untouched(file: &Path) -> bool {
    let again = |text: &str| {
        let raw: Raw = toml::from_str(text).ok()?;
        let peers = raw.peers.into_iter().map(|(node, address)| Some((NodeId(node.parse().ok()?), address)));
        Some(template(raw.listen.parse().ok()?, raw.insecure, &peers.collect::<Option<_>>()?))
    };
    std::fs::read_to_string(file).is_ok_and(|text| again(&text).is_some_and(|again| again == text))
}
