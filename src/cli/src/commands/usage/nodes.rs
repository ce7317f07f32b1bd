//! Reads the accounts from every node of every shard, because what one node knows of the others lags.

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_client::{CallError, Client, ClusterId, ShardId, Usage};
use palisade_types::shards::{all_shards, node_address, shard_address};
use palisade_types::{Diagnostic, Explain};

use crate::args::Global;
use crate::connect::{self, endpoint_status, shards};
use crate::exit::Failure;

/// How long a node may take for one page, if `--timeout` is not shorter.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(3);

/// Returns the merged accounts, and a warning for each node that is not in them. A node has so long for all its pages.
///
/// # Errors
/// If no node has answered.
pub(crate) async fn ask_all(
    global: &Global,
    client: &Client,
    within: Duration,
) -> Result<(Usage, Vec<Diagnostic>), Failure> {
    let count = client.shards().await?;
    let cluster = client.known_cluster().map(|known| known.id);
    let ask =
        |shard| Question { cluster, shard, shards: count, within }.ask_members(global.endpoints.clone());
    let (mut parts, mut missing) = (Vec::new(), Vec::new());
    for (shard, heard) in all_shards(count).zip(shards::each(all_shards(count).map(ask)).await?) {
        let heard = heard?;
        parts.extend(heard.parts.into_iter().map(|(_, usage)| usage));
        missing.extend(heard.missing.into_iter().map(|(endpoint, error)| (shard, endpoint, error)));
    }
    if let Some((.., error)) = missing.first().filter(|_| parts.is_empty()) {
        return Err(connect::failure(error));
    }
    let warning = |(shard, endpoint, error): (ShardId, String, CallError)| {
        let port = shard_address(&endpoint, shard).unwrap_or_else(|| endpoint.clone());
        let why = endpoint_status::why(&port, &error);
        (shard, why.context(format!("the counts of the node at {endpoint} are missing")))
    };
    Ok((parts.into_iter().collect(), shards::told(count, missing.into_iter().map(warning))))
}

/// The question to the nodes of one shard.
#[derive(Clone, Copy)]
struct Question {
    cluster: Option<ClusterId>,
    shard: ShardId,
    shards: u32,
    within: Duration,
}

#[derive(Default)]
struct Heard {
    /// The endpoint and the answer of each node that has answered.
    parts: Vec<(String, Usage)>,
    /// The addresses of the shard's members, as any of those nodes knows them.
    members: BTreeSet<String>,
    missing: Vec<(String, CallError)>,
}

impl Question {
    /// Asks the endpoints first, because this client may not reach a member at the address that the cluster knows.
    async fn ask_members(self, endpoints: Vec<String>) -> Result<Heard, Failure> {
        let mut heard = Heard::default();
        self.ask_each(endpoints.clone(), &mut heard).await?;
        if heard.parts.len() < heard.members.len() {
            let others = heard.members.iter().filter(|member| !endpoints.contains(member)).cloned().collect();
            self.ask_each(others, &mut heard).await?;
        }
        // An endpoint need not have every shard.
        if (1..=heard.parts.len()).contains(&heard.members.len()) {
            heard.missing.clear();
        }
        // A node that may have missed a change of the policy shows only the caller's own account.
        if heard.parts.iter().any(|(_, usage)| usage.is_complete()) {
            for (endpoint, _) in heard.parts.extract_if(.., |(_, usage)| !usage.is_complete()) {
                let last = "cannot confirm your permissions".into();
                heard.missing.push((endpoint, CallError::Unavailable { waited: self.within, last }));
            }
        }
        Ok(heard)
    }

    async fn ask_each(self, endpoints: Vec<String>, heard: &mut Heard) -> Result<(), Failure> {
        let ask = |endpoint: &String| {
            let client = connect::client_of_node(endpoint, self.within.min(ANSWER_TIME))?;
            Ok(self.ask(client.shard(self.shard), endpoint.clone()))
        };
        let answers = shards::each(endpoints.iter().map(ask).collect::<Result<Vec<_>, Failure>>()?).await?;
        for (endpoint, answer) in endpoints.into_iter().zip(answers) {
            match answer {
                // Refusals are added up, so a node with two addresses must count once.
                Ok((usage, _)) if heard.parts.iter().any(|(_, known)| known.nodes() == usage.nodes()) => {}
                Ok((usage, members)) => {
                    heard.parts.push((endpoint, usage));
                    heard.members.extend(members);
                }
                Err(error) => heard.missing.push((endpoint, error)),
            }
        }
        Ok(())
    }

    async fn ask(self, client: Client, endpoint: String) -> Result<(Usage, Vec<String>), CallError> {
        let port = shard_address(&endpoint, self.shard).unwrap_or(endpoint);
        let failed = |why: &str| CallError::Unavailable { waited: self.within, last: why.context(&port) };
        let read = async {
            // A client would retry a closed port until its time is over.
            let reached = palisade_dial::reach(&port, self.within.min(ANSWER_TIME), 0).await;
            drop(reached.map_err(|error| failed(&error.to_string()))?);
            client.usage().await
        };
        let usage =
            tokio::time::timeout(self.within, read).await.map_err(|_| failed("does not answer"))??;
        let known = client.known_cluster().filter(|known| self.cluster.is_none_or(|id| id == known.id));
        let known = known.ok_or_else(|| failed("belongs to another cluster"))?;
        Ok((usage, self.own_members(&client).await.unwrap_or(known.addresses)))
    }

    /// A shard can be on other hosts than the shard whose members the client knows.
    async fn own_members(self, client: &Client) -> Option<Vec<String>> {
        let reader = (self.shards > 1).then(|| client.read_stale())?;
        let report = reader.members().await.ok()?.value;
        report.members.iter().map(|row| node_address(&row.member.address, self.shard)).collect()
    }
}
