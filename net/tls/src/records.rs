//! The records of a connection after its handshake (RFC 8446, sections 4.6, 5 and 6).
//!
//! rustls derives the keys, and `ring` encrypts. This module finds the records, and answers alerts and key updates.
//! rustls can do that too, but its state is spread over so much memory that with a thousand connections it costs more
//! than the cipher does.

mod cipher;

use std::io;

use rustls::client::ClientConnectionData;
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{AlertDescription as Alert, ContentType, Error, ExtractedSecrets};

use cipher::Cipher;

/// A record's type, version and length.
pub(crate) const HEADER_BYTES: usize = 5;
/// The type in the header of every protected record.
pub(crate) const PROTECTED: u8 = 23;
/// The most plain bytes of a record.
const PLAIN_MAX: usize = 1 << 14;
/// The most bytes behind a header.
const BODY_MAX: usize = PLAIN_MAX + 256;
/// So many records without data may follow each other. A key update is short, and costs microseconds.
const IDLE_MAX: u8 = 32;

/// The levels of alerts.
const WARNING: u8 = 1;
const FATAL: u8 = 2;

/// The two messages that may follow a handshake.
const NEW_SESSION_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;

/// What rustls keeps to derive the next keys.
pub(crate) enum Schedule {
    Server(KernelConnection<ServerConnectionData>),
    Client(KernelConnection<ClientConnectionData>),
}

/// Both directions of a connection. After an error it takes and makes no more data.
pub struct Records {
    incoming: Cipher,
    outgoing: Cipher,
    /// The record of this number is the last under its key.
    sent_max: u64,
    /// The start of a record that has not arrived whole.
    unfinished: Vec<u8>,
    /// The start of a message that goes on in the next record.
    message: Vec<u8>,
    /// Records since the last one with data.
    idle: u8,
    owes_update: bool,
    /// The other side has sent close_notify.
    is_over: bool,
    /// What [`Records::close`] sends: close_notify while all is well.
    farewell: Option<Alert>,
    schedule: Box<Schedule>,
}

impl Records {
    pub(crate) fn new(
        secrets: ExtractedSecrets,
        schedule: Schedule,
        rest: Vec<u8>,
    ) -> Result<Records, Error> {
        Ok(Records {
            incoming: Cipher::new(secrets.rx)?,
            outgoing: Cipher::new(secrets.tx)?,
            sent_max: schedule.records_per_key()? - 1,
            unfinished: rest,
            message: Vec::new(),
            idle: 0,
            owes_update: false,
            is_over: false,
            farewell: Some(Alert::CloseNotify),
            schedule: Box::new(schedule),
        })
    }

    /// Whether the other side has said that it sends no more.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// A hint that [`Records::receive`] follows within microseconds. It pays while other work is done, but not right
    /// before a system call.
    #[inline]
    pub fn expect_to_receive(&self) {
        self.incoming.fetch();
    }

    /// The same for [`Records::seal`].
    #[inline]
    pub fn expect_to_send(&self) {
        self.outgoing.fetch();
    }

    /// Lets `read` fill the buffer behind what was left of the last call, and decrypts all whole records. Returns how
    /// many plain bytes now begin the buffer, which must be longer than any record: 17 KiB will do.
    ///
    /// # Errors
    /// Those of `read`, and a [`rustls::Error`] inside one of I/O.
    pub fn receive(
        &mut self,
        buffer: &mut [u8],
        read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let held = self.unfinished.len();
        let len = held + read(&mut buffer[held..])?;
        buffer[..held].copy_from_slice(&self.unfinished);
        self.open(&mut buffer[..len]).map_err(io::Error::other)
    }

    /// Appends the records of these bytes.
    ///
    /// # Errors
    /// When the connection has failed or was closed.
    pub fn seal(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), Error> {
        self.must_be_well()?;
        plain
            .chunks(PLAIN_MAX)
            .try_for_each(|part| self.seal_part(part, wire))
            .inspect_err(|_| self.farewell = None)
    }

    /// Appends close_notify, or the alert of a failure, unless one of the two sides has ended the connection before.
    pub fn close(&mut self, wire: &mut Vec<u8>) {
        if let Some(alert) = self.farewell.take() {
            let level = if alert == Alert::CloseNotify { WARNING } else { FATAL };
            // Without it the other side sees the end of the stream.
            let _ = self.outgoing.seal(ContentType::Alert, &[level, alert.into()], wire);
        }
    }

    fn must_be_well(&self) -> Result<(), Error> {
        match self.farewell {
            Some(Alert::CloseNotify) => Ok(()),
            _ => Err(Error::General("the connection has ended".to_owned())),
        }
    }

    fn seal_part(&mut self, part: &[u8], wire: &mut Vec<u8>) -> Result<(), Error> {
        if self.owes_update || self.outgoing.number >= self.sent_max {
            // The last byte says that the other side need not follow.
            self.outgoing.seal(ContentType::Handshake, &[KEY_UPDATE, 0, 0, 1, 0], wire)?;
            self.outgoing = self.schedule.next_outgoing()?;
            self.owes_update = false;
        }
        self.outgoing.seal(ContentType::ApplicationData, part, wire)
    }

    /// Moves the data of all whole records to the front, and keeps what is left.
    fn open(&mut self, bytes: &mut [u8]) -> Result<usize, Error> {
        self.must_be_well()?;
        let (mut at, mut plain) = (0, 0);
        while let Some(&header) = bytes[at..].first_chunk().filter(|_| !self.is_over) {
            let start = at + HEADER_BYTES;
            let end = start + self.body_bytes(header)?;
            let Some(body) = bytes.get_mut(start..end) else { break };
            let len = self.open_record(header, body)?;
            bytes.copy_within(start..start + len, plain);
            (at, plain) = (end, plain + len);
        }
        self.unfinished = if self.is_over { Vec::new() } else { bytes[at..].to_vec() };
        Ok(plain)
    }

    fn body_bytes(&mut self, header: [u8; HEADER_BYTES]) -> Result<usize, Error> {
        let [PROTECTED, 3, 3, high, low] = header else {
            return Err(self.unexpected("a record without protection"));
        };
        match usize::from(u16::from_be_bytes([high, low])) {
            len @ ..=BODY_MAX => Ok(len),
            _ => Err(self.fail(Alert::RecordOverflow, Error::PeerSentOversizedRecord)),
        }
    }

    /// Returns how many bytes of data now begin the body.
    fn open_record(&mut self, header: [u8; HEADER_BYTES], body: &mut [u8]) -> Result<usize, Error> {
        let record = self.incoming.open(header, body).map_err(|error| match error {
            Error::DecryptError => self.fail(Alert::BadRecordMac, error),
            Error::PeerSentOversizedRecord => self.fail(Alert::RecordOverflow, error),
            _ => self.fail(Alert::UnexpectedMessage, error),
        })?;
        if record.typ == ContentType::ApplicationData && !record.payload.is_empty() && self.message.is_empty()
        {
            self.idle = 0;
            return Ok(record.payload.len());
        }
        self.take_idle(record.typ, record.payload).map(|()| 0)
    }

    #[cold]
    fn take_idle(&mut self, typ: ContentType, content: &[u8]) -> Result<(), Error> {
        self.idle += 1;
        match (typ, content) {
            _ if self.idle > IDLE_MAX => Err(self.unexpected("too many records without data")),
            (ContentType::Handshake, [_, ..]) => self.take_message(content),
            _ if !self.message.is_empty() => Err(self.unexpected("a record in the middle of a message")),
            (ContentType::ApplicationData, _) => Ok(()),
            (ContentType::Alert, &[level @ (WARNING | FATAL), alert]) => match Alert::from(alert) {
                Alert::CloseNotify => {
                    self.is_over = true;
                    Ok(())
                }
                // close_notify follows.
                Alert::UserCanceled if level == WARNING => Ok(()),
                alert => {
                    self.farewell = None;
                    Err(Error::AlertReceived(alert))
                }
            },
            _ => Err(self.unexpected("a record of an unknown kind")),
        }
    }

    fn take_message(&mut self, part: &[u8]) -> Result<(), Error> {
        self.message.extend_from_slice(part);
        let mut rest = &self.message[..];
        // No session is ever resumed, so a server's tickets are skipped.
        let skips_tickets = matches!(*self.schedule, Schedule::Client(_));
        while skips_tickets
            && let [NEW_SESSION_TICKET, a, b, c, ref body @ ..] = *rest
            && let Some(behind) = body.get(u32::from_be_bytes([0, a, b, c]) as usize..)
        {
            rest = behind;
        }
        match *rest {
            // The key changes here, so the record must end here.
            [KEY_UPDATE, 0, 0, 1, asks @ (0 | 1)] => {
                self.owes_update |= asks == 1;
                self.message = Vec::new();
                self.incoming =
                    self.schedule.next_incoming().map_err(|error| self.fail(Alert::InternalError, error))?;
            }
            [KEY_UPDATE, 0, 0, 1, _] => {
                return Err(self.fail(Alert::IllegalParameter, sent("a malformed key update")));
            }
            [NEW_SESSION_TICKET, ..] if skips_tickets => self.message = rest.to_vec(),
            _ if [KEY_UPDATE, 0, 0, 1].starts_with(rest) => self.message = rest.to_vec(),
            _ => return Err(self.unexpected("a message that may not follow a handshake")),
        }
        Ok(())
    }

    fn unexpected(&mut self, what: &str) -> Error {
        self.fail(Alert::UnexpectedMessage, sent(what))
    }

    fn fail(&mut self, alert: Alert, error: Error) -> Error {
        self.farewell = Some(alert);
        error
    }
}

fn sent(what: &str) -> Error {
    Error::General(format!("the other side has sent {what}"))
}

impl Schedule {
    fn records_per_key(&self) -> Result<u64, Error> {
        let suite = match self {
            Schedule::Server(end) => end.negotiated_cipher_suite(),
            Schedule::Client(end) => end.negotiated_cipher_suite(),
        };
        let suite =
            suite.tls13().ok_or_else(|| Error::General("the cipher is not one of TLS 1.3".to_owned()))?;
        Ok(suite.common.confidentiality_limit)
    }

    fn next_outgoing(&mut self) -> Result<Cipher, Error> {
        Cipher::new(match self {
            Schedule::Server(end) => end.update_tx_secret(),
            Schedule::Client(end) => end.update_tx_secret(),
        }?)
    }

    fn next_incoming(&mut self) -> Result<Cipher, Error> {
        Cipher::new(match self {
            Schedule::Server(end) => end.update_rx_secret(),
            Schedule::Client(end) => end.update_rx_secret(),
        }?)
    }
}

#[cfg(test)]
mod pair;
#[cfg(test)]
mod tests;
