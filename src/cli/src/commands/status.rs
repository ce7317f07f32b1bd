//! `palisade status`: what each endpoint says of itself, and whether each shard of the cluster answers as one.

pub(super) mod history;
mod lines;
mod problems;
mod restart;
mod table;

use std::time::Duration;

use clap::Args;
use palisade_client::{CallError, Client, HealthStatus, Overview, Reason, ShardId, Trouble};
use palisade_types::shards::{all_shards, shard_address};
use palisade_types::time::Span;
use palisade_types::{Diagnostic, Explain, SHARDS_MAX};
use tokio::task::JoinHandle;

use super::each_shard::named;
use super::{usage, why};
use crate::args::{Global, ShardsArg};
use crate::connect::endpoint_status::{self, Survey, Surveyor};
use crate::connect::shards::{self, grouped, told};
use crate::connect::{self, outage};
use crate::exit::{self, Failure};
use crate::output::remark;
use crate::process;

/// How long `status` waits for a node that says nothing, if `--timeout` is not shorter.
const STATUS_TIME: Duration = Duration::from_secs(3);
/// How long it then waits for members that are not among the endpoints.
const MEMBERS_TIME: Duration = Duration::from_secs(1);

/// If shard 0 is silent, so many ports after its own are tried for a sign of other shards.
const NEIGHBOURS: u32 = 3;
/// How long such a port may take to accept a connection.
const NEIGHBOUR_TIME: Duration = Duration::from_millis(500);

/// The question to a shard's leader, which runs beside the survey.
type LeaderAsked = JoinHandle<Verdict>;
type Verdict = Result<Option<Trouble>, CallError>;

#[derive(Args, Debug, Clone)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    pub(crate) shards: ShardsArg,
    /// Only check whether this node can be restarted now.
    ///
    /// Give the node's ID, or its address or host name as in `palisade member list`. The exit status is 0 if a restart
    /// is safe, 1 if it is not safe, and 69 if that is unknown.
    #[arg(long, value_name = "NODE", conflicts_with = "shard")]
    pub(crate) may_restart: Option<String>,
}

/// Asks every endpoint for itself, and meanwhile each leader for its shard. Ends with 69 when there is a shard in which this
/// client could take no lock.
pub(crate) async fn run(global: &Global, args: &StatusArgs) -> Result<u8, Failure> {
    let meant = &args.shards;
    let time = global.timeout.min(STATUS_TIME);
    palisade_dial::look_up(&global.endpoints, global.timeout - time).await;
    let client = connect::quiet_client(global, time)?;
    let surveyor = Surveyor::new(&global.endpoints, time);
    let (shards, mut surveys, leaders) = match meant.shard[..] {
        [] => look_at_all(&client, surveyor, &global.endpoints).await?,
        _ => look_at_some(&client, surveyor, meant).await?,
    };
    endpoint_status::compare(&mut surveys);
    let mut verdicts = Vec::new();
    for (survey, leader) in surveys.iter().zip(leaders) {
        // Where nobody is there, nobody has to be waited for.
        verdicts.push(if survey.answers().next().is_some() { leader.await.ok() } else { None });
    }
    // The survey asks only one address of a host name, and needs a permission.
    let mixture = verdicts
        .iter()
        .flatten()
        .find_map(|it| it.clone().err().filter(|it| matches!(it, CallError::Config(_))));
    let has_shared_name = global.endpoints.iter().any(|it| has_several_hosts(it));
    if has_shared_name || verdicts.iter().any(|verdict| !matches!(verdict, Some(Ok(_)))) {
        surveys = Surveyor::new(&[], time.min(MEMBERS_TIME)).widen_each(surveys).await?;
    }
    let (mut serving, mut troubles) = (Vec::new(), Vec::new());
    for (survey, verdict) in surveys.iter_mut().zip(verdicts) {
        let is_reported = matches!(verdict, Some(Ok(_))) || survey.reports_outage();
        let trouble = trouble(survey, verdict, time);
        survey.own_failure = trouble.clone().filter(|_| !is_reported);
        problems::add_own_view(survey, trouble.as_ref().filter(|_| is_reported));
        match trouble {
            Some(trouble) => troubles.push((survey.shard, (is_reported, trouble))),
            None => serving.push(survey.shard),
        }
    }
    if let Some(node) = &args.may_restart {
        check_cluster(global, &surveys, mixture)?;
        return restart::answer(global, &problems::report(shards, &surveys), node);
    }
    if serving.len() > 1 {
        problems::compare_shards(&client, serving, &mut surveys).await?;
    }
    let led: Vec<ShardId> = surveys
        .iter()
        .filter(|survey| survey.newest().is_some_and(|status| status.leader.is_some()))
        .map(|it| it.shard)
        .collect();
    let deadlocks = why::deadlocks_in(&client, &led).await;
    deadlocks.iter().flatten().flat_map(|of_kind| why::reports(of_kind)).for_each(|text| remark(&text));
    let deadlocks = deadlocks.map(|kinds| kinds.map(|of_kind| of_kind.len()));
    let report = problems::report(shards, &surveys);
    if global.json || !process::shows_stdout() {
        surveys.iter().try_for_each(|survey| lines::print(global, shards, survey, deadlocks))?;
        // Stdout has a line for each endpoint, and these may be few.
        told(shards, surveys.iter().filter_map(degradation)).iter().for_each(remark);
        problems::texts(&report).iter().for_each(remark);
    } else {
        table::show(shards, &surveys)?;
    }
    if report.problems().iter().any(|(it, _)| it.reason == Reason::Limit) {
        usage::say_largest_users(&client).await;
    }
    let warnings = surveys.iter().filter_map(|survey| Some((survey.shard, survey.beyond_repair()?)));
    told(shards, warnings).iter().for_each(remark);
    check_cluster(global, &surveys, mixture)?;
    if meant.shard.is_empty() && surveys.len() < shards as usize {
        let why =
            format!("only shard 0 of {shards} answered in time").hint("retry, or choose shards with --shard");
        return Err(Failure::new(exit::UNAVAILABLE, why));
    }
    let line = |((is_reported, trouble), of): ((bool, Diagnostic), Vec<ShardId>)| {
        let place = if of.len() == shards as usize { String::new() } else { format!(" in {}", named(&of)) };
        let what = if is_reported { "nothing can be locked" } else { "this client cannot take a lock" };
        trouble.context(format!("{what}{place}"))
    };
    let lines = grouped(troubles).into_iter().map(line);
    let Some(troubles) = lines.reduce(|all, next| all.append("\n").append(next)) else { return Ok(0) };
    let silent = surveys.iter().rfind(|survey| survey.is_silent());
    let step = silent.and_then(|survey| outage::next_step(global, survey));
    let is_hasty = time < STATUS_TIME && surveys.iter().any(|survey| survey.own_failure.is_some());
    let patience =
        is_hasty.then_some("the nodes may need more time to answer, so retry with a longer --timeout");
    Err(Failure::new(exit::UNAVAILABLE, troubles.with_hints(step).with_hints(patience)))
}

/// Whether an endpoint may stand for several nodes. One IPv4 and one IPv6 address count as one host.
fn has_several_hosts(endpoint: &str) -> bool {
    let hosts = palisade_dial::known_hosts(endpoint);
    let of_v6 = hosts.iter().filter(|host| host.is_ipv6()).count();
    of_v6.max(hosts.len() - of_v6) > 1
}

/// The overviews that `status` would show of these shards, for a command that needs most of its timeout for other work.
pub(super) async fn overviews(global: &Global, shards: Vec<ShardId>) -> Vec<(ShardId, Overview)> {
    let surveyor = Surveyor::new(&global.endpoints, STATUS_TIME.min(global.timeout / 4));
    let mut surveys = surveyor.ask_each(shards).await.unwrap_or_default();
    surveys.iter_mut().for_each(|survey| problems::add_own_view(survey, None));
    surveys.into_iter().filter_map(|survey| Some((survey.shard, survey.overview?))).collect()
}

/// Fails if the endpoints are of the wrong cluster, or do not show their status to this client.
fn check_cluster(global: &Global, surveys: &[Survey], mixture: Option<CallError>) -> Result<(), Failure> {
    if let Some(wrong) = surveys.iter().find_map(|survey| survey.wrong_cluster(connect::meant(global))) {
        return Err(Failure::new(exit::CONFIG, wrong));
    }
    if let Some(error) = mixture.iter().chain(surveys.iter().flat_map(Survey::refusals)).next() {
        return Err(connect::failure(error));
    }
    Ok(())
}

/// How many shards there are, and what was asked of those that are meant.
type Look = (u32, Vec<Survey>, Vec<LeaderAsked>);

/// Shard 0 says which others there are. If it is silent, the client finds one of those by itself.
async fn look_at_all(client: &Client, surveyor: Surveyor, endpoints: &[String]) -> Result<Look, Failure> {
    // They begin with the first hello, so that a silent node is waited for only once.
    let others = tokio::spawn({
        let (client, surveyor) = (client.clone(), surveyor.clone());
        async move {
            let shards = client.shards().await.ok()?;
            Some((shards, look_at(&client, surveyor, all_shards(shards).skip(1).collect()).await))
        }
    });
    let (mut surveys, mut leaders) = look_at(client, surveyor, vec![ShardId(0)]).await?;
    let mut shards = surveys[0].shards.unwrap_or(1);
    if (shards > 1 || (surveys[0].is_silent() && has_neighbours(endpoints).await?))
        && let Ok(Some((count, others))) = others.await
    {
        // Nodes that were formatted differently do not agree on it.
        shards = count;
        surveys[0].shards = surveys[0].shards.or((count > 1).then_some(count));
        let (more, more_leaders) = others?;
        surveys.extend(more);
        leaders.extend(more_leaders);
    }
    Ok((shards, surveys, leaders))
}

/// Whether anything listens where the next shards would. The client's search takes seconds, which nobody should wait for
/// if the whole cluster is down.
async fn has_neighbours(endpoints: &[String]) -> Result<bool, Failure> {
    let of_shard =
        |shard| endpoints.iter().filter_map(move |endpoint| shard_address(endpoint, ShardId(shard)));
    let is_open = |address: String| async move {
        let reached =
            tokio::time::timeout(NEIGHBOUR_TIME, palisade_dial::reach(&address, NEIGHBOUR_TIME, 0)).await;
        matches!(reached, Ok(Ok(_)))
    };
    Ok(shards::each((1..=NEIGHBOURS).flat_map(of_shard).map(is_open)).await?.contains(&true))
}

async fn look_at_some(client: &Client, surveyor: Surveyor, meant: &ShardsArg) -> Result<Look, Failure> {
    let (surveys, leaders) = look_at(client, surveyor, meant.among(SHARDS_MAX)?).await?;
    let shards = match surveys.iter().find_map(|survey| survey.shards) {
        Some(shards) => shards,
        None => client.shards().await.unwrap_or(SHARDS_MAX),
    };
    meant.among(shards)?;
    Ok((shards, surveys, leaders))
}

async fn look_at(
    client: &Client,
    surveyor: Surveyor,
    shards: Vec<ShardId>,
) -> Result<(Vec<Survey>, Vec<LeaderAsked>), Failure> {
    let leaders = shards.iter().map(|shard| tokio::spawn(ask_leader(client.shard(*shard)))).collect();
    let surveys = surveyor.ask_each(shards).await?.into_iter().map(Survey::authenticated);
    Ok((surveys.collect::<Result<_, _>>()?, leaders))
}

/// The leader's verdict on the cluster. The read finds the leader, and shows that this client can use it.
async fn ask_leader(client: Client) -> Verdict {
    let cluster = match client.locks(None, 1).await {
        Ok(_) | Err(CallError::Refused(_)) => client.health().await.map(|health| health.cluster),
        Err(error) => Err(error),
    };
    match cluster {
        Err(CallError::Refused(_)) => Ok(None),
        cluster => cluster,
    }
}

/// Why this client can take no lock in a shard.
fn trouble(survey: &Survey, verdict: Option<Verdict>, time: Duration) -> Option<Diagnostic> {
    match verdict {
        Some(Ok(trouble)) => trouble.map(|trouble| trouble.text),
        Some(Err(CallError::Config(_))) => Some("its endpoints belong to different clusters".into()),
        unanswered => survey.trouble().or_else(|| {
            let leader = survey.newest().and_then(|status| status.leader);
            let leader = leader.map_or(String::new(), |node| format!(", node {node},"));
            let why = unanswered.and_then(Result::err).map(|error| ": ".append(error)).unwrap_or_default();
            Some(format!("it could not use the leader{leader} within {}", Span::from(time)).append(why))
        }),
    }
}

/// The first line of a shard that has problems, unless an error will follow.
fn degradation(survey: &Survey) -> Option<(ShardId, String)> {
    let overview =
        survey.overview.as_ref().filter(|it| it.verdict() == HealthStatus::Degraded || !it.sees_cluster())?;
    Some((survey.shard, overview.summary()))
}
