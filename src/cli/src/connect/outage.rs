//! What is said when no cluster was usable: what each endpoint says, how many are needed, and what to do.

use std::time::Duration;

use palisade_types::error_text::unavailable::{split_endpoint, split_shard};
use palisade_types::shards::all_shards;
use palisade_types::{CompactSort, Diagnostic, Explain, ShardId};

use super::endpoint_status::{self, Survey, Surveyor};
use crate::args::{DEFAULT_ENDPOINTS, Global};
use crate::exit::{self, Failure};
use crate::{connect, container};

/// How long a last look at each endpoint may take.
const LAST_LOOK: Duration = Duration::from_secs(1);

/// What to do when too few answer: a cluster for trying out is started only by who has none of its own.
pub(crate) fn next_step(global: &Global, survey: &Survey) -> Option<&'static str> {
    if !survey.is_silent() {
        let could_help =
            global.could_read_stale && survey.answers().next().is_some() && !may_reject_stale(survey);
        return could_help
            .then_some("to read from one node without a quorum, add --stale. The result can be out of date");
    }
    let is_default = global.endpoints.join(",") == DEFAULT_ENDPOINTS;
    Some(if survey.shard != ShardId(0) || survey.shards.is_some() {
        "if a shard has moved to other hosts, add those hosts to --endpoints or PALISADE_ENDPOINTS"
    } else if is_default && container::is_inside() {
        "127.0.0.1 is this container itself. Run the command in a node's container with `docker exec` or \
         `kubectl exec`, or set PALISADE_ENDPOINTS to the nodes' addresses"
    } else if is_default {
        "to start a cluster on this machine, run `palisade dev`. To use an existing cluster, set \
         --endpoints or PALISADE_ENDPOINTS"
    } else {
        "check that the nodes are running, and that --endpoints or PALISADE_ENDPOINTS lists their addresses. \
         A node with an empty data directory does not answer, and its log says what to run"
    })
}

/// Whether the cluster has an access policy and no leader.
fn may_reject_stale(survey: &Survey) -> bool {
    let has_policy = survey.seen.iter().any(|one| one.access.is_some_and(|revision| revision.0 > 0));
    has_policy && survey.answers().all(|status| status.leader.is_none())
}

/// A failure; and where there was no usable cluster, what each endpoint says, and what to do.
pub(crate) async fn explained(global: &Global, failure: Failure) -> Failure {
    let Some(last) = failure.outage.clone() else { return failure };
    let survey = match look(global, last.message()).await {
        Ok(survey) => survey,
        Err(rejected) if rejected.code == exit::NOT_ALLOWED => return rejected,
        Err(_) => return failure,
    };
    let code = failure.code;
    // Nodes of different clusters do not add up to a majority, so counting them would mislead.
    if let Some(wrong) = survey.wrong_cluster(connect::meant(global)) {
        return Failure::new(code, failure.append("; ").append(wrong).append("\n").append(survey.told()));
    }
    Failure::new(code, failure.append(explanation(&survey, &last, next_step(global, &survey))))
}

/// The survey of the shard that explains most: one in trouble, and among those the one that was heard of last.
async fn look(global: &Global, last: &str) -> Result<Survey, Failure> {
    let surveyor = Surveyor::new(&global.endpoints, global.timeout.min(LAST_LOOK));
    let (heard_of, _) = split_shard(last);
    let first = surveyor.clone().ask(ShardId(0)).await?.authenticated()?;
    if let (None, Some(shard @ ShardId(1..))) = (first.shards, heard_of) {
        // Shard 0 is down too, but the command did not need it.
        return surveyor.clone().widen(surveyor.ask(shard).await?).await;
    }
    let others: Vec<ShardId> = all_shards(first.shards.unwrap_or(1)).skip(1).collect();
    if others.is_empty() {
        return surveyor.widen(first).await;
    }
    let mut all = surveyor.clone().ask_each(others).await?;
    all.insert(0, first);
    endpoint_status::compare(&mut all);
    let mut all = surveyor.widen_each(all).await?;
    all.compact_sort_by_key(|survey| (survey.trouble().is_none(), Some(survey.shard) != heard_of));
    Ok(all.swap_remove(0))
}

fn explanation(survey: &Survey, last: &Diagnostic, next: Option<&str>) -> Diagnostic {
    // The client may have been sent on to a leader that is none of the endpoints.
    let is_of_another = split_endpoint(last.message())
        .is_some_and(|(at, _)| survey.seen.iter().all(|one| one.endpoint != at));
    let other = if is_of_another { "\n  ".append(last) } else { Diagnostic::default() };
    let stale = match may_reject_stale(survey) {
        true => {
            "\nwith an access policy, a node that has no leader soon rejects --stale reads too, because \
             permissions may have changed"
        }
        false => "",
    };
    let has_several = survey.shards.map_or(split_shard(last.message()).0.is_some(), |shards| shards > 1);
    let is_named = has_several || survey.shard != ShardId(0);
    let shard = if is_named { format!("in shard {}, ", survey.shard) } else { String::new() };
    match survey.trouble() {
        Some(trouble) => {
            let told = survey.told().append(other).append(stale);
            trouble.map_message(|why| format!("; {shard}{why}\n")).append(told).with_hints(next)
        }
        // They have found each other meanwhile, or it was something else.
        None => last
            .map_message(|why| format!(" ({why})\n"))
            .append(survey.told())
            .hint("the nodes answer now, so retry. If the error repeats, fix the cause shown in parentheses"),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};
    use palisade_client::CallError;

    use super::*;
    use crate::connect::endpoint_status::EndpointStatus;

    fn nobody(endpoints: &str) -> (Global, Survey) {
        let tree = Global::augment_args(Command::new("palisade"));
        let matches = tree.get_matches_from(["palisade", "--endpoints", endpoints]);
        let global = Global::from_arg_matches(&matches).unwrap();
        let refused = |endpoint: &String| {
            let last = "refused".context(endpoint);
            let answer = Err(CallError::Unavailable { waited: Duration::ZERO, last });
            EndpointStatus {
                endpoint: endpoint.clone(),
                is_extra: false,
                node: None,
                cluster_id: None,
                host: None,
                access: None,
                health: None,
                answer,
            }
        };
        let seen = global.endpoints.iter().map(refused).collect();
        (
            global,
            Survey {
                shard: ShardId(0),
                shards: None,
                seen,
                cluster: None,
                overview: None,
                reported: Vec::new(),
                own_failure: None,
            },
        )
    }

    #[test]
    fn a_cluster_for_trying_out_is_recommended_only_to_who_has_named_none() {
        let (global, survey) = nobody("127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403");
        assert!(next_step(&global, &survey).unwrap().contains("palisade dev"));
        let told = explanation(&survey, &"refused".into(), next_step(&global, &survey)).lines();
        assert!(told.starts_with("; no endpoint answers\n  127.0.0.1:7401         refused\n"), "{told}");
        let (global, survey) = nobody("db1:7401,db2:7401");
        let told = |last: &str| explanation(&survey, &last.into(), None).lines();
        assert!(told("db3:7401: DNS fails").ends_with("\n  db3:7401: DNS fails"));
        assert!(!told("db2:7401: DNS fails").contains("DNS"));
        assert!(told("shard 0: db2:7401: refused").starts_with("; in shard 0, no endpoint"));
        assert!(!next_step(&global, &survey).unwrap().contains("palisade dev"));
        assert!(next_step(&global, &Survey { shard: ShardId(2), ..survey }).unwrap().contains("has moved"));
    }
}
