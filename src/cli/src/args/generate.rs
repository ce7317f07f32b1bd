//! The arguments of the commands that generate completions and man pages.

use std::path::PathBuf;

use clap::Args;

#[derive(Args, Debug)]
pub(crate) struct CompletionsArgs {
    /// The shell that will run the script.
    pub(crate) shell: clap_complete::Shell,
}

#[derive(Args, Debug)]
pub(crate) struct ManPagesArgs {
    /// The output directory, which is created if necessary. Existing pages are overwritten.
    pub(crate) dir: PathBuf,
}
