//! `load --client`: cycles or guarded writes as a program does them, through the client crate. Each session is a task,
//! and all share one `Client` and one thread.

use std::sync::{Arc, Mutex, PoisonError};

use palisade_client::{Revision, Session};
use tokio::task::JoinSet;

use super::{Options, Run};
use crate::clock::{Clock, nanos};
use crate::driver::{Mix, Totals, WRITTEN_VALUE};
use crate::error::{BenchError, Result};
use crate::idlers::{Idlers, one_thread};
use crate::keys::NewKeys;
use crate::measure::cpu::Sampler;
use crate::measure::{Meter, observe};
use crate::wire::template::KeyNames;
use crate::{sys, tls, wire};

pub(super) fn run(
    options: &Options,
    endpoints: &[String],
    nodes: &[String],
    sampler: Sampler,
) -> Result<Run> {
    let clock = Clock::start();
    let idlers = Idlers::of_palisade(options.idle, endpoints)?;
    let names = KeyNames::new(wire::random()? as u32, options.key_bytes());
    let each = options.keys() / options.sessions;
    one_thread()?.block_on(async {
        let client = palisade_client::Client::connect(tls::config(endpoints)).map_err(failed)?;
        let open = |_| client.session().ttl(options.ttl).open();
        let sessions = (0..options.sessions).map(open).collect::<JoinSet<_>>().join_all().await;

        let begin = clock.now() + nanos(options.warmup);
        let end = begin + nanos(options.duration);
        let meter = Meter::new(begin..end);
        let monitor = observe(std::slice::from_ref(&meter), clock, sampler, nodes.to_vec(), options.progress);
        let meter = Arc::new(Mutex::new(meter));
        let mut tasks = JoinSet::new();
        for (n, session) in (0..).zip(sessions) {
            let keys = (n * each..(n + 1) * each).map(|key| Ok((names.name(key)?.to_string(), 0)));
            let new_keys =
                options.new_keys.then(|| NewKeys::new("bench-", options.key_bytes())).transpose()?;
            let task =
                Task { keys: keys.collect::<Result<_>>()?, new_keys, fenced: options.fenced, clock, end };
            let (session, meter) = (session.map_err(failed)?, meter.clone());
            match options.mix {
                Mix::Write => tasks.spawn(task.write(session, meter)),
                _ => tasks.spawn(task.cycle(session, meter)),
            };
        }
        let grants = tasks.join_all().await.into_iter().sum::<Result<u64>>()?;
        if sys::is_interrupted() {
            return Err(BenchError::Interrupted);
        }
        idlers.check()?;
        let (usage, log) = monitor.join()?;
        let latency = meter.lock().unwrap_or_else(PoisonError::into_inner).latency();
        Ok(Run { nodes: nodes.len(), latency, usage, log, totals: Totals { grants, ..Totals::default() } })
    })
}

struct Task {
    /// Its own, each with the last epoch granted, or the revision of its last write.
    keys: Vec<(String, u64)>,
    /// Gives its key another name for each cycle.
    new_keys: Option<NewKeys>,
    fenced: bool,
    clock: Clock,
    end: u64,
}

impl Task {
    /// Takes its keys in turn until the end, closes the session, and says how many grants it had.
    async fn cycle(mut self, session: Session, meter: Arc<Mutex<Meter>>) -> Result<u64> {
        let mut grants = 0;
        for n in (0..self.keys.len()).cycle() {
            let ((key, last), asked) = (&mut self.keys[n], self.clock.now());
            if asked >= self.end || sys::is_interrupted() {
                break;
            }
            if let Some(new_keys) = &mut self.new_keys {
                new_keys.next().clone_into(key);
                *last = 0;
            }
            let guard = match self.fenced {
                true => session.fenced(key.as_str(), key.as_str()).acquire().await,
                false => session.advisory(key.as_str()).acquire().await,
            };
            let guard = guard.map_err(failed)?;
            record(&meter, asked, self.clock.now());
            let epoch = guard.fence().epoch().0;
            if epoch <= *last {
                return Err(BenchError::Violation(format!("{key}: epoch {epoch} was granted after {last}")));
            }
            (*last, grants) = (epoch, grants + 1);
            guard.release().await.map_err(failed)?;
        }
        session.close().await.map_err(failed)?;
        Ok(grants)
    }

    /// Sets its keys in turn by compare-and-set until the end, and closes the session. It has no grants.
    async fn write(mut self, session: Session, meter: Arc<Mutex<Meter>>) -> Result<u64> {
        for n in (0..self.keys.len()).cycle() {
            let ((key, last), asked) = (&mut self.keys[n], self.clock.now());
            if asked >= self.end || sys::is_interrupted() {
                break;
            }
            let write =
                session.write().set(key.as_str(), WRITTEN_VALUE).if_revision(key.as_str(), Revision(*last));
            let revision = write.commit().await.map_err(failed)?.0;
            record(&meter, asked, self.clock.now());
            if revision <= *last {
                return Err(BenchError::Violation(format!(
                    "{key}: revision {revision} was written after {last}"
                )));
            }
            *last = revision;
        }
        session.close().await.map_err(failed)?;
        Ok(0)
    }
}

fn record(meter: &Mutex<Meter>, asked: u64, answered: u64) {
    let mut meter = meter.lock().unwrap_or_else(PoisonError::into_inner);
    meter.record(asked, answered);
    meter.publish();
}

fn failed(error: impl ToString) -> BenchError {
    BenchError::Clients(error.to_string())
}
