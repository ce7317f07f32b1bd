//! The one place where the server and the command line read a clock. Leases are measured by
//! CLOCK_MONOTONIC_RAW, which is never slewed. It stops while the host is suspended, so a suspended server
//! expires no session. The holder of a lease counts the suspended time too.

use std::sync::OnceLock;
use std::time::Duration;

use palisade_types::{LeaseClock, Moment, SystemClock, Time};
use rustix::time::{ClockId, clock_gettime};

/// Ahead of the origins: in a container whose clocks begin at zero, RAW may stand a little before that.
const ORIGIN: u64 = 1 << 60;

/// Now, in nanoseconds since a moment shortly before the first call. Never goes back, and is the
/// same clock on every thread of the process.
pub fn now() -> Time {
    static FIRST: OnceLock<Time> = OnceLock::new();
    let now = show(SystemClock::Raw);
    // One second ahead of zero, so that subtracting a small margin never meets the origin.
    Time::from_millis(1_000) + now.since(*FIRST.get_or_init(|| now))
}

/// This moment, for deadlines that processes of one host tell each other.
pub fn moment() -> Moment {
    Moment::now(show)
}

/// Now on the clock of leases of this thread: it never goes back and has another origin than
/// [`now`], with which it must not be compared.
pub fn lease_now() -> Time {
    thread_local! {
        // Of each thread its own: a core shares no memory with others in every turn.
        static CLOCK: LeaseClock = const { LeaseClock::new() };
    }
    let now = moment();
    CLOCK.with(|clock| clock.show(now))
}

/// The CPU time that all threads of this process have had.
pub fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// The CPU time that this thread has had.
pub fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn show(clock: SystemClock) -> Time {
    let t = clock_gettime(match clock {
        SystemClock::Raw => ClockId::MonotonicRaw,
        SystemClock::Monotonic => ClockId::Monotonic,
        SystemClock::Boottime => ClockId::Boottime,
    });
    Time(ORIGIN.wrapping_add_signed(t.tv_sec * 1_000_000_000 + t.tv_nsec))
}

/// Milliseconds since 1970 by this host's wall clock; 0 if that stands before it. It gives the dates of
/// records and backups, the leaps of epochs and revisions, and the period that `once --slot` names.
pub fn wall_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
