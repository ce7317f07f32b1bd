//! The teams without a bug. Each holds a lock, takes new fenced locks at a steady rate, and keeps using every resource
//! that another team could use up.

use std::convert::Infallible;
use std::error::Error;
use std::time::{Duration, Instant};

use palisade_client::{Selector, Session};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{MissedTickBehavior, interval};

use super::{NODES, Team, failed};
use crate::error::Result;
use crate::idlers::one_thread;
use crate::measure::histogram;
use crate::report::{Report, quantile_ms, report};

const CYCLE_EVERY: Duration = Duration::from_millis(20);
const VISIT_EVERY: Duration = Duration::from_secs(2);

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Default)]
struct Seen {
    latencies_us: Vec<u64>,
    refused: u64,
    lost: u64,
}

/// A new process starts, watches a key, stores a value and runs a new slot of a job.
async fn visit(team: &Team, number: u64) -> Outcome {
    let client = team.connect()?;
    client.watch(Selector::key(&team.key("mode"))?).start().started().await?;
    let session = client.session().open().await?;
    session.write().set(team.key(format_args!("visits/{number}")), "x").commit().await?;
    session.job(team.key("nightly"), number.to_string()).run(async |_| Ok::<_, Infallible>(())).await?;
    Ok(session.close().await?)
}

/// An HTTP client takes a lock, and closes its session. As the libraries do, it tries the next port if a node is down.
async fn visit_by_http(team: &Team, number: u64) -> Outcome {
    let key = team.key(format_args!("reports/{number}"));
    // With the same secret, an attempt at another port finds the session of the first.
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(failed)?;
    let open = json!({ "ttl_ms": 10_000, "secret": format!("{:032x}", u128::from_le_bytes(secret)) });
    let acquire = json!({ "key": key, "resource": key, "open": open }).to_string();
    let attempt = async |port| {
        let mut caller = team.caller(port).await.ok()?;
        let (status, answer) = caller.post("/v1/locks/acquire", &acquire).await.ok()?;
        Some((caller, status, answer))
    };
    for port in (number as usize..).take(NODES) {
        let Some((mut caller, status, answer)) = attempt(port).await else { continue };
        let granted: Value = serde_json::from_str(&answer)?;
        if status != 200 || granted["state"] != "granted" {
            return Err(answer.into());
        }
        // If this node is killed now, the session expires.
        drop(caller.post("/v1/sessions/close", &json!({ "session": granted["session"] }).to_string()).await);
        return Ok(());
    }
    Err("no HTTP port has answered".into())
}

async fn cycle(team: &Team, session: &Session, number: u64) -> Outcome<Duration> {
    let (key, began) = (team.key(format_args!("orders/{number}")), Instant::now());
    let guard = session.fenced(&key, &key).acquire().await?;
    let waited = began.elapsed();
    guard.release().await?;
    Ok(waited)
}

/// Repeats a step until the round ends. Returns the results, and the number of failures.
async fn repeat<T, F: Future<Output = Outcome<T>>>(
    every: Duration,
    is_stopped: &watch::Receiver<bool>,
    step: impl Fn(u64) -> F,
) -> (Vec<T>, u64) {
    let (mut ticks, mut results, mut failures) = (interval(every), Vec::new(), 0);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while matches!(is_stopped.has_changed(), Ok(false)) {
        ticks.tick().await;
        match step(results.len() as u64 + failures).await {
            Ok(result) => results.push(result),
            Err(error) => {
                eprintln!("palisade-bench: a team without a bug has failed: {error}");
                failures += 1;
            }
        }
    }
    (results, failures)
}

async fn work(team: Team, is_stopped: watch::Receiver<bool>) -> Outcome<Seen> {
    let session = team.connect()?.session().open().await?;
    let primary = session.fenced(team.key("primary"), team.key("database")).acquire().await?;
    let ((waits, failed_cycles), (_, failed_visits), (_, failed_calls)) = tokio::join!(
        repeat(CYCLE_EVERY, &is_stopped, |number| cycle(&team, &session, number)),
        repeat(VISIT_EVERY, &is_stopped, |number| visit(&team, number)),
        repeat(VISIT_EVERY, &is_stopped, |number| visit_by_http(&team, number)),
    );
    Ok(Seen {
        latencies_us: waits.iter().map(|wait| wait.as_micros() as u64).collect(),
        refused: failed_cycles + failed_visits + failed_calls,
        lost: (!primary.is_valid()).into(),
    })
}

pub(super) fn run(teams: &[Team], is_stopped: watch::Receiver<bool>) -> Result<Report> {
    let all = LocalSet::new().block_on(&one_thread()?, async {
        let mut tasks = JoinSet::new();
        for team in teams {
            tasks.spawn_local(work(team.clone(), is_stopped.clone()));
        }
        tasks.join_all().await
    });
    let all = all.into_iter().collect::<Outcome<Vec<_>>>().map_err(failed)?;
    let latency = histogram(all.iter().flat_map(|seen| seen.latencies_us.iter().copied()));
    Ok(report! {
        "cycles": latency.len(),
        "p99_ms": quantile_ms(&latency, 0.99),
        "refused": all.iter().map(|seen| seen.refused).sum::<u64>(),
        "lost": all.iter().map(|seen| seen.lost).sum::<u64>(),
    })
}
