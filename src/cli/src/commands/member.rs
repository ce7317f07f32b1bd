//! `member`: who belongs to the cluster, and who comes and goes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use clap::{Args, Subcommand};
use palisade_client::{CallError, Client, ClusterReport, LogIndex, MemberRow, NodeId, Refusal, Suffrage};
use palisade_datadir::join::{Newcomer, join};
use palisade_os::clock;
use palisade_types::address;
use palisade_types::time::Span;
use palisade_wal::IDENTITY_FILE;
use serde_json::json;

use super::node::warn_unless_servable;
use super::operator::operator_of;
use crate::args::{Global, Why};
use crate::connect;
use crate::dev::layout::format_failure;
use crate::exit::{self, Failure};
use crate::output::progress::Progress;
use crate::output::{Output, remark};

/// How often a learner that is behind is looked at …
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// … and after how many looks it is said again.
const SAY_EVERY: u32 = 10;
/// How long a request may take that is sent as the time runs out.
const LAST_CALL: Duration = Duration::from_secs(2);

#[derive(Args, Debug)]
pub(crate) struct MemberArgs {
    #[command(subcommand)]
    pub(crate) verb: MemberVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum MemberVerb {
    /// List the nodes, whether they vote, and how far behind they are.
    List,
    /// Add a node. Run this on its host.
    ///
    /// It creates the node's directory. The node joins as a learner, which receives the log and does not
    /// vote. The command can be repeated.
    Add(MemberAddArgs),
    /// Record the new address of a node.
    ///
    /// Clients and nodes that join later know only this address. Nodes also try the addresses in their
    /// palisade.toml.
    Move {
        /// The member, and where the others and clients reach it.
        #[arg(value_name = "ID=HOST:PORT")]
        node: String,
        #[command(flatten)]
        why: Why,
    },
    /// Make a learner a voter once it has caught up.
    Promote {
        /// The learner.
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        node: u32,
        #[command(flatten)]
        why: Why,
    },
    /// Remove a node permanently. Its number cannot be reused.
    Remove {
        /// The member.
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        node: u32,
        #[command(flatten)]
        why: Why,
    },
    /// Replace a voter with a learner once that has caught up.
    ///
    /// The old node is removed permanently.
    Replace {
        /// The voter that goes.
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        old: u32,
        /// The learner that votes from then on.
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        new: u32,
        #[command(flatten)]
        why: Why,
    },
}

#[derive(Args, Debug)]
pub(crate) struct MemberAddArgs {
    /// The node's number and address. The number must be above all earlier ones.
    #[arg(value_name = "ID=HOST:PORT")]
    pub(crate) node: String,
    /// The data directory: missing, empty, or left by an interrupted `member add`.
    pub(crate) dir: PathBuf,
    /// Where the node listens [default: its address].
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: Option<std::net::SocketAddr>,
    /// Allow listening beyond loopback without requiring TLS.
    #[arg(long)]
    pub(crate) insecure: bool,
    #[command(flatten)]
    pub(crate) why: Why,
}

pub(crate) async fn run(global: &Global, args: MemberArgs) -> Result<u8, Failure> {
    let client = connect::client(global)?;
    match args.verb {
        MemberVerb::List => list(global, &client).await,
        MemberVerb::Add(args) => add(global, &client, &args).await,
        MemberVerb::Move { node, why } => relocate(global, &client, &node, &why).await,
        MemberVerb::Promote { node, why } => {
            let what = format!("node {node} votes");
            change(global, &client, &why, Some(node), None, &what).await
        }
        MemberVerb::Remove { node, why } => {
            let what = format!("node {node} has left for ever: stop it, and delete its directory");
            change(global, &client, &why, None, Some(node), &what).await
        }
        MemberVerb::Replace { old, new, why } => {
            let what = format!(
                "node {new} votes in the place of node {old}, which has left for ever: stop that one, and delete its \
                 directory"
            );
            change(global, &client, &why, Some(new), Some(old), &what).await
        }
    }
}

async fn report(client: &Client) -> Result<ClusterReport, Failure> {
    Ok(client.members().await.map_err(|e| connect::failure(&e))?.value)
}

async fn list(global: &Global, client: &Client) -> Result<u8, Failure> {
    let report = report(client).await?;
    let mut out = Output::new(global.json);
    for row in &report.members {
        let leads = report.leader == Some(row.member.node);
        out.line(|| row_json(row, leads), || row_text(row, leads))?;
    }
    out.flush()?;
    Ok(0)
}

fn votes(suffrage: Suffrage) -> &'static str {
    match suffrage {
        Suffrage::Learner => "learner",
        Suffrage::Voter => "voter",
        Suffrage::Incoming => "coming in",
        Suffrage::Outgoing => "going",
    }
}

fn row_json(row: &MemberRow, leads: bool) -> serde_json::Value {
    json!({
        "node": row.member.node.0,
        "address": row.member.address.as_str(),
        "suffrage": votes(row.member.suffrage),
        "leads": leads,
        "behind": row.behind,
        "answers": row.answers,
        "incarnation": row.member.incarnation.to_string(),
    })
}

fn row_text(row: &MemberRow, leads: bool) -> String {
    let state = match (leads, row.behind, row.answers) {
        (true, ..) => "leads".to_owned(),
        // Only a leader knows.
        (false, None, _) => String::new(),
        (false, Some(behind), false) => format!("does not answer; {behind} commands behind"),
        (false, Some(behind), true) => format!("{behind} commands behind"),
    };
    let member = &row.member;
    format!("node {:<4} {:<28} {:<10} {state}", member.node, member.address.as_str(), votes(member.suffrage))
}

/// Reads `ID=HOST:PORT`.
fn node_at(text: &str) -> Result<(u32, &str), Failure> {
    let (node, address) = text
        .split_once('=')
        .and_then(|(id, address)| Some((id.trim().parse().ok()?, address.trim())))
        .ok_or_else(|| Failure::usage(format!("{text:?} does not read ID=HOST:PORT")))?;
    address::check(address).map_err(|why| Failure::usage(format!("the address {address:?}: {why}")))?;
    Ok((node, address))
}

/// Writes into the log where a member is reached.
async fn relocate(global: &Global, client: &Client, place: &str, why: &Why) -> Result<u8, Failure> {
    let (node, address) = node_at(place)?;
    let find = |report: ClusterReport| report.members.into_iter().find(|row| row.member.node.0 == node);
    let Some(row) = find(report(client).await?) else {
        let unknown = Refusal::Members(palisade_client::MembersError::Unknown(NodeId(node)));
        return Err(connect::failure(&CallError::Refused(unknown)));
    };
    if row.member.address.as_str() == address {
        remark(&format!("node {node} is known at {address} already"));
        return Ok(0);
    }
    let operator = operator_of(client, &why.by)?;
    let done = operator.add_member(NodeId(node), row.member.incarnation, address, &why.reason).await;
    let action = done.map_err(|e| connect::failure(&e))?;
    // A leader of an older build takes it for the repeat of an addition.
    if find(report(client).await?).is_none_or(|row| row.member.address.as_str() != address) {
        let why =
            format!("node {node} is not known at {address}: the build of the leader is too old for that");
        return Err(Failure::new(exit::REFUSED, why));
    }
    let mut out = Output::new(global.json);
    out.line(
        || json!({ "action": action.0, "node": node, "address": address }),
        || format!("node {node} is reached at {address} (action {action})"),
    )?;
    out.flush()?;
    Ok(0)
}

/// The addresses of the voters other than `but`, at which a newcomer finds the cluster.
pub(crate) fn voters_but(report: &ClusterReport, but: Option<NodeId>) -> BTreeMap<NodeId, String> {
    let voter = |row: &&MemberRow| row.member.suffrage != Suffrage::Learner && Some(row.member.node) != but;
    report.members.iter().filter(voter).map(|r| (r.member.node, r.member.address.to_string())).collect()
}

/// Makes the directory of a new member and adds it as a learner.
async fn add(global: &Global, client: &Client, args: &MemberAddArgs) -> Result<u8, Failure> {
    let (node, address) = node_at(&args.node)?;
    let report = report(client).await?;
    let voters = voters_but(&report, Some(NodeId(node)));
    let newcomer = Newcomer {
        node: NodeId(node),
        address: address.to_owned(),
        listen: args.listen,
        insecure: args.insecure,
    };
    // Before anything is written: a number that was given makes a new directory of no use.
    let is_repeated = args.dir.join(IDENTITY_FILE).exists();
    let member = report.members.iter().find(|row| row.member.node == newcomer.node).filter(|_| is_repeated);
    if let Some(there) = member.map(|row| &row.member.address).filter(|there| there.as_str() != address) {
        let why = format!(
            "node {node} is a member already, at {there}: if it has moved, say `palisade member move {node}={address}`"
        );
        return Err(Failure::new(exit::REFUSED, why));
    }
    if newcomer.node <= report.highest && member.is_none() {
        let used = Refusal::Members(palisade_client::MembersError::Used(report.highest));
        let (dir, next) = (args.dir.display(), report.highest.0.saturating_add(1));
        return Err(match is_repeated {
            false => connect::failure(&CallError::Refused(used)),
            true => Failure::new(
                exit::REFUSED,
                format!(
                    "node {node} has left the cluster for ever, and {dir} was its directory: take another number and another \
                     directory, as in `palisade member add {next}={address} NEW_DIR`"
                ),
            ),
        });
    }
    let identity = join(&args.dir, &report.charter, &voters, &newcomer).map_err(|e| format_failure(&e))?;
    let operator = operator_of(client, &args.why.by)?;
    let done = operator.add_member(newcomer.node, identity.incarnation, address, &args.why.reason).await;
    let action = done.map_err(|e| connect::failure(&e))?;
    warn_unless_servable(&args.dir);
    let (dir, mut out) = (args.dir.display(), Output::new(global.json));
    out.line(
        || json!({ "action": action.0, "node": node, "dir": dir.to_string(), "incarnation": identity.incarnation.to_string() }),
        || format!(
            "{dir}: node {node} of {}, which learns and does not vote yet (action {action}). Start it with `palisade serve \
             {dir}`, then `palisade member promote {node}`, or `replace OLD {node}`",
            identity.cluster_name
        ),
    )?;
    out.flush()?;
    Ok(0)
}

/// Changes who votes. Waits for whoever is to vote until it has nearly all of the log; until then nothing is on
/// record. Only a `--timeout` that was given limits that wait: a large state takes longer than the default.
async fn change(
    global: &Global,
    client: &Client,
    why: &Why,
    come: Option<u32>,
    go: Option<u32>,
    what: &str,
) -> Result<u8, Failure> {
    let operator = operator_of(client, &why.by)?;
    let began = clock::now();
    let left = || match global.timeout_given {
        true => global.timeout.saturating_sub(clock::now().since(began)),
        false => Duration::MAX,
    };
    let mut looks = 0;
    let state = Arc::new(Mutex::new("asking the leader".to_owned()));
    let shown = Arc::clone(&state);
    let progress = Progress::show(move || shown.lock().unwrap_or_else(PoisonError::into_inner).clone());
    let action: LogIndex = loop {
        let asked = operator.change_voters(come.map(NodeId), go.map(NodeId), &why.reason);
        let answer = tokio::time::timeout(left().max(LAST_CALL), asked).await;
        match answer.map_err(|_| connect::outage(global.timeout))? {
            Ok(action) => break action,
            Err(CallError::Refused(refusal @ Refusal::NotCaughtUp { node, behind, answers })) => {
                if left().is_zero() {
                    let waited = Span::from(global.timeout);
                    let message =
                        format!("{refusal}; gave up after {waited} (--timeout), and nothing has changed");
                    return Err(Failure::new(exit::REFUSED, message));
                }
                let how = if answers { "catches up" } else { "does not answer yet" };
                *state.lock().unwrap_or_else(PoisonError::into_inner) =
                    format!("node {node} {how}: {behind} commands behind; Ctrl-C changes nothing");
                if looks % SAY_EVERY == 0 && !progress.is_shown() {
                    remark(&format!("{refusal}; waiting (Ctrl-C gives up, and nothing has changed)"));
                }
                looks += 1;
                tokio::time::sleep(LOOK_EVERY.min(left())).await;
            }
            Err(error) => return Err(connect::failure(&error)),
        }
    };
    drop(progress);
    let mut out = Output::new(global.json);
    // The client has followed the change; one that starts later knows only what it is told. Without an answer that
    // is left out: what was asked for is done.
    let endpoints: Vec<String> = match tokio::time::timeout(left().max(LAST_CALL), client.members()).await {
        Ok(Ok(report)) => report.value.members.iter().map(|row| row.member.address.to_string()).collect(),
        _ => Vec::new(),
    };
    let later = match endpoints.is_empty() {
        true => String::new(),
        false => format!("\nclients that start from now on: PALISADE_ENDPOINTS={}", endpoints.join(",")),
    };
    out.line(
        || json!({ "action": action.0, "come": come, "go": go, "endpoints": endpoints }),
        || format!("{what} (action {action}){later}"),
    )?;
    out.flush()?;
    Ok(0)
}
