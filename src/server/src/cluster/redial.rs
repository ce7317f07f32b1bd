//! Tries new connections to the peers whose links are up. A firewall rule often spares open connections, so it would
//! otherwise show only when a restarted node cannot return.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{Explain, NodeId};

use crate::views::{CoreView, Fate};

const EVERY: Duration = Duration::from_secs(10);
/// Long enough for the kernel to resend a lost packet twice.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Each linked peer and its address, with the error of the last new connection.
type Outcomes = BTreeMap<(NodeId, SocketAddr), Option<ErrorKind>>;

#[derive(Clone, Default)]
pub(crate) struct Redial(Arc<Mutex<Outcomes>>);

impl Redial {
    /// Starts a thread that runs until the shard ends.
    pub(crate) fn start(view: CoreView) -> io::Result<Redial> {
        let (redial, name) = (Redial::default(), view.thread_name("redial"));
        let shared = redial.clone();
        std::thread::Builder::new().name(name).spawn(move || {
            while view.fate() == Fate::Runs {
                std::thread::sleep(EVERY);
                shared.try_all();
            }
        })?;
        Ok(redial)
    }

    fn outcomes(&self) -> MutexGuard<'_, Outcomes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the peers to try. A link that is down is a problem of its own.
    pub(crate) fn follow(&self, linked: impl Iterator<Item = (NodeId, SocketAddr)>) {
        let mut all = self.outcomes();
        *all = linked.map(|peer| (peer, all.get(&peer).copied().flatten())).collect();
    }

    fn try_all(&self) {
        use ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, PermissionDenied, TimedOut};
        let peers: Vec<_> = self.outcomes().keys().copied().collect();
        for peer in peers {
            // Other errors, such as a lack of descriptors, say nothing about the network.
            let error =
                TcpStream::connect_timeout(&peer.1, TIMEOUT).err().map(|error| error.kind()).filter(|it| {
                    matches!(
                        it,
                        ConnectionRefused
                            | HostUnreachable
                            | NetworkUnreachable
                            | PermissionDenied
                            | TimedOut
                    )
                });
            self.outcomes().entry(peer).and_modify(|outcome| *outcome = error);
        }
    }

    pub(crate) fn problems(&self, own: NodeId) -> Vec<Problem> {
        let problem = |(&(peer, address), error): (&(NodeId, SocketAddr), &Option<ErrorKind>)| {
            let cause = format!(
                "the link to node {peer} is open, but a new connection to {address} fails ({})",
                (*error)?
            );
            let text = cause.hint("check the firewalls, and restart neither node until then");
            Some(Problem::new(Reason::NewConnections, Severity::Warning, Subject::Link(own, peer), text))
        };
        self.outcomes().iter().filter_map(problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use socket2::{Domain, Socket, Type};

    use super::*;

    #[test]
    fn a_peer_that_refuses_new_connections_is_listed_while_it_is_linked() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let (peer, redial) =
            ((NodeId(2), socket.local_addr().unwrap().as_socket().unwrap()), Redial::default());
        let listed = |is_linked: bool| {
            redial.try_all();
            redial.follow(is_linked.then_some(peer).into_iter());
            redial.problems(NodeId(1)).len()
        };
        assert_eq!([true, true, false, true, true].map(listed), [0, 1, 0, 0, 1]);
        socket.listen(1).unwrap();
        assert_eq!(listed(true), 0);
    }
}
