//! Warns when something is held through endpoints that lead to several clusters.

use std::time::Duration;

use palisade::stdio;
use palisade_client::Client;
use tokio::task::JoinHandle;

use super::args::Global;
use super::census;
use super::connect::{self, CLUSTER};

/// How long an endpoint may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// How long a process that is done waits for the result.
const LAST_WORD: Duration = Duration::from_millis(100);

/// A look at the endpoints. It runs beside the work, so that an endpoint that is down does not delay a lock.
pub(super) struct Lookout(Option<JoinHandle<()>>);

impl Lookout {
    /// Begins to look, unless the client has no choice between clusters.
    pub(super) fn start(global: &Global, client: &Client) -> Lookout {
        let has_choice = global.endpoints.len() > 1 && connect::meant(global).is_none();
        Lookout(has_choice.then(|| tokio::spawn(look(client.clone(), global.endpoints.clone()))))
    }

    /// Gives the warning a moment to appear after a short command.
    pub(super) async fn finish(self) {
        if let Some(looking) = self.0 {
            let _ = tokio::time::timeout(LAST_WORD, looking).await;
        }
    }
}

async fn look(client: Client, endpoints: Vec<String>) {
    let Ok(report) = client.read_stale().members().await else { return };
    let is_member =
        |endpoint: &String| report.value.members.iter().any(|row| row.member.address.as_str() == endpoint);
    // The usual list names only members, and costs no further connection.
    if endpoints.iter().all(is_member) {
        return;
    }
    if let Some(mixture) =
        census::take(&endpoints, ANSWER_TIME).await.ok().and_then(|census| census.mixture())
    {
        let used = report.value.charter;
        stdio::say(format_args!(
            "palisade: warning: {mixture}. This command uses the cluster {} with the id {}. Correct the endpoints, and \
             set {CLUSTER} to the id of the cluster that you mean",
            used.name, used.cluster
        ));
    }
}
