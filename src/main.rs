//! The `palisade` command: server, supervisor of a development cluster, and client in one binary.

#[global_allocator]
static ALLOCATOR: palisade_cli::Allocator = palisade_cli::Allocator;

fn main() -> std::process::ExitCode {
    palisade_cli::main(env!("PALISADE_BUILD"))
}
