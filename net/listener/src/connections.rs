//! All connections of a server: how many there may be, and which ones have to go.
//!
//! Only a connection's own thread ends it. From another thread, a request could be admitted between the decision and
//! the end.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;
use tokio::task::{self, AbortHandle, JoinSet};

use crate::link::Link;
use crate::lock;
use crate::threads::{PerThread, Threads};

/// One in so many connections makes way at once, so that not every newcomer has all of them searched.
const WAY_MADE_BY: usize = 64;
const CHOICES_MAX: usize = 8;

type Open = HashMap<task::Id, (Arc<Link>, AbortHandle)>;

pub(crate) struct Connections {
    max: usize,
    pub(crate) threads: Threads,
    open: PerThread<Mutex<Open>>,
    /// A thread has no connections left.
    emptied: Notify,
}

impl Connections {
    pub(crate) fn new(max: usize, threads: Threads) -> Arc<Connections> {
        Arc::new(Connections { max, open: threads.each(Mutex::default), threads, emptied: Notify::new() })
    }

    pub(crate) fn len(&self) -> usize {
        self.open.iter().map(|open| lock(open).len()).sum()
    }

    /// Runs the conversation on a link as a task of this thread. The methods below may end the task.
    pub(crate) fn spawn(
        self: &Arc<Self>,
        thread: usize,
        link: Arc<Link>,
        talk: impl Future<Output = ()> + Send + 'static,
    ) {
        let (all, _entered) = (Arc::clone(self), self.threads.enter(thread));
        let mut open = lock(&self.open[thread]);
        let task = tokio::spawn(async move {
            talk.await;
            let mut open = lock(&all.open[thread]);
            open.remove(&task::id());
            if open.is_empty() {
                all.emptied.notify_waiters();
            }
        });
        open.insert(task.id(), (link, task.abort_handle()));
    }

    /// Ends the connections that have done nothing for longest, and says how many.
    pub(crate) async fn make_way(self: &Arc<Self>) -> usize {
        // The chosen connections may become busy before their threads end them. Then others are chosen.
        for _ in 0..CHOICES_MAX {
            let mut times = Vec::new();
            for open in self.open.iter() {
                times.extend(lock(open).values().filter_map(|(link, _)| link.dispensable_since()));
            }
            let Some(last) = times.len().checked_sub(1) else { break };
            let (_, &mut newest, _) = times.select_nth_unstable(last.min(self.max / WAY_MADE_BY));
            let before = self.len();
            let ended =
                self.end(move |link| link.dispensable_since().is_some_and(|since| since <= newest)).await;
            if ended > 0 || self.len() < before {
                return ended;
            }
        }
        0
    }

    /// Ends the chosen connections, and says how many.
    pub(crate) async fn end(
        self: &Arc<Self>,
        goes: impl Fn(&Link) -> bool + Clone + Send + 'static,
    ) -> usize {
        let mut ending = JoinSet::new();
        for thread in 0..self.open.len() {
            let (all, goes, _entered) = (Arc::clone(self), goes.clone(), self.threads.enter(thread));
            ending.spawn(async move {
                let ended = lock(&all.open[thread])
                    .extract_if(|_, (link, task)| task.is_finished() || goes(link))
                    .map(|(_, (_, task))| task.abort())
                    .count();
                // Lets the tasks close their sockets.
                task::yield_now().await;
                ended
            });
        }
        let mut ended = 0;
        while let Some(count) = ending.join_next().await {
            // A task is cancelled only when its runtime ends.
            ended += count.unwrap_or(0);
        }
        ended
    }

    /// Completes when there is no connection.
    pub(crate) async fn ended(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self.len() == 0 {
                return;
            }
            emptied.await;
        }
    }
}
