//! How many commands a proxy sends ahead to an overloaded leader.
//!
//! The leader cannot tell a proxy's callers apart, and refuses whichever commands wait too long. So after a refusal the
//! proxy sends fewer, and the rest wait in the proxy, where the callers take turns.

/// About as many commands as the leader takes in its shortest turn.
const SIZE_MIN: usize = 8;
/// So many served commands make up for one refusal.
const SERVED_PER_REFUSED: usize = 8;

#[derive(Debug)]
pub(super) struct Window {
    /// The commands that are sent and not answered.
    pub(super) sent: usize,
    size: usize,
}

impl Default for Window {
    fn default() -> Window {
        Window { sent: 0, size: usize::MAX }
    }
}

impl Window {
    pub(super) fn has_room(&self) -> bool {
        self.sent < self.size
    }

    pub(super) fn answered(&mut self, is_busy: bool) {
        self.size = if is_busy {
            self.size.min(self.sent).saturating_sub(SERVED_PER_REFUSED).max(SIZE_MIN)
        } else {
            self.size.saturating_add(1)
        };
    }
}
