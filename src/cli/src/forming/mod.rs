//! `serve` prepares its own directory from the environment (docs/deploy/containers.md).
//!
//! A directory that has not taken part asks the peers first. If they have a cluster, it may replace a member
//! (`replace`). Otherwise an empty directory waits until an operator begins a cluster (`begin`).

mod begin;
mod environment;
mod replace;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use palisade_client::{ClusterReport, CredentialFiles, MemberRow, Suffrage};
use palisade_datadir::config::{Config, NodeConfig, Security};
use palisade_datadir::directory::{self, DirectoryError, peek_identity};
use palisade_datadir::format::{FormatError, format};
use palisade_datadir::volume::{self, Volume};
use palisade_server::{Pending, ServeError, Startup};
use palisade_types::{Diagnostic, Explain, NodeId};
use palisade_wal::{IDENTITY_FILE, Identity};
use tokio::runtime::Runtime;

pub(crate) use self::begin::refuse_if_begun;
pub(crate) use self::environment::{INSECURE, LISTEN, PEERS, complete};
use self::environment::{NAME, REPLACE, SHARDS, SUSPENDED, Wanted};
use crate::args::Global;
use crate::connect::credentials;
use crate::connect::endpoint_status::{self, Survey};
use crate::container;
use crate::exit::{self, Failure};
use crate::output::remark;

/// How long a peer may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long DNS may take before that. A resolver gives each of its servers five seconds.
const NAMES_WITHIN: Duration = Duration::from_secs(12);
/// The pause between two attempts.
const TRY_EVERY: Duration = Duration::from_millis(300);

/// Why an attempt has not succeeded.
enum Halt {
    /// A later attempt may.
    Wait(Diagnostic),
    /// The process ends.
    Fail(Failure),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Halt {
        Halt::Fail(failure)
    }
}

/// Returns once the directory can be served. The last step of a replacement goes on beside the node.
pub(crate) fn prepare(global: &Global, dir: &Path, startup: &mut Startup) -> Result<(), Failure> {
    if environment::is_suspended()? {
        return suspend(global, dir, startup);
    }
    if let Some(peers) = environment::founders(dir) {
        let found = volume::examine(dir).map_err(unusable)?;
        if found != Volume::Used {
            form(global, dir, &found, &Wanted::read(dir, &peers)?, startup)?;
        }
    }
    if let (Ok(Some(asked)), Ok(Identity { shards, .. })) = (environment::shards(), peek_identity(dir))
        && asked != shards
    {
        remark(
            format!("warning: {SHARDS} is {asked}, but this cluster's shard count is {shards}")
                .hint("to add shards, restore from a backup"),
        );
    }
    replace::promote_in_background(dir, startup.pending())
}

/// Answers the probes of a container until a signal ends the process, and writes nothing.
fn suspend(global: &Global, dir: &Path, startup: &mut Startup) -> Result<(), Failure> {
    let NodeConfig { base: Config { listen, log, .. }, security, .. } = match environment::founders(dir) {
        Some(peers) => Wanted::read(dir, &peers)?.config,
        None => NodeConfig::read(dir).map_err(refusal)?,
    };
    startup.secure(dir, &security).map_err(serve_failure)?;
    let why = format!("suspended by {SUSPENDED}").hint("finish the restore, or remove that variable");
    startup.pending().set(&why);
    startup.show(listen, global.log.as_deref().unwrap_or(&log)).map_err(serve_failure)?;
    tracing::warn!("{why}");
    loop {
        std::thread::park();
    }
}

/// How many shards a new cluster is to have, if the option or else the environment says.
pub(crate) fn shards_asked(option: Option<u32>) -> Result<Option<u32>, Failure> {
    option.map_or_else(environment::shards, |count| Ok(Some(count)))
}

/// The configuration and the number that a node with an empty directory would get.
pub(crate) fn planned(dir: &Path) -> Result<Option<(NodeConfig, NodeId)>, Failure> {
    let Some(peers) = environment::founders(dir).filter(|_| !dir.join(IDENTITY_FILE).exists()) else {
        return Ok(None);
    };
    volume::examine(dir).map_err(unusable)?;
    Wanted::read(dir, &peers).map(|wanted| Some((wanted.config, wanted.spec.node)))
}

fn form(
    global: &Global,
    dir: &Path,
    found: &Volume,
    wanted: &Wanted,
    startup: &mut Startup,
) -> Result<(), Failure> {
    let NodeConfig { base: Config { listen, log, .. }, security, .. } = match found {
        Volume::Unused(identity) => {
            check_same(dir, identity, wanted)?;
            NodeConfig::read(dir).map_err(refusal)?
        }
        _ => wanted.config.clone(),
    };
    startup.secure(dir, &security).map_err(serve_failure)?;
    act_as_node(dir, &security);
    let pending = startup.pending();
    pending.set("forming: asking the peers whether the cluster exists");
    startup.show(listen, global.log.as_deref().unwrap_or(&log)).map_err(serve_failure)?;
    let mut exists = false;
    let runtime = runtime()?;
    let done = runtime.block_on(persist(&pending, async || attempt(dir, wanted, startup, &mut exists).await));
    runtime.shutdown_background();
    if !exists {
        startup.start_again_if_rejected();
    }
    done
}

/// Makes the clients of this process show the node's certificate, if it has one.
fn act_as_node(dir: &Path, security: &Security) {
    let Some(own) = &security.files else { return };
    let mut files = CredentialFiles::default();
    files.authorities = Some(dir.join(own.peer_authorities.as_ref().unwrap_or(&own.authorities)));
    (files.certificate, files.key) = (Some(dir.join(&own.certificate)), Some(dir.join(&own.key)));
    credentials::choose(files);
}

/// A founder that was formatted with other values would wait for ever for peers that refuse it.
fn check_same(dir: &Path, identity: &Identity, wanted: &Wanted) -> Result<(), Failure> {
    let spec = &wanted.spec;
    let is_same = match identity.is_founder() {
        true => identity.cluster == spec.cluster_id() && identity.node == spec.node,
        false => identity.cluster_name == spec.cluster,
    };
    if is_same {
        return Ok(());
    }
    Err(refusal(
        format!(
            "{} was formatted as node {} of {}, but the environment now has a different cluster name, node \
             ID, peer list or shard count",
            dir.display(),
            identity.node,
            identity.cluster_name
        )
        .hint(
            "set the variables to their earlier values, or empty the directory. The node has never taken \
             part in a cluster, so no data is lost",
        ),
    ))
}

/// Asks the peers and acts on their answers. Sets `exists` to whether the cluster is known to exist.
async fn attempt(dir: &Path, wanted: &Wanted, startup: &Startup, exists: &mut bool) -> Result<(), Halt> {
    let survey = ask_peers(wanted).await?;
    let found = examine(dir)?;
    match &found {
        Volume::Empty => {}
        Volume::Unused(identity) => check_same(dir, identity, wanted)?,
        // It was restored meanwhile.
        Volume::Used => return Ok(()),
    }
    *exists = volume::is_replacing(dir)
        || survey.cluster.is_some()
        || survey.answers().any(|status| status.cluster.is_some())
        // Only a cluster has an access document.
        || survey.refusals().next().is_some();
    if !*exists {
        if found == Volume::Empty {
            begin::invitation(dir, &wanted.spec, &survey).map_err(Halt::Wait)?;
            format(dir, &wanted.spec).map_err(unless_written)?;
            tracing::info!(node = %wanted.spec.node, "formatted, because an initial member is waiting for this node");
        }
        return Ok(());
    }
    if let Some(mixture) = survey.mixture() {
        return Err(Halt::Wait(mixture.into()));
    }
    let Some(report) = &survey.cluster else {
        let why = survey
            .refusals()
            .next()
            .map(|error| error.context(" (listing them needs the `members` permission)"));
        return Err(Halt::Wait(
            "the cluster exists, but no peer has listed its members".append(why.unwrap_or_default()),
        ));
    };
    let (name, address) = (&report.charter.name, wanted.address());
    if *name != wanted.spec.cluster {
        let own = &wanted.spec.cluster;
        return Err(refusal(
            format!("the peers in {PEERS} belong to the cluster {name}, but {NAME} is {own}")
                .hint("correct one of the two variables"),
        )
        .into());
    }
    let found = match found {
        // It was formatted by mistake, and must not lead empty nodes into a new cluster later.
        Volume::Unused(identity)
            if identity.is_founder()
                && !report.charter.founders.contains(&(identity.node, identity.incarnation)) =>
        {
            volume::discard(dir).map_err(unusable)?;
            Volume::Empty
        }
        found => found,
    };
    match &found {
        // The others finished forming while this founder was down.
        Volume::Unused(identity) if identity.is_founder() && is_member(report, identity) => Ok(()),
        _ if wanted.may_replace => {
            replace::enter(dir, &found, wanted, startup, &survey, &report.charter).await
        }
        _ => Err(Halt::Fail(refusal(
            format!("the cluster {name} exists, but {} has none of its data", dir.display()).hint(format!(
                "if the volume of {address} is not mounted, mount it. If the volume is lost, start with \
                 {REPLACE}=yes, and this node replaces the old member under a new ID"
            )),
        ))),
    }
}

async fn ask_peers(wanted: &Wanted) -> Result<Survey, Failure> {
    palisade_dial::look_up(&wanted.endpoints(), NAMES_WITHIN).await;
    endpoint_status::ask_all(&wanted.endpoints(), ANSWER_WITHIN).await
}

/// What the directory holds, unless `palisade format` or `palisade restore` is writing it beside this process.
fn examine(dir: &Path) -> Result<Volume, Halt> {
    volume::examine(dir).or_else(|_| {
        // Files that are being written look like the remains of a node.
        if let Err(error @ DirectoryError::InUse { .. }) = directory::lock(dir) {
            return Err(unless_written(error.into()));
        }
        volume::examine(dir).map_err(unless_written)
    })
}

/// Waits if another process is writing the directory, or has just done so.
fn unless_written(error: FormatError) -> Halt {
    match error {
        FormatError::Directory(DirectoryError::InUse { .. }) | FormatError::AlreadyFormatted(_) => {
            Halt::Wait("another process is writing the data directory".into())
        }
        other => unusable(other).into(),
    }
}

fn is_member(report: &ClusterReport, identity: &Identity) -> bool {
    report
        .members
        .iter()
        .any(|row| (row.member.node, row.member.incarnation) == (identity.node, identity.incarnation))
}

/// Repeats an attempt until it succeeds or fails for good. The node is not ready meanwhile.
async fn persist(
    pending: &Pending,
    mut attempt: impl AsyncFnMut() -> Result<(), Halt>,
) -> Result<(), Failure> {
    loop {
        match attempt().await {
            Ok(()) => break,
            Err(Halt::Fail(failure)) => return Err(failure),
            Err(Halt::Wait(why)) => {
                if pending.set(why.context("joining")) {
                    tracing::warn!(why = why.to_string(), "waiting to join the cluster");
                }
            }
        }
        tokio::time::sleep(TRY_EVERY).await;
    }
    pending.clear();
    Ok(())
}

fn runtime() -> Result<Runtime, Failure> {
    let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
    built.map_err(|e| Failure::new(exit::OS, format!("cannot start the runtime: {e}")))
}

fn refusal(why: impl Explain) -> Failure {
    Failure::new(exit::CONFIG, why)
}

/// With the status that `serve` has for the same fault.
fn unusable(error: impl Into<FormatError>) -> Failure {
    match error.into() {
        FormatError::Directory(error) => serve_failure(ServeError::Directory(error)),
        other => refusal(other),
    }
}

/// Why a node did not start, with its exit status.
pub(crate) fn serve_failure(error: ServeError) -> Failure {
    let text = match &error {
        ServeError::Directory(error) => container::advised(error),
        other => other.explain(),
    };
    Failure::new(error.exit_code(), text)
}

/// The addresses of the voters other than `but`, at which a newcomer finds the cluster.
pub(crate) fn voters_but(report: &ClusterReport, but: Option<NodeId>) -> BTreeMap<NodeId, String> {
    let voter = |row: &&MemberRow| row.member.suffrage != Suffrage::Learner && Some(row.member.node) != but;
    report.members.iter().filter(voter).map(|r| (r.member.node, r.member.address.to_string())).collect()
}
