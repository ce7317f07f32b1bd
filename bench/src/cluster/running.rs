//! A cluster that is already running, and that others may be using.

use std::path::PathBuf;

use clap::Args;
use palisade_client::CredentialFiles;
use palisade_tls::Token;
use palisade_types::Key;
use palisade_types::limits::{TTL_MAX, TTL_MIN};

use super::Target;
use crate::driver::{Driver, Scenario};
use crate::error::{BenchError, Result};
use crate::measure::metrics;
use crate::tls::Secured;
use crate::wire::connect::{Leader, await_leader};
use crate::{sys, wire};

const PREFIX: &str = "bench/";
/// What the record of a free key counts toward the state size limit, without the names of its key and its resource.
const RECORD_BYTES: u64 = 448;
/// The same for a held lock, roughly.
const LOCK_BYTES: u64 = 600;
/// The budgets of all records of free keys, as a share of that limit.
const RECORDS_SHARE: f64 = 7.0 / 32.0;

/// The credentials have the options and variables of `palisade`.
#[derive(Args, Clone, Debug)]
pub(crate) struct Access {
    /// Puts all keys and resources in a running cluster under this prefix.
    #[arg(long, default_value = PREFIX)]
    prefix: String,
    /// Limits the set-up and the clean-up in a running cluster to so many requests a second [default: the rate].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub(crate) setup_rate: Option<u64>,
    /// Prints what the run would do to a running cluster, and changes nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Uses TLS with the ca.crt, tls.crt and tls.key in this directory [env: PALISADE_CREDENTIALS].
    #[arg(long, value_name = "DIR")]
    credentials: Option<PathBuf>,
    /// Uses TLS, and trusts the CA certificates in this file [env: PALISADE_AUTHORITIES].
    #[arg(long, value_name = "FILE", aliases = ["ca-file", "cacert"])]
    authorities: Option<PathBuf>,
    /// Authenticates with this client certificate [env: PALISADE_CERTIFICATE].
    #[arg(long, value_name = "FILE", aliases = ["cert-file", "cert"])]
    certificate: Option<PathBuf>,
    /// Reads the certificate's private key from this file [env: PALISADE_CERTIFICATE_KEY].
    #[arg(long, value_name = "FILE", alias = "key-file")]
    certificate_key: Option<PathBuf>,
    /// Authenticates with the token in this file [env: PALISADE_TOKEN_FILE, or the token in PALISADE_TOKEN].
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

/// While it lives, all connections use the credentials.
pub(crate) struct Visit {
    /// Of the first shard.
    pub(crate) leader: Leader,
    key_bytes: usize,
    _secured: Option<Secured>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.trim().is_empty())
}

impl Access {
    /// Whether an option shows that a running cluster was meant.
    pub(crate) fn is_given(&self) -> bool {
        let files = [&self.credentials, &self.authorities, &self.certificate, &self.token_file];
        self.dry_run
            || self.prefix != PREFIX
            || self.setup_rate.is_some()
            || files.iter().any(|it| it.is_some())
    }

    /// Finds the cluster. From now on all keys have the prefix, and Ctrl-C closes the sessions.
    pub(crate) fn visit(&self, endpoints: &[String], key_bytes: usize, rate: Option<u64>) -> Result<Visit> {
        let key = Key::new(&format!("{}{}", self.prefix, "x".repeat(key_bytes)))
            .map_err(|e| BenchError::Usage(format!("--prefix and --key-bytes make an invalid key: {e}")))?;
        let has_port = |it: &str| it.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        if let Some(wrong) = endpoints.iter().find(|it| !it.is_empty() && !has_port(it)) {
            return Err(BenchError::Usage(format!("the endpoint {wrong} needs a port of at most 65535")));
        }
        let files = Some(self.files()?).filter(|files| *files != CredentialFiles::default());
        let _secured = files.map(Secured::read).transpose()?;
        let leader = await_leader(endpoints)?;
        let shards = leader.part.shards;
        let is_other = |id: String| leader.cluster.is_none() || id.trim().parse().ok() != leader.cluster;
        let wrong = if variable("PALISADE_CLUSTER_ID").is_some_and(is_other) {
            "the endpoints do not belong to the cluster in PALISADE_CLUSTER_ID"
        } else if shards > 1 && self.prefix.contains('{') {
            "--prefix cannot contain a tag, because the run uses all shards"
        } else if [rate, self.setup_rate].into_iter().flatten().any(|rate| rate < shards.into()) {
            "a rate must be at least the number of shards"
        } else {
            wire::set_key_prefix(&self.prefix);
            sys::catch_interrupts();
            return Ok(Visit { leader, key_bytes: key.len(), _secured });
        };
        Err(BenchError::Usage(wrong.to_owned()))
    }

    /// Opens a scenario's sessions, runs a script, and closes them. In a running cluster, it announces the run first,
    /// and sets it up at `rate` by default.
    pub(crate) fn play(
        &self,
        target: &Target,
        mut scenario: Scenario,
        rate: u64,
        script: impl FnOnce(&mut Driver, &[u32]) -> Result<()>,
    ) -> Result<()> {
        if !(TTL_MIN..=TTL_MAX).contains(&scenario.holders.ttl) {
            return Err(BenchError::Usage("a TTL lies between 0.5 s and an hour".to_owned()));
        }
        let Scenario { keys, locks, key_bytes, .. } = scenario;
        let visit =
            target.nodes.is_none().then(|| self.visit(&target.endpoints, key_bytes, None)).transpose()?;
        if let Some(visit) = &visit {
            visit.leader.must_lead(scenario.part)?;
            let sessions = scenario.workers.sessions + scenario.holders.sessions;
            let rate = *scenario.setup_rate.insert(self.setup_rate.unwrap_or(rate));
            visit.announce(Some((keys + locks).into()));
            eprintln!(
                "set-up          {sessions} sessions and {locks} held locks, at {rate} requests a second"
            );
            visit.check_room(locks)?;
        }
        if self.dry_run {
            return Ok(());
        }
        target.with(false, |endpoints, pids| {
            let mut driver = Driver::start(scenario, endpoints)?;
            script(&mut driver, pids).and(driver.close())
        })
    }

    /// Options replace variables, and single files replace those of a directory.
    fn files(&self) -> Result<CredentialFiles> {
        let path = |name| variable(&format!("PALISADE_{name}")).map(PathBuf::from);
        let inherited = ["CREDENTIALS", "AUTHORITIES", "CERTIFICATE", "CERTIFICATE_KEY"].map(path);
        let given = [&self.credentials, &self.authorities, &self.certificate, &self.certificate_key];
        let mut files = CredentialFiles::default();
        for [dir, authorities, certificate, key] in [inherited, given.map(Clone::clone)] {
            files = dir.map_or(files, CredentialFiles::in_dir);
            files.authorities = authorities.or(files.authorities);
            files.key = key.or(files.key.filter(|_| certificate.is_none()));
            files.certificate = certificate.or(files.certificate);
        }
        let invalid = || BenchError::Usage("PALISADE_TOKEN must contain exactly one token".to_owned());
        files.token = self.token_file.clone().or_else(|| path("TOKEN_FILE"));
        files.token_text =
            variable("PALISADE_TOKEN").map(|text| Token::new(&text).ok_or_else(invalid)).transpose()?;
        Ok(files)
    }
}

impl Visit {
    /// Says what a run that locks so many different keys will leave behind. Without a rate, that number is unknown.
    pub(crate) fn announce(&self, keys: Option<u64>) {
        let Leader { members, part, .. } = &self.leader;
        eprintln!("cluster         {}; shards: {}", members.join(", "), part.shards);
        eprintln!("keys            all under `{}`", wire::key_prefix());
        let text = metrics::fetch(&self.leader.address).unwrap_or_default();
        let [used, limit] =
            ["palisade_state_bytes", "palisade_state_limit_bytes"].map(|name| metrics::sum(&text, name));
        let budget = limit.map_or(f64::MAX, |limit| limit as f64 * RECORDS_SHARE);
        let records = keys.map_or("a record for each key".to_owned(), |keys| {
            let mb = budget.min(keys as f64 * (RECORD_BYTES + 2 * self.key_bytes as u64) as f64) / 1e6;
            format!("up to {keys} records of free keys (at most {:.1} MB)", (mb * 10.0).ceil() / 10.0)
        });
        eprintln!("left behind     {records} in the state, and the grants in the history");
        eprintln!(
            "                Both have fixed budgets. When a budget is full, older entries of any client are dropped."
        );
        match [used, limit] {
            [Some(used), Some(limit)] => {
                eprintln!("state now       {} of {} MB", used / 1_000_000, limit / 1_000_000)
            }
            _ => eprintln!(
                "warning         cannot read the metrics, which need the admin port and the permission `read`"
            ),
        }
    }

    /// Refuses to hold so many locks if they could make the cluster refuse those of other clients.
    pub(crate) fn check_room(&self, locks: u32) -> Result<()> {
        let read = |name| metrics::read(&self.leader.address, name);
        let sizes = read("palisade_state_limit_bytes").zip(read("palisade_state_live_bytes"));
        let free = sizes.map_or(u64::MAX, |(limit, live)| limit.saturating_sub(live));
        let needed = u64::from(locks) * (LOCK_BYTES + 2 * self.key_bytes as u64);
        if needed <= free / 2 {
            return Ok(());
        }
        Err(BenchError::Unable(format!(
            "{locks} locks need about {} MB, which is more than half of the state's free {} MB\n\
             hint: use fewer clients or locks, or raise state-bytes with `palisade limits set`",
            needed / 1_000_000,
            free / 1_000_000
        )))
    }
}
