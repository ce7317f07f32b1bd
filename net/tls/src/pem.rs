//! Certificates and keys from PEM files, as people save them.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::files::Secrecy;
use crate::{Certificate, FileError, Files, Problem, provider};

/// A certificate with its chain and its key.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(crate) key: Arc<CertifiedKey>,
    chain: Vec<Certificate>,
}

impl Identity {
    /// The certificate of the key.
    pub fn certificate(&self) -> &Certificate {
        &self.chain[0]
    }

    /// That certificate, then the others of its file.
    pub fn chain(&self) -> &[Certificate] {
        &self.chain
    }
}

impl Files {
    /// Reads a certificate with its chain, in any order, and its key. Both may be in one file.
    ///
    /// # Errors
    /// When either cannot be read, or they do not belong together. Dates are not checked.
    pub fn identity(&mut self, certificate: &Path, key: &Path) -> Result<Identity, FileError> {
        let mut chain = self.certificates(certificate)?;
        let signer = provider().key_provider.load_private_key(self.key(key)?);
        let signer = signer.map_err(|_| Problem::KeyKind.of(key))?;
        let fit =
            |one: &Certificate| CertifiedKey::new(vec![one.der().clone()], Arc::clone(&signer)).keys_match();
        let Some(own) = chain.iter().position(|one| fit(one).is_ok()) else {
            return Err(match fit(&chain[0]) {
                Err(rustls::Error::InconsistentKeys(_)) => Problem::Mismatch(certificate.to_owned()).of(key),
                _ => Problem::BadCertificate(1).of(certificate),
            });
        };
        chain[..=own].rotate_right(1);
        let key = CertifiedKey::new(chain.iter().map(|one| one.der().clone()).collect(), signer);
        Ok(Identity { key: Arc::new(key), chain })
    }

    /// Reads all certificates of a file.
    ///
    /// # Errors
    /// When there is none, or one is damaged.
    pub fn certificates(&mut self, file: &Path) -> Result<Vec<Certificate>, FileError> {
        certificates(&self.text(file, Secrecy::Public)?).map_err(|problem| problem.of(file))
    }

    /// Reads the first private key of a file: PKCS#8, SEC1 or PKCS#1.
    ///
    /// # Errors
    /// When there is none, it is encrypted, or others may read the file.
    pub fn key(&mut self, file: &Path) -> Result<PrivateKeyDer<'static>, FileError> {
        key(&self.text(file, Secrecy::Secret)?).map_err(|problem| problem.of(file))
    }
}

fn certificates(text: &str) -> Result<Vec<Certificate>, Problem> {
    let mut found = Vec::new();
    for block in blocks(text)?.iter().filter(|block| block.starts_with("-----BEGIN CERTIFICATE-")) {
        let der = CertificateDer::from_pem_slice(block.as_bytes()).map_err(|_| Problem::Damaged)?;
        found.push(Certificate::parse(&der).ok_or(Problem::BadCertificate(found.len() + 1))?);
    }
    if found.is_empty() { Err(Problem::NoCertificate) } else { Ok(found) }
}

fn key(text: &str) -> Result<PrivateKeyDer<'static>, Problem> {
    let blocks = blocks(text)?;
    let block = blocks.iter().find(|block| block.contains("PRIVATE KEY-")).ok_or(Problem::NoKey)?;
    if block.contains(" ENCRYPTED ") || block.contains(",ENCRYPTED") {
        return Err(Problem::Encrypted);
    }
    PrivateKeyDer::from_pem_slice(block.as_bytes()).map_err(|error| match error {
        rustls::pki_types::pem::Error::NoItemsFound => Problem::NoKey,
        _ => Problem::Damaged,
    })
}

/// The blocks of a text, without indentation. A file that ends within a block is being written, and is refused whole.
fn blocks(text: &str) -> Result<Vec<String>, Problem> {
    const BEGIN: &str = "-----BEGIN ";
    let last_line = text.rsplit('\n').next().unwrap_or_default();
    if !last_line.is_empty() && BEGIN.starts_with(last_line) {
        return Err(Problem::Damaged);
    }
    let block = |rest: &str| {
        let (body, end) = rest.split_once("-----END ")?;
        let (label, _) = end.split_once("-----")?;
        let lines: Vec<&str> = body.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        Some(format!("{BEGIN}{}\n-----END {label}-----\n", lines.join("\n")))
    };
    // An authority that is commented out must not be trusted.
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
    lines.join("\n").split(BEGIN).skip(1).map(|rest| block(rest).ok_or(Problem::Damaged)).collect()
}
