//! What this process says on stderr: remarks, its log, its last words. Whoever reads that may go, or hang with the
//! pipe full, and neither may stop this process or end it. So a thread of its own writes, and whoever has something
//! to say hands it over and goes on. What nobody takes is lost, and the next line that gets through is led by one that
//! says how many were. What is printed on stdout waits for its reader: [`Stdout`].
//!
//! Any text may hold stored data, so a terminal gets no raw control characters on either stream.

use std::collections::VecDeque;
use std::io::{self, IsTerminal, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_types::Explain;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::FileType;
use rustix::io::Errno;
use rustix::time::Timespec;

use crate::inert::inert;

/// The most bytes that wait for their reader.
const WAITING_MAX: usize = 1 << 20;
/// How long the last words of a process may take.
const LAST_WORDS: Duration = Duration::from_secs(2);

static LINES: Lines = Lines::new(write_all);

/// Starts the thread that writes, which else the first line does: it runs on the CPUs of whoever starts it.
pub fn start() {
    LINES.waiting().start(&LINES);
}

/// Prints a message and its hints on stderr, without waiting for the reader.
pub fn say(what: impl Explain) {
    LINES.push(for_people(what));
}

fn for_people(what: impl Explain) -> Vec<u8> {
    (what.explain().lines() + "\n").into_bytes()
}

/// Waits until all that was said is written, no longer than a moment: for before the end of a process, and for what
/// must have been said before something else is done. Not for who keeps something that has to be renewed.
pub fn flush() {
    LINES.flush(LAST_WORDS);
}

/// Says a line at once, without the thread, if stderr takes it.
pub fn say_at_once(what: impl Explain) {
    let _ = write_if_taken(&for_people(what));
}

/// How many lines nobody took.
pub fn lost() -> u64 {
    LINES.waiting().lost_ever
}

/// Stderr for what writes by itself, as a log does: what comes in one piece is a line.
#[derive(Clone, Copy, Debug)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.push(bytes.to_vec());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Lines on their way.
struct Lines {
    waiting: Mutex<Waiting>,
    /// There is a line to write.
    more: Condvar,
    /// All are written.
    done: Condvar,
    /// Writes to whoever reads.
    out: fn(&[u8]) -> io::Result<()>,
}

struct Waiting {
    lines: VecDeque<Line>,
    /// The bytes of these lines.
    bytes: usize,
    /// The thread is at one that is not among them any more.
    writing: bool,
    has_thread: bool,
    /// Lines for which there was no room since the last that found some.
    lost: u64,
    lost_ever: u64,
}

impl Waiting {
    fn start(&mut self, lines: &'static Lines) {
        if !self.has_thread {
            let thread = std::thread::Builder::new().name("stderr".to_owned());
            self.has_thread = thread.spawn(|| lines.write()).is_ok();
        }
    }
}

struct Line {
    bytes: Vec<u8>,
    /// So many before it were lost.
    behind: u64,
}

impl Lines {
    const fn new(out: fn(&[u8]) -> io::Result<()>) -> Lines {
        let waiting = Waiting {
            lines: VecDeque::new(),
            bytes: 0,
            writing: false,
            has_thread: false,
            lost: 0,
            lost_ever: 0,
        };
        Lines { waiting: Mutex::new(waiting), more: Condvar::new(), done: Condvar::new(), out }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&'static self, bytes: Vec<u8>) {
        let mut waiting = self.waiting();
        waiting.start(self);
        if !waiting.has_thread {
            // That there can be no more threads may be just what is to be said.
            drop(waiting);
            let _ = write_if_taken(&bytes);
        } else if waiting.bytes + bytes.len() > WAITING_MAX {
            waiting.lost += 1;
            waiting.lost_ever += 1;
        } else {
            waiting.bytes += bytes.len();
            let behind = std::mem::take(&mut waiting.lost);
            waiting.lines.push_back(Line { bytes, behind });
            self.more.notify_one();
        }
    }

    /// What the thread does.
    fn write(&self) {
        let mut lost = 0;
        let mut waiting = self.waiting();
        loop {
            let Some(line) = waiting.lines.pop_front() else {
                self.done.notify_all();
                waiting = self.more.wait(waiting).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            waiting.bytes -= line.bytes.len();
            waiting.writing = true;
            drop(waiting);
            lost += line.behind;
            let written = match lost {
                0 => (self.out)(&line.bytes),
                _ => (self.out)(&[missing(lost).as_bytes(), &line.bytes].concat()),
            };
            lost = if written.is_ok() { 0 } else { lost + 1 };
            waiting = self.waiting();
            waiting.writing = false;
            waiting.lost_ever += u64::from(written.is_err());
        }
    }

    fn flush(&self, within: Duration) {
        let busy = |waiting: &mut Waiting| waiting.writing || !waiting.lines.is_empty();
        // Whoever did not take them by then does not read.
        drop(self.done.wait_timeout_while(self.waiting(), within, busy));
    }
}

fn missing(lines: u64) -> String {
    let were = if lines == 1 { "line was" } else { "lines were" };
    format!("palisade: {lines} {were} lost here because stderr was not being read\n")
}

fn write_all(bytes: &[u8]) -> io::Result<()> {
    show(io::stderr(), bytes)
}

/// Only a pipe or a file gets the exact bytes.
fn show(out: impl AsFd, bytes: &[u8]) -> io::Result<()> {
    match out.as_fd().is_terminal() {
        true => Unlocked(out).write_all(inert(bytes).as_bytes()),
        false => Unlocked(out).write_all(bytes),
    }
}

fn write_if_taken(bytes: &[u8]) -> io::Result<()> {
    let now = Timespec { tv_sec: 0, tv_nsec: 0 };
    match takes_more(io::stderr().as_fd(), Some(&now)) {
        true => write_all(bytes),
        false => Err(io::ErrorKind::WouldBlock.into()),
    }
}

/// Whether a descriptor takes something, or fails at once, within this time.
fn takes_more(out: BorrowedFd<'_>, within: Option<&Timespec>) -> bool {
    poll(&mut [PollFd::from_borrowed_fd(out, PollFlags::OUT)], within).is_ok_and(|ready| ready > 0)
}

/// Stdout or stderr without the lock that the library has for it: a thread that hangs there would keep it from all
/// others. Unbuffered.
struct Unlocked<T>(T);

impl<T: AsFd> Write for Unlocked<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match rustix::io::write(&self.0, bytes) {
                // Somebody who shares it with us has made it non-blocking.
                Err(Errno::AGAIN) => {
                    takes_more(self.0.as_fd(), None);
                }
                written => return Ok(written?),
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Waits until nobody reads from stdout any more, and says so; says that it does not know at once where stdout is no
/// pipe and no socket.
pub fn reader_gone() -> bool {
    let stdout = io::stdout();
    let kind = rustix::fs::fstat(&stdout).map(|stat| FileType::from_raw_mode(stat.st_mode));
    if !matches!(kind, Ok(FileType::Fifo | FileType::Socket)) {
        return false;
    }
    loop {
        // Nothing is asked for: what is told is the end of the other side.
        match poll(&mut [PollFd::new(&stdout, PollFlags::empty())], None) {
            Ok(_) => return true,
            Err(Errno::INTR) => (),
            Err(_) => return false,
        }
    }
}

/// Reads stdin to its end, and returns then.
pub fn end_of_stdin() {
    read_stdin(|_| ());
}

/// Passes on the bytes of stdin as they arrive, and returns at its end.
pub fn read_stdin(mut take: impl FnMut(&[u8])) {
    let stdin = io::stdin();
    let mut bytes = [0; 4096];
    loop {
        match rustix::io::read(&stdin, &mut bytes) {
            Ok(read @ 1..) => take(&bytes[..read]),
            Err(Errno::INTR) => (),
            Err(Errno::AGAIN) => drop(poll(&mut [PollFd::new(&stdin, PollFlags::IN)], None)),
            Ok(0) | Err(_) => return,
        }
    }
}

/// Stdout, unbuffered. Waits for its reader.
#[derive(Clone, Copy, Debug)]
pub struct Stdout;

impl Stdout {
    /// Prints the program's own text with its colours. The text must not hold stored data.
    pub fn write_styled(text: &str) -> io::Result<()> {
        Unlocked(io::stdout()).write_all(text.as_bytes())
    }
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        show(io::stdout(), bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What was written, and how many writes may still be made: without limit, or those beyond it wait, or fail.
    struct Reader {
        read: Mutex<(Vec<u8>, usize)>,
        may_read: Condvar,
    }

    impl Reader {
        const fn new() -> Reader {
            Reader { read: Mutex::new((Vec::new(), 0)), may_read: Condvar::new() }
        }

        fn reads(&self, times: usize) {
            self.read.lock().unwrap().1 = times;
            self.may_read.notify_all();
        }

        fn take(&self, bytes: &[u8]) -> io::Result<()> {
            let read = self.read.lock().unwrap();
            let mut read = self.may_read.wait_while(read, |(_, times)| *times == 0).unwrap();
            read.1 -= 1;
            read.0.extend_from_slice(bytes);
            Ok(())
        }

        fn text(&self) -> String {
            String::from_utf8(self.read.lock().unwrap().0.clone()).unwrap()
        }
    }

    #[test]
    fn while_the_reader_hangs_nobody_waits_and_what_it_missed_is_counted_where_it_is_missing() {
        static READER: Reader = Reader::new();
        static LINES: Lines = Lines::new(|bytes| READER.take(bytes));
        let long = [vec![b'x'; WAITING_MAX / 4 - 1], vec![b'\n']].concat();
        LINES.push(long.clone());
        while !LINES.waiting().writing {
            std::thread::yield_now();
        }
        // Beside the one that hangs four find room.
        (0..8).for_each(|_| LINES.push(long.clone()));
        LINES.flush(Duration::ZERO);
        let lost = LINES.waiting().lost_ever;
        assert_eq!(lost, 4);
        READER.reads(usize::MAX);
        LINES.flush(Duration::from_secs(60));
        LINES.push(b"next\n".to_vec());
        LINES.push(b"last\n".to_vec());
        LINES.flush(Duration::from_secs(60));
        let text = READER.text();
        let all: Vec<&str> = text.lines().filter(|line| !line.starts_with('x')).collect();
        let missing = format!("palisade: {lost} lines were lost here because stderr was not being read");
        assert_eq!(all, [&missing, "next", "last"]);
        assert_eq!(text.lines().count() as u64, 3 + 9 - lost);
    }

    #[test]
    fn lines_that_nobody_could_read_are_counted_for_the_next_reader() {
        static READ: Mutex<Option<Vec<u8>>> = Mutex::new(None);
        static LINES: Lines = Lines::new(|bytes| match &mut *READ.lock().unwrap() {
            Some(read) => read.write_all(bytes),
            None => Err(io::ErrorKind::BrokenPipe.into()),
        });
        LINES.push(b"one\n".to_vec());
        LINES.flush(Duration::from_secs(60));
        *READ.lock().unwrap() = Some(Vec::new());
        LINES.push(b"two\n".to_vec());
        LINES.flush(Duration::from_secs(60));
        let read = READ.lock().unwrap().clone().unwrap();
        let text = "palisade: 1 line was lost here because stderr was not being read\ntwo\n";
        assert_eq!(String::from_utf8(read).unwrap(), text);
        assert_eq!(LINES.waiting().lost_ever, 1);
    }
}
