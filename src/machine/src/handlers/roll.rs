//! The commands of the roll call, which `records/roll.rs` explains.

use alloc::vec::Vec;

use palisade_types::{ClusterVersion, Revision};

use crate::machine::{Effect, Machine};
use crate::records::roll::Leadership;

impl Machine {
    /// Whether there are roll calls.
    pub(crate) fn calls_roll(&self) -> bool {
        self.version >= ClusterVersion::ROLL_CALL
    }

    /// The first entry of a leadership.
    pub(crate) fn begin_leadership(&mut self, began: Revision, effects: &mut Vec<Effect>) {
        if self.calls_roll() {
            self.roll.begin(began);
            effects.push(Effect::Leaderships);
        }
    }

    /// These sessions were heard under the present leadership; nobody named: all that live.
    pub(crate) fn hear(&mut self, sessions: &[[u8; 8]]) {
        if !self.calls_roll() {
            return;
        }
        if sessions.is_empty() {
            self.roll.all = self.roll.present();
        }
        for session in sessions.iter().map(|bytes| Revision(u64::from_le_bytes(*bytes))) {
            if self.sessions.find(session).is_some() {
                self.roll.hear(session);
            }
        }
    }

    /// A leader says how long ago leaderships began.
    pub(crate) fn learn_leaderships(&mut self, told: &[[u8; 16]], effects: &mut Vec<Effect>) {
        if self.calls_roll() {
            let told: Vec<Leadership> = told.iter().map(|bytes| Leadership::from_bytes(*bytes)).collect();
            self.roll.learn(&told);
            effects.push(Effect::Leaderships);
        }
    }
}
