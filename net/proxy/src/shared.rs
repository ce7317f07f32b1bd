//! What all requests of a proxy share.

use std::sync::Arc;
use std::time::Duration;

use palisade_client::Credentials;
use palisade_client::upstream::Identity;
use palisade_listener::{CredentialReport, Limits, PerThread, Server, Threads, TlsSet};
use palisade_tls::Reloading;
use palisade_types::Diagnostic;

use crate::config::Config;
use crate::lookout::{Lookout, Loss};
use crate::metrics::{Levels, Metrics};
use crate::overflow::Overflow;
use crate::pool::Pool;
use crate::quota::Quotas;
use crate::watch::WatchDriver;

/// How long a connection may be idle.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// How long a caller may read nothing of an answer.
const UNREAD_MAX: Duration = Duration::from_secs(30);

/// Returns the certificate that a proxy presents now.
pub type CurrentTls = Box<dyn Fn() -> Arc<TlsSet> + Send + Sync>;

pub(crate) struct Shared {
    /// Who callers without a token are.
    pub(crate) tokenless: Identity,
    pub(crate) server: Arc<Server>,
    pub(crate) tls: Option<CurrentTls>,
    /// Where `tls` comes from, unless a node provides it.
    tls_files: Option<Arc<Reloading<TlsSet>>>,
    /// What the proxy connects to the nodes with.
    credentials: Option<Credentials>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) overflow: Overflow,
    pub(crate) pool: Arc<Pool>,
    /// Absent in a node, which reports its own health.
    pub(crate) lookout: Option<Arc<Lookout>>,
    pub(crate) watches: PerThread<WatchDriver>,
    pub(crate) metrics: Metrics,
}

impl Shared {
    pub(crate) fn new(
        config: &Config,
        threads: &Threads,
        tls: Option<CurrentTls>,
        tls_files: Option<Arc<Reloading<TlsSet>>>,
        lookout: Option<Arc<Lookout>>,
    ) -> Arc<Shared> {
        let metrics = Metrics::new(threads);
        Arc::new(Shared {
            tokenless: if config.own_name { Identity::Own } else { Identity::Anonymous },
            server: Server::on(
                threads.clone(),
                Limits { connections: config.limits.connections, idle: IDLE_MAX, unread: UNREAD_MAX },
            ),
            tls,
            tls_files,
            credentials: config.cluster.credentials.clone(),
            quotas: Quotas::new(config.limits, config.overflow.clone()),
            overflow: config.overflow.clone(),
            pool: Pool::new(config, threads),
            lookout,
            watches: WatchDriver::for_each(threads, &metrics.upstream_watches),
            metrics,
        })
    }

    pub(crate) fn loss(&self) -> Option<Loss> {
        self.lookout.as_ref()?.loss()
    }

    /// Why no caller can connect with TLS, if callers must.
    pub(crate) fn unusable_certificate(&self) -> Option<Diagnostic> {
        self.tls.as_ref().filter(|_| !self.pool.accepts_plain()).and_then(|current| current().unusable())
    }

    pub(crate) async fn credential_report(&self) -> CredentialReport {
        let mut report = CredentialReport::default();
        self.tls.iter().for_each(|current| current().add_to(&mut report));
        self.tls_files.iter().for_each(|files| report.add_files("certificates", files.refusal()));
        if let Some(credentials) = &self.credentials
            && let Some((refusal, certificate)) = credentials.state_of_files().await
        {
            report.add_files("upstream credentials", refusal);
            certificate.iter().for_each(|own| report.add_certificate("client", own, own.not_after()));
        }
        report
    }

    pub(crate) fn levels(&self) -> Levels {
        let (upstreams, totals) = self.pool.totals();
        Levels {
            is_ready: self
                .lookout
                .as_ref()
                .map(|it| it.loss().is_none() && self.unusable_certificate().is_none()),
            connections: self.server.counts(),
            upstreams,
            totals,
            conflicts: self.pool.registry.conflicts(),
        }
    }
}
