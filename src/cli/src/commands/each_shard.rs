//! Commands that do the same in several shards, one after the other.

use palisade_client::{Client, ClusterReport};
pub(crate) use palisade_types::shard_differences::named;
use palisade_types::shards::all_shards;
use palisade_types::{Diagnostic, Explain, ShardId};
use serde::Serialize;

use crate::args::{Global, ShardsArg};
use crate::exit::Failure;
use crate::output::{self, remark, row};

/// The shards that a command is about.
pub(crate) struct Chosen<'a> {
    pub(crate) global: &'a Global,
    client: Client,
    /// How many the cluster has.
    pub(crate) count: u32,
    pub(crate) shards: Vec<ShardId>,
    /// Whether a shard that the command does not fit is left out. One that was named never is.
    pub(crate) may_skip: bool,
}

impl<'a> Chosen<'a> {
    pub(crate) async fn connect(
        global: &'a Global,
        client: Client,
        asked: &ShardsArg,
    ) -> Result<Chosen<'a>, Failure> {
        let count = client.shards().await?;
        let may_skip = count > 1 && asked.shard.is_empty();
        Ok(Chosen { global, client, count, shards: asked.among(count)?, may_skip })
    }

    pub(crate) fn client(&self, shard: ShardId) -> Client {
        self.client.shard(shard)
    }

    pub(crate) async fn report(&self, shard: ShardId) -> Result<ClusterReport, Failure> {
        Ok(self.client(shard).members().await?.value)
    }

    /// The members of every shard of the cluster, chosen or not, by the shards' numbers.
    pub(crate) async fn all_reports(&self) -> Result<Vec<ClusterReport>, Failure> {
        let mut reports = Vec::new();
        for shard in all_shards(self.count) {
            reports.push(self.report(shard).await?);
        }
        Ok(reports)
    }

    /// Does the work for each. A shard that fails keeps no other from it, and the last failure is the command's.
    pub(crate) async fn each<T>(
        &self,
        mut work: impl AsyncFnMut(ShardId) -> Result<T, Failure>,
    ) -> Result<Vec<T>, Failure> {
        let (mut done, mut last) = (Vec::new(), None);
        for &shard in &self.shards {
            match work(shard).await {
                Ok(found) => done.push(found),
                // Nobody reads stdout any more.
                Err(failure) if !failure.has_message() => return Err(failure),
                Err(failure) => {
                    let named = Failure::new(failure.code, self.label(shard, &failure));
                    let named = Some(failure.outage.into_iter().fold(named, Failure::in_outage));
                    std::mem::replace(&mut last, named).inspect(|earlier| remark(earlier));
                }
            }
        }
        last.map_or(Ok(done), Err)
    }

    /// Begins a text with its shard, if there are several.
    pub(crate) fn label(&self, shard: ShardId, text: impl Explain) -> Diagnostic {
        if self.count == 1 { text.explain() } else { text.context(format!("shard {shard}")) }
    }

    /// Prints a line about a shard at once, so that an interrupted command has said how far it came.
    pub(crate) fn say(&self, shard: ShardId, row: impl Serialize, text: String) -> Result<(), Failure> {
        output::print(self.global, row::in_shard(row, shard, self.count), self.label(shard, text))
    }
}
