//! The addresses of the peers' names. The last answer serves while DNS is slow or down: a wrong address does no harm,
//! because the hellos tell who is met there.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use palisade_types::Time;

use crate::inbox::{Event, Inbox};
use crate::process::affinity;

/// A look-up that has taken so long gets a second one beside it.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Names {
    all: BTreeMap<String, Name>,
    inbox: Arc<Inbox>,
}

#[derive(Default)]
struct Name {
    addresses: Vec<SocketAddr>,
    /// Why the last look-up had none.
    failure: Option<String>,
    /// When the look-up began that is under way.
    asked: Option<Time>,
}

impl Names {
    /// Look-ups report to `inbox`.
    pub(super) fn new(inbox: Arc<Inbox>) -> Names {
        Names { all: BTreeMap::new(), inbox }
    }

    /// Begins a look-up of `HOST:PORT` unless one is under way, and returns when that began.
    pub(super) fn look_up(&mut self, address: &str, now: Time) -> Time {
        let name = self.all.entry(address.to_owned()).or_default();
        if let Some(asked) = name.asked.filter(|asked| now < *asked + PATIENCE) {
            return asked;
        }
        // The resolver blocks: it gets a thread of its own for each look-up, and they are rare.
        let (address, inbox) = (address.to_owned(), Arc::clone(&self.inbox));
        let look_up = move || {
            affinity::unpin();
            let result = address.to_socket_addrs().map(Iterator::collect).map_err(|e| e.to_string());
            inbox.send(Event::Resolved { address, result });
        };
        match std::thread::Builder::new().name("resolver".into()).spawn(look_up) {
            Ok(_) => name.asked = Some(now),
            Err(error) => name.failure = Some(format!("cannot start a thread for the lookup: {error}")),
        }
        now
    }

    pub(super) fn on_resolved(&mut self, address: &str, result: Result<Vec<SocketAddr>, String>) {
        let Some(name) = self.all.get_mut(address) else { return };
        (name.asked, name.failure) = (None, None);
        match result {
            Ok(addresses) if addresses.is_empty() => {
                name.failure = Some("the DNS response has no addresses".to_owned())
            }
            Ok(addresses) => name.addresses = addresses,
            Err(why) => name.failure = Some(why),
        }
    }

    /// The peer of this name has dialled from there. That serves a node which has started while DNS is down.
    pub(super) fn on_seen(&mut self, address: &str, at: IpAddr) {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        if let Some(name) = self.all.get_mut(address).filter(|name| name.addresses.is_empty()) {
            name.addresses.extend(port.map(|port| SocketAddr::new(at.to_canonical(), port)));
        }
    }

    /// The address whose turn it is.
    ///
    /// # Errors
    /// Why none is known.
    pub(super) fn address(&self, address: &str, turn: usize) -> Result<SocketAddr, String> {
        match self.all.get(address) {
            Some(Name { addresses, .. }) if !addresses.is_empty() => Ok(addresses[turn % addresses.len()]),
            Some(Name { failure: Some(why), .. }) => {
                Err(format!("cannot resolve the peer's host name: {why}"))
            }
            _ => Err("DNS has not answered for the peer's host name yet".to_owned()),
        }
    }

    pub(super) fn retain(&mut self, is_in_use: impl Fn(&String) -> bool) {
        self.all.retain(|address, _| is_in_use(address));
    }
}
