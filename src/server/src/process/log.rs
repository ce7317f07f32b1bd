//! The log of the process: structured lines on stderr, written by a thread of its own, since a core waits for
//! no reader. Lines of libraries that use the `log` crate, glommio's among them, come out the same way. A panic is
//! logged and ends the process: with one thread of several gone, a node would be neither up nor down.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_os::stdio;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

/// Warns where a user may lock little memory that the buffers of rings are not registered. They work all the same.
const HARMLESS: &str = "glommio_ng::sys::uring=error";

static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Makes each line of this process's log a JSON object. Call it before a node starts.
pub fn log_as_json() {
    IS_JSON.store(true, Ordering::Relaxed);
}

/// Starts logging with a filter such as `info` or `palisade=debug`; RUST_LOG wins. Does nothing when
/// something else in the process has started it already.
pub(crate) fn start(filter: &str) {
    // Here, and not on a CPU that a core is bound to.
    stdio::start();
    let from_environment = std::env::var(EnvFilter::DEFAULT_ENV).ok().filter(|text| !text.trim().is_empty());
    let (filter, refused) = match parse(from_environment.as_deref().unwrap_or(filter)) {
        Ok(filter) => (filter, None),
        Err(error) => (EnvFilter::new("info"), Some(error)),
    };
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter.add_directive(HARMLESS.parse().expect("it is well formed")))
        .with_writer(|| stdio::Stderr)
        // No colours, also at a terminal: this build of the library has none, and stops whoever asks for them.
        .with_ansi(false)
        .with_thread_names(true);
    // Fails only when a logger is there already: then that one is used.
    let is_json = IS_JSON.load(Ordering::Relaxed);
    let started =
        if is_json { lines.json().flatten_event(true).try_init() } else { lines.try_init() }.is_ok();
    if let Some(error) = refused {
        tracing::warn!(%error, "invalid log filter; using `info` instead");
    }
    if started {
        end_on_panic();
    }
}

/// `tracing` takes any single word for the name of a crate, so `warning` or `verbose` would silence the node.
fn parse(filter: &str) -> Result<EnvFilter, String> {
    let filter = filter.trim();
    let names_a_crate = filter.contains(['=', ',', ':'])
        || ["palisade", "glommio"].iter().any(|name| filter.starts_with(name));
    if !names_a_crate && filter.parse::<LevelFilter>().is_err() {
        return Err(format!("{filter:?} is not a log level (error, warn, info or debug)"));
    }
    EnvFilter::try_new(filter).map_err(|error| error.to_string())
}

fn end_on_panic() {
    std::panic::set_hook(Box::new(|info| {
        tracing::error!(%info, "exiting because of an internal error (a bug in Palisade)");
        // Whatever the filter of the log: this must be heard of.
        let thread = std::thread::current();
        stdio::say(format_args!("thread '{}' {info}", thread.name().unwrap_or("unnamed")));
        let trace = Backtrace::capture();
        if trace.status() == BacktraceStatus::Captured {
            stdio::say(trace.to_string());
        }
        stdio::flush();
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_level_does_not_silence_the_node() {
        for (typed, meant) in
            [("info\r", "info"), (" WARN", "warn"), ("off", "off"), ("palisade", "palisade=trace")]
        {
            assert_eq!(parse(typed).unwrap().to_string(), meant);
        }
        for typed in ["warning", "verbose", "\"info\"", "palisade=loud"] {
            assert!(parse(typed).is_err(), "{typed}");
        }
    }
}
