//! Writes files so that readers see each whole or not at all, also after a crash.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

use super::IssueError;
use crate::files::Secrecy;
use crate::files::is_exposed;

/// Makes the directory if it is missing, and keeps other issuers out of it until the result is dropped.
pub(super) fn hold(dir: &Path) -> Result<File, IssueError> {
    let opened = DirBuilder::new().recursive(true).mode(0o700).create(dir).and_then(|()| File::open(dir));
    let held = opened.map_err(|error| IssueError::Write(dir.to_owned(), error))?;
    // Some network file systems cannot lock a directory. A single issuer works there all the same.
    let _ = held.lock();
    Ok(held)
}

pub(super) fn parent(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(super) fn check_absent(file: &Path) -> Result<(), IssueError> {
    if file.symlink_metadata().is_ok() { Err(IssueError::Exists(file.to_owned())) } else { Ok(()) }
}

/// Writes a file that must not exist yet, with mode 0600.
pub(super) fn new(file: &Path, text: &str) -> Result<(), IssueError> {
    check_absent(file)?;
    replace(file, text, Secrecy::Secret)
}

/// Writes a file with mode 0600. One that exists keeps its owner, and its mode unless that exposes a secret: root may
/// renew a certificate that a service reads.
pub(super) fn replace(file: &Path, text: &str, secrecy: Secrecy) -> Result<(), IssueError> {
    let draft = file.with_added_extension("palisade-new");
    // An interrupted run may have left it.
    let _ = fs::remove_file(&draft);
    let write = || -> io::Result<()> {
        let mut open = File::options().write(true).create_new(true).mode(0o600).open(&draft)?;
        if let Ok(old) = file.metadata() {
            fchown(&open, Some(old.uid()), Some(old.gid()))?;
            if secrecy == Secrecy::Public || !is_exposed(old.mode(), old.uid()) {
                open.set_permissions(old.permissions())?;
            }
        }
        open.write_all(text.as_bytes())?;
        open.sync_all()?;
        fs::rename(&draft, file)?;
        File::open(parent(file))?.sync_all()
    };
    write().map_err(|error| {
        let _ = fs::remove_file(&draft);
        IssueError::Write(file.to_owned(), error)
    })
}
