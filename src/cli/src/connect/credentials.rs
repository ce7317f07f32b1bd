//! The credentials that all clients of this process share.

use std::path::Path;
use std::sync::OnceLock;

use palisade_client::{CredentialFiles, Credentials};
use palisade_tls::Token;
use palisade_types::{Diagnostic, Explain};

use crate::args::credentials::{DIR, TOKEN_TEXT};
use crate::args::variable;
use crate::exit::{self, Failure};
use crate::process::shell::{absolute, quoted};

static CHOSEN: OnceLock<CredentialFiles> = OnceLock::new();

/// The setting for a shell that makes commands use this directory.
pub(crate) fn assignment(dir: &Path) -> String {
    format!("{DIR}={}", quoted(&absolute(dir)))
}

/// Makes all clients of this process use these files. The first choice stands.
pub(crate) fn choose(files: CredentialFiles) {
    if files != CredentialFiles::default() {
        CHOSEN.get_or_init(|| files);
    }
}

/// The chosen credentials. They are first read here, so a command that makes no client does not need them.
///
/// # Errors
/// With 78 for files that cannot be used.
pub(crate) fn chosen() -> Result<Option<Credentials>, Failure> {
    static READ: OnceLock<Result<Credentials, Diagnostic>> = OnceLock::new();
    if variable(TOKEN_TEXT).is_some_and(|text| !text.trim().is_empty() && Token::new(&text).is_none()) {
        return Err(Failure::new(
            exit::CONFIG,
            format!("{TOKEN_TEXT} must contain exactly one token, on one line"),
        ));
    }
    let Some(files) = CHOSEN.get() else { return Ok(None) };
    let read = READ.get_or_init(|| Credentials::read(files.clone()).map_err(|e| e.explain()));
    read.clone().map(Some).map_err(|why| Failure::new(exit::CONFIG, why))
}
