//! Lock requests, their guards, and the work that runs under them.

pub(crate) mod block;
pub(crate) mod guard;
pub(crate) mod lock;
pub(crate) mod locked;
pub(crate) mod notes;
pub(crate) mod pool;
pub(crate) mod reentry;
pub(crate) mod set;
pub(crate) mod take_over;
