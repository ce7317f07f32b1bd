//! Members, leaders, failovers and upgrades.

mod cut_from_leader;
mod following;
pub(crate) mod forming;
pub(crate) mod kill;
mod limits;
pub(crate) mod members;
mod moves;
mod rollback;
mod standbys;
mod transfer;
pub(crate) mod upgrade;
