//! The keys that say who may connect to a node, and how.

use std::path::{Path, PathBuf};

use palisade_types::Name;
use palisade_types::caller::NAME_KINDS;
use serde::Deserialize;

use super::ConfigError;
use super::keys::{environment, variable_of};
use super::sources::Sources;

/// These keys in the file that `format` writes.
pub(super) const TEMPLATE: &str = r#"# TLS on all ports: off, accept (with or without TLS) or require.
# `palisade certs` creates the certificate, key and CA files. The node reloads the
# files when they change. Relative paths start at this directory.
# tls = "off"
# tls_certificate = ""
# tls_key = ""
# tls_authorities = ""
# A file of CAs that issue certificates only to nodes.
# tls_peer_authorities = ""
# Whether members must have certificates from those CAs.
# tls_peer_authorities_only = false
# With "optional", a TLS client can connect anonymously, without a certificate
# or a token.
# client_certificates = "required"
# A file of `NAME sha256:HEX` lines, for clients that authenticate with a token.
# tokens = ""
# Clients that may always replace the access policy, such as "cn:alice".
# admins = []
# Whether the admin port shows values and notes. Set this key to false if your
# monitoring should not read them.
# admin_port_values = true
"#;

/// Whether a node speaks TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// All connections are plain.
    #[default]
    Off,
    /// Both kinds are served. Use it while a cluster and its clients move to TLS.
    Accept,
    /// Plain connections are refused.
    Require,
}

impl TlsMode {
    /// As the configuration spells it.
    pub fn as_str(self) -> &'static str {
        match self {
            TlsMode::Off => "off",
            TlsMode::Accept => "accept",
            TlsMode::Require => "require",
        }
    }
}

/// Who may connect, and how. A relative path starts at the node's directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Security {
    /// Whether the node speaks TLS.
    pub tls: TlsMode,
    /// Present unless TLS is off.
    pub files: Option<TlsFiles>,
    /// A client over TLS may show neither a certificate nor a token.
    pub allows_anonymous: bool,
    /// The list of tokens.
    pub tokens: Option<PathBuf>,
    /// Names that may always replace the access document.
    pub admins: Vec<Name>,
    /// The administration port shows no values and no notes.
    pub hides_values: bool,
}

/// The PEM files of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsFiles {
    /// Its certificate, with the chain.
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The authorities of clients and nodes.
    pub authorities: PathBuf,
    /// Authorities that issue certificates to nodes only.
    pub peer_authorities: Option<PathBuf>,
    /// No other authority can make a member.
    pub peer_authorities_only: bool,
}

impl TlsFiles {
    /// With no authorities for nodes only.
    pub fn new(certificate: PathBuf, key: PathBuf, authorities: PathBuf) -> TlsFiles {
        TlsFiles { certificate, key, authorities, peer_authorities: None, peer_authorities_only: false }
    }
}

impl Security {
    /// The settings of a node that has no file yet.
    ///
    /// # Errors
    /// When a variable has a bad value, or one is missing.
    pub fn of_environment() -> Result<Security, ConfigError> {
        let sources = Sources::new("the environment".as_ref()).and_variables(&environment)?;
        sources.part::<Raw>()?.check(&sources.file).map_err(|error| sources.blame(error))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Raw {
    tls: Option<String>,
    tls_certificate: String,
    tls_key: String,
    tls_authorities: String,
    tls_peer_authorities: String,
    tls_peer_authorities_only: bool,
    client_certificates: Option<String>,
    tokens: String,
    admins: Vec<String>,
    admin_port_values: Option<bool>,
}

impl Raw {
    /// What to say of files for TLS if the key `tls` is forgotten.
    pub(super) fn unused(&self) -> Option<String> {
        let has_files =
            [&self.tls_certificate, &self.tls_key, &self.tls_authorities].iter().any(|path| !path.is_empty());
        let text = "TLS files are configured, but TLS is off; hint: set `tls` to \"require\" or \"accept\", \
            or to \"off\" to silence this warning";
        (has_files && self.tls.is_none()).then(|| text.to_owned())
    }

    pub(super) fn check(self, file: &Path) -> Result<Security, ConfigError> {
        let refuse = |key, why| ConfigError::Value { file: file.to_owned(), key, why };
        let tls = match self.tls.as_deref() {
            None | Some("off") => TlsMode::Off,
            Some("accept") => TlsMode::Accept,
            Some("require") => TlsMode::Require,
            Some(other) => {
                return Err(refuse("tls", format!("is {other:?}, but must be off, accept or require")));
            }
        };
        let key = "client_certificates";
        let allows_anonymous = match self.client_certificates.as_deref() {
            None | Some("required") => false,
            Some("optional") => true,
            Some(other) => {
                return Err(refuse(key, format!("is {other:?}, but must be required or optional")));
            }
        };
        let path = |path: String| Some(path).filter(|path| !path.is_empty()).map(PathBuf::from);
        let needed = |key, own| {
            let why = || {
                format!(
                    "is required when TLS is on; hint: set this key or {} (`palisade certs` creates the files)",
                    variable_of(key)
                )
            };
            path(own).ok_or_else(|| refuse(key, why()))
        };
        let files = match tls {
            TlsMode::Off => None,
            TlsMode::Accept | TlsMode::Require => Some(TlsFiles {
                certificate: needed("tls_certificate", self.tls_certificate)?,
                key: needed("tls_key", self.tls_key)?,
                authorities: needed("tls_authorities", self.tls_authorities)?,
                peer_authorities: match self.tls_peer_authorities_only {
                    true => Some(needed("tls_peer_authorities", self.tls_peer_authorities)?),
                    false => path(self.tls_peer_authorities),
                },
                peer_authorities_only: self.tls_peer_authorities_only,
            }),
        };
        let admins = self.admins.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).map(admin);
        let admins = admins.collect::<Result<_, _>>().map_err(|why| refuse("admins", why))?;
        let hides_values = self.admin_port_values == Some(false);
        Ok(Security { tls, files, allows_anonymous, tokens: path(self.tokens), admins, hides_values })
    }
}

fn admin(name: &str) -> Result<Name, String> {
    if !NAME_KINDS.iter().any(|kind| name.strip_prefix(kind).is_some_and(|rest| !rest.is_empty())) {
        return Err(format!(
            "has the invalid name {name:?}; hint: start the name with its kind, one of {}",
            NAME_KINDS.join(" ")
        ));
    }
    let name = if name.starts_with("dns:") { name.to_ascii_lowercase() } else { name.to_owned() };
    Name::new(&name).map_err(|why| format!("has the invalid name {name:?}: {why}"))
}
