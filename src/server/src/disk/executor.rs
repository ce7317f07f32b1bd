//! glommio's executor, on a thread of its own. It hands operations on files to its blocking threads.
//!
//! glommio can park an executor that still has runnable tasks: it takes a preemption between arming and first
//! checking its preempt timer for "nothing to do". A signal interrupts that sleep. So the core signals an executor that
//! leaves a job lying.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use async_channel::{Receiver, Sender};
use glommio::{LocalExecutorBuilder, Placement, PoolPlacement};
use palisade_os::clock;
use palisade_types::Time;

use super::Job;
use crate::sys;

/// glommio locks so many bytes for each of its three rings. No job uses them, and it takes no fewer.
const IO_MEMORY: usize = 64 << 10;
/// How long a job may lie before the executor is taken for parked.
const PATIENCE: Duration = Duration::from_millis(30);

pub(super) struct Executor {
    jobs: Sender<Job>,
    /// Jobs that have not begun.
    lying: Arc<AtomicUsize>,
    rescue_at: Time,
    thread: i32,
}

impl Executor {
    /// Starts an executor with so many blocking threads. It ends when this is dropped.
    pub(super) fn start(threads: usize) -> io::Result<Executor> {
        sys::install_wake_signal()?;
        let ((jobs, queue), (started, start)) = (async_channel::unbounded(), mpsc::channel());
        let lying = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&lying);
        let run = move || {
            let builder = LocalExecutorBuilder::new(Placement::Unbound).io_memory(IO_MEMORY);
            match builder.blocking_thread_pool_placement(PoolPlacement::Unbound(threads)).make() {
                Ok(executor) => {
                    drop(started.send(Ok(sys::thread_id())));
                    executor.run(hand_on(queue, counted));
                }
                Err(error) => drop(started.send(Err(io::Error::from(error)))),
            }
        };
        std::thread::Builder::new().name("disk-files".to_owned()).spawn(run)?;
        let thread = start.recv().map_err(io::Error::other)??;
        Ok(Executor { jobs, lying, rescue_at: Time::FAR, thread })
    }

    pub(super) fn run(&mut self, job: Job) {
        if self.lying.fetch_add(1, Ordering::Relaxed) == 0 {
            self.rescue_at = clock::now() + PATIENCE;
        }
        self.jobs.try_send(job).expect("the executor ends only when its channel is dropped");
    }

    /// Interrupts the executor if it leaves a job lying, and says whether it did.
    pub(super) fn rescue(&mut self) -> bool {
        if self.lying.load(Ordering::Relaxed) == 0 || clock::now() < self.rescue_at {
            return false;
        }
        self.rescue_at = clock::now() + PATIENCE;
        sys::wake_thread(self.thread).is_ok()
    }
}

async fn hand_on(queue: Receiver<Job>, lying: Arc<AtomicUsize>) {
    while let Ok(job) = queue.recv().await {
        let lying = Arc::clone(&lying);
        // A job reports its own end, so nothing waits for the executor once the job has a thread.
        let counted = move || {
            lying.fetch_sub(1, Ordering::Relaxed);
            job();
        };
        glommio::spawn_local(glommio::executor().spawn_blocking(counted)).detach();
    }
}
