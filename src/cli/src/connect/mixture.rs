//! Warns if the endpoints lead to several clusters.

use std::time::Duration;

use palisade_client::Client;
use palisade_os::stdio;
use palisade_types::Explain;
use tokio::task::JoinHandle;

use super::endpoint_status;
use crate::args::Global;
use crate::connect::{self, CLUSTER};

/// How long an endpoint may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// How long a process that is done waits for the result.
const LAST_WORD: Duration = Duration::from_millis(100);
/// The longest pause between two looks of a proxy.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A look at the endpoints. It runs beside the work, so that an endpoint that is down does not delay a lock.
pub(crate) struct MixtureCheck {
    looking: Option<JoinHandle<()>>,
}

impl MixtureCheck {
    /// Begins to look, unless the client has no choice between clusters. The client must have opened a session.
    pub(crate) fn start(global: &Global, client: &Client) -> MixtureCheck {
        let (known, endpoints) = (client.known_cluster(), &global.endpoints);
        let is_member = |endpoint| known.as_ref().is_some_and(|known| known.addresses.contains(endpoint));
        // The usual list names only members, and costs neither a request nor a right.
        let has_choice =
            connect::meant(global) == (None, None) && endpoints.len() > 1 && !endpoints.iter().all(is_member);
        let looking = has_choice.then(|| tokio::spawn(look(client.clone(), endpoints.clone())));
        MixtureCheck { looking }
    }

    /// Gives the warning a moment to appear after a short command.
    pub(crate) async fn finish(self) {
        if let Some(looking) = self.looking {
            let _ = tokio::time::timeout(LAST_WORD, looking).await;
        }
    }
}

fn remedy() -> String {
    format!("correct the endpoints, and set {CLUSTER} to the ID of the cluster that you want")
}

async fn look(client: Client, endpoints: Vec<String>) {
    let Ok(report) = client.read_stale().members().await else { return };
    if let Some(mixture) =
        endpoint_status::take(&endpoints, ANSWER_TIME).await.ok().and_then(|survey| survey.mixture())
    {
        let used = report.value.charter;
        stdio::say(
            format!(
                "palisade: warning: {mixture}. This command uses the cluster {} with ID {}",
                used.name,
                used.identity()
            )
            .hint(remedy()),
        );
    }
}

/// For a proxy, which may start before its nodes: looks until every endpoint has answered or refused it.
pub(crate) fn warn_while_serving(global: &Global) -> impl Future<Output = ()> + use<> {
    let endpoints = global.endpoints.clone();
    let has_choice = connect::meant(global) == (None, None) && endpoints.len() > 1;
    async move {
        let mut pause = ANSWER_TIME;
        while has_choice && let Ok(survey) = endpoint_status::take(&endpoints, ANSWER_TIME).await {
            if let Some(mixture) = survey.mixture() {
                return tracing::error!("{}", mixture.hint(remedy()));
            }
            if survey.answers().count() + survey.refusals().count() == endpoints.len() {
                return;
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }
}
