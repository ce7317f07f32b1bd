//! Makes an authority, certificates with P-256 keys, and tokens, and saves them.
//!
//! ```
//! use palisade_tls::issue::{Authority, Subject, Validity};
//!
//! let dir = tempfile::tempdir()?;
//! let authority = Authority::create(&dir.path().join("ca"), Validity::days(3650))?;
//! let made = authority.issue(&Subject::client("reports")?, Validity::days(90), &dir.path().join("reports"))?;
//! assert_eq!(made.label(), "cn:reports");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod save;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use data_encoding::HEXLOWER;
use palisade_types::{Diagnostic, Explain, Name, NodeId, explain};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose as Purpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};
use ring::rand::SystemRandom;
use rustls::pki_types::DnsName;

use crate::files::Secrecy;
use crate::{
    AUTHORITIES_FILE, CERTIFICATE_FILE, Certificate, FileError, Files, KEY_FILE, NODE_URI, Problem, Token,
    unix_now,
};

/// The key of an authority, in its directory.
pub const AUTHORITY_KEY_FILE: &str = "ca.key";
/// A certificate is dated back by so many seconds, for hosts whose clocks lag.
const BACKDATED: i64 = 3_600;
/// The last second that a certificate can name: the end of the year 9999.
const LAST_SECOND: i64 = 253_402_300_799;
/// The longest common name that X.509 allows, in characters.
const COMMON_NAME_MAX: usize = 64;

/// Why nothing was issued.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IssueError {
    /// This name cannot be used, for this reason.
    Name(String, Diagnostic),
    /// An authority or a token is there already.
    Exists(PathBuf),
    /// A file that is needed cannot be used.
    #[error(transparent)]
    Read(#[from] FileError),
    /// A file cannot be written.
    Write(PathBuf, #[source] std::io::Error),
    /// No key or signature could be made.
    Crypto(#[from] rcgen::Error),
}

explain!(IssueError {
    Self::Name(name, why) => format!("{name:?} ").append(why),
    Self::Exists(path) => format!("{} already exists and is never overwritten", path.display())
        .hint("use the existing file, or choose another path"),
    Self::Read(error) => error,
    Self::Write(path, error) => format!("cannot write {}: {error}", path.display()),
    Self::Crypto(error) => format!("cannot generate a key or a certificate: {error}"),
});

/// When a certificate is valid, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Its first second.
    pub not_before: i64,
    /// Its last second.
    pub not_after: i64,
}

impl Validity {
    /// From an hour ago until so many days from now.
    pub fn days(days: u32) -> Validity {
        Validity::seconds(i64::from(days) * 86_400)
    }

    /// Until so many seconds from now. With a negative number it has ended already.
    pub fn seconds(seconds: i64) -> Validity {
        let now = unix_now();
        let not_after = now.saturating_add(seconds);
        Validity { not_before: now.min(not_after) - BACKDATED, not_after }
    }
}

/// What a certificate says about its holder.
#[derive(Clone, Debug)]
pub struct Subject {
    common_name: Option<String>,
    names: Vec<SanType>,
    purposes: Vec<Purpose>,
}

impl Subject {
    /// A server that is no member, such as a gate, at these host names or IP addresses.
    ///
    /// # Errors
    /// When a host is neither.
    pub fn server(hosts: &[impl AsRef<str>]) -> Result<Subject, IssueError> {
        let names = hosts.iter().map(|host| host_name(host.as_ref())).collect::<Result<_, _>>()?;
        Ok(Subject { common_name: None, names, purposes: vec![Purpose::ServerAuth] })
    }

    /// A member. Without a number it is whichever member has one of these hosts.
    ///
    /// # Errors
    /// As [`Subject::server`].
    pub fn node(id: Option<NodeId>, hosts: &[impl AsRef<str>]) -> Result<Subject, IssueError> {
        let mut subject = Subject::server(hosts)?;
        let mark = id.map_or(NODE_URI.to_owned(), |id| format!("{NODE_URI}:{}", id.0));
        subject.names.push(SanType::URI(mark.try_into()?));
        subject.purposes.push(Purpose::ClientAuth);
        Ok(subject)
    }

    /// A client with exactly one name: `uri:…`, `dns:…` or `cn:…`. A name without a colon is a common name.
    ///
    /// # Errors
    /// When the name is malformed, or marks a member.
    pub fn client(name: &str) -> Result<Subject, IssueError> {
        let bad = |why| Err(IssueError::Name(name.to_owned(), why));
        let (kind, text) = name.split_once(':').unwrap_or(("cn", name));
        if text.is_empty() || text.trim() != text || Name::new(&format!("{kind}:{text}")).is_err() {
            return bad(
                "is not a valid name".hint("use short, printable text without leading or trailing spaces")
            );
        }
        let is_uri = text.contains(':') && text.bytes().all(|byte| byte.is_ascii_graphic());
        let (common_name, names) =
            match kind {
                "cn" if text.chars().count() > COMMON_NAME_MAX => {
                    return bad("is longer than 64 characters".hint("use a shorter name"));
                }
                "cn" => (Some(text.to_owned()), Vec::new()),
                "uri" if text.starts_with(NODE_URI) => {
                    return bad("is reserved for nodes"
                        .hint("use `palisade certs node` to issue a node's certificate"));
                }
                "uri" if is_uri => (None, vec![SanType::URI(text.try_into()?)]),
                "dns" if DnsName::try_from(text).is_ok() => (None, vec![host_name(text)?]),
                _ => {
                    return bad("is not a valid client name"
                        .hint("write NAME, cn:NAME, dns:HOST or uri:SCHEME://PATH"));
                }
            };
        Ok(Subject { common_name, names, purposes: vec![Purpose::ClientAuth] })
    }
}

fn host_name(host: &str) -> Result<SanType, IssueError> {
    if let Ok(address) = host.trim().trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let name = host.trim().trim_end_matches('.').to_ascii_lowercase();
    if DnsName::try_from(name.strip_prefix("*.").unwrap_or(&name)).is_err() {
        return Err(IssueError::Name(
            host.to_owned(),
            "is not a valid host".hint("give a host name or an IP address, without a port"),
        ));
    }
    Ok(SanType::DnsName(name.try_into()?))
}

/// An authority with its key.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
    /// All of its `ca.crt`, which may hold other authorities too.
    bundle: Vec<Certificate>,
}

impl Authority {
    /// Makes an authority, and saves it in a directory as `ca.crt` and `ca.key`.
    ///
    /// # Errors
    /// When either file exists or cannot be written.
    pub fn create(dir: &Path, validity: Validity) -> Result<Authority, IssueError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = dated(authority_params(&key), validity).self_signed(&key)?;
        let _held = save::hold(dir)?;
        let file = dir.join(AUTHORITIES_FILE);
        save::check_absent(&file)?;
        save::new(&dir.join(AUTHORITY_KEY_FILE), &key.serialize_pem())?;
        save::new(&file, &certificate.pem())?;
        Authority::open(dir)
    }

    /// Reads an authority that [`Authority::create`] has made.
    ///
    /// # Errors
    /// When the files cannot be read, or another tool has made them.
    pub fn open(dir: &Path) -> Result<Authority, IssueError> {
        let (file, key_file) = (dir.join(AUTHORITIES_FILE), dir.join(AUTHORITY_KEY_FILE));
        let identity = Files::default().identity(&file, &key_file)?;
        // Its subject and key identifier are derived from the key, so they need not be parsed.
        let is_ours = |key: &KeyPair| identity.certificate().label() == format!("cn:{}", authority_name(key));
        let Some(key) = KeyPair::try_from(&Files::default().key(&key_file)?).ok().filter(is_ours) else {
            let why = "this CA was not created by `palisade certs init`"
                .hint("issue certificates with the tool that created the CA");
            return Err(Problem::Unfit(why).of(&file).into());
        };
        Ok(Authority {
            issuer: Issuer::new(authority_params(&key), key),
            certificate: identity.certificate().clone(),
            bundle: identity.chain().to_vec(),
        })
    }

    /// Its own certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Issues a certificate with a new key into a directory, as `tls.crt`, `tls.key` and `ca.crt`. It ends no later
    /// than the authority. An older certificate there is replaced, and the authorities trusted there stay trusted.
    ///
    /// # Errors
    /// When a file cannot be written, or an existing `ca.crt` cannot be read.
    pub fn issue(
        &self,
        subject: &Subject,
        validity: Validity,
        out: &Path,
    ) -> Result<Certificate, IssueError> {
        let mut params = named(subject.common_name.as_deref());
        params.subject_alt_names.clone_from(&subject.names);
        params.extended_key_usages.clone_from(&subject.purposes);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        let validity =
            Validity { not_after: validity.not_after.min(self.certificate.not_after()), ..validity };
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = dated(params, validity).signed_by(&key, &self.issuer)?.pem();

        let _held = save::hold(out)?;
        self.add_to(&out.join(AUTHORITIES_FILE))?;
        let (file, key_file) = (out.join(CERTIFICATE_FILE), out.join(KEY_FILE));
        // Two files cannot change in one step. Readers pick the certificate that fits the key, so with both
        // certificates in the file the pair is usable after every step.
        if let Ok(old) = Files::default().certificates(&file) {
            save::replace(&file, &(as_pem(&old) + &certificate), Secrecy::Public)?;
        }
        save::replace(&key_file, &key.serialize_pem(), Secrecy::Secret)?;
        save::replace(&file, &certificate, Secrecy::Public)?;
        Ok(Files::default().identity(&file, &key_file)?.certificate().clone())
    }

    fn add_to(&self, bundle: &Path) -> Result<(), IssueError> {
        if !bundle.exists() {
            return save::new(bundle, &as_pem(&self.bundle));
        }
        let mut trusted = Files::default().certificates(bundle)?;
        if trusted.contains(&self.certificate) {
            return Ok(());
        }
        trusted.push(self.certificate.clone());
        save::replace(bundle, &as_pem(&trusted), Secrecy::Public)
    }
}

/// Makes a token of 256 random bits, and saves it in a new file.
///
/// # Errors
/// When the file exists or cannot be written.
pub fn create_token(file: &Path) -> Result<Token, IssueError> {
    create_token_with("palisade_", file)
}

/// The same for a token that is to be stored in the access policy.
///
/// # Errors
/// When the file exists or cannot be written.
pub fn create_policy_token(file: &Path) -> Result<Token, IssueError> {
    create_token_with(crate::POLICY_TOKEN_PREFIX, file)
}

fn create_token_with(prefix: &str, file: &Path) -> Result<Token, IssueError> {
    let random =
        ring::rand::generate::<[u8; 32]>(&SystemRandom::new()).map_err(|_| rcgen::Error::RingUnspecified)?;
    let _held = save::hold(save::parent(file))?;
    save::new(file, &format!("{prefix}{}\n", HEXLOWER.encode(&random.expose())))?;
    Ok(Files::default().token(file)?)
}

fn as_pem(certificates: &[Certificate]) -> String {
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    certificates
        .iter()
        .map(|one| pem::encode_config(&pem::Pem::new("CERTIFICATE", one.der().to_vec()), config))
        .collect()
}

/// Authorities have different names, so that an old and a new one can be told apart in a bundle.
fn authority_name(key: &KeyPair) -> String {
    format!("Palisade authority {}", HEXLOWER.encode(&CertificateParams::default().key_identifier(key)[..6]))
}

fn authority_params(key: &KeyPair) -> CertificateParams {
    let mut params = named(Some(&authority_name(key)));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn named(common_name: Option<&str>) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Palisade");
    if let Some(name) = common_name {
        params.distinguished_name.push(DnType::CommonName, name);
    }
    params
}

fn dated(mut params: CertificateParams, validity: Validity) -> CertificateParams {
    let date = |at: i64| {
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(at.clamp(0, LAST_SECOND).unsigned_abs())
    };
    (params.not_before, params.not_after) = (date(validity.not_before), date(validity.not_after));
    params
}
