//! The client against a scripted server.

mod blocking;
mod kit;
mod resources;
mod runtimes;
mod sets;
mod shell;
mod shutdown;
mod values;
