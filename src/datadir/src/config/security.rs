//! The keys that say who may connect to a node, and how.

use std::path::PathBuf;

use palisade_types::caller::NAME_KINDS;
use palisade_types::{Diagnostic, Explain, Name};

use super::ConfigError;
use super::keys::{Refusal, environment, variable_of};
use super::settings::Settings;
use super::sources::Sources;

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
        Security::of(&sources.settings()?, &sources).map_err(|refusal| sources.blame(refusal))
    }

    pub(super) fn of(settings: &Settings, sources: &Sources) -> Result<Security, Refusal> {
        let is_set = |key| sources.table.contains_key(key);
        let paths = [
            &settings.tls_certificate,
            &settings.tls_key,
            &settings.tls_authorities,
            &settings.tls_peer_authorities,
        ];
        let tls = match settings.tls.as_str() {
            _ if !is_set("tls") && paths.iter().any(|path| !path.is_empty()) => {
                let hint = "set `tls` or PALISADE_TLS to \"require\" or \"accept\", or to \"off\" to run without TLS";
                return Err(("tls", "is required when TLS files are configured".hint(hint)));
            }
            "off" => TlsMode::Off,
            "accept" => TlsMode::Accept,
            "require" => TlsMode::Require,
            other => return Err(("tls", format!("is {other:?}, but must be off, accept or require").into())),
        };
        let allows_anonymous = match settings.client_certificates.as_str() {
            "required" => false,
            "optional" => true,
            other => {
                return Err((
                    "client_certificates",
                    format!("is {other:?}, but must be required or optional").into(),
                ));
            }
        };
        let needed = |key, own: &str| {
            let why = || {
                "is required when TLS is on".hint(format!(
                    "set this key or {} (`palisade certs` creates the files)",
                    variable_of(key)
                ))
            };
            path(own).ok_or_else(|| (key, why()))
        };
        let peer_authorities_only = settings.tls_peer_authorities_only
            && (is_set("tls_peer_authorities_only") || !settings.tls_peer_authorities.is_empty());
        let files = match tls {
            TlsMode::Off => None,
            TlsMode::Accept | TlsMode::Require => Some(TlsFiles {
                certificate: needed("tls_certificate", &settings.tls_certificate)?,
                key: needed("tls_key", &settings.tls_key)?,
                authorities: needed("tls_authorities", &settings.tls_authorities)?,
                peer_authorities: match peer_authorities_only {
                    true => Some(needed("tls_peer_authorities", &settings.tls_peer_authorities)?),
                    false => path(&settings.tls_peer_authorities),
                },
                peer_authorities_only,
            }),
        };
        let admins =
            settings.admins.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).map(admin);
        let admins = admins.collect::<Result<_, _>>().map_err(|why| ("admins", why))?;
        let hides_values = !settings.admin_port_values;
        Ok(Security { tls, files, allows_anonymous, tokens: path(&settings.tokens), admins, hides_values })
    }
}

/// The file that a key names, unless the key is empty.
pub(super) fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}

fn admin(name: &str) -> Result<Name, Diagnostic> {
    if !NAME_KINDS.iter().any(|kind| name.strip_prefix(kind).is_some_and(|rest| !rest.is_empty())) {
        return Err(format!("has the invalid name {name:?}")
            .hint(format!("start the name with its kind, one of {}", NAME_KINDS.join(" "))));
    }
    let name = if name.starts_with("dns:") { name.to_ascii_lowercase() } else { name.to_owned() };
    Name::new(&name).map_err(|why| format!("has the invalid name {name:?}: {why}").into())
}
