//! The client's configuration.

use std::time::Duration;

use palisade_client_core::{CoreConfig, NoEndpoints, SideLinks};
use palisade_types::{ClusterId, ClusterIdentity, Diagnostic, Explain, address};

use crate::errors::error::ConnectError;
use crate::settings::addresses::AddressBook;
use crate::settings::credentials::Credentials;
use crate::settings::pin::ClusterPin;

/// Names the only cluster that may be used.
pub(crate) const CLUSTER_VARIABLE: &str = "PALISADE_CLUSTER_ID";

/// The settings of a [`Client`](crate::Client). Start from [`ClientConfig::new`], then change the fields that you need.
///
/// ```
/// use palisade_client::ClientConfig;
///
/// let mut config = ClientConfig::new(["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]);
/// config.call_timeout = std::time::Duration::from_secs(30);
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClientConfig {
    /// The node addresses, as `HOST:PORT`. Do not use the admin ports.
    ///
    /// One address is enough to discover the other nodes, but list them all, because any node may be down. An entry can
    /// contain several addresses separated by commas, spaces or newlines, so you can pass the contents of a file or an
    /// environment variable.
    pub endpoints: Vec<String>,
    /// If set, the client rejects any cluster that was formatted with a different name or different peers. Prefer
    /// [`ClientConfig::identity`].
    pub cluster: Option<ClusterId>,
    /// The expected cluster ID. If set, the client rejects every other cluster, which protects against a wrong endpoint
    /// and against a cluster whose nodes have all lost their data.
    ///
    /// With `None`, the client uses the cluster that its endpoints lead to. [`ClientConfig::only_cluster`] sets this
    /// field from a string.
    pub identity: Option<ClusterIdentity>,
    /// Whether to read the cluster ID from `PALISADE_CLUSTER_ID` when neither `cluster` nor `identity` is set. The
    /// default is `true`. Set it to `false` in a program that uses several clusters.
    pub reads_environment: bool,
    /// Whether to check before the first request that all endpoints belong to the same cluster. If they do not, calls
    /// fail with [`crate::CallError::Config`]. This applies only if no cluster ID is configured. The default is `true`.
    pub checks_endpoints: bool,
    /// How long a call, such as opening a session, reading, releasing or closing, waits for a usable cluster before it
    /// fails as unavailable. The default is 10 s.
    ///
    /// A failover takes up to half a second. With a shorter timeout, a leader change can make calls fail.
    pub call_timeout: Duration,
    /// How long to wait for a TCP connection before trying the next node. The default is 1 s. The timeout is doubled
    /// for a node that was just named as the leader, and for a node that did not answer before.
    pub dial_timeout: Duration,
    /// How long a node may stay silent during a request before the client tries another node. The default is 2 s. A
    /// shorter timeout detects a hung node sooner, but may abandon a node that is only slow.
    pub silence_timeout: Duration,
    /// The shortest pause between two attempts. The default is 25 ms. The pause doubles, with jitter, up to
    /// [`ClientConfig::backoff_max`].
    pub backoff_min: Duration,
    /// The longest pause between two attempts. The default is 1 s.
    pub backoff_max: Duration,
    /// The credentials for TLS, a client certificate or a token. With `None`, the default, connections are unencrypted
    /// and anonymous.
    pub credentials: Option<Credentials>,
    /// Whether a client with a long-lived session keeps standby connections to the followers, so that it can switch to
    /// a new leader immediately and without a handshake. The default is `true`. Set it to `false` to use fewer
    /// connections.
    pub standbys: bool,
    /// Whether the client also looks for a shard at the members of other shards. The default is `true`. Set it to
    /// `false` to ask each shard of a single node for its own status.
    pub seeks_shards: bool,
    /// The owner names of the processes that started this one, nearest first. Deadlock detection assumes that their
    /// locks may stay held while this client waits. The default is an empty list.
    pub parent_owners: Vec<String>,
    /// The TTL of sessions that set none, including the [default session](crate::Client::default_session). `None` means
    /// 30 s. See [`crate::SessionBuilder::ttl`].
    pub ttl: Option<Duration>,
    /// The owner name of sessions that set none. `None` means `HOST:PID`. See [`crate::SessionBuilder::owner`].
    pub owner: Option<String>,
    /// How long a [close](crate::Session::close) lets open locks and jobs finish before it stops them. The default is
    /// 5 s.
    pub close_grace: Duration,
    /// Whether an async client runs only on the runtime that creates it, and starts no thread. The leases then depend
    /// on that runtime.
    #[doc(hidden)]
    pub uses_callers_runtime: bool,
    /// If set, all clients that are made from this configuration share what they learn about the members.
    #[doc(hidden)]
    pub addresses: Option<AddressBook>,
}

impl ClientConfig {
    /// Creates a configuration with these endpoints and default values for all other fields.
    pub fn new<I>(endpoints: I) -> ClientConfig
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        ClientConfig {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            cluster: None,
            identity: None,
            reads_environment: true,
            checks_endpoints: true,
            credentials: None,
            standbys: true,
            seeks_shards: true,
            parent_owners: Vec::new(),
            ttl: None,
            owner: None,
            close_grace: Duration::from_secs(5),
            uses_callers_runtime: false,
            addresses: None,
            call_timeout: Duration::from_secs(10),
            dial_timeout: Duration::from_secs(1),
            silence_timeout: Duration::from_secs(2),
            backoff_min: Duration::from_millis(25),
            backoff_max: Duration::from_secs(1),
        }
    }

    /// Restricts the client to one cluster. The client then rejects nodes of any other cluster, even if they are listed
    /// as endpoints.
    ///
    /// `id` is the cluster ID: the 16 hexadecimal digits that `palisade status` prints. A cluster gets a new ID when it
    /// is restored from a backup or formed again.
    ///
    /// The 32 digits that `palisade format` prints are also accepted, either alone or followed by a dash and the
    /// cluster ID. Those 32 digits alone do not distinguish a cluster from one that was formed again.
    ///
    /// ```
    /// use palisade_client::ClientConfig;
    ///
    /// let config = ClientConfig::new(["127.0.0.1:7401"]).only_cluster("44ffb3c7556fd973")?;
    /// # Ok::<(), palisade_client::ConnectError>(())
    /// ```
    ///
    /// # Errors
    /// Returns [`ConnectError::Config`] if `id` is not in one of these forms.
    pub fn only_cluster(mut self, id: &str) -> Result<ClientConfig, ConnectError> {
        let pin = ClusterPin::parse(id.trim()).ok_or_else(|| ConnectError::Config(malformed(id)))?;
        (self.cluster, self.identity) = (pin.format, pin.identity);
        Ok(self)
    }

    /// The configuration as it is used, unless it has a fault.
    pub(crate) fn checked(self) -> Result<ClientConfig, ConnectError> {
        let config = self.settled();
        config.fault().map_or(Ok(config), |fault| Err(ConnectError::Config(fault)))
    }

    /// The same with one endpoint in each text, and with the cluster that the environment names.
    pub(crate) fn settled(mut self) -> ClientConfig {
        if let Some(pin) = self.inherited_id().as_deref().and_then(ClusterPin::parse) {
            (self.cluster, self.identity) = (pin.format, pin.identity);
        }
        self.endpoints =
            self.endpoints.iter().flat_map(|text| address::split(text)).map(str::to_owned).collect();
        self
    }

    pub(crate) fn names_cluster(&self) -> bool {
        self.cluster.is_some() || self.identity.is_some()
    }

    /// The text of the variable, if that applies. An empty one is none.
    fn inherited_id(&self) -> Option<String> {
        let text =
            std::env::var_os(CLUSTER_VARIABLE).filter(|_| self.reads_environment && !self.names_cluster())?;
        Some(text.to_string_lossy().trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// What of it concerns connections.
    pub(crate) fn for_core(&self) -> CoreConfig {
        CoreConfig {
            cluster: self.cluster,
            identity: self.identity,
            dial_timeout: self.dial_timeout,
            silence_timeout: self.silence_timeout,
            backoff_min: self.backoff_min,
            backoff_max: self.backoff_max,
            takes_hints: self.seeks_shards,
            uses_relays: true,
            ..CoreConfig::new(self.endpoints.clone())
        }
    }

    /// The side links of the client that has drawn this number.
    pub(crate) fn side_links(&self, client: u64) -> SideLinks {
        SideLinks { standbys: self.standbys, client }
    }

    /// The first fault of the configuration, if there is one.
    pub(crate) fn fault(&self) -> Option<Diagnostic> {
        if let Some(id) = self.inherited_id().filter(|id| ClusterPin::parse(id).is_none()) {
            return Some(malformed(&id).context(CLUSTER_VARIABLE));
        }
        if self.endpoints.is_empty() {
            return Some("no endpoints".hint("give the HOST:PORT address of at least one node"));
        }
        for endpoint in &self.endpoints {
            if let Err(why) = address::check(endpoint) {
                return Some(why.context(format!("{endpoint:?} is not a HOST:PORT address")));
            }
        }
        if self.backoff_min.is_zero() || self.backoff_min > self.backoff_max {
            return Some("`backoff_min` must be greater than zero and no greater than `backoff_max`".into());
        }
        let zero = [self.call_timeout, self.dial_timeout, self.silence_timeout].iter().any(Duration::is_zero);
        zero.then(|| "`call_timeout`, `dial_timeout` and `silence_timeout` must be greater than zero".into())
    }
}

impl From<NoEndpoints> for ConnectError {
    fn from(error: NoEndpoints) -> ConnectError {
        ConnectError::Config(error.to_string().into())
    }
}

fn malformed(id: &str) -> Diagnostic {
    format!("{id:?} is not a cluster ID").hint("use the 16 hexadecimal digits that `palisade status` prints")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_named_as_format_or_status_prints_it() {
        let (id, identity) = (ClusterId(0xabc), ClusterIdentity(7));
        let read = |text: &str| {
            ClientConfig::new(["a:1"])
                .only_cluster(text)
                .map(|c| (c.for_core().cluster, c.for_core().identity))
        };
        assert_eq!(read(&format!(" {identity}\n")).unwrap(), (None, Some(identity)));
        assert_eq!(read(&format!("{id}")).unwrap(), (Some(id), None));
        assert_eq!(read(&format!("{id}-{identity}")).unwrap(), (Some(id), Some(identity)));
        for bad in [
            "",
            "prod",
            &format!("{identity}0"),
            &format!("{id}0"),
            &format!("{id}-"),
            &format!("+{:031}", 1),
        ] {
            assert!(matches!(read(bad), Err(ConnectError::Config(_))), "{bad}");
        }
    }

    #[test]
    fn endpoints_must_have_host_and_port() {
        assert_eq!(ClientConfig::new(["a:1", "[::1]:7401"]).fault(), None);
        for bad in ["a", ":1", "a:", "a:0", "a:70000", "a:b"] {
            assert!(ClientConfig::new([bad]).fault().is_some(), "{bad}");
        }
        assert!(ClientConfig::new(Vec::<String>::new()).fault().is_some());
    }

    #[test]
    fn endpoints_are_taken_as_a_file_or_a_variable_has_them() {
        let config = ClientConfig::new(["a:1, b:2,\n", "", " c:3"]).settled();
        assert_eq!(
            (&config.endpoints[..], config.fault()),
            (&["a:1", "b:2", "c:3"].map(str::to_owned)[..], None)
        );
        assert!(ClientConfig::new([" ,\n"]).settled().fault().is_some());
        let url = ClientConfig::new(["http://a:7401/"]).settled().fault();
        assert!(url.is_some_and(|fault| fault.to_string().ends_with("write a:7401")));
    }
}
