//! Palisade as the victim. Its clients are those of users, are given all nodes, and last through all faults.

use std::error::Error;
use std::thread;
use std::time::Duration;

use palisade_client::WatchItem;
use palisade_types::{Name, Selector};

use super::Victim;
use crate::cluster::{Cluster, READY_TIME};
use crate::commands::compare::results::PALISADE;
use crate::commands::compare::systems::SystemError;
use crate::commands::http::{Caller, Lock, Proxy};
use crate::error::{BenchError, Result};
use crate::measure::probe::{Probe, Pulse};
use crate::process::poll;
use crate::tls;

/// Between two faults. Clients take a few seconds to connect to a node that is back.
const REST: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);
/// The key of the caller, which the watcher watches.
const KEY: &str = "failover/caller";

type Ended = Result<(), Box<dyn Error>>;

pub(crate) struct Nodes<'a> {
    probes: Vec<Probe>,
    proxy: Option<Proxy>,
    cluster: &'a mut Cluster,
}

impl Nodes<'_> {
    pub(crate) fn with_clients(cluster: &mut Cluster) -> Result<Nodes<'_>> {
        let [a, b, c] = [(); 3].map(|()| cluster.endpoints());
        let mut probes = vec![
            Probe::start(PALISADE, async move |pulse| take_turns(&a, KEY, &pulse).await)?,
            Probe::start("Palisade waiter", async move |pulse| {
                let rival = || take_turns(&b, "failover/waiter", &pulse);
                tokio::try_join!(rival(), rival()).map(drop)
            })?,
            Probe::start("Palisade watcher", async move |pulse| watch(&c, &pulse).await)?,
        ];
        // The benchmark's proxies speak no TLS.
        let proxy = tls::current().is_none().then(|| Proxy::start(cluster)).transpose()?;
        if let Some(address) = proxy.as_ref().map(|proxy| proxy.address.clone()) {
            probes
                .push(Probe::start("Palisade by HTTP", async move |pulse| by_http(&address, &pulse).await)?);
        }
        Ok(Nodes { probes, proxy, cluster })
    }

    /// The leader, once all nodes are in its term.
    fn agreed_leader(&self) -> Result<usize> {
        let agreed = || {
            let (leader, term) = (self.cluster.leader()?, |node| self.term(node).ok());
            (0..self.cluster.endpoints().len()).all(|node| term(node) == term(leader)).then_some(leader)
        };
        poll(READY_TIME, POLL, agreed).ok_or_else(|| BenchError::NoLeader(self.cluster.endpoints()))
    }
}

impl Victim for Nodes<'_> {
    fn settle(&mut self) -> Result<usize, SystemError> {
        self.agreed_leader()?;
        thread::sleep(REST);
        Ok(self.agreed_leader()?)
    }

    fn probes(&self) -> &[Probe] {
        &self.probes
    }

    fn pids(&self) -> Vec<u32> {
        self.cluster.pids().into_iter().chain(self.proxy.as_ref().map(Proxy::pid)).collect()
    }

    fn restart(&mut self, node: usize) -> Result<(), SystemError> {
        self.cluster.kill(node);
        Ok(self.cluster.start(node)?)
    }

    fn term(&self, leader: usize) -> Result<u64, SystemError> {
        Ok(self.cluster.metric(leader, "palisade_term")?)
    }
}

/// Of two clients that do this with one key, one is always queued.
async fn take_turns(endpoints: &[String], key: &str, pulse: &Pulse) -> Ended {
    let session =
        palisade_client::Client::connect(tls::config(endpoints))?.session().owner("failover").open().await?;
    loop {
        let guard = session.fenced(key, key).acquire().await?;
        pulse.granted().await;
        guard.release().await?;
    }
}

async fn watch(endpoints: &[String], pulse: &Pulse) -> Ended {
    let client = palisade_client::Client::connect(tls::config(endpoints))?;
    let mut watch = client.watch(Selector::Key(Name::new(KEY)?)).start();
    loop {
        if let WatchItem::Change { .. } = watch.next().await? {
            pulse.beat();
        }
    }
}

async fn by_http(address: &str, pulse: &Pulse) -> Result<()> {
    let mut caller = Caller::connect(address).await?;
    let mut lock = Lock::open(&mut caller, 0).await?;
    loop {
        lock.acquire(&mut caller).await?;
        pulse.granted().await;
        lock.release(&mut caller).await?;
    }
}
