//! Certificates and keys from PEM files, as people save them.

use std::path::Path;
use std::sync::Arc;

use palisade_types::{Diagnostic, Explain};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};

use crate::certificate::Kind;
use crate::key::with_public_part;
use crate::obstacles::{in_itself, top, unsupported_key};
use crate::{Authorities, Certificate, FileError, Files, Problem, provider};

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

    /// The same with the intermediates that its file lacks and the authorities have, as OpenSSL would show it.
    #[must_use]
    pub fn completed_from(mut self, authorities: &Authorities) -> Identity {
        let is_intermediate = |one: &&Certificate| one.kind == Kind::Authority && !one.names_as_issuer(one);
        while let Some(top) = top(&self.chain)
            && let issuers = authorities.certificates().iter().filter(|one| top.names_as_issuer(one))
            && let Some(next) =
                issuers.max_by_key(|one| (one.names_as_issuer(one), one.not_after())).filter(is_intermediate)
            && !self.chain.contains(next)
        {
            self.chain.push(next.clone());
        }
        Identity::new(self.chain, Arc::clone(&self.key.key))
    }

    fn new(chain: Vec<Certificate>, signer: Arc<dyn SigningKey>) -> Identity {
        let key = CertifiedKey::new(chain.iter().map(|one| one.der().clone()).collect(), signer);
        Identity { key: Arc::new(key), chain }
    }
}

impl Files {
    /// Reads a certificate with its chain, in any order, and its key. Both may be in one file.
    ///
    /// # Errors
    /// When either cannot be read, or they do not belong together. Dates are not checked.
    pub fn identity(&mut self, certificate: &Path, key: &Path) -> Result<Identity, FileError> {
        let mut chain = self.certificates(certificate)?;
        let (secret, load) = (self.key(key)?, |key| provider().key_provider.load_private_key(key).ok());
        let signer = load(secret.clone_key())
            .or_else(|| chain.iter().find_map(|one| load(with_public_part(&secret, one)?)));
        let own = chain.iter().find(|one| one.kind != Kind::Authority).unwrap_or(&chain[0]);
        let signer = signer.ok_or_else(|| {
            unsupported_key(own, 4_096).map_or(Problem::KeyKind, Problem::KeyAlgorithm).of(key)
        })?;
        let fit =
            |one: &Certificate| CertifiedKey::new(vec![one.der().clone()], Arc::clone(&signer)).keys_match();
        let Some(own) = chain.iter().position(|one| fit(one).is_ok()) else {
            return Err(match fit(&chain[0]) {
                Err(rustls::Error::InconsistentKeys(_)) => Problem::Mismatch(certificate.to_owned()).of(key),
                _ => in_itself(&chain[0])
                    .map_or(Problem::BadCertificate(1), |why| {
                        Problem::Unfit("certificate 1 in the file ".append(why))
                    })
                    .of(certificate),
            });
        };
        chain[..=own].rotate_right(1);
        Ok(Identity::new(chain, signer))
    }

    /// Reads all certificates of a file.
    ///
    /// # Errors
    /// When there is none, or one is damaged.
    pub fn certificates(&mut self, file: &Path) -> Result<Vec<Certificate>, FileError> {
        Ok(self.certificates_and_others(file)?.0)
    }

    /// The same, and what to say of each block that holds certificates in a form that is not read.
    pub(crate) fn certificates_and_others(
        &mut self,
        file: &Path,
    ) -> Result<(Vec<Certificate>, Vec<Diagnostic>), FileError> {
        certificates(&self.public_pem(file)?).map_err(|problem| problem.of(file))
    }

    /// Reads the first private key of a file: PKCS#8, SEC1 or PKCS#1.
    ///
    /// # Errors
    /// When there is none, it is encrypted, or others may read the file.
    pub fn key(&mut self, file: &Path) -> Result<PrivateKeyDer<'static>, FileError> {
        key(&self.secret_pem(file)?).map_err(|problem| problem.of(file))
    }
}

fn certificates(text: &str) -> Result<(Vec<Certificate>, Vec<Diagnostic>), Problem> {
    const OTHERS: [(&str, &str); 2] =
        [("TRUSTED CERTIFICATE", "openssl x509 -in FILE"), ("PKCS7", "openssl pkcs7 -print_certs -in FILE")];
    let (blocks, mut found) = (blocks(text)?, Vec::new());
    let has = |label: &str| blocks.iter().any(|block| block.starts_with(&format!("-----BEGIN {label}-")));
    let others = OTHERS.into_iter().filter(|(label, _)| has(label));
    let mut others: Vec<Diagnostic> = others
        .map(|(label, how)| {
            format!("a {label} block is not supported and was skipped")
                .hint(format!("convert it with `{how}`"))
        })
        .collect();
    for block in blocks.iter().filter(|block| block.starts_with("-----BEGIN CERTIFICATE-")) {
        let der = CertificateDer::from_pem_slice(block.as_bytes()).map_err(|_| Problem::Damaged)?;
        found.push(Certificate::parse(&der).ok_or(Problem::BadCertificate(found.len() + 1))?);
    }
    if found.is_empty() {
        Err(others.pop().map_or(Problem::NoCertificate, Problem::Unfit))
    } else {
        Ok((found, others))
    }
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
