//! What a client needs to know before it starts.

use std::time::Duration;

use palisade_client_core::{CoreConfig, NoEndpoints, SideLinks};
use palisade_types::{ClusterId, ClusterIdentity, address};

use crate::credentials::Credentials;
use crate::error::ConnectError;
use crate::pin::ClusterPin;

/// Names the only cluster that may be used.
const CLUSTER_VARIABLE: &str = "PALISADE_CLUSTER_ID";

/// How to reach a cluster. Start from [`ClientConfig::new`] and change what differs.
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
    /// The nodes, as `HOST:PORT`. One is enough to find the others, but list all, since any may be down. Do
    /// not use the administration ports. An entry may hold several endpoints separated by commas, spaces or
    /// newlines, so you can pass the content of a file or an environment variable.
    pub endpoints: Vec<String>,
    /// Refuses every cluster that was formatted with another name or other peers. Prefer [`ClientConfig::identity`].
    pub cluster: Option<ClusterId>,
    /// Set this to refuse every other cluster, in case an endpoint is wrong or all nodes have lost their data. With `None`
    /// the client takes the first cluster that answers. [`ClientConfig::only_cluster`] sets it from text.
    pub identity: Option<ClusterIdentity>,
    /// Whether `PALISADE_CLUSTER_ID` names the cluster if neither `cluster` nor `identity` does. On by default. Switch it off
    /// in a program that uses several clusters.
    pub reads_environment: bool,
    /// Whether a client that names no cluster asks its other endpoints for theirs, once, and logs a warning if they differ.
    /// On by default.
    pub checks_endpoints: bool,
    /// How long opening a session, reading, releasing and closing wait for a usable cluster before
    /// they fail as unavailable. 10 s by default. A failover takes up to half a second, and about 3 s
    /// with nodes of an earlier release: a shorter time makes a change of leader visible.
    pub call_timeout: Duration,
    /// How long to wait for a TCP connection before the next node is tried. 1 s by default; a node that was just
    /// named as the leader gets twice as long, and so does one that did not answer before.
    pub dial_timeout: Duration,
    /// How long a node may stay silent during a request before the client tries another. 2 s by default. A
    /// shorter time detects a hung node sooner, but may abandon one that is only slow.
    pub silence_timeout: Duration,
    /// The shortest pause between two tries. 25 ms by default; doubled up to
    /// [`ClientConfig::backoff_max`], with jitter.
    pub backoff_min: Duration,
    /// The longest pause between two tries. 1 s by default.
    pub backoff_max: Duration,
    /// Set this to use TLS, a certificate or a token. With `None`, the default, connections are plain and anonymous.
    pub credentials: Option<Credentials>,
    /// Whether a client with a lasting session also connects to the nodes that do not lead, so that it follows a new leader
    /// at once and without a handshake. On by default. Switch it off to save those connections.
    pub standbys: bool,
    /// Whether a shard is also sought at the members of other shards. On by default. Switch it off to ask each shard of
    /// one node for its own status.
    pub seeks_shards: bool,
}

impl ClientConfig {
    /// A configuration with the usual values, for these nodes. Start here, then change the fields that you need.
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
            call_timeout: Duration::from_secs(10),
            dial_timeout: Duration::from_secs(1),
            silence_timeout: Duration::from_secs(2),
            backoff_min: Duration::from_millis(25),
            backoff_max: Duration::from_secs(1),
        }
    }

    /// Names the cluster that is meant. The client then uses no node of another one, whatever the endpoints say.
    ///
    /// `id` is the cluster ID: the 16 hexadecimal digits that `palisade status` prints. A cluster that was restored from
    /// a backup, or formed anew, has another one. The 32 digits that `palisade format` prints are taken too, alone or
    /// before a dash and the ID. Alone they do not tell a cluster from one that was formed anew.
    ///
    /// ```
    /// use palisade_client::ClientConfig;
    ///
    /// let config = ClientConfig::new(["127.0.0.1:7401"]).only_cluster("44ffb3c7556fd973")?;
    /// # Ok::<(), palisade_client::ConnectError>(())
    /// ```
    ///
    /// # Errors
    /// [`ConnectError::Config`] when the text is not such an id.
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
    pub(crate) fn fault(&self) -> Option<String> {
        if let Some(id) = self.inherited_id().filter(|id| ClusterPin::parse(id).is_none()) {
            return Some(format!("{CLUSTER_VARIABLE}: {}", malformed(&id)));
        }
        if self.endpoints.is_empty() {
            return Some("no endpoint is given".to_owned());
        }
        for endpoint in &self.endpoints {
            if let Err(why) = address::check(endpoint) {
                return Some(format!("{endpoint:?} is no HOST:PORT: {why}"));
            }
        }
        if self.backoff_min.is_zero() || self.backoff_min > self.backoff_max {
            return Some(
                "the pauses between tries must be above zero, the longest not below the shortest".to_owned(),
            );
        }
        let zero = [self.call_timeout, self.dial_timeout, self.silence_timeout].iter().any(Duration::is_zero);
        zero.then(|| "a timeout is zero".to_owned())
    }
}

impl From<NoEndpoints> for ConnectError {
    fn from(error: NoEndpoints) -> ConnectError {
        ConnectError::Config(error.to_string())
    }
}

fn malformed(id: &str) -> String {
    format!("{id:?} is not the id of a cluster: use the 16 hexadecimal digits that `palisade status` prints")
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
        assert!(url.is_some_and(|fault| fault.ends_with("write a:7401")));
    }
}
