//! The machine's floor: the least that a durable answer takes. On a schedule, a byte goes over TCP to a thread that
//! writes one page, syncs it and answers. Latency counts from the scheduled time, as that of a lock does.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::thread;
use std::time::{Duration, Instant};

use super::{Histogram, histogram};
use crate::clock::{Clock, Schedule};
use crate::cluster::delay::{Delay, delayed};
use crate::error::{BenchError, Result};

/// Few enough to leave the disk to a load that runs at the same time.
const PER_SECOND: u64 = 100;

/// Aligned for direct I/O.
#[repr(align(4096))]
struct Page([u8; 4096]);

/// Dropping it ends the threads.
pub(crate) struct Floor {
    micros: Receiver<u64>,
    _network: Option<Delay>,
}

impl Floor {
    pub(crate) fn start(dir: &Path, delay: Option<Duration>) -> Result<Floor> {
        let path = dir.join(format!("floor-{}", std::process::id()));
        let fail = |e| BenchError::io(path.display(), e);
        let file = File::options().write(true).create_new(true).custom_flags(libc::O_DIRECT).open(&path);
        let file = file.and_then(|file| fs::remove_file(&path).map(|()| file)).map_err(fail)?;
        // The first write also allocates the page.
        write_and_sync(&file).map_err(fail)?;
        let fail = |e| BenchError::io("the floor's connection", e);
        let listener = TcpListener::bind("127.0.0.1:0").map_err(fail)?;
        let address = listener.local_addr().map_err(fail)?.to_string();
        let _network = delay.map(|delay| Delay::start(std::slice::from_ref(&address), delay)).transpose()?;
        let stream =
            TcpStream::connect(if delay.is_some() { delayed(&address) } else { address }).map_err(fail)?;
        let (tell, micros) = mpsc::channel();
        thread::spawn(move || answer(listener.accept()?.0, &file));
        thread::spawn(move || ask(stream, &tell));
        Ok(Floor { micros, _network })
    }

    /// Measures for so long, while the caller does nothing else.
    pub(crate) fn alone(dir: &Path, delay: Option<Duration>, time: Duration) -> Result<Histogram> {
        let floor = Floor::start(dir, delay)?;
        thread::sleep(time);
        floor.take()
    }

    /// The latencies since the last call.
    pub(crate) fn take(&self) -> Result<Histogram> {
        let mut latency = histogram([]);
        loop {
            match self.micros.try_recv() {
                Ok(micros) => latency.saturating_record(micros),
                Err(TryRecvError::Empty) => return Ok(latency),
                Err(_) => return Err(BenchError::Clients("a write of the floor failed".to_owned())),
            }
        }
    }
}

fn write_and_sync(file: &File) -> io::Result<()> {
    static PAGE: Page = Page([1; 4096]);
    file.write_all_at(&PAGE.0, 0).and_then(|()| file.sync_data())
}

fn answer(mut stream: TcpStream, file: &File) -> io::Result<()> {
    loop {
        stream.read_exact(&mut [0])?;
        write_and_sync(file)?;
        stream.write_all(&[0])?;
    }
}

/// Arrivals that became due during a stall share the next write, as in a log with group commit.
fn ask(mut stream: TcpStream, micros: &Sender<u64>) -> io::Result<()> {
    let (clock, schedule) = (Clock::start(), Schedule { start: 0, per_second: PER_SECOND });
    let mut served = 0;
    loop {
        thread::sleep(clock.instant(schedule.at(served)).duration_since(Instant::now()));
        let due = schedule.due(clock.now());
        stream.write_all(&[0])?;
        stream.read_exact(&mut [0])?;
        for n in served..due {
            micros.send((clock.now() - schedule.at(n)) / 1_000).map_err(io::Error::other)?;
        }
        served = due;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_floor_whose_threads_have_ended_is_an_error_and_not_a_fast_disk() {
        let (tell, micros) = mpsc::channel();
        let floor = Floor { micros, _network: None };
        tell.send(7).unwrap();
        assert_eq!([(); 2].map(|()| floor.take().unwrap().len()), [1, 0]);
        drop(tell);
        assert!(floor.take().is_err());
    }
}
