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
    EnvFilter::try_new(with_present_targets(filter)).map_err(|error| error.to_string())
}

/// Each released target, and the modules that log its lines now. What is below a target keeps its name, unless it
/// has a row of its own.
const MOVED: &[(&str, &[&str])] = &[
    ("glommio::", &["glommio_ng::"]),
    ("palisade::", &["palisade_"]),
    ("palisade::server", &["palisade_server", "palisade_datadir", "palisade_listener"]),
    ("palisade::server::act", &["palisade_server::group::notes"]),
    ("palisade::server::core", &["palisade_server::node", "palisade_server::cluster::boot"]),
    ("palisade::server::directory", &["palisade_datadir::directory"]),
    ("palisade::server::endings", &["palisade_server::group::endings"]),
    ("palisade::server::frames", &["palisade_server::cluster::hellos", "palisade_server::cluster::messages"]),
    ("palisade::server::host", &["palisade_server::process::host"]),
    ("palisade::server::line", &["palisade_server::clients::admission"]),
    ("palisade::server::log", &["palisade_server::process::log"]),
    ("palisade::server::peers", &["palisade_server::cluster::peers"]),
    ("palisade::server::rights", &["palisade_server::clients::rights"]),
    ("palisade::server::signals", &["palisade_server::process::signals"]),
    ("palisade::server::sockets::door", &["palisade_server::sockets::acceptor"]),
    ("palisade::server::stopping", &["palisade_server::group::stopping"]),
    ("palisade::server::visitors", &["palisade_listener::server"]),
    ("palisade_server::admin::connections", &["palisade_listener::server"]),
    ("palisade_server::crew", &["palisade_server::shard_threads"]),
];

/// A filter names modules, and must keep its meaning when they move.
fn with_present_targets(filter: &str) -> String {
    let translate = |directive: &str| {
        let rows = MOVED.iter().filter_map(|(old, new)| Some((directive.strip_prefix(old)?, new)));
        match rows.min_by_key(|(rest, _)| rest.len()) {
            Some((rest, new)) => new.iter().map(|target| format!("{target}{rest}")).collect(),
            None => vec![directive.to_owned()],
        }
    };
    filter.split(',').flat_map(translate).collect::<Vec<_>>().join(",")
}

fn end_on_panic() {
    std::panic::set_hook(Box::new(|info| {
        tracing::error!(%info, "exiting because of an internal error (a bug in Palisade)");
        // Whatever the filter of the log: this must be heard of.
        let thread = std::thread::current();
        stdio::say(format_args!("thread '{}' {info}", thread.name().unwrap_or("unnamed")));
        let trace = Backtrace::capture();
        if trace.status() == BacktraceStatus::Captured {
            stdio::say(trace);
        }
        stdio::flush();
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing::Level;

    use super::*;

    #[test]
    fn a_filter_with_released_targets_selects_the_same_lines() {
        // A line of this module, of the links to peers, of the directory and of the command line.
        let enabled = |filter| {
            tracing::subscriber::with_default(
                tracing_subscriber::fmt().with_env_filter(parse(filter).unwrap()).finish(),
                || {
                    [
                        tracing::enabled!(Level::DEBUG),
                        tracing::enabled!(target: "palisade_server::cluster::peers", Level::DEBUG),
                        tracing::enabled!(target: "palisade_datadir::directory", Level::DEBUG),
                        tracing::enabled!(target: "palisade_cli::forming", Level::DEBUG),
                    ]
                },
            )
        };
        assert_eq!(enabled("palisade=debug"), [true; 4]);
        assert_eq!(enabled("info,palisade::server=debug"), [true, true, true, false]);
        assert_eq!(enabled("palisade::server::log=debug"), [true, false, false, false]);
        assert_eq!(enabled("palisade::server::peers=warn,palisade::server"), [true, false, true, false]);
        assert_eq!(
            enabled("palisade::cli::forming=debug,palisade::server::directory=trace"),
            [false, false, true, true]
        );
        assert_eq!(enabled("palisade_server::cluster=debug"), [false, true, false, false]);
    }

    #[test]
    fn released_targets_lead_to_modules_that_exist() {
        for (krate, module) in MOVED
            .iter()
            .filter(|(old, _)| old.starts_with("palisade"))
            .flat_map(|(_, new)| *new)
            .filter_map(|target| target.split_once("::"))
        {
            let file = format!("{}/src/{}.rs", &krate["palisade_".len()..], module.replace("::", "/"));
            let is_in = |folder| Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join(&file).exists();
            assert!(is_in("..") || is_in("../../net"), "{file}");
        }
    }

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
