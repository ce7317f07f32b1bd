//! What becomes of the processes that are left when a command has exited, and what that means for its status.
//!
//! Processes in the wrapper's Unix session are the command's background work. Any other process is a daemon. The kernel
//! gives no notice of `setsid`, so the processes are looked at repeatedly. A daemon counts as work until it has detached.

use std::time::Duration;

use palisade_os::{clock, stdio};
use palisade_types::{Explain, Time};

use super::child::Job;
use super::supervisor::names::{self, Named};
use super::supervisor::protocol::Order;
use super::supervisor::tree::Census;
use crate::args::SessionArgs;
use crate::exit;

/// After this time, the work that is awaited is named.
const NAME_AFTER: Duration = Duration::from_secs(5);
/// The shortest and the longest time between two looks.
const LOOK_AGAIN: (Duration, Duration) = (Duration::from_millis(2), Duration::from_secs(1));
/// A service manager signals processes one by one, so the work can exit this long before the wrapper's own signal
/// arrives. Every successful job waits this long.
pub(super) const OWN_SIGNAL: Duration = Duration::from_millis(20);

/// What a command is run for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// `once`: a success is recorded, so it needs finished work and no signal to stop. Daemons may stay.
    Job,
    /// `lock`: the work is awaited, and nothing may outlive the lock.
    Exclusion,
    /// `share`: as for `lock`, but the command is one of several, and is killed if it outlasts SIGTERM for too long.
    Place,
    /// `elect` and `put`: the key stands for the command itself, so its exit must free the key.
    Service,
}

/// What becomes of a command's processes at the end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AtEnd {
    /// How long after SIGTERM a SIGKILL follows, and how long leftovers that are not awaited may take before SIGTERM.
    pub(super) kill_after: Duration,
    pub(super) purpose: Purpose,
    leaves_all: bool,
    awaits_all: bool,
}

impl SessionArgs {
    pub(crate) fn at_end(&self, purpose: Purpose) -> AtEnd {
        AtEnd { kill_after: self.kill_after, purpose, leaves_all: self.leave, awaits_all: self.wait_all }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Awaited,
    /// They may finish until this time.
    EndAt(Time),
    Ending,
    Left,
}

/// The processes of a command that has exited.
pub(super) struct Leftovers {
    at_end: AtEnd,
    status: u8,
    exited_at: Time,
    fate: Fate,
    /// They count as work until a look shows that only daemons are left.
    may_be_work: bool,
    has_seen_work: bool,
    /// The first look that found only daemons.
    only_daemons_since: Option<Time>,
    look_at: Option<Time>,
    are_stopped: bool,
    are_named: bool,
}

impl Leftovers {
    /// `was_stopped`: somebody has killed the command or asked it to stop, and does not want to wait for the rest of it.
    pub(super) fn new(job: &mut Job<'_>, at_end: AtEnd, status: u8, was_stopped: bool) -> Leftovers {
        let now = clock::now();
        let may_be_work =
            !at_end.leaves_all && (at_end.awaits_all || (status == 0 && at_end.purpose != Purpose::Service));
        let mut leftovers = Leftovers {
            at_end,
            status,
            exited_at: now,
            fate: if may_be_work && !was_stopped {
                Fate::Awaited
            } else {
                Fate::EndAt(now + at_end.kill_after)
            },
            may_be_work,
            has_seen_work: false,
            only_daemons_since: None,
            look_at: may_be_work.then_some(now),
            are_stopped: false,
            // Whoever has asked for the wait needs no mail about it.
            are_named: at_end.awaits_all,
        };
        if at_end.leaves_all {
            leftovers.leave(job);
        }
        leftovers.advance(job);
        leftovers
    }

    /// The command's status, unless that was 0 and its work has been cut short.
    pub(super) fn status(&self) -> u8 {
        self.status
    }

    pub(super) fn may_be_work(&self) -> bool {
        self.may_be_work
    }

    pub(super) fn are_awaited(&self) -> bool {
        self.fate == Fate::Awaited
    }

    /// Whether work ran until a moment ago, or still runs.
    pub(super) fn were_working(&self) -> bool {
        self.may_be_work && self.has_seen_work
    }

    /// Whether all the work that is awaited is stopped, so that it will not end unless somebody continues it.
    pub(super) fn are_stopped(&self) -> bool {
        self.are_awaited() && self.are_stopped
    }

    /// Completes when [`Leftovers::advance`] has something to do.
    pub(super) async fn due(&self) {
        let end_at = if let Fate::EndAt(at) = self.fate { Some(at) } else { None };
        match self.look_at.into_iter().chain(end_at).min() {
            Some(at) => tokio::time::sleep(at.since(clock::now())).await,
            None => std::future::pending().await,
        }
    }

    pub(super) fn advance(&mut self, job: &mut Job<'_>) {
        let now = clock::now();
        if self.look_at.is_some() {
            self.look(job, now);
        }
        if matches!(self.fate, Fate::EndAt(at) if at <= now) {
            (self.fate, self.look_at) = (Fate::Ending, None);
            job.order(Order::EndLeftovers { signal: None });
        }
    }

    /// The wrapper has received a signal, which terminates the leftovers.
    pub(super) fn signalled(&mut self, job: &mut Job<'_>, signal: i32) {
        if self.were_working() {
            self.fail(signal);
        }
        self.look_at = None;
        match self.fate {
            Fate::Awaited => self.fate = Fate::EndAt(clock::now() + self.at_end.kill_after),
            Fate::EndAt(_) => (),
            Fate::Ending | Fate::Left => return,
        }
        job.order(Order::EndLeftovers { signal: Some(signal) });
    }

    /// The supervisor has begun to terminate them.
    pub(super) fn terminated(&mut self) {
        (self.fate, self.look_at) = (Fate::Ending, None);
        if self.may_be_work {
            self.fail(libc::SIGTERM);
        }
    }

    fn fail(&mut self, signal: i32) {
        if self.status == 0 {
            self.status = exit::of_signal(signal);
        }
    }

    fn leave(&mut self, job: &mut Job<'_>) {
        self.fate = Fate::Left;
        job.order(Order::Leave);
    }

    fn look(&mut self, job: &mut Job<'_>, now: Time) {
        let Census { mut running, is_complete } = job.census();
        let has_any = !running.is_empty();
        running.retain(|process| self.at_end.awaits_all || !process.is_daemon);
        let work = running;
        self.has_seen_work |= !work.is_empty();
        self.are_stopped = !work.is_empty() && work.iter().all(|process| process.is_stopped);
        let has_no_work = is_complete && work.is_empty();
        // If nothing is left at all, the supervisor says so.
        let has_only_daemons = has_no_work && has_any;
        self.only_daemons_since = has_only_daemons.then(|| self.only_daemons_since.unwrap_or(now));
        if self.only_daemons_since.is_some_and(|since| !self.has_seen_work || now.since(since) >= OWN_SIGNAL)
        {
            return self.work_has_ended(job, now);
        }
        let waited = now.since(self.exited_at);
        if self.are_awaited() && !self.are_named && !has_no_work && waited >= NAME_AFTER {
            self.are_named = true;
            let named: Vec<Named> = work.iter().filter_map(|process| Named::of(process.pid)).collect();
            let names = names::summary(&named, work.len());
            stdio::say(
                format!("palisade: the command has exited; waiting for its background processes: {names}")
                    .hint("if they are not part of the work, stop them in the command, or add --leave"),
            );
        }
        let pause = match NAME_AFTER.saturating_sub(waited) {
            // The lease runs out while the work counts as stopped.
            _ if has_only_daemons || self.are_stopped => OWN_SIGNAL,
            Duration::ZERO => LOOK_AGAIN.1,
            until_named => (waited / 4).min(until_named).clamp(LOOK_AGAIN.0, LOOK_AGAIN.1),
        };
        self.look_at = Some(now + pause);
    }

    fn work_has_ended(&mut self, job: &mut Job<'_>, now: Time) {
        (self.may_be_work, self.look_at) = (false, None);
        match (self.fate, self.at_end.purpose) {
            (Fate::Awaited, Purpose::Job) => self.leave(job),
            (Fate::Awaited, _) => self.fate = Fate::EndAt(now + self.at_end.kill_after),
            _ => (),
        }
    }
}
