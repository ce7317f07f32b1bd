//! How a connection begins, and where the leader is.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use palisade_tls::rustls;
use palisade_types::ClusterIdentity;
use palisade_wire::{
    ClientHello, Frames, HelloRefused, Kind, RefusedReason, ServerHello, VERSION_MAX, VERSION_MIN,
};

use super::stream::{RECORD_ROOM, Stream};
use super::{Part, Poller};
use crate::clock::Clock;
use crate::cluster::delay::direct;
use crate::error::{BenchError, Result};
use crate::{sys, tls};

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
    pub(crate) cluster: Option<ClusterIdentity>,
}

impl Leader {
    /// Whoever expects one shard would measure a part of several, and not know it.
    pub(crate) fn must_lead(&self, part: Part) -> Result<()> {
        let Part { shard, shards } = self.part;
        (self.part == part).then_some(()).ok_or_else(|| {
            BenchError::Usage(format!(
                "{} is shard {shard} of {shards}: only `load` and `sustain` measure a running cluster of several shards, at its nodes' \
                 first ports. Name a cluster of one shard",
                self.address
            ))
        })
    }
}

pub(crate) fn dial(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let attempts = address.to_socket_addrs()?.map(|target| TcpStream::connect_timeout(&target, timeout));
    first_success(attempts).map_err(|mut errors| errors.pop().unwrap_or(ErrorKind::AddrNotAvailable.into()))
}

/// Adds a connection to a node, and returns its hello.
pub(crate) fn add(poller: &mut Poller, address: &str) -> Result<ServerHello> {
    let (stream, hello, rest) = greet(address)?;
    poller.add(stream, rest)?;
    Ok(hello)
}

/// Connects and exchanges hellos; also returns what came behind the server's.
fn greet(address: &str) -> Result<(Stream, ServerHello, Vec<u8>)> {
    if sys::is_interrupted() {
        return Err(BenchError::Interrupted);
    }
    exchange_hellos(address).map_err(|error| match error {
        BenchError::Protocol(what) => BenchError::Protocol(format!("{address}: {what}")),
        BenchError::Io(_, e) if e.get_ref().is_some_and(|cause| cause.is::<rustls::Error>()) => {
            BenchError::Unable(format!("{address}: {e}"))
        }
        other => other,
    })
}

fn exchange_hellos(address: &str) -> Result<(Stream, ServerHello, Vec<u8>)> {
    let fail = |e: io::Error| BenchError::io(address, e);
    let socket = dial(address, HELLO_TIME).map_err(fail)?;
    socket.set_read_timeout(Some(HELLO_TIME)).map_err(fail)?;
    let mut stream = Stream::open(socket, address).map_err(fail)?;
    let hello = ClientHello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        cluster: None,
        credentials: tls::token().unwrap_or_default().into_bytes(),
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
        if frame.kind == Kind::HelloRefused {
            let HelloRefused { reason, text } = HelloRefused::decode(&frame)?.with_upgrade_step();
            return Err(match reason {
                RefusedReason::Credentials | RefusedReason::NeedsTls => {
                    BenchError::Unable(format!("{address}: {text}"))
                }
                _ => fail(io::Error::other(text)),
            });
        }
        if frame.kind != Kind::ServerHello {
            return Err(BenchError::Protocol(format!("{:?} instead of a hello", frame.kind)));
        }
        return Ok((stream, ServerHello::decode(&frame)?, input[frames.consumed()..].to_vec()));
    }
}

/// The leader that the first of these nodes names that knows one.
pub(crate) fn find_leader(endpoints: &[String]) -> Option<Leader> {
    ask_for_leader(endpoints).ok()
}

/// The same, or else the error of the node with which the exchange got furthest.
fn ask_for_leader(endpoints: &[String]) -> Result<Leader> {
    let unknown = || BenchError::NoLeader(endpoints.to_vec());
    let ask = |endpoint: &String| {
        let (_, hello, _) = greet(endpoint)?;
        let leader =
            hello.members.iter().find(|member| Some(member.node) == hello.leader).ok_or_else(unknown)?;
        Ok(Leader {
            address: direct(&leader.address),
            members: hello.members.iter().map(|member| direct(&member.address)).collect(),
            part: Part { shard: hello.shard, shards: hello.shards },
            cluster: hello.identity,
        })
    };
    let progress =
        |e: &BenchError| (matches!(e, BenchError::NoLeader(_)), matches!(e, BenchError::Unable(_)));
    first_success(endpoints.iter().map(ask))
        .map_err(|errors| errors.into_iter().max_by_key(progress).unwrap_or_else(unknown))
}

/// Stops at the first attempt that succeeds. Otherwise returns all errors.
fn first_success<T, E>(attempts: impl Iterator<Item = Result<T, E>>) -> Result<T, Vec<E>> {
    let mut errors = Vec::new();
    for attempt in attempts {
        match attempt {
            Ok(found) => return Ok(found),
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}

/// The same, once one of them knows one.
pub(crate) fn await_leader(endpoints: &[String]) -> Result<Leader> {
    retry(FIND_TIME, || ask_for_leader(endpoints))
}

/// Makes so many connections to the leader of a shard, and looks for it until the time is up.
pub(crate) fn to_leader(
    endpoints: &[String],
    part: Part,
    connections: u32,
    clock: Clock,
    timeout: Duration,
) -> Result<(Poller, Leader)> {
    retry(timeout, || {
        let leader = ask_for_leader(endpoints)?;
        leader.must_lead(part)?;
        let mut poller = Poller::new(clock)?;
        for _ in 0..connections {
            let hello = add(&mut poller, &leader.address)?;
            if hello.leader != Some(hello.node) {
                return Err(BenchError::NoLeader(vec![leader.address]));
            }
        }
        Ok((poller, leader))
    })
}

fn retry<T>(timeout: Duration, attempt: impl Fn() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        match attempt() {
            Err(error)
                if !matches!(
                    error,
                    BenchError::Usage(_) | BenchError::Unable(_) | BenchError::Interrupted
                ) && Instant::now() < deadline =>
            {
                thread::sleep(RETRY)
            }
            result => return result,
        }
    }
}
