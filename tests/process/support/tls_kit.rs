//! Nodes with certificates, and a client that speaks to them in bytes.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use palisade_tls::issue::{Authority, Subject, Validity};
use palisade_tls::rustls::{ClientConfig, ClientConnection, StreamOwned};
use palisade_tls::{Files, client_config, server_name};
use palisade_types::{NodeId, RequestId};
use palisade_wire::{ClientHello, Frame, Frames, Kind, Request, VERSION};
use socket2::{Domain, Socket, Type};

use crate::support::{Cluster, PATIENCE, until};

/// The files that [`certify`] writes.
pub(crate) const FILES: &str =
    "tls_certificate = \"tls/tls.crt\"\ntls_key = \"tls/tls.key\"\ntls_authorities = \"tls/ca.crt\"\n";

pub(crate) fn authority(cluster: &Cluster, name: &str) -> Authority {
    Authority::create(&cluster.path(name), Validity::days(365)).expect("an authority")
}

/// Gives a node its certificate, and returns the serial number.
pub(crate) fn certify(cluster: &Cluster, authority: &Authority, node: u16, days: u32) -> String {
    let subject = Subject::node(Some(NodeId(node.into())), &["127.0.0.1"]).expect("a host");
    let made = authority.issue(&subject, Validity::days(days), &cluster.node_dir(node).join("tls"));
    made.expect("a certificate").serial().to_owned()
}

/// Makes a client's credentials in the cluster's path of that name.
pub(crate) fn certify_client(
    cluster: &Cluster,
    authority: &Authority,
    name: &str,
    seconds: i64,
) -> Arc<ClientConfig> {
    let subject = Subject::client(name).expect("a name");
    authority.issue(&subject, Validity::seconds(seconds), &cluster.path(name)).expect("a certificate");
    settings(&cluster.path(name))
}

/// Those of a directory, with its certificate if it has one.
pub(crate) fn settings(dir: &Path) -> Arc<ClientConfig> {
    let identity = Files::default().identity(&dir.join("tls.crt"), &dir.join("tls.key")).ok();
    let authorities = Files::default().authorities(&dir.join("ca.crt")).expect("authorities");
    Arc::new(client_config(&authorities, identity.as_ref()))
}

/// Makes a directory trust exactly these authorities.
pub(crate) fn trust(cluster: &Cluster, dir: &Path, authorities: &[&str]) {
    let read = |name: &&str| fs::read_to_string(cluster.path(name).join("ca.crt")).expect("an authority");
    fs::write(dir.join("ca.crt"), authorities.iter().map(read).collect::<String>()).expect("a bundle");
}

/// Sets a key of a node's configuration to a text.
pub(crate) fn configure(cluster: &Cluster, node: u16, key: &str, value: &str) {
    let file = cluster.node_dir(node).join("palisade.toml");
    let text = fs::read_to_string(&file).expect("a configuration");
    let others: Vec<&str> = text.lines().filter(|line| !line.starts_with(&format!("{key} ="))).collect();
    fs::write(file, format!("{key} = {value:?}\n{}", others.join("\n"))).expect("a configuration");
}

pub(crate) fn until_logged(cluster: &Cluster, node: u16, text: &str) {
    until(&format!("node {node} logs {text:?}"), || cluster.log_of(node).contains(text).then_some(()));
}

/// The answer of a node's administration port over TLS.
pub(crate) fn https(cluster: &Cluster, node: u16, config: &Arc<ClientConfig>, path: &str) -> String {
    let mut link = Link::open(&format!("127.0.0.1:{}", cluster.port(node) + 100), config);
    let mut answer = String::new();
    write!(link.tls, "GET {path} HTTP/1.0\r\n\r\n").expect("a request");
    link.tls.read_to_string(&mut answer).expect("an answer");
    answer
}

pub(crate) fn hello(token: &str, out: &mut Vec<u8>) {
    ClientHello { version_min: VERSION, version_max: VERSION, cluster: None, credentials: token.into() }
        .encode(out);
}

pub(crate) fn connect(address: &str) -> TcpStream {
    let socket = TcpStream::connect(address).expect("a connection");
    socket.set_read_timeout(Some(PATIENCE)).and(socket.set_nodelay(true)).expect("a socket");
    socket
}

/// A connection that is full after some 50 KB. Linux sizes the node's send buffer by the segments and the window, and
/// would give it 4 MB on loopback.
pub(crate) fn connect_narrow(address: &str) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_tcp_mss(536).and(socket.set_recv_buffer_size(4 << 10)).expect("a socket");
    socket.set_read_timeout(Some(PATIENCE)).and(socket.set_tcp_nodelay(true)).expect("a socket");
    socket.connect(&address.parse::<SocketAddr>().expect("an address").into()).expect("a connection");
    socket.into()
}

/// A connection that nothing renews or replaces.
pub(crate) struct Link {
    pub(crate) tls: StreamOwned<ClientConnection, TcpStream>,
}

impl Link {
    /// Connects, and sends nothing yet.
    pub(crate) fn open(address: &str, config: &Arc<ClientConfig>) -> Link {
        Link::over(connect(address), address, config)
    }

    pub(crate) fn over(socket: TcpStream, address: &str, config: &Arc<ClientConfig>) -> Link {
        let end = ClientConnection::new(Arc::clone(config), server_name(address).expect("a host"));
        Link { tls: StreamOwned::new(end.expect("settings"), socket) }
    }

    /// A client that is let in.
    pub(crate) fn client(address: &str, config: &Arc<ClientConfig>, token: &str) -> Link {
        Link::open(address, config).greeted(token)
    }

    pub(crate) fn greeted(mut self, token: &str) -> Link {
        self.queue(|out| hello(token, out));
        assert_eq!(self.kind(), Some(Kind::ServerHello));
        self
    }

    /// The frames leave before the next read, or with the handshake's last message.
    pub(crate) fn queue(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut out = Vec::new();
        encode(&mut out);
        self.tls.conn.set_buffer_limit(None);
        self.tls.conn.writer().write_all(&out).expect("room");
    }

    /// The bytes that would be sent next.
    pub(crate) fn records(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        while self.tls.conn.wants_write() {
            self.tls.conn.write_tls(&mut bytes).expect("memory");
        }
        bytes
    }

    pub(crate) fn kind(&mut self) -> Option<Kind> {
        frame(&mut self.tls, |frame| frame.kind).expect("a frame or close_notify")
    }

    pub(crate) fn is_served(&mut self) -> bool {
        self.queue(|out| Request::Status.encode(RequestId(1), out));
        self.kind() == Some(Kind::StatusIs)
    }
}

/// Reads the next frame that is no push. `None` at an orderly end.
pub(crate) fn frame<T>(from: &mut impl Read, look: impl FnOnce(&Frame<'_>) -> T) -> io::Result<Option<T>> {
    loop {
        let mut length = [0; 4];
        if from.read(&mut length[..1])? == 0 {
            return Ok(None);
        }
        from.read_exact(&mut length[1..])?;
        let mut bytes = length.to_vec();
        bytes.resize(u32::from_le_bytes(length) as usize, 0);
        from.read_exact(&mut bytes[4..])?;
        let frame = Frames::new(&bytes).next_frame().expect("a sound frame").expect("a whole frame");
        if !matches!(frame.kind, Kind::PushLeaderChanged | Kind::PushMembersChanged) {
            return Ok(Some(look(&frame)));
        }
    }
}
