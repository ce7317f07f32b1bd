//! The commands that handles send to the background task, and the state that the handles share with that task.

pub(crate) mod caller;
pub(crate) mod claim;
pub(crate) mod command;
pub(crate) mod hold;
