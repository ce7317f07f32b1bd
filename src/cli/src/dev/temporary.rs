//! `palisade dev --temporary`: one node for a test run, on free ports and in a directory that ends with it.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::time::Duration;

use palisade_os::stdio;
use palisade_types::shards::all_shards;
use palisade_types::{ClusterVersion, Explain};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::layout::{self, Layout};
use super::node_log::Logs;
use super::nodes::{Nodes, Settings};
use crate::exec::signals::Ends;
use crate::exit::{self, Failure};
use crate::{connect, output};

/// Below the ports that the kernel gives to outgoing connections.
const PORTS: std::ops::Range<u16> = 30_000..32_600;
/// How often the node is started on new ports, if another program takes one between our check and its start.
const STARTS: u32 = 3;
const LOOK_AGAIN: Duration = Duration::from_millis(5);
const PATIENCE: Duration = Duration::from_secs(60);
/// Longer than any order.
const LINE_BYTES_MAX: usize = 64;

/// A node waits for an election timeout before it leads, even if it is alone. It also writes each log file in full
/// before it uses the file.
const SETTINGS: Settings = Settings::Only(&[
    ("PALISADE_HEARTBEAT_MS", "20"),
    ("PALISADE_ELECTION_MIN_MS", "100"),
    ("PALISADE_ELECTION_MAX_MS", "120"),
    ("PALISADE_SEGMENT_BYTES", "1048576"),
]);

/// Runs the node until stdin ends or a signal comes, and then deletes its data.
pub(super) async fn run(shards: u32, logs: &Logs) -> Result<u8, Failure> {
    let mut ends = Ends::listen()?;
    let (order, mut orders) = mpsc::unbounded_channel();
    let mut stop = std::pin::pin!(async {
        tokio::select! {
            _ = ends.next() => Stop::Signal,
            _ = tokio::task::spawn_blocking(move || read_orders(&order)) => Stop::EndOfStdin,
        }
    });
    let mut starts = 0;
    loop {
        let dir = layout::temporary("palisade-dev-")?;
        let place = Place::find(dir.path(), shards)?;
        layout::prepare(&place.layout)?;
        let mut nodes = place.start(logs);
        starts += 1;
        let end = tokio::select! {
            ready = nodes.until(place.until_ready()) => match ready {
                Ok(()) => Some(tokio::select! {
                    _ = &mut stop => Ok(0),
                    end = place.serve(&mut nodes, logs, &mut orders) => end,
                }),
                Err(failure) if failure.code == exit::OS && starts < STARTS && place.is_taken() => None,
                Err(failure) => Some(Err(failure)),
            },
            why = &mut stop => Some(why.before_ready()),
        };
        nodes.stop().await;
        layout::remove_temporary(dir)?;
        if let Some(end) = end {
            return end;
        }
    }
}

/// What a test can ask for, with a line on stdin.
enum Order {
    Interrupt,
    Resume,
}

/// Returns at the end of stdin.
fn read_orders(orders: &mpsc::UnboundedSender<Order>) {
    let mut line = Vec::new();
    stdio::read_stdin(|bytes| {
        for &byte in bytes {
            if byte != b'\n' {
                line.extend((line.len() < LINE_BYTES_MAX).then_some(byte));
                continue;
            }
            match std::mem::take(&mut line).trim_ascii() {
                b"interrupt" => drop(orders.send(Order::Interrupt)),
                b"resume" => drop(orders.send(Order::Resume)),
                _ => (),
            }
        }
    });
}

enum Stop {
    Signal,
    EndOfStdin,
}

impl Stop {
    fn before_ready(self) -> Result<u8, Failure> {
        match self {
            Stop::Signal => Ok(0),
            Stop::EndOfStdin => {
                Err(Failure::usage("stdin ended before the temporary cluster was ready".hint(
                    "the cluster runs while stdin is open, so start it with a pipe or a terminal as stdin",
                )))
            }
        }
    }
}

/// Where the node keeps its data and listens.
struct Place {
    layout: Layout,
    http: SocketAddrV4,
    /// An abstract socket for each port keeps other temporary clusters from choosing it before the node listens.
    _reservations: Vec<UnixDatagram>,
}

impl Place {
    /// The search begins at a random port, so that a client of an earlier cluster rarely meets a later one.
    fn find(dir: &Path, shards: u32) -> Result<Place, Failure> {
        let skipped = RandomState::new().hash_one(dir) as usize % PORTS.len();
        let mut ports = PORTS.cycle().skip(skipped).take(PORTS.len());
        let layout = |port| Layout { dir: dir.to_owned(), nodes: 1, shards, port, is_temporary: true };
        ports.find_map(|port| Place::reserve(layout(port))).ok_or_else(|| {
            let message = format!("no free ports on 127.0.0.1 from {} to {}", PORTS.start, PORTS.end);
            Failure::new(exit::OS, message)
        })
    }

    fn reserve(layout: Layout) -> Option<Place> {
        let http = SocketAddrV4::new(Ipv4Addr::LOCALHOST, layout.port);
        let reserve = |address: SocketAddrV4| {
            let name = SocketAddr::from_abstract_name(format!("palisade-dev/{address}"))?;
            let reservation = UnixDatagram::bind_addr(&name)?;
            TcpListener::bind(address).map(|_| reservation)
        };
        let reservations: io::Result<Vec<_>> = layout.addresses().chain([http]).map(reserve).collect();
        Some(Place { layout, http, _reservations: reservations.ok()? })
    }

    fn start(&self, logs: &Logs) -> Nodes {
        Nodes::start("palisade dev", &self.layout, logs, &[self.http], SETTINGS)
    }

    /// Whether something listens on one of its ports.
    fn is_taken(&self) -> bool {
        self.layout.addresses().chain([self.http]).any(|address| TcpListener::bind(address).is_err())
    }

    /// Returns when the HTTP API answers, and every shard has all features of this build.
    async fn until_ready(&self) -> Result<(), Failure> {
        let ready = async {
            // A client that is refused pauses for longer than the node needs to start.
            while TcpStream::connect(self.http).await.is_err() {
                tokio::time::sleep(LOOK_AGAIN).await;
            }
            let client = connect::client_in(self.layout.cluster(), self.layout.endpoints(), PATIENCE)?;
            for shard in all_shards(self.layout.shards).map(|shard| client.shard(shard)) {
                while !shard.status().await.is_ok_and(|status| status.version == ClusterVersion::NEWEST) {
                    tokio::time::sleep(LOOK_AGAIN).await;
                }
            }
            while !self.answers_by_http().await.unwrap_or(false) {
                tokio::time::sleep(LOOK_AGAIN).await;
            }
            Ok(())
        };
        tokio::time::timeout(PATIENCE, ready).await.unwrap_or_else(|_| {
            let message = format!("the temporary cluster was not ready within {} s", PATIENCE.as_secs())
                .hint("add `--log info` to see the node's log");
            Err(Failure::new(exit::UNAVAILABLE, message))
        })
    }

    async fn answers_by_http(&self) -> io::Result<bool> {
        let mut socket = TcpStream::connect(self.http).await?;
        let request =
            format!("POST /v1/cluster/id HTTP/1.1\r\nhost: {}\r\ncontent-length: 2\r\n\r\n{{}}", self.http);
        socket.write_all(request.as_bytes()).await?;
        let mut status = [0; "HTTP/1.1 200".len()];
        socket.read_exact(&mut status).await?;
        Ok(status.ends_with(b" 200"))
    }

    /// Prints the addresses, and then carries out orders and reports what happens to the node.
    async fn serve(
        &self,
        nodes: &mut Nodes,
        logs: &Logs,
        orders: &mut mpsc::UnboundedReceiver<Order>,
    ) -> Result<u8, Failure> {
        let endpoints = self.layout.endpoints().join(",");
        output::print_aside(format!(r#"{{"url":"http://{}","endpoints":"{endpoints}"}}"#, self.http)).await?;
        let mut is_running = true;
        loop {
            let order = tokio::select! {
                Some(order) = orders.recv() => order,
                never = nodes.watch() => match never {},
            };
            match order {
                Order::Interrupt => nodes.stop().await,
                Order::Resume if is_running => (),
                Order::Resume => {
                    *nodes = self.start(logs);
                    nodes.until(self.until_ready()).await?;
                }
            }
            is_running = matches!(order, Order::Resume);
            let state = if is_running { "running" } else { "interrupted" };
            output::print_aside(format!(r#"{{"state":"{state}"}}"#)).await?;
        }
    }
}
