//! What the standard library does not offer. The only module with unsafe code.
#![allow(unsafe_code)]

use std::io;
use std::mem::MaybeUninit;
use std::ops::Range;
use std::os::fd::{FromRawFd, OwnedFd};
use std::time::Duration;

/// Whether this process may use io_uring: sets up a small ring and closes it.
///
/// # Errors
/// What the kernel answered.
pub fn try_io_uring() -> io::Result<()> {
    // struct io_uring_params is 120 bytes; zero means defaults.
    let mut params = [0u64; 16];
    // SAFETY: the kernel reads and writes 120 bytes of the 128 that live here.
    let result = unsafe { libc::syscall(libc::SYS_io_uring_setup, 2, params.as_mut_ptr()) };
    let fd = i32::try_from(result).map_err(io::Error::other)?;
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the descriptor is new and owned by nobody else; it is closed at once.
    drop(unsafe { OwnedFd::from_raw_fd(fd) });
    Ok(())
}

/// Has the allocator join freed memory when it is freed. glibc puts small pieces aside instead, and joins all of them
/// when it next frees something large: after a large state has gone that takes a tenth of a second, in which a node
/// answers nobody. Other C libraries do not do that.
pub fn free_at_once() {
    // SAFETY: no pointers are passed; pieces that were put aside before stay valid.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_MXFAST, 0);
    }
}

/// Says whether the heaps that the allocator begins from now on have their whole size at once. A thread begins one when it
/// starts. A small one grows with a system call for each step and gets no huge pages; a whole one may take a huge page
/// however little it holds.
pub fn begin_heaps_whole(is_whole: bool) {
    // SAFETY: no pointers are passed.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_TOP_PAD, if is_whole { 64 << 20 } else { 128 << 10 });
    }
    // That setting keeps glibc's thresholds from rising by themselves.
    keep_freed_memory();
}

/// Makes the allocator keep up to 64 MiB of freed memory for each thread. Otherwise glibc returns the top of the heap to
/// the kernel whenever a few buffers are freed there, and a busy core waits again and again for the kernel to clear a
/// huge page.
pub fn keep_freed_memory() {
    // SAFETY: no pointers are passed.
    #[cfg(target_env = "gnu")]
    unsafe {
        // These are the highest values that glibc would choose by itself.
        libc::mallopt(libc::M_MMAP_THRESHOLD, 32 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 64 << 20);
    }
}

/// The CPU time and the page faults of the calling thread.
pub(crate) fn thread_usage() -> (Duration, usize) {
    // SAFETY: all zeros are a valid `rusage`, and the kernel writes only that struct.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage);
        usage
    };
    let time = |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000);
    (time(usage.ru_utime) + time(usage.ru_stime), usage.ru_minflt as usize)
}

pub(crate) fn page_bytes() -> usize {
    // SAFETY: no pointers are passed.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

/// The addresses of the pages that lie entirely within these addresses.
fn whole_pages(Range { start, end }: Range<usize>) -> Range<usize> {
    start.next_multiple_of(page_bytes())..end - end % page_bytes()
}

/// How many bytes of the whole pages at these addresses are in memory.
pub(crate) fn resident_bytes(addresses: Range<usize>) -> usize {
    let pages = whole_pages(addresses);
    let mut flags = vec![0_u8; pages.len() / page_bytes()];
    // SAFETY: the kernel does not touch the pages, and writes at most one flag for each.
    unsafe { libc::mincore(std::ptr::without_provenance_mut(pages.start), pages.len(), flags.as_mut_ptr()) };
    flags.iter().filter(|flag| **flag & 1 == 1).count() * page_bytes()
}

/// Gives the whole pages of this memory to the kernel, which supplies new ones when the memory is used again.
pub(crate) fn discard_pages(memory: &mut [MaybeUninit<u8>]) {
    let start = memory.as_mut_ptr();
    let pages = whole_pages(start.addr()..start.addr() + memory.len());
    // SAFETY: the pages lie within memory that is borrowed exclusively, and that may have any content.
    unsafe { libc::madvise(start.with_addr(pages.start).cast(), pages.len(), libc::MADV_DONTNEED) };
}

/// Restricts a thread of this process to these CPUs, if the kernel allows it. Thread 0 is the calling thread.
pub(crate) fn set_affinity(thread: libc::pid_t, cpus: &[usize]) {
    // SAFETY: all zeros are an empty set, only CPUs that fit are added, and the kernel reads no more than the set's size.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        let bytes = size_of_val(&set);
        cpus.iter().filter(|cpu| **cpu < 8 * bytes).for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
        libc::sched_setaffinity(thread, bytes, &raw const set);
    }
}
