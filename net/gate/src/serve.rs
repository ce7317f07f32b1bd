//! A gate from its start to its end, and its two ports.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use palisade_fence::RedbLedger;
use palisade_listener::{
    CredentialReport, Limits, Link, Loan, Server, Service, Serving, TlsSet, raise_file_limit,
};
use palisade_tls::rustls::{CommonState, ServerConfig};
use palisade_types::{Diagnostic, Explain};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::GateError;
use crate::config::Config;
use crate::links::Front;
use crate::proxy::{self, Proxy};
use crate::routes::Routes;
use crate::signatures::Signatures;
use crate::tls::{Proof, Tls};

/// How long a connection may be idle.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// What clients are told of that, which is less: a request may be on its way when the time is over.
const KEEP_ALIVE: &str = "timeout=10";
/// How long a client may read nothing of an answer, unless [`Config::answer_within`] is longer.
const UNREAD_MAX: Duration = Duration::from_secs(30);
/// Room for connections that have not sent a request yet.
const NEWCOMERS: usize = 512;
/// Descriptors for the ledger, the administration port and the runtime.
const FILES_RESERVED: usize = 64;
/// Beyond the time that a write may take, how long a gate that was asked to end waits for what is under way.
const END_WITHIN: Duration = Duration::from_secs(2);

/// A gate whose ledger is open.
pub struct Gate {
    proxy: Arc<Proxy>,
    limits: Limits,
    end_within: Duration,
    tls: Tls,
    /// Present while the administration port gives way to a proxy.
    loan: Option<Loan>,
}

impl Gate {
    /// Opens the ledger, and raises the limit on open files. What was on its way when the last gate with it ended has
    /// an unknown outcome.
    ///
    /// # Errors
    /// When the ledger cannot be opened, or the resource is at `https://` without [`Tls::upstream`], or at `http://`
    /// with it.
    pub fn open_with(config: Config, tls: Tls) -> Result<Gate, GateError> {
        if config.upstream.is_https() != tls.has_upstream() {
            let why = "an https:// upstream needs a CA file, and an http:// upstream cannot use one";
            return Err(std::io::Error::new(std::io::ErrorKind::InvalidInput, why).into());
        }
        let routes = Routes::new(&config.routes)?;
        let ledger = RedbLedger::open(&config.ledger)?;
        let signer = config.require_signed.as_ref().map(|keys| keys.cluster);
        if let Some((owner, signer)) = ledger.cluster()?.zip(signer).filter(|(owner, signer)| owner != signer)
        {
            return Err(GateError::OtherCluster { owner, signer, adopt_command: config.adopt_command });
        }
        // Those beyond the bound on requests are told so, and as many may be idle.
        let wanted = config.requests_max.saturating_mul(2).saturating_add(NEWCOMERS);
        // Each may need a second descriptor, for the resource.
        let connections = wanted.min(raise_file_limit().saturating_sub(FILES_RESERVED) / 2).max(1);
        let limits = Limits { connections, idle: IDLE_MAX, unread: config.answer_within.max(UNREAD_MAX) };
        let end_within = config.answer_within + END_WITHIN;
        Ok(Gate {
            proxy: Arc::new(Proxy::new(config, routes, ledger, &tls)?),
            limits,
            end_within,
            tls,
            loan: None,
        })
    }

    /// Lets the gate use this much memory to receive the bodies of writes before it forwards them. An interrupted upload
    /// then has no unknown outcome. By default, all bodies are streamed.
    pub fn buffer_bodies(&mut self, bytes: usize) {
        self.proxy.memory.forget_permits(usize::MAX);
        self.proxy.memory.add_permits(bytes.min(tokio::sync::Semaphore::MAX_PERMITS));
    }

    /// A listener for the administration port of [`Gate::serve`], on this port of loopback. It moves to `spare` if that
    /// port is in use, or as soon as a proxy asks for it.
    ///
    /// # Errors
    /// When neither port can be had.
    pub async fn borrow_admin_port(&mut self, port: u16, spare: u16) -> std::io::Result<TcpListener> {
        let listener;
        (listener, self.loan) = Loan::take(port, spare).await?;
        Ok(listener)
    }

    /// Serves until `stop` completes: requests on `listener`, and `/metrics` and `/healthz` on `admin`. Requests under
    /// way are then finished, as far as that takes no longer than a write may: to break them off would leave their
    /// outcome unknown.
    ///
    /// # Errors
    /// When a socket fails.
    pub async fn serve(
        self,
        listener: TcpListener,
        admin: TcpListener,
        stop: impl Future<Output = ()>,
    ) -> Result<(), GateError> {
        let Gate { proxy, limits, end_within, tls, loan } = self;
        let mut reloading = tls.follow();
        if let Some(keys) = proxy.signatures() {
            reloading.spawn(keys.clone().follow());
        }
        let (serves, mut has_ended) = oneshot::channel::<()>();
        let (tends, has_served) = oneshot::channel::<()>();
        let requests = async {
            let (server, port) = (Server::new(limits), Port { proxy: Arc::clone(&proxy), tls: tls.clone() });
            let mut deadline = Instant::now();
            let stop = async {
                stop.await;
                deadline = Instant::now() + end_within;
            };
            let are_over = server.serve([(listener.into(), port)], stop, end_within).await;
            // Whoever still needs the ledger is done, or has had its time: another gate may open it.
            if timeout_at(deadline, proxy.idle()).await.is_err() || !are_over {
                tracing::warn!("some requests did not finish before the shutdown deadline");
            }
            drop((serves, tends));
        };
        let ports =
            |admin: TcpListener| [(admin.into(), AdminPort { proxy: Arc::clone(&proxy), tls: tls.clone() })];
        let administration = async {
            let mut admin = admin;
            if let Some(loan) = loan {
                let mut recalled = None;
                let stop = async {
                    tokio::select! {
                        _ = &mut has_ended => {}
                        next = loan.recalled() => recalled = Some(next),
                    }
                };
                Server::new(Limits::ADMIN).serve(ports(admin), stop, END_WITHIN).await;
                let Some((spare, asker)) = recalled else { return };
                admin = spare;
                drop(asker);
            }
            Server::new(Limits::ADMIN).serve(ports(admin), async { drop(has_ended.await) }, END_WITHIN).await;
        };
        let mut tending = std::pin::pin!(proxy.tend(has_served));
        let mut serving = std::pin::pin!(async {
            tokio::join!(requests, administration);
        });
        tokio::select! {
            () = &mut tending => serving.await,
            // The ledger's disk may hang.
            () = &mut serving => drop(tokio::time::timeout(END_WITHIN, tending).await),
        }
        Ok(())
    }

    /// Returns the future of [`Gate::serve`] in a box, so that the code is compiled in this crate instead of in the
    /// caller's.
    #[inline(never)]
    pub fn serve_boxed<'a>(
        self,
        listener: TcpListener,
        admin: TcpListener,
        stop: Pin<Box<dyn Future<Output = ()> + 'a>>,
    ) -> Pin<Box<dyn Future<Output = Result<(), GateError>> + 'a>> {
        Box::pin(self.serve(listener, admin, stop))
    }
}

/// The port for requests to the resource.
struct Port {
    proxy: Arc<Proxy>,
    tls: Tls,
}

impl Service for Port {
    type Certificates = Arc<TlsSet>;
    type Client = (Front, Option<Proof>);

    fn certificates(&self) -> Option<(Arc<ServerConfig>, Arc<TlsSet>)> {
        let set = self.tls.front.as_ref()?.current();
        Some((Arc::clone(&set.config), set))
    }

    fn connected(&self, link: &Link, tls: Option<(Arc<TlsSet>, &CommonState)>) -> Option<Self::Client> {
        let front = Front { from: link.address?.ip().to_canonical(), is_tls: tls.is_some() };
        Some((front, tls.and_then(|(set, handshake)| Proof::of(set, handshake))))
    }

    async fn answer(&self, (front, _): &Self::Client, serving: Serving, request: Request) -> Response {
        if self.tls.front.is_some() && !front.is_tls {
            let close = [(header::CONNECTION, "close")];
            let why = "this gate requires TLS".hint("use https://");
            return (StatusCode::BAD_REQUEST, close, format!("{why}\n")).into_response();
        }
        let serving = serving.admitted();
        let mut response = proxy::handle(&self.proxy, *front, request).await;
        // So that a client does not use a connection that is just being closed.
        response.headers_mut().insert("keep-alive", HeaderValue::from_static(KEEP_ALIVE));
        serving.until_sent(response)
    }

    async fn revoked(&self, (_, proof): &Self::Client) {
        match proof.as_ref().zip(self.tls.front.as_ref()) {
            Some((proof, front)) => proof.void(front).await,
            None => std::future::pending().await,
        }
    }
}

/// The port for probes and metrics.
struct AdminPort {
    proxy: Arc<Proxy>,
    tls: Tls,
}

impl AdminPort {
    fn report(&self) -> CredentialReport {
        let mut report = self.tls.report();
        if let Some(keys) = self.proxy.signatures() {
            report.add_files("public keys", keys.problems().pop());
        }
        report
    }

    /// A line for each problem of the credential files.
    fn warnings(&self) -> String {
        let of_keys = self.proxy.signatures().into_iter().flat_map(Signatures::warnings);
        let all = self.tls.report().warning().into_iter().chain(of_keys);
        all.fold(String::new(), |lines, text| format!("{lines}warning: {text}\n"))
    }

    /// Why no write is admitted.
    async fn trouble(&self) -> Option<Diagnostic> {
        let keyless = || self.proxy.signatures().filter(|keys| keys.verifier().is_err())?.warnings().next();
        match self.tls.unusable().or_else(keyless) {
            None => self.proxy.look().await.err().map(|why| why.context("cannot write the ledger")),
            unusable => unusable,
        }
    }
}

impl Service for AdminPort {
    type Certificates = ();
    type Client = ();

    fn certificates(&self) -> Option<(Arc<ServerConfig>, ())> {
        None
    }

    fn connected(&self, _: &Link, _: Option<((), &CommonState)>) -> Option<()> {
        Some(())
    }

    async fn answer(&self, (): &(), _serving: Serving, request: Request) -> Response {
        let (head, _) = request.into_parts();
        match head.uri.path() {
            "/healthz" | "/metrics" if ![Method::GET, Method::HEAD].contains(&head.method) => {
                (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET,HEAD")]).into_response()
            }
            "/healthz" => match self.trouble().await {
                None => format!("ok\n{}", self.warnings()).into_response(),
                Some(why) => {
                    (StatusCode::SERVICE_UNAVAILABLE, format!("the gate cannot accept writes: {why}\n"))
                        .into_response()
                }
            },
            "/metrics" => {
                let mut text = self.proxy.metrics.render();
                self.report().render_metrics(&mut text);
                text.into_response()
            }
            _ => StatusCode::NOT_FOUND.into_response(),
        }
    }
}
