//! The setting `io` of a node.

use std::str::FromStr;

/// How a node reaches its disk. Both forms write the same files, so a node can change at any start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Io {
    /// io_uring where the host allows it, and else threads.
    #[default]
    Auto,
    /// io_uring. The node does not start without it.
    IoUring,
    /// Threads that make ordinary system calls.
    Threads,
}

impl Io {
    /// The variable that wins over the configuration.
    pub const VARIABLE: &str = "PALISADE_IO";

    /// What that variable says, unless it is unset or empty.
    ///
    /// # Errors
    /// Says what is wrong with its value.
    pub fn of_environment() -> Result<Option<Io>, String> {
        let value = std::env::var_os(Io::VARIABLE).filter(|value| !value.is_empty());
        value.map(|value| value.to_string_lossy().parse()).transpose()
    }
}

impl FromStr for Io {
    type Err = String;

    fn from_str(text: &str) -> Result<Io, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "auto" => Ok(Io::Auto),
            "io_uring" | "io-uring" => Ok(Io::IoUring),
            "threads" => Ok(Io::Threads),
            _ => Err(format!("is {text:?}, but must be \"auto\", \"io_uring\" or \"threads\"")),
        }
    }
}
