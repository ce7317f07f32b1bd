//! The takeover at PostgreSQL.

use std::sync::Arc;
use std::time::Duration;

use palisade_types::{ClusterIdentity, Diagnostic, Explain, Fence};
use tokio::sync::Mutex;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error};

use crate::errors::takeover_error::TakeOverCause;
use crate::system::runtime::Runtime;

/// A transaction borrows its client mutably, so the mutex also keeps the takeover out of every transaction.
pub(super) type Connection = Arc<Mutex<Client>>;

/// A caller that holds the mutex itself would otherwise keep the lock permanently.
const MUTEX_WAIT: Duration = Duration::from_secs(60);

pub(super) async fn take_over(
    db: &Connection,
    runtime: &Runtime,
    fence: &Fence,
    cluster: ClusterIdentity,
) -> Result<(), (TakeOverCause, Diagnostic, Option<Error>)> {
    let Some(db) = runtime.timeout(MUTEX_WAIT, db.lock()).await else {
        let why = format!("the connection was in use for {MUTEX_WAIT:?}")
            .hint("unlock the connection's mutex before you acquire the lock");
        return Err((TakeOverCause::Unavailable, why, None));
    };
    let (fence, cluster) = (fence.to_string(), cluster.to_string());
    // It prepares no named statement, so it also works behind a pooler.
    let arguments = [(&fence as _, Type::TEXT), (&cluster as _, Type::TEXT)];
    let Err(error) = db.query_typed("CALL palisade_take_over($1, $2)", &arguments).await else {
        return Ok(());
    };
    let why = match error.as_db_error().map(|said| (said.message(), said.hint())) {
        Some((message, Some(hint))) => message.hint(hint.to_owned()),
        Some((message, None)) => message.explain(),
        None => error.to_string().explain(),
    };
    // A client never connects again.
    let cause = if db.is_closed() { TakeOverCause::Other } else { cause_of(&error) };
    Err((cause, why, Some(error)))
}

pub(super) fn cause_of(error: &Error) -> TakeOverCause {
    match error.code().map(|state| state.code()) {
        Some("PF412") => TakeOverCause::Superseded,
        Some("PF409") => TakeOverCause::OtherCluster,
        Some("42501") => TakeOverCause::NotAllowed,
        // The classes of connections, rollbacks, resources, lock timeouts and shutdowns.
        Some(state) if !["08", "40", "53", "55", "57"].iter().any(|class| state.starts_with(class)) => {
            TakeOverCause::Other
        }
        _ => TakeOverCause::Unavailable,
    }
}
