//! Jobs that run once.

mod fleet;
pub(crate) mod missed;
mod once;
mod once_client;
mod once_ledger;
mod once_times;
mod once_tries;
mod scenes;
mod schedulers;
