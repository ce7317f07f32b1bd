//! What a team needs to use the cluster: a certificate for the Rust client, and tokens for the HTTP ports.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use palisade_client::{Client, ClientConfig, CredentialFiles, Credentials};
use palisade_tls::issue::{Authority, IssueError, Subject, Validity};
use palisade_tls::{AUTHORITIES_FILE, Files, Token, client_config, rustls};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::failed;
use crate::cluster::Cluster;
use crate::commands::http::Caller;
use crate::error::Result;
use crate::tls;

#[derive(Clone)]
pub(super) struct Team {
    name: String,
    config: ClientConfig,
    /// The same with a token that has been revoked.
    revoked: ClientConfig,
    tokens: [Token; 2],
    ports: Vec<String>,
    https: Arc<rustls::ClientConfig>,
}

/// Runs `palisade access token` as the operator.
fn change_tokens(cluster: &Cluster, words: [&str; 2], file: Option<&Path>) -> Result<()> {
    let mut command = cluster.command();
    command.envs(tls::current().map(|settings| ("PALISADE_CREDENTIALS", settings.dir.clone())));
    let output = command.args(["access", "token"]).args(words).args(file).output().map_err(failed)?;
    output.status.success().then_some(()).ok_or_else(|| failed(String::from_utf8_lossy(&output.stderr)))
}

impl Team {
    pub(super) fn issue(cluster: &Cluster, name: &str) -> Result<Team> {
        let all = cluster.dir().join(tls::DIR);
        let dir = all.join(name);
        Authority::open(&all.join("ca"))?.issue(&Subject::client(name)?, Validity::days(1), &dir)?;
        let add = |file: &str| -> Result<Token> {
            change_tokens(cluster, ["add", name], Some(&dir.join(file)))?;
            Ok(Files::default().token(&dir.join(file)).map_err(IssueError::Read)?)
        };
        let with = |files| -> Result<ClientConfig> {
            let mut config = tls::config(&cluster.endpoints());
            config.credentials = Some(Credentials::read(files).map_err(failed)?);
            config.uses_callers_runtime = true;
            Ok(config)
        };
        let mut revoked = CredentialFiles::default();
        (revoked.authorities, revoked.token_text) = (Some(dir.join(AUTHORITIES_FILE)), Some(add("revoked")?));
        change_tokens(cluster, ["revoke", name], None)?;
        let trusted = Files::default().authorities_for(&dir.join(AUTHORITIES_FILE), None);
        Ok(Team {
            name: name.to_owned(),
            config: with(CredentialFiles::in_dir(&dir))?,
            revoked: with(revoked)?,
            tokens: [add("first")?, add("second")?],
            ports: cluster.http.clone(),
            https: Arc::new(client_config(&trusted.map_err(IssueError::Read)?, None)),
        })
    }

    pub(super) fn connect(&self) -> Result<Client> {
        Client::connect(self.config.clone()).map_err(failed)
    }

    pub(super) fn connect_revoked(&self) -> Result<Client> {
        Client::connect(self.revoked.clone()).map_err(failed)
    }

    /// Connects to an HTTP port. Consecutive numbers take turns among the ports and the tokens.
    pub(super) async fn caller(&self, number: usize) -> Result<Caller<TlsStream<TcpStream>>> {
        let (port, token) = (&self.ports[number % self.ports.len()], &self.tokens[number % 2]);
        Caller::secured(port, Arc::clone(&self.https), token).await
    }

    pub(super) fn key(&self, rest: impl Display) -> String {
        format!("teams/{}/{rest}", self.name)
    }
}
