//! The TLS of one connection, over a socket that does not block.
//!
//! Records pass through a scratch buffer of the caller's thread. A connection keeps only the start of a record that
//! has not arrived whole, and what the socket did not take. Every whole record is decrypted when it is received, so
//! nothing readable waits here where epoll would not see it.

use std::fmt;
use std::io::{self, Read, Write};

use palisade_tls::rustls::client::UnbufferedClientConnection;
use palisade_tls::rustls::server::UnbufferedServerConnection;
use palisade_tls::rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use palisade_tls::rustls::{CommonState, Error};

use super::Channel;
use crate::server::conn::{Received, read_some, write_some};

/// The most plain bytes of one send.
const SEND_BYTES: usize = 256 << 10;
/// Room for their records' headers and tags, and for a key update.
const OVERHEAD_BYTES: usize = 1 << 10;
/// The most bytes of an unfinished record or handshake message. rustls takes messages of up to 64 KiB.
pub(super) const UNFINISHED_MAX: usize = 96 << 10;

/// Which end of the connection this is.
pub(super) enum End {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// See the module.
pub(crate) struct Session {
    end: End,
    /// What the handshake has proved.
    pub(crate) channel: Channel,
    unfinished: Vec<u8>,
    /// Records that the socket has not taken.
    unsent: Vec<u8>,
    /// The other side has sent close_notify.
    is_over: bool,
    has_failed: bool,
}

/// What to do once rustls has worked through its input.
#[derive(Clone, Copy)]
enum Task<'a> {
    Decrypt,
    Encrypt(&'a [u8]),
    Close,
}

/// The outcome of one call of rustls. The numbers are bytes of output.
enum Step {
    Again(usize),
    Closed,
    Done(usize),
}

impl Session {
    /// A session of which these bytes have been received already.
    pub(super) fn new(end: End, first: Vec<u8>) -> Session {
        Session {
            end,
            channel: Channel::Tls(None),
            unfinished: first,
            unsent: Vec::new(),
            is_over: false,
            has_failed: false,
        }
    }

    pub(super) fn state(&self) -> &CommonState {
        match &self.end {
            End::Server(end) => end,
            End::Client(end) => end,
        }
    }

    /// Encrypted bytes that wait for the socket.
    pub(crate) fn unsent(&self) -> usize {
        self.unsent.len()
    }

    /// Whether the other side has said that it sends no more.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    /// One receive, decrypted into `plain`, which must be longer than [`UNFINISHED_MAX`].
    ///
    /// # Errors
    /// When the connection is over. An error of TLS is inside the one returned.
    pub(crate) fn receive(
        &mut self,
        socket: impl Read,
        plain: &mut [u8],
        scratch: &mut Vec<u8>,
    ) -> io::Result<Received> {
        let held = self.unfinished.len();
        if self.is_over {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if held > UNFINISHED_MAX {
            return Err(io::Error::other(Error::PeerSentOversizedRecord));
        }
        // Records are longer than their contents, so all that is received fits.
        let records = room(scratch, plain.len());
        let len = held + read_some(socket, &mut records[held..])?;
        records[..held].copy_from_slice(&self.unfinished);
        let (used, bytes) = self.run(&mut records[..len], Task::Decrypt, plain)?;
        self.unfinished = records[used..len].to_vec();
        Ok(Received { bytes, full: len == plain.len() })
    }

    /// Sends until the socket is full, and returns how many of the bytes it has taken. That is one call of the system
    /// unless they are very many, or the socket was full before.
    ///
    /// # Errors
    /// When the connection is over.
    pub(crate) fn send(
        &mut self,
        mut socket: impl Write,
        plain: &[u8],
        scratch: &mut Vec<u8>,
    ) -> io::Result<usize> {
        self.flush(&mut socket)?;
        let mut taken = 0;
        while taken < plain.len() && self.unsent.is_empty() {
            let part = &plain[taken..plain.len().min(taken + SEND_BYTES)];
            self.emit(&mut socket, Task::Encrypt(part), room(scratch, part.len() + OVERHEAD_BYTES))?;
            taken += part.len();
        }
        Ok(taken)
    }

    /// These records, the last that were handed out, have not reached the socket after all.
    pub(crate) fn put_back(&mut self, records: &[u8]) {
        self.unsent.splice(..0, records.iter().copied());
    }

    /// Sends what the socket did not take before.
    pub(super) fn flush(&mut self, socket: impl Write) -> io::Result<()> {
        if !self.unsent.is_empty() {
            match write_some(socket, &self.unsent)? {
                0 => {}
                sent => self.unsent = self.unsent.split_off(sent),
            }
        }
        Ok(())
    }

    /// Sends close_notify, or the alert of a failure, if the socket takes it at once.
    pub(crate) fn close(&mut self, mut socket: impl Write) -> io::Result<()> {
        self.flush(&mut socket)?;
        if self.has_failed { Ok(()) } else { self.emit(socket, Task::Close, &mut [0; OVERHEAD_BYTES]) }
    }

    fn emit(&mut self, socket: impl Write, task: Task<'_>, records: &mut [u8]) -> io::Result<()> {
        // rustls remembers places in the unfinished input, and wants to see it in every call.
        let mut unfinished = std::mem::take(&mut self.unfinished);
        let (used, len) = self.run(&mut unfinished, task, records)?;
        unfinished.drain(..used);
        self.unfinished = unfinished;
        let sent = if self.unsent.is_empty() { write_some(socket, &records[..len])? } else { 0 };
        self.unsent.extend_from_slice(&records[sent..len]);
        Ok(())
    }

    /// Returns the bytes of input used and of output made.
    fn run(&mut self, input: &mut [u8], task: Task<'_>, output: &mut [u8]) -> io::Result<(usize, usize)> {
        let (mut used, mut made) = (0, 0);
        loop {
            match self.step(&mut input[used..], &mut used, task, &mut output[made..]) {
                Ok(Step::Again(bytes)) => made += bytes,
                Ok(Step::Closed) => self.is_over = true,
                Ok(Step::Done(bytes)) => return Ok((used, made + bytes)),
                Err(error) => {
                    self.has_failed = true;
                    // rustls hands out its alert before it looks at any input.
                    while self.state().wants_write()
                        && self.step(&mut [], &mut 0, Task::Decrypt, output).is_ok()
                    {}
                    return Err(error);
                }
            }
        }
    }

    fn step(
        &mut self,
        input: &mut [u8],
        used: &mut usize,
        task: Task<'_>,
        output: &mut [u8],
    ) -> io::Result<Step> {
        match &mut self.end {
            End::Server(end) => act(end.process_tls_records(input), used, task, output, &mut self.unsent),
            End::Client(end) => act(end.process_tls_records(input), used, task, output, &mut self.unsent),
        }
    }
}

fn act<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    used: &mut usize,
    task: Task<'_>,
    output: &mut [u8],
    unsent: &mut Vec<u8>,
) -> io::Result<Step> {
    *used += status.discard;
    Ok(match (status.state.map_err(io::Error::other)?, task) {
        (ConnectionState::ReadTraffic(mut traffic), Task::Decrypt) => {
            let mut made = 0;
            while let Some(record) = traffic.next_record() {
                let record = record.map_err(io::Error::other)?;
                (&mut output[made..]).write_all(record.payload)?;
                made += record.payload.len();
                *used += record.discard;
            }
            Step::Again(made)
        }
        (ConnectionState::EncodeTlsData(mut message), _) => {
            if let Err(EncodeError::InsufficientSize(size)) = message.encode(&mut []) {
                let at = unsent.len();
                unsent.resize(at + size.required_size, 0);
                message.encode(&mut unsent[at..]).map_err(io::Error::other)?;
            }
            Step::Again(0)
        }
        (ConnectionState::TransmitTlsData(messages), _) => {
            messages.done();
            Step::Again(0)
        }
        (ConnectionState::PeerClosed, _) => Step::Closed,
        (ConnectionState::WriteTraffic(mut traffic), Task::Encrypt(plain)) => {
            Step::Done(traffic.encrypt(plain, output).map_err(io::Error::other)?)
        }
        (ConnectionState::WriteTraffic(mut traffic), Task::Close) => {
            Step::Done(traffic.queue_close_notify(output).map_err(io::Error::other)?)
        }
        (ConnectionState::WriteTraffic(_) | ConnectionState::BlockedHandshake, Task::Decrypt) => {
            Step::Done(0)
        }
        (state, _) => return Err(io::Error::other(format!("TLS is in the state {state:?}"))),
    })
}

fn room(scratch: &mut Vec<u8>, len: usize) -> &mut [u8] {
    if scratch.len() < len {
        scratch.resize(len, 0);
    }
    &mut scratch[..len]
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("channel", &self.channel).finish_non_exhaustive()
    }
}
