//! The supervisor's process. It has one thread and no runtime, blocks every signal, and sleeps until its
//! socket, its children or its timer have something to say.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use palisade_os::{clock, stdio};
use palisade_types::Moment;
use palisade_types::lease_clock::nap;
use palisade_types::time::nanos;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

use super::names::{NAMES_MAX, Named};
use super::protocol::{FRAME, Inbox, Message, Order, Reach, Report};
use super::task::{Start, Task};
use super::tree;
use super::tripwire::Tripwire;
use super::witness::Witness;
use crate::exec::interrupt;
use crate::exec::terminal::Terminal;
use crate::exit;
use crate::sys;

/// How long after a SIGKILL to send the next one, at least and at most.
const LOOK_AGAIN: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(1));
/// Whoever signals all processes one by one has done so within this time.
const ALL_WITHIN: Duration = Duration::from_secs(1);
/// How long a signal that is to be handed on waits for our own copy of it.
const OWN_COPY: Duration = Duration::from_millis(10);
/// For so long a SIGKILL may have no effect before that is worth a word.
const STUCK_AFTER: Duration = Duration::from_secs(2);
/// How long the witness may take to answer.
const WITNESS_TIME: Duration = Duration::from_secs(1);
/// How often a suspended wrapper is woken. A SIGCONT has no effect if it arrives before the wrapper has stopped.
const WAKE_AGAIN: Duration = Duration::from_millis(50);
const NANOS: u64 = 1_000_000_000;

/// Supervises, if that is what the arguments ask for: gives the exit status when nothing is left.
pub(crate) fn run(arguments: impl IntoIterator<Item = OsString>) -> Option<u8> {
    let task = Task::parse(arguments)?;
    Some(supervise(&task).unwrap_or_else(|e| {
        // Without a socket nobody hears it elsewhere.
        stdio::say_at_once(format_args!("palisade: cannot supervise the command: {e}"));
        exit::OS
    }))
}

fn supervise(task: &Task) -> io::Result<u8> {
    let socket = UnixStream::from(sys::handed_down(task.socket)?);
    let tripwire = Tripwire::handed_down(task.tripwire)?;
    // Whoever signals all that is called `palisade` does not mean us.
    let _ = std::fs::write("/proc/self/comm", super::NAME);
    // Signals are blocked only afterwards: one that came during the wait was not for the command.
    let Some(start) = Start::read(&socket) else { return Ok(0) };
    Ok(Supervisor::new(socket, task, Reach::of(start.reach))?.run(task, start, &tripwire))
}

/// The command is being ended.
#[derive(Clone, Copy)]
struct Ending {
    /// When SIGKILL is due.
    kill_at: Moment,
    /// When the first was sent.
    first_kill: Option<Moment>,
    /// When the next one is due, in later and later intervals where they have no effect.
    next_kill: Moment,
    /// It was said that they have no effect.
    stuck: bool,
}

struct Supervisor {
    /// None: the wrapper is gone.
    socket: Option<UnixStream>,
    inbox: Inbox,
    timer: OwnedFd,
    /// All signals but those that nobody can block.
    signals: OwnedFd,
    /// Signals that came to us, and when. Nobody means us alone: who knows that we are there?
    heard: Vec<(i32, Moment)>,
    /// Those that were not handed on.
    spared: Vec<i32>,
    mask: sys::Mask,
    /// The command, which is the leader of its group, until it is reaped: so long the number is its own.
    command: Option<Pid>,
    /// The command is stopped.
    is_stopped: bool,
    /// A stop of the command was reported, so the wrapper may suspend itself.
    has_stopped: bool,
    /// See [`Order::Suspended`].
    wrapper_is_suspended: bool,
    /// Only at a terminal, while the command runs, and until the first Ctrl-C.
    witness: Option<Witness>,
    reach: Reach,
    overdue: bool,
    kill_after: Duration,
    /// See [`Order::Leave`].
    leaves: bool,
    ending: Option<Ending>,
}

impl Supervisor {
    fn new(socket: UnixStream, task: &Task, reach: Reach) -> io::Result<Supervisor> {
        socket.set_nonblocking(true)?;
        rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
        let (signals, mask) = sys::block_signals()?;
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        Ok(Supervisor {
            socket: Some(socket),
            inbox: Inbox::default(),
            timer: timerfd_create(TimerfdClockId::Boottime, flags)?,
            signals,
            heard: Vec::new(),
            spared: Vec::new(),
            mask,
            command: None,
            is_stopped: false,
            has_stopped: false,
            wrapper_is_suspended: false,
            witness: None,
            reach,
            overdue: false,
            kill_after: task.kill_after,
            leaves: false,
            ending: None,
        })
    }

    fn run(mut self, task: &Task, start: Start, tripwire: &Tripwire) -> u8 {
        if clock::moment().is_past(self.reach.deadline) {
            // Too late to begin.
            self.report(Report::Overdue);
        } else if let Err(error) = self.start(task, start, tripwire) {
            self.report(Report::Failed(error.raw_os_error().unwrap_or(libc::EINVAL)));
            return 0;
        }
        // Whatever becomes a child of ours descends from the command: without children, nothing is left.
        while self.reap() && !(self.leaves && self.ending.is_none()) {
            self.judge();
            self.wake_wrapper();
            if let Err(e) = self.sleep() {
                // Without poll or timer no deadline is held: nothing may run on.
                stdio::say_at_once(format_args!(
                    "palisade: terminating the command, because the supervisor cannot wait for events: {e}"
                ));
                self.end(clock::moment());
                std::thread::sleep(LOOK_AGAIN.0);
            }
            // Before the clock is asked: what arrived while we were stopped counts.
            self.orders();
        }
        tripwire.disarm();
        self.report(Report::Gone);
        self.see_wrapper_off();
        0
    }

    /// Whether the wrapper is suspended for a command that somebody else has continued or killed since.
    fn must_wake_wrapper(&self) -> bool {
        self.wrapper_is_suspended && !self.is_stopped && self.ending.is_none() && self.socket.is_some()
    }

    /// Continues the wrapper's whole group if necessary, because the wrapper has stopped its caller too.
    fn wake_wrapper(&self) {
        if self.must_wake_wrapper()
            && let Some(group) = sys::group_of(rustix::process::getppid())
        {
            sys::signal_group(group, libc::SIGCONT);
        }
    }

    /// Stays until the wrapper has read all reports, because it may yet suspend itself for a stop that is long over.
    fn see_wrapper_off(&mut self) {
        while self.has_stopped && self.ending.is_none() && self.socket.is_some() {
            self.wake_wrapper();
            std::thread::sleep(WAKE_AGAIN);
            while self.next_order().is_some() {}
        }
    }

    fn start(&mut self, task: &Task, start: Start, tripwire: &Tripwire) -> io::Result<()> {
        let (program, arguments) = task.words.split_first().ok_or(ErrorKind::InvalidInput)?;
        let mut command = Command::new(program);
        command.args(arguments).envs(start.environment).process_group(0);
        // Should wrapper and supervisor be killed at once, the command at least does not run on.
        sys::die_with_parent(&mut command);
        let terminal = Terminal::open();
        // It joins before the group gets the keyboard. Without it Ctrl-C still reaches the command.
        let witness = terminal.exists().then(|| Witness::start(&mut command, &self.signals).ok()).flatten();
        if let Some(terminal) = start.terminal.then(|| terminal.handle()).flatten() {
            sys::take_terminal(&mut command, terminal);
        }
        if let Some(stops) = start.stops_for_terminal {
            sys::stop_for_terminal(&mut command, stops);
        }
        sys::with_mask(&mut command, self.mask);
        sys::with_signals_as_found(&mut command);
        let pid = Pid::from_child(&command.spawn()?);
        tripwire.arm(pid);
        self.command = Some(pid);
        self.witness = witness;
        self.report(Report::Started(pid.as_raw_pid()));
        Ok(())
    }

    /// Says it, if anybody listens. A wrapper that is stopped for long may miss some; not the last ones, for
    /// few are said meanwhile.
    fn report(&mut self, report: Report) {
        if let Some(socket) = &mut self.socket {
            let _ = socket.write_all(&report.encode());
        }
    }

    /// The next order that has arrived.
    fn next_order(&mut self) -> Option<Order> {
        let mut bytes = [0; 64 * FRAME];
        while let Some(socket) = &mut self.socket {
            match socket.read(&mut bytes) {
                Ok(n @ 1..) => self.inbox.take(&bytes[..n]),
                Err(e) if e.kind() == ErrorKind::Interrupted => (),
                Err(e) if e.kind() == ErrorKind::WouldBlock => break,
                // Nobody renews any more, and nobody releases.
                Ok(0) | Err(_) => self.socket = None,
            }
        }
        let order = self.inbox.next()?;
        match order {
            Order::Suspended => self.wrapper_is_suspended = true,
            Order::Signal(libc::SIGCONT) => self.wrapper_is_suspended = false,
            _ => (),
        }
        Some(order)
    }

    /// Carries out all orders that have arrived.
    fn orders(&mut self) {
        while let Some(order) = self.next_order() {
            match order {
                Order::Suspended => (),
                Order::Renewed(reach) => self.reach = reach,
                Order::End { kill_at } => self.end(kill_at),
                Order::Signal(number) => self.pass_on(number),
                Order::Interrupt => self.command.into_iter().for_each(interrupt::relay),
                Order::EndLeftovers { signal } => {
                    if !signal.is_some_and(|number| self.all_had(number)) {
                        self.end(self.kill_at());
                    }
                }
                Order::Leave => self.leaves = true,
            }
        }
        if self.socket.is_none() && !self.leaves {
            self.end(self.kill_at());
        }
    }

    fn pass_on(&mut self, number: i32) {
        if let Some(group) = self.command
            && !self.all_had(number)
        {
            sys::signal_group(group, number);
        }
    }

    /// Whether the wrapper was not signalled alone, but with all processes of its control group, as service managers do
    /// it: then we have had the signal as well, and so has the command. Many programs take a second one for "at once,
    /// without cleaning up". Only once for each signal: who insists is heard.
    fn all_had(&mut self, number: i32) -> bool {
        let harmless = matches!(number, libc::SIGCONT | libc::SIGWINCH | libc::SIGTSTP);
        let due = self.ending.is_some() || clock::moment().until(self.reach.deadline) < 10 * OWN_COPY;
        if harmless || due || self.spared.contains(&number) {
            return false;
        }
        self.hear();
        if !self.heard.iter().any(|(heard, _)| *heard == number) {
            // It may be on its way.
            let until = Timespec::try_from(OWN_COPY).ok();
            let _ = poll(&mut [PollFd::new(&self.signals, PollFlags::IN)], until.as_ref());
            self.hear();
        }
        let now = clock::moment();
        let all = self.heard.iter().any(|(heard, at)| *heard == number && now.since(*at) < ALL_WITHIN);
        if all {
            self.spared.push(number);
        }
        all
    }

    /// Notes which signals have come.
    fn hear(&mut self) {
        let now = clock::moment();
        while let Some((number, _)) = sys::next_signal(&self.signals) {
            // What SIGCHLD stands for is looked at elsewhere.
            if number != libc::SIGCHLD {
                self.heard.retain(|(heard, _)| *heard != number);
                self.heard.push((number, now));
            }
        }
    }

    /// Reaps who has ended. Whether anybody is left.
    fn reap(&mut self) -> bool {
        self.hear();
        if self.witness.as_ref().is_some_and(Witness::has_answer) {
            self.ask_witness(Duration::ZERO);
        }
        loop {
            match rustix::process::wait(WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED)
            {
                Ok(Some((pid, status))) if self.command == Some(pid) => self.command_changed(status),
                Ok(Some(_)) | Err(rustix::io::Errno::INTR) => (),
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }

    fn command_changed(&mut self, status: WaitStatus) {
        self.is_stopped = status.stopped();
        self.has_stopped |= self.is_stopped;
        let code = match (status.exit_status(), status.terminating_signal()) {
            (Some(code), _) => u8::try_from(code & 0xff).unwrap_or(u8::MAX),
            (None, Some(signal)) => exit::of_signal(signal),
            (None, None) => {
                return self.report(status.stopping_signal().map_or(Report::Continued, Report::Stopped));
            }
        };
        self.command = None;
        let due = self.ending.map_or(Moment::FAR, |ending| ending.kill_at).min(self.reach.deadline);
        self.ask_witness(WITNESS_TIME.min(clock::moment().until(due) / 2));
        self.report(Report::Ended { status: code, was_killed: status.signaled() });
    }

    fn ask_witness(&mut self, within: Duration) {
        if self.witness.take().is_some_and(|witness| witness.saw_ctrl_c(within)) {
            self.report(Report::Interrupted);
        }
    }

    /// Does what is due.
    fn judge(&mut self) {
        let now = clock::moment();
        if now.is_past(self.reach.deadline) && !self.overdue {
            self.overdue = true;
            self.report(Report::Overdue);
            self.end(self.kill_at());
        }
        let Some(ending) = self.ending.filter(|ending| now.is_past(ending.kill_at)) else { return };
        self.signal(&[Signal::KILL]);
        let first = ending.first_kill.unwrap_or(now);
        let stuck = now.since(first) >= STUCK_AFTER;
        if stuck && !ending.stuck {
            self.report(Report::Stuck);
        }
        let pause = (now.since(first) / 4).clamp(LOOK_AGAIN.0, LOOK_AGAIN.1);
        self.ending = Some(Ending { first_kill: Some(first), next_kill: now + pause, stuck, ..ending });
    }

    /// When SIGKILL is due if SIGTERM is sent now.
    fn kill_at(&self) -> Moment {
        self.reach.kill_at(clock::moment(), self.kill_after)
    }

    /// Ends all of the command; if that is under way, it may only come sooner.
    fn end(&mut self, kill_at: Moment) {
        match &mut self.ending {
            Some(ending) => ending.kill_at = ending.kill_at.min(kill_at),
            None => {
                if self.command.is_none() {
                    self.report_leftovers();
                }
                self.ending = Some(Ending { kill_at, first_kill: None, next_kill: kill_at, stuck: false });
                // A stopped process acts on SIGTERM only once it goes on.
                self.signal(&[Signal::TERM, Signal::CONT]);
            }
        }
    }

    fn report_leftovers(&mut self) {
        let mut left = tree::running(&[]);
        left.retain(|pid| rustix::process::test_kill_process(*pid).is_ok());
        for named in left.iter().copied().filter_map(Named::of).take(NAMES_MAX) {
            self.report(Report::Leftover(named));
        }
        self.report(Report::LeftBehind(left.len()));
    }

    fn signal(&self, signals: &[Signal]) {
        if let Some(group) = self.command {
            // As a whole, so that nobody in it escapes by a fork.
            signals.iter().for_each(|signal| sys::signal_group(group, signal.as_raw()));
        }
        tree::signal(rustix::process::getpid(), &[], self.command, signals);
    }

    /// Sleeps until there is something to do, or a little less: the timer may be late by a tenth of what it sleeps.
    fn sleep(&self) -> io::Result<()> {
        let at = match &self.ending {
            Some(ending) if ending.first_kill.is_some() => ending.next_kill,
            Some(ending) if self.overdue => ending.kill_at,
            Some(ending) => ending.kill_at.min(self.reach.deadline),
            None => self.reach.deadline,
        };
        let at = if self.must_wake_wrapper() { at.min(clock::moment() + WAKE_AGAIN) } else { at };
        // All zero would switch it off.
        let left = nanos(nap(clock::moment().until(at))).max(1);
        let it_value = Timespec {
            tv_sec: i64::try_from(left / NANOS).unwrap_or(i64::MAX),
            tv_nsec: i64::try_from(left % NANOS).unwrap_or(0),
        };
        let it_interval = Timespec { tv_sec: 0, tv_nsec: 0 };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &Itimerspec { it_interval, it_value })?;
        let mut all = vec![
            PollFd::from_borrowed_fd(self.timer.as_fd(), PollFlags::IN),
            PollFd::from_borrowed_fd(self.signals.as_fd(), PollFlags::IN),
        ];
        all.extend(self.socket.as_ref().map(|s| PollFd::from_borrowed_fd(s.as_fd(), PollFlags::IN)));
        all.extend(self.witness.as_ref().map(|witness| PollFd::new(witness, PollFlags::IN)));
        match poll(&mut all, None) {
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(e) => Err(e.into()),
        }
    }
}
