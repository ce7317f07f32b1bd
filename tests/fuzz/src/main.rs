//! Fuzz targets for the decoders. `tests/FUZZING.md` says how to run them, and what each one asserts.

#![allow(unexpected_cfgs, reason = "`run` sets `fuzzing`")]
#![cfg_attr(fuzzing, no_main)]
#![cfg_attr(not(any(test, fuzzing)), allow(dead_code, reason = "nothing runs the targets in such a build"))]

mod backup;
mod checksums;
mod directory;
#[cfg(fuzzing)]
mod guided;
mod history;
#[cfg(test)]
mod seeded;
mod state;
mod text;
mod wire;

// Building the proxy and the client would triple the time of a fuzzing build, so their two parsers are compiled here.
#[path = "../../../net/client/src/admin/audit/cursor.rs"]
#[allow(dead_code, unreachable_pub, reason = "only the text is used")]
mod audit_cursor;
#[path = "../../../net/proxy/src/handle.rs"]
#[allow(dead_code, reason = "only the text is used")]
mod handle;

/// What `audit_cursor` imports from its own crate.
mod views {
    pub(crate) struct Page<T> {
        pub(crate) rows: Vec<T>,
        pub(crate) more: bool,
        pub(crate) read: palisade_types::reply::ReadMark,
    }
}

/// A decoder, with what must hold for any input.
struct Target {
    name: &'static str,
    /// Valid inputs.
    seeds: fn() -> Vec<Vec<u8>>,
    /// Panics if a property does not hold. Returns whether the decoder accepted the input.
    check: fn(&[u8]) -> bool,
    /// The memory that `check` may use for an empty input, in KiB.
    base_kib: u64,
}

/// `tests/fuzz/run` reads the names from these lines.
const TARGETS: &[Target] = &[
    Target { name: "frames", seeds: wire::streams, check: wire::frames, base_kib: 4 },
    Target { name: "message", seeds: wire::messages, check: wire::message, base_kib: 32 },
    Target { name: "peer", seeds: wire::peer_messages, check: wire::peer, base_kib: 32 },
    Target { name: "commands", seeds: state::histories, check: state::commands, base_kib: 4 << 10 },
    Target { name: "snapshot", seeds: state::snapshots, check: state::snapshot, base_kib: 4 << 10 },
    Target { name: "directory", seeds: directory::seeds, check: directory::start, base_kib: 4 << 10 },
    Target { name: "backup", seeds: backup::files, check: backup::restore, base_kib: 4 << 10 },
    Target { name: "history", seeds: history::seeds, check: history::read, base_kib: 16 },
    Target { name: "keeper", seeds: history::messages, check: history::message, base_kib: 1 << 10 },
    Target { name: "text", seeds: text::seeds, check: text::parse, base_kib: 16 },
];

/// The memory that a check may use for each byte of its input.
const BYTES_PER_BYTE: u64 = 128;

impl Target {
    fn named(name: &str) -> &'static Target {
        TARGETS.iter().find(|target| target.name == name).expect("the name of a target")
    }

    /// Checks one input, and that no length inside it decides how much is allocated. Returns whether it was accepted.
    fn run(&self, input: &[u8]) -> bool {
        let mut is_accepted = false;
        let used = allocation_counter::measure(|| is_accepted = (self.check)(input)).bytes_max;
        let allowed = (self.base_kib << 10) + BYTES_PER_BYTE * input.len() as u64;
        assert!(used <= allowed, "{used} bytes were allocated for an input of {}", input.len());
        is_accepted
    }
}

fn name(text: &str) -> palisade_types::Name {
    palisade_types::Name::new(text).expect("a valid name")
}

#[cfg(not(fuzzing))]
fn main() {
    eprintln!("build and start this program with tests/fuzz/run");
    std::process::exit(2);
}
