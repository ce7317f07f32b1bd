//! The signals that `lock` catches: those that end it, and those it hands on to the command. And those that end
//! `dev`, `demo` and `gate`. What was ignored when we were started stays so, here and in the command.

use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use palisade_os::sys::is_ignored;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::senders::Senders;
use crate::exit::{self, Failure};

/// What is caught and handed on, beside the real-time signals: all that has no meaning for this process alone,
/// as faults and limits have. SIGCHLD is caught for ourselves.
const CAUGHT: [i32; 17] = [
    libc::SIGCHLD,
    libc::SIGHUP,
    libc::SIGINT,
    libc::SIGQUIT,
    libc::SIGTERM,
    libc::SIGUSR1,
    libc::SIGUSR2,
    libc::SIGALRM,
    libc::SIGVTALRM,
    libc::SIGPROF,
    libc::SIGPWR,
    libc::SIGIO,
    libc::SIGWINCH,
    libc::SIGTSTP,
    libc::SIGTTIN,
    libc::SIGTTOU,
    libc::SIGCONT,
];

/// What tells a program to stop.
const ENDS: [i32; 4] = [libc::SIGINT, libc::SIGTERM, libc::SIGHUP, libc::SIGQUIT];
/// How much later than its command this process may get one of those.
const LATE_SIGNAL: Duration = Duration::from_millis(200);

/// The number of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SignalNumber(pub(crate) i32);

impl SignalNumber {
    /// The window has another size: no reason to end.
    pub(crate) const WINDOW: SignalNumber = SignalNumber(libc::SIGWINCH);
}

/// A caught signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caught {
    /// A child changed its state.
    Child,
    /// Ctrl-Z.
    Stop,
    /// Somebody in our process group wants the keyboard and does not have it.
    Keyboard,
    /// We go on after having been stopped.
    Continue,
    /// Any other.
    Other(SignalNumber),
}

impl Caught {
    fn of(number: i32) -> Caught {
        match number {
            libc::SIGCHLD => Caught::Child,
            libc::SIGTSTP => Caught::Stop,
            libc::SIGTTIN | libc::SIGTTOU => Caught::Keyboard,
            libc::SIGCONT => Caught::Continue,
            other => Caught::Other(SignalNumber(other)),
        }
    }
}

/// Catches signals from its making on.
pub(crate) struct Signals {
    streams: Vec<(i32, Signal)>,
    /// What counts as SIGTERM when it comes.
    ends: Vec<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// Of a helper, until what it is bound to has ended.
    senders: Option<Senders>,
    /// The first of [`ENDS`] that was caught.
    stop: Option<i32>,
}

impl Signals {
    /// Starts catching.
    pub(crate) fn listen() -> Result<Signals, Failure> {
        let signals = Signals::catch(all())?;
        super::interrupt::listen();
        Ok(signals)
    }

    /// The same for a process that keeps something on behalf of its parent.
    pub(crate) fn of_helper() -> Result<Signals, Failure> {
        let ending = all().filter(|n| !is_ignored(*n) && Caught::of(*n) == Caught::Other(SignalNumber(*n)));
        let senders = Senders::record(ending.filter(|n| *n != libc::SIGWINCH)).map_err(unwatched)?;
        Ok(Signals { senders: Some(senders), ..Signals::listen()? })
    }

    /// Catches nothing, so that only [`Signals::end_with`] counts.
    pub(super) fn none() -> Signals {
        Signals { streams: Vec::new(), ends: Vec::new(), senders: None, stop: None }
    }

    /// Whether the last signal asks to give up what is kept without a command.
    pub(crate) fn asks_to_let_go(&mut self) -> bool {
        self.senders.as_mut().is_none_or(Senders::take_own)
    }

    /// Starts catching these.
    fn catch(numbers: impl IntoIterator<Item = i32>) -> Result<Signals, Failure> {
        let caught = numbers.into_iter().filter(|n| !is_ignored(*n));
        let streams = caught.map(|n| Ok((n, signal(SignalKind::from_raw(n))?)));
        let streams: std::io::Result<Vec<_>> = streams.collect();
        Ok(Signals { streams: streams.map_err(unwatched)?, ..Signals::none() })
    }

    /// When this completes, it is as if SIGTERM had come.
    pub(crate) fn end_with(&mut self, end: impl Future<Output = ()> + Send + 'static) {
        self.ends.push(Box::pin(end));
    }

    /// The next signal. Several of one kind may come as one.
    pub(crate) async fn next(&mut self) -> Caught {
        let number = std::future::poll_fn(|cx| {
            if let Some(at) = self.ends.iter_mut().position(|end| end.as_mut().poll(cx).is_ready()) {
                drop((self.ends.swap_remove(at), self.senders.take()));
                return Poll::Ready(libc::SIGTERM);
            }
            for (number, stream) in &mut self.streams {
                if let Poll::Ready(Some(())) = stream.poll_recv(cx) {
                    return Poll::Ready(*number);
                }
            }
            Poll::Pending
        })
        .await;
        self.stop = self.stop.or(ENDS.contains(&number).then_some(number));
        Caught::of(number)
    }

    /// The signal by which this process was told to stop, or its command by Ctrl-C.
    pub(crate) fn stop(&self) -> Option<i32> {
        self.stop.or_else(|| super::interrupt::has_reached_command().then_some(libc::SIGINT))
    }

    /// The next signal to stop, if one comes within this time. Other signals are dropped.
    pub(crate) async fn next_stop(&mut self, within: Duration) -> Option<i32> {
        let next = async {
            loop {
                match self.next().await {
                    Caught::Other(SignalNumber(number)) if ENDS.contains(&number) => return number,
                    _ => (),
                }
            }
        };
        tokio::time::timeout(within, next).await.ok()
    }

    /// Whether there is a [signal to stop](Signals::stop). A signal to all processes of a service may end the command
    /// before it comes here, so one is awaited for a moment if the command's `status` says that it got one.
    pub(crate) async fn was_told_to_stop(&mut self, status: u8) -> bool {
        let patience = if ENDS.map(exit::of_signal).contains(&status) { LATE_SIGNAL } else { Duration::ZERO };
        self.stop().is_some() || self.next_stop(patience).await.is_some()
    }
}

fn all() -> impl Iterator<Item = i32> {
    CAUGHT.into_iter().chain(libc::SIGRTMIN()..=libc::SIGRTMAX())
}

fn unwatched(error: std::io::Error) -> Failure {
    Failure::new(exit::OS, format!("cannot install signal handlers: {error}"))
}

/// The signals that end what runs until it is told to end.
pub(crate) struct Ends(Signals);

impl Ends {
    /// Starts catching.
    pub(crate) fn listen() -> Result<Ends, Failure> {
        Signals::catch([libc::SIGINT, libc::SIGTERM, libc::SIGHUP]).map(Ends)
    }

    /// The same for a server, which survives SIGHUP: operators and log rotation send it to ask for a reload.
    pub(crate) fn but_hang_up() -> Result<Ends, Failure> {
        // The handler stays when its stream is dropped.
        drop(Signals::catch([libc::SIGHUP])?);
        Signals::catch([libc::SIGINT, libc::SIGTERM]).map(Ends)
    }

    /// The number of the next one.
    pub(crate) async fn next(&mut self) -> i32 {
        loop {
            if let Caught::Other(number) = self.0.next().await {
                return number.0;
            }
        }
    }
}
