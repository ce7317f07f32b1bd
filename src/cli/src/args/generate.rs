//! The arguments of the commands that generate completions and man pages.

use std::path::PathBuf;

use clap::Args;

#[derive(Args, Debug)]
pub(crate) struct CompletionsArgs {
    /// The shell.
    pub(crate) shell: clap_complete::Shell,
}

#[derive(Args, Debug)]
pub(crate) struct ManPagesArgs {
    /// The directory. It is created if it is missing, and pages of the same name are overwritten.
    pub(crate) dir: PathBuf,
}
