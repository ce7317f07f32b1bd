//! System calls that neither the standard library nor rustix offers.
#![allow(unsafe_code)]

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd};

use rustix::fs::{fdatasync, fstatfs};

/// File systems on which `sync_file_range` succeeds without writing, by their numbers in statfs(2).
const OVERLAYFS: u32 = 0x794c_7630;
const ZFS: u32 = 0x2fc1_2fc1;

/// Whether this process ignores a signal. Whoever started it has chosen: nohup(1) that SIGHUP is ignored, a shell that
/// a job behind `&` does not hear Ctrl-C. What was ignored stays so.
pub fn is_ignored(number: i32) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::uninit();
    // SAFETY: nothing is changed, and the action is live and large enough.
    let told = unsafe { libc::sigaction(number, std::ptr::null(), action.as_mut_ptr()) };
    // SAFETY: the call has succeeded, and written it.
    told == 0 && unsafe { action.assume_init() }.sa_sigaction == libc::SIG_IGN
}

/// Writes the dirty pages of a file and waits for them. Where `sync_file_range` works, this neither commits the file
/// system's journal nor flushes the disk's cache. Elsewhere it syncs the file. It does nothing for a pipe.
pub(crate) fn write_out(file: BorrowedFd<'_>) -> io::Result<()> {
    let file_system = fstatfs(file).map_or(0, |seen| seen.f_type as u32);
    write_or_sync(file_system, || sync_file_range(file), || Ok(fdatasync(file)?))
}

fn write_or_sync(
    file_system: u32,
    write: impl FnOnce() -> io::Result<()>,
    sync: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    if matches!(file_system, OVERLAYFS | ZFS) || !is_supported(write())? {
        is_supported(sync())?;
    }
    Ok(())
}

/// Tells a call that the system or the kind of file does not allow from a call that has failed.
fn is_supported(result: io::Result<()>) -> io::Result<bool> {
    match result.as_ref().map_err(io::Error::raw_os_error) {
        Err(Some(libc::ESPIPE | libc::ENOSYS | libc::EPERM | libc::EINVAL | libc::EOPNOTSUPP)) => Ok(false),
        _ => result.map(|()| true),
    }
}

fn sync_file_range(file: BorrowedFd<'_>) -> io::Result<()> {
    let flags =
        libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: no pointers are passed, and the descriptor is open.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;

    use super::*;

    const EXT4: u32 = 0xef53;

    /// Whether the file is synced, if the two calls end with these error numbers. 0 is success.
    fn is_synced(file_system: u32, write: i32, sync: i32) -> Result<bool, i32> {
        let end = |number| if number == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(number)) };
        let mut is_synced = false;
        let result = write_or_sync(file_system, || end(write), || end(sync).map(|()| is_synced = true));
        result.map(|()| is_synced).map_err(|error| error.raw_os_error().unwrap())
    }

    #[test]
    fn a_file_is_synced_only_where_the_cheaper_call_does_nothing() {
        assert_eq!([EXT4, OVERLAYFS, ZFS].map(|kind| is_synced(kind, 0, 0)), [Ok(false), Ok(true), Ok(true)]);
        for refusal in [libc::ENOSYS, libc::EPERM, libc::EINVAL, libc::EOPNOTSUPP] {
            assert_eq!(is_synced(EXT4, refusal, 0), Ok(true), "{refusal}");
        }
    }

    #[test]
    fn a_disk_error_of_either_call_is_reported() {
        assert_eq!(is_synced(EXT4, libc::EIO, 0), Err(libc::EIO));
        assert_eq!(is_synced(EXT4, libc::ENOSYS, libc::EIO), Err(libc::EIO));
        assert_eq!(is_synced(ZFS, 0, libc::ENOSPC), Err(libc::ENOSPC));
    }

    #[test]
    fn a_pipe_or_a_device_is_not_an_error() {
        write_out(io::pipe().unwrap().1.as_fd()).unwrap();
        write_out(std::fs::File::open("/dev/null").unwrap().as_fd()).unwrap();
    }
}
