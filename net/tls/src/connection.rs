//! A connection of rustls as bytes in and bytes out. All that is protocol or cipher happens in rustls.
//!
//! Its unbuffered form is used, so an idle connection holds no buffer. It is given one record at a time, because it
//! does not bound all the work that records without data can cause.

use std::io;
use std::sync::Arc;

use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use rustls::{ClientConfig, CommonState, Error, PeerMisbehaved, ServerConfig};

/// The most bytes that are kept of what has arrived. rustls takes messages of up to 64 KiB.
pub const UNFINISHED_MAX: usize = 96 << 10;
/// A record's type, version and length.
const HEADER_BYTES: usize = 5;
/// The type in the header of every protected record.
const PROTECTED: u8 = 23;
/// The least length of a protected record, with type and tag. A client may announce early data, which rustls skips up
/// to a number of bytes and looks at again in each call. Empty records would not count, and could keep a thread busy
/// for seconds.
const PROTECTED_MIN: usize = HEADER_BYTES + 17;
/// So many records without data may follow each other. rustls counts empty records and key updates apart, and each
/// kind resets the count of the other.
const IDLE_MAX: u8 = 32;

/// One side of a handshake, with the settings of [`server_config`](crate::server_config) or
/// [`client_config`](crate::client_config).
pub struct Negotiation {
    end: Box<End>,
    /// What rustls has not discarded.
    input: Vec<u8>,
}

impl Negotiation {
    /// The side that has accepted.
    ///
    /// # Errors
    /// When rustls refuses the settings.
    pub fn accept(config: Arc<ServerConfig>) -> Result<Negotiation, Error> {
        UnbufferedServerConnection::new(config).map(Role::Server).map(Negotiation::of)
    }

    /// The side that has dialled this host. Its first [`advance`](Self::advance) needs no bytes.
    ///
    /// # Errors
    /// When rustls refuses the settings.
    pub fn dial(config: Arc<ClientConfig>, host: ServerName<'static>) -> Result<Negotiation, Error> {
        UnbufferedClientConnection::new(config, host).map(Role::Client).map(Negotiation::of)
    }

    fn of(role: Role) -> Negotiation {
        Negotiation { end: Box::new(End { role, used: 0, seen: 0, is_over: false }), input: Vec::new() }
    }

    /// What the handshake has proved so far.
    pub fn state(&self) -> &CommonState {
        self.end.state()
    }

    /// Takes what has arrived, and appends what is to be sent. Returns whether the handshake is complete.
    ///
    /// # Errors
    /// When the handshake has failed. Its alert is appended then.
    pub fn advance(&mut self, arrived: &[u8], wire: &mut Vec<u8>) -> Result<bool, Error> {
        self.input.extend_from_slice(arrived);
        while self.state().is_handshaking() {
            let next = &self.input[self.end.seen..];
            if whole_record(next).is_some_and(|len| len < PROTECTED_MIN) && next[0] == PROTECTED {
                return Err(Error::DecryptError);
            }
            if !self.end.take_record(&mut self.input, &mut Vec::new(), wire)? {
                break;
            }
        }
        self.input.drain(..self.end.take_discarded());
        if self.input.len() > UNFINISHED_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        Ok(!self.state().is_handshaking())
    }

    /// The connection of a complete handshake. What has arrived behind it comes out of the first
    /// [`receive`](Records::receive), whose buffer must be longer than [`UNFINISHED_MAX`].
    ///
    /// # Errors
    /// When the handshake is not complete.
    pub fn finish(self) -> Result<Records, Error> {
        if self.state().is_handshaking() {
            return Err(Error::HandshakeNotComplete);
        }
        Ok(Records { end: self.end, input: self.input, output: Vec::new(), idle: 0, has_ended: false })
    }
}

/// Both directions of a connection after its handshake. After an error it takes and makes no more data.
pub struct Records {
    end: Box<End>,
    /// The start of a record or of a message that has not arrived whole.
    input: Vec<u8>,
    /// What rustls has answered while it was receiving, such as the alert of a failure.
    output: Vec<u8>,
    /// Records since the last one with data.
    idle: u8,
    /// It has failed, or this side has closed it.
    has_ended: bool,
}

impl Records {
    /// Whether the other side has said that it sends no more.
    pub fn is_over(&self) -> bool {
        self.end.is_over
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
        let held = self.input.len();
        if held >= buffer.len() || held > UNFINISHED_MAX {
            self.has_ended = true;
            return Err(io::Error::other(Error::PeerSentOversizedRecord));
        }
        let len = held + read(&mut buffer[held..])?;
        buffer[..held].copy_from_slice(&self.input);
        self.unless_ended(|records| records.open(&mut buffer[..len])).map_err(io::Error::other)
    }

    /// Appends the records of these bytes.
    ///
    /// # Errors
    /// When the connection has failed or was closed.
    pub fn seal(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), Error> {
        self.unless_ended(|records| records.send(Task::Seal(plain), wire))
    }

    /// Appends close_notify, or rustls' alert for a failure, unless that was done before.
    pub fn close(&mut self, wire: &mut Vec<u8>) {
        // Without it the other side sees the end of the stream.
        let _ = self.unless_ended(|records| records.send(Task::Close, wire));
        self.has_ended = true;
        wire.append(&mut self.output);
    }

    fn unless_ended<T>(&mut self, work: impl FnOnce(&mut Records) -> Result<T, Error>) -> Result<T, Error> {
        if self.has_ended {
            return Err(Error::General("the connection has ended".to_owned()));
        }
        work(self).inspect_err(|_| self.has_ended = true)
    }

    fn send(&mut self, task: Task<'_>, wire: &mut Vec<u8>) -> Result<(), Error> {
        wire.append(&mut self.output);
        let seen = self.end.seen;
        self.end.run(&mut self.input[..seen], task, &mut Vec::new(), wire)
    }

    /// Moves the data of all whole records to the front, and keeps what is left.
    fn open(&mut self, bytes: &mut [u8]) -> Result<usize, Error> {
        let (mut data, mut len) = (Vec::new(), 0);
        while self.end.seen < bytes.len()
            && !self.end.is_over
            && self.end.take_record(bytes, &mut data, &mut self.output)?
        {
            self.idle = if data.is_empty() { self.idle + 1 } else { 0 };
            if self.idle > IDLE_MAX && !self.end.is_over {
                return Err(PeerMisbehaved::TooManyEmptyFragments.into());
            }
            // Data is shorter than its record, so this overwrites only what rustls has discarded.
            bytes[len..][..data.len()].copy_from_slice(&data);
            len += data.len();
            data.clear();
        }
        let kept = if self.end.is_over { self.end.seen } else { bytes.len() };
        self.input = bytes[self.end.take_discarded()..kept].to_vec();
        Ok(len)
    }
}

enum Role {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// rustls' connection, and how far it has come in the input.
struct End {
    role: Role,
    /// It has discarded the input up to here. It remembers places in what follows, and must see that in every call.
    used: usize,
    /// The end of the whole records that it has seen.
    seen: usize,
    /// The other side has sent close_notify.
    is_over: bool,
}

/// What to do once rustls has worked through its input.
#[derive(Clone, Copy)]
enum Task<'a> {
    Wait,
    Seal(&'a [u8]),
    Close,
}

impl End {
    fn state(&self) -> &CommonState {
        match &self.role {
            Role::Server(end) => end,
            Role::Client(end) => end,
        }
    }

    /// Gives rustls the next record, and returns whether it was whole. It sees the start of an unfinished one too,
    /// and says at once if that is no TLS.
    fn take_record(
        &mut self,
        input: &mut [u8],
        data: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<bool, Error> {
        let whole = whole_record(&input[self.seen..]);
        self.seen += whole.unwrap_or(0);
        let end = whole.map_or(input.len(), |_| self.seen);
        self.run(&mut input[..end], Task::Wait, data, wire).map(|()| whole.is_some())
    }

    /// So many bytes must be taken from the front of the input before the next call.
    fn take_discarded(&mut self) -> usize {
        self.seen -= self.used;
        std::mem::take(&mut self.used)
    }

    /// Appends what rustls has decrypted to `data`, and what it sends to `wire`.
    fn run(
        &mut self,
        input: &mut [u8],
        task: Task<'_>,
        data: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let mut failure = None;
        // rustls hands out its alert before it looks at any input.
        while failure.is_none() || self.state().wants_write() {
            let (input, used) = (&mut input[self.used..], &mut self.used);
            let step = match &mut self.role {
                Role::Server(end) => act(end.process_tls_records(input), used, task, data, wire),
                Role::Client(end) => act(end.process_tls_records(input), used, task, data, wire),
            };
            match step {
                Ok(Step::Again) => {}
                Ok(Step::PeerClosed) => self.is_over = true,
                Err(error) if failure.is_none() => failure = Some(error),
                Ok(Step::Done) | Err(_) => break,
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

enum Step {
    Again,
    PeerClosed,
    Done,
}

fn act<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    used: &mut usize,
    task: Task<'_>,
    data: &mut Vec<u8>,
    wire: &mut Vec<u8>,
) -> Result<Step, Error> {
    *used += status.discard;
    match (status.state?, task) {
        (ConnectionState::ReadTraffic(mut traffic), Task::Wait) => {
            while let Some(record) = traffic.next_record().transpose()? {
                data.extend_from_slice(record.payload);
                *used += record.discard;
            }
        }
        (ConnectionState::EncodeTlsData(mut message), _) => {
            if let Err(EncodeError::InsufficientSize(size)) = message.encode(&mut []) {
                let at = wire.len();
                wire.resize(at + size.required_size, 0);
                message.encode(&mut wire[at..]).map_err(|error| Error::General(error.to_string()))?;
            }
        }
        (ConnectionState::TransmitTlsData(messages), _) => messages.done(),
        (ConnectionState::PeerClosed, _) => return Ok(Step::PeerClosed),
        (ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_), Task::Wait) => {
            return Ok(Step::Done);
        }
        (ConnectionState::WriteTraffic(mut traffic), Task::Seal(plain)) => {
            return encrypt(wire, plain.len() + PROTECTED_MIN, |room| traffic.encrypt(plain, room));
        }
        (ConnectionState::WriteTraffic(mut traffic), Task::Close) => {
            return encrypt(wire, 0, |room| traffic.queue_close_notify(room));
        }
        (state, _) => return Err(Error::General(format!("the connection is in the state {state:?}"))),
    }
    Ok(Step::Again)
}

/// Appends what `write` makes, which says how much room it needs if this is too little.
fn encrypt(
    wire: &mut Vec<u8>,
    mut room: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, EncryptError>,
) -> Result<Step, Error> {
    let at = wire.len();
    loop {
        wire.resize(at + room, 0);
        let written = write(&mut wire[at..]);
        wire.truncate(at + written.as_ref().unwrap_or(&0));
        match written {
            Ok(_) => return Ok(Step::Done),
            Err(EncryptError::InsufficientSize(size)) => room = size.required_size,
            Err(EncryptError::EncryptExhausted) => return Err(Error::EncryptError),
        }
    }
}

/// The length of the first record, if all of it is there.
fn whole_record(bytes: &[u8]) -> Option<usize> {
    let [.., high, low] = *bytes.first_chunk::<HEADER_BYTES>()?;
    Some(HEADER_BYTES + usize::from(u16::from_be_bytes([high, low]))).filter(|len| *len <= bytes.len())
}

#[cfg(test)]
pub(crate) mod pair;
#[cfg(test)]
mod tests;
