//! The path of all bulk I/O: snapshots, new and deleted files, the history, the scrub and backups.
//!
//! A sync of the log waits for whatever the disk was given before it. So a bulk job gives the disk one small piece at a
//! time, waits until the disk has finished the piece, and then rests. It never leaves dirty pages to the kernel, which
//! would write them all at once. Jobs share no lock, so a job whose file hangs delays no other job.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::num::NonZero;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use palisade_types::Time;
use rustix::fs::{Advice, fadvise, fstat};

use crate::{clock, sys};

/// The bytes that a job reads or writes in one step.
pub const PIECE: usize = 128 << 10;
/// The bytes that a job frees in one step. A file system may discard them, which is faster than writing them.
pub const FREED_PIECE: u64 = 1 << 20;
/// A rest is so many times as long as the step before it, so a job takes a quarter of the time of any disk.
const REST_PER_WORK: u32 = 3;
const REST_MAX: Duration = Duration::from_millis(5);
/// The rest of a job that nobody waits for. Its 100 writes a second fit beside the log into a disk's quota of 1,000.
const REST_AT_LEISURE: Duration = Duration::from_millis(10);
/// A job does not rest while it has moved less than so many bytes for each byte of the log. A late segment would stop
/// the log, and a late snapshot would let the log fill the memory.
const MOVED_PER_LOGGED: i64 = 4;
/// A job counts as ahead of the log, or behind it, by at most so many bytes.
const LEAD_MAX: i64 = 8 << 20;
/// A log or a job is idle once it has done nothing for so long.
const IDLE_AFTER: Duration = Duration::from_millis(200);

/// What a log has written.
#[derive(Debug, Default)]
pub struct LogTraffic {
    bytes: AtomicU64,
    busy_until: AtomicU64,
}

impl LogTraffic {
    /// Counts a write of the log.
    pub fn add(&self, now: Time, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.busy_until.store((now + IDLE_AFTER).0, Ordering::Relaxed);
    }
}

/// The pace of one bulk job. All methods block.
#[derive(Debug)]
pub struct Pace {
    log: Arc<LogTraffic>,
    /// The bytes of the log at the end of the last step, and the time of that end.
    last: Option<(u64, Time)>,
    /// The bytes by which the job is ahead of the log.
    lead: i64,
    moved: u64,
    rest_min: Duration,
}

impl Pace {
    /// A job that gives way to this log.
    pub fn beside(log: &Arc<LogTraffic>) -> Pace {
        Pace { log: Arc::clone(log), last: None, lead: 0, moved: 0, rest_min: Duration::ZERO }
    }

    /// The same for a job that only has to keep ahead of the log.
    pub fn at_leisure(log: &Arc<LogTraffic>) -> Pace {
        Pace { rest_min: REST_AT_LEISURE, ..Pace::beside(log) }
    }

    /// A job that may share its disk with the log of another process, and so always rests.
    pub fn beside_unknown_log() -> Pace {
        Pace::beside(&Arc::new(LogTraffic { bytes: 0.into(), busy_until: Time::FAR.0.into() }))
    }

    /// Moves so many bytes with `work`, which must wait for the disk, and then rests.
    pub fn step<T>(&mut self, bytes: usize, work: impl FnOnce() -> T) -> T {
        let began = clock::now();
        let done = work();
        self.moved += bytes as u64;
        std::thread::sleep(self.rest_after(bytes, began, clock::now()));
        done
    }

    /// The bytes of all steps so far.
    pub fn moved(&self) -> u64 {
        self.moved
    }

    fn rest_after(&mut self, bytes: usize, began: Time, now: Time) -> Duration {
        let logged = self.log.bytes.load(Ordering::Relaxed);
        let lead = match self.last.replace((logged, now)) {
            Some((before, at)) if began < at + IDLE_AFTER => {
                self.lead - (logged - before) as i64 * MOVED_PER_LOGGED
            }
            _ => 0,
        };
        self.lead = (lead + bytes as i64).clamp(-LEAD_MAX, LEAD_MAX);
        let is_log_busy = now.0 < self.log.busy_until.load(Ordering::Relaxed);
        match is_log_busy && self.lead > 0 {
            true => (now.since(began) * REST_PER_WORK).min(REST_MAX).max(self.rest_min),
            false => Duration::ZERO,
        }
    }

    /// Sends the dirty pages of a file, which hold so many bytes, to the disk. This does not make them durable.
    /// The file then leaves the page cache, so that a long job uses the same few pages again and again.
    ///
    /// # Errors
    /// When the pages cannot be written. A later sync would not report that error again.
    pub fn write_out(&mut self, file: impl AsFd, bytes: usize) -> io::Result<()> {
        self.step(bytes, || sys::write_out(file.as_fd()))?;
        // A page that the range covers only in part stays. The next write would have to read the first and the last.
        let inner = fstat(&file).ok().and_then(|seen| NonZero::new((seen.st_size as u64).saturating_sub(2)));
        let _ = fadvise(file, 1, inner, Advice::DontNeed);
        Ok(())
    }

    /// Appends the next `len` bytes of a file to `bytes`, or fewer if the file ends. Returns how many.
    ///
    /// # Errors
    /// As read(2). What was read before the error stays in `bytes`.
    pub fn read(&mut self, mut file: &File, len: usize, bytes: &mut Vec<u8>) -> io::Result<usize> {
        // Otherwise the kernel reads ahead, in pieces of its own size.
        let _ = fadvise(file, 0, None, Advice::Random);
        let mut done = 0;
        while done < len {
            let (at, piece) = (bytes.len(), PIECE.min(len - done));
            bytes.resize(at + piece, 0);
            let read = self.step(piece, || file.read(&mut bytes[at..]));
            bytes.truncate(at + read.as_ref().unwrap_or(&0));
            match read {
                Ok(0) => break,
                Ok(read) => done += read,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    /// Shortens a file until at most one piece remains after the first `keep` bytes.
    ///
    /// # Errors
    /// As ftruncate(2) and fdatasync(2).
    pub fn shrink(&mut self, file: &File, keep: u64) -> io::Result<()> {
        let mut len = file.metadata()?.len();
        while len.saturating_sub(keep) > FREED_PIECE {
            len -= FREED_PIECE;
            // A journal would otherwise collect the pieces, and discard them all when it commits.
            self.step(FREED_PIECE as usize, || file.set_len(len).and_then(|()| file.sync_data()))?;
        }
        Ok(())
    }

    /// Frees the space of a file that was deleted while it was open. A file that has another name stays whole.
    pub fn free(&mut self, file: File) {
        if file.metadata().is_ok_and(|seen| seen.nlink() == 0) {
            // Closing the file frees whatever remains.
            let _ = self.shrink(&file, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rest in milliseconds after a step that began at this time and took 1 ms.
    fn rest(pace: &mut Pace, ms: u64) -> u128 {
        pace.rest_after(PIECE, Time::from_millis(ms), Time::from_millis(ms + 1)).as_millis()
    }

    #[test]
    fn a_job_rests_only_while_the_log_may_be_busy() {
        let log = Arc::default();
        let mut pace = Pace::beside(&log);
        assert_eq!(rest(&mut pace, 0), 0);
        log.add(Time::from_millis(5), 4_096);
        assert_eq!([10, 300].map(|ms| rest(&mut pace, ms)), [3, 0]);
        assert_eq!(rest(&mut Pace::beside_unknown_log(), 300), 3);
    }

    #[test]
    fn a_job_keeps_up_with_what_the_log_writes_while_the_job_runs() {
        let log = Arc::default();
        let mut pace = Pace::beside(&log);
        rest(&mut pace, 0);
        log.add(Time::from_millis(1), PIECE as u64);
        assert_eq!([2, 3, 4, 5].map(|ms| rest(&mut pace, ms)), [0, 0, 0, 3]);
        log.add(Time::from_millis(900), 1 << 30);
        assert_eq!(rest(&mut pace, 1_000), 3, "the job was idle");
    }

    #[test]
    fn a_job_at_leisure_rests_longer_but_not_beside_an_idle_log_or_behind_a_busy_one() {
        let log = Arc::default();
        let mut pace = Pace::at_leisure(&log);
        assert_eq!(rest(&mut pace, 0), 0);
        log.add(Time::from_millis(1), PIECE as u64);
        assert_eq!([2, 3, 4, 5].map(|ms| rest(&mut pace, ms)), [0, 0, 0, 10]);
    }

    #[test]
    fn a_step_that_hung_is_followed_by_a_short_rest() {
        let rest = Pace::beside_unknown_log().rest_after(PIECE, Time::ZERO, Time::from_millis(60_000));
        assert_eq!(rest, REST_MAX);
    }
}
