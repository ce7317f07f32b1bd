//! Who owns a service's files. Root acts as that user, and any other user is told who the owner is.

use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use palisade_types::{Diagnostic, Explain};
use rustix::process::{Gid, Uid, geteuid, parent_process_death_signal, set_parent_process_death_signal};
use rustix::thread::{
    CapabilitySet, capabilities, set_capabilities, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
};

use crate::directory::DirectoryError;

/// The mode bits of a directory that all users share, such as `/tmp`.
const SHARED: u32 = 0o1002;

/// If this thread runs as root, makes it and the threads that it starts later act as the owner of `path`, or of the
/// nearest directory above `path` that exists. That user can then use every file that they create.
///
/// They may still read what root may, such as a backup or credentials. They may write only where the owner may, so a
/// link in the owner's directory cannot lead them to a file of the system.
///
/// # Errors
/// When the system does not let root change its user.
pub fn act_for(path: &Path) -> Result<(), DirectoryError> {
    let is_of_another = |there: &Metadata| there.uid() != 0 && there.mode() & SHARED != SHARED;
    match nearest(path).filter(|(_, there)| geteuid().is_root() && is_of_another(there)) {
        None => Ok(()),
        Some((path, there)) => {
            switch(Uid::from_raw(there.uid()), Gid::from_raw(there.gid())).map_err(|error| {
                let why = error.to_string().hint(format!("run the command as user {}", named(there.uid())));
                DirectoryError::Io { path, op: "act as the owner of", error: io::Error::other(why) }
            })
        }
    }
}

fn switch(user: Uid, group: Gid) -> io::Result<()> {
    // A change of user clears both.
    let (mut powers, signal) = (capabilities(None)?, parent_process_death_signal()?);
    // A user namespace may forbid this call, and has no other groups then.
    let _ = set_thread_groups(&[]);
    set_thread_res_gid(None, group, None)?;
    set_thread_res_uid(None, user, None)?;
    powers.effective -=
        CapabilitySet::DAC_OVERRIDE | CapabilitySet::CHOWN | CapabilitySet::FOWNER | CapabilitySet::FSETID;
    set_capabilities(None, powers)?;
    Ok(set_parent_process_death_signal(signal)?)
}

/// Fails if root is looking at a node whose own user cannot read one of its files. `identity` belongs to that user.
///
/// # Errors
/// Names the first such file.
pub fn check_readable(dir: &Path, identity: &Path) -> Result<(), Diagnostic> {
    let Some(node) = identity.metadata().ok().filter(|it| geteuid().is_root() && it.uid() != 0) else {
        return Ok(());
    };
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let Some(there) = entry.metadata().ok().filter(|_| entry.file_name() != "lost+found") else {
            continue;
        };
        // Any group but root's may be one of the user's.
        let bits = if there.gid() == 0 && node.gid() != 0 { 0o004 } else { 0o044 };
        if there.uid() != node.uid() && there.mode() & bits == 0 {
            let (path, user) = (entry.path(), node.uid());
            return Err(format!("the node's user {} cannot read {}", named(user), path.display())
                .hint(format!("change the owner with `chown -R {user} '{}'`", path.display())));
        } else if there.is_dir() {
            check_readable(&entry.path(), identity)?;
        }
    }
    Ok(())
}

/// Adds the owner and the remedy to a "Permission denied" for `path`, and returns any other error as it is. `own` is
/// the file or directory that this user should own. The remedy changes the owner of nothing else.
pub fn explained(error: io::Error, path: &Path, own: Option<&Path>) -> io::Error {
    let Some((seen, there)) = nearest(path).filter(|_| error.kind() == ErrorKind::PermissionDenied) else {
        return error;
    };
    let (user, owner, seen) = (geteuid().as_raw(), named(there.uid()), seen.display());
    let why: Diagnostic = if there.uid() == user {
        format!("{error}, although {seen} belongs to this user (its mode is {:o})", there.mode() & 0o7777)
            .hint("let the owner read and write it with `chmod`")
    } else {
        let remedy = match own.map(|own| (own.display(), own.try_exists())) {
            Some((own, Ok(true))) => format!("change the owner with `sudo chown -R {user} '{own}'`"),
            Some((own, Ok(false))) => format!("create it with `sudo install -d -o {user} -m 700 '{own}'`"),
            _ => format!("give this user access to {seen}"),
        };
        format!(
            "{error}, because {seen} belongs to user {owner} and this process runs as user {}",
            named(user)
        )
        .hint(format!("{remedy}, or run the command as the owner"))
    };
    io::Error::new(ErrorKind::PermissionDenied, why)
}

/// The message and the hints of an error that may have been [`explained`].
pub fn diagnostic(error: &io::Error) -> Diagnostic {
    error.get_ref().and_then(|it| it.downcast_ref().cloned()).unwrap_or_else(|| error.to_string().into())
}

/// The path itself, or else the nearest directory above it that can be examined.
fn nearest(path: &Path) -> Option<(PathBuf, Metadata)> {
    std::path::absolute(path).ok()?.ancestors().find_map(|it| Some((it.to_owned(), it.metadata().ok()?)))
}

/// A user's number, and the name of a local user. A static binary cannot ask other sources.
fn named(user: u32) -> String {
    let (users, number) = (std::fs::read_to_string("/etc/passwd").unwrap_or_default(), user.to_string());
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(&number));
    match line.and_then(|line| line.split(':').next()) {
        Some(name) => format!("{number} ({name})"),
        None => number,
    }
}
