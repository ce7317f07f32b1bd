//! `palisade proxy`: the cluster by HTTP and JSON.

use std::path::PathBuf;

use clap::builder::{BoolishValueParser, RangedU64ValueParser};
use clap::{ArgAction, Args};
use palisade_client::ConnectError;
use palisade_proxy::{Address, Config, Limits, Proxy, StartError, TlsFiles};
use palisade_types::Explain;

use crate::args::Global;
use crate::exec::signals::Ends;
use crate::exit::{self, Failure};
use crate::{connect, output};

#[derive(Args, Debug)]
pub(crate) struct ProxyArgs {
    /// Listen on this address: IP:PORT or unix:/PATH. Can be repeated.
    #[arg(long, value_name = "ADDRESS", env = "PALISADE_PROXY_LISTEN")]
    #[arg(value_delimiter = ',', default_value = "127.0.0.1:7700")]
    listen: Vec<Address>,
    /// Set the permissions of a Unix socket, in octal.
    #[arg(long, value_name = "MODE", env = "PALISADE_PROXY_SOCKET_MODE", default_value = "660", value_parser = mode)]
    socket_mode: u32,
    /// Serve HTTPS on the TCP addresses with this certificate.
    #[arg(long, value_name = "FILE", env = "PALISADE_PROXY_TLS_CERTIFICATE")]
    #[arg(visible_alias = "tls-cert-file")]
    tls_certificate: Option<PathBuf>,
    /// Read the private key of --tls-certificate from this file [default: the certificate file].
    #[arg(long, value_name = "FILE", env = "PALISADE_PROXY_TLS_KEY", requires = "tls_certificate")]
    #[arg(visible_alias = "tls-key-file")]
    tls_key: Option<PathBuf>,
    /// Also accept callers without TLS, while the cluster is moving to TLS.
    ///
    /// The proxy forwards their requests without TLS, so the nodes count them as plain clients. Without
    /// --tls-certificate, this option applies to callers that send no token.
    #[arg(long, env = "PALISADE_PROXY_ACCEPT_PLAIN", value_parser = BoolishValueParser::new(), action = ArgAction::SetTrue)]
    #[arg(visible_alias = "allow-plaintext")]
    accept_plain: bool,
    /// Let callers without a token use the proxy's own identity.
    ///
    /// The proxy's identity comes from --certificate or --token-file. Without this option, such callers are
    /// anonymous.
    #[arg(long, env = "PALISADE_PROXY_OWN_NAME", value_parser = BoolishValueParser::new(), action = ArgAction::SetTrue)]
    own_name: bool,
    /// Allow listening on a non-loopback address without TLS, or with --own-name, and accept any Host header.
    #[arg(long, env = "PALISADE_PROXY_INSECURE", value_parser = BoolishValueParser::new(), action = ArgAction::SetTrue)]
    insecure: bool,
    /// Accept at most this many connections in total.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_CONNECTIONS_MAX")]
    #[arg(default_value_t = Limits::DEFAULT.connections, value_parser = from::<usize>(4))]
    #[arg(visible_alias = "max-connections")]
    connections_max: usize,
    /// Allow each caller at most this many concurrent requests.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_REQUESTS_MAX")]
    #[arg(default_value_t = Limits::DEFAULT.requests, value_parser = from::<usize>(1))]
    #[arg(visible_alias = "max-requests")]
    requests_max: usize,
    /// Allow each caller at most this many requests per second.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_RATE_MAX")]
    #[arg(default_value_t = Limits::DEFAULT.rate, value_parser = from::<u32>(1))]
    #[arg(visible_alias = "max-rate")]
    rate_max: u32,
    /// Allow at most this many different tokens to be in use at the same time.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_TOKENS_MAX")]
    #[arg(default_value_t = Limits::DEFAULT.tokens, value_parser = from::<usize>(1))]
    #[arg(visible_alias = "max-tokens")]
    tokens_max: usize,
    /// Serve callers on this many threads, from 1 to 64, or `auto` for one per available CPU, up to 16.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_THREADS", default_value = "1", value_parser = threads)]
    threads: usize,
}

fn threads(text: &str) -> Result<usize, &'static str> {
    if text.trim().eq_ignore_ascii_case("auto") {
        return Ok(palisade_tuning::Host::current().proxy_threads());
    }
    text.trim()
        .parse()
        .ok()
        .filter(|count| (1..=64).contains(count))
        .ok_or("give a number from 1 to 64, or auto")
}

fn from<T: TryFrom<u64>>(least: u64) -> RangedU64ValueParser<T> {
    RangedU64ValueParser::new().range(least..=u64::from(u32::MAX))
}

fn mode(text: &str) -> Result<u32, &'static str> {
    u32::from_str_radix(text.trim(), 8)
        .ok()
        .filter(|mode| *mode <= 0o777)
        .ok_or("give three octal digits, such as 660")
}

/// Serves until SIGTERM or SIGINT.
pub(crate) async fn run(global: &Global, args: ProxyArgs) -> Result<u8, Failure> {
    let mut config = Config::new(connect::settings(global)?);
    config.listen = args.listen;
    config.socket_mode = args.socket_mode;
    config.tls = args.tls_certificate.map(|certificate| {
        let key = args.tls_key.unwrap_or_else(|| certificate.clone());
        TlsFiles { certificate, key }
    });
    config.plain = args.accept_plain.then(|| {
        let mut plain = config.cluster.clone();
        plain.credentials = None;
        plain
    });
    config.own_name = args.own_name;
    config.insecure = args.insecure;
    config.limits.connections = args.connections_max;
    config.limits.requests = args.requests_max;
    config.limits.rate = args.rate_max;
    config.limits.tokens = args.tokens_max;
    config.threads = args.threads;
    let mut ends = Ends::but_hang_up()?;
    palisade_tuning::keep_freed_memory();
    let proxy = Proxy::bind(config).map_err(failure)?.with_upkeep(palisade_tuning::heap_trimmer());
    let addresses: Vec<String> = proxy.addresses().iter().map(Address::to_string).collect();
    // Nobody may be there to read it, or may be late.
    tokio::spawn(output::print_aside(format!("ready: {}", addresses.join(" "))));
    let stop = async move {
        ends.next().await;
    };
    proxy.serve_boxed(Box::pin(stop)).await.map_err(|e| match e.downcast::<ConnectError>() {
        Ok(mixture) => Failure::new(exit::CONFIG, mixture),
        Err(e) => Failure::new(exit::OS, format!("cannot serve: {e}")),
    })?;
    Ok(0)
}

fn failure(error: StartError) -> Failure {
    let hint = match error {
        StartError::Cluster(_) => return Failure::usage(error),
        StartError::Plain(_) => {
            "add --tls-certificate, or add --insecure to accept this risk. --accept-plain always needs \
             --insecure on such an address"
        }
        StartError::LendsName(_) => "remove --own-name, or add --insecure to accept this risk",
        StartError::Listen { error: ref cause, .. } => {
            return Failure::new(exit::of_listening(cause), &error);
        }
        _ => return Failure::new(exit::CONFIG, error),
    };
    Failure::new(exit::CONFIG, error.hint_instead(hint))
}
