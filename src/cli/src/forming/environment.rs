//! The variables from which a node forms itself.

use std::collections::BTreeMap;
use std::path::Path;

use palisade_datadir::config::{self, ConfigError, NodeConfig, environment};
use palisade_datadir::format::{FormatError, FormatSpec};
use palisade_types::{Explain, Name, NodeId, SHARDS_MAX};

use super::refusal;
use crate::args::FormatArgs;
use crate::connect;
use crate::exit::Failure;

/// A node forms itself if this is set.
pub(crate) const PEERS: &str = "PALISADE_PEERS";
pub(super) const NAME: &str = "PALISADE_CLUSTER_NAME";
pub(super) const REPLACE: &str = "PALISADE_REPLACE";
pub(super) const SHARDS: &str = "PALISADE_SHARDS";
const NODE: &str = "PALISADE_NODE";
pub(crate) const LISTEN: &str = "PALISADE_LISTEN";
pub(crate) const INSECURE: &str = "PALISADE_INSECURE";
pub(super) const SUSPENDED: &str = "PALISADE_SUSPENDED";

/// What the variables ask for.
pub(super) struct Wanted {
    /// This node as a founder.
    pub(super) spec: FormatSpec,
    /// What it would be configured as.
    pub(super) config: NodeConfig,
    pub(super) may_replace: bool,
}

impl Wanted {
    /// Checks everything before anything is written.
    pub(super) fn read(dir: &Path, peers: &str) -> Result<Wanted, Failure> {
        Wanted::of(dir, spec(peers, environment(NAME), None)?)
    }

    pub(super) fn of(dir: &Path, spec: FormatSpec) -> Result<Wanted, Failure> {
        let config = match NodeConfig::of_new(dir, &spec) {
            Ok(config) => Ok(config),
            Err(FormatError::Config(ConfigError::Exposed { listen, .. })) => Err(format!(
                "cannot listen on {listen} without TLS: other hosts could connect without credentials"
            )
            .hint(format!(
                "set PALISADE_TLS=require and provide a certificate (`palisade certs node` issues one), or \
                 set {INSECURE}=yes if you trust the network"
            ))),
            Err(FormatError::Spec(why)) => Err(why.context(PEERS)),
            Err(other) => Err(other.explain()),
        };
        Ok(Wanted { spec, config: config.map_err(refusal)?, may_replace: is_yes(REPLACE)? })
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

/// The node that the variables describe. A cluster name or a node ID that is given takes the place of its variable.
fn spec(peers: &str, name: Option<String>, node: Option<u32>) -> Result<FormatSpec, Failure> {
    let peers = config::peers(peers).map_err(|why| refusal(format!("{PEERS}: {why}")))?;
    let name = name.ok_or_else(|| refusal(format!("{PEERS} is set, so {NAME} must be set too")))?;
    let name = Name::new(&name).map_err(|why| refusal(format!("{NAME}: {why}")))?;
    let node = match node.map_or_else(|| parsed(NODE, "a node ID"), |node| Ok(Some(node)))? {
        Some(number) => NodeId(number),
        None => node_of(&connect::host(), &peers)?,
    };
    Ok(FormatSpec {
        shards: shards()?.unwrap_or(1),
        listen: parsed(LISTEN, "IP:PORT")?,
        insecure: is_yes(INSECURE)?,
        ..FormatSpec::new(name, node, peers)
    })
}

/// The node that a command's options describe, with the variables in place of the options that are missing.
pub(crate) fn complete(args: &FormatArgs) -> Result<FormatSpec, Failure> {
    let missing = |option, variable| {
        Failure::usage(
            format!("{option} is missing")
                .hint(format!("give --cluster, --node and --peers, or set {variable}")),
        )
    };
    let peers =
        args.peers.clone().or_else(|| founders(&args.dir)).ok_or_else(|| missing("--peers", PEERS))?;
    let name =
        args.cluster.clone().or_else(|| environment(NAME)).ok_or_else(|| missing("--cluster", NAME))?;
    let spec = spec(&peers, Some(name), args.node)?;
    Ok(FormatSpec {
        shards: args.shards.unwrap_or(spec.shards),
        listen: args.listen.or(spec.listen),
        insecure: args.insecure || spec.insecure,
        ..spec
    })
}

/// Whether the node is to leave its directory alone.
pub(super) fn is_suspended() -> Result<bool, Failure> {
    is_yes(SUSPENDED)
}

/// The founders, if the node is to form itself. A mounted file may list them, if the environment names the cluster.
pub(super) fn founders(dir: &Path) -> Option<String> {
    environment(PEERS).or_else(|| environment(NAME).and_then(|_| NodeConfig::peers_of_new(dir)))
}

/// How many shards the environment asks for, if it says.
pub(super) fn shards() -> Result<Option<u32>, Failure> {
    let form = format!("a number from 1 to {SHARDS_MAX}");
    match parsed(SHARDS, &form)? {
        Some(count) if !(1..=SHARDS_MAX).contains(&count) => {
            Err(refusal(format!("invalid {SHARDS} value {count}").hint(format!("set it to {form}"))))
        }
        count => Ok(count),
    }
}

fn parsed<T: std::str::FromStr>(name: &str, form: &str) -> Result<Option<T>, Failure> {
    let parse = |text: String| {
        text.parse()
            .map_err(|_| refusal(format!("invalid {name} value {text:?}").hint(format!("set it to {form}"))))
    };
    environment(name).map(parse).transpose()
}

fn is_yes(name: &str) -> Result<bool, Failure> {
    let read = |text: String| {
        config::flag(&text)
            .ok_or_else(|| refusal(format!("invalid {name} value {text:?}").hint("set it to yes or no")))
    };
    environment(name).map_or(Ok(false), read)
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
        _ => Err(refusal(
            format!(
                "cannot determine this node's ID: {} addresses in {PEERS} match the host name {own:?}",
                found.len()
            )
            .hint(format!("set {NODE} to this node's ID")),
        )),
    }
}
