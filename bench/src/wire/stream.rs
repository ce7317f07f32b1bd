//! A socket with or without TLS. Either way a read or a write is one system call, and records are decrypted in the
//! caller's buffer, which all connections share.
//!
//! With TLS, a call that has made only partial progress returns `Interrupted`. A write must then be repeated with the
//! same bytes at its beginning.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

use palisade_tls::{Negotiation, Records, server_name};

use crate::tls;

/// The least room that a read needs: more than the longest record.
pub(crate) const RECORD_ROOM: usize = 32 * 1024;

/// A connection of the generator.
pub(crate) struct Stream {
    pub(super) socket: TcpStream,
    records: Option<Records>,
    /// Records that the socket has not taken.
    unsent: Vec<u8>,
    /// How many of the caller's bytes are in `unsent`.
    sealed: usize,
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream { socket, records: None, unsent: Vec::new(), sealed: 0 }
    }
}

impl Stream {
    /// Makes the handshake on a blocking socket, if the run uses TLS. This side must be the first to write.
    pub(crate) fn open(mut socket: TcpStream, address: &str) -> io::Result<Stream> {
        let Some(config) = tls::current().and_then(|settings| settings.config.clone()) else {
            if tls::token().is_some() && !socket.peer_addr()?.ip().to_canonical().is_loopback() {
                return Err(io::Error::other("a token is sent only over TLS\nhint: add --authorities FILE"));
            }
            return Ok(socket.into());
        };
        socket.set_nodelay(true)?;
        let name = server_name(address).ok_or(ErrorKind::InvalidInput)?;
        let mut negotiation = Negotiation::dial(config, name).map_err(io::Error::other)?;
        let (mut buffer, mut arrived, mut unsent) = ([0; RECORD_ROOM], 0, Vec::new());
        while !negotiation.advance(&buffer[..arrived], &mut unsent).map_err(io::Error::other)? {
            socket.write_all(&std::mem::take(&mut unsent))?;
            arrived = match socket.read(&mut buffer) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == ErrorKind::Interrupted => 0,
                result => result?,
            };
        }
        // The end of the handshake leaves with the first write.
        Ok(Stream { records: Some(negotiation.finish().map_err(io::Error::other)?), unsent, ..socket.into() })
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(records) = &mut self.records else { return self.socket.read(buffer) };
        if records.is_over() {
            return Ok(0);
        }
        let mut has_ended = false;
        match records.receive(buffer, |room| self.socket.read(room).inspect(|len| has_ended = *len == 0))? {
            0 if !has_ended => Err(ErrorKind::Interrupted.into()),
            len => Ok(len),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(records) = &mut self.records else { return self.socket.write(bytes) };
        if self.sealed == 0 {
            records.seal(bytes, &mut self.unsent).map_err(io::Error::other)?;
            self.sealed = bytes.len();
        }
        let written = self.socket.write(&self.unsent)?;
        // Memory that is given back serves the next connection while it is in the caches.
        self.unsent = self.unsent[written..].to_vec();
        if self.unsent.is_empty() {
            Ok(std::mem::take(&mut self.sealed))
        } else {
            Err(ErrorKind::Interrupted.into())
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
