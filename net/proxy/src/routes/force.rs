//! Takes a lock from its holder. The libraries' test fixtures use this to simulate a loss.

use palisade_types::{Epoch, OperatorAct, Reply};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::Json;
use crate::call::Call;
use crate::fields::{Digits, Name};
use crate::operation::Operation;
use crate::problem::{Code, Problem};

/// The operator on record if the caller has no token. Otherwise the node records the caller's name.
pub(super) fn anonymous() -> palisade_types::Name {
    palisade_types::Name::new("HTTP API").expect("a valid name")
}

pub(super) fn operations() -> Vec<Operation> {
    let summary = "Take a lock from its holder, or lift its quarantine. Needs the permission `operate`.";
    vec![Operation::post("/v1/locks/force-release", summary, force_release).refuses(&[Code::NotHeld])]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ForceRelease {
    /// The key of a lock, an election, a job, a pool or a place in a pool.
    key: Name,
    /// The epoch of the grant to end. Other grants of the key are not affected.
    epoch: Digits,
    /// The reason, for the key's history and the audit log.
    reason: Name,
}

#[derive(Serialize, JsonSchema)]
struct Forced {
    /// The revision at which the grant ended.
    revision: Digits,
}

async fn force_release(call: Call, request: ForceRelease) -> Result<Json<Forced>, Problem> {
    let by = anonymous();
    let act = OperatorAct::ForceRelease { key: request.key.0, epoch: Epoch(request.epoch.0) };
    match call.entry.call(Request::Operate { by, reason: request.reason.0, act }).await?.reply {
        Reply::OperatorDone { action } => Ok(Json(Forced { revision: Digits(action.0) })),
        _ => Err(Problem::unexpected()),
    }
}
