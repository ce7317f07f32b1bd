//! From the global flags to a client, and from its errors to exit codes.

pub(crate) mod advice;
pub(crate) mod credentials;
pub(crate) mod endpoint_status;
pub(crate) mod outage;
pub(crate) mod shards;

use std::time::Duration;

use palisade_client::{
    CallError, Client, ClientConfig, ClusterId, ClusterIdentity, ConnectError, Refusal, TakeOverCause,
};
use palisade_os::stdio;
use palisade_types::time::Span;
use palisade_types::{BadRequestKind, Explain};
use tracing_subscriber::EnvFilter;

use crate::args::LogFormat;
use crate::args::{Global, variable};
use crate::exit::{self, Failure};
use crate::process::{self, nesting};

/// Holds the id of the only cluster that may be used. A command under a lock inherits it like any other variable.
pub(super) const CLUSTER: &str = "PALISADE_CLUSTER_ID";

/// `off` makes a command keep no standbys.
const STANDBYS: &str = "PALISADE_STANDBYS";

/// How often it is said that we still wait.
const STILL_WAITING: Duration = Duration::from_secs(10);

/// So long whoever sits at a terminal is left without a word.
pub(super) const SILENCE: Duration = Duration::from_secs(1);
/// How long a node may take to say that it is there, when a client has had time to find it.
const GLANCE: Duration = Duration::from_millis(500);

/// Starts logging on stderr, as the flags say, or else with the filter `usual`.
pub(crate) fn start_log(global: &Global, usual: &str) {
    // The parser prints what it ignores, which must stay on one line.
    let filter = global.log.as_deref().map_or(usual, str::trim).replace(['\n', '\r'], " ");
    let filter = EnvFilter::builder().parse_lossy(filter);
    // A second subscriber in one process is a test's business.
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| stdio::Stderr);
    let _ = match global.log_format {
        LogFormat::Text => lines.try_init(),
        LogFormat::Json => lines.json().flatten_event(true).try_init(),
    };
}

/// A client for the endpoints of the flags; its calls give up after `--timeout`.
///
/// # Errors
/// With 64 for endpoints or a cluster id that are malformed.
pub(crate) fn client(global: &Global) -> Result<Client, Failure> {
    client_for(global, CLUSTER)
}

/// A client like [`client`] for the cluster whose id is in the variable `named_by`.
pub(super) fn client_for(global: &Global, named_by: &str) -> Result<Client, Failure> {
    let mut config = config(global, named_by)?;
    config.call_timeout = global.timeout;
    config.parent_owners = nesting::parent_owners(&host());
    let client = start(config)?;
    if process::shows_stderr() {
        tokio::spawn(say_what_is_tried(client.clone(), global.endpoints.join(", "), global.timeout));
    }
    Ok(client)
}

/// Tells whoever sits at a terminal why nothing happens, unless something has by then.
async fn say_what_is_tried(client: Client, endpoints: String, within: Duration) {
    tokio::time::sleep(SILENCE).await;
    let has_leader = async {
        match client.status().await {
            Ok(status) => status.leader.is_some(),
            Err(error) => error.is_not_allowed() && client.whoami().await.is_ok(),
        }
    };
    if tokio::time::timeout(GLANCE, has_leader).await != Ok(true) {
        let within = Span::from(within);
        stdio::say(format_args!(
            "palisade: no leader has answered yet; trying {endpoints} for up to {within} (press Ctrl-C to cancel)"
        ));
    }
}

/// A client like [`client`] that prints nothing and has its own timeout.
pub(crate) fn quiet_client(global: &Global, timeout: Duration) -> Result<Client, Failure> {
    let mut config = config(global, CLUSTER)?;
    config.call_timeout = timeout;
    start(config)
}

/// The format and the ID of the cluster that [`CLUSTER`] names. A malformed one names none: no client is made then.
pub(crate) type Meant = (Option<ClusterId>, Option<ClusterIdentity>);

pub(crate) fn meant(global: &Global) -> Meant {
    config(global, CLUSTER).map_or((None, None), |config| (config.cluster, config.identity))
}

/// The endpoints, cluster and credentials of the flags, for what makes its own connections.
pub(crate) fn settings(global: &Global) -> Result<ClientConfig, Failure> {
    let mut config = config(global, CLUSTER)?;
    config.credentials = credentials::chosen()?;
    Ok(config)
}

fn config(global: &Global, named_by: &str) -> Result<ClientConfig, Failure> {
    if !global.endpoints_given {
        ClientConfig::check_default().map_err(Failure::usage)?;
    }
    let mut config = unpinned(&global.endpoints);
    config.standbys = wants_standbys()?;
    match variable(named_by).filter(|id| !id.trim().is_empty()) {
        Some(id) => config.only_cluster(&id).map_err(|e| Failure::usage(e.context(named_by))),
        None => Ok(config),
    }
}

/// Commands decide themselves whether [`CLUSTER`] applies.
pub(crate) fn unpinned(endpoints: impl IntoIterator<Item = impl Into<String>>) -> ClientConfig {
    let mut config = ClientConfig::new(endpoints);
    config.reads_environment = false;
    config
}

fn wants_standbys() -> Result<bool, Failure> {
    let Some(text) = variable(STANDBYS).filter(|text| !text.trim().is_empty()) else { return Ok(true) };
    palisade_datadir::config::flag(text.trim()).ok_or_else(|| {
        Failure::usage(format!("invalid {STANDBYS} value {text:?}").hint("set it to on or off"))
    })
}

/// A client that asks one node, in each of its shards, whichever cluster it belongs to.
pub(crate) fn client_of_node(endpoint: &str, timeout: Duration) -> Result<Client, Failure> {
    let mut config = unpinned([endpoint]);
    (config.call_timeout, config.seeks_shards, config.checks_endpoints) = (timeout, false, false);
    start(config)
}

/// A client that uses only those of the endpoints that belong to this cluster.
pub(crate) fn client_in(
    cluster: ClusterId,
    endpoints: Vec<String>,
    timeout: Duration,
) -> Result<Client, Failure> {
    let mut config = unpinned(endpoints);
    config.call_timeout = timeout;
    config.cluster = Some(cluster);
    start(config)
}

fn start(mut config: ClientConfig) -> Result<Client, Failure> {
    config.credentials = credentials::chosen()?;
    // A command never blocks its runtime, so it needs no thread for its leases.
    config.uses_callers_runtime = true;
    Client::connect(config).map_err(|e| {
        let code = if matches!(e, ConnectError::Config(_)) { exit::USAGE } else { exit::OS };
        Failure::new(code, e)
    })
}

/// Returns once a leader of this cluster answers a linearizable read. Says on stderr, now and then and under this
/// name, what is missing.
///
/// # Errors
/// When the cluster answers what no waiting helps against.
pub(crate) async fn until_usable(
    name: &str,
    endpoints: Vec<String>,
    cluster: ClusterId,
) -> Result<(), Failure> {
    let client = client_in(cluster, endpoints, STILL_WAITING)?;
    loop {
        match client.locks(None, 1).await {
            Ok(_) => return Ok(()),
            // A node judges the read only when the leader has confirmed it.
            Err(e) if e.is_not_allowed() => return Ok(()),
            Err(e) if e.is_final() => return Err(failure(&e)),
            Err(e) => stdio::say(e.context(format!("{name}: the cluster is not usable yet"))),
        }
    }
}

/// What this host calls itself: for owners and operators that were given no name.
pub(crate) fn host() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The failure that a failed call is, with what to do next.
pub(crate) fn failure(error: &CallError) -> Failure {
    failure_saying(error, advice::text(error))
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        failure(&error)
    }
}

/// The same as [`failure`] in other words.
pub(crate) fn failure_saying(error: &CallError, message: impl Explain) -> Failure {
    let failure = Failure::new(code(error), message);
    match advice::outage(error) {
        Some(last) => failure.in_outage(last),
        None => failure,
    }
}

/// The failure of a change that has a guard. `retry` says how to repeat the change if its result is unknown.
pub(crate) fn change_failure(error: &CallError, prefix: &str, retry: &str) -> Failure {
    match error {
        CallError::Refused(Refusal::BadRequest { reason }) if !error.is_not_allowed() => {
            Failure::new(exit::REFUSED, prefix.append(reason))
        }
        _ if error.is_final() => failure(error),
        _ => failure_saying(error, advice::text(error).hint(retry)),
    }
}

/// That nothing usable has answered for so long.
pub(crate) fn outage(waited: Duration) -> Failure {
    Failure::new(exit::UNAVAILABLE, advice::unusable(waited)).in_outage("no answer")
}

/// The exit code for a failed call.
pub(crate) fn code(error: &CallError) -> u8 {
    match error {
        _ if error.is_not_allowed() => exit::NOT_ALLOWED,
        CallError::Refused(refusal) if refusal.bad_request_kind() == Some(BadRequestKind::Disruptive) => {
            exit::REFUSED
        }
        CallError::Refused(refusal) if refusal.bad_request_kind() == Some(BadRequestKind::SlotForgotten) => {
            exit::FORGOTTEN
        }
        CallError::Refused(refusal) if refusal.bad_request_kind() == Some(BadRequestKind::NotReserved) => {
            exit::LOST
        }
        CallError::TakeOver(error) => match error.cause() {
            TakeOverCause::Superseded => exit::LOST,
            TakeOverCause::Unavailable => exit::UNAVAILABLE,
            TakeOverCause::NotAllowed => exit::NOT_ALLOWED,
            _ => exit::CONFIG,
        },
        CallError::Name { .. } | CallError::Beyond { .. } | CallError::Namesakes { .. } => exit::USAGE,
        CallError::Refused(Refusal::ClassMismatch { .. } | Refusal::BadRequest { .. }) => exit::USAGE,
        CallError::Refused(
            Refusal::NotHeld { .. }
            | Refusal::InUse
            | Refusal::OwnedByOther { .. }
            | Refusal::NotAtEpoch { .. }
            | Refusal::NotAVoter { .. }
            | Refusal::OtherTerm { .. }
            | Refusal::NotHandedOver { .. }
            | Refusal::NotYet { .. }
            | Refusal::Members(_)
            | Refusal::NotCaughtUp { .. }
            | Refusal::SessionEnded { .. },
        ) => exit::REFUSED,
        CallError::Refused(refusal) if refusal.is_final() => exit::SOFTWARE,
        CallError::Authentication(_) => exit::NOT_ALLOWED,
        CallError::Config(_) => exit::CONFIG,
        CallError::Stopped => exit::SOFTWARE,
        _ => exit::UNAVAILABLE,
    }
}

#[cfg(test)]
mod tests {
    use palisade_client::{Cause, Class, Epoch, LostReason, MembersError, Outcome, Revision, SessionId};
    use palisade_types::{NodeId, Ticket};

    use super::*;

    #[test]
    fn every_failed_call_has_its_status() {
        let session = SessionId::default();
        let (asked, last) = (Epoch(1), Epoch(2));
        let what = String::new();
        let refusals = [
            (Refusal::ClassMismatch { has: Class::Advisory }, exit::USAGE),
            (Refusal::BadRequest { reason: "".into() }, exit::USAGE),
            (Refusal::NotHeld { asked, last }, exit::REFUSED),
            (Refusal::NotAtEpoch { asked, last }, exit::REFUSED),
            (Refusal::not_allowed("no"), exit::NOT_ALLOWED),
            (Refusal::InUse, exit::REFUSED),
            (Refusal::OwnedByOther { session, owner: None }, exit::REFUSED),
            (Refusal::SessionEnded { session, cause: Cause::Forgotten }, exit::REFUSED),
            (Refusal::Members(MembersError::UnderWay), exit::REFUSED),
            (Refusal::NotCaughtUp { node: NodeId(4), behind: 20_000, answers: true }, exit::REFUSED),
            (Refusal::Busy { retry_after_ms: 1 }, exit::UNAVAILABLE),
            (Refusal::QuotaExceeded { what: what.clone(), limit: 1 }, exit::UNAVAILABLE),
            (Refusal::DiskFull { node: NodeId(1) }, exit::UNAVAILABLE),
            (Refusal::SessionFull { what, limit: 1 }, exit::UNAVAILABLE),
            (Refusal::TicketMismatch { ticket: Ticket(1) }, exit::SOFTWARE),
            (Refusal::TicketFinished { ticket: Ticket(1), outcome: Outcome::Denied }, exit::SOFTWARE),
            (Refusal::ClusterReset, exit::SOFTWARE),
        ];
        for (refusal, code_of_it) in refusals {
            let error = CallError::Refused(refusal);
            assert_eq!(code(&error), code_of_it, "{error}");
        }
        let last = "".into();
        assert_eq!(code(&CallError::Unavailable { waited: Duration::ZERO, last }), exit::UNAVAILABLE);
        assert_eq!(code(&CallError::Stopped), exit::SOFTWARE);
        assert_eq!(code(&CallError::Beyond { asked: Revision(2), end: Revision(1) }), exit::USAGE);
        // Before anything was given, so nothing was lost, and the command has not run.
        assert_eq!(code(&CallError::SessionLost(LostReason::DeadlinePassed)), exit::UNAVAILABLE);
    }
}
