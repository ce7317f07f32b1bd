//! Idle sessions through a system's own client. Each has its own connection, holds a lock, and is renewed.

use std::error::Error;
use std::rc::Rc;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::LocalSet;

use crate::error::{BenchError, Result};
use crate::{tls, wire};

/// How many a workload has unless it says otherwise.
pub(crate) const IDLE_SESSIONS: u32 = 16;
/// How long one may take to get its lock.
const PATIENCE: Duration = Duration::from_secs(30);

/// How the work of an idle session ends, which it does only by failing.
pub(crate) type Ended = Result<(), Box<dyn Error>>;

/// They have a thread of their own. Dropping this leaves them to expire.
pub(crate) struct Idlers {
    /// That one holds its lock, or why it has ended.
    news: Receiver<Result<(), String>>,
    _running: oneshot::Sender<()>,
}

impl Idlers {
    /// Returns when all hold their locks. `hold` is given a key, and a function to call once it holds that.
    pub(crate) fn start(
        count: u32,
        hold: impl AsyncFn(String, &dyn Fn()) -> Ended + Send + 'static,
    ) -> Result<Idlers> {
        let (runtime, run) = (one_thread()?, wire::random()? as u32);
        let ((tell, news), (_running, dropped)) = (mpsc::channel(), oneshot::channel());
        thread::spawn(move || {
            let (tasks, hold) = (LocalSet::new(), Rc::new(hold));
            for n in 0..count {
                let (hold, tell) = (hold.clone(), tell.clone());
                tasks.spawn_local(async move {
                    let key = format!("{}bench-{run:08x}-idle-{n}", wire::key_prefix());
                    let end = hold(key, &|| _ = tell.send(Ok(()))).await;
                    tell.send(end.map_err(|e| e.to_string()))
                });
            }
            tasks.block_on(&runtime, dropped)
        });
        for _ in 0..count {
            news.recv_timeout(PATIENCE).unwrap_or_else(|e| Err(e.to_string())).map_err(failed)?;
        }
        Ok(Idlers { news, _running })
    }

    pub(crate) fn of_palisade(count: u32, endpoints: &[String]) -> Result<Idlers> {
        let endpoints = endpoints.to_vec();
        Idlers::start(count, async move |key, holds| {
            let session = tls::client(&endpoints)?.session().open().await?;
            let guard = session.advisory(key).acquire().await?;
            holds();
            Err(format!("lost: {}", guard.lost().await).into())
        })
    }

    /// Fails if one of them has ended since the last check.
    pub(crate) fn check(&self) -> Result<()> {
        self.news.try_iter().last().unwrap_or(Ok(())).map_err(failed)
    }
}

fn failed(why: String) -> BenchError {
    BenchError::Clients(format!("an idle session: {why}"))
}

/// A runtime that works on the thread that calls it.
pub(crate) fn one_thread() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| BenchError::io("a runtime", e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_waits_for_every_lock_and_fails_with_the_first_session_that_does() {
        let (tell, keys) = mpsc::channel();
        let idlers = Idlers::start(3, async move |key, holds| {
            tell.send(key)?;
            holds();
            std::future::pending().await
        });
        idlers.unwrap().check().unwrap();
        assert_eq!(keys.try_iter().collect::<std::collections::BTreeSet<_>>().len(), 3);
        let failed = Idlers::start(3, async |_, _| Err("no way".into())).map(drop).unwrap_err();
        assert!(failed.to_string().ends_with("an idle session: no way"), "{failed}");
    }
}
