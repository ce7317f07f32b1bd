//! One scrape of `/metrics`, and the metrics that a node works out for it. `metrics.rs` declares those of each shard.

#[cfg(test)]
mod manual;

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use palisade_listener::families;
use palisade_listener::metrics::{Family, Reading, each, each_if_any, one, render};
use palisade_os::{build, clock, stdio};
use palisade_types::findings::JobResult;
use palisade_types::health::{Health, Reason};
use palisade_types::{Caller, Key, NodeId};
use palisade_wire::VERSION_MAX;

use super::accounts::Accounts;
use super::readiness::NodeHealth;
use super::reads;
use crate::heartbeat::Heartbeat;
use crate::metrics::{DERIVED, STORED};
use crate::tls::Guard;
use crate::views::{Cores, Findings};

/// When this process began to answer, in milliseconds since 1970.
pub(super) static STARTED_MS: LazyLock<u64> = LazyLock::new(clock::wall_ms);

/// What the cores have answered for one scrape.
pub(super) struct Scrape {
    node: NodeHealth,
    health: Health,
    /// Of each shard whose state is current.
    findings: Vec<Findings>,
    /// The jobs that the scraper may read, and that have series.
    jobs: Vec<JobResult>,
    jobs_without_series: usize,
    /// The jobs with a missed run that the scraper may read.
    missed: Vec<Key>,
    /// Absent if a shard did not answer.
    accounts: Option<Accounts>,
    now_ms: u64,
    guard: Arc<Guard>,
}

impl Scrape {
    pub(super) async fn gather(cores: &Cores, caller: &Arc<Caller>) -> Scrape {
        let node = NodeHealth::gather(cores).await;
        let findings = node.current().iter().map(|core| core.findings().clone()).collect();
        let accounts = Accounts::gather(node.current(), caller).await;
        let (mut jobs, mut jobs_without_series, mut missed) = (Vec::new(), 0, Vec::new());
        for core in node.current() {
            missed.extend(reads::missed_in(core, caller).await);
        }
        for shard in node.each.iter().filter(|shard| shard.report.is_some()) {
            let share = reads::jobs_of(&shard.core, caller).await;
            jobs.extend(share.items);
            jobs_without_series += share.left_out;
        }
        let agreed_ms = node.each.iter().find_map(|shard| shard.report.as_ref()?.date_ms);
        Scrape {
            health: node.whole(),
            node,
            findings,
            jobs,
            jobs_without_series,
            missed,
            accounts,
            now_ms: agreed_ms.unwrap_or_else(clock::wall_ms),
            guard: cores[0].guard(),
        }
    }

    pub(super) fn render(&self) -> String {
        let cores = self.node.each.iter().map(|shard| &shard.core);
        let shards: Vec<_> = cores.map(|core| (core.shard, Arc::clone(&core.metrics))).collect();
        let mut out = String::new();
        render(HEALTH, self, &mut out);
        render(STORED, &shards, &mut out);
        render(DERIVED, &shards, &mut out);
        render(ACTIVITY, self, &mut out);
        self.guard.report().render_metrics(&mut out);
        render(PROCESS, self, &mut out);
        out
    }

    /// Every reason has a series, so that an alert ends with its cause.
    fn troubles(&self) -> Reading {
        let Health { node, cluster, warning, .. } = &self.health;
        let scopes = [("node", node), ("cluster", cluster), ("warning", warning)];
        each(scopes.into_iter().flat_map(|(scope, trouble)| {
            let current = trouble.as_ref().map(|it| it.reason);
            let reasons = Reason::ALL.iter().filter(|reason| !reason.is_of_workload());
            reasons.map(move |&reason| ([scope, reason.word()], u8::from(current == Some(reason))))
        }))
    }

    fn problems(&self) -> Reading {
        let id = |node: Option<NodeId>| node.map_or(String::new(), |node| node.to_string());
        let labels = self.node.report().problems().into_iter().flat_map(|(it, shards)| {
            shards.into_iter().map(move |shard| {
                let (node, peer) = (id(it.subject.node()), id(it.subject.peer()));
                [shard.to_string(), it.severity.word().into(), it.reason.word().into(), node, peer]
            })
        });
        each(labels.collect::<BTreeSet<_>>().into_iter().map(|labels| (labels, 1)))
    }

    /// The sum over the shards, unless no shard could tell.
    fn found(&self, count: fn(&Findings) -> u64) -> Reading {
        one(self.findings.iter().map(count).reduce(|sum, next| sum + next)?)
    }

    fn per_job(&self, value: impl Fn(&JobResult) -> Option<u64>) -> Reading {
        each(self.jobs.iter().filter_map(|job| Some(([job.newest.key.as_str()], value(job)?))))
    }

    fn per_core(&self, value: fn(&Heartbeat) -> f64) -> Reading {
        let beats = self.node.each.iter().flat_map(|shard| shard.core.heartbeats());
        each(beats.map(|(core, beat)| ([core], value(beat))))
    }
}

const HEALTH: &[Family<Scrape>] = families! {
    /// 1 if locks can be acquired in this shard, as far as this node knows.
    ///
    /// Exported only if the cluster has several shards.
    gauge "palisade_shard_ready" {core} in health = |it| {
        let shards = it.node.of_several().into_iter();
        each_if_any(shards.map(|(shard, health)| ([shard], u8::from(health.cluster.is_none()))))
    };
    /// 1 if clients can use this node.
    gauge "palisade_node_ready" in health = |it| one(u8::from(it.health.node.is_none()));
    /// 1 if locks can be acquired, as far as this node knows.
    gauge "palisade_cluster_ready" in health = |it| one(u8::from(it.health.cluster.is_none()));
    /// 1 for each reason that is currently in the health status, by scope.
    gauge "palisade_trouble" {scope, reason} in health = Scrape::troubles;
    /// 1 for each problem in the cluster's list, as this node knows the list.
    ///
    /// `node` is empty for a problem of the whole cluster, and `peer` is the far end of a link. See
    /// [the reasons](../on-call.md#problems).
    gauge "palisade_problem" {core, severity, reason, node, peer} in health = Scrape::problems;
    /// 1 if this node has a current overview from a leader.
    ///
    /// Otherwise the node may be cut off, and exports only the problems that it sees itself.
    gauge "palisade_sees_cluster" {core} in health =
        |it| each(it.node.each.iter().map(|shard| ([shard.core.shard], u8::from(shard.overview().is_some()))));
};

const ACTIVITY: &[Family<Scrape>] = families! {
    /// Certain deadlocks: cycles of holders that wait for each other.
    ///
    /// All keys in this node's shards count, even those that the scraper may not `read`. See
    /// [what to do](../on-call.md#holders-wait-for-each-other).
    gauge "palisade_deadlocks" in state = |it| it.found(|it| it.deadlocks.certain);
    /// Stalled cycles of waits whose holders may just be slow.
    ///
    /// The same keys count as for certain deadlocks. See [what to do](../on-call.md#possible-deadlocks).
    gauge "palisade_possible_deadlocks" in state = |it| it.found(|it| it.deadlocks.possible);
    /// Possible deadlocks, except where the callers of one client seem to take turns at one key.
    gauge "palisade_suspected_deadlocks" in state = |it| it.found(|it| it.deadlocks.suspected);
    /// 1 if the job counts as failed. A paused job never counts as failed.
    gauge "palisade_job_failed" {key} in jobs = |it| it.per_job(|job| Some(job.has_failed().into()));
    /// 1 for each job whose latest due slot was not started.
    ///
    /// The series exists only during the miss, for at most 500 such jobs of each shard.
    gauge "palisade_job_missed" {key} in jobs =
        |it| each(it.missed.iter().map(|key| ([key.as_str()], 1)));
    /// Jobs whose latest due slot was not started.
    ///
    /// All jobs in this node's shards count, even those that the scraper may not `read`.
    gauge "palisade_jobs_missed" in jobs = |it| it.found(|it| it.misses.missed);
    /// Jobs whose schedule this node cannot check, for example because it lacks their time zone.
    gauge "palisade_jobs_not_monitored" in jobs = |it| it.found(|it| it.misses.not_monitored);
    /// Jobs that the scraper may `read`, but that have no series because their shard has more than 500 jobs.
    gauge "palisade_jobs_without_series" in jobs = |it| one(it.jobs_without_series);
    /// 1 if the job is paused.
    gauge "palisade_job_paused" {key} in jobs = |it| it.per_job(|job| Some(job.paused.is_some().into()));
    /// Unix time of the first run of a job that has never succeeded.
    gauge "palisade_job_first_run_timestamp_seconds" {key} in jobs =
        |it| it.per_job(|job| Some(it.now_ms.saturating_sub(job.first_run_ago_ms?) / 1_000));
    /// Unix time of the job's last success.
    gauge "palisade_job_last_success_timestamp_seconds" {key} in jobs =
        |it| it.per_job(|job| Some(it.now_ms.saturating_sub(job.success.as_ref()?.ago_ms) / 1_000));
    /// Accounts that the scraper may see, including those without series.
    gauge "palisade_accounts" in accounts = |it| one(it.accounts.as_ref()?.count);
    /// How much the account uses.
    gauge "palisade_account_used" {kind, account, quota} in accounts =
        |it| it.accounts.as_ref()?.per_quota(|row| &row.used);
    /// How much the access policy allows the account to use.
    gauge "palisade_account_quota" {kind, account, quota} in accounts =
        |it| it.accounts.as_ref()?.per_quota(|row| &row.quotas);
    /// Requests and connections of the account that this node refused.
    counter "palisade_account_refusals_total" {kind, account} in accounts = |it| it.accounts.as_ref()?.refusals();
    /// Longest stall of the core's event loop since the process started.
    gauge "palisade_executor_longest_stall_seconds" {core} in replication =
        |it| it.per_core(|beat| beat.longest_stall().as_secs_f64());
    /// Time since the last heartbeat of the core's event loop.
    gauge "palisade_executor_heartbeat_age_seconds" {core} in replication =
        |it| it.per_core(|beat| beat.age().map_or(f64::INFINITY, |age| age.as_secs_f64()));
    /// TLS handshakes completed.
    ///
    /// Both the client port and the admin port count.
    counter "palisade_tls_handshakes_total" in credentials = |it| one(it.guard.handshakes.get());
    /// TLS handshakes that had to wait for others.
    ///
    /// A handshake counts if it waited more than 0.2 s for a thread. This happens when
    /// [thousands of clients reconnect](limits.md#tls-handshakes) in a failover.
    counter "palisade_tls_handshakes_delayed_total" in credentials = |it| one(it.guard.put_off.get());
    /// Requests refused because the caller lacks a permission.
    counter "palisade_requests_not_allowed_total" in credentials = |it| one(it.guard.not_allowed.get());
    /// Connections refused or closed because of their TLS settings, certificate or token.
    counter "palisade_credentials_refused_total" in credentials = |it| one(it.guard.refusals.get());
    /// Successful reloads of changed certificate or token files.
    counter "palisade_credentials_reloads_total" in credentials = |it| one(it.guard.reloads.get());
    /// Failed reloads of changed certificate or token files.
    counter "palisade_credentials_reloads_failed_total" in credentials = |it| one(it.guard.bad_reloads.get());
};

const PROCESS: &[Family<Scrape>] = families! {
    /// Client connections with a certificate from this issuer.
    gauge "palisade_certificate_connections" {issuer} in credentials = |it| {
        let in_use = it.guard.certificates().map(|_| it.guard.issuers.in_use())?;
        each(in_use.into_iter().map(|used| ([used.issuer], used.connections)))
    };
    /// Always 1. The labels give the version, the protocol version and the build.
    ///
    /// The build includes the commit.
    gauge "palisade_build_info" {version, protocol, build} in health =
        |_| each([([env!("CARGO_PKG_VERSION"), &VERSION_MAX.to_string(), build::version()], 1)]);
    /// Log lines dropped because stderr was not being read.
    counter "palisade_stderr_lines_lost_total" in health = |_| one(stdio::lost());
    /// Start time of this process, in seconds since the Unix epoch.
    gauge "palisade_start_time_seconds" in health = |_| one(*STARTED_MS as f64 / 1e3);
};

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn metrics_render_as_prometheus_text() {
        let cores = Cores::new().unwrap();
        cores[0].metrics.syncs.add(3);
        let out = Scrape::gather(&cores, &Arc::new(Caller::anonymous())).await.render();
        assert!(out.contains(
            "# HELP palisade_device_syncs_total Disk syncs of any file, including synchronous writes.\n\
             # TYPE palisade_device_syncs_total counter\npalisade_device_syncs_total{core=\"0\"} 3\n"
        ));
        let build = format!("palisade_build_info{{version=\"{}\",", env!("CARGO_PKG_VERSION"));
        assert!(out.lines().any(|line| line.starts_with(&build) && line.ends_with("} 1")), "{out}");
    }
}
