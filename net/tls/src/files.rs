//! Reads the files of one set of credentials, and remembers their contents to notice a change.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ring::digest::{Digest, SHA256, digest};
use rustix::fs::{Mode, OFlags};

/// The longest file. A system's bundle of all public authorities is far shorter.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// A file of credentials cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {problem}")]
pub struct FileError {
    pub file: PathBuf,
    pub problem: Problem,
}

/// What is wrong with a file. Each message names the next step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The system's error.
    #[error("it cannot be read: {0}; check the path and the file's owner")]
    Unreadable(String),
    /// It is a directory, a pipe or the like.
    #[error("it is not a plain file: check the path")]
    NoFile,
    /// It is longer than credentials are.
    #[error("it has more than {FILE_BYTES_MAX} bytes: check the path")]
    TooLong,
    /// Others than its owner may read or write a secret.
    #[error(
        "this secret has mode {mode:04o} and belongs to user {owner}, so others may use it: replace it if they may \
         have, and `chmod 600` it; the group may read it only if it belongs to root (user 0)"
    )]
    Exposed { mode: u32, owner: u32 },
    /// It is binary.
    #[error(
        "it is binary (DER or PKCS#12), not PEM: convert it with `openssl x509 -inform der`, `openssl pkey -inform \
         der` or `openssl pkcs12 -nodes`"
    )]
    Binary,
    /// A block has no end, or cannot be decoded.
    #[error("a PEM block in it is cut off or damaged: write the whole file again")]
    Damaged,
    /// It has no certificate.
    #[error("it holds no certificate: name a PEM file with a block BEGIN CERTIFICATE")]
    NoCertificate,
    /// The certificate in this place, counted from 1, cannot be parsed.
    #[error(
        "certificate {0} in it is not well-formed X.509 version 3: issue it again, with a subjectAltName"
    )]
    BadCertificate(usize),
    /// It has no key.
    #[error("it holds no private key: name a PEM file with a block BEGIN PRIVATE KEY")]
    NoKey,
    /// The key needs a passphrase.
    #[error("the key is encrypted: decrypt it with `openssl pkey -in FILE -out NEW`")]
    Encrypted,
    /// The key is of an unsupported kind.
    #[error(
        "the key is of an unsupported kind: use ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits"
    )]
    KeyKind,
    /// The key is not that of a certificate in this file.
    #[error("the key does not belong to the certificate in {0}: use the two files that were issued together")]
    Mismatch(PathBuf),
    /// It has no token.
    #[error("it must hold one token on one line: make one with `palisade certs token`")]
    NoToken,
    /// This line of a list of tokens is malformed.
    #[error("line {0} is not `NAME sha256:HEX` with 64 digits: `palisade certs token` prints such a line")]
    TokenLine(usize),
    /// This line gives a second name to a token.
    #[error("line {0} repeats the hash of another name: give each name a token of its own")]
    TokenTwice(usize),
    /// The file is well-formed, but its user rejects it for this reason.
    #[error("{0}")]
    Unfit(String),
}

impl Problem {
    /// The problem with its file.
    pub fn of(self, file: &Path) -> FileError {
        FileError { file: file.to_owned(), problem: self }
    }
}

/// Whether others than those meant may use a secret of this mode and owner. A group may read a file of root's: systemd
/// hands credentials over that way, with an access list whose rights show as the group's, and so does Kubernetes.
pub fn is_exposed(mode: u32, owner: u32) -> bool {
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
    read: Vec<(PathBuf, Secrecy, Digest)>,
}

impl Files {
    /// The text of a file without byte order marks, which `cat` leaves in the middle too.
    pub(crate) fn text(&mut self, file: &Path, secrecy: Secrecy) -> Result<String, FileError> {
        let bytes = read(file, secrecy).map_err(|problem| problem.of(file))?;
        self.read.push((file.to_owned(), secrecy, digest(&SHA256, &bytes)));
        let text = match &bytes[..] {
            // PowerShell's `>` writes UTF-16.
            [0xff, 0xfe, rest @ ..] => {
                let units: Vec<u16> = rest.as_chunks().0.iter().copied().map(u16::from_le_bytes).collect();
                String::from_utf16_lossy(&units)
            }
            [0x30, 0x80..=0x84, ..] | [0x30, _, 0x02, 0x01, ..] => return Err(Problem::Binary.of(file)),
            _ => String::from_utf8_lossy(&bytes).into_owned(),
        };
        Ok(text.replace('\u{feff}', ""))
    }

    /// Compares contents, because a swapped link or a copy may keep the time and the size.
    pub(crate) fn have_changed(&self) -> bool {
        !self.read.iter().all(|(file, secrecy, before)| {
            read(file, *secrecy).is_ok_and(|bytes| digest(&SHA256, &bytes).as_ref() == before.as_ref())
        })
    }
}

fn read(file: &Path, secrecy: Secrecy) -> Result<Vec<u8>, Problem> {
    let unreadable = |error: std::io::Error| Problem::Unreadable(error.to_string());
    // Opening a pipe would otherwise wait for its other end.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
    let open = File::from(rustix::fs::open(file, flags, Mode::empty()).map_err(|e| unreadable(e.into()))?);
    let there = open.metadata().map_err(unreadable)?;
    let (mode, owner) = (there.mode() & 0o7777, there.uid());
    if !there.is_file() {
        return Err(Problem::NoFile);
    }
    if secrecy == Secrecy::Secret && is_exposed(mode, owner) {
        return Err(Problem::Exposed { mode, owner });
    }
    let mut bytes = Vec::new();
    open.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 > FILE_BYTES_MAX { Err(Problem::TooLong) } else { Ok(bytes) }
}
