//! A handshake, as bytes in and bytes out.

use std::sync::Arc;

use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{ClientConfig, CommonState, Error, ServerConfig};

use crate::records::{HEADER_BYTES, PROTECTED, Records, Schedule};

/// The most bytes that are kept of what has arrived. rustls takes messages of up to 64 KiB.
pub const UNFINISHED_MAX: usize = 96 << 10;
/// The least length of a protected record, with type and tag. A client may announce early data, which rustls skips up
/// to a number of bytes and looks at again in each call. Empty records would not count, and could keep a thread busy
/// for seconds.
const PROTECTED_MIN: usize = HEADER_BYTES + 17;

enum End {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// One side of a handshake, with the settings of [`server_config`](crate::server_config) or
/// [`client_config`](crate::client_config).
pub struct Negotiation {
    end: End,
    /// What rustls has not discarded. It remembers places in there.
    input: Vec<u8>,
    /// The end of the whole records that it has seen.
    seen: usize,
}

impl Negotiation {
    /// The side that has accepted.
    ///
    /// # Errors
    /// When rustls refuses the settings.
    pub fn accept(config: Arc<ServerConfig>) -> Result<Negotiation, Error> {
        UnbufferedServerConnection::new(config).map(End::Server).map(Negotiation::of)
    }

    /// The side that has dialled this host. Its first [`advance`](Self::advance) needs no bytes.
    ///
    /// # Errors
    /// When rustls refuses the settings.
    pub fn dial(config: Arc<ClientConfig>, host: ServerName<'static>) -> Result<Negotiation, Error> {
        UnbufferedClientConnection::new(config, host).map(End::Client).map(Negotiation::of)
    }

    fn of(end: End) -> Negotiation {
        Negotiation { end, input: Vec::new(), seen: 0 }
    }

    /// What the handshake has proved so far.
    pub fn state(&self) -> &CommonState {
        match &self.end {
            End::Server(end) => end,
            End::Client(end) => end,
        }
    }

    /// Takes what has arrived, and appends what is to be sent. Returns whether the handshake is complete.
    ///
    /// # Errors
    /// When the handshake has failed. Its alert is appended then.
    pub fn advance(&mut self, arrived: &[u8], wire: &mut Vec<u8>) -> Result<bool, Error> {
        self.input.extend_from_slice(arrived);
        let mut used = 0;
        // One record at a time, so that rustls never sees one that follows the handshake. It sees the start of an
        // unfinished one, and says at once if that is no TLS.
        while self.state().is_handshaking() {
            let whole = whole_record(&self.input[self.seen..]);
            if whole.is_some_and(|len| len < PROTECTED_MIN) && self.input[self.seen] == PROTECTED {
                return Err(Error::DecryptError);
            }
            self.seen += whole.unwrap_or(0);
            let end = whole.map_or(self.input.len(), |_| self.seen);
            if let Err(error) = self.process(&mut used, end, wire) {
                // rustls hands out its alert before it looks at any input.
                while self.state().wants_write() && self.step(&mut 0, 0, wire).is_ok() {}
                return Err(error);
            }
            if whole.is_none() {
                break;
            }
        }
        self.input.drain(..used);
        self.seen -= used;
        if self.input.len() > UNFINISHED_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        Ok(!self.state().is_handshaking())
    }

    /// Takes the keys of a complete handshake. What has arrived behind it comes out of the first
    /// [`receive`](Records::receive), whose buffer must be longer than [`UNFINISHED_MAX`].
    ///
    /// # Errors
    /// When the handshake is not complete.
    pub fn finish(self) -> Result<Records, Error> {
        let (secrets, schedule) = match self.end {
            End::Server(end) => {
                end.dangerous_into_kernel_connection().map(|(secrets, end)| (secrets, Schedule::Server(end)))
            }
            End::Client(end) => {
                end.dangerous_into_kernel_connection().map(|(secrets, end)| (secrets, Schedule::Client(end)))
            }
        }?;
        Records::new(secrets, schedule, self.input)
    }

    /// Lets rustls work until it waits for more than `input[..end]`.
    fn process(&mut self, used: &mut usize, end: usize, wire: &mut Vec<u8>) -> Result<(), Error> {
        while self.step(used, end, wire)? {}
        Ok(())
    }

    /// Returns whether rustls has more to do.
    fn step(&mut self, used: &mut usize, end: usize, wire: &mut Vec<u8>) -> Result<bool, Error> {
        let input = &mut self.input[*used..end];
        match &mut self.end {
            End::Server(end) => act(end.process_tls_records(input), used, wire),
            End::Client(end) => act(end.process_tls_records(input), used, wire),
        }
    }
}

fn act<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    used: &mut usize,
    wire: &mut Vec<u8>,
) -> Result<bool, Error> {
    *used += status.discard;
    match status.state? {
        ConnectionState::EncodeTlsData(mut message) => {
            if let Err(EncodeError::InsufficientSize(size)) = message.encode(&mut []) {
                let at = wire.len();
                wire.resize(at + size.required_size, 0);
                message.encode(&mut wire[at..]).map_err(|error| Error::General(error.to_string()))?;
            }
        }
        ConnectionState::TransmitTlsData(messages) => messages.done(),
        ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => return Ok(false),
        state => return Err(Error::General(format!("the handshake is in the state {state:?}"))),
    }
    Ok(true)
}

/// The length of the first record, if all of it is there.
fn whole_record(bytes: &[u8]) -> Option<usize> {
    let [.., high, low] = *bytes.first_chunk::<HEADER_BYTES>()?;
    Some(HEADER_BYTES + usize::from(u16::from_be_bytes([high, low]))).filter(|len| *len <= bytes.len())
}
