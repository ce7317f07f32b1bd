//! A node's directory: who may use it, whose it is, and reading and writing it before the executors
//! run. Ordinary blocking file calls; the log's own writes are `disk.rs`.

use std::cell::RefCell;
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use palisade_shard::StateError;
use palisade_types::shards::all_shards;
use palisade_types::{ClusterVersion, Mutants, SHARDS_MAX, StartNonce, explain};
use palisade_wal::{
    BOOT_FILE, Boot, BootRecord, BootWrites, IDENTITY_FILE, Identity, IdentityRead, PAGE, RecoverError,
    Slots, Source, SourceError, begin_start, identity_file_of, read_boot, read_identity, shard_dir,
};
use rustix::fs::{Advice, OFlags, fadvise, fcntl_setfl};

use crate::owner;

/// The lock file. It is never unlinked: a lock on a name that others can replace protects nothing.
pub const LOCK_FILE: &str = "LOCK";

/// The directory in which a shard keeps who had which key. A node starts without it, and no backup has it.
pub const HISTORY_DIR: &str = "history";

/// Whether a name is that of a directory which file systems and storage servers show in a new volume, such as `lost+found`,
/// `.snapshot`, `.zfs` or `@eaDir`.
pub(crate) fn is_of_storage(dir: &Path, name: &str) -> bool {
    let is_marked = name.starts_with(['.', '@', '#', '~', '$']) || name == "System Volume Information";
    name == "lost+found" || (is_marked && dir.join(name).is_dir())
}

/// Files of a node hold the tokens of live sessions, and whoever knows one owns the session.
pub const PRIVATE: u32 = 0o600;

/// Why a directory is not usable.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// There is no such directory.
    Missing { dir: PathBuf },
    /// It is empty, or a format of it was never finished.
    Unformatted { dir: PathBuf },
    /// It holds other things.
    Foreign {
        dir: PathBuf,
        /// One of the things in it.
        entry: String,
    },
    /// Another process uses it.
    InUse { dir: PathBuf },
    /// What it holds cannot be used.
    Recover { dir: PathBuf, error: RecoverError },
    /// The cluster was at a later version than this node supports.
    Ahead {
        dir: PathBuf,
        /// That of the cluster.
        version: ClusterVersion,
        /// The highest that this node supports.
        supports: ClusterVersion,
    },
    /// The state in its snapshot cannot be used.
    State { dir: PathBuf, error: StateError },
    /// The system refused.
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What was tried.
        op: &'static str,
        error: io::Error,
    },
}

explain!(DirectoryError {
    Self::Missing { dir } => format!("the data directory {} does not exist", dir.display())
        .hint("check the path, or create the directory with `palisade format`"),
    Self::Unformatted { dir } => format!("the data directory {} is not formatted", dir.display())
        .hint("run `palisade format`, or, for a member that lost its data, run `palisade member add` with a new \
         node ID"),
    Self::Foreign { dir, entry } =>
        format!("{} is not a Palisade data directory (it contains `{entry}` but no {IDENTITY_FILE} file)",
            dir.display())
        .hint("check the path, or run `palisade format` on an empty directory"),
    Self::InUse { dir } => format!("the data directory {} is in use by another process", dir.display())
        .hint("check whether a node is running there"),
    Self::Recover { dir, error } => error.context(dir.display()),
    Self::Ahead { dir, version, supports } =>
        format!("the data directory {} has cluster version {version}, but this node supports only up to version \
         {supports}, so nothing was changed", dir.display())
        .hint(format!("start the node with a build that supports version {version}, and without a lower \
         `hold_version`")),
    Self::State { dir, error } => error.context(dir.display()),
    Self::Io { path, op, error } => owner::diagnostic(error).context(format!("cannot {op} {}", path.display())),
});

/// Makes an error of a failed call on a path.
pub fn failed<'a>(path: &'a Path, op: &'static str) -> impl FnOnce(io::Error) -> DirectoryError + 'a {
    move |error| DirectoryError::Io { path: path.to_owned(), op, error: explained(error, path) }
}

/// The same for a path in a directory that is known to be meant for a node.
fn failed_in<'a>(
    dir: &'a Path,
    path: &'a Path,
    op: &'static str,
) -> impl FnOnce(io::Error) -> DirectoryError + 'a {
    move |error| DirectoryError::Io {
        path: path.to_owned(),
        op,
        error: owner::explained(error, path, Some(dir)),
    }
}

/// Explains a "Permission denied" for a path that may be in a node's directory.
pub fn explained(error: io::Error, path: &Path) -> io::Error {
    owner::explained(error, path, path.ancestors().find(|dir| dir.join(IDENTITY_FILE).exists()))
}

/// Exclusive use of a directory, until dropped or the process ends.
#[derive(Debug)]
pub struct DirectoryLock {
    /// The lock that counts: nothing in the directory can be deleted to get around it.
    dir: File,
    /// What earlier versions lock.
    file: File,
}

impl Drop for DirectoryLock {
    /// Closing is not enough: a child that another thread is starting has the descriptors until its exec.
    fn drop(&mut self) {
        // If that fails, the last close releases it.
        let _ = self.file.unlock();
        let _ = self.dir.unlock();
    }
}

/// Locks a directory that holds an identity, before anything in it is read.
///
/// # Errors
/// When it is in use, or is no formatted directory; see [`DirectoryError`].
pub fn lock(dir: &Path) -> Result<DirectoryLock, DirectoryError> {
    let whole = match lock_whole(dir) {
        Err(DirectoryError::Io { error, .. }) if error.kind() == ErrorKind::NotFound => {
            return Err(DirectoryError::Missing { dir: dir.to_owned() });
        }
        other => other?,
    };
    let path = dir.join(LOCK_FILE);
    let file = match OpenOptions::new().read(true).write(true).open(&path) {
        Ok(file) => file,
        // A disk that has failed is often mounted so, and it can still be read.
        Err(e) if e.kind() == ErrorKind::ReadOnlyFilesystem => {
            File::open(&path).map_err(failed_in(dir, &path, "open"))?
        }
        Err(e) if e.kind() == ErrorKind::NotFound => {
            explain_missing(dir)?;
            let file =
                lock_options().create_new(true).open(&path).map_err(failed_in(dir, &path, "create"))?;
            // An offline backup stays root, because its output is root's. Other users cannot give a file away.
            let _ = dir
                .join(IDENTITY_FILE)
                .metadata()
                .and_then(|it| fchown(&file, Some(it.uid()), Some(it.gid())));
            file
        }
        Err(e) => return Err(failed_in(dir, &path, "open")(e)),
    };
    take(dir, &path, &file)?;
    Ok(DirectoryLock { dir: whole, file })
}

/// Locks a directory that is about to be formatted; makes the lock file.
///
/// # Errors
/// When it is in use, or the file cannot be made.
pub(crate) fn lock_new(dir: &Path) -> Result<DirectoryLock, DirectoryError> {
    let whole = lock_whole(dir)?;
    let path = dir.join(LOCK_FILE);
    let file = lock_options().create(true).open(&path).map_err(failed_in(dir, &path, "create"))?;
    take(dir, &path, &file)?;
    Ok(DirectoryLock { dir: whole, file })
}

/// Locks the directory itself. The descriptor is closed in whatever this process starts.
fn lock_whole(dir: &Path) -> Result<File, DirectoryError> {
    let file = File::open(dir).map_err(failed_in(dir, dir, "open"))?;
    take(dir, dir, &file)?;
    if !is_named(&file, dir).map_err(failed(dir, "stat"))? {
        // Another directory was put in its place meanwhile.
        return Err(DirectoryError::InUse { dir: dir.to_owned() });
    }
    Ok(file)
}

/// Whether what was opened is still what has this name.
pub fn is_named(file: &File, path: &Path) -> io::Result<bool> {
    let (opened, named) = (file.metadata()?, std::fs::metadata(path)?);
    Ok((opened.dev(), opened.ino()) == (named.dev(), named.ino()))
}

fn lock_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(PRIVATE);
    options
}

fn take(dir: &Path, path: &Path, file: &File) -> Result<(), DirectoryError> {
    match file.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => Err(DirectoryError::InUse { dir: dir.to_owned() }),
        Err(TryLockError::Error(e)) => Err(failed(path, "lock")(e)),
    }
}

/// Whether there is an identity although the lock file is not; if there is none, says what there is.
fn explain_missing(dir: &Path) -> Result<(), DirectoryError> {
    if dir.join(IDENTITY_FILE).exists() {
        return Ok(());
    }
    match entries(dir) {
        Err(DirectoryError::Io { error, .. }) if error.kind() == ErrorKind::NotFound => {
            Err(DirectoryError::Missing { dir: dir.to_owned() })
        }
        Err(other) => Err(other),
        Ok(entries) => Err(
            match crate::swap::trace(&entries).or(entries.into_iter().find(|it| !is_of_storage(dir, it))) {
                None => DirectoryError::Unformatted { dir: dir.to_owned() },
                Some(entry) => DirectoryError::Foreign { dir: dir.to_owned(), entry },
            },
        ),
    }
}

/// The names in a directory, in order.
pub(crate) fn entries(dir: &Path) -> Result<Vec<String>, DirectoryError> {
    let list = std::fs::read_dir(dir).map_err(failed_in(dir, dir, "read the directory"))?;
    let mut names = Vec::new();
    for entry in list {
        let entry = entry.map_err(failed(dir, "read the directory"))?;
        names.push(entry.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Reads the identity of a locked directory; a damaged copy is repaired from the other.
///
/// # Errors
/// See [`DirectoryError`].
pub fn identity(dir: &Path) -> Result<Identity, DirectoryError> {
    let IdentityRead { identity, shard, copy_damaged } = identity_as_read(dir)?;
    if copy_damaged {
        tracing::warn!(
            file = IDENTITY_FILE,
            "one copy of the node's identity is damaged; restoring it from the other copy"
        );
        crate::damage::record(dir, &format!("a copy in {IDENTITY_FILE} was unreadable"));
        write_new(dir, IDENTITY_FILE, &identity_file_of(&identity, shard))?;
    }
    Ok(identity)
}

/// Reads the identity of a directory that may be in use, and repairs nothing.
///
/// # Errors
/// See [`DirectoryError`].
pub fn peek_identity(dir: &Path) -> Result<Identity, DirectoryError> {
    identity_as_read(dir).map(|read| read.identity)
}

pub(crate) fn identity_as_read(dir: &Path) -> Result<IdentityRead, DirectoryError> {
    let recover = |error| DirectoryError::Recover { dir: dir.to_owned(), error };
    match DirectorySource::new(dir).read(IDENTITY_FILE) {
        Ok(bytes) => read_identity(&bytes).map_err(recover),
        Err(SourceError::NotFound { .. }) => Err(no_identity(dir)),
        Err(e) => Err(recover(RecoverError::Source(e))),
    }
}

fn no_identity(dir: &Path) -> DirectoryError {
    match entries(dir) {
        Err(error) => error,
        Ok(names) => match names.into_iter().find(|n| is_foreign(dir, n)) {
            Some(entry) => DirectoryError::Foreign { dir: dir.to_owned(), entry },
            None => DirectoryError::Unformatted { dir: dir.to_owned() },
        },
    }
}

/// Whether a name keeps a directory from being formatted.
pub(crate) fn is_foreign(dir: &Path, name: &str) -> bool {
    let is_of_shard = crate::shards::named(name).is_some() && dir.join(name).is_dir();
    !is_of_storage(dir, name) && !is_ours(name) && !is_of_shard
}

/// Whether an unfinished format leaves a name like this.
fn is_ours(name: &str) -> bool {
    name == LOCK_FILE
        || name == BOOT_FILE
        || name == crate::volume::REPLACING_FILE
        || name == crate::config::FILE
        || name == crate::config::FORMED_FILE
        || name == crate::damage::FILE
        || name == crate::config::inherit::INHERITED_FILE
        || name == crate::passed::FILE
        || name == crate::rejoin::FILE
        || name == crate::shards::PEERS_FILE
        || is_of_log(name)
        || name.ends_with(".tmp")
}

/// Whether it is the name of the directory in which a shard has its log.
pub(crate) fn is_of_log(name: &str) -> bool {
    all_shards(SHARDS_MAX).any(|shard| shard_dir(shard) == name)
}

/// Reads the record of the starts.
///
/// # Errors
/// See [`DirectoryError`].
pub fn boot(dir: &Path, identity: &Identity) -> Result<Slots<BootRecord>, DirectoryError> {
    with_boot(dir, |bytes| read_boot(identity, bytes))
}

/// Reads the `BOOT` file, and passes its bytes to `read`.
pub(crate) fn with_boot<T>(
    dir: &Path,
    read: impl FnOnce(&[u8]) -> Result<T, RecoverError>,
) -> Result<T, DirectoryError> {
    let recover = |error| DirectoryError::Recover { dir: dir.to_owned(), error };
    let bytes = DirectorySource::new(dir).read(BOOT_FILE).map_err(|e| match e {
        SourceError::NotFound { file } => recover(RecoverError::Missing { file }),
        other => recover(RecoverError::Source(other)),
    })?;
    read(&bytes).map_err(recover)
}

/// Counts a start, with a nonce drawn for it, durably and returns the record then in force.
///
/// # Errors
/// See [`DirectoryError`].
pub fn raise_boot(dir: &Path, identity: &Identity) -> Result<Boot, DirectoryError> {
    let nonce = draw_nonce()?;
    let (boot, writes) = with_boot(dir, |bytes| begin_start(identity, bytes, nonce, Mutants::NONE))?;
    write_boot(dir, &writes)?;
    Ok(boot)
}

fn draw_nonce() -> Result<StartNonce, DirectoryError> {
    Ok(StartNonce(u128::from_le_bytes(crate::format::random_bytes()?)))
}

pub(crate) fn write_boot(dir: &Path, writes: &BootWrites) -> Result<(), DirectoryError> {
    let path = dir.join(BOOT_FILE);
    let file = OpenOptions::new().write(true).open(&path).map_err(failed(&path, "open"))?;
    for (offset, page) in writes {
        file.write_all_at(page, *offset).map_err(failed(&path, "write"))?;
        file.sync_data().map_err(failed(&path, "fdatasync"))?;
    }
    Ok(())
}

/// Makes a file durable under its name, whole or not at all: written beside, synced, renamed, and
/// the directory synced.
pub(crate) fn write_new(dir: &Path, name: &str, bytes: &[u8]) -> Result<(), DirectoryError> {
    write_new_with(dir, name, |file| file.write_all_at(bytes, 0))
}

/// The same, with the contents that `fill` writes.
pub(crate) fn write_new_with(
    dir: &Path,
    name: &str,
    fill: impl FnOnce(&File) -> io::Result<()>,
) -> Result<(), DirectoryError> {
    let path = dir.join(name);
    let beside = dir.join(format!("{name}.tmp"));
    let file = create_private(&beside).map_err(failed(&beside, "create"))?;
    fill(&file).map_err(failed(&beside, "write"))?;
    file.sync_all().map_err(failed(&beside, "fsync"))?;
    std::fs::rename(&beside, &path).map_err(failed(&path, "rename"))?;
    sync_dir(path.parent().unwrap_or(dir))
}

/// Removes a file, durably.
pub(crate) fn remove(dir: &Path, name: &str) -> Result<(), DirectoryError> {
    let path = dir.join(name);
    std::fs::remove_file(&path).map_err(failed(&path, "unlink"))?;
    sync_dir(dir)
}

/// Makes an empty file, in place of what had its name, that only its owner may use.
pub fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(PRIVATE).open(path)
}

/// Makes a directory, and those above it that are missing. A new one only its owner may enter.
pub(crate) fn create_dir_private(dir: &Path) -> Result<(), DirectoryError> {
    let create = || {
        if let Some(parent) = dir.parent() {
            std::fs::create_dir_all(parent)?;
        }
        match DirBuilder::new().mode(0o700).create(dir) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists && dir.is_dir() => Ok(()),
            created => created,
        }
    };
    create().map_err(failed_in(dir, dir, "create the directory"))
}

/// Makes the entries of a directory durable.
pub fn sync_dir(dir: &Path) -> Result<(), DirectoryError> {
    File::open(dir).and_then(|d| sync_opened(&d)).map_err(failed(dir, "fsync"))
}

/// The same for one that is open. Some file systems cannot sync a directory and say so by EINVAL: there is nothing else
/// that could be done for its entries.
pub fn sync_opened(dir: &File) -> io::Result<()> {
    match dir.sync_all() {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
        synced => synced,
    }
}

/// The size of the reads that go through a snapshot or a log file.
const READ_AHEAD: usize = 2 << 20;

/// A directory as recovery reads it. A file is synced before it is read and a directory before it is
/// listed: bytes that a killed process left in the page cache must not be acknowledged and then lost
/// with the power. Whoever has one holds the directory's lock, so nobody writes meanwhile: a file that is read
/// in parts, one after the other, is opened and synced once for all of them.
#[derive(Debug)]
pub struct DirectorySource<'a> {
    dir: &'a Path,
    /// The file of the last part that was read.
    opened: RefCell<Option<(String, File)>>,
}

impl<'a> DirectorySource<'a> {
    /// Reads what is in this directory.
    pub fn new(dir: &'a Path) -> DirectorySource<'a> {
        DirectorySource { dir, opened: RefCell::default() }
    }
}

impl DirectorySource<'_> {
    fn explain(name: &str) -> impl Fn(io::Error) -> SourceError + '_ {
        move |e| {
            if e.kind() == ErrorKind::NotFound {
                SourceError::NotFound { file: name.to_owned() }
            } else {
                SourceError::Io { file: name.to_owned(), reason: e.to_string() }
            }
        }
    }
}

impl DirectorySource<'_> {
    fn open(&self, file: &str) -> Result<File, SourceError> {
        let path = self.dir.join(file);
        let handle = File::open(&path).map_err(|e| Self::explain(file)(explained(e, &path)))?;
        handle.sync_all().map_err(Self::explain(file))?;
        // Without O_DIRECT, a sync that failed in the last process leaves pages that look written and are not. A file
        // system that refuses this advice has no pages to drop.
        let _ = fadvise(&handle, 0, None, Advice::DontNeed);
        Ok(handle)
    }

    fn read_into(
        &self,
        file: &str,
        offset: u64,
        len: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<Range<usize>, SourceError> {
        let mut opened = self.opened.borrow_mut();
        let handle = match opened.take() {
            Some((name, handle)) if name == file => handle,
            _ => {
                let handle = self.open(file)?;
                // These bytes are read once, so the page cache would only cost memory and a copy. A file system that
                // refuses the flag is read through the cache.
                let _ = fcntl_setfl(&handle, OFlags::DIRECT);
                handle
            }
        };
        let (_, handle) = opened.insert((file.to_owned(), handle));
        let read = read_pages(handle, offset, len, buffer).or_else(|error| {
            if error.kind() != ErrorKind::InvalidInput {
                return Err(error);
            }
            // The read is not aligned as this file system needs it for O_DIRECT.
            fcntl_setfl(&*handle, OFlags::empty())?;
            read_pages(handle, offset, len, buffer)
        });
        read.map_err(Self::explain(file))
    }
}

/// Reads up to `len` bytes into whole, aligned pages of `buffer`, and returns where the bytes are.
fn read_pages(file: &File, offset: u64, len: usize, buffer: &mut Vec<u8>) -> io::Result<Range<usize>> {
    let len = file.metadata()?.len().saturating_sub(offset).min(len as u64) as usize;
    let room = len.next_multiple_of(PAGE);
    if buffer.len() < room + PAGE {
        *buffer = vec![0; room + PAGE];
    }
    let (start, mut read) = (buffer.as_ptr().addr().wrapping_neg() % PAGE, 0);
    while read < len {
        match file.read_at(&mut buffer[start + read..start + room], offset + read as u64) {
            Ok(0) => break,
            Ok(n) => read += n,
            Err(e) if e.kind() == ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(start..start + read.min(len))
}

impl Source for DirectorySource<'_> {
    fn list(&self, dir: &str) -> Result<Vec<String>, SourceError> {
        let path = self.dir.join(dir);
        File::open(&path).and_then(|d| sync_opened(&d)).map_err(Self::explain(dir))?;
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&path).map_err(Self::explain(dir))? {
            let entry = entry.map_err(Self::explain(dir))?;
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }

    fn read(&self, file: &str) -> Result<Vec<u8>, SourceError> {
        let mut bytes = Vec::new();
        self.open(file)?.read_to_end(&mut bytes).map_err(Self::explain(file))?;
        Ok(bytes)
    }

    fn read_start(&self, file: &str, len: usize) -> Result<Vec<u8>, SourceError> {
        self.read_part(file, 0, len)
    }

    fn read_part(&self, file: &str, offset: u64, len: usize) -> Result<Vec<u8>, SourceError> {
        let mut buffer = Vec::new();
        let filled = self.read_into(file, offset, len, &mut buffer)?;
        Ok(buffer[filled].to_vec())
    }

    fn read_ahead(
        &self,
        file: &str,
        offset: u64,
        len: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<Range<usize>, SourceError> {
        self.read_into(file, offset, len.max(READ_AHEAD), buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_part_of_a_file_can_be_read_whether_or_not_it_is_aligned() {
        let (dir, size) = (tempfile::tempdir().unwrap(), 3 * PAGE + 7);
        let bytes: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
        std::fs::write(dir.path().join("file"), &bytes).unwrap();
        let (source, mut buffer) = (DirectorySource::new(dir.path()), Vec::new());
        for (offset, len) in [(0, 0), (0, 1), (PAGE, usize::MAX), (3 * PAGE, PAGE), (4 * PAGE, 1), (5, PAGE)]
        {
            let rest = &bytes[offset.min(size)..];
            assert_eq!(source.read_part("file", offset as u64, len).unwrap(), rest[..len.min(rest.len())]);
            let filled = source.read_ahead("file", offset as u64, len, &mut buffer).unwrap();
            assert_eq!(&buffer[filled], rest);
        }
    }

    #[test]
    fn a_lock_ends_when_it_is_dropped_though_a_child_still_has_its_descriptors() {
        let dir = tempfile::tempdir().unwrap();
        let held = lock_new(dir.path()).unwrap();
        let _inherited = [&held.dir, &held.file].map(|file| file.try_clone().unwrap());
        assert!(matches!(lock_new(dir.path()), Err(DirectoryError::InUse { .. })));
        drop(held);
        lock_new(dir.path()).unwrap();
    }
}
