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
    pin::identify(&call.entry).await.map_err(Problem::of_read)?;
    let identity = call.shared.pool.layout.identity().ok_or_else(pin::unknown)?;
    Ok(Json(ClusterName { cluster: identity.to_string() }))
}
