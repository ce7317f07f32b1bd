//! Which certificates are those of a cluster's members. A host's name is not enough: every program on the host may
//! have a certificate for it from the same authority.

use std::sync::Arc;

use palisade_types::{NodeId, explain};
use rustls::ClientConfig;

use crate::verifier::OfServers;
use crate::{Authorities, Certificate, Identity, client_config, host_of};

/// The URI that marks a node's certificate. With `:N` behind it, it marks that of node N.
pub const NODE_URI: &str = "palisade:node";
/// A node offers this application protocol when it dials another. It proves nothing, and only selects a queue.
pub const MEMBER_PROTOCOL: &[u8] = b"palisade-member";

/// Why a trusted certificate is not that of a member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotMember {
    /// The node claimed, and the number in the certificate.
    Another(NodeId, String),
    /// The node claimed, and the name in the certificate.
    Unmarked(NodeId, String),
    /// The node claimed, and its host.
    Host(NodeId, String),
    /// The certificate has no number, and the node has no known address.
    NoAddress(NodeId),
    /// Members are limited to authorities of their own, and it is from another.
    Foreign(NodeId),
}

explain!(NotMember {
    Self::Another(node, other) => format!("the certificate is for node {other}, not for node {node}")
        .hint(format!("issue a certificate with `palisade certs node --id {node}`, or with the URI {NODE_URI}:{node}")),
    Self::Unmarked(node, name) => format!("the certificate ({name}) is for a client, not for node {node}")
        .hint(format!("issue a certificate with `palisade certs node --id {node}`, with the URI {NODE_URI}:{node}, or \
         from a CA in `tls_peer_authorities`")),
    Self::Host(node, host) => format!("the certificate is not valid for {host}, the host of node {node}")
        .hint("issue a certificate that names this host"),
    Self::NoAddress(node) =>
        format!("the certificate has no node ID, and the address of node {node} is not known here yet")
        .hint(format!("if node {node} joined while this node was down, add its address to `[peers]` in this node's \
         palisade.toml, and restart this node. Or give node {node} a certificate with the URI \
         {NODE_URI}:{node}")),
    Self::Foreign(node) =>
        "the certificate is not from a CA in `tls_peer_authorities`"
        .hint(format!("issue the certificate of node {node} from one of those CAs, or set \
         `tls_peer_authorities_only = false` on all nodes until every node has such a certificate")),
});

/// Checks that a trusted certificate is that of this member, which is known at these addresses.
///
/// # Errors
/// Unless it holds the member's number, or holds no number, is valid for the member's host, and is marked as a
/// node's by [`NODE_URI`] or by its authority.
pub fn check_member(
    certificate: &Certificate,
    is_of_peer_authority: bool,
    node: NodeId,
    addresses: &[&str],
) -> Result<(), NotMember> {
    let marks =
        || certificate.names().iter().filter_map(|name| name.strip_prefix("uri:")?.strip_prefix(NODE_URI));
    let numbers = || marks().filter_map(|mark| mark.strip_prefix(':'));
    if let Some(other) = numbers().find(|number| *number != node.0.to_string()) {
        return Err(NotMember::Another(node, other.to_owned()));
    }
    if numbers().next().is_some() {
        return Ok(());
    }
    if !is_of_peer_authority && !marks().any(str::is_empty) {
        return Err(NotMember::Unmarked(node, certificate.label().to_owned()));
    }
    if addresses.iter().any(|address| certificate.is_valid_for(address)) {
        return Ok(());
    }
    Err(addresses
        .first()
        .map_or(NotMember::NoAddress(node), |at| NotMember::Host(node, host_of(at).to_owned())))
}

/// The settings of a node that dials another. The handshake checks the chain but no name, so the caller must pass
/// the certificate to [`check_member`] before it sends or believes anything.
pub fn member_config(authorities: &Authorities, identity: &Identity) -> ClientConfig {
    let mut config = client_config(authorities, Some(identity));
    let verifier = OfServers { trusted: authorities.clone(), checks_host: false };
    config.dangerous().set_certificate_verifier(Arc::new(verifier));
    config.alpn_protocols = vec![MEMBER_PROTOCOL.to_vec()];
    config
}
