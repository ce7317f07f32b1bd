//! Replaces the credentials of a running client. The new credentials are tested first, because a session cannot give up
//! its authenticated name.

use std::collections::BTreeSet;

use palisade_types::{Caller, Diagnostic, Explain, Name};
use tokio::task::JoinSet;

use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::errors::rejections::{AuthenticationCause, AuthenticationError};
use crate::settings::config::ClientConfig;
use crate::settings::credentials::Credentials;
use crate::state::command::Command;

impl Client {
    /// Reconnects with new credentials, and keeps all sessions, locks, waits and watches. Use it to move a running
    /// program to TLS.
    ///
    /// The change applies to all clones of the client. Anonymous sessions get the new authenticated name.
    ///
    /// The leader and every other reachable node must first accept the credentials on test connections. Permissions are
    /// not checked, so add rules for the new name to the access policy before you call this method.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// client.use_credentials(palisade_client::Credentials::from_dir("/etc/reports/palisade")?).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`CallError::Authentication`] if a test connection is rejected, or if the client would lose TLS or one
    /// of its authenticated names. Also fails for the same reasons as [`Client::whoami`]. After an error, the client
    /// keeps its old credentials.
    pub async fn use_credentials(&self, credentials: Credentials) -> Result<(), CallError> {
        if self.shared.runtime.is_missing() {
            return Err(CallError::Stopped);
        }
        let mut promised = self.shared.promised.lock().await;
        let (mut config, mut names) = (self.config(), promised.clone());
        let endpoints = config.endpoints.join(",");
        if let Some(old) = config.credentials.replace(credentials.clone()) {
            let old = old.fresh().await;
            if old.tls.is_some() && credentials.fresh().await.tls.is_none() {
                let text = "this client uses TLS and cannot switch to unencrypted connections"
                    .hint("include the CA file in the new credentials");
                return Err(rejected(AuthenticationCause::NoTls, &endpoints, text));
            }
            if !old.chain.is_empty() || old.token.is_some() {
                names.extend(names_of(&self.whoami().await?.value.caller));
            }
        }
        config.cluster = self.known_cluster().map(|known| known.id).or(config.cluster);
        let trial = Client::connect(config).map_err(|_| CallError::Stopped)?;
        let caller = trial.whoami().await?.value.caller;
        must_hold(&endpoints, &caller, &names)?;
        let names = names_of(&caller);
        try_each_node(&trial, &names).await?;
        *promised = names;
        self.shared.dialer.replace(credentials);
        self.shared.watches.retire();
        // Each link notices that by itself, but the caller's next request must not overtake it.
        self.shared.send(Command::Reconnect)
    }
}

/// Any node may lead next, and the sessions would end at one that does not know the client by these names.
async fn try_each_node(trial: &Client, names: &[Name]) -> Result<(), CallError> {
    let (given, known, mut asked) = (trial.config(), trial.known_cluster(), JoinSet::new());
    let members = known.iter().flat_map(|known| &known.addresses);
    for endpoint in members.chain(&given.endpoints).cloned().collect::<BTreeSet<_>>() {
        let config = ClientConfig {
            cluster: known.as_ref().map(|known| known.id),
            identity: given.identity,
            reads_environment: false,
            uses_callers_runtime: given.uses_callers_runtime,
            credentials: given.credentials.clone(),
            dial_timeout: given.dial_timeout,
            call_timeout: given.dial_timeout.saturating_add(given.silence_timeout),
            ..ClientConfig::new([&endpoint])
        };
        let node = Client::connect(config).map_err(|_| CallError::Stopped)?;
        asked.spawn(async move { (endpoint, node.read_stale().whoami().await) });
    }
    while let Some(answer) = asked.join_next().await {
        match answer.map_err(|_| CallError::Stopped)? {
            (_, Err(CallError::Unavailable { .. })) => {}
            (endpoint, answer) => must_hold(&endpoint, &answer?.value.caller, names)?,
        }
    }
    Ok(())
}

fn names_of(caller: &Caller) -> Vec<Name> {
    if caller.is_anonymous() { Vec::new() } else { caller.names().to_vec() }
}

fn must_hold(endpoint: &str, caller: &Caller, names: &[Name]) -> Result<(), CallError> {
    let Some(name) = names.iter().find(|name| !caller.holds(name)) else { return Ok(()) };
    let text = format!("the new credentials do not include the name {name}, which may own open sessions")
        .hint("keep that name, or create a new client");
    Err(rejected(AuthenticationCause::Refused, endpoint, text))
}

fn rejected(cause: AuthenticationCause, endpoint: &str, text: Diagnostic) -> CallError {
    CallError::Authentication(AuthenticationError::new(cause, endpoint, text))
}
