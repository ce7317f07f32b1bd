//! Roll calls, as plainly as the rest of the model.

use super::*;
use crate::Leadership;

/// Who was heard under which leadership.
#[derive(Clone, Debug, Default)]
pub(super) struct Roll {
    /// The present one is the last.
    pub(super) leaderships: Vec<Leadership>,
    heard: BTreeMap<SessionId, Revision>,
}

impl Model {
    fn present_leadership(&self) -> Revision {
        self.roll.leaderships.last().map_or(Revision(0), |last| last.began)
    }

    pub(super) fn begin_leadership(&mut self, effects: &mut Vec<Effect>) {
        if self.version < ClusterVersion(3) {
            return;
        }
        let known = &mut self.roll.leaderships;
        if known.len() == 500 {
            *known = known.chunks(2).map(|pair| pair[1]).collect();
        }
        known.push(Leadership { began: self.now, ago_ms: 0 });
        effects.push(Effect::Leaderships);
    }

    /// Those of them who live; nobody named: all who do.
    pub(super) fn hear(&mut self, sessions: &[[u8; 8]]) {
        let present = self.present_leadership();
        for session in self.sessions.iter().map(|session| session.id) {
            if sessions.is_empty() || sessions.contains(&session.opened.0.to_le_bytes()) {
                self.roll.heard.insert(session, present);
            }
        }
    }

    pub(super) fn learn_leaderships(&mut self, told: &[[u8; 16]], effects: &mut Vec<Effect>) {
        if self.version < ClusterVersion(3) {
            return;
        }
        let present = self.present_leadership();
        let mut left = Vec::new();
        for known in &self.roll.leaderships {
            let told = told.iter().find(|bytes| bytes[..8] == known.began.0.to_le_bytes());
            let ago = told.map(|bytes| bytes[8..].iter().rev().fold(0, |n, byte| n << 8 | u64::from(*byte)));
            if ago.is_some() || known.began == present {
                left.push(Leadership { ago_ms: known.ago_ms.max(ago.unwrap_or(0)), ..*known });
            }
        }
        self.roll.leaderships = left;
        effects.push(Effect::Leaderships);
    }

    /// See [`crate::Machine::leaderships`].
    pub fn leaderships(&self) -> &[Leadership] {
        &self.roll.leaderships
    }

    /// See [`crate::Machine::last_heard`].
    pub fn last_heard(&self, session: SessionId) -> Revision {
        self.roll.heard.get(&session).copied().unwrap_or_default()
    }
}
