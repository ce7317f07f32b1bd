//! `format` and `serve`: thin fronts of the server.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use palisade_datadir::config::{self, NodeConfig};
use palisade_datadir::format::FormatSpec;
use palisade_datadir::owner;
use palisade_server::{ServeOptions, Startup};
use palisade_types::{Diagnostic, Explain, Name, NodeId};
use palisade_wal::{IDENTITY_FILE, Identity};
use rustix::fs::Mode;

use crate::args::{FormatArgs, Global, LogFormat};
use crate::connect::advice;
use crate::dev::layout::format_failure;
use crate::exit::{self, Failure};
use crate::forming;
use crate::forming::serve_failure;
use crate::output::row::{Brief, rows};
use crate::output::{self, Output, remark};

#[derive(Args, Debug)]
pub(crate) struct ServeArgs {
    /// Validate the configuration and credentials without starting the node.
    ///
    /// The check changes nothing, so you can run it while the node is running. The exit status is 78 if the node could
    /// not start with these settings.
    #[arg(long)]
    pub(crate) check: bool,
    /// The node's data directory.
    pub(crate) dir: PathBuf,
}

/// Lets root act as the owner of this path. A command calls it before it writes files for a service.
pub(crate) fn act_for(path: &Path) -> Result<(), Failure> {
    owner::act_for(path).map_err(|error| Failure::new(exit::OS, error))
}

/// The same for a data directory. A node belongs to the owner of its identity, whoever owns the volume.
pub(crate) fn act_for_node(dir: &Path) -> Result<(), Failure> {
    act_for(&dir.join(IDENTITY_FILE))
}

/// Makes the directory of one node.
pub(crate) fn format(global: &Global, args: &FormatArgs) -> Result<u8, Failure> {
    act_for_node(&args.dir)?;
    let spec = spec(args)?;
    // A node from variables waits among running peers. With options alone, `format` needs no network.
    if args.cluster.is_none() || args.node.is_none() || args.peers.is_none() {
        forming::refuse_if_begun(&args.dir, &spec)?;
        advice::even(spec.peers.len()).iter().for_each(remark);
    }
    let identity = palisade_datadir::format::format(&args.dir, &spec).map_err(|e| format_failure(&e))?;
    let mut out = Output::new(global.json);
    said(&mut out, args, &identity)?;
    out.flush()?;
    Ok(0)
}

/// The node that the arguments mean.
pub(crate) fn spec(args: &FormatArgs) -> Result<FormatSpec, Failure> {
    let (Some(cluster), Some(node), Some(peers)) = (&args.cluster, args.node, &args.peers) else {
        return forming::complete(args);
    };
    let cluster = Name::new(cluster).map_err(|e| Failure::usage(format!("--cluster: {e}")))?;
    let peers = config::peers(peers).map_err(|e| Failure::usage(format!("--peers: {e}")))?;
    if let Some(said) = advice::even(peers.len()) {
        remark(&said);
    }
    let mut spec = FormatSpec::new(cluster, NodeId(node), peers);
    spec.shards = forming::shards_asked(args.shards)?.unwrap_or(1);
    spec.listen = args.listen;
    spec.insecure = args.insecure;
    let own = spec.peers.get(&spec.node).map(String::as_str).unwrap_or_default();
    if args.listen.is_none() && args.insecure && own.parse::<SocketAddr>().is_err() {
        remark(
            format!("{own} is not an IP address, so this node will listen on all interfaces")
                .hint("to choose one interface, use --listen"),
        );
    }
    Ok(spec)
}

/// Warns if the configuration of a new directory has to be edited before the node can start.
pub(crate) fn warn_unless_servable(dir: &Path) {
    if let Err(error) = NodeConfig::read(dir) {
        remark(error.context("warning: `palisade serve` will not start this node"));
    }
}

rows! {
    struct FormattedJson(dir: &Path, identity: &Identity) {
        dir: String = dir.display().to_string(),
        node: u32 = identity.node.0,
        /// The format ID, which a new cluster shares if it is formatted with the same options. This is not the cluster
        /// ID.
        cluster: String = identity.cluster.to_string(),
        name: String = identity.cluster_name.to_string(),
        incarnation: String = identity.incarnation.to_string(),
    }
}

/// Says whose a directory is that was made.
pub(crate) fn said(out: &mut Output, args: &FormatArgs, identity: &Identity) -> Result<(), Failure> {
    warn_unless_servable(&args.dir);
    let shards =
        if identity.shards > 1 { format!(" with {} shards", identity.shards) } else { String::new() };
    let row @ FormattedJson { dir, node, cluster, name, incarnation } =
        &FormattedJson::new(&args.dir, identity);
    out.line(row, || {
        format!("{dir}: node {node} of {name}{shards} (cluster {cluster}, incarnation {incarnation})")
    })
}

/// Runs one node until a signal ends it.
pub(crate) fn serve(global: &Global, args: &ServeArgs) -> Result<u8, Failure> {
    if args.check {
        return check(global, &args.dir);
    }
    act_for_node(&args.dir)?;
    // Whatever a node writes is for its owner alone.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    if global.log_format == LogFormat::Json {
        palisade_server::log_as_json();
    }
    let options = ServeOptions { log: global.log.clone() };
    let mut startup = Startup::begin().map_err(serve_failure)?;
    crate::forming::prepare(global, &args.dir, &mut startup)?;
    startup.serve(&args.dir, &options).map(|()| 0).map_err(serve_failure)
}

/// Judges what a start would, and changes nothing. The node may run meanwhile.
fn check(global: &Global, dir: &Path) -> Result<u8, Failure> {
    let checked = match crate::forming::planned(dir)? {
        Some((config, node)) => palisade_server::check_new(dir, &config, node),
        None => palisade_server::check(dir),
    };
    let warnings = checked.map_err(serve_failure)?;
    owner::check_readable(dir, &dir.join(IDENTITY_FILE)).map_err(|why| Failure::new(exit::CONFIG, why))?;
    warnings.iter().for_each(|warning| remark(warning.context("warning")));
    let warnings = global.warnings.iter().chain(&warnings).map(Diagnostic::to_string).collect();
    let text = format!("{}: the node can start with this configuration and these credentials", dir.display());
    output::conclude(global, Brief::Servable { dir: dir.display().to_string(), warnings }, text)
}
