//! L6: at rest, nothing travels but heartbeats.

use super::{Checked, demand};

/// The traffic of a cluster at rest.
#[derive(Debug, Default)]
pub struct LivenessCheck {
    carried: u64,
}

impl LivenessCheck {
    /// Everything should be at rest; so many messages have travelled.
    pub fn on_rest(&mut self, carried: u64) {
        self.carried = carried;
    }

    /// The rest is over. `heartbeats` and their answers alone should have travelled.
    ///
    /// # Errors
    /// L6 when there were many more messages: something is repeated without end.
    pub fn on_end(&self, carried: u64, heartbeats: u64) -> Checked {
        let sent = carried - self.carried;
        demand(sent <= heartbeats + heartbeats / 2 + 50, "L6", || {
            format!("{sent} messages travelled at rest, where {heartbeats} are enough")
        })
    }
}
