//! `doctor`: the host under a node, and who should run on which CPU of it.

use std::path::{Path, PathBuf};

use clap::Args;
use palisade_datadir::config::{self, NodeConfig};
use palisade_datadir::shards::shard_dirs;
use palisade_tuning::{Io, Options, Placement, Report, Topology};
use serde_json::Value;

use crate::args::Global;
use crate::dev::layout;
use crate::exit::Failure;
use crate::output::{self, row::rows};

/// The host should not carry a node as it is.
const NOT_FIT: u8 = 1;

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// The node's data directory, which need not exist yet [default: the directory of `dev`].
    pub(crate) dir: Option<PathBuf>,
    /// Skip the disk benchmark.
    #[arg(long)]
    pub(crate) quick: bool,
}

/// Examines the host and prints what it found.
pub(crate) fn run(global: &Global, args: &DoctorArgs) -> Result<u8, Failure> {
    let dir = layout::locate(args.dir.clone())?;
    let options = Options { measure_disk: !args.quick, ..Options::default() };
    let asked = Io::of_environment().map_err(|why| Failure::usage(format!("{} {why}", Io::VARIABLE)))?;
    // The directory may not be formatted yet.
    let io = asked.or_else(|| Some(NodeConfig::read(&dir).ok()?.io)).unwrap_or_default();
    if dir.join(config::FILE).exists() {
        super::node::warn_unless_servable(&dir);
    }
    let mut report = palisade_tuning::examine_for(&dir, options, io);
    let shards = shard_dirs(&dir).map_or(1, |shards| shards.len());
    report.checks.extend((shards > 1).then(|| palisade_tuning::examine_shards(&dir, shards)));
    // A core for each. Whether socket cores pay depends on the clients, not on the host.
    let placement =
        Topology::of_host().map(|host| palisade_tuning::plan(&host.cores, &host.siblings, shards, false));
    let text = format!("{report}{}", placement.as_ref().map(cores).unwrap_or_default());
    output::print(global, DoctorJson::new(&report, &dir, placement), text)?;
    Ok(if report.is_fit() { 0 } else { NOT_FIT })
}

rows! {
    struct DoctorJson(report: &Report, dir: &Path, placement: Option<Placement>) {
        dir: String = dir.display().to_string(),
        placement: Option<Placement> = placement,
        ..report: Value = report.to_json(),
    }
}

fn cores(placement: &Placement) -> String {
    let cores = placement.cores();
    let value = if cores.is_empty() { "cores = []".to_owned() } else { format!("cores = {cores:?}") };
    format!("placement: {value} in palisade.toml ({})", placement.why)
}
