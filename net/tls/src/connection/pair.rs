//! Connections in memory: this crate's end against another of its kind, or against a buffered one of rustls.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::io::{Read, Write};
use std::sync::{Arc, LazyLock};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, Error, ServerConfig, ServerConnection};

use crate::issue::{Authority, Subject, Validity};
use crate::{
    AUTHORITIES_FILE, Authorities, CERTIFICATE_FILE, ClientCertificates, Files, Identity, KEY_FILE,
    Negotiation, Records, UNFINISHED_MAX, client_config, server_config,
};

static CREDENTIALS: LazyLock<(Authorities, Identity)> = LazyLock::new(|| {
    let (dir, validity) = (tempfile::tempdir().unwrap(), Validity::days(1));
    let authority = Authority::create(&dir.path().join("ca"), validity).unwrap();
    let (node, mut files) = (dir.path().join("node"), Files::default());
    authority.issue(&Subject::node(None, &["host"]).unwrap(), validity, &node).unwrap();
    let identity = files.identity(&node.join(CERTIFICATE_FILE), &node.join(KEY_FILE)).unwrap();
    (files.authorities(&node.join(AUTHORITIES_FILE)).unwrap(), identity)
});

pub(super) fn server() -> ServerConfig {
    server_config(&CREDENTIALS.1, ClientCertificates::Required(&CREDENTIALS.0))
}

pub(super) fn client() -> ClientConfig {
    client_config(&CREDENTIALS.0, Some(&CREDENTIALS.1))
}

fn host() -> ServerName<'static> {
    ServerName::try_from("host").unwrap()
}

pub(super) fn accepting() -> Negotiation {
    Negotiation::accept(Arc::new(server())).unwrap()
}

pub(super) fn dialling(config: ClientConfig) -> Negotiation {
    Negotiation::dial(Arc::new(config), host()).unwrap()
}

/// Makes the handshake of a client and a server, both of this crate.
pub(crate) fn shake(client: ClientConfig, server: ServerConfig) -> Result<(Records, Records), Error> {
    let (mut client, mut server) = (dialling(client), Negotiation::accept(Arc::new(server))?);
    let mut to_client = Vec::new();
    loop {
        let mut to_server = Vec::new();
        client.advance(&std::mem::take(&mut to_client), &mut to_server)?;
        if server.advance(&to_server, &mut to_client)? {
            return Ok((client.finish()?, server.finish()?));
        }
    }
}

/// What some bytes bring.
pub(super) fn open(records: &mut Records, wire: &[u8]) -> Result<Vec<u8>, Error> {
    let mut buffer = vec![0; UNFINISHED_MAX + wire.len()];
    let len = records.receive(&mut buffer, |mut room| room.write(wire));
    buffer.truncate(len.map_err(|error| error.downcast::<Error>().unwrap())?);
    Ok(buffer)
}

pub(super) fn sealed(records: &mut Records, plain: &[u8]) -> Vec<u8> {
    let mut wire = Vec::new();
    records.seal(plain, &mut wire).unwrap();
    wire
}

pub(super) fn farewell(records: &mut Records) -> Vec<u8> {
    let mut wire = Vec::new();
    records.close(&mut wire);
    wire
}

/// rustls' buffered connection.
pub(super) struct Reference(pub(super) Connection);

impl Reference {
    pub(super) fn client(config: ClientConfig) -> Reference {
        Reference::of(ClientConnection::new(Arc::new(config), host()).unwrap().into())
    }

    pub(super) fn server(config: ServerConfig) -> Reference {
        Reference::of(ServerConnection::new(Arc::new(config)).unwrap().into())
    }

    fn of(mut connection: Connection) -> Reference {
        connection.set_buffer_limit(None);
        Reference(connection)
    }

    /// Makes the handshake, whose bytes reach this crate's end in pieces of this size.
    pub(super) fn meet(&mut self, mut end: Negotiation, piece: usize) -> Records {
        let mut wire = Vec::new();
        end.advance(&[], &mut wire).unwrap();
        while end.state().is_handshaking() {
            self.open(&std::mem::take(&mut wire)).unwrap();
            for bytes in self.sealed(&[]).chunks(piece) {
                end.advance(bytes, &mut wire).unwrap();
            }
        }
        self.open(&wire).unwrap();
        end.finish().unwrap()
    }

    /// All that it has to send, with these bytes at the end.
    pub(super) fn sealed(&mut self, plain: &[u8]) -> Vec<u8> {
        self.0.writer().write_all(plain).unwrap();
        let mut wire = Vec::new();
        while self.0.wants_write() {
            self.0.write_tls(&mut wire).unwrap();
        }
        wire
    }

    pub(super) fn open(&mut self, mut wire: &[u8]) -> Result<Vec<u8>, Error> {
        let mut plain = Vec::new();
        while self.0.read_tls(&mut wire).unwrap() > 0 {
            let len = self.0.process_new_packets()?.plaintext_bytes_to_read();
            self.0.reader().take(len as u64).read_to_end(&mut plain).unwrap();
            if wire.is_empty() {
                break;
            }
        }
        Ok(plain)
    }

    pub(super) fn is_over(&mut self) -> bool {
        self.0.process_new_packets().unwrap().peer_has_closed()
    }
}
