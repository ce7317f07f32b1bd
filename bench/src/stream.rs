//! A socket with or without TLS. Either way a read or a write is one system call, and records are decrypted in the
//! caller's buffer, which all connections share.
//!
//! With TLS, a call that has made only partial progress returns `Interrupted`. A write must then be repeated with the
//! same bytes at its beginning.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

use palisade_tls::rustls::client::UnbufferedClientConnection;
use palisade_tls::rustls::unbuffered::ConnectionState;
use palisade_tls::server_name;

use crate::tls;

/// The least room that a read needs: more than the longest record.
pub(crate) const RECORD_ROOM: usize = 32 * 1024;

/// A connection of the generator.
pub(crate) struct Stream {
    pub(crate) socket: TcpStream,
    tunnel: Option<Box<Tunnel>>,
}

struct Tunnel {
    connection: UnbufferedClientConnection,
    /// The beginning of a record.
    partial: Vec<u8>,
    decrypted: Vec<u8>,
    outgoing: Vec<u8>,
    /// How many of the caller's bytes are in `outgoing`.
    sealed: usize,
    is_closed: bool,
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream { socket, tunnel: None }
    }
}

impl Stream {
    /// Makes the handshake on a blocking socket, if the run uses TLS.
    pub(crate) fn open(mut socket: TcpStream, address: &str) -> io::Result<Stream> {
        let Some(settings) = tls::current() else { return Ok(socket.into()) };
        socket.set_nodelay(true)?;
        let name = server_name(address).ok_or(ErrorKind::InvalidInput)?;
        let connection =
            UnbufferedClientConnection::new(settings.config.clone(), name).map_err(io::Error::other)?;
        let [partial, decrypted, outgoing] = Default::default();
        let mut tunnel =
            Box::new(Tunnel { connection, partial, decrypted, outgoing, sealed: 0, is_closed: false });
        tunnel.process(&mut [], &[])?;
        while tunnel.connection.is_handshaking() {
            socket.write_all(&std::mem::take(&mut tunnel.outgoing))?;
            match tunnel.read(&mut socket, &mut [0; RECORD_ROOM]) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
                Ok(_) => return Err(ErrorKind::UnexpectedEof.into()),
            }
        }
        // The end of the handshake leaves with the first write.
        Ok(Stream { socket, tunnel: Some(tunnel) })
    }
}

impl Tunnel {
    /// Decrypts the whole records among `arrived`, and encrypts `plain`. Returns how many bytes it has used up.
    fn process(&mut self, arrived: &mut [u8], plain: &[u8]) -> io::Result<usize> {
        let mut used = 0;
        loop {
            let status = self.connection.process_tls_records(&mut arrived[used..]);
            used += status.discard;
            match status.state.map_err(io::Error::other)? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record().transpose().map_err(io::Error::other)? {
                        used += record.discard;
                        self.decrypted.extend_from_slice(record.payload);
                    }
                }
                ConnectionState::EncodeTlsData(mut data) => {
                    let mut record = vec![0; RECORD_ROOM];
                    let length = data.encode(&mut record).map_err(io::Error::other)?;
                    self.outgoing.extend_from_slice(&record[..length]);
                }
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::WriteTraffic(mut traffic) if !plain.is_empty() => {
                    let at = self.outgoing.len();
                    // Each record of 16 KiB adds 22 bytes, and a key update may come first.
                    self.outgoing.resize(at + plain.len() + plain.len() / 512 + 96, 0);
                    let length =
                        traffic.encrypt(plain, &mut self.outgoing[at..]).map_err(io::Error::other)?;
                    self.outgoing.truncate(at + length);
                    self.sealed = plain.len();
                    return Ok(used);
                }
                ConnectionState::WriteTraffic(_) | ConnectionState::BlockedHandshake => return Ok(used),
                _ => {
                    self.is_closed = true;
                    return Ok(used);
                }
            }
        }
    }

    fn read(&mut self, socket: &mut TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
        let before = self.partial.len();
        buffer[..before].copy_from_slice(&self.partial);
        let end = before + if self.is_closed { 0 } else { socket.read(&mut buffer[before..])? };
        if end == before {
            return Ok(0);
        }
        self.decrypted.clear();
        let used = self.process(&mut buffer[..end], &[])?;
        buffer[used..end].clone_into(&mut self.partial);
        let length = self.decrypted.len();
        buffer[..length].copy_from_slice(&self.decrypted);
        if length == 0 { Err(ErrorKind::Interrupted.into()) } else { Ok(length) }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.tunnel {
            Some(tunnel) => tunnel.read(&mut self.socket, buffer),
            None => self.socket.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tunnel) = &mut self.tunnel else { return self.socket.write(bytes) };
        if tunnel.sealed == 0 {
            tunnel.process(&mut [], bytes)?;
        }
        let written = self.socket.write(&tunnel.outgoing)?;
        tunnel.outgoing.drain(..written);
        if tunnel.outgoing.is_empty() {
            Ok(std::mem::take(&mut tunnel.sealed))
        } else {
            Err(ErrorKind::Interrupted.into())
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
