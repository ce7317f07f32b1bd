//! The bugs of the team at fault. Each repeats its mistake until the round ends, whatever the cluster answers.

use std::any::Any;
use std::convert::Infallible;
use std::time::Duration;

use clap::ValueEnum;
use palisade_client::{Client, Selector, Session};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::{JoinSet, LocalSet};

use super::{Team, failed};
use crate::error::Result;
use crate::idlers::one_thread;

const LARGE_VALUE: [u8; 16_000] = [b'x'; 16_000];

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Bug {
    /// Creates clients, and never closes them.
    Connections,
    /// Opens sessions, and never closes them.
    Sessions,
    /// Takes locks, and never releases them.
    Locks,
    /// Starts watches, and never ends them.
    Watches,
    /// Starts watches at the HTTP ports with two tokens, and never ends them.
    HttpWatches,
    /// Runs ever more slots of a thousand jobs.
    JobSlots,
    /// Makes a new job name for each request.
    JobNames,
    /// Stores ever more large values.
    LargeValues,
    /// Overwrites one key with large values.
    Overwrites,
    /// Lists its keys without a pause.
    ListingLoop,
    /// Retries a refused request without a pause.
    RetryLoop,
    /// Connects with a revoked token again and again.
    RevokedToken,
}

impl Bug {
    /// How many tasks make the mistake, and how long each pauses between two mistakes.
    fn pace(self) -> (usize, Duration) {
        match self {
            Bug::Connections | Bug::RevokedToken => (4, Duration::from_millis(40)),
            Bug::HttpWatches => (8, Duration::from_millis(20)),
            Bug::ListingLoop | Bug::RetryLoop => (64, Duration::ZERO),
            _ => (32, Duration::from_millis(20)),
        }
    }

    /// Makes the mistake once, and returns what it leaks.
    async fn commit(self, team: &Team, client: &Client, session: &Session, n: usize) -> Option<Box<dyn Any>> {
        let run = |job, slot: usize| {
            session.job(team.key(job), slot.to_string()).run(async |_| Ok::<_, Infallible>(()))
        };
        match self {
            Bug::Connections => {
                let mut watch = team.connect().ok()?.watch(Selector::key(&team.key(n)).ok()?).start();
                drop(tokio::time::timeout(Duration::from_millis(100), watch.started()).await);
                return Some(Box::new(watch));
            }
            Bug::Sessions => return Some(Box::new(client.session().open().await.ok()?)),
            Bug::Locks => {
                return Some(Box::new(session.fenced(team.key(n), team.key(n)).acquire().await.ok()?));
            }
            Bug::Watches => {
                let mut watch = client.watch(Selector::key(&team.key(n)).ok()?).start();
                watch.started().await.ok()?;
                return Some(Box::new(watch));
            }
            Bug::HttpWatches => {
                let mut caller = team.caller(n).await.ok()?;
                caller.stream("/v1/watch", &json!({ "key": team.key(n) }).to_string()).await.ok()?;
                return Some(Box::new(caller));
            }
            Bug::JobSlots => drop(run(n % 1_000, n / 1_000).await),
            Bug::JobNames => drop(run(n, 0).await),
            Bug::LargeValues => drop(session.write().set(team.key(n), LARGE_VALUE).commit().await),
            Bug::Overwrites => drop(session.write().set(team.key("state"), LARGE_VALUE).commit().await),
            Bug::ListingLoop => drop(client.list(&team.key("")).await),
            Bug::RetryLoop => drop(session.advisory("teams/misspelled/key").try_acquire().await),
            Bug::RevokedToken => drop(team.connect_revoked().ok()?.session().open().await),
        }
        None
    }
}

async fn repeat(bug: Bug, team: Team, client: Client, task: usize) -> Result<()> {
    let ((tasks, pause), mut leaked) = (bug.pace(), Vec::new());
    let session = client.session().open().await.map_err(failed)?;
    for n in (task..).step_by(tasks) {
        leaked.extend(bug.commit(&team, &client, &session, n).await);
        if pause.is_zero() { tokio::task::yield_now().await } else { tokio::time::sleep(pause).await }
    }
    Ok(())
}

pub(super) fn run(bug: Option<Bug>, team: &Team, mut is_stopped: watch::Receiver<bool>) -> Result<()> {
    let Some(bug) = bug else { return Ok(()) };
    LocalSet::new().block_on(&one_thread()?, async {
        let (mut tasks, mut client) = (JoinSet::new(), team.connect()?);
        for task in 0..bug.pace().0 {
            // One connection can have only a thousand watches.
            if bug == Bug::Watches {
                client = team.connect()?;
            }
            tasks.spawn_local(repeat(bug, team.clone(), client.clone(), task));
        }
        tokio::select! {
            Some(ended) = tasks.join_next() => ended.map_err(failed)?,
            _ = is_stopped.changed() => Ok(()),
        }
    })
}
