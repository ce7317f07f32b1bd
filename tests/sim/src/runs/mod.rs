//! How a run is chosen, played and reported.

pub(crate) mod draw;
pub mod mutants;
pub mod options;
pub mod report;
pub mod runner;
pub(crate) mod scenario;
pub mod trace;
