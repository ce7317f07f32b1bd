//! The client's view of the cluster's shards.

use std::collections::BTreeSet;

use palisade_client_core::{CallRequest, Layout};
use palisade_types::ShardId;
use palisade_types::shards::node_address;

use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::state::command::Work;

impl Client {
    /// Returns the number of shards in the cluster. Pass the number to [`crate::shard_of`] to find the shard of a key.
    ///
    /// Once the client has completed a handshake with a node, this call sends no request.
    ///
    /// # Errors
    /// Returns [`CallError::Unavailable`] if no node answers in time, and [`CallError::Refused`] if this client has
    /// selected a shard that does not exist.
    pub async fn shards(&self) -> Result<u32, CallError> {
        Ok(self.layout_for(CallRequest::Status).await?.shards)
    }

    /// Returns a client that sends all its calls to one shard, and opens its sessions there. The new client shares this
    /// client's connections.
    ///
    /// Use it for calls that apply to a single shard, such as [`Client::members`] or [`crate::Operator::transfer`].
    pub fn shard(&self, shard: ShardId) -> Client {
        Client { shard: Some(shard), ..self.clone() }
    }

    /// Returns the shard that [`Client::shard`] selected, if any.
    pub fn named_shard(&self) -> Option<ShardId> {
        self.shard
    }

    /// A client of its own for each node that may have this client's shard, for what each node keeps by itself.
    pub(crate) async fn each_node(&self, shard: ShardId) -> Vec<Client> {
        let known = self.known_cluster().into_iter().flat_map(|known| known.addresses);
        let mut nodes: BTreeSet<String> = known.chain(self.current_endpoints()).collect();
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
            (config.endpoints, config.addresses) = (vec![endpoint], None);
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
