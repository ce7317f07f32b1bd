//! `format` and `serve`: thin fronts of the server.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use palisade_datadir::config::NodeConfig;
use palisade_datadir::format::FormatSpec;
use palisade_server::{ServeError, ServeOptions, Startup};
use palisade_types::{Name, NodeId};
use palisade_wal::Identity;
use rustix::fs::Mode;
use serde_json::json;

use crate::args::{FormatArgs, Global, ServeArgs};
use crate::connect::advice;
use crate::dev::layout::format_failure;
use crate::exit::Failure;
use crate::output::{Output, remark};

/// Makes the directory of one node.
pub(crate) fn format(global: &Global, args: &FormatArgs) -> Result<u8, Failure> {
    let spec = spec(args)?;
    let identity = palisade_datadir::format::format(&args.dir, &spec).map_err(|e| format_failure(&e))?;
    let mut out = Output::new(global.json);
    said(&mut out, args, &identity)?;
    out.flush()?;
    Ok(0)
}

/// The node that the arguments mean.
pub(crate) fn spec(args: &FormatArgs) -> Result<FormatSpec, Failure> {
    let cluster = Name::new(&args.cluster).map_err(|e| Failure::usage(format!("--cluster: {e}")))?;
    let peers = peers(&args.peers).map_err(|e| Failure::usage(format!("--peers: {e}")))?;
    if let Some(said) = advice::even(peers.len()) {
        remark(&said);
    }
    let mut spec = FormatSpec::new(cluster, NodeId(args.node), peers);
    spec.shards = args.shards;
    spec.listen = args.listen;
    spec.insecure = args.insecure;
    let own = spec.peers.get(&spec.node).map(String::as_str).unwrap_or_default();
    if args.listen.is_none() && args.insecure && own.parse::<SocketAddr>().is_err() {
        remark(&format!("{own} is a name, so this node will listen on all interfaces; --listen names one"));
    }
    Ok(spec)
}

/// Warns if the configuration of a new directory has to be edited before the node can start.
pub(crate) fn warn_unless_servable(dir: &Path) {
    if let Err(error) = NodeConfig::read(dir) {
        remark(&format!("warning: `palisade serve` will refuse this node: {error}"));
    }
}

/// Says whose a directory is that was made.
pub(crate) fn said(out: &mut Output, args: &FormatArgs, identity: &Identity) -> Result<(), Failure> {
    warn_unless_servable(&args.dir);
    out.line(
        || {
            json!({
                "dir": args.dir.display().to_string(),
                "node": identity.node.0,
                "cluster": identity.cluster.to_string(),
                "name": identity.cluster_name.as_str(),
                "incarnation": identity.incarnation.to_string(),
            })
        },
        || {
            format!(
                "{}: node {} of {} (cluster {}, incarnation {})",
                args.dir.display(),
                identity.node,
                identity.cluster_name,
                identity.cluster,
                identity.incarnation
            )
        },
    )
}

/// Reads `1=HOST:PORT,2=HOST:PORT`.
pub(crate) fn peers(text: &str) -> Result<BTreeMap<NodeId, String>, String> {
    let mut peers = BTreeMap::new();
    // As people write lists: with blanks, an end of line, a comma too many.
    for part in text.trim_matches(|c: char| c == ',' || c.is_whitespace()).split(',') {
        let (id, address) =
            part.split_once('=').ok_or_else(|| format!("{part:?} does not read ID=HOST:PORT"))?;
        let id: u32 = id.trim().parse().map_err(|_| format!("{id:?} is no node id"))?;
        if peers.insert(NodeId(id), address.trim().to_owned()).is_some() {
            return Err(format!("node {id} is named twice"));
        }
    }
    Ok(peers)
}

/// Runs one node until a signal ends it.
pub(crate) fn serve(global: &Global, args: &ServeArgs) -> Result<u8, Failure> {
    // Whatever a node writes is for its owner alone.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let options = ServeOptions { log: global.log.clone() };
    let mut startup = Startup::begin().map_err(serve_failure)?;
    crate::forming::prepare(global, &args.dir, &mut startup)?;
    startup.serve(&args.dir, &options).map(|()| 0).map_err(serve_failure)
}

/// Why a node did not start, with its exit status.
pub(crate) fn serve_failure(error: ServeError) -> Failure {
    Failure::new(error.exit_code(), error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_read_as_a_list() {
        for list in ["1=a:1, 2=b:2", "1=a:1,2=b:2,\n", " 1 = a:1,2=b:2 ,"] {
            let read = peers(list).unwrap();
            assert_eq!(read, BTreeMap::from([(NodeId(1), "a:1".to_owned()), (NodeId(2), "b:2".to_owned())]));
        }
        for bad in ["", "1", "x=a:1", "1=a:1,1=b:2"] {
            assert!(peers(bad).is_err(), "{bad}");
        }
    }
}
