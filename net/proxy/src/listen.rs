//! Listening sockets.

use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use socket2::{Domain, SockAddr, SockRef, Socket, Type};
use tokio::net::{TcpListener, UnixListener};

use crate::config::Address;
use crate::link::{Peer, Stream};

/// The kernel lowers it to `net.core.somaxconn`. When another proxy dies, all its callers come at once.
const BACKLOG: i32 = 65_535;
/// How long a peer may leave data unacknowledged. It ends the watches of a host that has vanished.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(30);

/// A socket that listens, and belongs to no runtime yet.
pub(crate) struct Bound {
    socket: Socket,
    /// With the port that was chosen for 0.
    pub(crate) address: Address,
    file: Option<SocketFile>,
}

impl Bound {
    pub(crate) fn to(address: &Address, mode: u32) -> io::Result<Bound> {
        let bound = match address {
            Address::Tcp(address) => Bound::tcp(*address)?,
            Address::Unix(path) => Bound::unix(path, mode)?,
        };
        bound.socket.set_nonblocking(true)?;
        bound.socket.listen(BACKLOG)?;
        Ok(bound)
    }

    fn tcp(address: SocketAddr) -> io::Result<Bound> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        let address = Address::Tcp(socket.local_addr()?.as_socket().unwrap_or(address));
        Ok(Bound { socket, address, file: None })
    }

    fn unix(path: &Path, mode: u32) -> io::Result<Bound> {
        let name = SockAddr::unix(path)?;
        remove_stale(path, &name)?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&name)?;
        let file = SocketFile { path: path.to_owned(), inode: fs::symlink_metadata(path)?.ino() };
        // Nobody can connect before it listens.
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
        Ok(Bound { socket, address: Address::Unix(path.to_owned()), file: Some(file) })
    }

    /// Hands it to the runtime of the calling task.
    pub(crate) fn start(self) -> io::Result<Listener> {
        Ok(match self.file {
            None => Listener::Tcp(TcpListener::from_std(self.socket.into())?),
            Some(file) => Listener::Unix { socket: UnixListener::from_std(self.socket.into())?, _file: file },
        })
    }
}

/// Removes the socket that a killed process has left behind, and nothing else.
fn remove_stale(path: &Path, name: &SockAddr) -> io::Result<()> {
    let Ok(there) = fs::symlink_metadata(path) else { return Ok(()) };
    if !there.file_type().is_socket() {
        return Err(io::Error::other(
            "something that is no socket has this name: remove it, or choose another",
        ));
    }
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    probe.set_nonblocking(true)?;
    match probe.connect(name) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Err(io::Error::other("another process listens there")),
    }
}

/// Removes the file when it is dropped, unless a successor has replaced it.
pub(crate) struct SocketFile {
    path: PathBuf,
    inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|there| there.ino() == self.inode) {
            // The next start replaces a file that stays.
            let _ = fs::remove_file(&self.path);
        }
    }
}

pub(crate) enum Listener {
    Tcp(TcpListener),
    // The file goes first: while the socket listens, no successor takes its name.
    Unix { _file: SocketFile, socket: UnixListener },
}

impl Listener {
    pub(crate) async fn accept(&self) -> io::Result<(Stream, Peer)> {
        match self {
            Listener::Tcp(socket) => {
                let (stream, from) = socket.accept().await?;
                // Without these all works, only later.
                let _ = stream.set_nodelay(true);
                let _ = SockRef::from(&stream).set_tcp_user_timeout(Some(ACKNOWLEDGED_WITHIN));
                Ok((Stream::Tcp(stream), Peer::Host(from.ip().to_canonical())))
            }
            Listener::Unix { socket, .. } => {
                let (stream, _) = socket.accept().await?;
                let user = stream.peer_cred()?.uid();
                Ok((Stream::Unix(stream), Peer::User(user)))
            }
        }
    }
}
