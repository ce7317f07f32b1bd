//! Runs the shards of a node, each on a consensus core of its own, and ends them.
//!
//! A fault of a disk or of the state ends the process, which the cluster takes as the loss of a host. So does the
//! verdict that a shard is an old copy or belongs to a replaced cluster, because that says the same of the other shards.
//! A shard that its peers reject for another reason ends alone, or moving one to another host would stop the rest.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use palisade_datadir::config::NodeConfig;
use palisade_datadir::directory::{DirectoryError, DirectoryLock};
use palisade_datadir::{refused, superseded};
use palisade_os::stdio;
use palisade_tuning::begin_heaps_whole;
use palisade_types::{Diagnostic, Explain};
use palisade_wal::IDENTITY_FILE;

use crate::cluster::Verdict;
use crate::error::{CoreError, ServeError};
use crate::exit::{EXIT_FATAL, fatal, outdated, removed};
use crate::inbox::Event;
use crate::node::Rejection;
use crate::process::affinity;
use crate::process::signals::Stops;
use crate::serve::{Share, prepare};
use crate::startup::rejected;
use crate::sys;
use crate::views::{CoreView, Cores, Fate};

/// How long the cores may take to end after a signal, beside handing over.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// How often a shard that has ended looks whether its directory is still there.
const LOOK_EVERY: Duration = Duration::from_secs(1);

struct ShardThreads {
    /// The directory of the node, and those of its shards.
    dirs: (PathBuf, Vec<PathBuf>),
    cores: Cores,
    stops: Stops,
    /// Where the threads of the shards meet before they start others.
    started: Barrier,
    /// The shards that still read their logs.
    unprepared: AtomicUsize,
    /// Those that no peer has rejected.
    accepted: AtomicUsize,
}

/// Runs these shards until a signal stops them. One of several has a lock of its own.
///
/// # Errors
/// As soon as one cannot start.
pub(crate) fn run(
    dir: &Path,
    shares: Vec<(Share, Option<DirectoryLock>)>,
    cores: Cores,
    stops: Stops,
) -> Result<(), ServeError> {
    // SIGUSR2 is harmless to a node, whichever form its disk has.
    sys::install_wake_signal().map_err(refused("cannot install a signal handler"))?;
    let count = shares.len();
    let threads = Arc::new(ShardThreads {
        dirs: (dir.to_owned(), shares.iter().map(|(share, _)| share.shard.dir.clone()).collect()),
        cores,
        stops,
        started: Barrier::new(count),
        unprepared: count.into(),
        accepted: count.into(),
    });
    let (ended, ends) = channel();
    for (share, lock) in shares {
        let (threads, ended, view, dir) =
            (Arc::clone(&threads), ended.clone(), share.view.clone(), share.shard.dir.clone());
        let (name, is_only) = (view.thread_name("shard"), view.shards == 1);
        let run = move || {
            let end = threads.run_shard(share);
            drop(lock);
            // After another's failure nobody listens.
            let _ = ended.send(end);
            while let Fate::Rejected(_) = view.fate() {
                std::thread::sleep(LOOK_EVERY);
                // Connections whose handshakes were under way.
                view.inbox.take();
                if !dir.join(IDENTITY_FILE).exists() {
                    view.set_fate(Fate::Gone);
                }
            }
        };
        // The only shard runs on the main thread for the sake of glibc's allocator, whose heap gets huge pages there.
        if is_only {
            run();
        } else {
            begin_heaps_whole(true);
            std::thread::Builder::new().name(name).spawn(run).map_err(refused("cannot start a thread"))?;
        }
    }
    ends.iter().take(count).try_for_each(|end| end.inspect_err(|_| threads.stop()))?;
    tracing::info!("stopped");
    Ok(())
}

impl ShardThreads {
    fn run_shard(self: &Arc<ShardThreads>, share: Share) -> Result<(), ServeError> {
        let (NodeConfig { base, cores, .. }, view) = (share.config.clone(), share.view.clone());
        let dir = share.shard.dir.clone();
        // Only the shards' own heaps are whole. With those of their helpers an idle shard would take 16 MB.
        if self.started.wait().is_leader() && view.shards > 1 {
            begin_heaps_whole(false);
        }
        self.started.wait();
        affinity::move_near(&cores);
        let mut node = prepare(share, self.cores.clone())?;
        if self.unprepared.fetch_sub(1, Ordering::AcqRel) == 1 {
            if view.shards > 1 {
                begin_heaps_whole(true);
            }
            let (threads, stops) = (Arc::clone(self), self.stops.take());
            let wait = move || threads.wait_for_signal(&stops, base.election_min + STOP_WITHIN);
            std::thread::Builder::new()
                .name("stop".into())
                .spawn(wait)
                .map_err(refused("cannot start a thread"))?;
        }
        if cores.consensus.is_some() || !cores.sockets.is_empty() || !cores.spin.is_zero() {
            let pinned_to: Vec<_> = cores.consensus.iter().chain(cores.sockets.iter().flatten()).collect();
            tracing::info!(
                socket_cores = cores.sockets.len(),
                ?pinned_to,
                spin_us = cores.spin.as_micros(),
                "starting the cores"
            );
        }
        affinity::pin(cores.consensus);
        view.heartbeat.start();
        let rejection = node.run().unwrap_or_else(|error| fatal(CoreError::Io(error)));
        if let Some(rejection) = rejection {
            self.leave(&view, rejection, &dir);
            node.abandon();
        }
        Ok(())
    }

    /// Returns only if other shards go on.
    fn leave(&self, view: &CoreView, rejection: Rejection, dir: &Path) {
        let Rejection { why, is_formed, verdict } = rejection;
        let line = why.to_string();
        let is_removal = is_formed && verdict == Verdict::Removed;
        match verdict {
            // Every shard is marked, so that deleting one of them does not let the others in.
            Verdict::OldCopy if is_formed => {
                stay_out(self.dirs.1.iter().map(|dir| refused::record(dir, &line)), &why)
            }
            Verdict::Superseded(by) => stay_out([superseded::record(&self.dirs.0, by, &line)], &why),
            _ => {}
        }
        // A founder takes part in all shards or in none.
        if !is_formed || self.accepted.fetch_sub(1, Ordering::AcqRel) == 1 {
            if is_removal { removed(&why) } else { rejected(&why, is_formed) }
        }
        let stopping = "stopping this shard, which must not use its directory any more; the other shards keep \
                        running and still need their directories";
        if is_removal {
            tracing::warn!(dir = %dir.display(), why = line, "{stopping}");
        } else {
            tracing::error!(dir = %dir.display(), why = line, "{stopping}");
        }
        // The peer's hint is meant for a node that has no other shard.
        let text = why
            .context("stopped on this node")
            .hint_instead(format!("if this node was meant to leave the shard, delete {}", dir.display()));
        view.set_fate(Fate::Rejected(text));
        view.guard().forget_rights(view.shard);
    }

    fn stop(&self) {
        self.cores.running().for_each(|core| core.inbox.send(Event::Stop));
    }

    /// Waits for SIGTERM or SIGINT and passes it on; a second one, or the timeout, ends the process.
    fn wait_for_signal(&self, stops: &Receiver<()>, timeout: Duration) {
        let Ok(()) = stops.recv() else { return };
        self.stop();
        if stops.recv_timeout(timeout).is_err() {
            tracing::error!("the cores did not stop in time; exiting anyway");
            stdio::flush();
        }
        std::process::exit(EXIT_FATAL)
    }
}

/// Ends the process, once the verdict is written for all later starts.
fn stay_out(marks: impl IntoIterator<Item = Result<(), DirectoryError>>, why: &Diagnostic) -> ! {
    for error in marks.into_iter().filter_map(Result::err) {
        tracing::error!(%error, "cannot mark the data directory; make sure that nothing restarts this node");
    }
    outdated(why)
}

fn refused(what: &'static str) -> impl FnOnce(std::io::Error) -> ServeError {
    move |error| ServeError::Host { what, error }
}
