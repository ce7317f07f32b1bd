//! ZooKeeper: a session is a connection, always; a lock is an ephemeral node.

use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error, SessionState};

use super::window::{Samples, Window, gather, in_batches};
use super::{PeerError, failover, fresh_name, new_keys};
use crate::commands::load::Workload;
use crate::driver::Mix;
use crate::keys::NewKeys;
use crate::measure::Measured;
use crate::measure::cpu::Sampler;
use crate::measure::probe::Pulse;

/// The client renews by itself, well before this.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// What a node may take to answer a four-letter word.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Does the workload: connections go to the endpoints in turn. Tasks that share one share its session too.
pub(crate) async fn run(
    workload: &Workload,
    endpoints: &[String],
    sampler: &Sampler,
) -> Result<Measured, PeerError> {
    if matches!(workload.mix, Mix::Renew | Mix::Write) {
        return Err(PeerError::NoSuchWorkload("ZooKeeper"));
    }
    let root = format!("/{}", fresh_name()?);
    let first = connect(&endpoints[0]).await?;
    first.create(&root, b"", &options(CreateMode::Persistent)).await?;
    let open = |n| Session::open(endpoints.to_vec(), root.clone(), n);
    let opened = in_batches((0..workload.connections).map(open)).await?;
    let task = |(n, shared): (u32, &Session)| Session { key: format!("{root}/{n}"), ..shared.clone() };
    let sessions: Vec<Session> = (0..workload.sessions).zip(opened.iter().cycle()).map(task).collect();
    if workload.mix == Mix::Read {
        in_batches(sessions.iter().cloned().map(Session::put)).await?;
    }
    let window = Window::of(workload);
    let mut tasks = JoinSet::new();
    for session in sessions {
        let samples = Samples::new(window.clone());
        match workload.mix {
            Mix::Cycle => tasks.spawn(session.cycle(samples, new_keys(workload, &root)?)),
            Mix::Contend => tasks.spawn(session.contend(samples)),
            Mix::Read => tasks.spawn(session.read(samples)),
            Mix::Renew | Mix::Write | Mix::Session => tasks.spawn(session.open_and_close(samples)),
        };
    }
    let measured = gather(workload, window, tasks, sampler).await?;
    in_batches(opened.into_iter().map(|s| close(s.client))).await?;
    Ok(measured)
}

/// A session with an ephemeral node, until it ends.
pub(super) async fn idle(endpoint: &str, key: &str, holds: &dyn Fn()) -> Result<(), PeerError> {
    let client = connect(endpoint).await?;
    let mut state = client.state_watcher();
    client.create(&format!("/{key}"), b"holder", &options(CreateMode::Ephemeral)).await?;
    holds();
    while !state.changed().await.is_terminated() {}
    Err(PeerError::Answer("the session has ended".to_owned()))
}

/// The node that leads, by its client endpoint; an error while there is none, or one is not serving.
pub(crate) async fn leader(endpoints: &[String]) -> Result<String, PeerError> {
    let mut found = None;
    for endpoint in endpoints {
        match said(endpoint, "Mode: ").await?.as_str() {
            "leader" => found = Some(endpoint.clone()),
            "follower" => {}
            other => return Err(PeerError::Answer(format!("{endpoint} is {other:?}"))),
        }
    }
    found.ok_or_else(|| PeerError::Answer("no node leads".to_owned()))
}

/// A session with one write, through one node.
pub(crate) async fn probe(endpoint: &str) -> Result<(), PeerError> {
    let client = connect(endpoint).await?;
    client.create(&format!("/{}", fresh_name()?), b"", &options(CreateMode::Ephemeral)).await?;
    close(client).await
}

/// The upper half of the number of the newest transaction.
pub(super) async fn epoch(endpoint: &str) -> Result<u64, PeerError> {
    let zxid = said(endpoint, "Zxid: 0x").await?;
    u64::from_str_radix(&zxid, 16).map(|zxid| zxid >> 32).map_err(|_| PeerError::Answer(zxid))
}

/// Cycles through a failover. Nodes close all connections for an election, and the client makes a new one.
pub(super) async fn persist(endpoints: &[String], pulse: &Pulse) -> Result<(), PeerError> {
    let (client, name) = (connect(&endpoints.join(",")).await?, fresh_name()?);
    let (path, ephemeral) = (|number| format!("/{name}-{number}"), options(CreateMode::Ephemeral));
    let take = async |n| Ok(client.create(&path(n), b"holder", &ephemeral).await.map(drop)?);
    failover::persist(pulse, take, async |n| Ok(client.delete(&path(n), None).await?)).await
}

/// The rest of a line of a node's answer to the four-letter word `srvr`.
async fn said(endpoint: &str, label: &str) -> Result<String, PeerError> {
    let ask = async {
        let mut stream = TcpStream::connect(endpoint).await?;
        stream.write_all(b"srvr").await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        Ok::<_, PeerError>(answer)
    };
    let late = |_| PeerError::Answer(format!("{endpoint} does not answer"));
    let answer = tokio::time::timeout(TIMEOUT, ask).await.map_err(late)??;
    let value = answer.lines().find_map(|line| line.strip_prefix(label));
    Ok(value.unwrap_or("not serving").to_owned())
}

fn options(mode: CreateMode) -> CreateOptions<'static> {
    mode.with_acls(Acls::anyone_all())
}

async fn connect(endpoint: &str) -> Result<Client, PeerError> {
    Ok(Client::connector().with_session_timeout(SESSION_TIMEOUT).connect(endpoint).await?)
}

/// Drops the last handle of a session and waits until it is closed.
async fn close(client: Client) -> Result<(), PeerError> {
    let mut state = client.state_watcher();
    drop(client);
    let closed = async { while state.changed().await != SessionState::Closed {} };
    let late = |_| PeerError::Answer("a session does not close".to_owned());
    tokio::time::timeout(SESSION_TIMEOUT, closed).await.map_err(late)
}

#[derive(Clone)]
struct Session {
    client: Client,
    endpoint: String,
    root: String,
    key: String,
}

impl Session {
    async fn open(endpoints: Vec<String>, root: String, n: u32) -> Result<Session, PeerError> {
        let endpoint = endpoints[n as usize % endpoints.len()].clone();
        let client = connect(&endpoint).await?;
        // The node may be behind the one where the root was created.
        client.sync("/").await?;
        Ok(Session { client, endpoint, key: format!("{root}/{n}"), root })
    }

    async fn put(self) -> Result<(), PeerError> {
        self.client.create(&self.key, b"holder", &options(CreateMode::Ephemeral)).await?;
        Ok(())
    }

    async fn cycle(mut self, mut samples: Samples, mut keys: Option<NewKeys>) -> Result<Samples, PeerError> {
        let ephemeral = options(CreateMode::Ephemeral);
        while let Some(asked) = samples.next().await {
            if let Some(keys) = &mut keys {
                keys.next().clone_into(&mut self.key);
            }
            self.client.create(&self.key, b"holder", &ephemeral).await?;
            samples.record(asked);
            self.client.delete(&self.key, None).await?;
        }
        Ok(samples)
    }

    /// The recipe of ZooKeeper's manual: a numbered node each, and a watch on the one before.
    async fn contend(self, mut samples: Samples) -> Result<Samples, PeerError> {
        let prefix = format!("{}/line-", self.root);
        let numbered = options(CreateMode::EphemeralSequential);
        while samples.is_open() {
            let asked = Instant::now();
            let (_, number) = self.client.create(&prefix, b"holder", &numbered).await?;
            let name = format!("line-{number}");
            while let Some(before) = self.before(&name).await? {
                let (there, watcher) = self.client.check_and_watch_stat(&before).await?;
                if there.is_some() {
                    watcher.changed().await;
                }
            }
            samples.record(asked);
            self.client.delete(&format!("{}/{name}", self.root), None).await?;
        }
        Ok(samples)
    }

    /// The path of the node before `name` in the line, if there is one.
    async fn before(&self, name: &str) -> Result<Option<String>, PeerError> {
        let line = self.client.list_children(&self.root).await?;
        if !line.iter().any(|other| other == name) {
            return Err(PeerError::ZooKeeper(Error::NoNode));
        }
        let before = line.iter().filter(|other| other.as_str() < name).max();
        Ok(before.map(|other| format!("{}/{other}", self.root)))
    }

    /// The sync and the read leave together: a session's requests are served in order.
    async fn read(self, mut samples: Samples) -> Result<Samples, PeerError> {
        while samples.is_open() {
            let asked = Instant::now();
            let (synced, read) = tokio::join!(self.client.sync(&self.key), self.client.get_data(&self.key));
            synced?;
            read?;
            samples.record(asked);
        }
        Ok(samples)
    }

    async fn open_and_close(self, mut samples: Samples) -> Result<Samples, PeerError> {
        while samples.is_open() {
            let asked = Instant::now();
            let client = connect(&self.endpoint).await?;
            samples.record(asked);
            close(client).await?;
        }
        Ok(samples)
    }
}
