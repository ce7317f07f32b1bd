//! Each future of the Rust client can be dropped at any await. `TEST_MODEL_SEED` chooses the seed.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use palisade_client::{Client, ClientConfig, Guard, Holder, Once, Session, Turn};
use palisade_types::Rng;
use serde_json::json;

use super::model::Plan;
use super::row::Row;
use crate::clients::rust::drop_at;
use crate::clients::scene::HOUR;
use crate::support::PATIENCE;
use crate::support::asking::run;

rows!(
    [rust_async RustAsync];
    the_model_holds_while_calls_are_dropped,
    a_future_dropped_at_any_await_leaves_nothing_held_and_spoils_no_job,
);

fn seed() -> u64 {
    std::env::var("TEST_MODEL_SEED").map_or(1, |seed| seed.parse().expect("a number"))
}

fn the_model_holds_while_calls_are_dropped(row: &Row) {
    let start = || {
        let client = row.client();
        client.run("drop_calls", json!({ "seed": seed() }));
        client
    };
    Plan { seed: seed(), steps: 150 }.run(row, &start).unwrap();
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Lock,
    Downgrade,
    Reentrant,
    Crowd,
    Blocking,
    Set,
    Place,
    Term,
    Candidate,
    BlockingCandidate,
    Job,
    BlockingJob,
    Run,
    Writes,
    Close,
    ShutDown,
}

use Call::*;

#[rustfmt::skip]
const CALLS: [Call; 16] = [
    Lock, Downgrade, Reentrant, Crowd, Blocking, Set, Place, Term, Candidate, BlockingCandidate, Job, BlockingJob, Run,
    Writes, Close, ShutDown,
];

fn a_future_dropped_at_any_await_leaves_nothing_held_and_spoils_no_job(row: &Row) {
    let (mut config, mut random) = (ClientConfig::new([row.relay.address.to_string()]), Rng::new(seed()));
    // A forgotten key must not be freed by expiry.
    (config.reads_environment, config.ttl) = (false, Some(HOUR));
    // A close from inside a block takes the whole grace.
    config.close_grace = Duration::ZERO;
    run(async {
        let client = Client::connect(config).unwrap();
        let rival = client.session().open().await.unwrap();
        for (call, is_contended) in CALLS.into_iter().flat_map(|call| [(call, false), (call, true)]) {
            for point in 0.. {
                let key = row.key(&format!("{call:?}/{is_contended}/{point}"));
                let trial =
                    Trial { client: &client, call, key, has_worked: Arc::default(), workers: Cell::new(0) };
                let rounds = is_contended.then(|| 1 + random.below(4));
                let played = tokio::time::timeout(PATIENCE, trial.play(point, &rival, rounds)).await;
                if played.unwrap_or_else(|_| panic!("seed {}: {} stays claimed", seed(), trial.key)) {
                    break;
                }
            }
        }
    });
}

struct Trial<'a> {
    client: &'a Client,
    call: Call,
    key: String,
    has_worked: Arc<AtomicBool>,
    workers: Cell<u32>,
}

impl Trial<'_> {
    /// The rival holds the key for so many round trips. Returns whether the call ended before the point.
    async fn play(&self, point: u64, rival: &Session, rounds: Option<u64>) -> bool {
        let (client, key) = (self.client, &self.key);
        let held: Box<dyn Send> = match self.call {
            _ if rounds.is_none() => Box::new(()),
            Place => Box::new(rival.advisory(key).of(1).acquire().await.unwrap()),
            Term | Candidate | BlockingCandidate => Box::new(rival.campaign(key, "").lead().await.unwrap()),
            Job | BlockingJob | Run => Box::new(rival.job(key, "earlier").begin().await.unwrap()),
            _ => Box::new(rival.advisory(key).acquire().await.unwrap()),
        };
        let reader = client.clone();
        let rival_ends = tokio::spawn(async move {
            for _ in 0..rounds.unwrap_or(0) {
                reader.get("absent").await.unwrap();
            }
            drop(held);
        });
        let has_ended = drop_at(point, Box::pin(self.call())).await.is_some();
        rival_ends.await.unwrap();
        // This write follows all that the dropped call has sent.
        let session = client.default_session().await.unwrap();
        session.write().set(key, "last").commit().await.unwrap();
        for key in [key.clone(), format!("{key}/second")] {
            while client.describe(&key).await.map(|it| it.value.holding + it.value.waiting) != Ok(0) {}
        }
        assert_eq!(&*client.get(key).await.unwrap().value.unwrap().value, b"last");
        if let Job | BlockingJob | Run = self.call {
            // With a single attempt, this gives up if the dropped run has used one.
            let again = rival.job(key, "slot").tries(1).run(async |_| Ok::<_, ()>(())).await.expect(key);
            assert_eq!(
                matches!(again, Once::AlreadyDone(_)),
                self.has_worked.load(Ordering::SeqCst),
                "{key}"
            );
        }
        has_ended
    }

    /// Work that awaits, and checks that it is the only holder.
    async fn work(&self, guard: &Guard) -> Result<(), ()> {
        assert_eq!(self.workers.replace(1), 0);
        let holders = self.client.describe(&self.key).await.unwrap().value.holders;
        assert!(holders.iter().map(|it| it.epoch).eq([guard.fence().epoch()]), "{holders:?}");
        self.workers.set(0);
        self.last_step()()
    }

    fn last_step(&self) -> impl Fn() -> Result<(), ()> + use<> {
        let has_worked = Arc::clone(&self.has_worked);
        move || {
            has_worked.store(true, Ordering::SeqCst);
            Ok(())
        }
    }

    async fn call(&self) {
        let (client, key, last_step) = (self.client, &self.key, self.last_step());
        let (lock, work) = (|| client.advisory(key), async |guard: &Guard| self.work(guard).await);
        match self.call {
            Lock => lock().wait(HOUR).acquire().await.unwrap().release_with_note("n").await.unwrap(),
            Downgrade => lock().acquire().await.unwrap().downgrade().await.unwrap().release().await.unwrap(),
            Reentrant => {
                lock().acquire_reentrant(&mut Holder::new()).await.unwrap().release_level().await.unwrap()
            }
            // The third caller queues inside the client.
            Crowd => {
                _ = tokio::try_join!(lock().locked(work), lock().locked(work), lock().locked(work)).unwrap()
            }
            Blocking => lock().locked_blocking(move |_| last_step()).await.unwrap(),
            Set => {
                let set = client.lock_all([key.clone(), format!("{key}/second")]);
                set.locked(async |set| work(set.guard(key).unwrap()).await).await.unwrap();
            }
            Place => lock().of(1).locked(work).await.unwrap(),
            Term => {
                let term = client.default_session().await.unwrap().campaign(key, "").lead().await.unwrap();
                term.proclaim("ready").await.unwrap();
                term.resign().await.unwrap();
            }
            Candidate | BlockingCandidate => {
                let candidate = client.session().lead(key, "");
                let stop = candidate.canceller();
                match self.call {
                    Candidate => candidate.run(async |term| work(term).await.map(|()| stop.cancel())).await,
                    _ => candidate.run_blocking(move |_| last_step().map(|()| stop.cancel())).await,
                }
                .unwrap();
            }
            Job => {
                // The drop also closes this session.
                let session = client.session().open().await.unwrap();
                session.once(key, "slot", async |run| work(run).await).await.unwrap();
            }
            BlockingJob => _ = client.job(key, "slot").run_blocking(move |_| last_step()).await.unwrap(),
            Run => {
                let Turn::Run(run) = client.job(key, "slot").begin().await.unwrap() else {
                    panic!("{key} is over")
                };
                last_step().unwrap();
                run.finish(0).await.unwrap();
            }
            Writes => _ = lock().acquire().await.unwrap().write().update(key, |_| "dropped").await.unwrap(),
            Close | ShutDown => {
                let session = client.session().open().await.unwrap();
                let close = async |_: &Guard| match self.call {
                    Close => session.clone().close().await.map_err(drop),
                    _ => session.shut_down(HOUR).await.map_err(drop),
                };
                session.advisory(key).locked(close).await.unwrap_err();
                session.close().await.unwrap();
            }
        }
    }
}
