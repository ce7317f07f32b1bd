//! Which settings should be the same on all members, and how this node describes its own to the others. The shard
//! compares them (`src/shard/src/replica/fitness/settings.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_datadir::config::NodeConfig;
use palisade_fence::SigningKey;
use palisade_shard::{Acceptance, Fact, Input, Profile};
use palisade_tls::Certificate;
use palisade_types::hash::hash128;
use palisade_types::reply::Difference;
use palisade_types::{Name, Time};

use crate::cluster::Cluster;
use crate::group::Group;
use crate::sockets::Sockets;
use crate::tls::Guard;

const TELL_EVERY: Duration = Duration::from_secs(1);
/// More fingerprints would not fit a frame.
const CREDENTIALS_MAX: usize = 100_000;
const NOT_SET: &str = "not set";

/// Keys with what is compared of them. Members of different builds compare these texts, so they must not change.
type Described = Vec<(&'static str, String)>;

pub(crate) struct Settings {
    /// Those that change only with a restart.
    fixed: Described,
    profile: Profile,
    /// The fingerprints of the credentials that this node accepts.
    credentials: Vec<u64>,
    /// [`changes`] when the profile was made.
    changes: Option<u64>,
    /// When to call [`Settings::exchange`] again.
    pub(crate) due: Time,
}

impl Settings {
    pub(crate) fn new(all: &NodeConfig, key: Option<&SigningKey>) -> Settings {
        let NodeConfig { base, security, http, history, .. } = all;
        let public = key.map(|key| format!("public key {:.16}", key.public().to_string()));
        let mut fixed = vec![
            ("fence_signing_key", public.unwrap_or_else(|| NOT_SET.to_owned())),
            ("http", if http.is_empty() { NOT_SET } else { "set" }.to_owned()),
            ("heartbeat_ms", base.heartbeat.as_millis().to_string()),
            ("election_min_ms", base.election_min.as_millis().to_string()),
            ("election_max_ms", base.election_max.as_millis().to_string()),
            ("lease_reads", base.lease_reads.to_string()),
            ("log_bytes_max", base.log_bytes_max.to_string()),
            ("snapshot_bytes", base.snapshot_bytes.to_string()),
            ("history_bytes", history.bytes.to_string()),
            ("history_days", history.days.to_string()),
            ("admins", set_of("name", security.admins.iter().map(|name| name.as_bytes()))),
            ("admin_port_values", (!security.hides_values).to_string()),
            ("tls", security.tls.as_str().to_owned()),
        ];
        if let Some(files) = &security.files {
            fixed.extend([
                (
                    "client_certificates",
                    if security.allows_anonymous { "optional" } else { "required" }.to_owned(),
                ),
                ("tls_peer_authorities_only", files.peer_authorities_only.to_string()),
            ]);
        }
        let profile = Profile { signs: key.is_some(), ..Profile::default() };
        Settings { fixed, profile, credentials: Vec::new(), changes: None, due: Time::ZERO }
    }

    /// Changed credentials are told immediately, before the clients that they shut out can move the leadership.
    pub(crate) fn is_due(&self, now: Time, guard: &Guard) -> bool {
        now >= self.due || self.changes != Some(changes(guard))
    }

    /// Tells the shard and the peers this node's settings. Returns the differences that are known by now.
    pub(crate) fn exchange(
        &mut self,
        now: Time,
        clients_max: usize,
        sockets: &mut Sockets,
        cluster: &mut Cluster,
        group: &mut Group,
    ) -> Vec<Difference> {
        self.due = now + TELL_EVERY;
        let changes = changes(sockets.guard());
        if self.changes.replace(changes) != Some(changes) {
            let all = self.fixed.iter().cloned().chain(of_files(sockets.guard()));
            let named = all.filter_map(|(key, value)| Name::new(key).ok().zip(Name::new(&value).ok()));
            self.profile.settings = named.collect();
            self.credentials = sockets.guard().accepted_credentials();
            sockets.guard().credentials_in_use.keep_only(&self.credentials);
        }
        let differs = group.shard().is_some_and(|shard| !shard.differences().is_empty());
        let credentials =
            (differs && self.credentials.len() <= CREDENTIALS_MAX).then(|| self.credentials.clone());
        self.profile.accepts = Acceptance { clients_max: clients_max as u64, credentials };
        self.profile.is_fit = group.shard().is_some_and(|shard| shard.unfit().is_none());
        cluster.tell_settings(group.id, &self.profile, sockets);
        group.handle(now, Input::Fact(Fact::Settings { from: group.node(), profile: self.profile.clone() }));
        let mut differences = cluster.peers.mismatches(group.node());
        differences.extend(group.shard().into_iter().flat_map(|shard| shard.differences()));
        differences
    }
}

/// A number that grows whenever the accepted credentials may have changed.
fn changes(guard: &Guard) -> u64 {
    guard.reloads.get() + guard.withdrawals()
}

/// The settings whose files are read again while the node runs.
fn of_files(guard: &Guard) -> Described {
    let tokens = guard.tokens();
    let lines =
        tokens.iter().flat_map(|tokens| tokens.entries()).map(|(hash, name)| format!("{name} {hash}"));
    let mut all = vec![("tokens", set_of("token", lines))];
    if let Some(set) = guard.certificates() {
        let cas = |list: &[Certificate]| set_of("CA", list.iter().map(Certificate::der));
        let (common, of_peers) = set.bundles();
        all.extend([("tls_authorities", cas(common)), ("tls_peer_authorities", cas(of_peers))]);
    }
    all
}

/// The size of a set and a short fingerprint, whatever the order of its items.
fn set_of(noun: &str, items: impl Iterator<Item = impl AsRef<[u8]>>) -> String {
    let hashes: BTreeSet<u128> = items.map(|item| hash128(item.as_ref())).collect();
    let fingerprint = hashes.iter().fold(0_u128, |all, one| all ^ one) as u32;
    match hashes.len() {
        0 => NOT_SET.to_owned(),
        1 => format!("1 {noun} ({fingerprint:08x})"),
        count => format!("{count} {noun}s ({fingerprint:08x})"),
    }
}
