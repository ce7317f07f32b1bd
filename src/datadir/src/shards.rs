//! The shards in a node's directory. The only one has the directory itself. Of several, shard 2 has `DIR/2`, with an
//! identity, a lock and a record of starts of its own; the configuration stays in `DIR`.
//!
//! A founder has all shards. A node that has joined has those that it was added to.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use palisade_types::shards::all_shards;
use palisade_types::{Diagnostic, Explain, NodeId, SHARDS_MAX, ShardId};
use palisade_wal::{IDENTITY_FILE, Identity, IdentityRead, RecoverError};

use crate::config::{self, ConfigError};
use crate::directory::{self, DirectoryError};

/// In the directory of a shard that has joined: the voters that it found, by their first ports. Each shard may have others.
pub(crate) const PEERS_FILE: &str = "PEERS";

/// One shard of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardDir {
    pub shard: ShardId,
    /// The names of `palisade_wal` start here. Lock it with [`directory::lock`] before the log is read.
    pub dir: PathBuf,
    /// A founder has the same in all its shards. Of others the incarnation differs.
    pub identity: Identity,
}

impl ShardDir {
    /// Where a shard of the node of `dir` is, or will be.
    pub(crate) fn within(dir: &Path, shard: ShardId, identity: Identity) -> ShardDir {
        let dir = if identity.shards > 1 { dir.join(shard.to_string()) } else { dir.to_owned() };
        ShardDir { shard, dir, identity }
    }

    /// The nodes among which it looks for its members, if those are not the `peers` of the configuration.
    pub(crate) fn peers(&self) -> Result<Option<BTreeMap<NodeId, String>>, ConfigError> {
        let file = self.dir.join(PEERS_FILE);
        match std::fs::read_to_string(&file) {
            Ok(text) => config::peers(&text)
                .map(Some)
                .map_err(|why| ConfigError::Syntax { file, message: why.into() }),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(ConfigError::Read { file, error }),
        }
    }
}

/// The shards that a node's directory has, rising: at least one. The directory of one shard has that one. Nothing is
/// locked or changed.
///
/// # Errors
/// When an identity cannot be read, or is not that of its place.
pub fn shard_dirs(dir: &Path) -> Result<Vec<ShardDir>, DirectoryError> {
    let IdentityRead { identity: node, shard, .. } = directory::identity_as_read(dir)?;
    if node.shards == 1 || shard.is_some() {
        return Ok(vec![ShardDir {
            shard: shard.unwrap_or(ShardId(0)),
            dir: dir.to_owned(),
            identity: node,
        }]);
    }
    let found = all_shards(node.shards).filter_map(|shard| find(dir, shard, &node).transpose());
    let found: Vec<ShardDir> = found.collect::<Result<_, _>>()?;
    if found.is_empty() {
        let error = RecoverError::Missing {
            file: format!("the directory of each of the node's {} shards", node.shards),
        };
        return Err(DirectoryError::Recover { dir: dir.to_owned(), error });
    }
    Ok(found)
}

/// A founder had all shards. This warns of those that are gone: moved away, or on a volume that is not mounted.
/// The directory of one shard lacks none.
pub fn lacking(dir: &Path, identity: &Identity, shards: &[ShardDir]) -> Option<Diagnostic> {
    if shards.iter().any(|own| own.dir == dir) {
        return None;
    }
    let lacking = all_shards(identity.shards).filter(|shard| shards.iter().all(|own| own.shard != *shard));
    let lacking: Vec<String> =
        lacking.map(|shard| dir.join(shard.to_string()).display().to_string()).collect();
    (identity.is_founder() && !lacking.is_empty()).then(|| {
        format!("this node is missing the shard directories {}", lacking.join(", "))
            .hint("unless those shards were moved to other nodes, put the directories back")
    })
}

/// One of the several shards of this node, if the directory has it.
pub(crate) fn find(dir: &Path, shard: ShardId, node: &Identity) -> Result<Option<ShardDir>, DirectoryError> {
    let dir = dir.join(shard.to_string());
    let IdentityRead { identity, shard: named, .. } = match directory::identity_as_read(&dir) {
        Ok(read) => read,
        Err(_) if matches!(dir.try_exists(), Ok(false)) => return Ok(None),
        // What an interrupted `member add` leaves, or the place of a volume.
        Err(DirectoryError::Unformatted { .. }) if crate::format::refuse_log(&dir).is_ok() => {
            return Ok(None);
        }
        Err(error) => return Err(error),
    };
    let whose = if identity.cluster != node.cluster {
        "cluster"
    } else if identity.node != node.node {
        "node"
    } else if named != Some(shard) {
        "shard"
    } else if node.is_founder() && identity != *node {
        "incarnation of this node"
    } else {
        return Ok(Some(ShardDir { shard, dir, identity }));
    };
    Err(DirectoryError::Recover {
        dir,
        error: RecoverError::Foreign { file: IDENTITY_FILE.to_owned(), whose },
    })
}

/// The shard whose directory has this name.
pub(crate) fn named(name: &str) -> Option<ShardId> {
    name.parse().ok().filter(|number: &u32| *number < SHARDS_MAX && number.to_string() == name).map(ShardId)
}

/// Refuses the directory of one of several shards where that of a node is needed.
///
/// # Errors
/// Then.
pub fn refuse_one_of_several(dir: &Path) -> Result<(), ConfigError> {
    let Some(shard) = directory::identity_as_read(dir).ok().and_then(|read| read.shard) else {
        return Ok(());
    };
    let message = format!("this directory contains only shard {shard} of a node")
        .hint("give the node's data directory, which is the parent directory");
    Err(ConfigError::Syntax { file: dir.to_owned(), message })
}

#[cfg(test)]
mod tests;
