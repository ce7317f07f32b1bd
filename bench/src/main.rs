//! `palisade-bench`: load against a Palisade cluster, and what the machine can do at most.
//!
//! Each subcommand is a module of [`commands`], put together from the same parts:
//!
//! - [`cluster`] launches the nodes;
//! - [`driver`] plays a scenario of sessions, over the connections of [`wire`];
//! - [`turns`] alternates the set-ups that are compared;
//! - [`measure`] takes latencies, CPU time and the nodes' metrics;
//! - [`report`] turns figures into JSON, text and medians, and [`plot`] draws them.

mod clock;
mod cluster;
mod commands;
mod driver;
mod error;
mod idlers;
mod keys;
mod measure;
mod plot;
mod process;
mod report;
mod sys;
mod tls;
mod turns;
mod wire;

use std::process::ExitCode;

use clap::Parser;

/// Load against a Palisade cluster.
#[derive(Parser)]
#[command(name = "palisade-bench", version)]
struct Cli {
    #[command(subcommand)]
    command: commands::Command,
}

fn main() -> ExitCode {
    sys::end_quietly_without_reader();
    match Cli::parse().command.run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("palisade-bench: {error}");
            error.exit_code()
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_options_of_all_commands_are_consistent() {
        <super::Cli as clap::CommandFactory>::command().debug_assert();
    }
}
