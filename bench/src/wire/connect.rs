//! How a connection begins, and where the leader is.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use palisade_wire::{ClientHello, Frames, Kind, ServerHello, VERSION_MAX, VERSION_MIN};

use super::stream::{RECORD_ROOM, Stream};
use super::{Part, Poller};
use crate::clock::Clock;
use crate::cluster::delay::direct;
use crate::error::{BenchError, Result};
use crate::process::poll;

/// How long a node may take to accept and greet: one that does not may be stopped or half dead.
const HELLO_TIME: Duration = Duration::from_secs(1);
/// How long the leader is looked for at the start of a run.
pub(crate) const FIND_TIME: Duration = Duration::from_secs(10);
/// Between two rounds of asking everybody.
const RETRY: Duration = Duration::from_millis(50);

#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) address: String,
    /// The addresses of all nodes.
    pub(crate) members: Vec<String>,
    /// What it leads.
    pub(crate) part: Part,
}

impl Leader {
    /// Whoever expects one shard would measure a part of several, and not know it.
    pub(crate) fn must_lead(&self, part: Part) -> Result<()> {
        let Part { shard, shards } = self.part;
        (self.part == part).then_some(()).ok_or_else(|| {
            BenchError::Usage(format!(
                "{} is shard {shard} of {shards}: only `load` measures a running cluster of several shards, at its nodes' \
                 first ports. Name a cluster of one shard",
                self.address
            ))
        })
    }
}

pub(crate) fn dial(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let target = address.to_socket_addrs()?.next().ok_or(ErrorKind::AddrNotAvailable)?;
    TcpStream::connect_timeout(&target, timeout)
}

/// Adds a connection to a node, and returns its hello.
pub(crate) fn add(poller: &mut Poller, address: &str) -> Result<ServerHello> {
    let (stream, hello, rest) = greet(address)?;
    poller.add(stream, rest)?;
    Ok(hello)
}

/// Connects and exchanges hellos; also returns what came behind the server's.
fn greet(address: &str) -> Result<(Stream, ServerHello, Vec<u8>)> {
    let fail = |e: io::Error| BenchError::io(address, e);
    let socket = dial(address, HELLO_TIME).map_err(fail)?;
    socket.set_read_timeout(Some(HELLO_TIME)).map_err(fail)?;
    let mut stream = Stream::open(socket, address).map_err(fail)?;
    let hello = ClientHello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        cluster: None,
        credentials: Vec::new(),
    };
    let mut bytes = Vec::new();
    hello.encode(&mut bytes);
    stream.write_all(&bytes).map_err(fail)?;
    let (mut input, mut chunk) = (Vec::new(), [0; RECORD_ROOM]);
    loop {
        match stream.read(&mut chunk) {
            Ok(0) => return Err(fail(ErrorKind::UnexpectedEof.into())),
            Ok(length) => input.extend_from_slice(&chunk[..length]),
            // A read with a time limit says so after this process was stopped and continued.
            Err(e) if e.kind() == ErrorKind::Interrupted => continue,
            Err(e) => return Err(fail(e)),
        }
        let mut frames = Frames::new(&input);
        let Some(frame) = frames.next_frame()? else { continue };
        if frame.kind != Kind::ServerHello {
            return Err(BenchError::Protocol(format!("{:?} instead of a hello", frame.kind)));
        }
        return Ok((stream, ServerHello::decode(&frame)?, input[frames.consumed()..].to_vec()));
    }
}

/// The leader that the first of these nodes names that knows one.
pub(crate) fn find_leader(endpoints: &[String]) -> Option<Leader> {
    endpoints.iter().find_map(|endpoint| {
        let (_, hello, _) = greet(endpoint).ok()?;
        let leader = hello.members.iter().find(|member| Some(member.node) == hello.leader)?;
        let members = hello.members.iter().map(|member| direct(&member.address)).collect();
        Some(Leader {
            address: direct(&leader.address),
            members,
            part: Part { shard: hello.shard, shards: hello.shards },
        })
    })
}

/// The same, once one of them knows one.
pub(crate) fn await_leader(endpoints: &[String]) -> Result<Leader> {
    poll(FIND_TIME, RETRY, || find_leader(endpoints)).ok_or_else(|| BenchError::NoLeader(endpoints.to_vec()))
}

/// Makes so many connections to the leader of a shard, and looks for it until the time is up.
pub(crate) fn to_leader(
    endpoints: &[String],
    part: Part,
    connections: u32,
    clock: Clock,
    timeout: Duration,
) -> Result<(Poller, Leader)> {
    let attempt = || {
        let leader = find_leader(endpoints).ok_or_else(|| BenchError::NoLeader(endpoints.to_vec()))?;
        leader.must_lead(part)?;
        let mut poller = Poller::new(clock)?;
        for _ in 0..connections {
            let hello = add(&mut poller, &leader.address)?;
            if hello.leader != Some(hello.node) {
                return Err(BenchError::NoLeader(vec![leader.address]));
            }
        }
        Ok((poller, leader))
    };
    let deadline = Instant::now() + timeout;
    loop {
        match attempt() {
            Err(error) if !matches!(error, BenchError::Usage(_)) && Instant::now() < deadline => {
                thread::sleep(RETRY)
            }
            result => return result,
        }
    }
}
