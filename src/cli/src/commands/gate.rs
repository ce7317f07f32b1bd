//! `palisade gate`: the only writer of a resource that cannot check a fence.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use palisade_client::ClusterId;
use palisade_fence::{ClusterIdentity, Epoch, Key, NotLowered, PublicKey, RedbLedger, Verifier};
use palisade_gate::{Config, Gate, GateError, Route, Tls, Upstream};
use tokio::net::TcpListener;

use crate::args::{Global, duration};
use crate::exec::signals::Ends;
use crate::exit::{self, Failure};
use crate::{connect, output};

#[derive(Args, Debug)]
pub(crate) struct GateArgs {
    /// The service, as http://HOST:PORT or https://HOST:PORT with an optional path.
    ///
    /// Only the gate may be able to write to it.
    #[arg(long, value_name = "URL", env = "PALISADE_GATE_UPSTREAM", required_unless_present = "lower_floor")]
    upstream: Option<Upstream>,
    /// Where to listen.
    #[arg(long, value_name = "IP:PORT", env = "PALISADE_GATE_LISTEN", default_value = "127.0.0.1:7600")]
    listen: SocketAddr,
    /// Where to serve /metrics and /healthz [default: the port plus 100, on loopback].
    ///
    /// The default gives way to a proxy or another program that needs that port, and is then the port plus 99.
    #[arg(long, value_name = "IP:PORT", env = "PALISADE_GATE_ADMIN")]
    admin: Option<SocketAddr>,
    /// The directory of the gate's ledger. If it is lost, old holders can write again.
    #[arg(long, value_name = "DIR", env = "PALISADE_GATE_DIR")]
    dir: PathBuf,
    /// Protect this path and all below it with this key. Can be repeated.
    ///
    /// Other paths become read-only. The longest matching path counts, and escapes (%20) make no difference.
    /// Without this option a request may carry a fence of any key.
    #[arg(long, value_name = "/PATH=KEY")]
    protect: Vec<Route>,
    /// Accept only signed fences, verified with this public key in PEM.
    ///
    /// It is the public half of `fence_signing_key`. Repeat the option to accept two keys while you replace
    /// one.
    #[arg(long, value_name = "FILE", requires = "cluster")]
    require_signed: Vec<PathBuf>,
    /// The cluster whose signatures are accepted.
    ///
    /// Give the cluster ID that `palisade status` shows. For the 32 digits that `palisade format` prints, the gate asks
    /// --endpoints for that ID whenever it starts.
    #[arg(long, value_name = "ID", env = "PALISADE_GATE_CLUSTER", requires = "require_signed")]
    #[arg(value_parser = cluster)]
    cluster: Option<Cluster>,
    /// Require a fence for GET, HEAD and OPTIONS too.
    #[arg(long)]
    fence_reads: bool,
    /// Longest pause within or between a request and its answer.
    ///
    /// After a longer pause the outcome is unknown.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    answer_within: Duration,
    /// After a write with unknown outcome, block newer epochs for this long.
    ///
    /// Give the longest time that the service may still act on a request. The outcome is unknown after an
    /// incomplete answer, or a proxy's error such as 503.
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = duration)]
    upstream_max: Duration,
    /// How many requests of one key may wait for their turn.
    #[arg(long, value_name = "N", default_value_t = 100)]
    queue: usize,
    /// How long a request may wait for its turn.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    queue_within: Duration,
    /// The longest body of a request, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 20)]
    body_max: usize,
    /// The most requests in progress at once.
    #[arg(long, value_name = "N", default_value_t = 1024)]
    requests_max: usize,
    /// Do not serve: lower this key's floor after an invented epoch has raised it.
    ///
    /// Stop the gate and all writers first.
    #[arg(long, value_name = "KEY", requires = "to")]
    lower_floor: Option<String>,
    /// The new floor: the last granted epoch, as `palisade describe KEY` shows it.
    #[arg(long, value_name = "EPOCH", requires = "lower_floor")]
    to: Option<u64>,
    /// Allow listening beyond loopback without client certificates.
    #[arg(long)]
    insecure: bool,
    /// Listen with TLS, and show this certificate.
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_TLS_CERTIFICATE")]
    tls_certificate: Option<PathBuf>,
    /// Its private key [default: in the certificate's file].
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_TLS_KEY", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// Require a certificate of these authorities from every client.
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_CLIENT_AUTHORITIES", requires = "tls_certificate")]
    client_authorities: Option<PathBuf>,
    /// Trust these authorities for a service at https://.
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_UPSTREAM_AUTHORITIES")]
    upstream_authorities: Option<PathBuf>,
    /// Show this certificate to the service.
    #[arg(
        long,
        value_name = "FILE",
        env = "PALISADE_GATE_UPSTREAM_CERTIFICATE",
        requires = "upstream_authorities"
    )]
    upstream_certificate: Option<PathBuf>,
    /// Its private key [default: in the certificate's file].
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_UPSTREAM_KEY", requires = "upstream_certificate")]
    upstream_key: Option<PathBuf>,
}

/// The cluster that signs, as any command has printed it.
#[derive(Clone, Copy, Debug)]
enum Cluster {
    Id(ClusterIdentity),
    /// Signatures cover the cluster ID, which does not follow from the format ID.
    Format(ClusterId),
}

fn cluster(text: &str) -> Result<Cluster, String> {
    let named = connect::unpinned([""; 0]).only_cluster(text).map_err(|e| e.to_string())?;
    named
        .identity
        .map(Cluster::Id)
        .or(named.cluster.map(Cluster::Format))
        .ok_or_else(|| "it is empty".to_owned())
}

impl Cluster {
    async fn id(self, global: &Global) -> Result<ClusterIdentity, Failure> {
        let format = match self {
            Cluster::Id(id) => return Ok(id),
            Cluster::Format(format) => format,
        };
        let client = connect::client_in(format, global.endpoints.clone(), global.timeout)?;
        let report = client.read_stale().members().await.map_err(|error| {
            let why = format!(
                "cannot look up the cluster {format} of --cluster: {error}\n\
                 hint: give the 16 digits that `palisade status` shows, and the gate needs no endpoints"
            );
            Failure::new(connect::code(&error), why)
        })?;
        Ok(report.value.charter.identity())
    }
}

impl GateArgs {
    /// Reads the certificates of both sides.
    fn tls(&self, upstream: &Upstream) -> Result<Tls, Failure> {
        let mut tls = match (&self.upstream_authorities, upstream.is_https()) {
            (None, false) => Ok(Tls::default()),
            (Some(authorities), true) => {
                let own = self.upstream_certificate.as_deref();
                Tls::default().upstream(authorities, own.zip(self.upstream_key.as_deref().or(own)))
            }
            (None, true) => {
                return Err(Failure::usage(
                    "a service at https:// needs --upstream-authorities: for a public certificate give the system's bundle, \
                 such as /etc/ssl/certs/ca-certificates.crt",
                ));
            }
            (Some(_), false) => {
                return Err(Failure::usage("with --upstream-authorities, --upstream must be https://"));
            }
        };
        if let Some(own) = &self.tls_certificate {
            tls = tls.and_then(|tls| {
                tls.listen(own, self.tls_key.as_ref().unwrap_or(own), self.client_authorities.as_deref())
            });
        }
        tls.map_err(|e| Failure::new(exit::CONFIG, e.to_string()))
    }
}

/// Serves until SIGTERM or SIGINT, then finishes what is under way.
pub(crate) async fn run(global: &Global, args: GateArgs) -> Result<u8, Failure> {
    if let (Some(key), Some(to)) = (&args.lower_floor, args.to) {
        let key = Key::new(key).map_err(|e| Failure::usage(format!("--lower-floor: {e}")))?;
        return lower_floor(&args.dir, &key, Epoch(to));
    }
    let Some(upstream) = args.upstream.clone() else { return Err(Failure::usage("give --upstream")) };
    let tls = args.tls(&upstream)?;
    let may_write = "whoever reaches the gate may write unless it has --client-authorities";
    let open = args.client_authorities.is_none().then_some((args.listen, may_write));
    for (address, risk) in
        open.into_iter().chain(args.admin.map(|admin| (admin, "the administration port has no TLS")))
    {
        if !address.ip().is_loopback() && !args.insecure {
            let why = format!("{address} is not loopback, and {risk}: give --insecure if that is wanted");
            return Err(Failure::new(exit::CONFIG, why));
        }
    }
    if args.upstream_max < args.answer_within {
        return Err(Failure::usage("--upstream-max is at least --answer-within"));
    }
    let cluster = match args.cluster {
        Some(cluster) => Some(cluster.id(global).await?),
        None => None,
    };
    let require_signed = verifier(&args.require_signed, cluster)?;
    std::fs::create_dir_all(&args.dir)
        .map_err(|e| Failure::new(exit::CONFIG, format!("cannot make {}: {e}", args.dir.display())))?;
    let listener = listen(args.listen).await?;
    let mut ends = Ends::but_hang_up()?;
    let stop = async move {
        ends.next().await;
    };
    let config = Config {
        upstream,
        ledger: args.dir.join(LEDGER),
        routes: args.protect,
        require_signed,
        fence_reads: args.fence_reads,
        answer_within: args.answer_within,
        upstream_max: args.upstream_max,
        queue: args.queue,
        queue_within: args.queue_within,
        body_max: args.body_max,
        requests_max: args.requests_max,
    };
    let mut gate = Gate::open_with(config, tls).map_err(|e| failure(&e))?;
    let admin = match args.admin {
        Some(admin) => listen(admin).await?,
        None => usual_admin_port(&mut gate, args.listen.port()).await?,
    };
    // Nobody may be there to read it, or may be late.
    tokio::spawn(output::print_aside(format!("ready: {}", args.listen)));
    gate.serve_boxed(listener, admin, Box::pin(stop)).await.map_err(|e| failure(&e))?;
    Ok(0)
}

async fn usual_admin_port(gate: &mut Gate, own: u16) -> Result<TcpListener, Failure> {
    let port =
        own.checked_add(100).ok_or_else(|| Failure::usage("the port plus 100 is no port: give --admin"))?;
    gate.borrow_admin_port(port, port - 1).await.map_err(|e| {
        let why = format!(
            "cannot listen on 127.0.0.1:{port} or the port below: {e}\nhint: choose another with --admin"
        );
        Failure::new(exit::CONFIG, why)
    })
}

/// The ledger's file in its directory.
const LEDGER: &str = "ledger.redb";

/// Reads the public keys, if signatures are wanted.
fn verifier(files: &[PathBuf], cluster: Option<ClusterIdentity>) -> Result<Option<Verifier>, Failure> {
    let Some(cluster) = cluster else { return Ok(None) };
    let read = |file: &PathBuf| {
        let text = std::fs::read_to_string(file).map_err(|e| e.to_string());
        let key = text.and_then(|text| PublicKey::from_pem(&text).map_err(|e| e.to_string()));
        key.map_err(|why| Failure::new(exit::CONFIG, format!("--require-signed: {}: {why}", file.display())))
    };
    let keys = files.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    Verifier::new(cluster, keys).map(Some).map_err(|e| Failure::usage(format!("--require-signed: {e}")))
}

/// Mends a floor that is too high.
fn lower_floor(dir: &Path, key: &Key, to: Epoch) -> Result<u8, Failure> {
    let path = dir.join(LEDGER);
    if !path.is_file() {
        return Err(Failure::new(exit::CONFIG, format!("{}: there is no ledger", path.display())));
    }
    let ledger = RedbLedger::open(&path).map_err(|e| failure(&GateError::Ledger(e)))?;
    match ledger.lower_floor(key, to) {
        Ok(before) => {
            // Nobody may be there to read it.
            let _ = writeln!(std::io::stdout(), "the floor of {key} was {before} and is {to}");
            Ok(0)
        }
        Err(e @ NotLowered::NotAbove { .. }) => Err(Failure::new(exit::REFUSED, e.to_string())),
        Err(NotLowered::Ledger(e)) => Err(failure(&GateError::Ledger(e))),
    }
}

fn failure(error: &GateError) -> Failure {
    let code = match error {
        GateError::Ledger(_) | GateError::Route(_) => exit::CONFIG,
        GateError::Io(_) => exit::OS,
    };
    Failure::new(code, error.to_string())
}

async fn listen(address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address)
        .await
        .map_err(|e| Failure::new(exit::CONFIG, format!("cannot listen on {address}: {e}")))
}
