//! Finds out in which cluster something is held, and warns if the endpoints lead to several clusters.

use std::time::Duration;

use palisade::stdio;
use palisade_client::{Client, ClusterId};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::args::Global;
use super::connect::{self, CLUSTER};
use super::{census, check};

/// How long an endpoint may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// How long a process that is done waits for the result.
const LAST_WORD: Duration = Duration::from_millis(100);

/// A look at the endpoints. It runs beside the work, so that an endpoint that is down does not delay a lock.
pub(super) struct Lookout {
    looking: Option<JoinHandle<()>>,
    used: watch::Receiver<Option<ClusterId>>,
}

impl Lookout {
    /// Begins to look, unless the client has no choice between clusters.
    pub(super) fn start(global: &Global, client: &Client) -> Lookout {
        let meant = connect::meant(global);
        let (found, used) = watch::channel(meant);
        let looking =
            meant.is_none().then(|| tokio::spawn(look(client.clone(), global.endpoints.clone(), found)));
        Lookout { looking, used }
    }

    /// The variable that tells `palisade check` which cluster the client uses. None if that has not answered in time.
    pub(super) async fn for_check(&self) -> Option<(&'static str, String)> {
        let mut used = self.used.clone();
        let cluster = *tokio::time::timeout(ANSWER_TIME, used.wait_for(Option::is_some)).await.ok()?.ok()?;
        Some((check::CLUSTER, cluster?.to_string()))
    }

    /// Gives the warning a moment to appear after a short command.
    pub(super) async fn finish(self) {
        if let Some(looking) = self.looking {
            let _ = tokio::time::timeout(LAST_WORD, looking).await;
        }
    }
}

async fn look(client: Client, endpoints: Vec<String>, found: watch::Sender<Option<ClusterId>>) {
    let Ok(report) = client.read_stale().members().await else { return };
    found.send_replace(Some(report.value.charter.cluster));
    let is_member =
        |endpoint: &String| report.value.members.iter().any(|row| row.member.address.as_str() == endpoint);
    // The usual list names only members, and costs no further connection.
    if endpoints.len() == 1 || endpoints.iter().all(is_member) {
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
