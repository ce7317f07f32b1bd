//! Random callers, take-overs and access documents.

use palisade_types::Caller;
use palisade_types::access::{Limit, Rule, Verb};

use super::*;

/// The folder of "cn:1" is "key 1/".
const PREFIXES: [&str; 6] = ["", "", "key 0", "key 1/", "key 1/1", "key 2"];
const WHO: [&str; 9] = ["*", "*", "anonymous", "cn:*", "cn:{n}", "cn:0", "cn:*/x", "dns:*.example", "cn:2"];

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.below(all.len() as u64) as usize]
}

pub(super) fn caller(rng: &mut Rng) -> Caller {
    let own = pick(rng, &["cn:0", "cn:1", "cn:2", "cn:1/x"]);
    match rng.below(8) {
        0 | 1 => Caller::anonymous(),
        2 => names::caller(&["dns:a.example", own]),
        3 => names::caller(&["cn:1"]).delegate(&name("cn:1/x")).unwrap(),
        _ => names::caller(&[own]),
    }
}

fn document(rng: &mut Rng, world: &World, shape: &Shape) -> Command {
    let mut rules = Vec::from([Rule::new(&["cn:{n}"], &[pick(rng, &Verb::ALL[..4])], &["key {n}/"])]);
    for &verb in Verb::ALL.iter().chain(&[Verb::Lock]) {
        let keys: Vec<&str> = (0..2).filter(|_| verb.has_keys()).map(|_| pick(rng, &PREFIXES)).collect();
        rules.push(Rule::new(&[pick(rng, &WHO), pick(rng, &WHO)], &[verb], &keys));
    }
    let mut limits = world.machine.access().map_or(Vec::new(), |it| it.document.limits().to_vec());
    limits.retain(|_| rng.per_mille(600));
    let [sessions, keys, waiters] = [4, 9, 3].map(|most| Some(rng.below(most) as u32));
    match rng.below(3) {
        0 => limits.push(bounds::of(pick(rng, &WHO), [sessions, keys, waiters])),
        1 => limits.push(bounds::under(pick(rng, &PREFIXES), [keys, waiters])),
        _ if rng.per_mille(400) => limits.push(bounds::under(pick(rng, &PREFIXES), [None, waiters])),
        _ => {}
    }
    if shape.accounts {
        add_accounts(rng, &mut rules, &mut limits);
    }
    let present = world.machine.access().map_or(0, |it| it.revision.0);
    let by = if rng.per_mille(600) { rights::admin() } else { caller(rng) };
    rights::set(&by, rules, limits, pick(rng, &[None, None, Some(present), Some(0)]))
}

/// Adds exceptions, placeholders and quotas of bytes.
fn add_accounts(rng: &mut Rng, rules: &mut [Rule], limits: &mut Vec<Limit>) {
    rules[0].except.extend(rng.per_mille(300).then(|| pick(rng, &["cn:1", "dns:*.example"]).into()));
    let (mut limit, exempt) = match rng.below(4) {
        0 => (bounds::of("cn:*", [None; 3]), "cn:2"),
        1 => (bounds::under("key {n}/", [Some(rng.between(2, 9) as u32), None]), "key 1/1"),
        2 => (bounds::under("", [None; 2]), "key 2"),
        _ => return,
    };
    limit.bounds.bytes = Some(rng.below(if limit.who.is_empty() { 4_000 } else { 500 }));
    limit.except.extend(rng.per_mille(300).then(|| exempt.into()));
    limits.push(limit);
}

impl Run {
    /// Gives a command a caller, or replaces it by one about access.
    pub(super) fn named(&mut self, shape: &Shape, command: Command) -> Command {
        match (self.rng.below(100), &command) {
            (0..=3, _) => document(&mut self.rng, &self.world, shape),
            (4..=8, _) if !self.sessions.is_empty() => {
                let at = self.session();
                let session = self.sessions[at].0;
                let token = self.world.machine.session(session).map_or(0, |view| view.token.0);
                let (caller, token) = (caller(&mut self.rng), token + u128::from(self.rng.per_mille(100)));
                if self.rng.per_mille(700) {
                    names::attach(&caller, session, token)
                } else {
                    names::open(&caller, token)
                }
            }
            (
                ..90,
                Command::OpenSession { .. } | Command::Operator { .. } | Command::ClaimResource { .. },
            ) => names::by(&caller(&mut self.rng), &command),
            _ => command,
        }
    }

    /// Counts the cases that are about access.
    pub(super) fn note_access(&mut self, effects: &[Effect]) {
        let case = match effects.first() {
            Some(Effect::Reply(Reply::Refused(refusal))) if refusal.is_not_allowed() => "not allowed",
            Some(Effect::Reply(Reply::Refused(Refusal::QuotaExceeded { what, .. }))) => {
                what.trim_start_matches("by the access document, the number of ").split(" \"").next().unwrap()
            }
            _ => self.world.machine.audited().map_or("", |row| &row.what),
        };
        *self.reached.entry(case.into()).or_insert(0) += 1;
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn random_commands_are_charged_to_the_same_accounts_as_in_the_model() {
    let named = shapes().into_iter().find(|shape| shape.named && shape.kept > 0).unwrap();
    let shape = Shape { accounts: true, writes: 100, pooled: 20, ..named };
    let runs: Vec<_> = (0..10).map(|seed| run(seed, &shape)).collect();
    for case in ["bytes of", "bytes under", "keys under", "session-taken-over"] {
        let count: u64 = runs.iter().filter_map(|reached| reached.get(case)).sum();
        assert!(count >= 10, "{case} was reached {count} times only");
    }
}
