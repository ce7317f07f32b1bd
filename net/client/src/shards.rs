//! What a client knows of the shards of its cluster.

use std::collections::BTreeSet;

use palisade_client_core::{CallRequest, Layout};
use palisade_types::ShardId;
use palisade_types::shards::node_address;

use crate::client::Client;
use crate::command::Work;
use crate::error::CallError;

impl Client {
    /// How many shards the cluster has. [`crate::shard_of`] then says which of them has a key. Once a node has greeted
    /// this client, nothing is sent.
    ///
    /// # Errors
    /// [`CallError::Unavailable`]; [`CallError::Refused`] if this client names a shard that there is not.
    pub async fn shards(&self) -> Result<u32, CallError> {
        Ok(self.layout_for(CallRequest::Status).await?.shards)
    }

    /// This client, with the same connections, but for one shard: all its calls go there, and its sessions begin there.
    /// Use it for what means one log, such as [`Client::members`] or [`crate::Operator::transfer`].
    pub fn shard(&self, shard: ShardId) -> Client {
        Client { shard: Some(shard), ..self.clone() }
    }

    /// The shard that [`Client::shard`] has named.
    pub fn named_shard(&self) -> Option<ShardId> {
        self.shard
    }

    /// A client of its own for each node that may have this client's shard, for what each node keeps by itself.
    pub(crate) async fn each_node(&self, shard: ShardId) -> Vec<Client> {
        let known = self.known_cluster().into_iter().flat_map(|known| known.addresses);
        let mut nodes: BTreeSet<String> = known.chain(self.config().endpoints).collect();
        // It may have moved to other hosts than the shard that has greeted.
        if self.shards().await.is_ok_and(|shards| shards > 1)
            && let Ok(report) = self.members().await
        {
            nodes.extend(
                report.value.members.iter().filter_map(|row| node_address(&row.member.address, shard)),
            );
        }
        let connect = |endpoint| {
            let mut config = self.config();
            config.endpoints = vec![endpoint];
            Some(Client::connect(config).ok()?.shard(shard))
        };
        nodes.into_iter().filter_map(connect).collect()
    }

    /// What a node's hello says. A full node lets it in as it would for this request, which is not sent.
    pub(crate) async fn layout_for(&self, request: CallRequest) -> Result<Layout, CallError> {
        let request = Box::new(request);
        self.shared.ask(|reply| Work::Greet { shard: self.shard, request, reply }).await
    }
}
