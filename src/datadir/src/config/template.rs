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
    line(format_args!("# One node of a Palisade cluster. Unknown keys are refused."));
    line(format_args!(
        "# After `member add` or `restore`, inherited.toml may set keys that are not set here."
    ));
    line(format_args!(
        "# Clients and peers connect here; the administration port is {ADMIN_PORT_OFFSET} above."
    ));
    line(format_args!("listen = \"{listen}\""));
    line(format_args!("# Must be true to listen beyond loopback, unless TLS is required."));
    line(format_args!("insecure = {insecure}"));
    line(format_args!("{}", http::TEMPLATE));
    line(format_args!(""));
    line(format_args!("{}", security::TEMPLATE));
    line(format_args!("{}", cores::TEMPLATE));
    line(format_args!(
        "# How the disk is written: io_uring, threads, or auto for io_uring where the host allows it."
    ));
    line(format_args!("# io = \"{}\"", d.io));
    line(format_args!("# What is logged to stderr, as a tracing filter; RUST_LOG wins."));
    line(format_args!("# log = \"{}\"", d.log));
    line(format_args!(
        "# Beyond so many bytes of log new proposals are refused; snapshots keep it below. Equal on all nodes."
    ));
    line(format_args!("# log_bytes_max = {}", d.log_bytes_max));
    line(format_args!("# segment_bytes = {}", d.segment_bytes));
    line(format_args!(
        "# A snapshot of the state is taken after so many bytes of log on the disk: equal on all nodes."
    ));
    line(format_args!("# snapshot_bytes = {}", d.snapshot_bytes));
    line(format_args!(
        "# These four must be equal on all nodes. With lease_reads a leader answers reads that ask for it"
    ));
    line(format_args!("# without asking the others: as right as the hosts' clocks are."));
    line(format_args!("# heartbeat_ms = {}", d.heartbeat_ms));
    line(format_args!("# election_min_ms = {}", d.election_min_ms));
    line(format_args!("# election_max_ms = {}", d.election_max_ms));
    line(format_args!("# lease_reads = {}", d.lease_reads));
    line(format_args!(
        "# A leader that is silent for so long is replaced. 0: two fifths of election_min_ms."
    ));
    line(format_args!("# suspect_after_ms = {}", d.suspect_after_ms));
    line(format_args!("# connections_max = {}", d.connections_max));
    line(format_args!("# inflight_max = {}", d.inflight_max));
    line(format_args!("# hello_timeout_ms = {}", d.hello_timeout_ms));
    line(format_args!(
        "# Files that are not written any more are read through so often, in seconds; 0: never."
    ));
    line(format_args!("# scrub_interval_s = {}", d.scrub_interval_s));
    line(format_args!("# clients_per_turn = {}", d.clients_per_turn));
    line(format_args!(
        "# Under load a batch of the log closes after so long (on a slow disk up to twice that) or with so many"
    ));
    line(format_args!("# commands: latency against CPU."));
    line(format_args!("# batch_gap_us = {}", d.batch_gap_us));
    line(format_args!("# batch_commands = {}", d.batch_commands));
    line(format_args!("# watches_max = {}", d.watches_max));
    line(format_args!("# watches_per_connection = {}", d.watches_per_connection));
    line(format_args!("# Events kept for watches that come back, up to 640 bytes each."));
    line(format_args!("# watch_history = {}", d.watch_history));
    line(format_args!("{}", history::TEMPLATE));
    line(format_args!(
        "# The private key that fences are signed with, the same on all nodes, for their owner's eyes only (mode"
    ));
    line(format_args!(
        "# 0600): `openssl genpkey -algorithm ed25519 -out FILE`. Without one they are not signed."
    ));
    line(format_args!("# fence_signing_key = \"{}\"", d.fence_signing_key));
    line(format_args!(
        "# During an upgrade: the cluster does not rise above this version while one node says so. 0: as far as the"
    ));
    line(format_args!("# builds of all nodes go, which is final: an older build is then refused."));
    line(format_args!("# hold_version = {}", d.hold_version));
    line(format_args!(""));
    line(format_args!(
        "# Where each member is reached, this node included. Once members have changed the log says it too, and both are"
    ));
    line(format_args!(
        "# tried: when hosts get other addresses, write them here and say `palisade member move ID=HOST:PORT`."
    ));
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
            let head = format!("# What this node was formatted with. {FILE} wins over it.\n");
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
