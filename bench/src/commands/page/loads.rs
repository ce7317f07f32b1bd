//! The parts that are runs of `load`: set-ups by turns, each on a fresh cluster.

use super::journal::Journal;
use super::{OLD, Options};
use crate::cluster::Launch;
use crate::commands::compare::{LAYOUT, PALISADE};
use crate::commands::load;
use crate::error::Result;
use crate::report::report;
use crate::turns::{Order, turns};

pub(super) struct Setup {
    /// Its name in lines and tables.
    pub(super) name: &'static str,
    /// The options of `load`.
    words: &'static str,
    /// The earlier build does it too.
    is_compared: bool,
    /// So many warm-ups pass before most of its keys have been used.
    warmups: u32,
}

const fn setup(name: &'static str, words: &'static str) -> Setup {
    Setup { name, words, is_compared: false, warmups: 1 }
}

/// Those that are compared with each other are neighbours. Signing is measured at one rate, since the cost of a block
/// is shared by the grants in it.
pub(super) const COSTS: [Setup; 6] = [
    Setup { is_compared: true, ..setup("100-alone", "--sessions 100 --idle 0") },
    Setup { is_compared: true, ..setup("100", "--sessions 100") },
    Setup { is_compared: true, ..setup("advisory", "") },
    setup("fenced", "--fenced"),
    setup("unsigned", "--fenced --keys 1000 --rate 15000 --socket-cores 2"),
    setup("signed", "--fenced --keys 1000 --rate 15000 --socket-cores 2 --sign"),
];

pub(super) const TLS: [Setup; 4] = [
    setup("plain-4", "--nodes 3"),
    setup("tls-4", "--nodes 3 --tls-only"),
    setup("plain-each", "--nodes 3 --connections 1000"),
    setup("tls-each", "--nodes 3 --connections 1000 --tls-only"),
];

/// The first is the base of the others.
pub(super) const GROWTH: [Setup; 5] = [
    setup("1,000 sessions over 4 connections, 8,000 keys, 3 nodes", ""),
    setup(
        "10,000 busy sessions over 100 connections, a key each",
        "--sessions 10000 --connections 100 --keys 10000",
    ),
    Setup {
        warmups: 3,
        ..setup(
            "100,000 busy sessions over 100 connections, a key each",
            "--sessions 100000 --connections 100 --keys 100000",
        )
    },
    Setup { warmups: 14, ..setup("1,000,000 keys", "--keys 1000000") },
    setup("5 nodes", "--nodes 5"),
];

impl Setup {
    fn load(&self, options: &Options, system: &str) -> load::Options {
        let mut load = load::parse(&Vec::from_iter(self.words.split_whitespace()));
        (load.warmup, load.duration) = (options.warmup * self.warmups, options.duration);
        if !self.words.contains("--idle") {
            load.idle = options.stage.idle;
        }
        let Launch { palisade, dir, port, .. } = options.stage.launch();
        let palisade = if system == OLD { options.against.clone() } else { palisade };
        load.target.launch = Launch { palisade, dir, port, ..load.target.launch };
        load.target.nodes.get_or_insert(3);
        load
    }
}

pub(super) fn measure(options: &Options, setups: &[Setup], journal: &mut Journal) -> Result<()> {
    let mut runs: Vec<(&Setup, &str)> =
        setups.iter().flat_map(|setup| [(setup, OLD), (setup, PALISADE)]).collect();
    runs.retain(|(setup, system)| *system != OLD || (setup.is_compared && options.against.is_some()));
    for (round, nth) in turns(runs.len(), options.rounds, Order::Reversed) {
        let (setup, system) = runs[nth];
        journal.check_time()?;
        let what = format!("{system}, {}", setup.name);
        match load::measure(&setup.load(options, system)) {
            Ok((_, figures)) => {
                println!("round {round}: {}  {what}", figures.text(LAYOUT));
                let counted = figures.is_quiet();
                let names =
                    report! { "work": setup.name, "system": system, "round": round, "counted": counted };
                journal.add(figures.and(names))?;
            }
            Err(error) => journal.fail(&what, error)?,
        }
    }
    Ok(())
}
