//! Where a backup is written: beside the file that it is to be, whose name it gets when it is durable and was read again; or
//! into a pipe or a device, piece by piece as it comes.

use std::fs::{File, OpenOptions, Permissions, TryLockError};
use std::io::{self, BufWriter, ErrorKind, IsTerminal, Seek, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use palisade_datadir::directory::{self, PRIVATE, failed, is_named};
use palisade_os::bulk::{PIECE, Pace};
use palisade_os::stdio::Stdout;
use palisade_types::Explain;
use palisade_wal::BackupError;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::TakeError;
use super::earlier::{self, Extent, SetAside};
use crate::files::parent;

/// The bytes of one write. Smaller pieces would make a backup to a network file system slow.
const WRITE_BYTES: usize = 4 * PIECE;
/// As many symbolic links as the kernel follows.
const LINKS_MAX: u32 = 40;
/// Where this process finds its own descriptors by number.
const DESCRIPTORS: &str = "/proc/self/fd";

/// What a backup is to become.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// A file of its own.
    File(PathBuf),
    /// What this process prints.
    Stdout,
    /// A pipe, a device, or what this process was given as a descriptor: it stays what it is and gets the bytes.
    Stream {
        /// Its name.
        path: PathBuf,
        /// The bytes go behind what is there, as through the descriptor itself.
        append: bool,
    },
}

impl Target {
    /// What a name on the command line means. Symbolic links are followed, so that none is replaced by a file.
    pub(super) fn of(name: &Path) -> Target {
        if name == Path::new("-") {
            return Target::Stdout;
        }
        let own = Path::new(DESCRIPTORS).canonicalize().ok();
        let mut path = name.to_owned();
        for _ in 0..LINKS_MAX {
            let parent = parent(&path).to_owned();
            if own.is_some() && parent.canonicalize().ok() == own {
                let is_stdout = path.file_name().is_some_and(|number| number == "1");
                return if is_stdout { Target::Stdout } else { Target::Stream { path, append: true } };
            }
            let Ok(next) = path.read_link() else { break };
            path = parent.join(next);
        }
        match path.metadata() {
            Ok(there) if !there.is_file() && !there.is_dir() => Target::Stream { path, append: false },
            _ => Target::File(path),
        }
    }

    /// Before anything is done.
    pub(super) fn check(&self, force: bool) -> Result<(), TakeError> {
        match self {
            Target::File(path) if !force && path.exists() => Err(TakeError::Exists(path.clone())),
            Target::File(path) if path.is_dir() => {
                let why = "it is a directory, but the backup of one shard is a file".hint("give a file name");
                Err(failed(path, "replace")(io::Error::new(ErrorKind::IsADirectory, why)).into())
            }
            Target::File(path) => Ok(earlier::refuse_mount_point(path)?),
            Target::Stdout if io::stdout().is_terminal() => Err(TakeError::Terminal),
            _ => Ok(()),
        }
    }

    fn name(&self) -> &Path {
        match self {
            Target::File(path) | Target::Stream { path, .. } => path,
            Target::Stdout => Path::new("stdout"),
        }
    }
}

/// What to do about a file that already has the backup's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Overwrite {
    Never,
    /// Overwrite it if the new backup has all its data, and otherwise rename it.
    Superseded,
    /// The caller has compared the two.
    Always,
}

impl Overwrite {
    pub(super) fn asked(force: bool) -> Overwrite {
        if force { Overwrite::Superseded } else { Overwrite::Never }
    }
}

/// A backup that is being written. What is not finished is removed.
pub(super) struct Draft<'a> {
    target: &'a Target,
    /// The file beside, while there is one.
    beside: Option<PathBuf>,
    out: BufWriter<Out>,
    bytes: u64,
    /// The disk may also hold the log of a node.
    pace: Pace,
}

enum Out {
    File(File),
    Stdout(Stdout),
}

impl Out {
    fn write_out(&self, pace: &mut Pace, bytes: usize) -> io::Result<()> {
        match self {
            Out::File(file) => pace.write_out(file, bytes),
            Out::Stdout(_) => pace.write_out(io::stdout(), bytes),
        }
    }
}

impl Write for Out {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Out::File(file) => file.write(bytes),
            Out::Stdout(stdout) => stdout.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Out::File(file) => file.flush(),
            Out::Stdout(stdout) => stdout.flush(),
        }
    }
}

impl<'a> Draft<'a> {
    pub(super) fn begin(target: &'a Target) -> Result<Draft<'a>, TakeError> {
        let (out, beside) = match target {
            Target::Stdout => (Out::Stdout(Stdout), None),
            Target::Stream { path, append } => {
                let open = OpenOptions::new().write(true).append(*append).open(path);
                let file = open.map_err(failed(path, "open"))?;
                if file.is_terminal() {
                    return Err(TakeError::Terminal);
                }
                (Out::File(file), None)
            }
            Target::File(path) => {
                let beside = beside(path);
                (Out::File(claim(&beside, path)?), Some(beside))
            }
        };
        Ok(Draft {
            target,
            beside,
            out: BufWriter::with_capacity(WRITE_BYTES, out),
            bytes: 0,
            pace: Pace::beside_unknown_log(),
        })
    }

    /// How many bytes were written.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_stdout(&self) -> bool {
        *self.target == Target::Stdout
    }

    /// Empties the file. A pipe or a device cannot give its bytes back.
    pub(super) fn start_over(&mut self) -> Result<(), TakeError> {
        let Some(beside) = &self.beside else { return Err(TakeError::CutShort) };
        self.out.flush().map_err(failed(beside, "write"))?;
        if let Out::File(file) = self.out.get_mut() {
            file.set_len(0).and_then(|()| file.rewind()).map_err(failed(beside, "truncate"))?;
        }
        (self.bytes, self.pace) = (0, Pace::beside_unknown_log());
        Ok(())
    }

    /// Writes the next piece.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), TakeError> {
        let name = self.beside.as_deref().unwrap_or(self.target.name());
        self.bytes += bytes.len() as u64;
        crate::tally::WRITTEN.add(bytes.len());
        self.out.write_all(bytes).map_err(failed(name, "write"))?;
        let dirty = self.bytes - self.out.buffer().len() as u64 - self.pace.moved();
        if dirty > 0 {
            self.out.get_ref().write_out(&mut self.pace, dirty as usize).map_err(failed(name, "write"))?;
        }
        Ok(())
    }

    /// Makes it durable. A file is read again and only then gets its name.
    pub(super) fn finish(
        mut self,
        new: &[Extent],
        overwrite: Overwrite,
    ) -> Result<Option<SetAside>, TakeError> {
        let name = self.beside.as_deref().unwrap_or(self.target.name());
        self.out.flush().map_err(failed(name, "write"))?;
        let synced = match self.out.get_ref() {
            Out::File(file) => file.sync_all(),
            Out::Stdout(_) => rustix::fs::fsync(io::stdout()).map_err(io::Error::from),
        };
        match (synced, &self.beside) {
            (Err(error), None) if cannot_be_synced(&error) => {}
            (synced, _) => synced.map_err(failed(name, "fsync"))?,
        }
        let (Target::File(file), Some(beside)) = (self.target, &self.beside) else { return Ok(None) };
        verify(beside, new)?;
        let publish = || publish(beside, file, overwrite != Overwrite::Never);
        // A file never replaces a directory, whatever that contains.
        let aside = match overwrite == Overwrite::Superseded && file.is_file() {
            true => earlier::replace(file, new, publish)?,
            false => publish().map(|()| None)?,
        };
        self.beside = None;
        directory::sync_dir(parent(file))?;
        Ok(aside)
    }
}

impl Drop for Draft<'_> {
    fn drop(&mut self) {
        if let Some(beside) = &self.beside {
            // Nothing of it is of use; where even that fails the name says what it is.
            let _ = std::fs::remove_file(beside);
        }
    }
}

/// The file beside, empty and for this backup alone. What another one has left there is of no use, unless that is still
/// writing.
fn claim(beside: &Path, target: &Path) -> Result<File, TakeError> {
    loop {
        let mut options = OpenOptions::new();
        // Whoever reads it has the tokens of live sessions.
        options.write(true).create(true).truncate(false).mode(PRIVATE).custom_flags(libc::O_NOFOLLOW);
        let file = options.open(beside).map_err(failed(beside, "create"))?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => return Err(TakeError::Busy(target.to_owned())),
            // Not every file system has locks.
            Ok(()) | Err(TryLockError::Error(_)) => {}
        }
        let is_ours = match is_named(&file, beside) {
            // It was finished and given its name just before.
            Err(error) if error.kind() == ErrorKind::NotFound => false,
            named => named.map_err(failed(beside, "stat"))?,
        };
        if is_ours {
            let private =
                file.set_permissions(Permissions::from_mode(PRIVATE)).and_then(|()| file.set_len(0));
            private.map_err(failed(beside, "truncate"))?;
            return Ok(file);
        }
    }
}

/// Pipes and most devices keep nothing that could be made durable, as fsync(2) says by these two.
fn cannot_be_synced(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EROFS))
}

pub(super) fn beside(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".tmp");
    PathBuf::from(name)
}

/// Gives a file its name. Without `force` it never replaces a file that came meanwhile.
fn publish(beside: &Path, file: &Path, force: bool) -> Result<(), TakeError> {
    if !force {
        match renameat_with(CWD, beside, CWD, file, RenameFlags::NOREPLACE) {
            Ok(()) => return Ok(()),
            Err(Errno::EXIST) => return Err(TakeError::Exists(file.to_owned())),
            // Not every file system has this, nor every kernel. There the name is taken first, by an empty file.
            Err(_) => match OpenOptions::new().write(true).create_new(true).mode(PRIVATE).open(file) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    return Err(TakeError::Exists(file.to_owned()));
                }
                opened => drop(opened.map_err(failed(file, "create"))?),
            },
        }
    }
    let renamed = std::fs::rename(beside, file);
    if renamed.is_err() && !force {
        // The empty one.
        let _ = std::fs::remove_file(file);
    }
    Ok(renamed.map_err(failed(file, "rename"))?)
}

fn verify(path: &Path, written: &[Extent]) -> Result<(), TakeError> {
    let (unverified, mut found) =
        (|error| TakeError::Unverified { path: path.to_owned(), error }, Vec::new());
    earlier::read(path, &mut found).map_err(unverified)?;
    if !found.iter().map(|extent| &extent.header).eq(written.iter().map(|extent| &extent.header)) {
        let what = "the header differs from the header that was written".to_owned();
        return Err(unverified(BackupError::Damaged { offset: 0, what }));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_are_followed_and_what_is_no_file_gets_the_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        std::fs::create_dir(at("far")).unwrap();
        symlink("far/next", at("link")).unwrap();
        symlink("../new", at("far/next")).unwrap();
        symlink("/dev/null", at("nowhere")).unwrap();
        symlink("link to itself", at("link to itself")).unwrap();
        assert_eq!(Target::of(&at("new")), Target::File(at("new")));
        assert_eq!(Target::of(&at("link")), Target::File(at("far/../new")), "to what is not there yet");
        assert!(matches!(Target::of(&at("link to itself")), Target::File(_)));
        let null = Target::Stream { path: "/dev/null".into(), append: false };
        assert_eq!(Target::of(&at("nowhere")), null);
        for stdout in ["-", "/proc/self/fd/1"] {
            assert_eq!(Target::of(Path::new(stdout)), Target::Stdout, "{stdout}");
        }
        let other = Target::of(Path::new("/proc/self/fd/2"));
        assert!(matches!(other, Target::Stream { append: true, .. }), "{other:?}");
    }

    #[test]
    fn a_backup_has_its_file_for_itself_and_takes_over_what_a_dead_one_has_left() {
        let dir = tempfile::tempdir().unwrap();
        let target = Target::File(dir.path().join("file"));
        std::fs::write(dir.path().join("file.tmp"), "of one that was killed").unwrap();
        let mut first = Draft::begin(&target).unwrap();
        assert!(matches!(Draft::begin(&target), Err(TakeError::Busy(_))));
        first.write(b"new").unwrap();
        first.out.flush().unwrap();
        assert_eq!(std::fs::read(dir.path().join("file.tmp")).unwrap(), b"new");
        drop(first);
        assert!(!dir.path().join("file.tmp").exists() && Draft::begin(&target).is_ok());
    }

    #[test]
    fn a_backup_goes_to_a_file_or_a_device_piece_by_piece() {
        let dir = tempfile::tempdir().unwrap();
        for target in [&dir.path().join("file"), Path::new("/dev/null")].map(Target::of) {
            let mut draft = Draft::begin(&target).unwrap();
            for _ in 0..20 {
                draft.write(&vec![7; 100_000]).unwrap();
                assert!(draft.bytes - draft.pace.moved() <= WRITE_BYTES as u64);
            }
        }
    }

    #[test]
    fn a_file_can_start_over_and_a_device_cannot() {
        let dir = tempfile::tempdir().unwrap();
        let (file, device) = (Target::of(&dir.path().join("file")), Target::of(Path::new("/dev/null")));
        let mut draft = Draft::begin(&file).unwrap();
        for bytes in [vec![1; WRITE_BYTES + 1], vec![2; 9], vec![3; 5]] {
            draft.start_over().unwrap();
            draft.write(&bytes).unwrap();
        }
        draft.out.flush().unwrap();
        assert_eq!((draft.bytes(), std::fs::read(dir.path().join("file.tmp")).unwrap()), (5, vec![3; 5]));
        assert!(matches!(Draft::begin(&device).unwrap().start_over(), Err(TakeError::CutShort)));
    }

    #[test]
    fn a_name_is_given_once_and_what_is_there_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (draft, file) = (dir.path().join("draft"), dir.path().join("file"));
        for (n, force, taken) in [(1, false, true), (2, false, false), (3, true, true)] {
            std::fs::write(&draft, [n]).unwrap();
            let published = publish(&draft, &file, force);
            assert_eq!(published.is_ok(), taken, "{published:?}");
            assert!(taken || matches!(published, Err(TakeError::Exists(_))));
        }
        assert_eq!(std::fs::read(&file).unwrap(), [3]);
    }
}
