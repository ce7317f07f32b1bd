//! Replaces the contents of a node's directory, and keeps the old contents inside it. A volume is a mount point, so it
//! cannot be renamed, and nothing beside it is durable.
//!
//! The identity leaves first and arrives last. After a crash, a node therefore finds all of the old data, all of the new
//! data, or no identity. It does not format a directory that has old data. Another swap can start from each of these states.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use palisade_wal::{BOOT_FILE, IDENTITY_FILE};

use crate::directory::{self, DirectoryError, DirectoryLock, LOCK_FILE, failed, sync_dir};

/// Holds the new contents until they are complete. A node ignores a directory whose name begins with a dot.
const STAGE: &str = ".restoring";
/// With a number, holds the old contents.
const KEPT: &str = "before-restore-";
/// Holds the old contents while they are being moved.
const KEEPING: &str = "before-restore-unfinished";

/// Whether a swap keeps old contents under this name.
pub fn is_of_swap(name: &str) -> bool {
    name.starts_with(KEPT)
}

/// The name that shows that a directory without an identity is in the middle of a swap.
pub(crate) fn trace(names: &[String]) -> Option<String> {
    names.iter().find(|name| is_of_swap(name)).cloned()
}

/// A directory whose new contents are being prepared. Dropping it leaves the old contents as they are.
#[derive(Debug)]
pub struct Swap {
    dir: PathBuf,
    _lock: DirectoryLock,
}

impl Swap {
    /// Locks the directory, which may be missing or empty.
    ///
    /// # Errors
    /// When a node is running there, the directory is not that of a node, or the system refuses.
    pub fn begin(dir: &Path) -> Result<Swap, DirectoryError> {
        directory::create_dir_private(dir)?;
        let names = directory::entries(dir)?;
        let is_of_node = names.iter().any(|it| it == IDENTITY_FILE || it == BOOT_FILE || is_of_swap(it));
        if let Some(entry) = names.into_iter().find(|it| !is_of_node && directory::is_foreign(dir, it)) {
            return Err(DirectoryError::Foreign { dir: dir.to_owned(), entry });
        }
        let swap = Swap { dir: dir.to_owned(), _lock: directory::lock_new(dir)? };
        swap.clear_stage()?;
        Ok(swap)
    }

    /// Where the new contents are to be written.
    pub fn stage(&self) -> PathBuf {
        self.dir.join(STAGE)
    }

    fn clear_stage(&self) -> Result<(), DirectoryError> {
        match std::fs::remove_dir_all(self.stage()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(failed(&self.stage(), "remove")),
        }
    }

    /// Puts the new contents in place. Returns where this swap and all earlier ones have kept contents, the oldest first.
    /// After an interruption, the newest of those may hold only a part of a restore.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn finish(self) -> Result<Vec<PathBuf>, DirectoryError> {
        self.finish_with(&mut |from, to| std::fs::rename(from, to))
    }

    fn finish_with(self, rename: &mut Rename<'_>) -> Result<Vec<PathBuf>, DirectoryError> {
        let (dir, keeping) = (&self.dir, self.dir.join(KEEPING));
        let (identity, others) = contents(dir)?;
        if !identity.is_empty() || !others.is_empty() {
            directory::create_dir_private(&keeping)?;
            move_all(&identity, dir, &keeping, rename)?;
            move_all(&others, dir, &keeping, rename)?;
        }
        let names = directory::entries(dir)?;
        let mut kept: BTreeSet<u64> =
            names.iter().filter_map(|name| name.strip_prefix(KEPT)?.parse().ok()).collect();
        let path = |number| dir.join(format!("{KEPT}{number}"));
        if keeping.exists() {
            let next = kept.last().map_or(1, |last| last.saturating_add(1));
            rename(&keeping, &path(next)).map_err(failed(&keeping, "rename"))?;
            sync_dir(dir)?;
            kept.insert(next);
        }
        let (identity, others) = contents(&self.stage())?;
        move_all(&others, &self.stage(), dir, rename)?;
        move_all(&identity, &self.stage(), dir, rename)?;
        Ok(kept.into_iter().map(path).collect())
    }
}

impl Drop for Swap {
    fn drop(&mut self) {
        // The next swap removes what is left.
        let _ = self.clear_stage();
    }
}

type Rename<'a> = dyn FnMut(&Path, &Path) -> std::io::Result<()> + 'a;

/// The identity file, if there is one, and the other names that belong to the node.
fn contents(dir: &Path) -> Result<(Vec<String>, Vec<String>), DirectoryError> {
    let stays = |name: &str| name == LOCK_FILE || is_of_swap(name) || directory::is_of_storage(dir, name);
    Ok(directory::entries(dir)?
        .into_iter()
        .filter(|name| !stays(name))
        .partition(|name| name == IDENTITY_FILE))
}

fn move_all(names: &[String], from: &Path, to: &Path, rename: &mut Rename<'_>) -> Result<(), DirectoryError> {
    for name in names {
        rename(&from.join(name), &to.join(name)).map_err(failed(&from.join(name), "move"))?;
    }
    sync_dir(to).and_then(|()| sync_dir(from))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::volume;

    const NAMES: [&str; 4] = [BOOT_FILE, IDENTITY_FILE, "a.tmp", "palisade.toml"];

    fn fill(dir: &Path, text: &str) {
        fs::create_dir_all(dir).unwrap();
        NAMES.iter().for_each(|name| fs::write(dir.join(name), text).unwrap());
    }

    fn has_all(dir: &Path, text: &str) -> bool {
        NAMES.iter().all(|name| fs::read_to_string(dir.join(name)).is_ok_and(|found| found == text))
    }

    /// Stops after so many renames. A crash, unlike an error, also skips the cleanup.
    fn interrupted(dir: &Path, text: &str, mut renames: usize, crashes: bool) -> bool {
        let (swap, saved) = (Swap::begin(dir).unwrap(), dir.with_extension("stage"));
        let stage = swap.stage();
        fill(&stage, text);
        let result = swap.finish_with(&mut |from, to| match renames.checked_sub(1) {
            Some(left) => {
                renames = left;
                fs::rename(from, to)
            }
            None if crashes => fs::rename(&stage, &saved).and(Err(std::io::Error::other("crashed"))),
            None => Err(std::io::Error::other("failed")),
        });
        if saved.exists() {
            fs::rename(saved, stage).unwrap();
        }
        result.is_err()
    }

    #[test]
    fn a_swap_that_stops_anywhere_twice_shows_no_mixture_and_a_third_keeps_the_old_data_together() {
        for (has_old, crashes) in [(true, true), (true, false), (false, true), (false, false)] {
            for stops in (0..10).flat_map(|first| (0..10).map(move |second| [first, second])) {
                let root = tempfile::tempdir().unwrap();
                let dir = root.path().join("volume");
                fs::create_dir_all(dir.join("lost+found")).unwrap();
                if has_old {
                    fill(&dir, "old");
                }
                for (renames, text) in stops.into_iter().zip(["first", "second"]) {
                    let is_stopped = interrupted(&dir, text, renames, crashes);
                    match dir.join(IDENTITY_FILE).exists() {
                        true if is_stopped => assert!(has_all(&dir, "old") || has_all(&dir, "first")),
                        true => assert!(has_all(&dir, text)),
                        false => assert!(!has_old || volume::examine(&dir).is_err(), "{stops:?}"),
                    }
                }
                let third = Swap::begin(&dir).unwrap();
                fill(&third.stage(), "third");
                let kept = third.finish().unwrap();
                assert!(
                    has_all(&dir, "third") && dir.join("lost+found").exists() && !dir.join(STAGE).exists()
                );
                assert!(!has_old || has_all(&kept[0], "old"), "{stops:?}");
            }
        }
    }

    #[test]
    fn a_directory_that_is_in_use_or_not_a_nodes_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("thesis.txt"), "").unwrap();
        assert!(matches!(Swap::begin(dir.path()), Err(DirectoryError::Foreign { .. })));
        assert_eq!(directory::entries(dir.path()).unwrap(), ["thesis.txt"]);
        fill(dir.path(), "old");
        let _running = directory::lock(dir.path()).unwrap();
        assert!(matches!(Swap::begin(dir.path()), Err(DirectoryError::InUse { .. })));
    }
}
