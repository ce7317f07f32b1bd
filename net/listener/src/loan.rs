//! A port that a gate uses only until a proxy needs it.
//!
//! The default of a gate's administration port is also that of a proxy, and installations rely on each of them. So the
//! gate gives way, whichever starts first. A proxy asks by connecting to an abstract Unix socket, whose name belongs to
//! the network namespace as the port does. The gate closes that connection once the port is free.

use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use palisade_types::Explain;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{TcpListener, UnixListener, UnixStream};

/// How long a proxy waits for the port. A gate first finishes the requests on it.
const RETURN_WITHIN: Duration = Duration::from_secs(5);

/// The promise to give up a port of 127.0.0.1.
pub struct Loan {
    asked: UnixListener,
    spare: SocketAddr,
}

impl Loan {
    /// Listens on this port of loopback until it is recalled, or on `spare` if it is in use already.
    ///
    /// # Errors
    /// When neither can be had.
    pub async fn take(port: u16, spare: u16) -> io::Result<(TcpListener, Option<Loan>)> {
        let [usual, spare] = [port, spare].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        // First, so that a proxy never finds the port taken and nobody to ask. The gate can serve without it.
        let asked = listen(port).ok();
        match TcpListener::bind(usual).await {
            Ok(listener) => Ok((listener, asked.map(|asked| Loan { asked, spare }))),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok((move_to(spare).await?, None)),
            Err(error) => Err(error),
        }
    }

    /// Completes when a proxy wants the port, with a listener on the spare one. Drop the stream once the port is free.
    pub async fn recalled(self) -> (TcpListener, UnixStream) {
        while let Ok((asker, _)) = self.asked.accept().await {
            match move_to(self.spare).await {
                Ok(listener) => return (listener, asker),
                Err(error) => {
                    tracing::warn!(%error, spare = %self.spare, "cannot move the admin port to free it for a proxy")
                }
            }
        }
        drop(self);
        std::future::pending().await
    }
}

async fn move_to(spare: SocketAddr) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(spare).await?;
    let moved = format!("the admin port is {spare}, because another program needs the default port");
    tracing::warn!("{}", moved.hint("choose a port with --admin"));
    Ok(listener)
}

fn name_of(port: u16) -> io::Result<SockAddr> {
    SockAddr::unix(format!("\0palisade-gate-admin-{port}"))
}

fn listen(port: u16) -> io::Result<UnixListener> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&name_of(port)?)?;
    socket.set_nonblocking(true)?;
    socket.listen(1)?;
    UnixListener::from_std(socket.into())
}

/// Asks a gate for the port of an address that is in use. Returns whether one has answered.
pub(crate) fn recall(address: SocketAddr) -> bool {
    let ask = || {
        let mut socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.set_write_timeout(Some(RETURN_WITHIN))?;
        socket.set_read_timeout(Some(RETURN_WITHIN))?;
        socket.connect(&name_of(address.port())?)?;
        socket.read(&mut [0])
    };
    (address.ip().is_unspecified() || address.ip() == Ipv4Addr::LOCALHOST) && ask().is_ok()
}
