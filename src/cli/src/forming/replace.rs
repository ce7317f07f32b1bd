//! A node that has lost its volume takes the place of the member at its address.
//!
//! It marks and formats its directory, removes the old member, adds itself as a learner, starts, and promotes itself.
//! The removal comes before the addition because two members cannot share an address. Each attempt derives the next
//! step from the directory and the leader's list of members, so the process may be killed anywhere.

use std::path::Path;

use palisade_client::{CallError, Client, ClusterId, ClusterReport, MembersError, NodeId, Operator, Refusal};
use palisade_datadir::config::NodeConfig;
use palisade_datadir::join::{Newcomer, join};
use palisade_datadir::volume::{self, Volume};
use palisade_server::{Pending, Startup};
use palisade_wal::Identity;

use super::environment::{PEERS, Wanted};
use super::{ANSWER_WITHIN, Halt, act_as_node, is_member, persist, refusal, runtime, unusable};
use crate::commands::member;
use crate::connect;
use crate::connect::endpoint_status::Survey;
use crate::dev::layout;
use crate::exit::{self, Failure};

/// What `palisade acts` shows for each step.
const REASON: &str = "replacing a lost volume (PALISADE_REPLACE)";

impl From<CallError> for Halt {
    fn from(error: CallError) -> Halt {
        Halt::Wait(match error {
            CallError::Unavailable { .. } => "no leader answers".to_owned(),
            // Without the distance, which would be logged at every attempt.
            CallError::Refused(Refusal::NotCaughtUp { node, .. }) => catching_up(node),
            other => other.to_string(),
        })
    }
}

/// Makes the directory that of a learner. Success means that its addition is committed.
pub(super) async fn enter(
    dir: &Path,
    found: &Volume,
    wanted: &Wanted,
    startup: &Startup,
    survey: &Survey,
    cluster: ClusterId,
) -> Result<(), Halt> {
    let client = connect::client_in(cluster, wanted.endpoints(), ANSWER_WITHIN)?;
    let report = match (client.members().await, survey.trouble()) {
        (Err(_), Some(trouble)) => return Err(Halt::Wait(format!("the cluster has no quorum: {trouble}"))),
        (answer, _) => answer?.value,
    };
    let operator = operator(&client)?;
    let identity = match found {
        Volume::Unused(identity) if is_member(&report, identity) => identity.clone(),
        _ => {
            check_certificate(startup, next_number(&report), wanted)?;
            let old = predecessor(dir, wanted, survey, &report)?;
            // First, so that no member is removed for a directory that cannot be written.
            let identity = make_directory(dir, found, wanted, &report, old)?;
            if let Some(old) = old {
                operator.change_voters(None, Some(old), REASON).await?;
                tracing::info!(%old, "the member whose volume is lost is removed");
            }
            identity
        }
    };
    // Also if the list has it: the leader lists members that are not committed yet.
    operator.add_member(identity.node, identity.incarnation, wanted.address(), REASON).await?;
    tracing::info!(node = %identity.node, "added as a learner");
    Ok(())
}

fn next_number(report: &ClusterReport) -> NodeId {
    NodeId(report.highest.0.saturating_add(1))
}

/// No member is removed for a node that the others would then refuse.
fn check_certificate(startup: &Startup, node: NodeId, wanted: &Wanted) -> Result<(), Failure> {
    let Some(why) = startup.certificate_flaw(node, wanted.address()) else { return Ok(()) };
    Err(refusal(format!(
        "this node would join as node {node}, but {why}. A certificate without a number serves every replacement"
    )))
}

/// The member that has to go; none if it has gone already.
fn predecessor(
    dir: &Path,
    wanted: &Wanted,
    survey: &Survey,
    report: &ClusterReport,
) -> Result<Option<NodeId>, Halt> {
    let address = wanted.address();
    let Some(row) = report.members.iter().find(|row| row.member.address.as_str() == address) else {
        if volume::is_replacing_in(dir, report.charter.cluster) || has_vacancy(wanted, report) {
            return Ok(None);
        }
        return Err(Halt::Fail(refusal(format!(
            "no member of the cluster {} has the address {address}, so there is none to replace: compare {PEERS} \
             with `palisade member list`, or add this node with `palisade member add`",
            report.charter.name
        ))));
    };
    let old = row.member.node;
    if row.answers || survey.answers().any(|status| status.node == old) {
        return Err(Halt::Wait(format!("node {old} has the address {address} and still answers")));
    }
    // Only a leader knows how far others are behind, and whether they answer.
    match row.behind {
        Some(_) => Ok(Some(old)),
        None => Err(Halt::Wait(format!("no leader has said whether node {old} answers"))),
    }
}

/// Whether the cluster is that of the peers and is short of a member. So it is if the volume was lost again between
/// the removal and the addition.
fn has_vacancy(wanted: &Wanted, report: &ClusterReport) -> bool {
    let is_peer = |address: &str| wanted.spec.peers.values().any(|peer| peer == address);
    report.members.len() < report.charter.founders.len()
        && report.members.iter().all(|row| is_peer(row.member.address.as_str()))
}

/// Formats the directory under the next free number, unless an earlier attempt has.
fn make_directory(
    dir: &Path,
    found: &Volume,
    wanted: &Wanted,
    report: &ClusterReport,
    old: Option<NodeId>,
) -> Result<Identity, Failure> {
    let (cluster, node) = (report.charter.cluster, next_number(report));
    if !volume::is_replacing_in(dir, cluster) {
        volume::begin_replacing(dir, cluster).map_err(unusable)?;
    }
    match found {
        Volume::Unused(identity) if (identity.cluster, identity.node) == (cluster, node) => {
            return Ok(identity.clone());
        }
        // A rejected founder, or a newcomer whose number another has taken meanwhile.
        Volume::Unused(_) | Volume::Used => volume::discard(dir).map_err(unusable)?,
        Volume::Empty => {}
    }
    let (address, spec) = (wanted.address().to_owned(), &wanted.spec);
    let newcomer = Newcomer { node, address, listen: spec.listen, insecure: spec.insecure };
    let identity =
        join(dir, &report.charter, &member::voters_but(report, old), &newcomer).map_err(unusable)?;
    tracing::info!(%node, "formatted as a replacement");
    Ok(identity)
}

/// If a replacement is under way, makes the node a voter once it has caught up. It is not ready before that, so that
/// a rolling restart does not stop one of the remaining voters.
pub(super) fn promote_in_background(dir: &Path, pending: Pending) -> Result<(), Failure> {
    if !volume::is_replacing(dir) {
        return Ok(());
    }
    // The start itself says what is wrong with these files.
    let (Ok(Some(identity)), Ok(config)) = (layout::identity(dir), NodeConfig::read(dir)) else {
        return Ok(());
    };
    act_as_node(dir, &config.security);
    pending.set(&format!("joining: {}", catching_up(identity.node)));
    let (dir, runtime) = (dir.to_owned(), runtime()?);
    let work = move || {
        let done = runtime.block_on(async {
            let client = connect::client_in(
                identity.cluster,
                config.base.peers.into_values().collect(),
                ANSWER_WITHIN,
            )?;
            persist(&pending, async || promote(&dir, &client, &identity).await).await
        });
        if let Err(error) = done {
            tracing::error!(%error, "this node cannot promote itself");
        }
    };
    let spawned = std::thread::Builder::new().name("replace".into()).spawn(work);
    spawned.map(drop).map_err(|e| Failure::new(exit::OS, format!("cannot start a thread: {e}")))
}

async fn promote(dir: &Path, client: &Client, identity: &Identity) -> Result<(), Halt> {
    let node = identity.node;
    if !is_member(&client.members().await?.value, identity) {
        return Err(Halt::Wait(format!("the cluster does not list this directory as node {node}")));
    }
    match operator(client)?.change_voters(Some(node), None, REASON).await {
        Ok(_) | Err(CallError::Refused(Refusal::Members(MembersError::Votes(_)))) => {}
        Err(error) => return Err(error.into()),
    }
    if let Err(error) = volume::end_replacing(dir) {
        tracing::warn!(%error, "the next start will check again that this node votes");
    }
    tracing::info!(%node, "the replacement is complete: this node votes");
    Ok(())
}

fn catching_up(node: NodeId) -> String {
    format!("node {node} is catching up, and does not vote yet")
}

fn operator(client: &Client) -> Result<Operator, CallError> {
    client.operator(&format!("serve@{}", connect::host()))
}
