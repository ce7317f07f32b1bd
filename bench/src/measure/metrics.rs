//! The metrics of the nodes, from their administration port.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use crate::error::{BenchError, Result};
use crate::tls;
use crate::wire::connect::dial;
use crate::wire::stream::{RECORD_ROOM, Stream};

/// The administration port lies so far above the clients'.
pub(crate) const ADMIN_PORT_OFFSET: u16 = 100;
const TIMEOUT: Duration = Duration::from_secs(2);
/// A slow scrape, as of a node with many jobs, must not end the run.
const REQUIRED_WITHIN: Duration = Duration::from_secs(60);

/// One metric of one node, if that answers.
pub(crate) fn read(endpoint: &str, name: &str) -> Option<u64> {
    sum(&fetch(endpoint)?, name)
}

/// One that the run cannot do without.
pub(crate) fn require(endpoint: &str, name: &str) -> Result<u64> {
    let value = fetch_within(endpoint, REQUIRED_WITHIN).and_then(|text| sum(&text, name));
    value.ok_or_else(|| BenchError::Protocol(format!("{endpoint} does not tell {name}")))
}

/// What the log of a cluster took in a window.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct LogCounters {
    /// Of all nodes together.
    pub(crate) syncs: u64,
    pub(crate) synced_bytes: u64,
    /// Each counted once.
    pub(crate) entries: u64,
    pub(crate) blocks: u64,
}

/// The metrics of all nodes at a moment, as text.
pub(super) struct Scrape(Vec<String>);

impl Scrape {
    /// `None` when a node does not answer.
    pub(super) fn of(endpoints: &[String]) -> Option<Scrape> {
        endpoints.iter().map(|endpoint| fetch(endpoint)).collect::<Option<_>>().map(Scrape)
    }

    /// `None` when a node has started anew meanwhile, or lacks a counter.
    pub(super) fn until(&self, later: &Scrape) -> Option<LogCounters> {
        let mut log = LogCounters::default();
        for (before, after) in self.0.iter().zip(&later.0) {
            let grown = |name| sum(after, name)?.checked_sub(sum(before, name)?);
            log.syncs += grown("palisade_device_syncs_total")?;
            log.synced_bytes += grown("palisade_synced_bytes_total")?;
            // Every node applies every entry; a follower may lag at the edges.
            log.entries = log.entries.max(grown("palisade_commands_applied_total")?);
            // Only the leader seals.
            log.blocks += grown("palisade_blocks_sealed_total")?;
        }
        Some(log)
    }
}

/// A metric out of the text format of Prometheus, its cores together.
pub(crate) fn sum(text: &str, name: &str) -> Option<u64> {
    let values = text.lines().filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        let (_, value) = rest.strip_prefix('{').and_then(|r| r.split_once('}')).unwrap_or(("", rest));
        value.strip_prefix(' ')?.trim().parse::<u64>().ok()
    });
    values.reduce(|sum, value| sum + value)
}

fn admin_address(endpoint: &str) -> Option<String> {
    let (host, port) = endpoint.rsplit_once(':')?;
    Some(format!("{host}:{}", port.parse::<u16>().ok()?.checked_add(ADMIN_PORT_OFFSET)?))
}

/// The time of a TCP handshake with a node. The kernel replies to that, however busy the node's threads are.
pub(crate) fn round_trip(endpoint: &str) -> Option<Duration> {
    admin_address(endpoint)?.to_socket_addrs().ok()?.find_map(|address| {
        let start = Instant::now();
        TcpStream::connect_timeout(&address, TIMEOUT).ok().map(|_| start.elapsed())
    })
}

/// All metrics of one node, as text.
pub(crate) fn fetch(endpoint: &str) -> Option<String> {
    fetch_within(endpoint, TIMEOUT)
}

fn fetch_within(endpoint: &str, timeout: Duration) -> Option<String> {
    let host = admin_address(endpoint)?;
    let socket = dial(&host, TIMEOUT).ok()?;
    socket.set_read_timeout(Some(timeout)).ok()?;
    let mut stream = Stream::open(socket, endpoint).ok()?;
    let token = tls::token().map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
    let request = format!("GET /metrics HTTP/1.1\r\nhost: {host}\r\n{token}connection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let (mut answer, mut chunk) = (Vec::new(), [0; RECORD_ROOM]);
    loop {
        match stream.read(&mut chunk) {
            Ok(0) => break,
            Ok(length) => answer.extend_from_slice(&chunk[..length]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => return None,
        }
    }
    let answer = String::from_utf8(answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    head.starts_with("HTTP/1.1 200").then(|| body.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that has applied `n` entries with a sync on each of two cores for each.
    fn node(n: u64, sealed: u64) -> String {
        format!(
            "# HELP palisade_device_syncs_total Times.\n\
             palisade_device_syncs_total{{core=\"0\"}} {n}\npalisade_device_syncs_total{{core=\"1\"}} {n}\n\
             palisade_synced_bytes_total{{core=\"0\"}} {n}0\npalisade_commands_applied_total {n}\n\
             palisade_blocks_sealed_total{{core=\"0\"}} {sealed}\n"
        )
    }

    #[test]
    fn entries_count_once_and_syncs_on_every_core_of_every_node() {
        let before = Scrape(vec![node(1, 1), node(1, 0), node(1, 0)]);
        let after = Scrape(vec![node(5, 5), node(4, 0), node(3, 0)]);
        assert_eq!(
            before.until(&after),
            Some(LogCounters { syncs: 18, synced_bytes: 90, entries: 4, blocks: 4 })
        );
        assert_eq!(after.until(&before), None);
        assert_eq!(before.until(&Scrape(vec!["palisade_device_syncs_total 9\n".to_owned()])), None);
    }
}
