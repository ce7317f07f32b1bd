//! etcd: a session is a lease; sessions share HTTP/2 connections, or have one each.

use std::time::Instant;

use etcd_client::{
    Certificate, Client, Compare, CompareOp, ConnectOptions, Identity, LockOptions, PutOptions, TlsOptions,
    Txn, TxnOp,
};
use tokio::task::JoinSet;

use super::window::{Samples, Window, gather, in_batches, lifetime};
use super::{PeerError, RENEW_EVERY, failover, fresh_name, new_keys};
use crate::commands::load::Workload;
use crate::driver::{Mix, WRITTEN_VALUE};
use crate::keys::NewKeys;
use crate::measure::Measured;
use crate::measure::cpu::Sampler;
use crate::measure::probe::Pulse;
use crate::tls;

/// In seconds. It outlasts a failover without a renewal.
const FAILOVER_TTL: i64 = 120;

/// Does the workload: connections go to the endpoints in turn, sessions to the connections in turn.
pub(crate) async fn run(
    workload: &Workload,
    endpoints: &[String],
    sampler: &Sampler,
) -> Result<Measured, PeerError> {
    let name = fresh_name()?;
    let clients = in_batches((0..workload.connections).map(|n| connect(at(endpoints, n)))).await?;
    let ttl = lifetime(workload).as_secs() as i64;
    let open = |n| Session::open(clients[n as usize % clients.len()].clone(), ttl, name.clone(), n);
    let sessions = in_batches((0..workload.sessions).map(open)).await?;
    if workload.mix == Mix::Read {
        in_batches(sessions.iter().cloned().map(Session::put)).await?;
    }
    let window = Window::of(workload);
    let mut tasks = JoinSet::new();
    for session in sessions.iter().cloned() {
        let samples = Samples::new(window.clone());
        match workload.mix {
            Mix::Cycle => tasks.spawn(session.cycle(samples, new_keys(workload, &name)?)),
            Mix::Contend => tasks.spawn(session.contend(samples, name.clone())),
            Mix::Read => tasks.spawn(session.read(samples)),
            Mix::Renew => tasks.spawn(session.renew(samples)),
            Mix::Session => tasks.spawn(session.open_and_close(samples, ttl)),
            Mix::Write => tasks.spawn(session.write(samples)),
        };
    }
    let measured = gather(workload, window, tasks, sampler).await?;
    in_batches(sessions.into_iter().map(Session::close)).await?;
    Ok(measured)
}

/// A lease with a key, kept alive for ever. Renewals that a failover swallows are made up for by the next.
pub(super) async fn idle(endpoint: String, key: String, holds: &dyn Fn()) -> Result<(), PeerError> {
    let mut session = Session::open(connect(endpoint).await?, FAILOVER_TTL, key, 0).await?;
    session.take().await?;
    holds();
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        // A stream begins with a renewal.
        let renewed = tokio::time::timeout(RENEW_EVERY, session.client.lease_keep_alive(session.lease)).await;
        if let Ok(Err(gone @ etcd_client::Error::LeaseKeepAliveError(_))) = renewed {
            return Err(gone.into());
        }
    }
}

/// The node that leads, by its client endpoint; an error while there is none, or one does not answer.
pub(crate) async fn leader(endpoints: &[String]) -> Result<String, PeerError> {
    let mut found = None;
    for endpoint in endpoints {
        let status = connect(endpoint.clone()).await?.status().await?;
        let own = status.header().map(etcd_client::ResponseHeader::member_id);
        if own == Some(status.leader()) {
            found = Some(endpoint.clone());
        }
    }
    found.ok_or_else(|| PeerError::Answer("no node leads".to_owned()))
}

/// One write through one node.
pub(crate) async fn probe(endpoint: &str) -> Result<(), PeerError> {
    connect(endpoint.to_owned()).await?.put("probe", "", None).await?;
    Ok(())
}

pub(super) async fn term(endpoint: &str) -> Result<u64, PeerError> {
    Ok(connect(endpoint.to_owned()).await?.status().await?.raft_term())
}

/// Cycles through a failover. The client stays at one node, which passes its requests on to any leader.
pub(super) async fn persist(endpoints: &[String], pulse: &Pulse) -> Result<(), PeerError> {
    let session = Session::open(connect(at(endpoints, 0)).await?, FAILOVER_TTL, fresh_name()?, 0).await?;
    let numbered = |number| Session { key: format!("{}/{number}", session.key), ..session.clone() };
    failover::persist(pulse, async |n| numbered(n).take().await, async |n| numbered(n).leave().await).await
}

pub(super) fn at(endpoints: &[String], n: u32) -> String {
    endpoints[n as usize % endpoints.len()].clone()
}

/// A connection of its own; the client dials at its first call.
pub(super) async fn connect(endpoint: String) -> Result<Client, PeerError> {
    let Some(settings) = tls::current() else {
        return Ok(Client::connect([format!("http://{endpoint}")], None).await?);
    };
    let [trusted, own, key] = tls::files(&settings.dir).map(std::fs::read);
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(trusted?))
        .identity(Identity::from_pem(own?, key?));
    Ok(Client::connect([format!("https://{endpoint}")], Some(ConnectOptions::new().with_tls(tls))).await?)
}

#[derive(Clone)]
pub(super) struct Session {
    pub(super) client: Client,
    pub(super) lease: i64,
    pub(super) key: String,
}

impl Session {
    pub(super) async fn open(
        mut client: Client,
        ttl: i64,
        name: String,
        n: u32,
    ) -> Result<Session, PeerError> {
        let lease = client.lease_grant(ttl, None).await?.id();
        Ok(Session { client, lease, key: format!("{name}/{n}") })
    }

    async fn close(mut self) -> Result<(), PeerError> {
        self.client.lease_revoke(self.lease).await?;
        Ok(())
    }

    async fn put(mut self) -> Result<(), PeerError> {
        let options = PutOptions::new().with_lease(self.lease);
        self.client.put(self.key, "holder", Some(options)).await?;
        Ok(())
    }

    /// The lock without a queue: the key is created if nobody has it, bound to the lease.
    pub(super) async fn take(&mut self) -> Result<(), PeerError> {
        let free = Compare::create_revision(self.key.clone(), CompareOp::Equal, 0);
        let options = PutOptions::new().with_lease(self.lease);
        let take = TxnOp::put(self.key.clone(), "holder", Some(options));
        let answer = self.client.txn(Txn::new().when([free]).and_then([take])).await?;
        if !answer.succeeded() {
            return Err(PeerError::Answer(format!("{} is held by another", self.key)));
        }
        Ok(())
    }

    pub(super) async fn leave(&mut self) -> Result<(), PeerError> {
        self.client.delete(self.key.clone(), None).await?;
        Ok(())
    }

    pub(super) async fn cycle(
        mut self,
        mut samples: Samples,
        mut keys: Option<NewKeys>,
    ) -> Result<Samples, PeerError> {
        while let Some(asked) = samples.next().await {
            if let Some(keys) = &mut keys {
                keys.next().clone_into(&mut self.key);
            }
            self.take().await?;
            samples.record(asked);
            self.leave().await?;
        }
        Ok(samples)
    }

    /// The lock with a queue: etcd's own Lock service.
    async fn contend(mut self, mut samples: Samples, name: String) -> Result<Samples, PeerError> {
        while samples.is_open() {
            let asked = Instant::now();
            let options = LockOptions::new().with_lease(self.lease);
            let held = self.client.lock(name.clone(), Some(options)).await?;
            samples.record(asked);
            self.client.unlock(held.key()).await?;
        }
        Ok(samples)
    }

    /// Compare-and-set of a key without a lease. The revision of an absent key is 0.
    async fn write(mut self, mut samples: Samples) -> Result<Samples, PeerError> {
        let mut revision = 0;
        while samples.is_open() {
            let asked = Instant::now();
            let unchanged = Compare::mod_revision(self.key.clone(), CompareOp::Equal, revision);
            let put = TxnOp::put(self.key.clone(), WRITTEN_VALUE, None);
            let answer = self.client.txn(Txn::new().when([unchanged]).and_then([put])).await?;
            let Some(header) = answer.header().filter(|_| answer.succeeded()) else {
                return Err(PeerError::Answer(format!("{} was changed by another", self.key)));
            };
            revision = header.revision();
            samples.record(asked);
        }
        Ok(samples)
    }

    /// A Range is linearizable unless it asks not to be.
    async fn read(mut self, mut samples: Samples) -> Result<Samples, PeerError> {
        while samples.is_open() {
            let asked = Instant::now();
            let answer = self.client.get(self.key.clone(), None).await?;
            if answer.kvs().len() != 1 {
                return Err(PeerError::Answer(format!("{} is not there", self.key)));
            }
            samples.record(asked);
        }
        Ok(samples)
    }

    async fn renew(mut self, mut samples: Samples) -> Result<Samples, PeerError> {
        let (mut keeper, mut answers) = self.client.lease_keep_alive(self.lease).await?;
        while samples.is_open() {
            let asked = Instant::now();
            keeper.keep_alive().await?;
            let answer = answers.message().await?;
            if answer.is_none_or(|a| a.ttl() <= 0) {
                return Err(PeerError::Answer("the lease is gone".to_owned()));
            }
            samples.record(asked);
        }
        Ok(samples)
    }

    async fn open_and_close(mut self, mut samples: Samples, ttl: i64) -> Result<Samples, PeerError> {
        while samples.is_open() {
            let asked = Instant::now();
            let lease = self.client.lease_grant(ttl, None).await?.id();
            samples.record(asked);
            self.client.lease_revoke(lease).await?;
        }
        Ok(samples)
    }
}
