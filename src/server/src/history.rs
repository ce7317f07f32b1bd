//! The keeper of a shard's history: a thread that writes the grants that have ended into files, and searches them
//! (`docs/internals/history.md`). The core never waits for it, and none of its errors ends the node.

mod store;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use palisade_os::clock;
use palisade_shard::history::{Job, Search, Slice};
use palisade_types::{Reply, Time};
use tokio::sync::oneshot;

pub(crate) use self::store::Settings;
use self::store::Store;
use crate::disk::free_bytes;
use crate::inbox::{Event, Inbox};

/// So many bytes of slices may wait for the thread. Further slices are dropped, and become a gap.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// What a slice counts beside its rows.
const SLICE_COST: usize = 256;
/// So many searches may wait for the thread.
const WAITING_SEARCHES_MAX: usize = 8;
/// How often old files are deleted, and the free space is checked.
const TIDY_EVERY: Duration = Duration::from_secs(1);

enum Work {
    Append(Slice),
    /// The answer goes to this visitor of the admin port, or else to the core's inbox.
    Search(Box<Search>, Option<oneshot::Sender<Reply>>),
}

/// What waits for the thread.
#[derive(Default)]
struct Backlog {
    bytes: AtomicUsize,
    searches: AtomicUsize,
}

/// The core's end. The thread ends when this is dropped.
pub(crate) struct Keeper {
    work: Sender<Work>,
    backlog: Arc<Backlog>,
    inbox: Arc<Inbox>,
    /// The last slice was dropped. The thread learns of that gap only from the next slice, so no search may run.
    is_dropping: bool,
}

impl Keeper {
    /// # Errors
    /// When the thread cannot be started.
    pub(crate) fn start(name: String, settings: Settings, inbox: Arc<Inbox>) -> io::Result<Keeper> {
        let (work, waiting) = channel();
        let keeper = Keeper { work, backlog: Arc::default(), inbox, is_dropping: false };
        let (backlog, inbox) = (Arc::clone(&keeper.backlog), Arc::clone(&keeper.inbox));
        std::thread::Builder::new().name(name).spawn(move || keep(&settings, &waiting, &backlog, &inbox))?;
        Ok(keeper)
    }

    /// Passes a job on without waiting. `visitor` is taken if the job is a search.
    pub(crate) fn take(&mut self, job: Job, visitor: &mut Option<oneshot::Sender<Reply>>) {
        let Backlog { bytes, searches } = &*self.backlog;
        if matches!(job, Job::Append(_)) {
            self.is_dropping = bytes.load(Ordering::Relaxed) >= WAITING_BYTES_MAX;
        }
        let may_search = !self.is_dropping && searches.load(Ordering::Relaxed) < WAITING_SEARCHES_MAX;
        let work = match job {
            Job::Append(slice) if !self.is_dropping => {
                bytes.fetch_add(cost(&slice), Ordering::Relaxed);
                Work::Append(slice)
            }
            Job::Append(_) => return,
            Job::Search(search) if may_search => {
                searches.fetch_add(1, Ordering::Relaxed);
                Work::Search(search, visitor.take())
            }
            Job::Search(search) => return answer(*search, visitor.take(), &self.inbox, Search::give_up),
        };
        // The thread runs as long as this end lives.
        let _ = self.work.send(work);
    }
}

fn cost(slice: &Slice) -> usize {
    SLICE_COST + slice.rows.capacity()
}

fn answer(
    search: Search,
    visitor: Option<oneshot::Sender<Reply>>,
    inbox: &Inbox,
    run: impl FnOnce(Search) -> Reply,
) {
    let (conn, id) = (search.conn, search.id);
    let reply = run(search);
    match visitor {
        // The visitor may have given up.
        Some(visitor) => drop(visitor.send(reply)),
        None => inbox.send(Event::Searched(conn, id, Box::new(reply))),
    }
}

fn keep(settings: &Settings, waiting: &Receiver<Work>, backlog: &Backlog, inbox: &Inbox) {
    // The first slice says which cluster this is. Until then nothing is written, so the directory still counts as unused.
    let (mut store, mut next_tidy) = (None::<Store>, Time::ZERO);
    loop {
        match waiting.recv_timeout(TIDY_EVERY) {
            Ok(Work::Append(slice)) => {
                store.get_or_insert_with(|| Store::open(settings.clone(), slice.cluster)).append(&slice);
                backlog.bytes.fetch_sub(cost(&slice), Ordering::Relaxed);
            }
            Ok(Work::Search(search, visitor)) => {
                answer(*search, visitor, inbox, |search| match &mut store {
                    Some(store) => store.search(search),
                    None => search.give_up(),
                });
                backlog.searches.fetch_sub(1, Ordering::Relaxed);
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        if let Some(store) = store.as_mut().filter(|_| clock::now() >= next_tidy) {
            next_tidy = clock::now() + TIDY_EVERY;
            store.tidy(clock::wall_ms(), free_bytes(&settings.shard_dir));
        }
    }
}
