//! Only an operator begins a cluster, by running `palisade format` on one initial member. That member then waits for
//! the others, and an empty node that it waits for follows it.

use std::path::Path;

use palisade_client::{CallError, NodeId, Reason};
use palisade_datadir::format::FormatSpec;
use palisade_datadir::volume;
use palisade_types::{Diagnostic, Explain};
use palisade_wal::IDENTITY_FILE;

use super::environment::{NAME, PEERS, REPLACE, SHARDS, Wanted};
use super::{act_as_node, ask_peers, refusal, runtime};
use crate::connect::endpoint_status::{EndpointStatus, Survey};
use crate::exit::Failure;
use crate::process::shell::{absolute, quoted};

/// Succeeds if an empty node may format itself. Otherwise says what the node waits for.
pub(super) fn invitation(dir: &Path, spec: &FormatSpec, survey: &Survey) -> Result<(), Diagnostic> {
    if let Some(why) = obstacle(spec, survey) {
        return Err(why);
    }
    if survey.seen.iter().any(|peer| awaited_by(peer).contains(&spec.node)) {
        return Ok(());
    }
    let dir = quoted(&absolute(dir));
    Err("the data directory is empty, and no peer has a cluster or is waiting for this node"
        .hint(format!("to create a new cluster, run `palisade format {dir}` once, on one node"))
        .hint(
            "if the cluster existed before, start the nodes that have its data. If all its data is lost, \
             restore a backup with `palisade restore`",
        ))
}

/// Fails if `palisade format` would make a directory that can never form a cluster with the running peers.
pub(crate) fn refuse_if_begun(dir: &Path, spec: &FormatSpec) -> Result<(), Failure> {
    // The format itself refuses such a directory.
    if dir.join(IDENTITY_FILE).exists() {
        return Ok(());
    }
    if volume::is_replacing(dir) {
        return Err(refusal(
            format!("{} is replacing a member of an existing cluster, so nothing was changed", dir.display())
                .hint("if that cluster is gone, stop the node and empty the directory"),
        ));
    }
    let wanted = Wanted::of(dir, spec.clone())?;
    act_as_node(dir, &wanted.config.security);
    let runtime = runtime()?;
    let survey = runtime.block_on(ask_peers(&wanted));
    runtime.shutdown_background();
    obstacle(spec, &survey?).map_or(Ok(()), |why| Err(refusal(why.context("cannot create a new cluster"))))
}

/// Describes a peer that runs, but is not an initial member that is still waiting to form this very cluster. An empty
/// node does not listen on its port, so every peer that responds has a formatted directory.
fn obstacle(spec: &FormatSpec, survey: &Survey) -> Option<Diagnostic> {
    let own = spec.cluster_id();
    survey.seen.iter().find_map(|peer| {
        let endpoint = &peer.endpoint;
        match (&peer.answer, peer.cluster_id) {
            (Err(error @ CallError::Authentication(_)), _) => {
                Some(error.context(format!("cannot ask {endpoint} whether the cluster exists")))
            }
            (Err(_), _) if peer.is_silent() && peer.health.is_none() => None,
            (Ok(status), Some(other)) if status.is_forming() && other != own => Some(
                format!(
                    "{endpoint} was restored, or formatted with other values (its format ID is {other}, \
                     not {own})"
                )
                .hint("if that node was restored, restore this node from the same backup")
                .hint(format!("otherwise, give all nodes the same {NAME}, {PEERS} and {SHARDS}")),
            ),
            (Ok(_), Some(id)) if id == own && !awaited_by(peer).is_empty() => None,
            (Ok(status), _) if status.is_forming() => {
                Some(format!("{endpoint} is still starting, so it may belong to a cluster").into())
            }
            _ => Some(format!("{endpoint} already belongs to a cluster").hint(format!(
                "to replace a lost volume, start its node with {REPLACE}=yes. If most volumes are lost, \
                 restore a backup with `palisade restore`"
            ))),
        }
    })
}

/// The initial members that a peer has yet to meet. There are none once its cluster has formed.
fn awaited_by(peer: &EndpointStatus) -> Vec<NodeId> {
    peer.problems().into_iter().filter(|it| it.reason == Reason::Forming).flat_map(|it| it.awaited).collect()
}
