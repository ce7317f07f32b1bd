//! One handshake, in steps that never wait.

use std::io;
use std::net::Shutdown;
use std::sync::Arc;

use palisade_tls::rustls::pki_types::ServerName;
use palisade_tls::{ANSWER_START, Cause, Negotiation, Side, UNFINISHED_MAX, explain_io, is_unknown_ca};
use palisade_types::Diagnostic;

use super::Guard;
use super::certificates::Certificates;
use super::session::{Session, flush};
use crate::sockets::conn::{Conn, read_some, write_some};
use crate::sys;

/// Whom a handshake is with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    /// A client that is served elsewhere.
    Standby,
    /// The other side has dialled, and says that it is a node.
    Member,
    /// This node has dialled a peer at this host.
    Dial(ServerName<'static>),
}

/// Why a handshake has failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) why: Diagnostic,
    /// The other side has answered in another protocol.
    pub(crate) is_plain: bool,
    /// One side does not know the CA of the other side's certificate.
    pub(crate) has_other_ca: bool,
}

impl Failure {
    /// `None` for an error that is not one of TLS.
    pub(crate) fn of(error: &io::Error, side: Side) -> Option<Failure> {
        let explained = explain_io(error, side)?;
        let (is_plain, has_other_ca) = (explained.cause == Cause::NotTls, is_unknown_ca(error));
        Some(Failure { why: explained.text, is_plain, has_other_ca })
    }
}

impl<T: Into<Diagnostic>> From<T> for Failure {
    fn from(why: T) -> Failure {
        Failure { why: why.into(), is_plain: false, has_other_ca: false }
    }
}

/// A connection on its way back. A failed one returns too, so that its place is given up with its descriptor.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) conn: Conn,
    pub(crate) result: Result<(), Failure>,
}

/// The size of the buffer that the handshakes of a thread share.
pub(super) const BUFFER_BYTES: usize = UNFINISHED_MAX + 1;

pub(super) struct Handshake {
    pub(super) conn: Conn,
    purpose: Purpose,
    /// Made by the first step, because making a client's end computes a key.
    tls: Option<(Box<Negotiation>, Arc<Certificates>)>,
    /// What the socket has not taken.
    unsent: Vec<u8>,
    /// The other side was sent an alert, and is read until it closes. A close with unread bytes would reset the
    /// connection, and the alert could be lost.
    is_refused: bool,
    /// So many bytes of the answer were sent before it was made.
    sent_ahead: usize,
}

impl Handshake {
    /// What has been received so far is in the connection's `rest`.
    pub(super) fn new(conn: Conn, purpose: Purpose) -> Handshake {
        Handshake { conn, purpose, tls: None, unsent: Vec::new(), is_refused: false, sent_ahead: 0 }
    }

    pub(super) fn is_of_standby(&self) -> bool {
        self.purpose == Purpose::Standby
    }

    /// What the next step waits for.
    pub(super) fn interest(&self) -> u32 {
        if self.is_refused || self.unsent.is_empty() { sys::READ } else { sys::READ | sys::WRITE }
    }

    /// Sends the next byte of the answer, which is known without any work. Our clients take it as a sign of life.
    /// Others see an answer that arrives in pieces. Call it before the first step.
    pub(super) fn ask_to_wait(&mut self) {
        if let (Purpose::Client | Purpose::Standby | Purpose::Member, Some(&next)) =
            (&self.purpose, ANSWER_START.get(self.sent_ahead))
        {
            // The first step finds a connection that is broken.
            self.sent_ahead += write_some(&self.conn.stream, &[next]).unwrap_or(0);
        }
    }

    /// Whether the other side has closed the connection, and left nothing to read.
    pub(super) fn is_abandoned(&self) -> bool {
        self.conn
            .stream
            .peek(&mut [0])
            .map_or_else(|error| error.kind() != io::ErrorKind::WouldBlock, |len| len == 0)
    }

    /// Receives and sends once. Returns the outcome if there is one.
    pub(super) fn step(&mut self, guard: &Guard, buffer: &mut [u8]) -> Option<Result<(), Failure>> {
        let error = match self.exchange(guard, buffer) {
            Ok(false) => return None,
            Ok(true) => match self.complete(guard, buffer) {
                Ok(outcome) => return Some(outcome),
                Err(error) => error,
            },
            Err(error) => error,
        };
        let side = if let Purpose::Dial(_) = self.purpose { Side::Client } else { Side::Server };
        let Some(failure) = Failure::of(&error, side) else {
            return Some(Err(format!("the connection closed during the TLS handshake: {error}").into()));
        };
        guard.note_failure(&error);
        let is_told = flush(&self.conn.stream, &mut self.unsent).is_ok();
        if side == Side::Server {
            guard.refused(&self.conn.remote, &failure.why);
            // A scanner fails before it shows a certificate.
            let cause = error.get_ref().and_then(|inner| inner.downcast_ref());
            if matches!(cause, Some(palisade_tls::rustls::Error::InvalidCertificate(_)))
                && !matches!(self.purpose, Purpose::Member)
            {
                guard.refused_clients.note(
                    palisade_os::clock::now(),
                    self.conn.remote.ip(),
                    &failure.why,
                    None,
                );
            }
            self.is_refused = is_told && self.conn.stream.shutdown(Shutdown::Write).is_ok();
        }
        (!self.is_refused).then_some(Err(failure))
    }

    /// Returns whether the handshake is complete.
    fn exchange(&mut self, guard: &Guard, buffer: &mut [u8]) -> io::Result<bool> {
        // The receive comes first, so nothing is computed for a client that has given up in the queue.
        let len = read_some(&self.conn.stream, buffer)?;
        if self.is_refused {
            return Ok(false);
        }
        let (negotiation, _) = match &mut self.tls {
            Some(tls) => tls,
            none => {
                let set = guard.certificates().ok_or_else(|| io::Error::other("TLS is off"))?;
                let negotiation = match &self.purpose {
                    Purpose::Dial(host) => Negotiation::dial(Arc::clone(&set.member), host.clone()),
                    _ => Negotiation::accept(Arc::clone(&set.server)),
                };
                none.insert((Box::new(negotiation.map_err(io::Error::other)?), set))
            }
        };
        let mut arrived = std::mem::take(&mut self.conn.rest);
        arrived.extend_from_slice(&buffer[..len]);
        let outcome = negotiation.advance(&arrived, &mut self.unsent);
        if self.sent_ahead > 0 && !self.unsent.is_empty() {
            let sent = &ANSWER_START[..std::mem::take(&mut self.sent_ahead)];
            // An alert begins with another byte, and cannot be sent any more.
            self.unsent = self.unsent.strip_prefix(sent).unwrap_or_default().to_vec();
        }
        let is_complete = outcome.map_err(io::Error::other)?;
        flush(&self.conn.stream, &mut self.unsent)?;
        Ok(is_complete)
    }

    /// The outer error is one of TLS.
    fn complete(&mut self, guard: &Guard, buffer: &mut [u8]) -> io::Result<Result<(), Failure>> {
        let (negotiation, set) = self.tls.take().expect("a complete handshake has begun");
        let may_be_member = matches!(self.purpose, Purpose::Member | Purpose::Dial(_));
        let channel = match guard.channel(&set, negotiation.state(), may_be_member) {
            Ok(channel) => channel,
            Err(why) => {
                guard.refused(&self.conn.remote, &why);
                return Ok(Err(why.into()));
            }
        };
        let mut records = negotiation.finish().map_err(io::Error::other)?;
        // The hello often arrives with the handshake's last message.
        let len = records.receive(buffer, |_| Ok(0)).inspect_err(|_| records.close(&mut self.unsent))?;
        self.conn.rest = buffer[..len].to_vec();
        self.conn.tls = Some(Session::new(records, std::mem::take(&mut self.unsent), channel));
        self.conn.notice_close();
        Ok(Ok(()))
    }
}
