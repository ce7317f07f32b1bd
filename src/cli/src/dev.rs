//! `palisade dev`: a durable cluster on loopback.

mod http;
pub(crate) mod layout;
pub(crate) mod node_log;
pub(crate) mod nodes;
mod temporary;
pub(crate) mod tls;

use std::fs::File;
use std::net::{SocketAddrV4, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use palisade_client::CredentialFiles;
use palisade_os::{clock, stdio};
use palisade_types::{Diagnostic, Explain, SHARDS_MAX};

use self::layout::Layout;
use self::node_log::Logs;
use self::nodes::{Nodes, Settings};
use crate::args::{DEFAULT_PORT, Global};
use crate::connect::{self, advice, credentials};
use crate::exec::signals::Ends;
use crate::exit::{self, Failure};
use crate::forming::shards_asked;
use crate::process::shell;
use crate::{container, output};

/// How often a port that is taken is looked at again.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// How long ports may be taken by what is on its way out.
const PORTS_PATIENCE: Duration = Duration::from_secs(3);

#[derive(Args, Debug)]
pub(crate) struct DevArgs {
    /// Run this many nodes, from 1 to 9.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub(crate) nodes: u32,
    /// Run this many shards, from 1 to 64 [default: PALISADE_SHARDS, or 1].
    ///
    /// Each node needs one port per shard, so with several shards the nodes' ports are further apart. The output shows
    /// the ports.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    pub(crate) shards: Option<u32>,
    /// Store the nodes' data in this directory [default: ~/.local/state/palisade/dev].
    ///
    /// If XDG_STATE_HOME is set, it replaces ~/.local/state in the default.
    #[arg(long, visible_alias = "data-dir", value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Set the base port. Node N listens on PORT + N, and serves the HTTP API on PORT + N + 300.
    #[arg(long, value_name = "PORT", default_value_t = DEFAULT_PORT, value_parser = clap::value_parser!(u16).range(1..=65400))]
    pub(crate) port: u16,
    /// Delete the nodes' data before starting.
    ///
    /// Only Palisade data directories are deleted.
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Require TLS and client certificates.
    ///
    /// The certificates are created in DIR/tls. The output shows which environment variables to export.
    #[arg(long)]
    pub(crate) tls: bool,
    /// Listen on all IPv4 interfaces, so that a container can publish the ports.
    ///
    /// Without --tls, whoever reaches a port can take and release any lock.
    #[arg(long)]
    pub(crate) expose: bool,
    /// Run a single node for tests, on free ports and in a temporary directory.
    ///
    /// When the node is ready, the command prints one line of JSON with the fields `url` and `endpoints`. When stdin is
    /// closed or a signal arrives, the command stops the node and deletes its data. The node ignores all `PALISADE_*`
    /// settings. All temporary clusters have the same ID.
    ///
    /// The line `interrupt` on stdin stops the node, and `resume` starts it again with its data. The command confirms
    /// each with a line of JSON that has the field `state`.
    #[arg(long, conflicts_with_all = ["nodes", "dir", "port", "fresh", "tls", "expose"])]
    pub(crate) temporary: bool,
}

/// Runs the cluster until a signal ends it.
pub(crate) async fn run(global: &Global, args: DevArgs) -> Result<u8, Failure> {
    let logs = global.log.clone().map_or(Logs::Files, Logs::Here);
    if args.temporary {
        return temporary::run(args.shards.unwrap_or(1), &logs).await;
    }
    let shards = shards_asked(args.shards)?.unwrap_or(1);
    let layout = Layout {
        dir: layout::locate(args.dir)?,
        nodes: args.nodes,
        shards,
        port: args.port,
        is_temporary: false,
    };
    if let Some(remark) = usize::try_from(layout.nodes).ok().and_then(advice::even) {
        stdio::say(remark.context("palisade dev"));
    }
    layout.check()?;
    let _claim: File = layout::claim(&layout.dir)?;
    // Directories are made for their ports, so none is made or wiped for ports that cannot be used.
    ports_are_free(&layout).await?;
    if args.fresh {
        layout::wipe(&layout)?;
    }
    layout::prepare(&layout)?;
    let client = args.tls.then(|| tls::turn_on(&layout)).transpose()?;
    match &client {
        Some(dir) => credentials::choose(CredentialFiles::in_dir(dir)),
        None => tls::turn_off(&layout)?,
    }

    let mut ends = Ends::listen()?;
    let what = if matches!(logs, Logs::Files) { "data and logs" } else { "data" };
    let nodes = if layout.nodes == 1 { "node, with its" } else { "nodes, with their" };
    stdio::say(format_args!(
        "palisade dev: starting {} {nodes} {what} in {}",
        layout.nodes,
        layout.dir.display()
    ));
    let http = http::addresses(&layout);
    let settings = if args.expose { Settings::Exposed } else { Settings::Inherited };
    if args.expose && !args.tls {
        stdio::say(match container::is_inside() {
            true => "palisade dev: the nodes accept every client, so publish their ports only on 127.0.0.1",
            false => "palisade dev: warning: other hosts can connect, and take or release any lock",
        });
    } else if !args.expose && container::is_inside() {
        stdio::say(
            "palisade dev: only this container can connect".hint("add --expose, and publish port 7701"),
        );
    }
    let mut nodes = Nodes::start("palisade dev", &layout, &logs, &http, settings);
    let end = tokio::select! {
        end = announce(&layout, &mut nodes, client.as_deref(), &http) => end,
        _ = ends.next() => Ok(0),
    };
    nodes.stop().await;
    end
}

/// Another cluster on our ports would answer in place of ours. Nodes of a `dev` that was killed a
/// moment ago may still be on their way out.
async fn ports_are_free(layout: &Layout) -> Result<(), Failure> {
    let patience = clock::now() + PORTS_PATIENCE;
    for address in layout.addresses() {
        while let Err(error) = TcpListener::bind(address) {
            if clock::now() >= patience {
                let made = layout::made_with(layout);
                let message = format!("cannot listen on {address}: {error}")
                    .hint("stop the cluster that uses this port, or choose another --port")
                    .with_hints(made.iter().map(Diagnostic::message))
                    .with_hints(made.iter().flat_map(Diagnostic::hints));
                return Err(Failure::new(exit::OS, message));
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
    Ok(())
}

/// Says `ready:` when the cluster is, then reports what happens to nodes, for ever.
async fn announce(
    layout: &Layout,
    nodes: &mut Nodes,
    client: Option<&Path>,
    http: &[SocketAddrV4],
) -> Result<u8, Failure> {
    nodes.ready(layout).await?;
    let ready = async {
        // Nobody may be there to read it, or may be late: the nodes run all the same.
        let _ = output::print_aside(format!("ready: {}", layout.endpoints().join(","))).await;
        if let Some(dir) = client {
            stdio::say(format_args!(
                "palisade dev: clients need a certificate: export {}",
                credentials::assignment(dir)
            ));
        }
        // In one line, because whoever sets only one of the two addresses has no default for the other.
        let mut variables = format!("PALISADE_ENDPOINTS={}", layout.endpoints().join(","));
        if !http.is_empty() {
            variables = format!("{variables} {}", http::assignments(http, client));
        }
        stdio::say(format_args!("palisade dev: for clients: export {variables}"));
        let scheme = if client.is_some() { "https" } else { "http" };
        stdio::say(format_args!("palisade dev: web UI: {scheme}://{}/", layout.first_admin_address()));
        stdio::say(format_args!(
            "palisade dev: now try in another terminal: {}",
            first_command(layout, client)
        ));
        stdio::say("palisade dev: press Ctrl-C to stop the nodes; their data is kept");
        std::future::pending::<std::convert::Infallible>().await
    };
    tokio::select! {
        never = ready => match never {},
        never = nodes.watch() => match never {},
    }
}

/// What to try first, as this program was called.
fn first_command(layout: &Layout, client: Option<&Path>) -> String {
    let program = std::env::args().next().unwrap_or_else(|| "palisade".to_owned());
    let program = match container::is_inside() {
        true => format!("docker exec {} palisade", connect::host()),
        false => program,
    };
    let endpoints = match (layout.port, layout.shards) {
        (DEFAULT_PORT, 1) => String::new(),
        _ => format!(" --endpoints {}", layout.endpoints().join(",")),
    };
    let option = |dir| format!(" --credentials {}", shell::quoted(&shell::absolute(dir)));
    let credentials = client.map(option).unwrap_or_default();
    format!("{program}{endpoints}{credentials} lock --advisory demo -- echo mine")
}
