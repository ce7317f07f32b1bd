//! The variables from which a node forms itself.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use palisade_datadir::config::{ConfigError, Security, TlsMode};
use palisade_datadir::format::{FormatError, FormatSpec};
use palisade_types::{Name, NodeId};

use super::refusal;
use crate::args::variable;
use crate::commands::node;
use crate::connect;
use crate::exit::Failure;

/// A node forms itself if this is set.
pub(crate) const PEERS: &str = "PALISADE_PEERS";
pub(super) const NAME: &str = "PALISADE_CLUSTER_NAME";
pub(super) const REPLACE: &str = "PALISADE_REPLACE";
const NODE: &str = "PALISADE_NODE";
const LISTEN: &str = "PALISADE_LISTEN";
const INSECURE: &str = "PALISADE_INSECURE";

/// What the variables ask for.
pub(super) struct Wanted {
    /// This node as a founder.
    pub(super) spec: FormatSpec,
    pub(super) listen: SocketAddr,
    pub(super) security: Security,
    pub(super) may_replace: bool,
}

impl Wanted {
    /// Checks everything before anything is written, because a later change of a variable has no effect.
    pub(super) fn read(peers: &str) -> Result<Wanted, Failure> {
        let peers = node::peers(peers).map_err(|why| refusal(format!("{PEERS}: {why}")))?;
        let name =
            value(NAME).ok_or_else(|| refusal(format!("{PEERS} is set, so {NAME} must be set too")))?;
        let name = Name::new(&name).map_err(|why| refusal(format!("{NAME}: {why}")))?;
        let node = match parsed(NODE, "a node's number")? {
            Some(number) => NodeId(number),
            None => node_of(&connect::host(), &peers)?,
        };
        let spec = FormatSpec {
            listen: parsed(LISTEN, "IP:PORT")?,
            insecure: is_yes(INSECURE)?,
            ..FormatSpec::new(name, node, peers)
        };
        let security = Security::of_environment().map_err(|error| refusal(error.to_string()))?;
        let listen = match spec.config(Path::new("the environment")) {
            Ok(config) => Ok(config.listen),
            Err(FormatError::Config(ConfigError::Exposed { listen, .. }))
                if security.tls == TlsMode::Require =>
            {
                Ok(listen)
            }
            Err(FormatError::Config(ConfigError::Exposed { listen, .. })) => Err(format!(
                "this node would listen at {listen}, which other hosts can reach, and plain connections need no \
                 credentials: set PALISADE_TLS=require with a certificate (`palisade certs node` makes one), \
                 or set {INSECURE}=yes if you trust the network"
            )),
            Err(FormatError::Spec(why)) => Err(format!("{PEERS}: {why}")),
            Err(other) => Err(other.to_string()),
        };
        Ok(Wanted { spec, listen: listen.map_err(refusal)?, security, may_replace: is_yes(REPLACE)? })
    }

    /// Where the others reach this node.
    pub(super) fn address(&self) -> &str {
        &self.spec.peers[&self.spec.node]
    }

    /// The addresses of all peers, this node included.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.spec.peers.values().cloned().collect()
    }
}

/// A variable of blanks counts as not set. Quotes around it are dropped: some readers of env files pass them on.
pub(super) fn value(name: &str) -> Option<String> {
    variable(name)
        .map(|value| value.trim().trim_matches(['"', '\'']).to_owned())
        .filter(|value| !value.is_empty())
}

fn parsed<T: std::str::FromStr>(name: &str, form: &str) -> Result<Option<T>, Failure> {
    let parse =
        |text: String| text.parse().map_err(|_| refusal(format!("{name} is {text:?}: it must be {form}")));
    value(name).map(parse).transpose()
}

fn is_yes(name: &str) -> Result<bool, Failure> {
    match value(name).map(|text| text.to_ascii_lowercase()).as_deref() {
        Some("yes" | "true" | "on" | "1") => Ok(true),
        Some("no" | "false" | "off" | "0") | None => Ok(false),
        Some(text) => Err(refusal(format!("{name} is {text:?}: it must be yes or no"))),
    }
}

/// The one peer whose host, or its first label, is `own`. No name is looked up: it may not resolve yet.
fn node_of(own: &str, peers: &BTreeMap<NodeId, String>) -> Result<NodeId, Failure> {
    let is_own = |address: &str| {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_end_matches('.');
        let label = host.split_once('.').map_or(host, |(label, _)| label);
        own.eq_ignore_ascii_case(host) || own.eq_ignore_ascii_case(label)
    };
    let found: Vec<NodeId> =
        peers.iter().filter(|(_, address)| is_own(address)).map(|(node, _)| *node).collect();
    match found[..] {
        [node] => Ok(node),
        _ => Err(refusal(format!(
            "{} addresses in {PEERS} have this host's name, {own:?}: set {NODE} to this node's number",
            found.len()
        ))),
    }
}
