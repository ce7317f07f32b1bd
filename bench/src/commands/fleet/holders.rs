//! Clients whose sessions hold a lock each and do nothing else: what becomes of them when the leader is killed.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use palisade_client::{AcquireError, Cause, Client, Guard, LostReason, Session};
use palisade_types::Time;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use super::child::{EndOfRound, READY};
use super::messages::{HolderJob, HolderOutcome, Timeline};
use super::now;
use crate::error::{BenchError, Result};
use crate::tls;

/// Clients of a process that begin at the same time, so that the opening is no storm by itself.
const OPENING_AT_ONCE: usize = 100;
/// How long a client may take until its sessions hold their locks.
const OPENING_TIME: Duration = Duration::from_secs(120);
/// Before another try.
const RETRY: Duration = Duration::from_millis(100);

/// Opens the sessions, holds the locks until the round is over, and says what became of them.
pub(super) async fn run(job: &HolderJob, end: EndOfRound) -> Result<HolderOutcome> {
    let (room, start) = (Arc::new(Semaphore::new(OPENING_AT_ONCE)), Instant::now());
    let mut beginning = Vec::new();
    for n in 0..job.clients {
        sleep_until(start + Duration::from_secs_f64(f64::from(n) / job.begin_per_s)).await;
        let permit = room.clone().acquire_owned().await;
        let client = begin(job.clone(), job.first + n, end.clone());
        beginning.push(tokio::spawn(async move {
            let begun = client.await;
            drop(permit);
            begun
        }));
    }
    let mut holders = Vec::new();
    for client in beginning {
        holders.extend(client.await.map_err(|_| BenchError::Thread)??);
    }
    println!("{READY}");
    let mut outcome = HolderOutcome::default();
    for holder in holders {
        outcome.add(holder.await.map_err(|_| BenchError::Thread)??);
    }
    Ok(outcome)
}

/// Tracks a session to the end of the round.
type Tracker = JoinHandle<Result<HolderOutcome>>;

/// Starts a client; returns when each of its sessions holds its lock.
async fn begin(job: HolderJob, number: u32, end: EndOfRound) -> Result<Vec<Tracker>> {
    let failed = |e: &dyn ToString| BenchError::Clients(e.to_string());
    let client = tls::client(&job.endpoints).map_err(|e| failed(&e))?;
    let deadline = Instant::now() + OPENING_TIME;
    let mut trackers = Vec::new();
    for n in 0..job.sessions_per_client {
        let key = format!("fleet/{number}/{n}");
        let (session, guard) = loop {
            match hold(&client, &key, job.ttl).await {
                Ok(holder) => break holder,
                Err(error) if Instant::now() >= deadline => return Err(failed(&error)),
                Err(_) => sleep(RETRY).await,
            }
        };
        trackers.push(tokio::spawn(track(session, guard, end.clone())));
    }
    Ok(trackers)
}

async fn hold(client: &Client, key: &str, ttl: Duration) -> Result<(Session, Guard), AcquireError> {
    let session = client.session().ttl(ttl).owner("fleet").open().await?;
    let guard = session.advisory(key).acquire().await?;
    Ok((session, guard))
}

/// A renewal as its client saw it.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Renewal {
    sent: Time,
    answered: Time,
    /// What was left of the lease before it reached further.
    left: Duration,
}

/// Records all renewals of a session until the round is over. Which of them was the first after the kill is
/// known only then.
async fn track(session: Session, guard: Guard, end: EndOfRound) -> Result<HolderOutcome> {
    let (mut renewals, mut renewed) = (session.renewals(), Vec::new());
    let (mut lost, mut end) = (pin!(session.lost()), pin!(end.wait()));
    let (mut deadline, mut lost_at) = (Time::ZERO, None);
    let timeline = loop {
        tokio::select! {
            times = renewals.next() => {
                let answered = now();
                let (sent, left) = (times.end - session.ttl(), deadline.since(answered));
                renewed.push(Renewal { sent, answered, left });
                deadline = times.deadline;
            }
            _ = &mut lost, if lost_at.is_none() => lost_at = Some(now()),
            timeline = &mut end => break timeline?,
        }
    };
    let mut outcome = first_since(&renewed, &timeline);
    // One that is not valid is lost: its client is about to say why, if it has not yet.
    if !session.is_valid() {
        outcome.sessions_lost = one(&session.lost().await);
        outcome.lost_before = u64::from(lost_at.is_some_and(|at| at.0 < timeline.killed));
    }
    if !guard.is_valid() {
        outcome.locks_lost = one(&guard.lost().await);
    }
    Ok(outcome)
}

/// The first renewal that was sent when the killed leader was no more.
fn first_since(renewed: &[Renewal], timeline: &Timeline) -> HolderOutcome {
    let first = renewed.iter().find(|renewal| renewal.sent.0 >= timeline.gone);
    let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    HolderOutcome {
        renewed_us: first
            .map(|renewal| us(renewal.answered.since(Time(timeline.killed))))
            .into_iter()
            .collect(),
        least_left_us: first.map(|renewal| us(renewal.left)),
        ..HolderOutcome::default()
    }
}

fn one(reason: &LostReason) -> BTreeMap<String, u64> {
    BTreeMap::from([(kind(reason), 1)])
}

/// The client's words, without what differs from session to session.
fn kind(reason: &LostReason) -> String {
    match reason {
        LostReason::Ended(Cause::Expired { .. }) => "the session has ended: expired".to_owned(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMELINE: Timeline = Timeline {
        begin: 0,
        killed: 10_000_000,
        gone: 12_000_000,
        led: 20_000_000,
        back: 0,
        end: 90_000_000,
    };

    fn renewal(sent: u64, answered: u64, left: u64) -> Renewal {
        Renewal {
            sent: Time::from_millis(sent),
            answered: Time::from_millis(answered),
            left: Duration::from_millis(left),
        }
    }

    #[test]
    fn the_first_renewal_that_counts_was_sent_when_the_old_leader_was_no_more() {
        let renewed =
            [renewal(5, 6, 9), renewal(9, 13, 8), renewal(11, 14, 7), renewal(30, 34, 2), renewal(60, 61, 1)];
        let outcome = first_since(&renewed, &TIMELINE);
        assert_eq!((outcome.renewed_us, outcome.least_left_us), (vec![24_000], Some(2_000)));
        let outcome = first_since(&renewed[..3], &TIMELINE);
        assert_eq!(outcome, HolderOutcome::default());
    }

    #[test]
    fn sessions_that_expired_after_different_silences_are_of_one_kind() {
        let [a, b] = [1, 2].map(|silent_ms| kind(&LostReason::Ended(Cause::Expired { silent_ms })));
        assert_eq!(a, b);
        assert_ne!(a, kind(&LostReason::DeadlinePassed));
    }
}
