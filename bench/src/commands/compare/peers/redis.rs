//! Redis: one node, no quorum and no fence; the lock of its manual, a key with a time to live that only
//! its owner deletes. Sessions share connections by pipelining.

use std::collections::VecDeque;
use std::time::Instant;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::window::{Samples, Window, gather, in_batches};
use super::{PeerError, RENEW_EVERY, fresh_name, new_keys};
use crate::commands::load::Workload;
use crate::driver::Mix;
use crate::keys::NewKeys;
use crate::measure::Measured;
use crate::measure::cpu::Sampler;

/// Deletes the key if the caller's token is in it.
const RELEASE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";
/// The time to live of a lock, in milliseconds; nobody holds one for long.
const TTL_MS: &str = "30000";

/// Does the workload, of which Redis knows `cycle` only.
pub(crate) async fn run(
    workload: &Workload,
    endpoints: &[String],
    sampler: &Sampler,
) -> Result<Measured, PeerError> {
    if workload.mix != Mix::Cycle {
        return Err(PeerError::NoSuchWorkload("Redis"));
    }
    let name = fresh_name()?;
    let mut first = Pipe::open(endpoints[0].clone()).await?;
    command(&mut first.output, &["SCRIPT", "LOAD", RELEASE]);
    // A string is answered as its length and then itself.
    first.lines(1).await?;
    let script = first.lines(1).await?.remove(0);
    let pipes = in_batches((0..workload.connections).map(|_| Pipe::open(endpoints[0].clone()))).await?;
    let window = Window::of(workload);
    let mut tasks = JoinSet::new();
    for (n, pipe) in (0..).zip(pipes) {
        let members = (n..workload.sessions).step_by(workload.connections as usize);
        let members = members
            .map(|s| Ok(Member::new(&name, s, &script, new_keys(workload, &name)?)))
            .collect::<Result<_, PeerError>>()?;
        tasks.spawn(pipe.cycle(members, Samples::new(window.clone())));
    }
    gather(workload, window, tasks, sampler).await
}

/// A connection with a key, whose time to live is extended for ever.
pub(super) async fn idle(endpoint: String, key: &str, holds: &dyn Fn()) -> Result<(), PeerError> {
    let mut pipe = Pipe::open(endpoint).await?;
    pipe.ask(&["SET", key, "idle", "NX", "PX", TTL_MS], "+OK").await?;
    holds();
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        pipe.ask(&["PEXPIRE", key, TTL_MS], ":1").await?;
    }
}

/// One write.
pub(crate) async fn probe(endpoint: &str) -> Result<(), PeerError> {
    Pipe::open(endpoint.to_owned()).await?.ask(&["SET", "probe", ""], "+OK").await
}

/// Appends a command as the protocol wants it: an array of strings, each with its length.
fn command(output: &mut Vec<u8>, words: &[&str]) {
    output.extend(format!("*{}\r\n", words.len()).bytes());
    for word in words {
        output.extend(format!("${}\r\n{word}\r\n", word.len()).bytes());
    }
}

/// A session: its two commands, ready to send.
struct Member {
    acquire: Vec<u8>,
    release: Vec<u8>,
    keys: Option<NewKeys>,
    /// Where the key begins in each command.
    key_at: [usize; 2],
}

impl Member {
    fn new(name: &str, n: u32, script: &str, mut keys: Option<NewKeys>) -> Member {
        let key = keys.as_mut().map_or_else(|| format!("{name}:{n}"), |keys| keys.next().to_owned());
        let token = format!("token-{n}");
        let (mut acquire, mut release) = (Vec::new(), Vec::new());
        command(&mut acquire, &["SET", &key, &token, "NX", "PX", TTL_MS]);
        command(&mut release, &["EVALSHA", script, "1", &key, &token]);
        let key_at = [&acquire, &release]
            .map(|command| String::from_utf8_lossy(command).find(&key).expect("the command names the key"));
        Member { acquire, release, keys, key_at }
    }

    fn next_acquire(&mut self) -> &[u8] {
        if let Some(key) = self.keys.as_mut().map(NewKeys::next) {
            for (command, at) in [&mut self.acquire, &mut self.release].into_iter().zip(self.key_at) {
                command[at..at + key.len()].copy_from_slice(key.as_bytes());
            }
        }
        &self.acquire
    }
}

/// Which answer is awaited.
enum Awaited {
    Acquired(usize, Instant),
    Released(usize),
}

/// A connection. All answers to what is asked here are of one line.
struct Pipe {
    stream: TcpStream,
    output: Vec<u8>,
    input: Vec<u8>,
}

impl Pipe {
    async fn open(endpoint: String) -> Result<Pipe, PeerError> {
        let stream = TcpStream::connect(endpoint).await?;
        stream.set_nodelay(true)?;
        Ok(Pipe { stream, output: Vec::new(), input: Vec::new() })
    }

    /// One command, which must have this answer.
    async fn ask(&mut self, words: &[&str], expected: &str) -> Result<(), PeerError> {
        command(&mut self.output, words);
        let answer = self.lines(1).await?.remove(0);
        if answer == expected { Ok(()) } else { Err(PeerError::Answer(answer)) }
    }

    /// Sends what is to be sent, waits until a line has come, and takes all that have, up to `most`.
    async fn lines(&mut self, most: usize) -> Result<Vec<String>, PeerError> {
        self.flush().await?;
        let mut lines = Vec::new();
        loop {
            let mut taken = 0;
            while lines.len() < most
                && let Some(length) = self.input[taken..].windows(2).position(|w| w == b"\r\n")
            {
                let line = &self.input[taken..taken + length];
                lines.push(String::from_utf8_lossy(line).into_owned());
                taken += length + 2;
            }
            self.input.drain(..taken);
            if !lines.is_empty() {
                return Ok(lines);
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(PeerError::Answer("the server closed the connection".to_owned()));
            }
        }
    }

    async fn flush(&mut self) -> Result<(), PeerError> {
        self.stream.write_all(&self.output).await?;
        self.output.clear();
        Ok(())
    }

    async fn cycle(mut self, mut members: Vec<Member>, mut samples: Samples) -> Result<Samples, PeerError> {
        let (mut idle, mut awaited, mut due) = (Vec::from_iter(0..members.len()), VecDeque::new(), None);
        loop {
            while let Some(&n) = idle.last()
                && let Some(asked) = due.take().or_else(|| samples.try_next())
            {
                idle.pop();
                self.output.extend(members[n].next_acquire());
                awaited.push_back(Awaited::Acquired(n, asked));
            }
            // With nothing left to write, the wait for lines can be cancelled.
            self.flush().await?;
            let lines = tokio::select! {
                lines = self.lines(awaited.len()), if !awaited.is_empty() => lines?,
                Some(asked) = samples.next(), if !idle.is_empty() => {
                    due = Some(asked);
                    continue;
                }
                else => return Ok(samples),
            };
            for line in lines {
                match (awaited.pop_front(), line.as_str()) {
                    (Some(Awaited::Acquired(n, asked)), "+OK") => {
                        samples.record(asked);
                        self.output.extend(&members[n].release);
                        awaited.push_back(Awaited::Released(n));
                    }
                    (Some(Awaited::Released(n)), ":1") => idle.push(n),
                    (_, other) => return Err(PeerError::Answer(other.to_owned())),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_an_array_of_counted_strings() {
        let mut output = Vec::new();
        command(&mut output, &["SET", "key", ""]);
        assert_eq!(output, b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$0\r\n\r\n");
    }
}
