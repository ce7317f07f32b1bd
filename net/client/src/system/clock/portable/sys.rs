//! Each system's counter of the time since boot, including suspended time. This is the client's only unsafe code.
#![allow(unsafe_code)]

pub(super) use system::{count, rate};

/// The counter advances by `ticks` in `nanos` nanoseconds.
#[derive(Clone, Copy)]
pub(crate) struct Rate {
    pub(super) ticks: u64,
    pub(super) nanos: u64,
}

#[cfg(not(any(target_os = "linux", target_os = "macos", windows)))]
compile_error!("palisade-client has a lease clock only for Linux, macOS and Windows");

/// Apple's `mach/mach_time.h` says that `mach_continuous_time` "advances during sleep".
#[cfg(target_os = "macos")]
mod system {
    use mach2::mach_time::{mach_continuous_time, mach_timebase_info};

    use super::Rate;

    pub(crate) fn count() -> u64 {
        // SAFETY: the function has no preconditions.
        unsafe { mach_continuous_time() }
    }

    pub(crate) fn rate() -> Rate {
        let mut base = mach_timebase_info { numer: 0, denom: 0 };
        // SAFETY: the pointer is valid for writing during the call.
        let status = unsafe { mach_timebase_info(&raw mut base) };
        assert_eq!(status, 0, "cannot read the rate of the system's clock");
        Rate { ticks: base.denom.into(), nanos: base.numer.into() }
    }
}

/// Microsoft's "Acquiring high-resolution time stamps" says that the performance counter includes "standby, hibernate,
/// or connected standby", and is independent of the time of day. `Instant` makes no such promise.
#[cfg(windows)]
mod system {
    use windows_sys::Win32::System::Performance::{QueryPerformanceCounter, QueryPerformanceFrequency};

    use super::Rate;

    pub(crate) fn count() -> u64 {
        let mut count = 0;
        // SAFETY: the pointer is valid for writing during the call.
        let status = unsafe { QueryPerformanceCounter(&raw mut count) };
        assert_ne!(status, 0, "cannot read the system's clock");
        count.unsigned_abs()
    }

    pub(crate) fn rate() -> Rate {
        let mut hertz = 0;
        // SAFETY: the pointer is valid for writing during the call.
        let status = unsafe { QueryPerformanceFrequency(&raw mut hertz) };
        assert_ne!(status, 0, "cannot read the rate of the system's clock");
        Rate { ticks: hertz.unsigned_abs(), nanos: 1_000_000_000 }
    }
}

/// Lets tests run the portable code on Linux.
#[cfg(target_os = "linux")]
mod system {
    use rustix::time::{ClockId, clock_gettime};

    use super::Rate;

    pub(crate) fn count() -> u64 {
        let time = clock_gettime(ClockId::Boottime);
        (time.tv_sec * 1_000_000_000 + time.tv_nsec).unsigned_abs()
    }

    pub(crate) fn rate() -> Rate {
        Rate { ticks: 1, nanos: 1 }
    }
}
