//! The credentials of a run. A process measures one cluster at a time, so its choice of TLS is global.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use palisade_client::{Client, ClientConfig, ConnectError, CredentialFiles, Credentials};
use palisade_tls::issue::{Authority, IssueError, Subject, Validity};
use palisade_tls::{AUTHORITIES_FILE, CERTIFICATE_FILE, Files, KEY_FILE, Token, client_config, rustls};
use palisade_types::NodeId;

use crate::error::{BenchError, Result};

/// Holds all certificates, in a cluster's directory.
pub(crate) const DIR: &str = "tls";

static CURRENT: Mutex<Option<Arc<Settings>>> = Mutex::new(None);

/// One client identity, for each kind of connection.
pub(crate) struct Settings {
    /// The directory of the CA file.
    pub(crate) dir: PathBuf,
    /// None if there is only a token.
    pub(crate) config: Option<Arc<rustls::ClientConfig>>,
    token: Option<Token>,
    credentials: Credentials,
}

/// While it lives, all new connections of this process use its credentials.
pub(crate) struct Secured(());

impl Secured {
    /// Uses the credentials in this directory.
    pub(crate) fn with(dir: &Path) -> Result<Secured> {
        Secured::read(CredentialFiles::in_dir(dir))
    }

    pub(crate) fn read(mut files: CredentialFiles) -> Result<Secured> {
        let mut reader = Files::default();
        // A pipe can be read only once.
        if let Some(file) = files.token.take() {
            files.token_text = Some(reader.token(&file).map_err(IssueError::Read)?);
        }
        let credentials = Credentials::read(files.clone()).map_err(|e| BenchError::Usage(e.to_string()))?;
        let own =
            files.certificate.as_ref().map(|file| reader.identity(file, files.key.as_ref().unwrap_or(file)));
        let own = own.transpose().map_err(IssueError::Read)?;
        let trusted = files.authorities.as_ref().map(|file| reader.authorities_for(file, own.as_ref()));
        let config = trusted.transpose().map_err(IssueError::Read)?.map(|trusted| {
            Arc::new(client_config(&trusted, own.map(|own| own.completed_from(&trusted)).as_ref()))
        });
        let dir = files.authorities.unwrap_or_default().with_file_name("");
        *CURRENT.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Arc::new(Settings { dir, config, token: files.token_text, credentials }));
        Ok(Secured(()))
    }

    /// Makes certificates for so many nodes and a client below a cluster's directory, and uses the client's.
    pub(crate) fn issue(cluster: &Path, nodes: usize) -> Result<Secured> {
        let validity = Validity::days(30);
        let authority = Authority::create(&cluster.join(DIR).join("ca"), validity)?;
        for node in 0..nodes {
            let subject = Subject::node(Some(NodeId(node as u32 + 1)), &["127.0.0.1"])?;
            authority.issue(&subject, validity, &node_dir(cluster, node))?;
        }
        let client = cluster.join(DIR).join("client");
        authority.issue(&Subject::client("bench")?, validity, &client)?;
        Secured::with(&client)
    }
}

impl Drop for Secured {
    fn drop(&mut self) {
        CURRENT.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// The settings in use; none for plain connections.
pub(crate) fn current() -> Option<Arc<Settings>> {
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// The token to send, if there is one.
pub(crate) fn token() -> Option<String> {
    current()?.token.as_ref().map(|token| token.as_str().to_owned())
}

/// A client that only makes load. It stays on its caller's thread, which costs the generator the least.
pub(crate) fn client(endpoints: &[String]) -> Result<Client, ConnectError> {
    let mut config = config(endpoints);
    config.uses_callers_runtime = true;
    Client::connect(config)
}

/// A client's configuration as users have it, with the settings in use.
pub(crate) fn config(endpoints: &[String]) -> ClientConfig {
    let mut config = ClientConfig::new(endpoints);
    config.reads_environment = false;
    config.credentials = current().map(|settings| settings.credentials.clone());
    config
}

/// The credentials of a node, counted from 0.
pub(crate) fn node_dir(cluster: &Path, node: usize) -> PathBuf {
    cluster.join(DIR).join(format!("node-{}", node + 1))
}

/// Authorities, certificate and key.
pub(crate) fn files(dir: &Path) -> [PathBuf; 3] {
    [AUTHORITIES_FILE, CERTIFICATE_FILE, KEY_FILE].map(|name| dir.join(name))
}
