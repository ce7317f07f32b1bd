//! Reads a file or a pipe, and rejects a secret that other users can access.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use rustix::fs::{Mode, OFlags, StatVfsMountFlags};

use super::{OPEN_SECRETS, Problem, Secrecy, is_exposed, read_all, unreadable};

/// Whether to refuse a secret for its mode. Platforms mount secrets readable for all, where only one program can see
/// them. So it is refused only if others may change it, or if this user may and has left it open, as a umask does.
fn is_left_open(secret: &File) -> io::Result<bool> {
    let (there, user) = (secret.metadata()?, rustix::process::geteuid());
    if !is_exposed(there.mode(), there.uid())
        || rustix::fs::fstatvfs(secret)?.f_flag.contains(StatVfsMountFlags::RDONLY)
    {
        return Ok(false);
    }
    let is_given = there.mode() & 0o200 == 0 || (there.uid() != user.as_raw() && !user.is_root());
    let is_wanted =
        std::env::var(OPEN_SECRETS).is_ok_and(|it| matches!(it.trim(), "yes" | "true" | "on" | "1"));
    Ok(!is_wanted && (there.mode() & 0o022 != 0 || !is_given))
}

pub(super) fn read(file: &Path, secrecy: Secrecy) -> Result<Vec<u8>, Problem> {
    // Opening a pipe would otherwise wait for its other end.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
    let open =
        File::from(rustix::fs::open(file, flags, Mode::empty()).map_err(|e| not_opened(file, e.into()))?);
    let there = open.metadata().map_err(unreadable)?;
    if there.file_type().is_fifo() {
        return read_pipe(open, (there.dev(), there.ino()));
    }
    if !there.is_file() {
        return Err(Problem::NoFile);
    }
    if secrecy == Secrecy::Secret && is_left_open(&open).map_err(unreadable)? {
        return Err(Problem::Exposed { mode: there.mode() & 0o7777, owner: there.uid() });
    }
    read_all(open)
}

/// The usual cause of a "Permission denied" is that root has copied the file, or its directory, into place.
fn not_opened(file: &Path, error: io::Error) -> Problem {
    let seen = file.ancestors().find_map(|path| Some((path.display(), path.metadata().ok()?.uid())));
    match seen.filter(|_| error.kind() == io::ErrorKind::PermissionDenied) {
        Some((path, owner)) => Problem::Inaccessible(format!(
            "{error}; {path} belongs to user {owner}, and this process runs as user {}",
            rustix::process::geteuid().as_raw()
        )),
        None => unreadable(error),
    }
}

/// A pipe can be read only once, so it keeps what it has given.
fn read_pipe(pipe: File, inode: (u64, u64)) -> Result<Vec<u8>, Problem> {
    static GIVEN: Mutex<BTreeMap<(u64, u64), Vec<u8>>> = Mutex::new(BTreeMap::new());
    let mut given = GIVEN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = given.get(&inode) {
        return Ok(bytes.clone());
    }
    rustix::fs::fcntl_setfl(&pipe, OFlags::empty()).map_err(unreadable)?;
    let bytes = Some(read_all(pipe)?).filter(|bytes| !bytes.is_empty()).ok_or(Problem::NoFile)?;
    Ok(given.entry(inode).or_insert(bytes).clone())
}
