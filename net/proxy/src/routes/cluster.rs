//! Tells which cluster the proxy serves.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::Json;
use crate::call::Call;
use crate::operation::Operation;
use crate::pin;
use crate::problem::Problem;

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::post("/v1/cluster/id", "Get the ID of the cluster that this proxy serves.", id)]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WhichCluster {}

#[derive(Serialize, JsonSchema)]
struct ClusterName {
    /// The cluster ID, as `palisade status` prints it. The ID changes when the cluster is restored from a backup.
    cluster: String,
}

async fn id(call: Call, _: WhichCluster) -> Result<Json<ClusterName>, Problem> {
    Ok(Json(ClusterName { cluster: pin::identity(&call).await?.to_string() }))
}
