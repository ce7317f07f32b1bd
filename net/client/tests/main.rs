//! The client against a scripted server.

mod backups;
mod blocking;
mod blocks;
mod clusters;
mod costs;
mod kit;
mod listing;
mod resources;
mod runtimes;
mod sets;
mod shell;
mod shutdown;
mod takeovers;
mod values;
mod watches;
