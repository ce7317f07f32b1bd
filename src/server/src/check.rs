//! What a start judges before it touches the log: the configuration and the credentials.

use std::collections::BTreeSet;
use std::path::Path;

use palisade_datadir::config::{Config, ConfigError, NodeConfig};
use palisade_datadir::directory::{self, DirectoryError};
use palisade_datadir::passed::{self, Passed};
use palisade_datadir::shards::{ShardDir, lacking, shard_dirs};
use palisade_datadir::{refused, superseded};
use palisade_tls::FileError;
use palisade_types::{Diagnostic, Explain, NodeId};
use palisade_wal::Identity;

use crate::error::ServeError;
use crate::process::affinity;
use crate::signing;
use crate::tls::Guard;
use crate::tls::trials::{MEMBER, Place, Trial, names_passed};

/// Recorded by a member that runs without TLS.
const PLAIN: &str = "plain";

/// Judges a directory as a start would, and returns the warnings. It changes nothing, and the node may run meanwhile.
///
/// # Errors
/// When the node would not start, or members or clients would refuse it.
pub fn check(dir: &Path) -> Result<Vec<Diagnostic>, ServeError> {
    let identity = directory::peek_identity(dir)?;
    let all = NodeConfig::read(dir)?;
    check_members(dir, &all.base, &identity)?;
    let shards = shard_dirs(dir)?;
    all.of_shards(dir, &shards)?;
    if let Some(message) = verdict_on_node(dir, &shards)? {
        // The released error types cannot get a new variant. This one has the exit status of a refused start.
        return Err(palisade_datadir::config::ConfigError::Syntax { file: dir.to_owned(), message }.into());
    }
    let warnings = check_new(dir, &all, identity.node)?;
    Ok(warnings.into_iter().chain(lacking(dir, &identity, &shards)).collect())
}

/// The same for a node that is yet to be formatted.
///
/// # Errors
/// As [`check`].
pub fn check_new(dir: &Path, all: &NodeConfig, node: NodeId) -> Result<Vec<Diagnostic>, ServeError> {
    all.base.fence_signing_key.as_ref().map(|path| signing::read_key(dir, path)).transpose()?;
    let guard = Guard::new(dir, &all.security)?;
    if let Some(FileError { file, problem }) = guard.token_fault() {
        return Err(palisade_datadir::config::ConfigError::Syntax { file, message: problem.explain() }.into());
    }
    let trials = guard.trials(&place(&all.base, node));
    refuse_setbacks(dir, &guard, &trials, &Passed::read(dir))?;
    let flaw = trials.into_iter().filter(|trial| trial.matters).find_map(|trial| trial.flaw);
    if let Some(why) = guard.unusable().or(flaw) {
        return Err(refusal(&guard, &why));
    }
    Ok(guard.warnings().into_iter().chain(affinity::warnings(&all.base.cores)).collect())
}

/// Why a node with these shards must not start. A verdict on one shard applies to all, because a node's shards usually
/// share one volume.
pub(crate) fn verdict_on_node(dir: &Path, shards: &[ShardDir]) -> Result<Option<Diagnostic>, DirectoryError> {
    let of_shards = shards.iter().map(|shard| refused::verdict(&shard.dir));
    of_shards.chain([superseded::verdict(dir)]).find_map(Result::transpose).transpose()
}

pub(crate) fn place(config: &Config, node: NodeId) -> Place {
    Place { node, address: config.peers[&node].clone(), has_peers: config.peers.len() > 1 }
}

/// Refuses a start that would harm, and records what this one has passed.
pub(crate) fn pass_trials(
    dir: &Path,
    all: &NodeConfig,
    node: NodeId,
    guard: &Guard,
) -> Result<(), ServeError> {
    let (place, before) = (place(&all.base, node), Passed::read(dir));
    let trials = guard.trials(&place);
    refuse_setbacks(dir, guard, &trials, &before)?;
    // Peers and clients reach a member without TLS, so its first certificate must not end that.
    let as_plain = (trials.is_empty() && place.has_peers)
        .then(|| [MEMBER.to_owned(), place.host_trial(), PLAIN.to_owned()]);
    let passed: BTreeSet<String> = names_passed(trials).chain(as_plain.into_iter().flatten()).collect();
    if let Err(error) = before.replace(dir, &passed) {
        tracing::warn!(
            %error,
            "cannot record which certificate checks passed, so the next start cannot detect a regression"
        );
    }
    Ok(())
}

/// A trial must pass if it has before. That as a member must also at the first start.
fn refuse_setbacks(dir: &Path, guard: &Guard, trials: &[Trial], before: &Passed) -> Result<(), ServeError> {
    for Trial { name, flaw, matters } in trials {
        let Some(flaw) = flaw else { continue };
        if name == MEMBER && *matters && before.demands(name) {
            return Err(refusal(guard, flaw));
        }
        if before.has(name) {
            let record = dir.join(passed::FILE);
            return Err(refusal(
                guard,
                &flaw.hint(format!(
                    "the previous start passed this check, so if the change is intended, delete {}",
                    record.display()
                )),
            ));
        }
    }
    // Dates stop no other start, but this node can go on without TLS until clock or certificate is right.
    guard.unusable().filter(|_| before.has(PLAIN)).map_or(Ok(()), |why| Err(refusal(guard, &why)))
}

fn refusal(guard: &Guard, why: &Diagnostic) -> ServeError {
    let (file, why) = (guard.certificate_file.clone(), why.context("cannot be used"));
    ConfigError::Value { file, key: "tls_certificate", why }.into()
}

pub(crate) fn check_members(dir: &Path, config: &Config, identity: &Identity) -> Result<(), ServeError> {
    let found: Vec<NodeId> = config.peers.keys().copied().collect();
    // Of a node that joined later they are those it was to look for: who belongs to the cluster is in the log.
    let fits = found == identity.voters || (!identity.is_founder() && found.contains(&identity.node));
    let file = dir.join(palisade_datadir::config::FILE).display().to_string();
    if fits {
        let node = identity.node;
        let at = |address: &String| address.parse() == Ok(config.listen);
        return match config.peers.iter().find(|(other, address)| **other != node && at(address)) {
            None => Ok(()),
            Some((other, _)) => {
                Err(ServeError::AnothersAddress { file, address: config.listen, node, other: *other })
            }
        };
    }
    Err(ServeError::Members { file, found, expected: identity.voters.clone() })
}
