//! Reads the files of one set of credentials, and remembers their contents to notice a change.

#[cfg(any(test, not(unix)))]
mod portable;
#[cfg(unix)]
mod unix;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use palisade_types::{Diagnostic, explain};
use ring::digest::{SHA256, digest};

use crate::decode_text;
#[cfg(not(unix))]
use portable::read;
#[cfg(unix)]
use unix::read;

/// The longest file. A system's bundle of all public authorities is far shorter.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// With `yes`, a secret may be readable by anybody.
const OPEN_SECRETS: &str = "PALISADE_OPEN_SECRETS";

/// A file of credentials cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct FileError {
    pub file: PathBuf,
    pub problem: Problem,
}

explain!(FileError {
    Self { file, problem } => problem.context(file.display()),
});

/// What is wrong with a file. Each message names the next step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The system's error.
    Unreadable(String),
    /// The system's error, which says that the file is gone or that this user may not read it.
    Inaccessible(String),
    /// It is a directory, a pipe that nobody writes to, or the like.
    NoFile,
    /// It is longer than credentials are.
    TooLong,
    /// Others than its owner may read or write a secret.
    Exposed { mode: u32, owner: u32 },
    /// This line, counted from 1, cannot be decoded.
    NotText(usize),
    /// The same in a file that should be PEM.
    NotPem(usize),
    /// A block has no end, or cannot be decoded.
    Damaged,
    /// It has no certificate.
    NoCertificate,
    /// The certificate in this place, counted from 1, cannot be parsed.
    BadCertificate(usize),
    /// It has no key.
    NoKey,
    /// The key needs a passphrase.
    Encrypted,
    /// The key is of an unsupported kind.
    KeyKind,
    /// The same, with the kind that its certificate names.
    KeyAlgorithm(String),
    /// The key is not that of a certificate in this file.
    Mismatch(PathBuf),
    /// It has no token.
    NoToken,
    /// This line of a list of tokens is malformed.
    TokenLine(usize),
    /// This line gives a second name to a token.
    TokenTwice(usize),
    /// The file is well-formed, but its user rejects it for this reason.
    Unfit(Diagnostic),
    /// The file, or one of its lines, grants nothing for this reason. Everything else is in use.
    Ignored(Box<Problem>),
}

explain!(Problem {
    Self::Unreadable(error) | Self::Inaccessible(error) =>
        error.context("cannot read the file").hint("check the path and the file's owner, which `chown` changes"),
    Self::NoFile => "not a regular file or a non-empty pipe".hint("check the path"),
    Self::TooLong => format!("the file is larger than {FILE_BYTES_MAX} bytes").hint("check the path"),
    Self::Exposed { mode, owner } =>
        format!("this secret has mode {mode:04o} and belongs to user {owner}, so other users can access it")
        .hint(format!("run `chmod 600` on the file, and replace the secret if others may have read it. Group read \
         access is allowed only if root (user 0) owns the file. If your platform sets this mode, set \
         {OPEN_SECRETS}=yes")),
    Self::NotText(line) => format!("line {line} is not UTF-8 text").hint("save the file as UTF-8"),
    Self::NotPem(line) => Self::NotText(*line).hint("convert DER or PKCS#12 to PEM with `openssl x509 -inform der`, \
        `openssl pkey -inform der` or `openssl pkcs12 -nodes`"),
    Self::Damaged => "a PEM block is truncated or damaged".hint("write the whole file again"),
    Self::NoCertificate => "the file contains no certificate".hint("use a PEM file with a BEGIN CERTIFICATE block"),
    Self::BadCertificate(place) => format!("certificate {place} in the file is not well-formed X.509 version 3")
        .hint("reissue the certificate with a subjectAltName"),
    Self::NoKey => "the file contains no private key".hint("use a PEM file with a BEGIN PRIVATE KEY block"),
    Self::Encrypted => "the key is encrypted".hint("decrypt it with `openssl pkey -in FILE -out NEW`"),
    Self::KeyKind => "the key type is not supported"
        .hint("use ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits"),
    Self::KeyAlgorithm(kind) => format!("the key is {kind}, which is not supported")
        .hint("use ECDSA P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits"),
    Self::Mismatch(path) => format!("the key does not match the certificate in {}", path.display())
        .hint("use the key and the certificate that were issued together"),
    Self::NoToken => "the file must contain one token on one line".hint("create a token with `palisade certs token`"),
    Self::TokenLine(line) => format!("line {line} does not have the form `NAME sha256:HEX` with 64 hex digits")
        .hint("`palisade certs token` prints such a line"),
    Self::TokenTwice(line) => format!("line {line} has the same hash as another name")
        .hint("give each name its own token"),
    Self::Unfit(why) => why,
    Self::Ignored(why) => why.explain().map_message(|why| format!("{why}, so it grants nothing")),
});

impl Problem {
    /// The problem with its file.
    pub fn of(self, file: &Path) -> FileError {
        FileError { file: file.to_owned(), problem: self }
    }
}

/// Whether others than those meant may use a secret of this mode and owner. A group may read a file of root's: systemd
/// hands credentials over that way, with an access list whose rights show as the group's, and so does Kubernetes.
#[cfg(unix)]
pub(crate) fn is_exposed(mode: u32, owner: u32) -> bool {
    let allowed = if owner == 0 { 0o740 } else { 0o700 };
    mode & 0o777 & !allowed != 0
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Secrecy {
    Public,
    Secret,
}

/// Reads credentials. [`crate::Reloading`] hands one to its loader; `Files::default()` serves to read once.
#[derive(Default)]
pub struct Files {
    read: Vec<(PathBuf, Secrecy, Result<Vec<u8>, Problem>)>,
    /// The first thing that the loader has left out.
    pub(crate) ignored: Option<FileError>,
}

fn outcome(read: &Result<Vec<u8>, Problem>) -> Result<Vec<u8>, Problem> {
    read.as_ref().map(|bytes| digest(&SHA256, bytes).as_ref().to_vec()).map_err(Problem::clone)
}

impl Files {
    pub(crate) fn bytes(&mut self, file: &Path, secrecy: Secrecy) -> Result<Vec<u8>, Problem> {
        let bytes = read(file, secrecy);
        self.read.push((file.to_owned(), secrecy, outcome(&bytes)));
        bytes
    }

    fn pem(&mut self, file: &Path, secrecy: Secrecy) -> Result<String, FileError> {
        self.bytes(file, secrecy).and_then(|bytes| decode_text(&bytes)).map_err(|problem| match problem {
            Problem::NotText(line) => Problem::NotPem(line).of(file),
            other => other.of(file),
        })
    }

    /// Reads the text of a PEM file that is not secret.
    ///
    /// # Errors
    /// When the file cannot be read, or is not text.
    pub fn public_pem(&mut self, file: &Path) -> Result<String, FileError> {
        self.pem(file, Secrecy::Public)
    }

    /// Reads the text of a PEM file that contains a private key.
    ///
    /// # Errors
    /// When the file cannot be read, is not text, or other users can access it.
    pub fn secret_pem(&mut self, file: &Path) -> Result<String, FileError> {
        self.pem(file, Secrecy::Secret)
    }

    /// Leaves out a part of a list of credentials, because keeping the old list would keep whatever was deleted from it.
    /// [`crate::Reloading`] reports the cause.
    ///
    /// # Errors
    /// Returns the error if it may be the system's fault, such as a lack of descriptors. The old list is then right.
    pub fn ignore(&mut self, error: FileError) -> Result<(), FileError> {
        if matches!(error.problem, Problem::Unreadable(_)) {
            return Err(error);
        }
        self.ignored.get_or_insert(Problem::Ignored(Box::new(error.problem)).of(&error.file));
        Ok(())
    }

    /// Compares contents, because a swapped link or a copy may keep the time and the size.
    pub(crate) fn have_changed(&self) -> bool {
        self.read.iter().any(|(file, secrecy, before)| outcome(&read(file, *secrecy)) != *before)
    }
}

fn read_all(open: File) -> Result<Vec<u8>, Problem> {
    let mut bytes = Vec::new();
    open.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 > FILE_BYTES_MAX { Err(Problem::TooLong) } else { Ok(bytes) }
}

fn unreadable(error: impl Into<io::Error>) -> Problem {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    let error = error.into();
    match error.kind() {
        NotFound | NotADirectory | PermissionDenied => Problem::Inaccessible(error.to_string()),
        _ => Problem::Unreadable(error.to_string()),
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_key_may_be_handed_over_by_root_to_a_group_that_reads() {
        for mode in [0o440, 0o640, 0o400] {
            assert!(!is_exposed(mode, 0), "{mode:o}");
            assert_eq!(is_exposed(mode, 1_000), mode != 0o400, "{mode:o}");
        }
        for mode in [0o460, 0o450, 0o444, 0o441, 0o442] {
            assert!(is_exposed(mode, 0), "{mode:o}");
        }
    }
}
