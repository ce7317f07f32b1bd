//! The `palisade` command: server, supervisor of a development cluster, and client in one binary.

fn main() -> std::process::ExitCode {
    palisade_cli::main(env!("PALISADE_BUILD"))
}
