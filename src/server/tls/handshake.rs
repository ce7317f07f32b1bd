//! One handshake, in steps that never wait.

use std::io;
use std::net::Shutdown;
use std::sync::Arc;

use palisade_tls::rustls::client::UnbufferedClientConnection;
use palisade_tls::rustls::pki_types::ServerName;
use palisade_tls::rustls::server::UnbufferedServerConnection;
use palisade_tls::{Cause, Side, explain_io};

use super::Guard;
use super::certificates::Certificates;
use super::session::{End, Session, UNFINISHED_MAX};
use crate::server::conn::{Conn, read_some};
use crate::server::sys;

/// Whom a handshake is with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    /// The other side has dialled, and says that it is a node.
    Member,
    /// This node has dialled a peer at this host.
    Dial(ServerName<'static>),
}

/// Why a handshake has failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) why: String,
    /// The other side has answered in another protocol.
    pub(crate) is_plain: bool,
}

impl From<String> for Failure {
    fn from(why: String) -> Failure {
        Failure { why, is_plain: false }
    }
}

/// A connection on its way back. A failed one returns too, so that its place is given up with its descriptor.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) conn: Conn,
    pub(crate) result: Result<(), Failure>,
}

/// The buffers that the handshakes of a thread share.
pub(super) struct Buffers {
    plain: Vec<u8>,
    scratch: Vec<u8>,
}

impl Buffers {
    pub(super) fn new() -> Buffers {
        Buffers { plain: vec![0; UNFINISHED_MAX + 1], scratch: Vec::new() }
    }
}

/// See the module.
pub(super) struct Handshake {
    pub(super) conn: Conn,
    purpose: Purpose,
    /// Made by the first step, because making a client's end computes a key.
    tls: Option<(Box<Session>, Arc<Certificates>)>,
    /// The other side was sent an alert, and is read until it closes. A close with unread bytes would reset the
    /// connection, and the alert could be lost.
    is_refused: bool,
}

impl Handshake {
    /// What has been received so far is in the connection's `rest`.
    pub(super) fn new(conn: Conn, purpose: Purpose) -> Handshake {
        Handshake { conn, purpose, tls: None, is_refused: false }
    }

    /// What the next step waits for.
    pub(super) fn interest(&self) -> u32 {
        let is_stuck = !self.is_refused && self.tls.as_ref().is_some_and(|(session, _)| session.unsent() > 0);
        if is_stuck { sys::READ | sys::WRITE } else { sys::READ }
    }

    /// Receives and sends once. Returns the outcome if there is one.
    pub(super) fn step(&mut self, guard: &Guard, buffers: &mut Buffers) -> Option<Result<(), Failure>> {
        let error = match self.exchange(guard, buffers) {
            Ok(false) => return None,
            Ok(true) => return Some(self.complete(guard)),
            Err(error) => error,
        };
        let side = if let Purpose::Dial(_) = self.purpose { Side::Client } else { Side::Server };
        let Some(explained) = explain_io(&error, side) else {
            return Some(Err(format!("the connection ended in the TLS handshake: {error}").into()));
        };
        let is_told = self.tls.as_mut().is_some_and(|(session, _)| session.flush(&self.conn.stream).is_ok());
        if side == Side::Server {
            guard.refused(&self.conn.remote, &explained.text);
            self.is_refused = is_told && self.conn.stream.shutdown(Shutdown::Write).is_ok();
        }
        (!self.is_refused)
            .then_some(Err(Failure { is_plain: explained.cause == Cause::NotTls, why: explained.text }))
    }

    /// Returns whether the handshake is complete.
    fn exchange(&mut self, guard: &Guard, buffers: &mut Buffers) -> io::Result<bool> {
        if self.is_refused {
            return read_some(&self.conn.stream, &mut buffers.plain).map(|_| false);
        }
        let (session, _) = match &mut self.tls {
            Some(tls) => tls,
            none => {
                let set = guard.certificates().ok_or_else(|| io::Error::other("TLS is off"))?;
                let end = match &self.purpose {
                    Purpose::Dial(host) => {
                        UnbufferedClientConnection::new(Arc::clone(&set.member), host.clone())
                            .map(End::Client)
                    }
                    _ => UnbufferedServerConnection::new(Arc::clone(&set.server)).map(End::Server),
                };
                let first = std::mem::take(&mut self.conn.rest);
                none.insert((Box::new(Session::new(end.map_err(io::Error::other)?, first)), set))
            }
        };
        // The receive comes first, so nothing is computed for a client that has given up in the queue.
        let received = session.receive(&self.conn.stream, &mut buffers.plain, &mut buffers.scratch)?;
        // The hello often arrives with the handshake's last message.
        self.conn.rest.extend_from_slice(&buffers.plain[..received.bytes]);
        session.flush(&self.conn.stream)?;
        Ok(!session.state().is_handshaking())
    }

    fn complete(&mut self, guard: &Guard) -> Result<(), Failure> {
        let (mut session, set) = self.tls.take().expect("a complete handshake has begun");
        let channel = guard.channel(&set, session.state(), self.purpose != Purpose::Client);
        session.channel = channel.inspect_err(|why| guard.refused(&self.conn.remote, why))?;
        self.conn.tls = Some(session);
        self.conn.notice_close();
        Ok(())
    }
}
