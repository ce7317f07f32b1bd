//! Sessions, locks, elections and pools, and what operators do to them.

mod deadlocks;
mod modes;
mod notes;
mod observe;
mod operator;
mod out_of_service;
mod pools;
mod reservations;
mod sessions;
mod sets;
