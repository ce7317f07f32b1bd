//! What wrapper and supervisor tell each other over their socket: frames of one size, a kind and four numbers.
//! Both are the same executable, so there are no versions.

use std::time::Duration;

use palisade_types::{Moment, Time};

use super::names::Named;

/// The bytes of a frame.
pub(crate) const FRAME: usize = 1 + 8 * NUMBERS;
const NUMBERS: usize = 4;

/// How far the lease reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reach {
    /// From then on the command is to end.
    pub(crate) deadline: Moment,
    /// From then on somebody else may have what it was given. [`Moment::FAR`]: that would do no harm.
    pub(crate) end: Moment,
}

impl Reach {
    /// When SIGKILL is due if SIGTERM is sent at `now`: so much later as was asked, and in any case while a
    /// quarter of the margin is left in which nobody else can have it.
    pub(crate) fn kill_at(&self, now: Moment, kill_after: Duration) -> Moment {
        let reserve = self.end.since(self.deadline) / 4;
        (now + kill_after).min(self.end - reserve)
    }

    /// As numbers, for another process of this host.
    pub(crate) fn numbers(&self) -> [u64; NUMBERS] {
        let Reach { deadline, end } = self;
        [deadline.steady.0, deadline.boot.0, end.steady.0, end.boot.0]
    }

    /// Out of its numbers.
    pub(crate) fn of([steady, boot, end_steady, end_boot]: [u64; NUMBERS]) -> Reach {
        Reach { deadline: moment(steady, boot), end: moment(end_steady, end_boot) }
    }
}

/// The wrapper to the supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// The lease reaches so far: a renewal was acknowledged.
    Renewed(Reach),
    /// Send this signal to the command's process group, unless it has had it.
    Signal(i32),
    /// Pass a Ctrl-C on to the command's group.
    Interrupt,
    /// It is lost: SIGTERM to all of the command, and SIGKILL at this time.
    End { kill_at: Moment },
    /// The wrapper stops along with the command, until it orders a SIGCONT. Wake it if the command continues earlier.
    Suspended,
    /// Terminate what the command has left behind, unless it has had the signal that made the wrapper ask.
    EndLeftovers { signal: Option<i32> },
    /// Exit, and let what the command has left behind run on, unless it is already being ended.
    Leave,
}

/// The supervisor to the wrapper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Report {
    /// The command runs, with this process id, which is that of its group.
    Started(i32),
    /// It cannot be run, for this reason of the system's.
    Failed(i32),
    /// It was stopped, by this signal.
    Stopped(i32),
    /// It was continued.
    Continued,
    /// Ctrl-C has reached its group. Only the first is reported.
    Interrupted,
    /// It ended, with this status as a shell would report it. What it left behind runs until an order or the deadline.
    Ended { status: u8, was_killed: bool },
    /// One of the first processes that the following `LeftBehind` counts.
    Leftover(Named),
    /// It left processes behind, which are being ended. This many of them can be signalled.
    LeftBehind(usize),
    /// No renewal was heard of in time: it is being ended.
    Overdue,
    /// Something of it cannot be ended.
    Stuck,
    /// Nothing of it is left, except after [`Order::Leave`].
    Gone,
}

fn moment(steady: u64, boot: u64) -> Moment {
    Moment { steady: Time(steady), boot: Time(boot) }
}

fn frame(kind: u8, numbers: [u64; NUMBERS]) -> [u8; FRAME] {
    let mut bytes = [kind; FRAME];
    for (place, number) in bytes[1..].as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
        place.copy_from_slice(&number.to_le_bytes());
    }
    bytes
}

/// A frame with one number, or none.
fn short(kind: u8, number: u64) -> [u8; FRAME] {
    frame(kind, [number, 0, 0, 0])
}

fn parts(bytes: &[u8; FRAME]) -> (u8, [u64; NUMBERS]) {
    let number = |from: usize| (0..8).rev().fold(0, |n, i| n << 8 | u64::from(bytes[from + i]));
    (bytes[0], [number(1), number(9), number(17), number(25)])
}

/// A number of the system's, which is small and may be negative.
fn packed(number: i32) -> u64 {
    u64::from(number.cast_unsigned())
}

fn unpacked(number: u64) -> Option<i32> {
    u32::try_from(number).ok().map(u32::cast_signed)
}

/// A message that fits into a frame.
pub(crate) trait Message: Sized {
    /// Its bytes.
    fn encode(&self) -> [u8; FRAME];
    /// The message; none if the bytes are none.
    fn decode(bytes: &[u8; FRAME]) -> Option<Self>;
}

impl Message for Order {
    fn encode(&self) -> [u8; FRAME] {
        match self {
            Order::Renewed(reach) => frame(0, reach.numbers()),
            Order::Signal(number) => short(1, packed(*number)),
            Order::End { kill_at } => frame(2, [kill_at.steady.0, kill_at.boot.0, 0, 0]),
            Order::Interrupt => short(3, 0),
            Order::Suspended => short(4, 0),
            Order::EndLeftovers { signal } => short(5, packed(signal.unwrap_or(0))),
            Order::Leave => short(6, 0),
        }
    }

    fn decode(bytes: &[u8; FRAME]) -> Option<Order> {
        match parts(bytes) {
            (0, numbers) => Some(Order::Renewed(Reach::of(numbers))),
            (1, [number, 0, 0, 0]) => unpacked(number).map(Order::Signal),
            (2, [steady, boot, 0, 0]) => Some(Order::End { kill_at: moment(steady, boot) }),
            (3, [0, 0, 0, 0]) => Some(Order::Interrupt),
            (4, [0, 0, 0, 0]) => Some(Order::Suspended),
            (5, [0, 0, 0, 0]) => Some(Order::EndLeftovers { signal: None }),
            (5, [number, 0, 0, 0]) => Some(Order::EndLeftovers { signal: Some(unpacked(number)?) }),
            (6, [0, 0, 0, 0]) => Some(Order::Leave),
            _ => None,
        }
    }
}

impl Message for Report {
    fn encode(&self) -> [u8; FRAME] {
        match self {
            Report::Started(pid) => short(10, packed(*pid)),
            Report::Failed(error) => short(11, packed(*error)),
            Report::Stopped(signal) => short(12, packed(*signal)),
            Report::Ended { status, was_killed } => {
                frame(13, [u64::from(*status), u64::from(*was_killed), 0, 0])
            }
            Report::LeftBehind(count) => short(14, *count as u64),
            Report::Overdue => short(15, 0),
            Report::Stuck => short(16, 0),
            Report::Gone => short(17, 0),
            Report::Interrupted => short(18, 0),
            Report::Continued => short(19, 0),
            Report::Leftover(Named { pid, name }) => {
                let name = u128::from_le_bytes(*name);
                frame(20, [packed(*pid), name as u64, (name >> 64) as u64, 0])
            }
        }
    }

    fn decode(bytes: &[u8; FRAME]) -> Option<Report> {
        match parts(bytes) {
            (10, [pid, 0, 0, 0]) => unpacked(pid).map(Report::Started),
            (11, [error, 0, 0, 0]) => unpacked(error).map(Report::Failed),
            (12, [signal, 0, 0, 0]) => unpacked(signal).map(Report::Stopped),
            (13, [status, killed, 0, 0]) => {
                Some(Report::Ended { status: u8::try_from(status).ok()?, was_killed: killed != 0 })
            }
            (14, [count, 0, 0, 0]) => usize::try_from(count).ok().map(Report::LeftBehind),
            (15, [0, 0, 0, 0]) => Some(Report::Overdue),
            (16, [0, 0, 0, 0]) => Some(Report::Stuck),
            (17, [0, 0, 0, 0]) => Some(Report::Gone),
            (18, [0, 0, 0, 0]) => Some(Report::Interrupted),
            (19, [0, 0, 0, 0]) => Some(Report::Continued),
            (20, [pid, low, high, 0]) => {
                let name = (u128::from(high) << 64 | u128::from(low)).to_le_bytes();
                unpacked(pid).map(|pid| Report::Leftover(Named { pid, name }))
            }
            _ => None,
        }
    }
}

/// What has arrived and is no whole frame yet.
#[derive(Debug, Default)]
pub(crate) struct Inbox(Vec<u8>);

impl Inbox {
    /// Takes bytes as they come.
    pub(crate) fn take(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// The next message that is whole. What is none is passed over.
    pub(crate) fn next<M: Message>(&mut self) -> Option<M> {
        while let Some(bytes) = self.0.first_chunk::<FRAME>() {
            let message = M::decode(bytes);
            self.0.drain(..FRAME);
            if message.is_some() {
                return message;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_comes_back_as_it_went_however_the_bytes_are_cut() {
        let reach = Reach { deadline: moment(u64::MAX - 1, 3), end: Moment::FAR };
        let orders = [
            Order::Renewed(reach),
            Order::Signal(15),
            Order::Interrupt,
            Order::Suspended,
            Order::EndLeftovers { signal: None },
            Order::EndLeftovers { signal: Some(1) },
            Order::Leave,
            Order::End { kill_at: moment(7, 8) },
        ];
        let reports = [
            Report::Started(4_194_304),
            Report::Failed(-2),
            Report::Stopped(20),
            Report::Interrupted,
            Report::Ended { status: 255, was_killed: false },
            Report::Ended { status: 137, was_killed: true },
            Report::Continued,
            Report::Leftover(Named { pid: 9, name: *b"fifteen letters\0" }),
            Report::LeftBehind(3),
            Report::Overdue,
            Report::Stuck,
            Report::Gone,
        ];
        for cut in 1..=2 * FRAME {
            assert_eq!(cut_and_read(&orders, cut), orders);
            assert_eq!(cut_and_read(&reports, cut), reports);
        }
        let mut inbox = Inbox::default();
        inbox.take(&[99; FRAME]);
        inbox.take(&Report::Gone.encode());
        assert_eq!(inbox.next(), Some(Report::Gone), "what is no message is passed over");
    }

    fn cut_and_read<M: Message>(messages: &[M], cut: usize) -> Vec<M> {
        let bytes: Vec<u8> = messages.iter().flat_map(M::encode).collect();
        let mut inbox = Inbox::default();
        let mut read = Vec::new();
        for part in bytes.chunks(cut) {
            inbox.take(part);
            read.extend(std::iter::from_fn(|| inbox.next()));
        }
        read
    }

    #[test]
    fn the_kill_comes_as_asked_and_never_after_three_quarters_of_the_margin() {
        let s = Duration::from_secs;
        let at = |seconds| moment(5, 7) + s(seconds);
        let reach = Reach { deadline: at(10), end: at(14) };
        assert_eq!(reach.kill_at(at(10), s(2)), at(12));
        assert_eq!(reach.kill_at(at(10), s(60)), at(13));
        assert_eq!(reach.kill_at(at(20), s(60)), at(13), "woken too late: at once");
        let harmless = Reach { deadline: at(10), end: Moment::FAR };
        assert_eq!(harmless.kill_at(at(10), s(60)), at(70));
    }
}
