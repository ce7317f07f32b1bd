//! `palisade gate`: the only writer of a resource that cannot check a fence.

use std::io::{ErrorKind, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use palisade_client::ClusterId;
use palisade_datadir::owner;
use palisade_fence::{ClusterIdentity, Epoch, Key, Ledger, NotLowered, RedbLedger};
use palisade_gate::{Config, Gate, GateError, Route, Signatures, Tls, Upstream};
use palisade_os::stdio::Stdout;
use palisade_types::{Diagnostic, Explain};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use tokio::net::TcpListener;

use crate::args::{Global, duration};
use crate::commands::node::act_for;
use crate::exec::signals::Ends;
use crate::exit::{self, Failure};
use crate::process::shell::{absolute, quoted};
use crate::{connect, output};

#[derive(Args, Debug)]
pub(crate) struct GateArgs {
    /// Forward requests to this service: http://HOST:PORT or https://HOST:PORT, with an optional path.
    ///
    /// Make sure that only the gate can write to the service.
    #[arg(long, value_name = "URL", env = "PALISADE_GATE_UPSTREAM")]
    #[arg(required_unless_present_any = ["new_ledger", "adopt", "lower_floor"])]
    upstream: Option<Upstream>,
    /// Listen on this address.
    #[arg(long, value_name = "IP:PORT", env = "PALISADE_GATE_LISTEN", default_value = "127.0.0.1:7600")]
    listen: SocketAddr,
    /// Serve /metrics and /healthz on this address [default: the listen port plus 100, on loopback].
    ///
    /// If a proxy or another program needs the default port, the gate uses the listen port plus 99 instead.
    #[arg(long, value_name = "IP:PORT", env = "PALISADE_GATE_ADMIN")]
    admin: Option<SocketAddr>,
    /// Keep the gate's ledger in this directory. The gate does not start without its ledger.
    #[arg(long, value_name = "DIR", env = "PALISADE_GATE_DIR")]
    #[arg(visible_alias = "data-dir")]
    dir: PathBuf,
    /// Create a ledger in --dir and exit, instead of serving. Do this once, before the first start.
    #[arg(long, conflicts_with_all = ["adopt", "lower_floor"])]
    new_ledger: bool,
    /// Give the ledger to the cluster with this ID and exit, instead of serving.
    ///
    /// Use this after a cluster was restored or created again. Stop the gate first.
    #[arg(long, value_name = "ID", value_parser = cluster, conflicts_with = "lower_floor")]
    adopt: Option<Cluster>,
    /// Require a fence of KEY for this path and all paths below it. Give this option at least once.
    ///
    /// All other paths become read-only. The longest matching path applies, and percent-encoding (%20) does not
    /// affect matching. For a lock for each path, use a placeholder on both sides, as in /orders/{id}=order/{id}.
    #[arg(long, value_name = "/PATH=KEY")]
    protect: Vec<Route>,
    /// Accept only signed fences, and verify them with the public key in this PEM file.
    ///
    /// Use the public key that belongs to the nodes' `fence_signing_key`. To accept two keys during a key rotation,
    /// repeat the option. The gate reloads the files when they change.
    #[arg(long, value_name = "FILE", requires = "cluster")]
    require_signed: Vec<PathBuf>,
    /// Accept signatures only from the cluster with this ID.
    ///
    /// Give the cluster ID that `palisade status` shows. You can also give the 32-digit ID that `palisade format`
    /// prints. In that case the gate looks up the cluster ID at --endpoints each time it starts.
    #[arg(long, value_name = "ID", env = "PALISADE_GATE_CLUSTER", requires = "require_signed")]
    #[arg(value_parser = cluster)]
    cluster: Option<Cluster>,
    /// Require a fence for GET, HEAD and OPTIONS too.
    #[arg(long)]
    fence_reads: bool,
    /// Time out if a request or its response stalls for this long.
    ///
    /// After a timeout, the outcome of the request is unknown.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    #[arg(visible_alias = "response-timeout")]
    answer_within: Duration,
    /// Block newer epochs for this long after a write whose outcome is unknown.
    ///
    /// Give the longest time for which the service may still act on a request. The outcome is unknown after an
    /// incomplete response, or after a proxy error such as 503.
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = duration)]
    #[arg(visible_alias = "max-upstream-time")]
    upstream_max: Duration,
    /// Queue at most this many requests per key.
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(visible_alias = "queue-size")]
    queue: usize,
    /// Reject a request that has waited in the queue for this long.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    #[arg(visible_alias = "queue-timeout")]
    queue_within: Duration,
    /// Limit a request body to this many bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 20)]
    #[arg(visible_alias = "max-body-size")]
    body_max: usize,
    /// Use this much memory in total to receive bodies before forwarding them. Further bodies are streamed.
    #[arg(long, value_name = "BYTES", default_value_t = 128 << 20)]
    buffer_max: usize,
    /// Handle at most this many requests concurrently.
    #[arg(long, value_name = "N", default_value_t = 1024)]
    #[arg(visible_alias = "max-requests")]
    requests_max: usize,
    /// Lower this key's floor and exit, instead of serving.
    ///
    /// Use this after a request with a made-up epoch has raised the floor. Stop the gate and all writers first.
    #[arg(long, value_name = "KEY", requires = "to")]
    lower_floor: Option<String>,
    /// Set the floor to this epoch. Use the last granted epoch, which `palisade describe KEY` shows.
    #[arg(long, value_name = "EPOCH", requires = "lower_floor")]
    to: Option<u64>,
    /// Allow listening on a non-loopback address without client certificates.
    #[arg(long)]
    insecure: bool,
    /// Serve TLS with this certificate.
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_TLS_CERTIFICATE")]
    #[arg(visible_alias = "tls-cert-file")]
    tls_certificate: Option<PathBuf>,
    /// Read the private key of --tls-certificate from this file [default: the certificate file].
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_TLS_KEY", requires = "tls_certificate")]
    #[arg(visible_alias = "tls-key-file")]
    tls_key: Option<PathBuf>,
    /// Require every client to present a certificate from a CA in this file.
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_CLIENT_AUTHORITIES", requires = "tls_certificate")]
    #[arg(visible_alias = "client-ca-file")]
    client_authorities: Option<PathBuf>,
    /// Verify an https:// upstream with the CA certificates in this file.
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_UPSTREAM_AUTHORITIES")]
    #[arg(visible_alias = "upstream-ca-file")]
    upstream_authorities: Option<PathBuf>,
    /// Authenticate to the upstream with this client certificate.
    #[arg(
        long,
        value_name = "FILE",
        env = "PALISADE_GATE_UPSTREAM_CERTIFICATE",
        requires = "upstream_authorities"
    )]
    #[arg(visible_alias = "upstream-cert-file")]
    upstream_certificate: Option<PathBuf>,
    /// Read the private key of --upstream-certificate from this file [default: the certificate file].
    #[arg(long, value_name = "FILE", env = "PALISADE_GATE_UPSTREAM_KEY", requires = "upstream_certificate")]
    #[arg(visible_alias = "upstream-key-file")]
    upstream_key: Option<PathBuf>,
}

/// The cluster that signs, as any command has printed it.
#[derive(Clone, Copy, Debug)]
enum Cluster {
    Id(ClusterIdentity),
    /// Signatures cover the cluster ID, which does not follow from the format ID.
    Format(ClusterId),
}

fn cluster(text: &str) -> Result<Cluster, Diagnostic> {
    let named = connect::unpinned([""; 0]).only_cluster(text).map_err(|e| e.explain())?;
    named
        .identity
        .map(Cluster::Id)
        .or(named.cluster.map(Cluster::Format))
        .ok_or_else(|| "the cluster ID is empty".into())
}

impl Cluster {
    async fn id(self, global: &Global) -> Result<ClusterIdentity, Failure> {
        let format = match self {
            Cluster::Id(id) => return Ok(id),
            Cluster::Format(format) => format,
        };
        let client = connect::client_in(format, global.endpoints.clone(), global.timeout)?;
        let report = client.read_stale().members().await.map_err(|error| {
            let why = error
                .context(format!("cannot look up the format ID {format} given in --cluster"))
                .hint("give the 16-digit ID that `palisade status` shows, which needs no lookup");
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
                return Err(Failure::usage("an https:// upstream needs a CA file".hint(
                    "add --upstream-ca-file. For a public certificate, use the system's CA bundle, such as \
                     /etc/ssl/certs/ca-certificates.crt",
                )));
            }
            (Some(_), false) => {
                return Err(Failure::usage(
                    "a CA file was given for an http:// upstream"
                        .hint("use an https:// URL in --upstream, or remove --upstream-ca-file"),
                ));
            }
        };
        if let Some(own) = &self.tls_certificate {
            tls = tls.and_then(|tls| {
                tls.listen(own, self.tls_key.as_ref().unwrap_or(own), self.client_authorities.as_deref())
            });
        }
        tls.map_err(|e| Failure::new(exit::CONFIG, e))
    }
}

/// Serves until SIGTERM or SIGINT, then finishes what is under way.
pub(crate) async fn run(global: &Global, args: GateArgs) -> Result<u8, Failure> {
    act_for(&args.dir.join(LEDGER))?;
    if let (Some(key), Some(to)) = (&args.lower_floor, args.to) {
        let key = Key::new(key).map_err(|e| Failure::usage(format!("--lower-floor: {e}")))?;
        return lower_floor(&args.dir, &key, Epoch(to));
    }
    if args.new_ledger {
        return new_ledger(&args.dir);
    }
    if let Some(cluster) = args.adopt {
        return adopt(&args.dir, cluster.id(global).await?);
    }
    let Some(upstream) = args.upstream.clone() else { return Err(Failure::usage("--upstream is required")) };
    if args.protect.is_empty() {
        return Err(Failure::usage(
            "--protect is required, because the gate must know which lock protects each path"
                .hint("add --protect /PATH=KEY. To protect all paths with one lock, use --protect /=KEY"),
        ));
    }
    let tls = args.tls(&upstream)?;
    args.protect.iter().for_each(|route| warn_of_false_placeholder(global, route));
    let may_write = "without --client-ca-file anyone who can reach the gate can write";
    let open = args.client_authorities.is_none().then_some((args.listen, may_write));
    for (address, risk) in
        open.into_iter().chain(args.admin.map(|admin| (admin, "the admin port does not use TLS")))
    {
        if !address.ip().is_loopback() && !args.insecure {
            let why = format!("{address} is not a loopback address, and {risk}")
                .hint("add --insecure to accept this risk");
            return Err(Failure::new(exit::CONFIG, why));
        }
    }
    if args.upstream_max < args.answer_within {
        return Err(Failure::usage("--upstream-max must be at least as long as --answer-within"));
    }
    let require_signed = match args.cluster {
        Some(cluster) => {
            Some(Signatures::read(cluster.id(global).await?, args.require_signed).map_err(|e| {
                Failure::new(exit::CONFIG, e.context("cannot read a public key for --require-signed"))
            })?)
        }
        None => None,
    };
    let ledger = existing_ledger(&args.dir)?;
    let listener = listen(args.listen).await?;
    let mut ends = Ends::but_hang_up()?;
    let stop = async move {
        ends.next().await;
    };
    let config = Config {
        upstream,
        ledger,
        adopt_command: command(&args.dir, "--adopt"),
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
    gate.buffer_bodies(args.buffer_max);
    let admin = match args.admin {
        Some(admin) => listen(admin).await?,
        None => usual_admin_port(&mut gate, args.listen.port()).await?,
    };
    // Nobody may be there to read it, or may be late.
    tokio::spawn(output::print_aside(format!("ready: {}", args.listen)));
    gate.serve_boxed(listener, admin, Box::pin(stop)).await.map_err(|e| failure(&e))?;
    Ok(0)
}

fn warn_of_false_placeholder(global: &Global, Route { prefix, key }: &Route) {
    let is_unused =
        |segment: &&str| segment.starts_with('{') && segment.ends_with('}') && !key.contains(segment);
    if let Some(segment) = prefix.split('/').find(|segment| segment.starts_with(':') || is_unused(segment)) {
        let hint = "write a placeholder in both the path and the key, as in /orders/{id}=order/{id}";
        output::warn(global, format!("--protect takes `{segment}` literally").hint(hint));
    }
}

async fn usual_admin_port(gate: &mut Gate, own: u16) -> Result<TcpListener, Failure> {
    let port = own.checked_add(100).ok_or_else(|| {
        Failure::usage(
            "the default admin port (the listen port plus 100) is above 65535"
                .hint("choose an address with --admin"),
        )
    })?;
    gate.borrow_admin_port(port, port - 1).await.map_err(|e| {
        let why = format!("cannot listen on 127.0.0.1:{port} or on the port below it: {e}")
            .hint("choose another address with --admin");
        Failure::new(exit::CONFIG, why)
    })
}

/// The ledger's file in its directory.
const LEDGER: &str = "ledger.redb";

/// The command that changes this directory's ledger, from any working directory.
fn command(dir: &Path, option: &str) -> String {
    format!("palisade gate --dir {} {option}", quoted(&absolute(dir)))
}

/// An empty file counts as missing, because opening it would create a ledger.
fn has_no_ledger(dir: &Path) -> bool {
    dir.join(LEDGER).metadata().map_or_else(|e| e.kind() == ErrorKind::NotFound, |file| file.len() == 0)
}

fn existing_ledger(dir: &Path) -> Result<PathBuf, Failure> {
    if has_no_ledger(dir) {
        let why = format!("there is no ledger in {}", dir.display()).hint(format!(
            "check --dir and that its volume is mounted. Before the first start, run `{}`",
            command(dir, "--new-ledger")
        ));
        return Err(Failure::new(exit::CONFIG, why));
    }
    check_writable(dir, &dir.join(LEDGER))?;
    Ok(dir.join(LEDGER))
}

/// The database's own error names neither the owner nor the remedy.
fn check_writable(dir: &Path, path: &Path) -> Result<(), Failure> {
    match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        Err(denied @ Errno::ACCESS) => Err(unusable(dir, path, "write to", denied.into())),
        _ => Ok(()),
    }
}

fn unusable(dir: &Path, path: &Path, op: &str, error: std::io::Error) -> Failure {
    let why = owner::diagnostic(&owner::explained(error, path, Some(dir)));
    Failure::new(exit::CONFIG, why.context(format!("cannot {op} {}", path.display())))
}

fn open_ledger(path: &Path) -> Result<RedbLedger, Failure> {
    RedbLedger::open(path).map_err(|e| failure(&GateError::Ledger(e)))
}

fn new_ledger(dir: &Path) -> Result<u8, Failure> {
    std::fs::create_dir_all(dir).map_err(|e| unusable(dir, dir, "create the directory", e))?;
    check_writable(dir, dir)?;
    if !has_no_ledger(dir) {
        let why =
            format!("{} already has a ledger", dir.display()).hint("start the gate without --new-ledger");
        return Err(Failure::new(exit::CONFIG, why));
    }
    open_ledger(&dir.join(LEDGER))?;
    // Nobody may be there to read it.
    let _ = writeln!(Stdout, "created a ledger in {}", dir.display());
    Ok(0)
}

fn adopt(dir: &Path, cluster: ClusterIdentity) -> Result<u8, Failure> {
    open_ledger(&existing_ledger(dir)?)?.adopt(cluster).map_err(|e| failure(&GateError::Ledger(e)))?;
    // Nobody may be there to read it.
    let _ = writeln!(Stdout, "the ledger in {} belongs to cluster {cluster}", dir.display());
    Ok(0)
}

/// Mends a floor that is too high.
fn lower_floor(dir: &Path, key: &Key, to: Epoch) -> Result<u8, Failure> {
    let ledger = open_ledger(&existing_ledger(dir)?)?;
    match ledger.lower_floor(key, to) {
        Ok(before) => {
            // Nobody may be there to read it.
            let _ = writeln!(Stdout, "the floor of {key} was {before} and is {to}");
            Ok(0)
        }
        Err(e @ NotLowered::NotAbove { .. }) => Err(Failure::new(exit::REFUSED, e.to_string())),
        Err(NotLowered::Ledger(e)) => Err(failure(&GateError::Ledger(e))),
    }
}

fn failure(error: &GateError) -> Failure {
    let code = match error {
        GateError::Ledger(_) | GateError::OtherCluster { .. } | GateError::Route(_) => exit::CONFIG,
        GateError::Io(_) => exit::OS,
    };
    Failure::new(code, error)
}

async fn listen(address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address)
        .await
        .map_err(|e| Failure::new(exit::of_listening(&e), format!("cannot listen on {address}: {e}")))
}
