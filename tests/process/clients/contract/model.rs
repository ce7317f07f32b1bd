//! Seeded sequences of calls by four callers in two clients. After each step, the library and the node must agree
//! with a model of who holds what.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use palisade_types::Rng;
use serde_json::{Value, json};

use super::row::{Flavour, Row};
use crate::clients::driver::{Asked, Driver, Held};
use crate::support::until;

rows!(random_calls_give_no_second_holder_and_leave_nothing_held);

const CALLERS: usize = 4;
/// How many clients a run can start: the first two, and replacements for closed clients.
const CLIENTS: usize = 4;
const STEPS: u64 = 150;

fn random_calls_give_no_second_holder_and_leave_nothing_held(row: &Row) {
    let setting = |name, default| std::env::var(name).map_or(default, |n| n.parse().expect("a number"));
    let plan = Plan { seed: setting("TEST_MODEL_SEED", 1), steps: setting("TEST_MODEL_STEPS", STEPS) };
    if let Err(Violation { after, what }) = plan.run(row, &|| row.client()) {
        panic!("seed {}: after {after:?}, {what}", plan.seed);
    }
}

pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) steps: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Lock,
    /// The release of a caller's oldest level of a key.
    ReleaseOuter,
    ReleaseInner,
    Lose,
    Close,
}

#[derive(Debug)]
pub(super) struct Violation {
    pub(super) after: Step,
    pub(super) what: String,
}

type Verdict = Result<(), Violation>;

fn require(is_right: bool, after: Step, what: impl FnOnce() -> String) -> Verdict {
    if is_right { Ok(()) } else { Err(Violation { after, what: what() }) }
}

impl Plan {
    pub(super) fn run(&self, row: &Row, start: &dyn Fn() -> Driver) -> Verdict {
        let drivers = Default::default();
        let keys = ["a", "b", "c"].map(|name| row.key(&format!("{}/{name}", self.seed)));
        let random = Rng::new(self.seed);
        let mut model =
            Model { row, start, drivers: &drivers, clients: [0, 1], keys, random, levels: Vec::new() };
        for _ in 0..self.steps {
            model.step()?;
        }
        // The clients stay open, because closing them would hide a key that they have forgotten to release.
        while !model.levels.is_empty() {
            model.release(0)?;
        }
        Ok(())
    }
}

#[derive(Debug)]
struct Claim {
    caller: usize,
    keys: Vec<String>,
    /// In a level, this is the mode of the grant: a writer that re-enters as a reader still excludes other readers.
    is_shared: bool,
}

impl Claim {
    fn overlaps(&self, other: &Claim) -> bool {
        self.keys.iter().any(|key| other.keys.contains(key))
    }

    fn re_enters(&self, held: &Claim) -> bool {
        self.caller == held.caller && self.overlaps(held)
    }

    fn waits_for(&self, held: &Claim) -> bool {
        self.caller != held.caller && self.overlaps(held) && !(self.is_shared && held.is_shared)
    }
}

struct Level<'a> {
    claim: Claim,
    handle: Held<'a>,
}

impl Level<'_> {
    fn epoch(&self, key: &str) -> String {
        let answer = &self.handle.answer;
        let fence = answer["fences"][key].as_str().or(answer["fence"].as_str()).expect("a fence");
        fence.parse::<palisade_types::Fence>().expect("a fence").epoch().0.to_string()
    }
}

struct Model<'a> {
    row: &'a Row,
    start: &'a dyn Fn() -> Driver,
    drivers: &'a [OnceCell<Driver>; CLIENTS],
    /// Which drivers the even and the odd callers use.
    clients: [usize; 2],
    keys: [String; 3],
    random: Rng,
    /// The levels that were granted, and were neither released nor lost. The oldest is first.
    levels: Vec<Level<'a>>,
}

impl<'a> Model<'a> {
    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn client(&self, caller: usize) -> &'a Driver {
        self.drivers[self.clients[caller % 2]].get_or_init(self.start)
    }

    fn step(&mut self) -> Verdict {
        let (choice, level) = (self.below(100), self.below(self.levels.len().max(1)));
        let (mut caller, key) = (self.below(CALLERS), self.below(self.keys.len()));
        let mut keys = vec![self.keys[key].clone()];
        if let Some(Level { claim, .. }) = self.levels.get(level) {
            match choice {
                0..30 => return self.release(level),
                30..34 => return self.lose(claim.caller),
                34..37 if !self.clients.contains(&(CLIENTS - 1)) => return self.close(claim.caller),
                37..62 => (caller, keys) = (claim.caller, claim.keys[..1].to_vec()),
                _ => (),
            }
        }
        if self.below(3) == 0 {
            let others = self.keys.iter().cycle().skip(key).filter(|key| **key != keys[0]);
            keys.extend(others.take(1 + choice % 2).cloned().collect::<Vec<_>>());
        }
        let is_shared = keys.len() == 1 && self.below(3) == 0;
        self.lock(Claim { caller, keys, is_shared })?;
        self.check(Step::Lock)
    }

    fn ask(&self, claim: &Claim, timeout_ms: Option<u64>) -> Asked<'a> {
        eprintln!("{claim:?} with the timeout {timeout_ms:?}");
        let (op, mut command) = match &claim.keys[..] {
            [key] => ("lock", json!({ "key": key, "shared": claim.is_shared })),
            keys => ("lock_all", json!({ "keys": keys })),
        };
        (command["caller"], command["timeout_ms"]) = (json!(claim.caller.to_string()), json!(timeout_ms));
        self.client(claim.caller).ask(op, command)
    }

    fn obstacle(&self, claim: &Claim) -> Option<usize> {
        self.levels.iter().position(|level| claim.waits_for(&level.claim))
    }

    fn lock(&mut self, mut claim: Claim) -> Verdict {
        let own = self.levels.iter().filter(|level| claim.re_enters(&level.claim));
        let own_modes: Vec<bool> = own.map(|level| level.claim.is_shared).collect();
        if !claim.is_shared && own_modes.contains(&true) {
            let outcome = self.ask(&claim, Some(0)).outcome();
            return require(outcome.is_err(), Step::Lock, || "a reader has become a writer".to_owned());
        }
        let asked = match self.obstacle(&claim).map(|_| self.below(4)) {
            None => self.ask(&claim, None),
            Some(n @ (0 | 1)) => {
                let ask = || self.ask(&claim, Some(n as u64 * 20)).within_grace();
                let answer = until("a response in time", ask).answer();
                return require(answer["error"] == "busy", Step::Lock, || {
                    format!("a held key gives {answer}")
                });
            }
            // Nothing can interrupt a Rust thread.
            Some(2) if self.row.flavour != Flavour::RustBlocking => {
                self.queue(&claim).cancel();
                return Ok(());
            }
            Some(_) => {
                let asked = self.queue(&claim);
                while let Some(level) = self.obstacle(&claim) {
                    let step = self.end_level(level);
                    self.check_levels(step)?;
                }
                asked
            }
        };
        claim.is_shared &= !own_modes.contains(&false);
        self.levels.push(Level { claim, handle: asked.done() });
        Ok(())
    }

    fn queue(&self, claim: &Claim) -> Asked<'a> {
        let asked = self.ask(claim, None);
        until("the claim waits", || claim.keys.iter().find(|key| self.row.describe(key)["waiting"] != 0));
        asked
    }

    fn end_level(&mut self, index: usize) -> Step {
        let Level { claim, handle } = self.levels.remove(index);
        let is_inner = self.levels[..index].iter().any(|older| claim.re_enters(&older.claim));
        let step = if is_inner { Step::ReleaseInner } else { Step::ReleaseOuter };
        eprintln!("{step:?} of {claim:?}");
        handle.release();
        step
    }

    fn release(&mut self, index: usize) -> Verdict {
        let step = self.end_level(index);
        self.check(step)
    }

    /// Removes the levels of all callers that share this caller's client.
    fn take_levels_beside(&mut self, caller: usize) -> Vec<Level<'a>> {
        self.levels.extract_if(.., |level| level.claim.caller % 2 == caller % 2).collect()
    }

    fn lose(&mut self, caller: usize) -> Verdict {
        eprintln!("the client of {caller} is evicted");
        self.row.lose(self.client(caller));
        let lost = self.take_levels_beside(caller);
        lost.iter().for_each(|level| level.handle.until_lost());
        lost.iter().for_each(|level| level.handle.release_lost());
        self.check(Step::Lose)
    }

    fn close(&mut self, caller: usize) -> Verdict {
        eprintln!("the client of {caller} is closed");
        let close = self.client(caller).ask("close", json!({}));
        let levels = self.take_levels_beside(caller);
        levels.iter().for_each(|level| level.handle.release_lost());
        close.done();
        self.clients[caller % 2] = self.clients[0].max(self.clients[1]) + 1;
        for Level { claim, handle } in levels {
            require(!handle.is_valid(), Step::Close, || format!("{claim:?} is still valid"))?;
        }
        self.check(Step::Close)
    }

    fn levels_of<'b>(&'b self, key: &'b String) -> impl Iterator<Item = &'b Level<'a>> {
        self.levels.iter().filter(move |level| level.claim.keys.contains(key))
    }

    /// Each level must be valid, and rest on a grant at the node that no other caller uses.
    fn check_levels(&self, after: Step) -> Verdict {
        for key in self.keys.iter().filter(|key| self.levels_of(key).next().is_some()) {
            let holders: Vec<Value> = self.row.describe(key)["holders"].as_array().cloned().expect("holders");
            for level in self.levels_of(key) {
                let (claim, epoch) = (&level.claim, level.epoch(key));
                let is_held =
                    holders.iter().any(|it| it["epoch"] == epoch && it["shared"] == claim.is_shared);
                require(is_held, after, || format!("{key} is open to a second holder beside {claim:?}"))?;
                let is_own = self
                    .levels_of(key)
                    .all(|it| (it.epoch(key) == epoch) == (it.claim.caller == claim.caller));
                require(is_own, after, || format!("{key} does not have one grant for each caller"))?;
            }
        }
        self.levels.iter().try_for_each(|Level { claim, handle }| {
            require(handle.is_valid(), after, || format!("{claim:?} is no longer valid"))
        })
    }

    /// In addition, the node must come to have nothing else.
    fn check(&self, after: Step) -> Verdict {
        for key in &self.keys {
            let callers: BTreeSet<usize> = self.levels_of(key).map(|level| level.claim.caller).collect();
            until(&format!("after {after:?}, only {callers:?} claim {key}"), || {
                let seen = self.row.describe(key);
                (seen["holding"].as_u64()? <= callers.len() as u64 && seen["waiting"] == 0).then_some(())
            });
        }
        self.check_levels(after)
    }
}
