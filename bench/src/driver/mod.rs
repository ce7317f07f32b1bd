//! The driver of sessions on the wire. A command describes its sessions as a [`Scenario`], and then scripts the
//! phases: it sets a pace, begins a window of measurement, and runs until a time or a condition.

mod fill;
mod ledger;
mod pace;
mod recovery;
mod renewals;
mod replies;
mod scenario;
mod session;
mod sessions;
mod team;
#[cfg(test)]
mod tests;
mod zipf;

use std::time::Duration;

use palisade_wire::Frame;

pub(crate) use fill::fill_caches;
pub(crate) use pace::{LATE_MAX, Pace};
pub(crate) use scenario::{Cohort, Mix, RenewalPlan, Scenario, WRITTEN_VALUE};
pub(crate) use sessions::Totals;
pub(crate) use team::{Generator, Team};

use crate::clock::{Clock, MILLISECOND, NEVER, SECOND, nanos};
use crate::error::{BenchError, Result};
use crate::measure::Meter;
use crate::sys;
use crate::wire::connect::{self, FIND_TIME, Leader};
use crate::wire::{self, Handler, Outbox, Poller, Turn};
use sessions::Sessions;

/// How long the opening may go without progress.
const OPENING_TIME: u64 = 120 * SECOND;
/// How long the closing may go without progress. Whatever is left expires.
const CLOSING_TIME: u64 = 5 * SECOND;
/// How long a leader that was lost is looked for.
const RECOVERY_TIME: Duration = Duration::from_secs(60);
/// The period of an idle watch's progress marks. Clients start their watches spread over it, as independent programs do.
const WATCH_SPREAD: u64 = 5 * SECOND;
/// A condition is checked at least so often, also while nothing is sent or received.
const CHECK_EVERY: u64 = 50 * MILLISECOND;

/// Sessions on their connections to the leader. They act only while one of the `run` methods does.
pub(crate) struct Driver {
    sessions: Sessions,
    poller: Poller,
    pub(crate) clock: Clock,
    pub(crate) leader: Leader,
}

impl Driver {
    /// Connects, opens all sessions and acquires the holders' locks. The workers are paused.
    pub(crate) fn start(scenario: Scenario, endpoints: &[String]) -> Result<Driver> {
        Driver::start_at(Clock::start(), scenario, endpoints)
    }

    /// The same with a clock that others have too.
    pub(crate) fn start_at(clock: Clock, scenario: Scenario, endpoints: &[String]) -> Result<Driver> {
        let (mut poller, leader) =
            connect::to_leader(endpoints, scenario.part, scenario.connections(), clock, FIND_TIME)?;
        let sessions = Sessions::open(scenario, wire::random()? as u64, clock.now(), &mut poller.out);
        let mut driver = Driver { sessions, poller, clock, leader };
        while let unready @ 1.. = driver.sessions.unready() {
            let admitted = driver.sessions.admitted;
            driver.drive(clock.now() + OPENING_TIME, |sessions| sessions.unready() == 0)?;
            if driver.sessions.unready() == unready && driver.sessions.admitted == admitted {
                return Err(BenchError::Protocol(format!("{unready} sessions do not open")));
            }
        }
        Ok(driver)
    }

    /// Operations begin at this pace from now on. Those that were due and not begun are forgotten.
    pub(crate) fn set_pace(&mut self, pace: Pace) {
        self.sessions.set_pace(pace, self.clock.now(), &mut self.poller.out);
    }

    /// Records into this meter from now on, and returns the one before.
    pub(crate) fn swap_meter(&mut self, meter: Meter) -> Meter {
        std::mem::replace(&mut self.sessions.meter, meter)
    }

    /// Ends one window and begins the next. Returns the one that has ended.
    pub(crate) fn next_window(&mut self) -> Meter {
        self.swap_meter(Meter::new(self.clock.now()..NEVER))
    }

    pub(crate) fn totals(&self) -> Totals {
        self.sessions.totals()
    }

    pub(crate) fn run_for(&mut self, time: Duration) -> Result<()> {
        self.run_until(self.clock.now() + nanos(time), |_| false)
    }

    /// Runs until the deadline, or until a condition holds.
    pub(crate) fn run_until(&mut self, deadline: u64, is_done: impl Fn(&Totals) -> bool) -> Result<()> {
        self.drive(deadline, |sessions| is_done(&sessions.totals()))
    }

    /// Runs a closed loop, in a window of its own, until so many operations have ended.
    pub(crate) fn run_operations(&mut self, operations: u64) -> Result<()> {
        self.next_window();
        self.set_pace(Pace::Closed);
        self.drive(NEVER, |sessions| sessions.meter.operations() >= operations)
    }

    /// Watches so many of the kept locks, on the connections in turn, and waits until all watches are confirmed.
    pub(crate) fn watch_locks(&mut self, watches: u32) -> Result<()> {
        let (mut next, connections) = (self.clock.now(), self.sessions.scenario.connections().min(watches));
        let paced = self.sessions.scenario.setup_rate.map_or(0, |rate| u64::from(watches) * SECOND / rate);
        for connection in 0..connections {
            self.run_until(next, |_| false)?;
            next = next.max(self.clock.now().saturating_sub(LATE_MAX))
                + paced.max(WATCH_SPREAD) / u64::from(connections);
            self.sessions.watch_locks(connection, watches, &mut self.poller.out)?;
        }
        self.run_until(self.clock.now() + OPENING_TIME, |totals| totals.watches == watches)?;
        match watches - self.totals().watches {
            0 => Ok(()),
            missing => Err(BenchError::Protocol(format!("{missing} watches do not start"))),
        }
    }

    /// Reports all holders dead, as an operator would.
    pub(crate) fn report_holders_dead(&mut self) {
        self.sessions.report_holders_dead(&mut self.poller.out);
    }

    /// Renews all holders once more, at one moment, and never again.
    pub(crate) fn silence_holders(&mut self) {
        self.sessions.silence_holders(self.clock.now(), &mut self.poller.out);
    }

    /// Closes the sessions. Without this they are left to expire.
    pub(crate) fn close(mut self) -> Result<()> {
        self.close_sessions()
    }

    fn close_sessions(&mut self) -> Result<()> {
        self.sessions.close(self.clock.now(), &mut self.poller.out);
        loop {
            let (deadline, ended) = (self.clock.now() + CLOSING_TIME, self.totals().ended);
            let is_done = |sessions: &mut Sessions| sessions.are_all_ended();
            match self.poller.drive(&mut Phase { sessions: &mut self.sessions, deadline, is_done }) {
                Ok(()) if self.totals().ended > ended => {}
                // The work is done: sessions that cannot be closed expire.
                Err(BenchError::Lost(_)) => return Ok(()),
                end => return end,
            }
        }
    }

    fn drive(&mut self, deadline: u64, is_done: impl Fn(&mut Sessions) -> bool) -> Result<()> {
        loop {
            let mut phase = Phase { sessions: &mut self.sessions, deadline, is_done: &is_done };
            match self.poller.drive(&mut phase) {
                Err(BenchError::Lost(why)) if self.sessions.scenario.survive => self.reconnect(&why)?,
                Err(BenchError::Lost(why)) => {
                    return Err(BenchError::Lost(format!("{}: {why}", self.leader.address)));
                }
                Err(error @ (BenchError::Interrupted | BenchError::Refused(_))) => {
                    eprintln!("closing the sessions");
                    // The first error is the one to report.
                    let _ = self.close_sessions();
                    return Err(error);
                }
                end => return end,
            }
        }
    }

    fn reconnect(&mut self, why: &str) -> Result<()> {
        eprintln!("palisade-bench: {why}: connecting anew");
        let connections = self.sessions.scenario.connections();
        (self.poller, self.leader) = connect::to_leader(
            &self.leader.members,
            self.leader.part,
            connections,
            self.clock,
            RECOVERY_TIME,
        )?;
        eprintln!("palisade-bench: {} leads", self.leader.address);
        self.sessions.reconnected(self.clock.now(), &mut self.poller.out);
        Ok(())
    }
}

/// The sessions until a deadline or a condition.
struct Phase<'a, F> {
    sessions: &'a mut Sessions,
    deadline: u64,
    is_done: F,
}

impl<F: Fn(&mut Sessions) -> bool> Handler for Phase<'_, F> {
    fn on_frame(&mut self, _: usize, frame: &Frame<'_>, now: u64, out: &mut Outbox) -> Result<()> {
        self.sessions.receive(frame, now, out)
    }

    fn on_turn(&mut self, now: u64, out: &mut Outbox) -> Result<Turn> {
        if sys::is_interrupted() && !self.sessions.is_closing {
            return Err(BenchError::Interrupted);
        }
        if now >= self.deadline || (self.is_done)(self.sessions) {
            return Ok(Turn::Done);
        }
        Ok(Turn::Until(self.sessions.tick(now, out)?.min(self.deadline).min(now + CHECK_EVERY)))
    }
}
