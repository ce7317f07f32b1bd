//! One node on its host: threads, service managers and bad configurations.

pub(crate) mod cores;
mod hosts;
mod owners;
mod service;
