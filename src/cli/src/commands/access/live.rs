//! Finds the names that use the cluster now.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_client::{AccountKind, CallError, Caller, Client, Quota, SessionId, Usage};
use palisade_types::caller::ANONYMOUS;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::{Explain, Name};

use crate::args::Global;
use crate::commands::usage::nodes;
use crate::connect::advice;
use crate::output::remark;

/// The longest that one attempt may delay the end of the command.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// A name that has sessions or connections.
pub(super) struct Live {
    /// With all names that are known of one of its clients.
    pub(super) caller: Caller,
    pub(super) sessions: u64,
}

/// Returns `None` after saying why the names are unknown.
pub(super) async fn names(global: &Global, client: &Client) -> Option<Vec<Live>> {
    let within = global.timeout.min(SEARCH_TIME);
    if let Ok((usage, warnings)) = nodes::ask_all(global, client, within).await
        && usage.is_complete()
    {
        warnings.iter().filter(|_| !global.json).for_each(|text| remark(text.context("warning")));
        return Some(of_accounts(&usage));
    }
    let why = match tokio::time::timeout(within, of_sessions(client)).await {
        Ok(Ok(names)) => return Some(names),
        Ok(Err(error)) => advice::text(&error),
        Err(_) => format!("the sessions were not listed within {within:?}").into(),
    };
    if !global.json {
        remark(why.context("cannot check which live names lose permissions"));
    }
    None
}

fn of_accounts(usage: &Usage) -> Vec<Live> {
    let mut counts: BTreeMap<Vec<Name>, u64> = BTreeMap::new();
    for row in usage.largest_first(None) {
        let name = match row.account.kind {
            AccountKind::Name => &row.account.name,
            AccountKind::Owner | AccountKind::Address => ANONYMOUS,
            _ => continue,
        };
        let [sessions, connections] =
            [Quota::Sessions, Quota::Connections].map(|it| row.used[it].unwrap_or(0));
        if sessions > 0 || connections > 0 {
            let names = Name::new(name).into_iter().chain(row.other_names.iter().cloned());
            *counts.entry(names.collect()).or_default() += sessions;
        }
    }
    listed(counts)
}

fn listed(counts: BTreeMap<Vec<Name>, u64>) -> Vec<Live> {
    let live = |(names, sessions)| Some(Live { caller: Caller::new(names, None).ok()?, sessions });
    counts.into_iter().filter_map(live).collect()
}

/// Nodes without accounts know only the clients that have sessions, and only by their first names.
async fn of_sessions(client: &Client) -> Result<Vec<Live>, CallError> {
    let (mut counts, mut after) = (BTreeMap::new(), None);
    loop {
        let page = client.sessions(after, PAGE_ROWS_MAX).await?;
        let sessions: Vec<SessionId> =
            page.rows.iter().filter(|row| !row.quarantined).map(|row| row.session).collect();
        let mut actors: BTreeMap<_, _> = client.session_actors(&sessions).await?.into_iter().collect();
        for session in &sessions {
            *counts.entry(Vec::from_iter(actors.remove(session).map(|actor| actor.name))).or_default() += 1;
        }
        after = page.rows.last().filter(|_| page.more).map(|row| row.session);
        if after.is_none() {
            return Ok(listed(counts));
        }
    }
}
