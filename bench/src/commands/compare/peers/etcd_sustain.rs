//! etcd under a workload of `sustain`, with the same nodes, delay, clients, held keys, watches and renewals.

use std::path::Path;
use std::time::Duration;

use etcd_client::{PutOptions, Txn, TxnOp, WatchStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, interval_at};

use super::etcd::{Session, at, connect};
use super::install::Program;
use super::servers::Servers;
use super::window::{Samples, Window, gather, in_batches};
use super::{PeerError, etcd_watch, fresh_name, new_keys};
use crate::cluster::DataDir;
use crate::cluster::delay::{Delay, delayed};
use crate::cluster::others::{etcd_cluster, free_ports};
use crate::cluster::pin::Pinned;
use crate::commands::compare::results;
use crate::commands::compare::systems::SystemError;
use crate::commands::load::Workload;
use crate::commands::sustain::Plan;
use crate::driver::Mix;
use crate::error::BenchError;
use crate::idlers::one_thread;
use crate::measure::Measured;
use crate::measure::cpu::Sampler;
use crate::report::Report;

/// In seconds. Leases outlast a slow set-up, so renewals begin only after that.
const TTL: i64 = 3_600;
const WARMUP: Duration = Duration::from_secs(5);
const OBSERVER_CONNECTIONS: u32 = 20;

type Background = JoinSet<Result<(), PeerError>>;

pub(crate) fn sustain_etcd(
    program: &Path,
    plan: &Plan,
    dir: Option<&Path>,
    pins_leader: bool,
) -> Result<Report, BenchError> {
    let pinned = pins_leader.then(Pinned::new).transpose()?;
    let parent = DataDir::claim(dir)?;
    let dir = parent.below(&format!("etcd-{}", std::process::id()));
    std::fs::create_dir(dir.path()).map_err(|e| BenchError::io(dir.path().display(), e))?;
    let ports = free_ports(2 * plan.nodes)?;
    let peers = Vec::from_iter(ports[plan.nodes..].iter().map(|port| format!("127.0.0.1:{port}")));
    let network = plan.delay.map(|delay| Delay::start(&peers, delay)).transpose()?;
    let route: fn(&str) -> String = if network.is_some() { delayed } else { str::to_owned };
    let nodes = etcd_cluster(program, dir.path(), false, &ports, route)?;
    let measured = one_thread()?.block_on(async {
        let servers =
            Servers::launch(Program::Etcd(program.to_owned()), dir.path().to_owned(), nodes).await?;
        measure(&servers, plan, pinned.as_ref()).await
    });
    Ok(results::figures(&measured.map_err(SystemError::Peer)?))
}

async fn measure(servers: &Servers, plan: &Plan, pinned: Option<&Pinned>) -> Result<Measured, PeerError> {
    let (name, leader, pids) = (fresh_name()?, servers.leader().await?, servers.pids());
    let clients = in_batches((0..plan.connections).map(|_| connect(leader.clone()))).await?;
    let open = |n: u32| {
        let session = Session::open(clients[n as usize % clients.len()].clone(), TTL, name.clone(), n);
        let [locks, watches] =
            [plan.locks, plan.watches].map(|all| all / plan.sessions + u32::from(n < all % plan.sessions));
        async move { furnish(session.await?, locks, watches).await }
    };
    let (sessions, _watches): (Vec<_>, Vec<_>) =
        in_batches((0..plan.sessions).map(open)).await?.into_iter().unzip();
    let streams =
        sessions.iter().cloned().map(|mut it| async move { Ok(it.client.lease_keep_alive(it.lease).await?) });
    let (mut background, every) = (Background::new(), plan.ttl / 3);
    for (n, (mut keeper, mut replies)) in (0..).zip(in_batches(streams).await?) {
        let mut times = interval_at(Instant::now() + every * n / plan.sessions, every);
        background.spawn(async move {
            loop {
                times.tick().await;
                keeper.keep_alive().await?;
                replies.message().await?;
            }
        });
    }
    if plan.observers > 0 {
        observe(sessions[0].clone(), plan.observers, servers.endpoints(), &mut background).await?;
    }
    if let Some((pinned, node)) = pinned.zip(servers.endpoints().iter().position(|it| *it == leader)) {
        pinned.isolate(pids[node], &pids)?;
    }
    eprintln!("the set-up is done");
    let cycles = Workload::new(Mix::Cycle, plan.sessions, plan.connections, WARMUP, plan.length());
    let workload = Workload { new_keys: true, rate: plan.rate, ..cycles };
    let (window, mut tasks) = (Window::of(&workload), JoinSet::new());
    for session in sessions {
        tasks.spawn(session.cycle(Samples::new(window.clone()), new_keys(&workload, &name)?));
    }
    let measured = gather(&workload, window, tasks, &Sampler::new(&pids)).await?;
    if let Some(ended) = background.try_join_next() {
        ended.map_err(|_| PeerError::Task)??;
    }
    if servers.leader().await? != leader {
        return Err(BenchError::Lost("the leader changed".to_owned()).into());
    }
    Ok(measured)
}

/// Gives a session its held keys, and watches some of them.
async fn furnish(
    mut session: Session,
    locks: u32,
    watches: u32,
) -> Result<(Session, Option<WatchStream>), PeerError> {
    let key = |n| format!("{:x<44}", format!("{}/{n}/", session.key));
    let put = |n| TxnOp::put(key(n), "holder", Some(PutOptions::new().with_lease(session.lease)));
    session.client.txn(Txn::new().and_then(Vec::from_iter((0..locks).map(put)))).await?;
    if watches == 0 {
        return Ok((session, None));
    }
    let mut stream = session.client.watch(key(0), None).await?;
    for n in 1..watches {
        stream.watch(key(n), None).await?;
    }
    for _ in 0..watches {
        let created = stream.message().await?.filter(|reply| reply.created() && !reply.canceled());
        created.ok_or_else(|| PeerError::Answer("a watch was not created".to_owned()))?;
    }
    Ok((session, Some(stream)))
}

/// Watchers at all nodes, of one key that changes every second.
async fn observe(
    mut writer: Session,
    watchers: u32,
    nodes: &[String],
    tasks: &mut Background,
) -> Result<(), PeerError> {
    let each = watchers.div_ceil(OBSERVER_CONNECTIONS);
    let streams =
        (0..OBSERVER_CONNECTIONS).map(|n| etcd_watch::stream(at(nodes, n), writer.key.clone(), each));
    for (client, mut stream) in in_batches(streams).await? {
        tasks.spawn(async move {
            let _connection = client;
            while stream.message().await?.is_some() {}
            Err(PeerError::Answer("a watch has ended".to_owned()))
        });
    }
    tasks.spawn(async move {
        let mut seconds = interval(Duration::from_secs(1));
        loop {
            seconds.tick().await;
            writer.take().await?;
            seconds.tick().await;
            writer.leave().await?;
        }
    });
    Ok(())
}
