//! `observe`: prints who leads an election and what the leader says, one line each, until it is signalled.

use clap::Args;
use palisade_client::{Client, Cursor, Leader, Listing, ObserveError, Observed, Observer};
use palisade_types::Explain;

use super::lookalikes::Lookalikes;
use super::watch;
use crate::args::Global;
use crate::connect;
use crate::exit::{self, Failure};
use crate::output::row::rows;
use crate::output::{self, BytesJson, bytes_text};

#[derive(Args, Debug)]
pub(crate) struct ObserveArgs {
    /// The name of the election.
    pub(crate) name: String,
    /// Resume after this cursor, without printing the current state first.
    #[arg(long, value_name = "CURSOR")]
    pub(crate) from: Option<String>,
}

/// Observes until signalled.
pub(crate) async fn run(global: &Global, args: &ObserveArgs) -> Result<u8, Failure> {
    let from = args.from.as_deref().map(str::parse::<Cursor>).transpose();
    let from = from.map_err(|e| Failure::usage(e.context("--from")))?;
    let client = connect::client(global)?;
    let request = client.observe(&args.name);
    let request =
        request.map_err(|e| Failure::usage(format!("invalid election name {:?}: {e}", args.name)))?;
    let mut observer = match from {
        Some(cursor) => request.after(cursor),
        None => request.every_change(),
    }
    .start();
    let mut next = first(&client, &mut observer).await?;
    if next.as_ref().is_ok_and(|told| told.leader.is_none()) {
        Lookalikes::new(global, &client).say_if_value(&args.name).await;
    }
    loop {
        let told = next.map_err(|e| failure(&e))?;
        output::print(global, ObservedJson::new(&args.name, &told), as_text(&args.name, &told))?;
        next = observer.next().await;
    }
}

/// What is told first, if the stream stands in time: behind a cursor that may be long after. From then on it
/// waits for ever: it goes on when the cluster comes back.
async fn first(client: &Client, observer: &mut Observer) -> Result<Result<Observed, ObserveError>, Failure> {
    let error = tokio::select! {
        biased;
        told = observer.next() => return Ok(told),
        error = client.unavailable() => error,
    };
    match observer.cursor() {
        Some(_) => Ok(observer.next().await),
        None => Err(connect::failure(&error)),
    }
}

fn failure(error: &ObserveError) -> Failure {
    match error {
        ObserveError::Watch(error) => watch::failure(error),
        ObserveError::NotAnElection(_) => Failure::new(exit::REFUSED, error),
        other => Failure::new(exit::SOFTWARE, other),
    }
}

rows! {
    struct ObservedJson(name: &str, told: &Observed) {
        what: &'static str = if told.leader.is_some() { "leader" } else { "vacant" },
        revision: u64 = told.revision.0,
        election: String = name.to_owned(),
        epoch: u64 = told.epoch.0,
        cursor: Option<String> = told.cursor.as_ref().map(ToString::to_string),
        /// Whether the observer has skipped earlier changes.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        coalesced: bool = told.coalesced,
        /// Why this is the current state instead of a change: `asked`, `compacted`, `lagged` or `interrupted`.
        #[serde(skip_serializing_if = "Option::is_none")]
        present: Option<&'static str> = told.present.map(Listing::word),
        ..leader: Option<LeaderJson> = told.leader.as_ref().map(LeaderJson::new),
    }

    struct LeaderJson(leader: &Leader) {
        session: String = leader.session.to_string(),
        owner: Option<String> = leader.owner.as_deref().map(String::from),
        fence: String = leader.fence.to_string(),
        ..value: BytesJson = BytesJson::new(Some(&leader.value)),
    }
}

fn as_text(name: &str, told: &Observed) -> String {
    let gap = match told.present {
        Some(Listing::Compacted) => "GAP: what happened meanwhile is no longer kept; at present ",
        Some(Listing::Lagged) => "GAP: this stream was read too slowly; at present ",
        Some(Listing::Asked | Listing::Interrupted) | None => "",
    };
    let state = match &told.leader {
        Some(Leader { value, session, owner, fence }) => {
            let owner = owner.as_deref().map(|o| format!("{o}, ")).unwrap_or_default();
            format!("{name} is led by {owner}session {session}, fence {fence}: {}", bytes_text(value))
        }
        None => format!("{name} is vacant, last epoch {}", told.epoch),
    };
    let left_out = if told.coalesced { "  (earlier changes left out)" } else { "" };
    let cursor = told.cursor.as_ref().map(|cursor| format!("  (cursor {cursor})")).unwrap_or_default();
    format!("{:>16}  {gap}{state}{left_out}{cursor}", told.revision)
}
