//! A file whose writers must present a fence.
//!
//! The file `data` has two companion files. Writers take turns by locking `data.lock`, which is never removed.
//! `data.fence` stores the floor and the completed operations ([`Record`]).
//!
//! A write has three steps. It syncs the content under a temporary name, replaces `data.fence` with one rename, and
//! then renames the content into place. The second step commits the write. After a crash, the next reader or writer
//! first completes the third step. The floor, the operations and the content therefore change atomically.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use palisade_types::{ClusterIdentity, Epoch, Fence, Key};

use crate::error::{Failed, FileError};
use crate::operation::OperationId;
use crate::place::{Keeps, real_path, rename_durably, write_durably};
use crate::record::{Record, Step};
use crate::shown::Shown;

/// How many operations a file remembers, unless [`FencedFile::keep_operations`] says otherwise.
const OPERATIONS_KEPT: usize = 10_000;

/// The result of [`FencedFile::write_once`], which says whether this call wrote the content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// This call wrote the content.
    Now,
    /// The operation was already done, so this call did not write the content.
    Before {
        /// The epoch of the grant under which the operation was done.
        epoch: Epoch,
    },
}

/// A file that is replaced atomically and rejects superseded fences. Use it when a lock protects a local file.
///
/// All writers must use this type. It gives no protection on a network file system whose file locks do not work across
/// hosts.
///
/// Symbolic links are followed and preserved. The file keeps its mode, and also its owner and group if the writer may
/// set them. The floor is stored in `<path>.fence`, which is accessible to the users who may write the file.
/// On Windows, both files get the access control list of their directory, and a power cut may undo the last write.
///
/// A writer that is paused in the middle of a write blocks other writers until it continues or exits. It can never
/// write after a newer holder has taken over.
///
/// ```
/// use palisade_fence::{Failed, Fence, FencedFile, Key};
///
/// # let dir = tempfile::tempdir()?;
/// let file = FencedFile::new(dir.path().join("report.csv"), Key::new("report")?);
/// # let cluster = "77b1c0de00c0ffee".parse()?;
/// # let fence = "report@8/8".parse::<Fence>()?.in_cluster(cluster);
/// let mut content = file.read_fenced(&fence)?.unwrap_or_default();
/// content.extend(b"new");
/// file.write(&fence, &content)?;
/// assert!(matches!(file.write(&"report@7/7".parse()?, b"late"), Err(Failed::Refused(_))));
/// assert_eq!(file.read()?, Some(b"new".to_vec()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct FencedFile<F = Fence> {
    path: PathBuf,
    key: Key,
    keep: usize,
    shown: PhantomData<fn(&F)>,
}

impl FencedFile {
    /// Creates a handle for the file at `path`, protected by the lock `key`. This does not open or create the file. The
    /// file's directory must exist.
    pub fn new(path: impl Into<PathBuf>, key: Key) -> FencedFile {
        FencedFile { path: path.into(), key, keep: OPERATIONS_KEPT, shown: PhantomData }
    }

    /// Makes the file accept only verified fences. Use it when a writer could forge an epoch. The setting is not stored
    /// with the file, so every writer must call this method.
    #[cfg(feature = "signed")]
    #[must_use]
    pub fn require_signed(self) -> FencedFile<crate::VerifiedFence> {
        FencedFile { path: self.path, key: self.key, keep: self.keep, shown: PhantomData }
    }
}

impl<F: Shown> FencedFile<F> {
    /// Sets how many of the latest operation IDs are kept. The default is 10,000.
    ///
    /// A forgotten operation runs again when it is retried, so raise the number if more operations can happen before a
    /// retry. Each stored ID adds about its own length to every write.
    #[must_use]
    pub fn keep_operations(mut self, most: usize) -> FencedFile<F> {
        self.keep = most;
        self
    }

    /// Replaces the file's content, if the holder has [taken over](FencedFile::read_fenced) and is not superseded. The
    /// content is on stable storage when this call returns.
    ///
    /// # Errors
    /// After [`Failed::Ledger`], the write was applied either completely or not at all. All other errors are final, and
    /// mean that nothing has changed.
    pub fn write(&self, fence: &F, content: &[u8]) -> Result<(), Failed<FileError>> {
        self.replace(fence.as_fence(), None, content).map(|_| ())
    }

    /// Does the same as [`FencedFile::write`], unless `operation` was already done under any epoch. Use it when a retry
    /// must not write again.
    ///
    /// # Errors
    /// Fails for the same reasons as [`FencedFile::write`]. A retry reports whether the operation was done.
    pub fn write_once(
        &self,
        fence: &F,
        operation: &OperationId,
        content: &[u8],
    ) -> Result<Written, Failed<FileError>> {
        self.replace(fence.as_fence(), Some(operation), content)
    }

    /// Reads the file's content, or returns `None` if the file does not exist. Prefer this method to a plain read,
    /// because it first completes any committed write that a crash interrupted, if this user may write the file.
    ///
    /// To change what you read and write it back, use [`FencedFile::read_fenced`] instead.
    ///
    /// # Errors
    /// Returns a [`FileError`] if the file or its fence record cannot be read.
    pub fn read(&self) -> Result<Option<Vec<u8>>, FileError> {
        let paths = self.paths()?;
        match paths.lock().and_then(|_lock| paths.finish(&self.key)) {
            // The content is replaced atomically, and an interrupted write was never acknowledged.
            Err(FileError::Io { source, .. }) if source.kind() == io::ErrorKind::PermissionDenied => {}
            finished => _ = finished?,
        }
        paths.content()
    }

    /// Takes over the file, which shuts out all older holders, and reads the content in the same step. Every holder
    /// must call this method before it writes. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// Fails if the fence is superseded, belongs to another key or cluster, or does not know its cluster. Returns
    /// [`Failed::Ledger`] if the file or its fence record cannot be used.
    pub fn read_fenced(&self, fence: &F) -> Result<Option<Vec<u8>>, Failed<FileError>> {
        let (paths, _lock, record) = self.open(fence.as_fence())?;
        if let Some(taken) = record.take_over(fence.as_fence()).map_err(Failed::widen)? {
            paths.store(&self.key, &taken, &paths.path).map_err(Failed::Ledger)?;
        }
        paths.content().map_err(Failed::Ledger)
    }

    /// Gives the file to another cluster, as [`Record::adopt`] does. Call it once after a cluster has been replaced.
    ///
    /// # Errors
    /// Returns a [`FileError`] if the fence record cannot be read or written.
    pub fn adopt(&self, cluster: ClusterIdentity) -> Result<(), FileError> {
        let paths = self.paths()?;
        let _lock = paths.lock()?;
        paths.store(&self.key, &paths.finish(&self.key)?.adopt(cluster), &paths.path)
    }

    /// Checks the fence's key, locks the file, and reads its record.
    fn open(&self, fence: &Fence) -> Result<(Paths, File, Record), Failed<FileError>> {
        if *fence.key() != self.key {
            return Err(Failed::WrongKey { wanted: self.key.clone(), shown: fence.key().clone() });
        }
        let paths = self.paths().map_err(Failed::Ledger)?;
        let lock = paths.lock().map_err(Failed::Ledger)?;
        let record = paths.finish(&self.key).map_err(Failed::Ledger)?;
        Ok((paths, lock, record))
    }

    fn replace(
        &self,
        fence: &Fence,
        operation: Option<&OperationId>,
        content: &[u8],
    ) -> Result<Written, Failed<FileError>> {
        let (paths, _lock, record) = self.open(fence)?;
        match record.admit(fence, operation, self.keep).map_err(Failed::widen)? {
            Step::Before { epoch } => Ok(Written::Before { epoch }),
            Step::Write(next) => {
                paths.commit(&self.key, &next, content).map_err(Failed::Ledger)?;
                Ok(Written::Now)
            }
        }
    }

    fn paths(&self) -> Result<Paths, FileError> {
        let path = real_path(&self.path).map_err(|e| io_error("find", &self.path, e))?;
        Ok(Paths { path, named: self.path.clone() })
    }
}

/// Where the file really is, and what lies beside it.
struct Paths {
    path: PathBuf,
    /// As it was given, perhaps by a link.
    named: PathBuf,
}

impl Paths {
    /// The write itself, under the lock.
    fn commit(&self, key: &Key, record: &Record, content: &[u8]) -> Result<(), FileError> {
        let next = self.next(record.number());
        let keeps = Keeps::of(&self.path).map_err(|e| io_error("stat", &self.path, e))?;
        write_durably(&next, content, keeps).map_err(|e| io_error("write", &next, e))?;
        self.store(key, record, &next)?;
        // From here on the write counts.
        rename_durably(&next, &self.path).map_err(|e| io_error("rename to", &self.path, e))
    }

    /// Replaces the record, and makes it accessible to the users who may write the file `content`.
    fn store(&self, key: &Key, record: &Record, content: &Path) -> Result<(), FileError> {
        let beside = Keeps::beside(content).map_err(|e| io_error("stat", content, e))?;
        let (fence, fence_next) = (self.beside("fence"), self.beside("fence-next"));
        let text = record.to_text(key);
        write_durably(&fence_next, text.as_bytes(), beside).map_err(|e| io_error("write", &fence_next, e))?;
        rename_durably(&fence_next, &fence).map_err(|e| io_error("rename to", &fence, e))
    }

    fn content(&self) -> Result<Option<Vec<u8>>, FileError> {
        match fs::read(&self.path) {
            Ok(content) => Ok(Some(content)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(io_error("read", &self.path, e)),
        }
    }

    /// Reads the record, and finishes the write that it says counts.
    fn finish(&self, key: &Key) -> Result<Record, FileError> {
        // Beside a link lies what was written before links were followed.
        let mut path = self.beside("fence");
        let mut text = fs::read(&path);
        if matches!(&text, Err(e) if e.kind() == io::ErrorKind::NotFound) {
            path = beside(&self.named, "fence");
            text = fs::read(&path);
        }
        let text = match text {
            Ok(text) => text,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Record::default()),
            Err(e) => return Err(io_error("read", &path, e)),
        };
        let record =
            Record::parse(&text, key).map_err(|why| FileError::Damaged { path: path.clone(), why })?;
        let next = self.next(record.number());
        if next.try_exists().map_err(|e| io_error("look for", &next, e))? {
            rename_durably(&next, &self.path).map_err(|e| io_error("rename to", &self.path, e))?;
        }
        Ok(record)
    }

    /// Waits for its turn among all writers and readers of this file. The lock ends with the value.
    fn lock(&self) -> Result<File, FileError> {
        let path = self.beside("lock");
        let open = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
        let file = match open {
            // Another user has made it. To read it is enough.
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied => File::open(&path).or(Err(e)),
            open => open,
        };
        let file = file.map_err(|e| io_error("open", &path, e))?;
        file.lock().map_err(|e| io_error("lock", &path, e))?;
        Ok(file)
    }

    /// Where the content of this write lies before it counts.
    fn next(&self, number: u64) -> PathBuf {
        self.beside(&format!("next-{number}"))
    }

    fn beside(&self, ending: &str) -> PathBuf {
        beside(&self.path, ending)
    }
}

fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(ending);
    PathBuf::from(name)
}

fn io_error(what: &'static str, path: &Path, source: io::Error) -> FileError {
    FileError::Io { what, path: path.to_owned(), source }
}
