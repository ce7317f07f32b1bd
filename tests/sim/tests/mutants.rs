//! Bugs switched on one at a time: each must break the rule that `mutants.txt` names. A simulator that found none of
//! them would prove nothing.

use std::{env, fs};

use palisade_sim::mutants::{Row, TABLE};
use palisade_sim::runner::{map_parallel, threads};
use palisade_types::Mutant;

#[test]
fn every_mutant_is_killed_by_its_rule_in_a_seed_that_passes_without_it() {
    let only = env::var("MUTANT").ok().map(|name| Mutant::parse(&name).expect("MUTANT names a mutant"));
    let table = fs::read_to_string(TABLE).expect("the table");
    let mut lines: Vec<String> = table.lines().map(String::from).collect();
    let hunted = map_parallel(&lines, threads(), |line| match Row::parse(line)? {
        row if only.is_some_and(|only| only != row.mutant()) => None,
        Row::Hunt(hunt) => Some(hunt.run()),
        Row::Test { .. } => None,
    });
    assert!(hunted.iter().any(Option::is_some), "nothing was hunted");
    let mut survivors = Vec::new();
    for (line, outcome) in lines.iter_mut().zip(hunted) {
        match outcome.map(|outcome| outcome.map(|hunt| hunt.to_string())) {
            Some(Ok(moved)) if moved != *line => {
                println!("moved, and UPDATE=1 records it: {moved}");
                *line = moved;
            }
            Some(Err(why)) => survivors.push(why),
            _ => {}
        }
    }
    if env::var("UPDATE").is_ok_and(|update| update == "1") {
        fs::write(TABLE, lines.join("\n") + "\n").expect("the table is written");
    }
    assert!(survivors.is_empty(), "{}", survivors.join("\n"));
}
