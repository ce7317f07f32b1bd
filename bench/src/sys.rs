//! What must happen in a child between fork and exec, signals, scheduling, and an allocator that counts: the only unsafe
//! code of the load generator.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use rustix::process::Signal;

/// Makes the panic of `println!` after `| head` a plain exit, with the status of SIGPIPE. The signal itself stays
/// ignored, because sockets to killed nodes raise it too.
pub(crate) fn end_quietly_without_reader() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if panic
            .payload_as_str()
            .is_some_and(|text| text.starts_with("failed printing to stdout: Broken pipe"))
        {
            std::process::exit(128 + Signal::PIPE.as_raw());
        }
        report(panic);
    }));
}

/// Asks the child to stop when the thread that spawns it ends, for whatever reason: a cluster must
/// not outlive a generator that was killed. Spawn from the main thread only.
pub(crate) fn stop_with_parent(command: &mut Command) {
    let parent = rustix::process::getpid();
    let set_up = move || {
        rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?;
        // The parent may have died before the line above: then the signal never comes.
        if rustix::process::getppid() != Some(parent) {
            return Err(io::Error::from(rustix::io::Errno::SRCH));
        }
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec and makes two system calls; it allocates
    // nothing and takes no lock.
    unsafe { command.pre_exec(set_up) };
}

/// Puts the child into the class SCHED_IDLE, where any other thread that wakes takes the CPU from it at once.
pub(crate) fn run_when_idle(command: &mut Command) {
    let set_up = || {
        // SAFETY: the structure holds only integers, and the kernel reads it during the call.
        let result = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    };
    // SAFETY: as above, with one system call.
    unsafe { command.pre_exec(set_up) };
}

/// Lets this thread take the CPU from any ordinary thread. False without the right to do that.
pub(crate) fn run_in_real_time() -> bool {
    // SAFETY: the structure holds only integers, and the kernel reads it during the call.
    unsafe {
        let mut parameters: libc::sched_param = std::mem::zeroed();
        parameters.sched_priority = 1;
        libc::sched_setscheduler(0, libc::SCHED_FIFO, &raw const parameters) == 0
    }
}

/// Restricts a thread of any process to these CPUs.
pub(crate) fn set_affinity(thread: i32, cpus: &[usize]) -> io::Result<()> {
    // SAFETY: the set holds only integers, and the kernel reads it during the call.
    let result = unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        cpus.iter().for_each(|&cpu| libc::CPU_SET(cpu, &mut set));
        libc::sched_setaffinity(thread, size_of_val(&set), &raw const set)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Asks all threads of the run to close their sessions and end.
pub(crate) fn interrupt() {
    IS_INTERRUPTED.store(true, Relaxed);
}

pub(crate) fn is_interrupted() -> bool {
    IS_INTERRUPTED.load(Relaxed)
}

/// Makes the first SIGINT or SIGTERM call [`interrupt`]. The second one ends the process.
pub(crate) fn catch_interrupts() {
    extern "C" fn handle(_: libc::c_int) {
        interrupt();
    }
    for signal in [libc::SIGINT, libc::SIGTERM] {
        // SAFETY: all zeros is a valid action, and the handler only stores to an atomic.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = handle as *const () as usize;
            action.sa_flags = libc::SA_RESETHAND | libc::SA_RESTART;
            libc::sigaction(signal, &raw const action, std::ptr::null_mut());
        }
    }
}

#[global_allocator]
static ALLOCATOR: Counter =
    Counter { is_on: AtomicBool::new(false), allocations: AtomicU64::new(0), bytes: AtomicU64::new(0) };

/// The system's allocator. It counts only on demand, since threads that share counters hold each other up.
struct Counter {
    is_on: AtomicBool,
    allocations: AtomicU64,
    bytes: AtomicU64,
}

impl Counter {
    fn count(&self, bytes: usize) {
        if self.is_on.load(Relaxed) {
            self.allocations.fetch_add(1, Relaxed);
            self.bytes.fetch_add(bytes as u64, Relaxed);
        }
    }
}

// SAFETY: every call is passed on to the system's allocator as it came, and counting allocates nothing.
unsafe impl GlobalAlloc for Counter {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.count(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.count(layout.size());
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        self.count(size);
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { System.dealloc(block, layout) }
    }
}

/// Switches the counting of this process's allocations on or off.
pub(crate) fn count_allocations(on: bool) {
    ALLOCATOR.is_on.store(on, Relaxed);
}

/// The allocations counted so far, and their bytes; none while they are not counted.
pub(crate) fn allocated() -> Option<(u64, u64)> {
    ALLOCATOR
        .is_on
        .load(Relaxed)
        .then(|| (ALLOCATOR.allocations.load(Relaxed), ALLOCATOR.bytes.load(Relaxed)))
}
