//! Random pools, offers, stops and dates.

use alloc::format;

use palisade_types::pool::place_of;
use palisade_types::{PoolRow, PoolSize, TransitionKind};

use super::*;

/// What [`Run::note_pools`] counts, beside offers that are taken.
pub(super) const CASES: [&str; 13] = [
    "place at once",
    "place from the queue",
    "wait for a place given up",
    "place of the dead",
    "place forced",
    "place in quarantine",
    "place reclaimed",
    "pool resized",
    "pool above its size",
    "pool retired",
    "Offered",
    "run stopped",
    "dated",
];

/// From the fifth on, keys are named like places of the second and third, so that all other commands meet those.
pub(super) fn name_like_places(keys: &mut [Key]) {
    let ends = ["0", "0", "1", "1", "2", "0#0", "3", "x"];
    for n in 4..keys.len() {
        keys[n] = name(&format!("{}#{}", keys[1 + n % 2], ends[n - 4]));
    }
}

fn size(rng: &mut Rng) -> u16 {
    rng.between(1, 4) as u16
}

impl Run {
    /// Replaces a command by one about a pool or the date, or gives one about a job its newer form.
    pub(super) fn pooled(&mut self, shape: &Shape, mut command: Command) -> Command {
        match &mut command {
            Command::OpenSession { .. } => return command,
            Command::Once { on_offer, .. } => *on_offer = self.rng.per_mille(700),
            Command::FinishRun { stopped, .. } => *stopped = self.rng.per_mille(600),
            _ => {}
        }
        let rng = &mut self.rng;
        // The first comes late, so that records are older than it. Wall clocks jump both ways, and some are not set.
        if self.world.index > 300 && rng.per_mille(10) {
            let date = if rng.per_mille(100) { 0 } else { pools::DATE };
            return Command::Date { ms: date + self.world.clock_ms + rng.below(60_000) };
        }
        if rng.per_mille(80) {
            return self.repetition().unwrap_or(command);
        }
        if rng.per_mille(shape.pooled) { self.pool_command() } else { command }
    }

    /// Asks again for a place or a slot, as a client does after an offer or a new leader.
    fn repetition(&mut self) -> Option<Command> {
        let commands =
            self.world.log.iter().rev().take(200).filter_map(|(_, bytes)| Command::decode(bytes).ok());
        let is_open = |command: &Command| match *command {
            Command::Once { session, ticket, .. } | Command::AcquirePlace { session, ticket, .. } => {
                self.world.machine.claim(session, ticket).is_some()
            }
            _ => false,
        };
        commands.filter(is_open).find(|_| self.rng.per_mille(200))
    }

    fn pool_command(&mut self) -> Command {
        let at = self.session();
        let ((session, next), rng, machine) = (self.sessions[at], &mut self.rng, &self.world.machine);
        let key = if rng.per_mille(900) { rng.between(1, 2) } else { rng.below(self.keys.len() as u64) };
        let key = self.keys[key as usize].clone();
        let described = machine.describe(&key, 0);
        let holder = described.holders.get(rng.below(2) as usize);
        let open =
            (1..next).map(Ticket).find(|it| machine.claim(session, *it).is_some() && rng.per_mille(600));
        match (rng.below(100), open, holder) {
            (0..=7, ..) => {
                let has = machine.pool(&key).filter(|_| rng.per_mille(800)).map(|row| row.size);
                let caller = if rng.per_mille(800) { rights::admin() } else { names::caller(&["cn:1"]) };
                pools::resize(&caller, &key, has.unwrap_or_else(|| size(rng)), size(rng))
            }
            (8..=11, _, Some(holder)) => operators::force(&key, holder.epoch.0),
            (12..=17, _, Some(holder)) if holder.standing == Standing::Quarantined => {
                notes::order(OperatorAct::ReportDead { session: holder.session })
            }
            (8..=19, ..) => notes::retire(&key, described.epoch.0),
            (20..=54, Some(ticket), _) => Command::Release { session, ticket },
            (55..=62, Some(ticket), _) => Command::Cancel { session, ticket, timeout: rng.per_mille(500) },
            _ => {
                self.sessions[at].1 += 1;
                Command::AcquirePlace {
                    session,
                    ticket: Ticket(next),
                    key,
                    class: if rng.per_mille(50) { Class::Fenced } else { Class::Advisory },
                    resource: rng.per_mille(300).then(|| name("db")),
                    size: PoolSize::new(size(rng)).unwrap(),
                    wait: rng.per_mille(800),
                    on_death: if rng.per_mille(200) { OnDeath::Quarantine } else { OnDeath::Release },
                }
            }
        }
    }

    /// Counts the [`CASES`] of a command. `before` are the pools that it found.
    pub(super) fn note_pools(&mut self, before: &[PoolRow], command: &Command, effects: &[Effect]) {
        let (machine, after) = (&self.world.machine, self.world.model.pools());
        let is_place = |key: &Key| place_of(key).is_some_and(|(pool, _)| machine.pool(&name(pool)).is_some());
        let waiting = |rows: &[PoolRow]| rows.iter().map(|row| row.waiting).sum::<u32>();
        let mut cases = Vec::from([match (command, effects.first()) {
            (Command::AcquirePlace { .. }, Some(Effect::Reply(Reply::Granted { .. }))) => "place at once",
            (Command::Cancel { .. }, _) if waiting(&after) < waiting(before) => "wait for a place given up",
            (&Command::Once { session, ticket, .. }, Some(Effect::Reply(Reply::Granted { .. })))
                if self.offers.remove(&(session, ticket)) =>
            {
                "offer taken"
            }
            (
                Command::FinishRun { stopped: true, status: 1.., .. },
                Some(Effect::Reply(Reply::Finished { .. })),
            ) => "run stopped",
            (Command::Date { .. }, _) => "dated",
            _ if after.len() < before.len() => "pool retired",
            _ if machine.audited().is_some_and(|row| row.what == "pool-resized") => "pool resized",
            _ => "",
        }]);
        for effect in effects {
            if let Effect::Offered { session, ticket } = *effect {
                self.offers.insert((session, ticket));
            }
        }
        let is_of_place =
            |effect: &&Effect| matches!(effect, Effect::Granted { fence, .. } if is_place(fence.key()));
        cases.extend(effects.iter().filter(is_of_place).map(|_| "place from the queue"));
        for event in machine.news().iter().filter(|event| event.key.as_ref().is_some_and(is_place)) {
            cases.push(match event.what {
                Happened::Released { how: TransitionKind::Forced, .. } => "place forced",
                Happened::Released { how: TransitionKind::SessionEnded(_), .. } => "place of the dead",
                _ => "",
            });
        }
        for row in &after {
            let holders = machine.describe(&row.key, 0).holders;
            let is_reclaimed = machine.describe(&name(&format!("{}#0", row.key)), 0).class.is_none();
            let is_closed = holders.iter().any(|holder| holder.standing == Standing::Quarantined);
            cases.extend((row.held > row.size).then_some("pool above its size"));
            cases.extend(is_reclaimed.then_some("place reclaimed"));
            cases.extend(is_closed.then_some("place in quarantine"));
        }
        cases.into_iter().for_each(|case| *self.reached.entry(case.into()).or_insert(0) += 1);
    }
}
