//! The I/O driver of every simulated process: clients, watchers and proxies. Like the tokio client, it knows their state
//! machines only as [`Driven`].

use core::time::Duration;

use palisade_client_core::{CoreConfig, Driven, Input, LinkError, LinkRole, Output, SideLinks};
use palisade_types::{ConnId, Time};

use crate::check::Violation;
use crate::environment::dials::Dial;
use crate::environment::links::Links;
use crate::world::{ClientInput, Event, NodeInput, World};

/// Side links as the product has them. Some clients have switched standbys off.
pub(crate) fn side_links(seed: u64) -> SideLinks {
    SideLinks { standbys: !seed.is_multiple_of(8), client: seed }
}

impl Links {
    /// Passes on what has arrived. Returns false if the process is done with that connection, as a dead process is.
    pub(crate) fn deliver(
        &mut self,
        machine: &mut (impl Driven + ?Sized),
        local: Time,
        input: ClientInput,
    ) -> bool {
        let connection = self.get_mut(input.conn());
        let (client, link) = (connection.client, connection.link);
        match input {
            _ if connection.client_closed => return false,
            ClientInput::Connected { .. } => machine.handle(local, Input::Connected { link }),
            ClientInput::Queued { .. } => machine.queued(local, link),
            ClientInput::Secured { .. } => machine.secured(local, link),
            ClientInput::Bytes { bytes, .. } => {
                machine.handle(local, Input::Received { link, bytes: &bytes })
            }
            ClientInput::Refused { .. } | ClientInput::Closed { .. } => {
                connection.client_closed = true;
                self.open.remove(&(client, link));
                machine.handle(local, Input::Disconnected { link });
            }
        }
        true
    }

    /// The main links that a process uses or tries to make.
    pub(crate) fn main_links(&self, client: usize, machine: &impl Driven) -> impl Iterator<Item = ConnId> {
        let is_main = move |(of, link)| of == client && machine.role(link) == Some(LinkRole::Main);
        self.open.iter().filter(move |(name, _)| is_main(**name)).map(|(_, conn)| *conn)
    }
}

impl World {
    /// How every process is configured.
    pub(crate) fn core_config(&self) -> CoreConfig {
        let mut config = CoreConfig::new(self.endpoints());
        config.uses_relays = self.options.followers_relay;
        if self.options.endless_dials {
            // A lease that runs out shortens every wait, but not below `backoff_min`.
            (config.dial_timeout, config.backoff_min) = (Duration::from_secs(600), Duration::from_secs(600));
        }
        config
    }

    /// Dials, sends and hangs up for a process until it has an event for its application. `machine` finds the process.
    pub(crate) fn next_event<M: Driven + ?Sized>(
        &mut self,
        (client, life): (usize, u64),
        local: Time,
        machine: impl Fn(&mut World) -> Option<&mut M>,
    ) -> Result<Option<M::Event>, Violation> {
        while let Some(output) = machine(self).and_then(|machine| machine.poll(local)) {
            match output {
                Output::Dial { link, endpoint } => {
                    let relay = machine(self).and_then(|machine| machine.relay(link).cloned());
                    self.connect(Dial { client, life, link, endpoint, relay, repeats: 0 })?;
                }
                Output::Hangup { link } => {
                    if let Some(conn) = self.links.open.remove(&(client, link)) {
                        self.hang_up(conn, false);
                    }
                }
                Output::Send { link, bytes } => {
                    if let Some(&conn) = self.links.open.get(&(client, link)) {
                        self.trace.bytes(&bytes);
                        self.send_to_node(conn, NodeInput::Bytes { conn, bytes });
                    }
                }
                Output::Up { endpoint, .. } => {
                    self.trace.line(|| format!("c{client} is linked to {endpoint}"))
                }
                Output::Down { error: LinkError::Protocol(text), .. } => {
                    let rule = if self.as_watcher(client).is_some() { "W6" } else { "codec" };
                    return Err(Violation::new(rule, format!("to c{client} a node says nonsense: {text}")));
                }
                Output::Down { endpoint, error, .. } => {
                    self.trace.line(|| format!("c{client} leaves {endpoint}: {error:?}"));
                }
                Output::Event(event) => return Ok(Some(event)),
            }
        }
        if self.options.operators.is_some()
            && let Some(learned) = machine(self).map(|machine| machine.learned())
        {
            self.look_at_list((client, life), &learned)?;
        }
        Ok(None)
    }

    /// Wakes a process at a true time, unless it is `due` earlier. Returns when it is due now.
    pub(crate) fn wake_at(&mut self, (client, life): (usize, u64), at: Time, due: Time) -> Time {
        let at = at.max(self.now + Duration::from_micros(50));
        if at < due {
            self.queue.push(at, Event::Wake { client, life });
        }
        at.min(due)
    }

    /// A process dies. Its connections are reset, unless its host has failed `silent`ly.
    pub(crate) fn hang_up_all(&mut self, client: usize, silent: bool) {
        let own: Vec<_> = self.links.open.extract_if(.., |(of, _), _| *of == client).collect();
        own.into_iter().for_each(|(_, conn)| self.hang_up(conn, silent));
    }

    pub(crate) fn hang_up(&mut self, conn: ConnId, silent: bool) {
        self.links.get_mut(conn).client_closed = true;
        if !silent {
            self.send_to_node(conn, NodeInput::Closed { conn });
        }
    }
}
