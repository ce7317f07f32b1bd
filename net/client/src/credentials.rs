//! The authorities that a client trusts, and the certificate or token that it shows.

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
use palisade_types::Time;
use tokio::sync::Mutex;

use crate::clock;
use crate::error::ConnectError;

/// The files are compared at most once in this time, however many connections use them.
const FRESH: Duration = Duration::from_secs(1);
/// How long a connection waits for that. A disk that hangs must not end a session.
const READ_TIME: Duration = Duration::from_millis(100);

/// The files for [`Credentials::read`]. Start from `default()` or [`CredentialFiles::in_dir`], and set what you have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CredentialFiles {
    /// The authorities of the nodes' certificates, in PEM. With them the client uses TLS, and never anything else.
    pub authorities: Option<PathBuf>,
    /// The client's certificate with its chain, in PEM. It needs `authorities`.
    pub certificate: Option<PathBuf>,
    /// Its private key, in PEM. Leave it out if it is in the certificate's file.
    pub key: Option<PathBuf>,
    /// A bearer token. It is sent only over TLS or to a loopback address.
    pub token: Option<PathBuf>,
    /// The token itself, if there is no file of it.
    pub token_text: Option<Token>,
}

impl CredentialFiles {
    /// The `ca.crt` of a directory, and its `tls.crt` and `tls.key` if it has either. Use it for the output of
    /// `palisade certs`, or for a Kubernetes secret.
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

/// Under which names a connection acts.
#[derive(Clone, Debug)]
pub enum Identity {
    /// None. Of the configuration's credentials it uses only the authorities.
    Anonymous,
    /// That of this token alone, never those of the configuration's certificate.
    Token(Token),
    /// Those of the configuration's credentials.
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

/// What a client needs for a secured cluster. Put it into [`crate::ClientConfig::credentials`].
///
/// The files are read again every few seconds, so replace them to renew a certificate. A bad set is logged, and the
/// last good one stays in use. Clones share that work: give all clients of a process clones of one value.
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
    /// Reads the files of [`CredentialFiles::in_dir`].
    ///
    /// # Errors
    /// As [`Credentials::read`].
    pub fn from_dir(dir: impl AsRef<Path>) -> Result<Credentials, ConnectError> {
        Credentials::read(CredentialFiles::in_dir(dir))
    }

    /// Reads these files. Use it for a token, or for files with other names.
    ///
    /// # Errors
    /// [`ConnectError::Config`] when a file is missing or damaged, others may read a secret, or the files do not
    /// go together.
    pub fn read(mut files: CredentialFiles) -> Result<Credentials, ConnectError> {
        let lacks = |what: &str| Err(ConnectError::Config(what.to_owned()));
        if files.key.is_some() && files.certificate.is_none() {
            return lacks("a private key is given without a certificate: give that too");
        }
        if files.certificate.is_some() && files.authorities.is_none() {
            return lacks("a certificate is given without the authorities of the nodes: give those too");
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
            .map_err(|e| ConnectError::Config(e.to_string()))?;
        let due = Arc::new(Mutex::new(clock::now() + FRESH));
        let files = Source::Files(Arc::new(Watched { loaded, certificate, due }));
        Ok(Credentials(Arc::new(AssertUnwindSafe(files))))
    }

    /// For the HTTP API inside a node: `in_use` returns the CAs and the certificate that the node uses now. With
    /// `allows_plain`, a node that has no TLS yet is used without it, as its peers do.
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

    /// For a proxy's metrics: why the files are refused, if they are, and the certificate in use. `None` if the
    /// credentials are not read from files.
    #[doc(hidden)]
    pub async fn state_of_files(&self) -> Option<(Option<FileError>, Option<Certificate>)> {
        let Source::Files(files) = &**self.0 else { return None };
        let certificate = self.fresh().await.chain.first().cloned();
        Some((files.loaded.refusal(), certificate))
    }

    /// Why a node might refuse the certificate. Its alert does not say.
    pub(crate) fn doubt(&self) -> Option<String> {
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
            let why = "it has expired or is not valid yet: renew it, or correct this host's clock";
            Err(Problem::Unfit(why.to_owned()).of(&self.certificate))
        };
        match self.loaded.reload_checked(check) {
            Ok(true) => tracing::info!("read changed credentials"),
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
