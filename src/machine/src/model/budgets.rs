//! What the naive machine forgets, and in which order.

use super::*;

impl Model {
    fn idle_of(&self, rank: usize) -> impl Iterator<Item = &Key> {
        self.idle.iter().filter(move |key| self.locks[*key].rank == rank)
    }

    fn idle_cost(&self, rank: usize) -> u64 {
        self.idle_of(rank).map(|key| 448 + key.len() as u64 + len(&self.locks[key].resource)).sum()
    }

    pub(super) fn remembered(&self) -> u64 {
        let all = (0..3).map(|rank| self.idle_cost(rank)).sum::<u64>() + self.registry_cost();
        let limit = self.limits.state_bytes;
        let reserved = self.idle_cost(1).min(limit / 32)
            + self.idle_cost(2).min(limit / 8)
            + self.registry_cost().min(limit / 16);
        match self.version.0 {
            ..8 => 0,
            8 => all,
            _ => all - reserved,
        }
    }

    fn forget_idle(&mut self, rank: usize) {
        let oldest = self.idle_of(rank).next().expect("a key of this rank").clone();
        self.idle.retain(|key| *key != oldest);
        let record = self.locks.remove(&oldest).expect("an idle key has a record");
        self.epoch_floor = self.epoch_floor.max(record.epoch);
    }

    pub(super) fn trim_idle(&mut self) {
        for _ in 0..limits::evictions(self.idle.len(), self.limits.idle_keys) {
            let count = |rank: &usize| self.idle_of(*rank).count();
            let crowded = (0..3).find(|rank| count(rank) > 1 && count(rank) > self.idle.len() / 8);
            self.forget_idle(crowded.or((0..3).rfind(|rank| count(rank) > 0)).expect("an idle key"));
        }
    }

    pub(super) fn forget_claim(&mut self) {
        if self.resources.is_empty() {
            self.pins.remove(0);
            return;
        }
        let is_evidence = |at: &usize| (2..=16).contains(&self.keys_of(&self.resources[*at].0).len());
        let others: Vec<usize> = (0..self.resources.len()).filter(|at| !is_evidence(at)).collect();
        let spares = self.version.0 >= 8 && others.len() > 1 && others.len() > self.resources.len() / 8;
        self.resources.remove(if spares { others[0] } else { 0 });
    }

    pub(super) fn give_way(&mut self, command: &[u8]) {
        let limit = self.limits.state_bytes;
        for _ in 0..6 + 6 * self.news.len() + command.len() / 256 {
            if let Some(rank) = (0..3).find(|&rank| self.idle_cost(rank) > limit / [16, 32, 8][rank]) {
                self.forget_idle(rank);
            } else if self.registry_cost() > limit / 16 {
                self.forget_claim();
            } else if self.remembered() == 0 || self.state_bytes() <= limit {
                break;
            } else if let Some(rank) = (0..3).find(|&rank| self.idle_cost(rank) > 0) {
                self.forget_idle(rank);
            } else {
                self.forget_claim();
            }
        }
    }
}
