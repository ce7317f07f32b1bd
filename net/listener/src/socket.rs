//! Listening sockets.

use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fs, io};

use palisade_types::Explain;
use socket2::{Domain, SockAddr, SockRef, Socket, Type};
use tokio::net::{TcpListener, UnixListener};

use crate::address::Address;
use crate::link::{Link, Peer, Stream};
use crate::loan::recall;

/// The kernel lowers it to `net.core.somaxconn`. When another proxy dies, all its callers come at once.
const BACKLOG: i32 = 65_535;

/// A socket that listens, and belongs to no runtime yet.
pub struct Bound {
    socket: Socket,
    /// With the port that was chosen for 0.
    pub address: Address,
    file: Option<SocketFile>,
}

impl Bound {
    /// `mode` is the permissions of a Unix socket.
    ///
    /// # Errors
    /// When the address cannot be had.
    pub fn to(address: &Address, mode: u32) -> io::Result<Bound> {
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
        match socket.bind(&address.into()) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && recall(address) => {
                socket.bind(&address.into())?
            }
            bound => bound?,
        }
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
    ///
    /// # Errors
    /// When the runtime does not take it.
    pub fn start(self) -> io::Result<Listener> {
        Ok(Listener(match self.file {
            None => Kind::Tcp(TcpListener::from_std(self.socket.into())?),
            Some(file) => Kind::Unix { socket: UnixListener::from_std(self.socket.into())?, _file: file },
        }))
    }
}

/// Removes the socket that a killed process has left behind, and nothing else.
fn remove_stale(path: &Path, name: &SockAddr) -> io::Result<()> {
    let Ok(there) = fs::symlink_metadata(path) else { return Ok(()) };
    if !there.file_type().is_socket() {
        return Err(io::Error::other(
            "the path exists and is not a socket".hint("remove the file, or choose another path"),
        ));
    }
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    probe.set_nonblocking(true)?;
    match probe.connect(name) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Err(io::Error::other(
            "another process is listening on this socket".hint("stop that process, or choose another path"),
        )),
    }
}

/// Removes the file when it is dropped, unless a successor has replaced it.
struct SocketFile {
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

/// A socket that listens on a runtime.
pub struct Listener(Kind);

enum Kind {
    Tcp(TcpListener),
    // The file goes first: while the socket listens, no successor takes its name.
    Unix { _file: SocketFile, socket: UnixListener },
}

impl From<TcpListener> for Listener {
    fn from(socket: TcpListener) -> Listener {
        Listener(Kind::Tcp(socket))
    }
}

impl Listener {
    /// The peer may leave data unacknowledged for the time `unread`. That ends the streams to a host that has vanished.
    /// The new socket belongs to the current runtime, which need not be the listener's.
    pub(crate) fn poll_accept(&self, cx: &mut Context<'_>, unread: Duration) -> Poll<io::Result<Arc<Link>>> {
        Poll::Ready(match &self.0 {
            Kind::Tcp(socket) => {
                let (stream, from) = ready!(socket.poll_accept(cx))?;
                // Without these all works, only later.
                let _ = stream.set_nodelay(true);
                let _ = SockRef::from(&stream).set_tcp_user_timeout(Some(unread));
                Ok(Link::new(Stream::Tcp(stream), Peer::Host(from.ip().to_canonical()), Some(from)))
            }
            Kind::Unix { socket, .. } => {
                let (stream, _) = ready!(socket.poll_accept(cx))?;
                let user = stream.peer_cred()?.uid();
                Ok(Link::new(Stream::Unix(stream), Peer::User(user), None))
            }
        })
    }
}
