//! The TLS of one connection after its handshake, over a socket that does not block.
//!
//! A connection keeps only the start of a record that has not arrived whole, and what the socket did not take. Every
//! whole record is decrypted when it is received, so nothing readable waits here where epoll would not see it.

use std::fmt;
use std::io::{self, Read, Write};

use palisade_tls::Records;

use super::Channel;
use crate::sockets::conn::{Received, read_some, write_some};

/// The most plain bytes of one send.
const SEND_BYTES: usize = 256 << 10;

pub(crate) struct Session {
    pub(crate) records: Records,
    /// Records that the socket has not taken.
    unsent: Vec<u8>,
    /// What the handshake has proved.
    pub(crate) channel: Channel,
}

impl Session {
    /// `unsent` is the end of the handshake, if the socket has not taken it.
    pub(super) fn new(records: Records, unsent: Vec<u8>, channel: Channel) -> Session {
        Session { records, unsent, channel }
    }

    /// Encrypted bytes that wait for the socket.
    pub(crate) fn unsent(&self) -> usize {
        self.unsent.len()
    }

    /// One receive into a buffer that is longer than any record, where it is decrypted.
    ///
    /// # Errors
    /// When the connection is over. An error of TLS is inside the one returned.
    pub(crate) fn receive(&mut self, socket: impl Read, buffer: &mut [u8]) -> io::Result<Received> {
        if self.records.is_over() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut full = false;
        let read = |room: &mut [u8]| read_some(socket, room).inspect(|len| full = *len == room.len());
        let bytes = self.records.receive(buffer, read)?;
        Ok(Received { bytes, full })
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
        flush(&mut socket, &mut self.unsent)?;
        let mut taken = 0;
        while taken < plain.len() && self.unsent.is_empty() {
            let part = &plain[taken..plain.len().min(taken + SEND_BYTES)];
            scratch.clear();
            self.records.seal(part, scratch).map_err(io::Error::other)?;
            let sent = write_some(&mut socket, scratch)?;
            self.unsent.extend_from_slice(&scratch[sent..]);
            taken += part.len();
        }
        Ok(taken)
    }

    /// Appends what is unsent and the records of these bytes, for the caller to send. Returns how many it has taken.
    ///
    /// # Errors
    /// When the connection is over.
    pub(crate) fn hand_out(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> io::Result<usize> {
        flush(&mut *wire, &mut self.unsent)?;
        self.records.seal(plain, wire).map(|()| plain.len()).map_err(io::Error::other)
    }

    /// These records, the last that were handed out, have not reached the socket after all.
    pub(crate) fn put_back(&mut self, records: &[u8]) {
        self.unsent.splice(..0, records.iter().copied());
    }

    /// Sends close_notify, or the alert of a failure, if the socket takes it at once.
    pub(crate) fn close(&mut self, socket: impl Write) -> io::Result<()> {
        self.records.close(&mut self.unsent);
        flush(socket, &mut self.unsent)
    }
}

/// Sends what the socket did not take before, and gives back the memory of what it takes now.
pub(super) fn flush(socket: impl Write, unsent: &mut Vec<u8>) -> io::Result<()> {
    if !unsent.is_empty() {
        match write_some(socket, unsent)? {
            0 => {}
            sent => *unsent = unsent[sent..].to_vec(),
        }
    }
    Ok(())
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("channel", &self.channel).finish_non_exhaustive()
    }
}
