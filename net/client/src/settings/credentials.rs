//! The CAs that a client trusts, and the certificate or token that it sends.

use std::fmt;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use palisade_tls::{
    AUTHORITIES_FILE, Authorities, CERTIFICATE_FILE, Certificate, FileError, Files, KEY_FILE, Problem,
    Reloading, Token, client_config, rustls, unix_now,
};
use palisade_types::{Diagnostic, Explain, Time};
use tokio::sync::Mutex;

use crate::errors::error::ConnectError;
use crate::system::clock;

/// The files are compared at most once in this time, however many connections use them.
const FRESH: Duration = Duration::from_secs(1);
/// How long a connection waits for that. A disk that hangs must not end a session.
const READ_TIME: Duration = Duration::from_millis(100);

/// The files for [`Credentials::read`]. Start from `default()` or [`CredentialFiles::in_dir`], then set the fields that
/// you need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CredentialFiles {
    /// A PEM file with the CA certificates that the nodes' certificates are checked against. If set, the client always
    /// uses TLS.
    pub authorities: Option<PathBuf>,
    /// A PEM file with the client's certificate and its chain. Requires `authorities`.
    pub certificate: Option<PathBuf>,
    /// A PEM file with the client's private key. Leave it unset if the key is in the certificate file.
    pub key: Option<PathBuf>,
    /// A file with a bearer token. The token is sent only over TLS or to a loopback address.
    pub token: Option<PathBuf>,
    /// A bearer token given directly. It is used only if `token` is not set.
    pub token_text: Option<Token>,
}

impl CredentialFiles {
    /// Selects the standard files in a directory: `ca.crt`, and also `tls.crt` and `tls.key` if either exists. Use it
    /// for the output of `palisade certs`, or for a Kubernetes secret.
    pub fn in_dir(dir: impl AsRef<Path>) -> CredentialFiles {
        let [authorities, certificate, key] =
            [AUTHORITIES_FILE, CERTIFICATE_FILE, KEY_FILE].map(|name| dir.as_ref().join(name));
        let has_own = certificate.symlink_metadata().is_ok() || key.symlink_metadata().is_ok();
        let (certificate, key) = has_own.then_some((certificate, key)).unzip();
        CredentialFiles { authorities: Some(authorities), certificate, key, ..CredentialFiles::default() }
    }

    fn load(&self, files: &mut Files) -> Result<Loaded, FileError> {
        let identity = self
            .certificate
            .as_ref()
            .map(|file| files.identity(file, self.key.as_ref().unwrap_or(file)))
            .transpose()?;
        let authorities = self
            .authorities
            .as_ref()
            .map(|file| files.authorities_for(file, identity.as_ref()))
            .transpose()?;
        for warning in authorities.iter().flat_map(|trusted| trusted.warnings()) {
            tracing::warn!("{warning}");
        }
        let identity = identity.zip(authorities.as_ref()).map(|(own, trusted)| own.completed_from(trusted));
        let token = self.token.as_ref().map(|file| files.token(file)).transpose()?;
        Ok(Loaded {
            tls: authorities.as_ref().map(|trusted| Arc::new(client_config(trusted, identity.as_ref()))),
            authorities,
            chain: identity.map(|identity| identity.chain().to_vec()).unwrap_or_default(),
            token: token.or_else(|| self.token_text.clone()),
            allows_plain: false,
        })
    }
}

/// The identity with which a connection authenticates.
#[derive(Clone, Debug)]
pub enum Identity {
    /// No identity. The connection uses only the CAs from the configured credentials.
    Anonymous,
    /// The identity of this token. The configured client certificate is never sent.
    Token(Token),
    /// The identity of the configured credentials.
    Own,
}

/// The contents of the files at one time.
#[derive(Default)]
pub(crate) struct Loaded {
    pub(crate) tls: Option<Arc<rustls::ClientConfig>>,
    authorities: Option<Authorities>,
    /// Empty without a certificate.
    pub(crate) chain: Vec<Certificate>,
    pub(crate) token: Option<Token>,
    /// A node that has no TLS is used without it.
    pub(crate) allows_plain: bool,
}

impl Loaded {
    /// What a connection of this identity shows.
    pub(crate) fn shown_as(self: Arc<Loaded>, identity: &Identity) -> Arc<Loaded> {
        let token = match identity {
            Identity::Own => return self,
            Identity::Anonymous => None,
            Identity::Token(token) => Some(token.clone()),
        };
        let tls = self.authorities.as_ref().map(|trusted| Arc::new(client_config(trusted, None)));
        Arc::new(Loaded { tls, token, allows_plain: self.allows_plain, ..Loaded::default() })
    }

    /// What a hello carries.
    pub(crate) fn token_bytes(&self) -> &[u8] {
        self.token.as_ref().map_or(&[], |token| token.as_str().as_bytes())
    }

    /// Whether a connection to this address would carry a token over the network unencrypted.
    pub(crate) fn exposes_token(&self, to: IpAddr) -> bool {
        self.tls.is_none() && self.needs_tls(to)
    }

    /// Whether it has a token that the network could read on the way to this address.
    pub(crate) fn needs_tls(&self, to: IpAddr) -> bool {
        self.token.is_some() && !to.to_canonical().is_loopback()
    }

    fn is_in_date(&self) -> bool {
        self.chain.first().is_none_or(|own| own.is_in_date(unix_now()))
    }
}

/// The CAs, certificate and token for a secured cluster. Assign this value to [`crate::ClientConfig::credentials`].
///
/// The files are reloaded every few seconds, so you can renew a certificate by replacing them. If the new files are
/// invalid, the client logs a warning and keeps the last valid credentials. Clones share the reloading, so give all
/// clients in a process clones of one value.
///
/// ```no_run
/// use palisade_client::{ClientConfig, Credentials};
///
/// let mut config = ClientConfig::new(["node-1.example:7400"]);
/// config.credentials = Some(Credentials::from_dir("/etc/reports/palisade")?);
/// # Ok::<(), palisade_client::ConnectError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Credentials(Arc<AssertUnwindSafe<Source>>);

/// It is safe across a panic, as a configuration must be, because each part is only ever replaced whole.
enum Source {
    Files(Arc<Watched>),
    /// A node reads and checks its files itself.
    Node(Box<dyn Fn() -> Loaded + Send + Sync>),
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").finish_non_exhaustive()
    }
}

struct Watched {
    loaded: Reloading<Loaded>,
    certificate: PathBuf,
    /// When the files are due to be compared. It is held while they are.
    due: Arc<Mutex<Time>>,
}

impl Credentials {
    /// Loads the credentials from the standard files in a directory. See [`CredentialFiles::in_dir`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`Credentials::read`].
    pub fn from_dir(dir: impl AsRef<Path>) -> Result<Credentials, ConnectError> {
        Credentials::read(CredentialFiles::in_dir(dir))
    }

    /// Loads the credentials from the given files. Use it for a token, or for files with nonstandard names.
    ///
    /// # Errors
    /// Returns [`ConnectError::Config`] if a file is missing or invalid, if other users can read a secret, or if the
    /// files do not match each other.
    pub fn read(mut files: CredentialFiles) -> Result<Credentials, ConnectError> {
        let lacks = |what| Err(ConnectError::Config(what));
        if files.key.is_some() && files.certificate.is_none() {
            return lacks("a private key was given without a certificate".hint("give the certificate too"));
        }
        if files.certificate.is_some() && files.authorities.is_none() {
            return lacks(
                "a certificate was given without a CA file".hint("give the CA file of the nodes too"),
            );
        }
        // The program may change its directory later.
        for file in [&mut files.authorities, &mut files.certificate, &mut files.key, &mut files.token]
            .into_iter()
            .flatten()
        {
            if let Ok(absolute) = std::path::absolute(&file) {
                *file = absolute;
            }
        }
        let certificate = files.certificate.clone().unwrap_or_default();
        let loaded = Reloading::new(move |reader| files.load(reader))
            .map_err(|e| ConnectError::Config(e.explain()))?;
        let due = Arc::new(Mutex::new(clock::now() + FRESH));
        let files = Source::Files(Arc::new(Watched { loaded, certificate, due }));
        Ok(Credentials(Arc::new(AssertUnwindSafe(files))))
    }

    /// Creates credentials for the HTTP API inside a node. `in_use` returns the node's current CAs and certificate.
    /// With `allows_plain`, the client connects without TLS to a node that has no TLS yet, as that node's peers do.
    #[doc(hidden)]
    pub fn of_node(
        in_use: impl Fn() -> (Authorities, palisade_tls::Identity) + Send + Sync + 'static,
        allows_plain: bool,
    ) -> Credentials {
        let load = move || {
            let (authorities, own) = in_use();
            let tls = Some(Arc::new(client_config(&authorities, Some(&own))));
            Loaded {
                tls,
                authorities: Some(authorities),
                chain: own.chain().to_vec(),
                token: None,
                allows_plain,
            }
        };
        Credentials(Arc::new(AssertUnwindSafe(Source::Node(Box::new(load)))))
    }

    /// The hash of the token in use, if there is one.
    #[doc(hidden)]
    pub async fn token_hash(&self) -> Option<palisade_tls::TokenHash> {
        self.fresh().await.token.as_ref().map(Token::hash)
    }

    /// Returns the error from the last reload, if any, and the certificate in use, for a proxy's metrics. Returns
    /// `None` if the credentials do not come from files.
    #[doc(hidden)]
    pub async fn state_of_files(&self) -> Option<(Option<FileError>, Option<Certificate>)> {
        let Source::Files(files) = &**self.0 else { return None };
        let certificate = self.fresh().await.chain.first().cloned();
        Some((files.loaded.refusal(), certificate))
    }

    /// Why a node might refuse the certificate. Its alert does not say.
    pub(crate) fn doubt(&self) -> Option<Diagnostic> {
        let loaded = self.current();
        loaded.authorities.as_ref()?.doubt(&loaded.chain, unix_now())
    }

    /// The last good set, after a look at the files if one is due.
    pub(crate) async fn fresh(&self) -> Arc<Loaded> {
        if let Source::Files(files) = &**self.0
            && let Ok(mut due) = Arc::clone(&files.due).try_lock_owned()
            && clock::now() >= *due
        {
            let files = Arc::clone(files);
            let reading = tokio::task::spawn_blocking(move || {
                files.reload();
                *due = clock::now() + FRESH;
            });
            let _ = tokio::time::timeout(READ_TIME, reading).await;
        }
        self.current()
    }

    fn current(&self) -> Arc<Loaded> {
        match &**self.0 {
            Source::Files(files) => files.loaded.current(),
            Source::Node(load) => Arc::new(load()),
        }
    }
}

impl Watched {
    fn reload(&self) {
        let old = self.loaded.current();
        let check = |new: &Loaded| {
            if new.is_in_date() || !old.is_in_date() {
                return Ok(());
            }
            let why = "the certificate has expired or is not valid yet"
                .hint("renew it, or correct this host's clock");
            Err(Problem::Unfit(why).of(&self.certificate))
        };
        match self.loaded.reload_checked(check) {
            Ok(true) => tracing::info!("reloaded the changed credentials"),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(%error, "the changed credentials cannot be used; keeping the old ones")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_tls_a_token_goes_only_to_loopback() {
        let with_token = Loaded { token: Token::new("secret"), ..Loaded::default() };
        for (to, is_exposed) in
            [("127.0.0.2", false), ("::1", false), ("::ffff:127.0.0.1", false), ("192.0.2.1", true)]
        {
            assert_eq!(with_token.exposes_token(to.parse().unwrap()), is_exposed, "{to}");
            assert!(!Loaded::default().exposes_token(to.parse().unwrap()));
        }
    }
}
