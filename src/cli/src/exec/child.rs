//! The command under a lock, seen from the wrapper: its supervisor, its signals, its terminal, its end.

use std::ffi::OsString;
use std::io::{self, Write};
use std::net::Shutdown;
use std::time::Duration;

use palisade_os::clock;
use palisade_types::Moment;
use palisade_types::lease_clock::nap;
use rustix::process::{Pid, Signal, WaitOptions};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

use super::interrupt;
use super::launch::{Launch, Process};
use super::supervisor::protocol::{FRAME, Inbox, Message, Order, Reach, Report};
use super::supervisor::task::Start;
use super::supervisor::tree;
use super::terminal::{self, Terminal};
use crate::dev::nodes::why_not_started;
use crate::exit::{self, Failure};

/// How often what is being ended is looked at.
const LOOK_AGAIN: Duration = Duration::from_millis(5);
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
    /// Children this process had before: no part of the command.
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
        let shared = terminal::is_piped();
        let lent = !shared && terminal.is_ours();
        let substituted = shared && terminal.exists() && terminal::is_in_shells_group();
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
            spared.retain(|pid| *pid != Pid::from_child(&supervisor.child));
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
            Report::Interrupted => interrupt::reached_command(),
            // Whoever is at the keyboard is to reach us while the rest of it ends.
            Report::Ended(_) => self.take_terminal_back(),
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

    /// Why the command could not be run: 127 when there is none, or 126.
    pub(crate) fn cannot_run(&self, error: i32) -> Failure {
        let error = io::Error::from_raw_os_error(error);
        let code = match error.kind() {
            io::ErrorKind::NotFound => exit::NO_COMMAND,
            _ => exit::CANNOT_RUN,
        };
        let program = self.program.to_string_lossy();
        let shell = match code == exit::NO_COMMAND && program.contains(' ') {
            true => format!(
                "; hint: the command is not run through a shell. To use a shell, write -- sh -c '{program}'"
            ),
            false => String::new(),
        };
        Failure::new(code, format!("cannot run {program}: {error}{shell}"))
    }

    /// Tells the supervisor. One that reads no more, since it is stopped or gone, needs no order.
    pub(crate) fn order(&mut self, order: Order) {
        let _ = self.supervisor.socket.write_all(&order.encode());
    }

    /// Sends a signal to the command's group.
    pub(crate) fn signal(&mut self, signal: Signal) {
        self.order(Order::Signal(signal.as_raw()));
    }

    /// Whether the command, stopped by this signal, wants a keyboard that it may never get. The job that has it may be
    /// waiting for the command's output, and no shell brings a substitution to the foreground.
    pub(crate) fn asks_in_vain(&self, signal: i32) -> bool {
        // A wrapper below us asks for its own command by SIGSTOP.
        let asks =
            || matches!(signal, libc::SIGTTIN | libc::SIGTTOU) || self.group.is_some_and(tree::has_wrapper);
        self.substituted && asks() && self.terminal.is_another_jobs()
    }

    /// The command was stopped. If it wanted the keyboard, and that is ours, it gets it. Otherwise (Ctrl-Z, or it wants
    /// the keyboard in the background) this process stops as well, so that the shell sees a stopped job, and goes on
    /// when the shell says so. Nobody renews the session meanwhile: when the lease runs out the supervisor ends the
    /// command.
    pub(crate) fn stopped(&mut self, signal: i32) {
        if self.substituted && !self.terminal.is_ours() {
            self.parked = true;
            return;
        }
        // In a substitution every stop counts: a `palisade lock` below us asks for its own command by SIGSTOP.
        let asks = self.substituted || matches!(signal, libc::SIGTTIN | libc::SIGTTOU);
        if !(asks && self.terminal.is_ours()) {
            self.take_terminal_back();
            let _ = match self.shared {
                // A pager behind us, say: the shell waits until all of the job are stopped.
                true => rustix::process::kill_current_process_group(Signal::STOP),
                false => rustix::process::kill_process(rustix::process::getpid(), Signal::STOP),
            };
        }
        // Continued: in the foreground by `fg`, in the background by `bg`.
        self.lent = (asks || !self.shared) && self.terminal.is_ours();
        if let Some(group) = self.group.filter(|_| self.lent) {
            self.terminal.give(group);
        }
        self.signal(Signal::CONT);
    }

    /// Somebody in our process group, as a pager behind us, wants the keyboard, and all of the group but us was stopped:
    /// it gets it back from the command. In the background we stop with it.
    pub(crate) fn keyboard_wanted(&mut self) {
        self.take_terminal_back();
        match self.terminal.is_ours() {
            true => drop(rustix::process::kill_current_process_group(Signal::CONT)),
            false => self.signal(Signal::TSTP),
        }
    }

    fn take_terminal_back(&mut self) {
        if let Some(group) = self.group.filter(|_| self.lent) {
            self.terminal.take_back(group);
        }
    }

    /// Ends all of the command: SIGTERM, and SIGKILL at the time given. Whether nothing is left.
    pub(crate) async fn end(&mut self, kill_at: Moment) -> bool {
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
        self.gone || self.end_alone(kill_at).await
    }

    /// Ends all of the command without the supervisor, which is killed if it lives. Whether nothing is left.
    pub(crate) async fn end_alone(&mut self, kill_at: Moment) -> bool {
        let _ = self.supervisor.child.kill();
        let _ = self.supervisor.child.wait();
        // Now everything below it has become ours.
        let ourselves = rustix::process::getpid();
        tree::signal(ourselves, &self.spared, None, &[Signal::TERM, Signal::CONT]);
        while self.anything_left() {
            let now = clock::moment();
            if now.is_past(kill_at + AFTER_KILL) {
                return false;
            }
            if now.is_past(kill_at) {
                tree::signal(ourselves, &self.spared, None, &[Signal::KILL]);
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        self.gone = true;
        true
    }

    /// Reaps who has ended, and looks for the rest.
    fn anything_left(&self) -> bool {
        loop {
            match rustix::process::wait(WaitOptions::NOHANG) {
                Ok(Some(_)) | Err(rustix::io::Errno::INTR) => (),
                Ok(None) => break,
                Err(_) => return false,
            }
        }
        tree::children(rustix::process::getpid()).iter().any(|pid| !self.spared.contains(pid))
    }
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
