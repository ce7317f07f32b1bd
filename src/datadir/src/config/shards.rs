//! What a node's configuration means for each of its shards: their ports and their CPUs.

use std::collections::BTreeMap;
use std::path::Path;

use palisade_types::shards::shard_address;
use palisade_types::{Diagnostic, Explain, NodeId, ShardId};

use super::{ADMIN_PORT_OFFSET, ConfigError, Cores, FILE, HttpAddress, NodeConfig};
use crate::shards::ShardDir;

impl NodeConfig {
    /// The configuration of each of these shards of the node of `dir`, as if it were a node of its own.
    ///
    /// # Errors
    /// When ports collide, or do not exist.
    pub fn of_shards(&self, dir: &Path, shards: &[ShardDir]) -> Result<Vec<NodeConfig>, ConfigError> {
        let refuse = |key, why| ConfigError::Value { file: dir.join(FILE), key, why };
        let one = |(of, cores): (&ShardDir, Cores)| {
            let (mut own, count) = (NodeConfig { cores, ..self.clone() }, of.identity.shards);
            if count == 1 {
                return Ok(own);
            }
            self.check_http(count).map_err(|why| refuse("http", why))?;
            let peers = &mut own.base.peers;
            *peers = of.peers()?.unwrap_or_else(|| peers.clone());
            peers.iter_mut().for_each(|(node, at)| {
                self.base.peers.get(node).into_iter().for_each(|new| at.clone_from(new))
            });
            check_ports(peers, count).map_err(|why| refuse("peers", why.context("cannot be used")))?;
            // Both were checked to have room behind them.
            peers.values_mut().for_each(|at| *at = shard_address(at, of.shard).unwrap_or_default());
            own.base.listen.set_port(self.base.listen.port() + of.shard.0 as u16);
            Ok(own)
        };
        shards.iter().zip(self.cores.of_shards(shards.len(), !self.http.is_empty())).map(one).collect()
    }

    fn check_http(&self, shards: u32) -> Result<(), Diagnostic> {
        let listen = self.base.listen;
        for address in &self.http {
            let HttpAddress::Tcp(http) = address else { continue };
            let meets =
                http.ip() == listen.ip() || http.ip().is_unspecified() || listen.ip().is_unspecified();
            if let Some(shard) = shard_at(listen.port().into(), shards, http.port().into()).filter(|_| meets)
            {
                return Err(format!("is {http}, but shard {shard} listens on that port")
                    .hint(format!("choose a port outside the {shards} ports that start at `listen`")));
            }
        }
        Ok(())
    }
}

/// Checks that each of several shards has a port of its own at each of these nodes.
pub(crate) fn check_ports(peers: &BTreeMap<NodeId, String>, shards: u32) -> Result<(), Diagnostic> {
    if shards == 1 {
        return Ok(());
    }
    let places = peers.iter().filter_map(|(node, address)| {
        let (host, port) = address.rsplit_once(':')?;
        Some((*node, host.to_ascii_lowercase(), port.parse::<u32>().ok()?))
    });
    for (node, host, first) in places.clone() {
        let last = first + shards - 1;
        if last > u16::MAX.into() {
            return Err(format!(
                "the {shards} shards of node {node} need the ports {first} to {last}, but the highest port \
                 is 65535"
            )
            .into());
        }
        for (other, _, port) in places.clone().filter(|(other, at, _)| *other != node && *at == host) {
            let admin = port + u32::from(ADMIN_PORT_OFFSET);
            for (port, whose) in [(port, "first port"), (admin, "admin port")] {
                if shard_at(first, shards, port).is_some() {
                    return Err(format!(
                        "the {shards} shards of node {node} need the ports {first} to {last} of {host}, but \
                         {port} is the {whose} of node {other}"
                    )
                    .hint("leave more ports between the nodes of one host"));
                }
            }
        }
    }
    Ok(())
}

/// The shard that has this port.
fn shard_at(first: u32, shards: u32, port: u32) -> Option<ShardId> {
    port.checked_sub(first).filter(|shard| *shard < shards).map(ShardId)
}
