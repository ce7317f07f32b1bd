//! The keys that say who may connect to a node, and how.

use std::path::{Path, PathBuf};

use palisade_types::Name;
use palisade_types::caller::NAME_KINDS;
use serde::Deserialize;

use super::ConfigError;

/// These keys in the file that `format` writes.
pub(super) const TEMPLATE: &str = r#"# TLS on both ports: off, accept (beside plain connections) or require. `palisade certs` makes the files.
# They are read again when they change. A relative path starts at this directory.
# tls = "off"
# tls_certificate = ""
# tls_key = ""
# tls_authorities = ""
# Authorities that issue certificates to nodes only.
# tls_peer_authorities = ""
# With "optional", a client over TLS needs neither a certificate nor a token, and is anonymous.
# client_certificates = "required"
# A file of lines `NAME sha256:HEX`, for clients that have no certificate.
# tokens = ""
# Names that may always replace the access document, such as "cn:alice".
# admins = []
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
}

impl TlsFiles {
    /// With no authorities for nodes only.
    pub fn new(certificate: PathBuf, key: PathBuf, authorities: PathBuf) -> TlsFiles {
        TlsFiles { certificate, key, authorities, peer_authorities: None }
    }
}

impl Security {
    /// The settings of a node that has no file yet.
    ///
    /// # Errors
    /// When a variable has a bad value, or one is missing.
    pub fn of_environment() -> Result<Security, ConfigError> {
        Raw::default().check(Path::new(ENVIRONMENT), &environment)
    }
}

const ENVIRONMENT: &str = "the environment";

/// Looks up a variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A variable of blanks counts as not set. Quotes around it are dropped: some readers of env files pass them on.
pub(super) fn environment(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().trim().trim_matches(['"', '\'']).to_owned();
    Some(value).filter(|value| !value.is_empty())
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Raw {
    tls: Option<String>,
    tls_certificate: String,
    tls_key: String,
    tls_authorities: String,
    tls_peer_authorities: String,
    client_certificates: Option<String>,
    tokens: String,
    admins: Vec<String>,
}

impl Raw {
    /// The variable of a key wins over the file.
    pub(super) fn check(self, file: &Path, variables: Variables<'_>) -> Result<Security, ConfigError> {
        let name_of = |key: &str| format!("PALISADE_{}", key.to_ascii_uppercase());
        let variable = |key| variables(&name_of(key));
        let refuse = |key, why| {
            let file = variable(key).map_or(file.to_owned(), |_| name_of(key).into());
            ConfigError::Value { file, key, why }
        };
        let tls = match variable("tls").or(self.tls).as_deref() {
            None | Some("off") => TlsMode::Off,
            Some("accept") => TlsMode::Accept,
            Some("require") => TlsMode::Require,
            Some(other) => {
                return Err(refuse("tls", format!("is {other:?}: it must be off, accept or require")));
            }
        };
        let key = "client_certificates";
        let allows_anonymous = match variable(key).or(self.client_certificates).as_deref() {
            None | Some("required") => false,
            Some("optional") => true,
            Some(other) => return Err(refuse(key, format!("is {other:?}: it must be required or optional"))),
        };
        let path = |key, own: String| {
            Some(variable(key).unwrap_or(own)).filter(|path| !path.is_empty()).map(PathBuf::from)
        };
        let needed = |key, own| {
            let why = || {
                format!(
                    "is missing, and TLS is on: set it or {}; `palisade certs` makes the files",
                    name_of(key)
                )
            };
            path(key, own).ok_or_else(|| refuse(key, why()))
        };
        let files = match tls {
            TlsMode::Off => None,
            TlsMode::Accept | TlsMode::Require => Some(TlsFiles {
                certificate: needed("tls_certificate", self.tls_certificate)?,
                key: needed("tls_key", self.tls_key)?,
                authorities: needed("tls_authorities", self.tls_authorities)?,
                peer_authorities: path("tls_peer_authorities", self.tls_peer_authorities),
            }),
        };
        let listed =
            variable("admins").map_or(self.admins, |list| list.split(',').map(str::to_owned).collect());
        let admins = listed.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).map(admin);
        let admins = admins.collect::<Result<_, _>>().map_err(|why| refuse("admins", why))?;
        Ok(Security { tls, files, allows_anonymous, tokens: path("tokens", self.tokens), admins })
    }
}

fn admin(name: &str) -> Result<Name, String> {
    if !NAME_KINDS.iter().any(|kind| name.strip_prefix(kind).is_some_and(|rest| !rest.is_empty())) {
        return Err(format!("has {name:?}: write a name behind its kind, one of {}", NAME_KINDS.join(" ")));
    }
    let name = if name.starts_with("dns:") { name.to_ascii_lowercase() } else { name.to_owned() };
    Name::new(&name).map_err(|why| format!("has {name:?}: {why}"))
}
