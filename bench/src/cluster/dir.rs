//! Where the servers of a run keep their data.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::error::{BenchError, Result};
use crate::process::own_program;

/// A directory that nobody named is called this and the number of our process.
const SCRATCH_PREFIX: &str = "run-";
/// tmpfs and ramfs: their fsync costs nothing, and figures from there mean nothing.
const IN_MEMORY: [u64; 2] = [0x0102_1994, 0x8584_58f6];

/// A directory on a disk that no other run uses.
pub(crate) struct DataDir {
    path: PathBuf,
    /// Nobody named it, so it is removed at the end.
    is_scratch: bool,
    lock: Option<File>,
}

impl DataDir {
    /// The directory named, or else a new one in the user's cache directory or beside this executable.
    pub(crate) fn claim(named: Option<&Path>) -> Result<DataDir> {
        let path = named.map_or_else(scratch_path, |named| Ok(named.to_owned()))?;
        let fail = |e| BenchError::io(path.display(), e);
        fs::create_dir_all(&path).map_err(fail)?;
        let mut dir = DataDir { path: path.clone(), is_scratch: named.is_none(), lock: None };
        refuse_memory(&path)?;
        let lock = dir.lock.insert(File::open(&path).map_err(fail)?);
        lock.try_lock().map_err(|_| BenchError::Usage(format!("another run uses {}", path.display())))?;
        Ok(dir)
    }

    /// A directory in this one that is not made yet, and is removed when it is dropped.
    pub(crate) fn below(&self, name: &str) -> DataDir {
        DataDir { path: self.path.join(name), is_scratch: true, lock: None }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    #[cfg(test)]
    pub(crate) fn temporary(test: &str) -> DataDir {
        let path = std::env::temp_dir().join(format!("bench-{test}-{}", std::process::id()));
        DataDir { path, is_scratch: true, lock: None }
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if self.is_scratch {
            // Data left behind costs room, and is no reason to fail a run that is done.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

fn refuse_memory(dir: &Path) -> Result<()> {
    let stat = rustix::fs::statfs(dir).map_err(|e| BenchError::io(dir.display(), e))?;
    if IN_MEMORY.contains(&u64::try_from(stat.f_type).unwrap_or_default()) {
        return Err(BenchError::Usage(format!(
            "{} is in memory, where an fsync costs nothing: name a directory on a disk with --dir",
            dir.display()
        )));
    }
    Ok(())
}

fn scratch_path() -> Result<PathBuf> {
    let base = match scratch_base(|name| std::env::var_os(name).map(PathBuf::from)) {
        Some(base) => base,
        None => own_program()?.with_file_name("palisade-bench-data"),
    };
    remove_abandoned(&base);
    Ok(base.join(format!("{SCRATCH_PREFIX}{}", std::process::id())))
}

/// Removes the directories of runs that were killed: they are named after processes that are no more.
fn remove_abandoned(base: &Path) {
    for entry in fs::read_dir(base).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let pid = name.to_str().and_then(|name| name.strip_prefix(SCRATCH_PREFIX));
        if pid.is_some_and(|pid| pid.parse::<u32>().is_ok() && !Path::new("/proc").join(pid).exists()) {
            // What cannot be removed costs room and nothing else.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// XDG base directories: relative paths are to be ignored.
fn scratch_base(variable: impl Fn(&str) -> Option<PathBuf>) -> Option<PathBuf> {
    let absolute = |name| variable(name).filter(|path| path.is_absolute());
    let cache = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")))?;
    Some(cache.join("palisade-bench"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_goes_to_the_cache_directory_and_relative_paths_are_ignored() {
        let base = |xdg: &str, home: &str| {
            scratch_base(|name| match name {
                "XDG_CACHE_HOME" => Some(PathBuf::from(xdg)),
                _ => Some(PathBuf::from(home)),
            })
        };
        assert_eq!(base("/c", "/h"), Some(PathBuf::from("/c/palisade-bench")));
        assert_eq!(base("c", "/h"), Some(PathBuf::from("/h/.cache/palisade-bench")));
        assert_eq!(base("c", "h"), None);
    }

    #[test]
    fn directories_of_runs_that_were_killed_are_removed_and_nothing_else() {
        let base = std::env::temp_dir().join(format!("bench-abandoned-{}", std::process::id()));
        let own = format!("{SCRATCH_PREFIX}{}", std::process::id());
        // No process has this number: it is above the kernel's limit.
        for name in ["run-4194305", own.as_str(), "run-x", "other"] {
            fs::create_dir_all(base.join(name)).unwrap();
        }
        remove_abandoned(&base);
        let mut left: Vec<String> =
            fs::read_dir(&base).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        left.sort();
        fs::remove_dir_all(&base).unwrap();
        let mut expected = vec!["other".to_owned(), own, "run-x".to_owned()];
        expected.sort();
        assert_eq!(left, expected);
    }

    #[test]
    fn a_file_system_in_memory_is_refused() {
        // Every Linux has one there.
        let refused = refuse_memory(Path::new("/dev/shm"));
        assert!(matches!(refused, Err(BenchError::Usage(_))), "{refused:?}");
    }
}
