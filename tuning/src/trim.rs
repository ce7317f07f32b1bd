//! Lets a thread that has become idle give its free memory back to the kernel.
//!
//! glibc keeps a heap for each thread. `malloc_trim` does not help here: it leaves the end of such a heap alone, and it
//! locks every heap while it works, including that of the consensus thread. So the thread allocates its own free memory,
//! discards the pages, and frees the memory again. The kernel's work then happens under no lock of the allocator.

use std::ops::Range;
use std::time::Duration;

use crate::sys;

const CHECK_EVERY: Duration = Duration::from_secs(5);
/// A thread is idle if it has used less CPU time than this between two checks.
const IDLE_CPU: Duration = Duration::from_millis(250);
/// Less growth than this is not worth a trim.
const GROWTH_MIN: usize = 4 << 20;
/// The thread serves its clients for so long between two steps of a trim.
const PAUSE: Duration = Duration::from_millis(1);
/// The sizes of the pieces in which free memory is taken. A step takes as many bytes as the largest piece has.
const SIZES: [usize; 3] = [16 << 20, 1 << 20, 64 << 10];
/// The allocator's own writes may bring in a huge page at each end of a piece.
const UNUSED_RESIDENT_MAX: usize = 4 << 20;

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    /// The CPU time of the thread.
    cpu: Duration,
    /// The page faults of the thread.
    faults: usize,
    /// The resident bytes of the process.
    resident: usize,
}

impl Usage {
    fn now() -> Usage {
        let (cpu, faults) = sys::thread_usage();
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
        let pages: usize = statm.split(' ').nth(1).and_then(|pages| pages.parse().ok()).unwrap_or(0);
        Usage { cpu, faults, resident: pages * sys::page_bytes() }
    }
}

/// Returns a function that trims the heap of the calling thread when the thread is idle. Call the function again after
/// the time that it returns. Each thread needs its own clone, and the process needs [`crate::keep_freed_memory`].
pub fn heap_trimmer() -> impl FnMut() -> Duration + Clone + Send + Sync {
    let mut trimmer =
        Trimmer { base: Usage { resident: Usage::now().resident, ..Usage::default() }, trim: None };
    move || trimmer.step()
}

#[derive(Clone, Default)]
struct Trimmer {
    /// The CPU time at the last check, the faults at the last trim, and the fewest resident bytes since that trim.
    base: Usage,
    trim: Option<Trim>,
}

impl Trimmer {
    fn step(&mut self) -> Duration {
        match self.trim.as_mut().map(Trim::step) {
            Some(true) => {}
            Some(false) => {
                self.trim = None;
                self.base = Usage::now();
            }
            None => {
                let now = Usage::now();
                self.trim = self.is_due(now).then(|| Trim::new(now.resident));
            }
        }
        if self.trim.is_some() { PAUSE } else { CHECK_EVERY }
    }

    fn is_due(&mut self, now: Usage) -> bool {
        let is_idle = now.cpu < std::mem::replace(&mut self.base.cpu, now.cpu) + IDLE_CPU;
        self.base.resident = self.base.resident.min(now.resident);
        let faults = now.faults.saturating_sub(self.base.faults);
        // One fault may bring in a huge page, which only the size of the process shows.
        let growth = (faults * sys::page_bytes()).max(now.resident - self.base.resident);
        is_idle && faults > 0 && growth >= GROWTH_MIN
    }
}

/// Takes large pieces until one is unused. The allocator fills the smallest gap that fits, so when a smaller piece comes
/// from that unused memory, no gap is left for pieces of its size.
#[derive(Clone)]
struct Trim {
    taken: Vec<Vec<u8>>,
    sizes: &'static [usize],
    unused: Range<usize>,
    /// Ends the trim even under an allocator that behaves differently.
    steps_left: usize,
}

impl Trim {
    fn new(resident: usize) -> Trim {
        Trim {
            taken: Vec::new(),
            sizes: &SIZES,
            unused: 0..0,
            steps_left: resident / SIZES[0] + 2 * SIZES.len(),
        }
    }

    /// Returns whether there is more to do.
    fn step(&mut self) -> bool {
        let size = self.sizes[0];
        if !(0..SIZES[0] / size).all(|_| self.take(size)) {
            self.sizes = &self.sizes[1..];
        }
        self.steps_left -= 1;
        self.steps_left > 0 && !self.sizes.is_empty()
    }

    /// Returns whether another piece of this size is worth taking.
    fn take(&mut self, size: usize) -> bool {
        let mut piece = Vec::<u8>::new();
        if piece.try_reserve_exact(size).is_err() || self.unused.contains(&piece.as_ptr().addr()) {
            return false;
        }
        let addresses = piece.as_ptr().addr()..piece.as_ptr().addr() + size;
        let is_unused = size == SIZES[0] && sys::resident_bytes(addresses.clone()) <= UNUSED_RESIDENT_MAX;
        sys::discard_pages(piece.spare_capacity_mut());
        if is_unused {
            self.unused = addresses;
            // If the whole piece were freed, the allocator might unmap these addresses.
            piece.shrink_to(sys::page_bytes());
        }
        self.taken.push(piece);
        !is_unused
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    #[test]
    fn only_an_idle_thread_that_has_grown_is_trimmed() {
        let mut trimmer = Trimmer::default();
        let mut is_due =
            |ms, faults, resident| trimmer.is_due(Usage { cpu: Duration::from_millis(ms), faults, resident });
        assert!(!is_due(1, 0, 1 << 30), "another thread has grown");
        assert!(!is_due(2, 10, 1 << 20), "little growth");
        assert!(is_due(3, 10, 20 << 20), "huge pages");
        assert!(!is_due(1_000, 10_000, 1 << 30), "busy");
        assert!(is_due(1_001, 10_000, 0), "another thread has shrunk meanwhile");
    }

    #[test]
    #[cfg(target_env = "gnu")]
    fn freed_memory_goes_back_from_gaps_and_from_the_end_of_a_heap_and_live_memory_stays() {
        sys::keep_freed_memory();
        for (size, count) in [(20 << 20, 2), (3 << 20, 10), (512 << 10, 60), (25 << 20, 1)] {
            let pairs = (0..count).map(|_| black_box((vec![7_u8; 100_000], vec![1_u8; size])));
            let (live, freed): (Vec<_>, Vec<_>) = pairs.unzip();
            let starts: Vec<_> = freed.iter().map(|buffer| buffer.as_ptr().addr()).collect();
            let resident = || starts.iter().map(|&at| sys::resident_bytes(at..at + size)).sum::<usize>();
            drop(freed);
            assert!(resident() > size * count / 2, "{size}");
            let mut trimmer =
                Trimmer { base: Usage { cpu: Usage::now().cpu, ..Usage::default() }, trim: None };
            while trimmer.step() == PAUSE {}
            assert!(resident() < size * count / 3, "{size}: {} bytes are left", resident());
            assert!(live.iter().all(|buffer| *buffer == [7; 100_000]));
        }
    }
}
