//! The addresses of names, for all connections of a process. A look-up outlives whoever has begun it, so a late answer
//! serves the next attempt. The last answer stays in use while DNS fails.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// A look-up that has taken so long gets a second one beside it.
const PATIENCE: Duration = Duration::from_secs(30);
/// With more names than this, all are forgotten that are not being looked up.
const NAMES_MAX: usize = 4_096;

pub(crate) static SYSTEM: Names = Names::new(|endpoint| endpoint.to_socket_addrs().map(Iterator::collect));

pub(crate) struct Names {
    resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
    all: Mutex<BTreeMap<String, Name>>,
}

#[derive(Default)]
struct Name {
    /// The last answer that had any.
    addresses: Vec<SocketAddr>,
    /// Why the last look-up had none.
    failure: Option<String>,
    under_way: Option<LookUp>,
}

#[derive(Clone)]
pub(crate) struct LookUp {
    pub(crate) began: Instant,
    /// A forked child has a copy of this, and not its thread.
    process: u32,
    /// Closed at its end.
    end: watch::Receiver<()>,
}

impl LookUp {
    pub(crate) async fn ended(&mut self) {
        let _ = self.end.changed().await;
    }
}

impl Names {
    pub(crate) const fn new(resolve: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Names {
        Names { resolve, all: Mutex::new(BTreeMap::new()) }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Name>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The look-up that is under way, or a new one. The resolver blocks and has no timeout, so it gets a thread that no
    /// runtime waits for.
    pub(crate) fn look_up(&'static self, endpoint: &str) -> io::Result<LookUp> {
        let (mut all, process) = (self.lock(), std::process::id());
        if all.len() > NAMES_MAX {
            all.retain(|_, name| name.under_way.is_some());
        }
        let name = all.entry(endpoint.to_owned()).or_default();
        if let Some(under_way) =
            name.under_way.as_ref().filter(|it| it.process == process && it.began.elapsed() < PATIENCE)
        {
            return Ok(under_way.clone());
        }
        let ((open, end), endpoint) = (watch::channel(()), endpoint.to_owned());
        std::thread::Builder::new().name("resolver".into()).spawn(move || {
            let answer = (self.resolve)(&endpoint);
            self.lock().entry(endpoint).or_default().take(answer);
            drop(open);
        })?;
        Ok(name.under_way.insert(LookUp { began: Instant::now(), process, end }).clone())
    }

    pub(crate) fn addresses(&self, endpoint: &str) -> Vec<SocketAddr> {
        self.lock().get(endpoint).map(|name| name.addresses.clone()).unwrap_or_default()
    }

    /// What DNS has to do with a failure to connect, if anything.
    pub(crate) fn trouble(&self, endpoint: &str) -> Option<String> {
        let all = self.lock();
        let name = all.get(endpoint)?;
        let waited = name
            .under_way
            .as_ref()
            .map(|_| "the DNS lookup of the host name has not finished yet".to_owned());
        let trouble = name
            .failure
            .as_ref()
            .map(|why| format!("the DNS lookup of the host name failed: {why}"))
            .or(waited)?;
        Some(if name.addresses.is_empty() {
            trouble
        } else {
            format!("unreachable at its last known address, and {trouble}")
        })
    }
}

impl Name {
    fn take(&mut self, answer: io::Result<Vec<SocketAddr>>) {
        (self.under_way, self.failure) = (None, None);
        match answer {
            Ok(addresses) if addresses.is_empty() => {
                self.failure = Some("the answer has no addresses".to_owned())
            }
            Ok(addresses) => self.addresses = addresses,
            Err(error) => self.failure = Some(error.to_string()),
        }
    }
}
