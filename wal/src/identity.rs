//! `IDENTITY`: whose directory this is. Written once by `format`, as the last file, in two copies.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::{
    ClusterId, ClusterLimits, DecodeError, Incarnation, Name, NodeId, Reader, SHARDS_MAX, ShardId,
};

use crate::boot::{BOOT_FILE, boot_file};
use crate::error::RecoverError;
use crate::hard::{hard_state_file, initial_hard_state};
use crate::page::{self, FORMAT, Owner, PAGE, PageFault, WHOLE_NODE};

/// The file's name.
pub const IDENTITY_FILE: &str = "IDENTITY";
/// The most nodes in a list within `IDENTITY` or `BOOT`. This bounds the format, not the cluster.
pub const STORED_NODES_MAX: usize = 64;

const MAGIC: [u8; 4] = *b"PIDN";
const COPIES: usize = 2;
/// With several shards. Builds that know only format 1 would serve such a directory, and grant every key in it.
const FORMAT_SHARDS: u16 = 2;

/// What a node is, for ever.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's id: a hash of its name, members, shards and limits.
    pub cluster: ClusterId,
    /// The cluster's name, for people.
    pub cluster_name: Name,
    pub node: NodeId,
    /// Drawn at random when the directory was formatted.
    pub incarnation: Incarnation,
    /// How many shards the cluster has.
    pub shards: u32,
    /// The voters the cluster was formed with, rising. Who votes now is in the log.
    pub voters: Vec<NodeId>,
    /// The limits that apply reads.
    pub limits: ClusterLimits,
}

impl Identity {
    /// Whether the node was there when the cluster was formed; else it has joined later.
    pub fn is_founder(&self) -> bool {
        self.voters.contains(&self.node)
    }

    /// Whose records the files of a shard hold.
    pub fn owner(&self, shard: ShardId) -> Owner {
        Owner { cluster: self.cluster, node: self.node, incarnation: self.incarnation, shard }
    }
}

/// The bytes of a new `IDENTITY` file.
///
/// # Panics
/// With more than [`STORED_NODES_MAX`] voters: the caller has checked them.
pub fn identity_file(identity: &Identity) -> Vec<u8> {
    identity_file_of(identity, None)
}

/// The same for the directory of one of several shards, which it names.
///
/// # Panics
/// As [`identity_file`].
pub fn identity_file_of(identity: &Identity, shard: Option<ShardId>) -> Vec<u8> {
    assert!(identity.voters.len() <= STORED_NODES_MAX, "more voters than an identity can name");
    let owner = identity.owner(shard.unwrap_or(WHOLE_NODE));
    let format = if identity.shards > 1 { FORMAT_SHARDS } else { FORMAT };
    let copies: Vec<Vec<u8>> = (0..COPIES)
        .map(|copy| {
            page::seal_as(format, MAGIC, copy as u16, &owner, |w| {
                w.name(&identity.cluster_name);
                w.u32(identity.shards);
                w.u32(identity.voters.len() as u32);
                for voter in &identity.voters {
                    w.u32(voter.0);
                }
                identity.limits.encode(w.0);
            })
        })
        .collect();
    page::concat(&copies)
}

/// All files of a newly formatted node, by name relative to its directory, in the order to be written:
/// the identity comes last, so that a directory that has one is complete. Each is to be synced, and
/// every directory, before the next is begun.
pub fn format_files(identity: &Identity) -> Vec<(String, Vec<u8>)> {
    let shards = (0..identity.shards).map(ShardId);
    let mut files: Vec<_> = shards.map(|s| (hard_state_file(s), initial_hard_state(identity, s))).collect();
    files.push((BOOT_FILE.to_string(), boot_file(identity, &[])));
    files.push((IDENTITY_FILE.to_string(), identity_file(identity)));
    files
}

/// What [`read_identity`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityRead {
    pub identity: Identity,
    /// Whose directory it is, if that of one of several shards.
    pub shard: Option<ShardId>,
    /// One of the two copies is unreadable: write the file anew.
    pub copy_damaged: bool,
}

/// Reads the bytes of an `IDENTITY` file.
///
/// # Errors
/// [`RecoverError::Newer`]; [`RecoverError::Damaged`] when both copies are unreadable or differ.
pub fn read_identity(file: &[u8]) -> Result<IdentityRead, RecoverError> {
    let damaged = |offset: u64, what: &str| RecoverError::Damaged {
        file: IDENTITY_FILE.to_string(),
        offset,
        what: what.to_string(),
    };
    let mut found: Option<(Identity, Option<ShardId>)> = None;
    let mut copy_damaged = false;
    for copy in 0..COPIES {
        let offset = copy * PAGE;
        match page::open_upto(FORMAT_SHARDS, file, offset, MAGIC) {
            Err(PageFault::Newer(format)) => {
                return Err(RecoverError::Newer { file: IDENTITY_FILE.to_string(), format });
            }
            Err(PageFault::Bad) => copy_damaged = true,
            Ok(page) => {
                let mut fields = page.fields;
                let identity = decode(page.owner, &mut fields)
                    .ok()
                    .and_then(|identity| with_shard(identity, page.format, page.owner.shard))
                    .ok_or_else(|| damaged(offset as u64, "the identity has invalid fields"))?;
                if page.kind != copy as u16 || found.as_ref().is_some_and(|f| *f != identity) {
                    return Err(damaged(offset as u64, "the two copies differ"));
                }
                found = Some(identity);
            }
        }
    }
    match found {
        Some((identity, shard)) => Ok(IdentityRead { identity, shard, copy_damaged }),
        None => Err(damaged(0, "neither copy of the identity is readable")),
    }
}

/// `None` unless format, shard and number of shards go together.
fn with_shard(identity: Identity, format: u16, shard: ShardId) -> Option<(Identity, Option<ShardId>)> {
    let shard = Some(shard).filter(|shard| *shard != WHOLE_NODE);
    let fits = match identity.shards {
        1 => format == FORMAT && shard.is_none(),
        shards @ 2..=SHARDS_MAX => format == FORMAT_SHARDS && shard.is_none_or(|shard| shard.0 < shards),
        _ => false,
    };
    fits.then_some((identity, shard))
}

fn decode(owner: Owner, r: &mut Reader<'_>) -> Result<Identity, DecodeError> {
    let cluster_name = r.name()?;
    let shards = r.u32()?;
    let count = r.u32()? as usize;
    if count > STORED_NODES_MAX {
        return Err(DecodeError::TooLong { what: "voters", max: STORED_NODES_MAX });
    }
    let mut voters = Vec::with_capacity(count);
    for _ in 0..count {
        voters.push(NodeId(r.u32()?));
    }
    Ok(Identity {
        cluster: owner.cluster,
        cluster_name,
        node: owner.node,
        incarnation: owner.incarnation,
        shards,
        voters,
        limits: ClusterLimits::decode(r)?,
    })
}
