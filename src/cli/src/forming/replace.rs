//! A node that has lost its volume takes the place of the member at its address.
//!
//! It marks and formats its directory, removes the old member, adds itself as a learner, starts, and promotes itself.
//! The removal comes before the addition because two members cannot share an address. Each attempt derives the next
//! step from the directory and the leader's list of members, so the process may be killed anywhere.
//!
//! With several shards it takes each step in all of them, under one number.

use std::path::Path;

use palisade_client::{CallError, Client, ClusterReport, MembersError, NodeId, Operator, Refusal};
use palisade_datadir::config::NodeConfig;
use palisade_datadir::config::inherit::{Adopted, Inherited};
use palisade_datadir::join::{Newcomer, join_shard};
use palisade_datadir::shards::{ShardDir, shard_dirs};
use palisade_datadir::volume::{self, Volume};
use palisade_server::{Pending, Startup};
use palisade_types::shards::{all_shards, shard_address};
use palisade_types::{Charter, Explain, ShardId};

use super::environment::{PEERS, Wanted};
use super::{ANSWER_WITHIN, Halt, act_as_node, is_member, persist, refusal, runtime, unusable, voters_but};
use crate::connect;
use crate::connect::endpoint_status::Survey;
use crate::exit::{self, Failure};

/// What `palisade acts` shows for each step.
const REASON: &str = "replacing a lost volume (PALISADE_REPLACE)";

impl From<CallError> for Halt {
    fn from(error: CallError) -> Halt {
        Halt::Wait(match error {
            CallError::Unavailable { .. } => "no leader answers".into(),
            // Without the distance, which would be logged at every attempt.
            CallError::Refused(Refusal::NotCaughtUp { node, .. }) => catching_up(node).into(),
            other => other.explain(),
        })
    }
}

/// This node's place in one shard.
struct Seat {
    shard: ShardId,
    client: Client,
    report: ClusterReport,
    /// With the port of the shard.
    address: String,
}

impl Seat {
    fn is_taken_by(&self, joined: &[ShardDir]) -> bool {
        joined.iter().any(|own| own.shard == self.shard && is_member(&self.report, &own.identity))
    }
}

/// Makes the directory that of a learner. Success means that its addition is committed.
pub(super) async fn enter(
    dir: &Path,
    found: &Volume,
    wanted: &Wanted,
    startup: &Startup,
    survey: &Survey,
    charter: &Charter,
) -> Result<(), Halt> {
    let seats = seats(wanted, survey, charter).await?;
    let mut joined =
        if let Volume::Unused(_) = found { shard_dirs(dir).map_err(unusable)? } else { Vec::new() };
    let node = number(&seats, &joined);
    joined.retain(|own| (own.identity.cluster, own.identity.node) == (charter.cluster, node));
    let mut vacated = Vec::new();
    for seat in seats.iter().filter(|seat| !seat.is_taken_by(&joined)) {
        check_certificate(startup, node, wanted)?;
        vacated.push((seat, predecessor(dir, wanted, survey, seat)?));
    }
    // First, so that no member is removed for a directory that cannot be written.
    if !vacated.is_empty() {
        joined = make_directory(dir, found, wanted, node, &vacated)?;
        inherit(dir, &seats[0].client).await?;
    }
    for (seat, old) in vacated.into_iter().filter_map(|(seat, old)| Some((seat, old?))) {
        operator(&seat.client)?.change_voters(None, Some(old), REASON).await?;
        tracing::info!(%old, "removed the member whose volume was lost");
    }
    // Also if the list has it: the leader lists members that are not committed yet.
    for (seat, own) in seats.iter().zip(&joined) {
        operator(&seat.client)?.add_member(node, own.identity.incarnation, &seat.address, REASON).await?;
    }
    tracing::info!(%node, "added as a learner");
    Ok(())
}

/// Takes over those settings of the leader that were on the lost volume, as far as the node can start with them.
async fn inherit(dir: &Path, leader: &Client) -> Result<(), Halt> {
    let text = match leader.host_status().await {
        Err(CallError::Refused(_)) => None,
        host => host?.settings,
    };
    let Some(Ok(settings)) = text.map(|text| Inherited::parse(Path::new("the leader"), &text)) else {
        tracing::warn!("the leader did not provide its settings, so this node uses only its own");
        return Ok(());
    };
    let Adopted { taken, left, .. } = settings.adopt_unattended(dir).map_err(unusable)?;
    if !taken.is_empty() {
        tracing::info!(keys = taken.join(", "), "copied settings from the leader");
    }
    if !left.is_empty() {
        let text = "the leader has settings that this node lacks".hint("set their environment variables");
        tracing::warn!(keys = left.join(", "), "{text}");
    }
    Ok(())
}

/// Asks the leader of each shard for its members.
async fn seats(wanted: &Wanted, survey: &Survey, charter: &Charter) -> Result<Vec<Seat>, Halt> {
    let all = connect::client_in(charter.cluster, wanted.endpoints(), ANSWER_WITHIN)?;
    let mut seats = Vec::new();
    for shard in all_shards(charter.shards) {
        let client = all.shard(shard);
        let report = match (client.members().await, survey.trouble()) {
            (Err(_), Some(trouble)) => {
                return Err(Halt::Wait(trouble.context("the cluster has no quorum")));
            }
            (Err(CallError::Unavailable { .. }), _) if charter.shards > 1 => {
                return Err(Halt::Wait(
                    format!("no leader of shard {shard} answers at the addresses of {PEERS}").into(),
                ));
            }
            (answer, _) => answer?.value,
        };
        let address = shard_address(wanted.address(), shard).unwrap_or_default();
        seats.push(Seat { shard, client, report, address });
    }
    Ok(seats)
}

/// The number of the directory, if a shard lists it and the others would take it. Else the next that is free in all.
fn number(seats: &[Seat], joined: &[ShardDir]) -> NodeId {
    let is_open =
        |node: &NodeId| seats.iter().all(|seat| seat.is_taken_by(joined) || *node > seat.report.highest);
    let own = joined.first().map(|own| own.identity.node).filter(is_open);
    let highest = seats.iter().map(|seat| seat.report.highest.0).max().unwrap_or_default();
    own.filter(|_| seats.iter().any(|seat| seat.is_taken_by(joined)))
        .unwrap_or(NodeId(highest.saturating_add(1)))
}

/// No member is removed for a node that the others would then refuse.
fn check_certificate(startup: &Startup, node: NodeId, wanted: &Wanted) -> Result<(), Failure> {
    let Some(why) = startup.certificate_flaw(node, wanted.address()) else { return Ok(()) };
    Err(refusal(
        why.context(format!("cannot join as node {node}"))
            .hint("use a certificate without a node ID, which is valid for every replacement node"),
    ))
}

/// The member that has to go; none if it has gone already.
fn predecessor(
    dir: &Path,
    wanted: &Wanted,
    survey: &Survey,
    Seat { shard, report, address, .. }: &Seat,
) -> Result<Option<NodeId>, Halt> {
    let Some(row) = report.members.iter().find(|row| row.member.address.as_str() == address) else {
        if volume::is_replacing_in(dir, report.charter.cluster) || has_vacancy(wanted, *shard, report) {
            return Ok(None);
        }
        return Err(Halt::Fail(refusal(
            format!(
                "no member of the cluster {} has the address {address}, so there is no member to replace",
                report.charter.name
            )
            .hint(format!(
                "compare {PEERS} with `palisade member list`, or add this node with `palisade member add`"
            )),
        )));
    };
    let old = row.member.node;
    if row.answers || survey.answers().any(|status| status.node == old) {
        return Err(Halt::Wait(format!("node {old} has the address {address} and still answers").into()));
    }
    // Only a leader knows how far others are behind, and whether they answer.
    match row.behind {
        Some(_) => Ok(Some(old)),
        None => Err(Halt::Wait(format!("no leader has reported whether node {old} still answers").into())),
    }
}

/// Whether the cluster is that of the peers and is short of a member. So it is if the volume was lost again between
/// the removal and the addition.
fn has_vacancy(wanted: &Wanted, shard: ShardId, report: &ClusterReport) -> bool {
    let is_peer = |address: &str| {
        wanted.spec.peers.values().any(|peer| shard_address(peer, shard).as_deref() == Some(address))
    };
    report.members.len() < report.charter.founders.len()
        && report.members.iter().all(|row| is_peer(row.member.address.as_str()))
}

/// Formats the directory under this number for these seats, each with the member that leaves it, as far as no earlier
/// attempt has. Returns all its shards.
fn make_directory(
    dir: &Path,
    found: &Volume,
    wanted: &Wanted,
    node: NodeId,
    seats: &[(&Seat, Option<NodeId>)],
) -> Result<Vec<ShardDir>, Failure> {
    let cluster = seats[0].0.report.charter.cluster;
    if !volume::is_replacing_in(dir, cluster) {
        volume::begin_replacing(dir, cluster).map_err(unusable)?;
    }
    match found {
        Volume::Unused(identity) if (identity.cluster, identity.node) == (cluster, node) => {}
        // A rejected founder, or a newcomer whose number another has taken meanwhile.
        Volume::Unused(_) | Volume::Used => volume::discard(dir).map_err(unusable)?,
        Volume::Empty => {}
    }
    let (address, spec) = (wanted.address().to_owned(), &wanted.spec);
    let newcomer = Newcomer { node, address, listen: spec.listen, insecure: spec.insecure };
    for (Seat { shard, report, .. }, old) in seats {
        join_shard(dir, *shard, &report.charter, &voters_but(report, *old), &newcomer).map_err(unusable)?;
    }
    tracing::info!(%node, "formatted as a replacement");
    shard_dirs(dir).map_err(unusable)
}

/// If a replacement is under way, makes the node a voter once it has caught up. It is not ready before that, so that
/// a rolling restart does not stop one of the remaining voters.
pub(super) fn promote_in_background(dir: &Path, pending: Pending) -> Result<(), Failure> {
    if !volume::is_replacing(dir) {
        return Ok(());
    }
    // The start itself says what is wrong with these files.
    let (Ok(shards), Ok(config)) = (shard_dirs(dir), NodeConfig::read(dir)) else { return Ok(()) };
    let identity = shards[0].identity.clone();
    act_as_node(dir, &config.security);
    pending.set(catching_up(identity.node).context("joining"));
    let (dir, runtime) = (dir.to_owned(), runtime()?);
    let work = move || {
        let done = runtime.block_on(async {
            let client = connect::client_in(
                identity.cluster,
                config.base.peers.into_values().collect(),
                ANSWER_WITHIN,
            )?;
            persist(&pending, async || promote(&dir, &client, &shards).await).await
        });
        if let Err(error) = done {
            tracing::error!(%error, "this node cannot promote itself to a voter");
        }
    };
    let spawned = std::thread::Builder::new().name("replace".into()).spawn(work);
    spawned.map(drop).map_err(|e| Failure::new(exit::OS, format!("cannot start a thread: {e}")))
}

async fn promote(dir: &Path, client: &Client, shards: &[ShardDir]) -> Result<(), Halt> {
    let node = shards[0].identity.node;
    for ShardDir { shard, identity, .. } in shards {
        let client = client.shard(*shard);
        if !is_member(&client.members().await?.value, identity) {
            return Err(Halt::Wait(
                format!("the cluster does not list this directory as node {node}").into(),
            ));
        }
        match operator(&client)?.change_voters(Some(node), None, REASON).await {
            Ok(_) | Err(CallError::Refused(Refusal::Members(MembersError::Votes(_)))) => {}
            Err(error) => return Err(error.into()),
        }
    }
    if let Err(error) = volume::end_replacing(dir) {
        tracing::warn!(%error, "cannot mark the replacement as complete; the next start will retry");
    }
    tracing::info!(%node, "the replacement is complete: this node is a voter");
    Ok(())
}

fn catching_up(node: NodeId) -> String {
    format!("node {node} is catching up, and does not vote yet")
}

fn operator(client: &Client) -> Result<Operator, CallError> {
    client.operator(&format!("serve@{}", connect::host()))
}
