//! The dials of clients, watchers and proxies. TCP repeats a first packet that is lost.

use core::time::Duration;

use palisade_client_core::{LinkId, Relay};
use palisade_types::ConnId;

use crate::check::Checked;
use crate::world::{Event, World};

/// The seconds before each repeat of a first packet, with Linux's defaults: a first timeout of 1 s,
/// `tcp_syn_linear_timeouts = 4` and `tcp_syn_retries = 6`.
const PAUSES: [u64; 10] = [1, 1, 1, 1, 1, 2, 4, 8, 16, 32];

/// An attempt of a process to connect.
#[derive(Debug)]
pub(crate) struct Dial {
    pub(crate) client: usize,
    pub(crate) life: u64,
    pub(crate) link: LinkId,
    pub(crate) endpoint: String,
    pub(crate) relay: Option<Relay>,
    /// How often the first packet has been repeated.
    pub(crate) repeats: usize,
}

impl World {
    /// Sends the first packet of a dial.
    pub(crate) fn connect(&mut self, dial: Dial) -> Checked {
        let Dial { client, life, link, .. } = dial;
        let conn = match &dial.relay {
            Some(relay) => self.dial_through(client, life, link, relay),
            None => self.dial(client, life, link, &dial.endpoint)?,
        };
        self.links.open.insert((client, link), conn);
        if self.loses_packets(conn) {
            self.repeat_later(conn, dial);
        }
        Ok(())
    }

    fn repeat_later(&mut self, lost: ConnId, dial: Dial) {
        if let Some(&pause) = PAUSES.get(dial.repeats) {
            let dial = Box::new(Dial { repeats: dial.repeats + 1, ..dial });
            self.queue.push(self.now + Duration::from_secs(pause), Event::Repeat { lost, dial });
        }
    }

    /// Repeats the first packet of a connection, unless the dial has ended. The kernel does this for a paused process too.
    pub(crate) fn repeat(&mut self, lost: ConnId, dial: Dial) -> Checked {
        if self.links.get(lost).client_closed {
            return Ok(());
        }
        if self.loses_packets(lost) {
            self.repeat_later(lost, dial);
            return Ok(());
        }
        self.trace.line(|| format!("c{} repeats the first packet of {lost}", dial.client));
        // The loss has scheduled the end of the old connection, so the link continues on a new connection.
        self.hang_up(lost, true);
        self.connect(dial)
    }
}
