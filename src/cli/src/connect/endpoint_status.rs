//! What every endpoint says of itself, and what follows of it: who answers, who leads, and how many are needed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use palisade_client::{
    CallError, Client, ClusterId, ClusterIdentity, ClusterReport, Health, HostStatus, NodeId, NodeStatus,
    Overview, Problem, Reason, Revision, ShardId, Suffrage,
};
use palisade_os::clock;
use palisade_types::doubt;
use palisade_types::error_text::unavailable::{split_endpoint, split_shard};
use palisade_types::report::Sight;
use palisade_types::shards::{node_address, shard_address};
use palisade_types::{CompactSort, Diagnostic, Explain};

use crate::connect::{self, CLUSTER, Meant, client_of_node, shards};
use crate::exit::Failure;

/// How long a node that has just answered may take to say who belongs to its cluster.
const MEMBERS_TIME: Duration = Duration::from_millis(500);

/// An endpoint, and what it says.
pub(crate) struct EndpointStatus {
    /// With the port of the shard that was asked.
    pub(crate) endpoint: String,
    /// The address is a member's, and not an endpoint. Scripts get a line only for each endpoint.
    pub(crate) is_extra: bool,
    /// Its node; of one that does not answer, by the word of the others.
    pub(crate) node: Option<NodeId>,
    /// The id of its cluster, if it has said so.
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) host: Option<HostStatus>,
    /// The revision of its access document, 0 for none.
    pub(crate) access: Option<Revision>,
    /// Its verdict.
    pub(crate) health: Option<Health>,
    pub(crate) answer: Result<NodeStatus, CallError>,
}

/// All endpoints in one shard, in the order of their nodes; those whose node is not known are the last.
pub(crate) struct Survey {
    pub(crate) shard: ShardId,
    /// How many shards there are, if an endpoint has answered.
    pub(crate) shards: Option<u32>,
    pub(crate) seen: Vec<EndpointStatus>,
    pub(crate) cluster: Option<ClusterReport>,
    /// That of a leader, if an endpoint has one.
    pub(crate) overview: Option<Overview>,
    /// Without an overview, as before the cluster has formed: the problems that the endpoints report.
    pub(crate) reported: Vec<Problem>,
    /// Why this client could not use the shard, although no node reports an outage.
    pub(crate) own_failure: Option<Diagnostic>,
}

/// Asks every endpoint for itself in shard 0, all at once. Whoever says nothing is given so much time. An endpoint with
/// which authentication fails is only one that does not answer.
pub(crate) async fn ask_all(endpoints: &[String], within: Duration) -> Result<Survey, Failure> {
    Surveyor::new(endpoints, within).ask(ShardId(0)).await
}

/// Asks each shard of each endpoint by a client of its own, because a client remembers only its last trouble.
#[derive(Clone)]
pub(crate) struct Surveyor {
    endpoints: Vec<String>,
    within: Duration,
}

/// All that one endpoint has said.
struct Heard {
    seen: EndpointStatus,
    shards: Option<u32>,
    cluster: Option<ClusterReport>,
    overview: Option<Overview>,
}

impl Surveyor {
    pub(crate) fn new(endpoints: &[String], within: Duration) -> Surveyor {
        Surveyor { endpoints: endpoints.to_vec(), within }
    }

    pub(crate) async fn ask(self, shard: ShardId) -> Result<Survey, Failure> {
        let asked = self.endpoints.into_iter().map(|node| {
            let client = client_of_node(&node, self.within)?.shard(shard);
            let moved = shard_address(&node, shard).filter(|_| shard != ShardId(0));
            Ok(hear(client, moved.unwrap_or(node), self.within))
        });
        let heard = shards::each(asked.collect::<Result<Vec<_>, Failure>>()?).await?;
        let applied = |it: &&Heard| it.seen.answer.as_ref().map_or(0, |status| status.applied.0);
        let newest = heard.iter().filter(|it| it.cluster.is_some()).max_by_key(applied);
        let cluster = newest.and_then(|it| it.cluster.clone());
        let overviews = heard.iter().filter_map(|it| it.overview.as_ref());
        let overview = best(overviews).cloned();
        let shards = heard.iter().filter_map(|it| it.shards).min();
        let seen = heard.into_iter().map(|it| it.seen).collect();
        let mut survey =
            Survey { shard, shards, seen, cluster, overview, reported: Vec::new(), own_failure: None };
        survey.name_nodes(|_| None);
        Ok(survey)
    }

    /// Also asks the members that no endpoint has led to. Without them, the nodes that answer cannot be counted.
    pub(crate) async fn widen(self, mut survey: Survey) -> Result<Survey, Failure> {
        let members = survey.cluster.iter().flat_map(|report| &report.members).map(|row| &row.member);
        let unasked = members.filter(|member| survey.seen.iter().all(|one| one.node != Some(member.node)));
        let endpoints = unasked.filter_map(|member| node_address(&member.address, survey.shard)).collect();
        let more = Surveyor { endpoints, ..self }.ask(survey.shard).await?;
        // The address of a member that has moved may belong to another cluster by now.
        let own = survey.seen.iter().find_map(|one| one.cluster_id);
        if more.seen.iter().all(|one| one.cluster_id.is_none_or(|id| Some(id) == own)) {
            survey.overview = best(survey.overview.iter().chain(&more.overview)).cloned();
            survey.seen.extend(more.seen.into_iter().map(|one| EndpointStatus { is_extra: true, ..one }));
            survey.name_nodes(|_| None);
        }
        Ok(survey)
    }

    /// Widens all these surveys at once.
    pub(crate) async fn widen_each(self, surveys: Vec<Survey>) -> Result<Vec<Survey>, Failure> {
        let asked: Vec<_> = surveys.into_iter().map(|survey| self.clone().widen(survey)).collect();
        shards::each(asked).await?.into_iter().collect()
    }

    /// Asks all these shards at once.
    pub(crate) async fn ask_each(self, shards: Vec<ShardId>) -> Result<Vec<Survey>, Failure> {
        let asked: Vec<_> = shards.into_iter().map(|shard| self.clone().ask(shard)).collect();
        shards::each(asked).await?.into_iter().collect()
    }
}

fn best<'a>(overviews: impl Iterator<Item = &'a Overview>) -> Option<&'a Overview> {
    overviews.max_by_key(|it| (it.is_from_leader(), it.load.clock_ms))
}

/// Names the nodes that answer in other shards only, and leaves out of each shard the silent ones that are no members of it.
pub(crate) fn compare(surveys: &mut [Survey]) {
    let host = |endpoint: &str, shard| node_address(endpoint, shard).unwrap_or_else(|| endpoint.to_owned());
    let mut nodes = BTreeMap::new();
    for survey in surveys.iter() {
        nodes.extend(
            survey.seen.iter().filter_map(|one| Some((host(&one.endpoint, survey.shard), one.node?))),
        );
    }
    for survey in surveys {
        let shard = survey.shard;
        survey.name_nodes(|endpoint| nodes.get(&host(endpoint, shard)).copied());
        let Some(report) = &survey.cluster else { continue };
        let is_member = |node| report.members.iter().any(|row| row.member.node == node);
        survey.seen.retain(|one| !one.is_silent() || one.node.is_none_or(is_member));
    }
}

async fn hear(client: Client, endpoint: String, within: Duration) -> Heard {
    let (health, mut answer, host, cluster) = ask(&client, &endpoint, within).await;
    let access = access_of(&client, answer.as_ref().ok()).await;
    let overview = overview_of(&client, answer.is_ok()).await;
    // The client also dials shard 0, so its last trouble may be of that port.
    if let Err(CallError::Unavailable { last, .. }) = &mut answer {
        let (named, said) = split_shard(last.message());
        if named.is_some() || client.named_shard() != Some(ShardId(0)) {
            let is_its_own = split_endpoint(said).is_some_and(|(at, _)| at == endpoint);
            *last =
                if is_its_own { said.with_hints(last.hints()) } else { "does not answer".context(&endpoint) };
        }
    }
    // A node that is forming lists no members, but its handshake has the ID.
    let of_handshake = client.known_cluster().filter(|_| answer.as_ref().is_ok_and(NodeStatus::is_forming));
    let cluster_id = cluster.as_ref().map(|report| report.charter.cluster).or(of_handshake.map(|it| it.id));
    let seen =
        EndpointStatus { endpoint, is_extra: false, node: None, cluster_id, host, access, health, answer };
    let shards = if seen.is_silent() { None } else { client.shards().await.ok() };
    Heard { seen, shards, cluster, overview }
}

async fn ask(
    client: &Client,
    endpoint: &str,
    within: Duration,
) -> (Option<Health>, Result<NodeStatus, CallError>, Option<HostStatus>, Option<ClusterReport>) {
    // A client tries again until its time is over; here it is asked what is so now.
    let began = clock::now();
    let refused = match tokio::time::timeout(within, palisade_dial::reach(endpoint, within, 0)).await {
        Ok(Ok(_)) => None,
        Ok(Err(error)) => Some(error.to_string()),
        Err(_) => palisade_dial::dns_trouble(endpoint).or_else(|| Some("does not answer".to_owned())),
    };
    if let Some(why) = refused {
        let (waited, last) = (clock::now().since(began), why.context(endpoint));
        return (None, Err(CallError::Unavailable { waited, last }), None, None);
    }
    let health = match client.health().await {
        Ok(health) => Some(health),
        Err(CallError::Refused(_)) => None,
        Err(error) => return (None, Err(error), None, None),
    };
    let answer = match client.status().await {
        // Only one kind of node gives its verdict and withholds its status.
        Err(CallError::Unavailable { waited, .. }) if health.as_ref().is_some_and(|it| it.node.is_some()) => {
            let last = format!(
                "{endpoint}: the node is joining the cluster, and shows its status only to admins until it \
                 has caught up"
            );
            Err(CallError::Unavailable { waited, last: last.into() })
        }
        answer => answer,
    };
    if answer.is_err() {
        return (health, answer, None, None);
    }
    let stale = client.read_stale();
    let host = tokio::time::timeout(MEMBERS_TIME, client.host_status()).await;
    let members = tokio::time::timeout(MEMBERS_TIME, stale.members()).await;
    (
        health,
        answer,
        host.ok().and_then(Result::ok),
        members.ok().and_then(Result::ok).map(|report| report.value),
    )
}

/// A node that is still applying its log may not have come to its document yet.
async fn access_of(client: &Client, status: Option<&NodeStatus>) -> Option<Revision> {
    status.filter(|status| !status.is_recovering())?;
    Some(tokio::time::timeout(MEMBERS_TIME, client.read_stale().whoami()).await.ok()?.ok()?.value.revision)
}

async fn overview_of(client: &Client, answers: bool) -> Option<Overview> {
    tokio::time::timeout(MEMBERS_TIME, answers.then(|| client.overview())?).await.ok()?.ok()
}

impl Survey {
    /// One that does not answer is known by its address among the members, or else from elsewhere.
    fn name_nodes(&mut self, elsewhere: impl Fn(&str) -> Option<NodeId>) {
        let at = |endpoint: &str| {
            let members = self.cluster.iter().flat_map(|report| &report.members);
            let member = members.map(|row| &row.member).find(|member| member.address.as_str() == endpoint);
            member.map(|member| member.node).or_else(|| elsewhere(endpoint))
        };
        for one in &mut self.seen {
            one.node = one.answer.as_ref().map_or_else(|_| at(&one.endpoint), |status| Some(status.node));
        }
        self.seen.compact_sort_by_key(|one| (one.node.is_none(), one.node));
    }

    /// What the survey adds to the report on the cluster.
    pub(crate) fn sight(&self) -> Sight<'_> {
        let answering = || format!("{} of {} endpoints answer", self.answers().count(), self.seen.len());
        self.overview.as_ref().map_or_else(|| Sight::Partial(answering(), &self.reported), Sight::Whole)
    }

    /// Whether a node was a member once, and has been removed.
    pub(crate) fn has_left(&self, node: NodeId) -> bool {
        self.cluster
            .as_ref()
            .is_some_and(|it| node <= it.highest && it.members.iter().all(|row| row.member.node != node))
    }

    /// Fails with 77 if authentication has failed with all that answer.
    pub(crate) fn authenticated(self) -> Result<Survey, Failure> {
        let mut errors = self.seen.iter().filter_map(|one| one.answer.as_ref().err());
        match errors.find(|error| matches!(error, CallError::Authentication(_))) {
            Some(error) if self.is_silent() => Err(connect::failure(error)),
            _ => Ok(self),
        }
    }

    /// Who votes, if anybody has said it.
    fn voters(&self) -> BTreeSet<NodeId> {
        let members = self.cluster.iter().flat_map(|report| &report.members).map(|row| &row.member);
        members.filter(|member| member.suffrage != Suffrage::Learner).map(|member| member.node).collect()
    }

    /// Those who answer.
    pub(crate) fn answers(&self) -> impl Iterator<Item = &NodeStatus> {
        self.seen.iter().filter_map(|one| one.answer.as_ref().ok())
    }

    /// The refusals of nodes that run, but do not show this client their status.
    pub(crate) fn refusals(&self) -> impl Iterator<Item = &CallError> {
        self.seen.iter().filter_map(|one| one.answer.as_ref().err()).filter(|error| error.is_not_allowed())
    }

    /// Whether there is neither an answer nor a refusal.
    pub(crate) fn is_silent(&self) -> bool {
        self.answers().count() + self.refusals().count() == 0
    }

    /// That they belong to several clusters, and which to which.
    pub(crate) fn mixture(&self) -> Option<String> {
        let mut clusters: BTreeMap<ClusterIdentity, Vec<&str>> = BTreeMap::new();
        for one in &self.seen {
            if let Ok(NodeStatus { cluster: Some(cluster), .. }) = &one.answer {
                clusters.entry(*cluster).or_default().push(&one.endpoint);
            }
        }
        let (count, all) = (clusters.len(), clusters.into_iter());
        let each: Vec<String> =
            all.map(|(id, endpoints)| format!("{} in cluster {id}", endpoints.join(", "))).collect();
        (count > 1).then(|| {
            format!(
                "the endpoints belong to {count} different clusters, whose locks do not exclude each other: {}",
                each.join("; ")
            )
        })
    }

    /// Says which endpoints belong to another cluster than the one that is meant, or else that they mix clusters.
    pub(crate) fn wrong_cluster(&self, (format, identity): Meant) -> Option<Diagnostic> {
        let by_id = identity.and_then(|meant| {
            self.strangers(meant, "belongs to cluster", |one| one.answer.as_ref().ok()?.cluster)
        });
        by_id.or_else(|| self.strangers(format?, "has the format ID", |one| one.cluster_id)).or_else(|| {
            let hint =
                format!("correct the endpoints, or set {CLUSTER} to the ID of the cluster that you want");
            Some(self.mixture()?.hint(hint))
        })
    }

    fn strangers<Id: PartialEq + Display>(
        &self,
        meant: Id,
        relation: &str,
        id_of: fn(&EndpointStatus) -> Option<Id>,
    ) -> Option<Diagnostic> {
        let stranger = |one: &EndpointStatus| {
            id_of(one).filter(|id| *id != meant).map(|id| format!("{} {relation} {id}", one.endpoint))
        };
        let each: Vec<String> = self.seen.iter().filter_map(stranger).collect();
        (!each.is_empty()).then(|| {
            format!("{CLUSTER} is {meant}, but {}", each.join(", ")).hint(format!(
                "check the endpoints. If the cluster was restored or created again, it has a new \
                 ID, so update {CLUSTER}"
            ))
        })
    }

    /// Who knows most of them.
    pub(crate) fn newest(&self) -> Option<&NodeStatus> {
        self.answers().max_by_key(|status| (status.term, status.applied))
    }

    /// The voters that answer with such a status.
    fn voters_with(&self, is_meant: impl Fn(&NodeStatus) -> bool) -> BTreeSet<NodeId> {
        let voters = self.voters();
        let nodes = self.answers().filter(|status| is_meant(status)).map(|status| status.node);
        nodes.filter(|node| voters.is_empty() || voters.contains(node)).collect()
    }

    /// How many voters answer, of how many, and how many are needed.
    fn count(&self) -> (usize, usize, usize) {
        let voters = self.voters();
        let all = if voters.is_empty() { self.seen.len() } else { voters.len() };
        (self.voters_with(|_| true).len() + self.refusals().count(), all, all / 2 + 1)
    }

    /// The voters that only a leader can repair. A tail in doubt is not damage.
    fn damaged(&self) -> BTreeSet<NodeId> {
        self.voters_in(Reason::Repair).filter_map(|it| it.seen_by).collect()
    }

    /// The problems of this kind that voters report of themselves.
    fn voters_in(&self, reason: Reason) -> impl Iterator<Item = Problem> {
        let voters = self.voters_with(|_| true);
        let of_voters =
            self.seen.iter().filter(move |one| one.node.is_some_and(|node| voters.contains(&node)));
        of_voters.flat_map(EndpointStatus::problems).filter(move |it| it.reason == reason && it.is_own())
    }

    /// Advises a restore if the undamaged voters are too few for a quorum, even if all of them run.
    pub(crate) fn beyond_repair(&self) -> Option<Diagnostic> {
        let (damaged, (_, all, _)) = (self.damaged().len(), self.count());
        (damaged * 2 >= all.max(2)).then(|| {
            format!("{damaged} of {all} nodes are in repair, so no majority is left to repair them").hint(
                "if a node is intact, stop it, save its data with `palisade backup --offline DIR FILE`, \
                 and restore that backup. Otherwise, run `palisade log inspect` on each node, and \
                 restore your last backup",
            )
        })
    }

    /// Which nodes have a tail in doubt, and whom they wait for.
    fn doubt(&self) -> Option<Diagnostic> {
        let waiting: BTreeSet<NodeId> =
            self.voters_in(Reason::TailInDoubt).filter_map(|it| it.seen_by).collect();
        let awaited: BTreeSet<NodeId> =
            self.voters_in(Reason::TailInDoubt).flat_map(|it| it.awaited).collect();
        (!waiting.is_empty() && !awaited.is_empty()).then(|| {
            let silent = &awaited - &self.damaged();
            let hint = match silent.is_empty() {
                true => "a node with damaged files cannot answer. To give up the write,".to_owned(),
                false => format!(
                    "start or reconnect {}. If that is impossible, or the data there is lost,",
                    doubt::named(silent)
                ),
            };
            let (waiting, awaited) = (doubt::named(waiting), doubt::named(awaited));
            format!(
                "the cluster is waiting for {awaited}, which may have the only copy of a write that is \
                 unreadable on {waiting}"
            )
            .hint(format!("{hint} see `palisade log drop-tail --help`"))
        })
    }

    /// Whether the nodes say that the shard is down, as opposed to this client failing to use it.
    pub(crate) fn reports_outage(&self) -> bool {
        let Some(newest) = self.newest() else { return false };
        let Some(leader) = newest.leader else { return true };
        let is_down = |one: &EndpointStatus| one.health.as_ref().is_some_and(|it| it.cluster.is_some());
        // A follower keeps naming a dead leader until its election timeout.
        let misses_leader = |one: &EndpointStatus| {
            let mut links = one.host.iter().flat_map(|host| host.links.iter().flatten());
            links.any(|link| link.node == leader && link.down.is_some())
        };
        self.seen.iter().any(|one| one.node == Some(leader) && is_down(one))
            || self.seen.iter().filter(|one| one.answer.is_ok()).all(misses_leader)
    }

    /// Why nothing can be locked, in a sentence; none where it seems that it can.
    pub(crate) fn trouble(&self) -> Option<Diagnostic> {
        let (there, all, needed) = self.count();
        if self.is_silent() {
            return Some("no endpoint answers".into());
        }
        let answer = if there == 1 { "answers" } else { "answer" };
        let counted = if self.cluster.is_some() { "nodes" } else { "endpoints" };
        let answering = format!("{there} of {all} {counted} {answer}");
        // Forming needs all initial members, not a quorum.
        if self.answers().next().is_some() && self.answers().all(NodeStatus::is_forming) {
            return Some(
                format!("{answering}, but the cluster has not formed yet").hint("start all initial members"),
            );
        }
        if there < needed {
            let asked = self.seen.len();
            let unasked = match asked < needed {
                true => format!(" (the endpoints list only {asked} of the cluster's {all} nodes)"),
                false => String::new(),
            };
            return Some(format!("{answering}, but a quorum needs {needed}{unasked}").into());
        }
        self.answers().next()?;
        let damaged = self.damaged();
        if there - damaged.len() < needed {
            return Some(
                format!(
                    "{answering}, but a quorum needs {needed} that are not in repair (in repair: {})",
                    doubt::named(damaged)
                )
                .into(),
            );
        }
        let in_repair = self.voters_with(|status| status.repair().is_some()).len();
        if let Some(doubt) = self.doubt().filter(|_| there - in_repair < needed) {
            return Some(format!("{answering}, but ").append(doubt));
        }
        let Some(leader) = self.newest().and_then(|status| status.leader) else {
            return Some(format!("{answering}, but there is no leader").hint(
                "wait a few seconds for the election. If no leader is elected, check that the nodes can \
                 reach each other, and that their disks are not slow, stalled or full",
            ));
        };
        let leader = self.seen.iter().find(|one| one.node == Some(leader))?;
        match &leader.answer {
            Ok(_) => leader.health.as_ref()?.cluster.as_ref().map(|it| it.text.clone()),
            Err(error) if error.is_not_allowed() => None,
            Err(_) => Some(leader.said().context("this client cannot use the leader")),
        }
    }

    /// What each endpoint said, a line for each.
    pub(crate) fn told(&self) -> Diagnostic {
        let lines = self.seen.iter().map(|one| format!("  {:<22} ", one.endpoint).append(one.said()));
        lines.reduce(|all, next| all.append("\n").append(next)).unwrap_or_default()
    }
}

impl EndpointStatus {
    /// The problems that the node sees.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        match (&self.answer, &self.health) {
            (Ok(_), Some(health)) => health.problems.clone(),
            _ => Vec::new(),
        }
    }

    /// Whether it has neither answered nor refused.
    pub(crate) fn is_silent(&self) -> bool {
        self.answer.as_ref().is_err_and(|error| !error.is_not_allowed())
    }

    /// What it said, in a few words.
    pub(crate) fn said(&self) -> Diagnostic {
        let status = match &self.answer {
            Ok(status) => status,
            Err(error) => {
                let node = self.node.map_or(String::new(), |node| format!("node {node}: "));
                return node.append(why(&self.endpoint, error));
            }
        };
        let node = status.node;
        let said = match status.leader {
            _ if status.repair().is_some() => {
                format!("node {node} is in repair, and does not count toward the quorum")
            }
            _ if status.is_recovering() => format!("node {node} has just started, and is applying its log"),
            Some(leader) if leader == node => format!("node {node} is the leader"),
            Some(leader) => format!("node {node} reports node {leader} as the leader"),
            None => format!("node {node} does not know of a leader"),
        };
        self.troubles().fold(said.into(), |said, trouble| said.append("; ").append(trouble))
    }

    /// What its verdict adds to its status, for people.
    pub(crate) fn troubles(&self) -> impl Iterator<Item = Diagnostic> {
        let is_news = |reason| {
            !matches!(reason, Reason::Forming | Reason::Repair | Reason::NoLeader | Reason::Settings)
        };
        let parts = self.health.iter().flat_map(|it| [("not ready", &it.node), ("warning", &it.warning)]);
        parts.filter_map(move |(what, trouble)| {
            trouble.as_ref().filter(|it| is_news(it.reason)).map(|it| it.text.context(what))
        })
    }
}

/// Why an endpoint does not answer, without its name.
pub(crate) fn why(endpoint: &str, error: &CallError) -> Diagnostic {
    match error {
        CallError::Unavailable { last, .. } => split_endpoint(last.message())
            .filter(|(at, _)| *at == endpoint)
            .map_or(last.message(), |(_, why)| why)
            .with_hints(last.hints()),
        CallError::Authentication(error) => error.text.clone(),
        _ if error.is_not_allowed() => "answers, but this client may not see its status".into(),
        other => other.explain(),
    }
}
