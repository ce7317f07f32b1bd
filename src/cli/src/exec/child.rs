//! The command under a lock, seen from the wrapper: its supervisor, its signals, its terminal, its end.

use std::ffi::OsString;
use std::io::{self, Write};
use std::net::Shutdown;
use std::time::Duration;

use palisade_os::clock;
use palisade_types::lease_clock::nap;
use palisade_types::{Explain, Moment};
use rustix::process::{Pid, Signal, WaitOptions};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

use super::interrupt;
use super::launch::{Launch, Process, supervisors};
use super::leftovers::Purpose;
use super::supervisor::names::{self, Named};
use super::supervisor::protocol::{FRAME, Inbox, Message, Order, Reach, Report};
use super::supervisor::task::Start;
use super::supervisor::tree::{self, Census};
use super::terminal::{self, Terminal};
use crate::exit::{self, Failure};
use crate::process::why_not_started;
use crate::sys;

/// How often what is being ended is looked at.
const LOOK_AGAIN: Duration = Duration::from_millis(5);
/// How often processes that cannot be killed are looked at. They may run for hours.
const OUTLAST_AGAIN: Duration = Duration::from_millis(250);
/// How long a command stays stopped while another process group has the keyboard, where no shell would continue it.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// How long after a SIGKILL was due the supervisor may take to say that all are gone.
const TAKE_OVER: Duration = Duration::from_millis(50);
/// How long the kernel may take to end what was killed before we report anyway.
const AFTER_KILL: Duration = Duration::from_secs(2);

/// A command with all that descends from it, under its supervisor. When this is dropped, or this process ends,
/// the supervisor ends what is left.
pub(crate) struct Job<'a> {
    supervisor: &'a mut Process,
    /// What the supervisor says.
    reports: UnixStream,
    inbox: Inbox,
    /// Process id of the command and id of its group. Only the supervisor sends signals there: only it knows
    /// that the number still is the command's.
    group: Option<Pid>,
    /// Nothing of it is left.
    gone: bool,
    program: OsString,
    terminal: Terminal,
    /// The command has the keyboard from us, or is to have it.
    lent: bool,
    /// Others of our process group may want the keyboard: the command gets it only when it asks.
    shared: bool,
    /// This process runs in `$(...)` of an interactive shell, or the like. It is in the shell's own process group then,
    /// and nothing would continue that group if it stopped.
    substituted: bool,
    /// The command is stopped, and is continued after [`ASK_AGAIN`].
    parked: bool,
    /// The command is stopped, and whoever stopped it has to continue it.
    paused: bool,
    /// This process was told to stop, and passed that on. Its group has had the signal too, or was not meant.
    told_to_stop: bool,
    /// This process has relayed the command's Ctrl-C to its own group, and has yet to receive its own copy.
    awaits_echo: bool,
    /// The names of the first processes that the command left behind.
    leftovers: Vec<Named>,
    /// The summary of the leftovers that are being killed, until it is taken.
    killed: Option<String>,
    /// Children this process had before, other than supervisors: no part of the command.
    spared: Vec<Pid>,
}

impl<'a> Job<'a> {
    /// Has the supervisor run the command in a process group of its own, with these additions to its
    /// environment, no longer than the lease reaches. Whether it runs is reported: [`Job::next`].
    ///
    /// # Errors
    /// With 71 when the system refuses.
    pub(crate) fn start(
        launch: &'a mut Launch<'_>,
        environment: &[(&str, String)],
        reach: Reach,
    ) -> Result<Job<'a>, Failure> {
        let program = launch.words.first().cloned().unwrap_or_default();
        let terminal = Terminal::open();
        let piped = terminal::is_piped();
        let shared = piped
            || launch.at_end.purpose == Purpose::Place
            || (terminal.exists() && terminal::is_one_of_several());
        let lent = !shared && terminal.is_ours();
        let substituted = piped && terminal.exists() && terminal::is_in_shells_group();
        let start = Start {
            reach: reach.numbers(),
            terminal: lent,
            // With SIGTTIN ignored, a read of the keyboard fails at once, and we never learn that it is wanted.
            // That is right beside another job, as in `cat <(...)`, where we have no keyboard to lend.
            stops_for_terminal: substituted.then(|| !terminal.is_another_jobs()),
            environment: environment
                .iter()
                .map(|(name, value)| ((*name).to_owned(), value.clone()))
                .collect(),
        };
        let started = launch.supervisor().and_then(|supervisor| {
            // Should the supervisor be killed, what it supervised becomes ours.
            rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
            let mut spared = tree::children(rustix::process::getpid());
            spared.retain(|pid| !supervisors().contains(pid));
            supervisor.socket.set_nonblocking(true)?;
            let reports = UnixStream::from_std(supervisor.socket.try_clone()?)?;
            // Last, because the command runs from here on. The empty socket has room for it.
            start.write(&supervisor.socket)?;
            supervisor.is_needed = true;
            Ok((supervisor, reports, spared))
        });
        let (supervisor, reports, spared) = started
            .map_err(|e| format!("cannot start the command's supervisor: {}", why_not_started(&e)))
            .map_err(|why| Failure::new(exit::OS, why))?;
        let (inbox, group, gone) = (Inbox::default(), None, false);
        Ok(Job {
            supervisor,
            reports,
            inbox,
            group,
            gone,
            program,
            terminal,
            lent,
            shared,
            substituted,
            parked: false,
            paused: false,
            told_to_stop: false,
            awaits_echo: false,
            leftovers: Vec::new(),
            killed: None,
            spared,
        })
    }

    /// What the supervisor says next; none when it is gone without having said that nothing is left. May be
    /// dropped at any point without losing a report.
    pub(crate) async fn next(&mut self) -> Option<Report> {
        loop {
            if let Some(report) = self.inbox.next() {
                self.note(report);
                return Some(report);
            }
            let mut bytes = [0; 8 * FRAME];
            let read = tokio::select! {
                read = self.reports.read(&mut bytes) => read,
                () = tokio::time::sleep(ASK_AGAIN), if self.parked => {
                    self.parked = false;
                    self.signal(Signal::CONT);
                    continue;
                }
            };
            match read {
                Ok(n @ 1..) => self.inbox.take(&bytes[..n]),
                Ok(0) | Err(_) => return None,
            }
        }
    }

    fn note(&mut self, report: Report) {
        match report {
            Report::Started(pid) => self.group = Pid::from_raw(pid),
            Report::Interrupted => self.interrupted(),
            Report::Continued => self.paused = false,
            Report::Leftover(named) => self.leftovers.push(named),
            Report::LeftBehind(count @ 1..) => self.killed = Some(names::summary(&self.leftovers, count)),
            Report::Ended { .. } => {
                self.paused = false;
                // Whoever is at the keyboard is to reach us while the rest of it ends.
                self.take_terminal_back();
            }
            Report::Failed(_) => {
                self.gone = true;
                if self.lent {
                    // The command may have taken the terminal before its exec failed.
                    self.terminal.take();
                }
            }
            Report::Gone => self.gone = true,
            _ => (),
        }
    }

    /// Ctrl-C has reached the command. If the command has the keyboard, other wrappers in our group have missed it, as
    /// under `make -j`. They may have started after the keyboard was lent.
    fn interrupted(&mut self) {
        interrupt::reached_command();
        if self.terminal.belongs_to(self.group)
            && tree::has_sibling_wrapper()
            && let Some(ours) = sys::group_of(None)
        {
            self.awaits_echo = true;
            interrupt::relay(ours);
        }
    }

    /// Passes a signal that this process has caught on to the command.
    pub(crate) fn pass_on(&mut self, number: i32) {
        if number != libc::SIGINT || !interrupt::take_ctrl_c() {
            self.order(Order::Signal(number));
        } else if !std::mem::take(&mut self.awaits_echo) {
            self.order(Order::Interrupt);
        }
        // A stopped command would not act on the signal.
        if self.paused && matches!(number, libc::SIGTERM | libc::SIGHUP | libc::SIGINT) {
            self.signal(Signal::CONT);
        }
    }

    /// Whether a signal that this process has caught is its own copy of a Ctrl-C that it has relayed.
    pub(crate) fn is_echo(&mut self, number: i32) -> bool {
        number == libc::SIGINT && interrupt::take_ctrl_c() && std::mem::take(&mut self.awaits_echo)
    }

    /// The processes of the command that still run.
    pub(crate) fn census(&self) -> Census {
        tree::census(Pid::from_child(&self.supervisor.child))
    }

    /// Whether nothing of the command is left.
    pub(crate) fn is_gone(&self) -> bool {
        self.gone
    }

    /// Names the leftovers that the supervisor has begun to kill since the last call.
    pub(crate) fn take_killed(&mut self) -> Option<String> {
        self.killed.take()
    }

    /// Names the processes of the command that still run.
    pub(crate) fn survivors(&self) -> String {
        let supervisor = Pid::from_child(&self.supervisor.child);
        let running = tree::running(&self.others()).into_iter().filter(|pid| *pid != supervisor);
        let all: Vec<Named> = running.filter_map(Named::of).collect();
        names::summary(&all, all.len())
    }

    /// Why the command could not be run: 127 when there is none, or 126.
    pub(crate) fn cannot_run(&self, error: i32) -> Failure {
        let error = io::Error::from_raw_os_error(error);
        let code = match error.kind() {
            io::ErrorKind::NotFound => exit::NO_COMMAND,
            _ => exit::CANNOT_RUN,
        };
        let program = self.program.to_string_lossy();
        let shell = (code == exit::NO_COMMAND && program.contains(' ')).then(|| {
            format!("the command is not run through a shell. To use a shell, write -- sh -c '{program}'")
        });
        Failure::new(code, format!("cannot run {program}: {error}").with_hints(shell))
    }

    /// Tells the supervisor. One that reads no more, since it is stopped or gone, needs no order.
    pub(crate) fn order(&mut self, order: Order) {
        let _ = self.supervisor.socket.write_all(&order.encode());
    }

    /// Sends a signal to the command's group.
    fn signal(&mut self, signal: Signal) {
        self.order(Order::Signal(signal.as_raw()));
    }

    /// Whether the command, stopped by this signal, wants a keyboard that it may never get. The job that has it may be
    /// waiting for the command's output, and no shell brings a substitution to the foreground.
    pub(crate) fn asks_in_vain(&self, signal: i32) -> bool {
        self.substituted && asks_for_keyboard(signal) && self.terminal.is_another_jobs()
    }

    /// Whether the command is stopped while this process runs on.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused
    }

    /// This process was told to stop. It stops when the command has.
    pub(crate) fn suspend(&mut self) {
        self.told_to_stop = true;
        match self.paused {
            true => self.stopped(libc::SIGTSTP),
            false => self.signal(Signal::TSTP),
        }
    }

    /// This process was told to continue.
    pub(crate) fn resume(&mut self) {
        self.told_to_stop = false;
        self.signal(Signal::CONT);
    }

    /// The command was stopped. If it wanted the keyboard, and that is ours, it gets it. If a shell has to learn of the
    /// stop (Ctrl-Z, or a read in the background), our whole job stops until the shell continues it. Nobody renews the
    /// session meanwhile: when the lease runs out the supervisor ends the command. Any other stop is a pause.
    pub(crate) fn stopped(&mut self, signal: i32) {
        // Nothing would continue a substitution, so it never stops.
        let asks = self.substituted || asks_for_keyboard(signal);
        if asks && self.terminal.exists() && !self.terminal.is_ours() {
            // If the command of another wrapper in our group has the keyboard, ours gets it afterwards.
            self.parked = self.substituted || !self.terminal.is_another_jobs();
            if self.parked {
                return;
            }
        }
        if !(asks && self.terminal.is_ours()) {
            self.paused = !self.concerns_shell(signal);
            if self.paused {
                return;
            }
            self.take_terminal_back();
            self.order(Order::Suspended);
            // With the command's own signal, a wrapper around this one learns that the keyboard is wanted. The shell
            // waits until all of the job has stopped, such as a calling script or a pager.
            sys::suspend(if asks { signal } else { libc::SIGTSTP }, asks || !self.told_to_stop);
        }
        // Continued: in the foreground by `fg`, in the background by `bg`.
        self.lent = (asks || !self.shared) && self.terminal.is_ours();
        if let Some(group) = self.group.filter(|_| self.lent) {
            self.terminal.give(group);
        }
        self.resume();
    }

    /// Whether a stop of the command by this signal is part of job control.
    fn concerns_shell(&self, signal: i32) -> bool {
        match signal {
            _ if !self.terminal.exists() => false,
            // Without a shell, as under `ssh -t`, the kernel ignores our own stop, and the command continues.
            libc::SIGTSTP => true,
            // Some editors answer Ctrl-Z with SIGSTOP. A stopped command must not keep the keyboard in any case.
            libc::SIGSTOP => {
                (self.told_to_stop || self.terminal.belongs_to(self.group)) && tree::is_shells_job()
            }
            _ => tree::is_shells_job(),
        }
    }

    /// Somebody in our process group, as a pager behind us, wants the keyboard, and all of the group but us was stopped:
    /// it gets it back from the command. In the background we stop with it.
    pub(crate) fn keyboard_wanted(&mut self) {
        self.take_terminal_back();
        match self.terminal.is_ours() {
            true => drop(rustix::process::kill_current_process_group(Signal::CONT)),
            false => self.suspend(),
        }
    }

    fn take_terminal_back(&mut self) {
        if let Some(group) = self.group.filter(|_| self.lent) {
            self.terminal.take_back(group);
        }
    }

    /// Ends all of the command: SIGTERM, and SIGKILL at the time given.
    pub(crate) async fn end(&mut self, kill_at: Moment) {
        self.order(Order::End { kill_at });
        let gone = async {
            while !self.gone {
                if self.next().await.is_none() {
                    return;
                }
            }
        };
        tokio::select! {
            () = gone => (),
            // A supervisor that is stopped ends nothing.
            () = reached(kill_at + TAKE_OVER) => (),
        }
        if !self.gone {
            self.end_alone(kill_at).await;
        }
    }

    /// Ends all of the command without the supervisor, which is killed if it lives. Gives up on what cannot be killed.
    pub(crate) async fn end_alone(&mut self, kill_at: Moment) {
        let _ = self.supervisor.child.kill();
        let _ = self.supervisor.child.wait();
        // Now everything below it has become ours.
        let ourselves = rustix::process::getpid();
        tree::signal(ourselves, &self.others(), None, &[Signal::TERM, Signal::CONT]);
        while self.anything_left() {
            let now = clock::moment();
            if now.is_past(kill_at + AFTER_KILL) {
                return;
            }
            if now.is_past(kill_at) {
                tree::signal(ourselves, &self.others(), None, &[Signal::KILL]);
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        self.gone = true;
    }

    /// Waits for the processes that [`Job::end_alone`] could not kill, and kills those that it can meanwhile.
    pub(crate) async fn outlast(&mut self) {
        while self.anything_left() {
            tree::signal(rustix::process::getpid(), &self.others(), None, &[Signal::KILL]);
            tokio::time::sleep(OUTLAST_AGAIN).await;
        }
        self.gone = true;
    }

    /// The children of this process that have nothing to do with the command.
    fn others(&self) -> Vec<Pid> {
        let own = Pid::from_child(&self.supervisor.child);
        supervisors().iter().filter(|pid| **pid != own).chain(&self.spared).copied().collect()
    }

    /// Reaps who has ended, and looks for the rest. One that has just ended still counts, because it may leave children.
    fn anything_left(&self) -> bool {
        let (others, mut children) = (self.others(), tree::children(rustix::process::getpid()));
        children.retain(|pid| {
            !others.contains(pid) && rustix::process::waitpid(Some(*pid), WaitOptions::NOHANG).is_ok()
        });
        !children.is_empty()
    }
}

fn asks_for_keyboard(signal: i32) -> bool {
    matches!(signal, libc::SIGTTIN | libc::SIGTTOU)
}

/// Waits for a time, in several naps: timers may run slow.
async fn reached(at: Moment) {
    loop {
        match clock::moment().until(at) {
            Duration::ZERO => return,
            left => tokio::time::sleep(nap(left)).await,
        }
    }
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        self.take_terminal_back();
        let _ = self.supervisor.socket.shutdown(Shutdown::Both);
        self.supervisor.is_needed = !self.gone;
    }
}
