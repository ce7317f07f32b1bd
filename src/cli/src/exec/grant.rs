//! What happens between a grant and its command: the takeovers, and the variables.

use palisade_client::{FenceAt, Guard};

use crate::args::{Global, variables};
use crate::exit::Failure;
use crate::process::nesting;

/// Takes over at each gate in turn.
pub(super) async fn take_over(guard: &Guard, gates: &[FenceAt]) -> Result<(), Failure> {
    for gate in gates {
        guard.take_over(gate).await?;
    }
    Ok(())
}

/// What a command under a lock finds in its environment.
pub(super) fn environment(global: &Global, guard: &Guard) -> Vec<(&'static str, String)> {
    let fence = guard.fence();
    let signature = guard.signature().map(|signature| ("PALISADE_SIGNATURE", signature.to_string()));
    let place = guard.place().map(|place| ("PALISADE_PLACE", place.to_string()));
    let always = [
        ("PALISADE_KEY", fence.key().to_string()),
        ("PALISADE_EPOCH", fence.epoch().to_string()),
        ("PALISADE_BARRIER", fence.barrier().to_string()),
        ("PALISADE_FENCE", fence.to_ascii()),
        (variables::CLUSTER, guard.cluster().to_string()),
        ("PALISADE_SESSION", guard.session().to_string()),
        (nesting::VARIABLE, nesting::and(guard.session())),
        nesting::holding(fence),
    ];
    always.into_iter().chain(signature).chain(place).chain(global.credentials.environment()).collect()
}
