//! Jobs that run once.

mod once;
mod once_client;
mod once_ledger;
mod once_times;
mod once_tries;
