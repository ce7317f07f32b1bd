//! `palisade proxy`: the cluster by HTTP and JSON.

use std::path::PathBuf;

use clap::builder::{BoolishValueParser, RangedU64ValueParser};
use clap::{ArgAction, Args};
use palisade_proxy::{Address, Config, Limits, Proxy, StartError, TlsFiles};

use crate::args::Global;
use crate::exec::signals::Ends;
use crate::exit::{self, Failure};
use crate::{connect, output};

#[derive(Args, Debug)]
pub(crate) struct ProxyArgs {
    /// Where to listen: IP:PORT or unix:/PATH. Can be repeated.
    #[arg(long, value_name = "ADDRESS", env = "PALISADE_PROXY_LISTEN")]
    #[arg(value_delimiter = ',', default_value = "127.0.0.1:7700")]
    listen: Vec<Address>,
    /// The permissions of a Unix socket, in octal.
    #[arg(long, value_name = "MODE", env = "PALISADE_PROXY_SOCKET_MODE", default_value = "660", value_parser = mode)]
    socket_mode: u32,
    /// Serve HTTPS on the TCP addresses, and show this certificate.
    #[arg(long, value_name = "FILE", env = "PALISADE_PROXY_TLS_CERTIFICATE")]
    tls_certificate: Option<PathBuf>,
    /// Its private key [default: in the certificate's file].
    #[arg(long, value_name = "FILE", env = "PALISADE_PROXY_TLS_KEY", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// Also serve callers without TLS, while a cluster moves to TLS.
    ///
    /// They reach the nodes without TLS too, so the nodes count them as plain clients. Without --tls-certificate, this
    /// applies to callers without a token.
    #[arg(long, env = "PALISADE_PROXY_ACCEPT_PLAIN", value_parser = BoolishValueParser::new(), action = ArgAction::SetTrue)]
    accept_plain: bool,
    /// Let callers without a token act under the proxy's own name.
    ///
    /// That is the name of --certificate or --token-file. Without this option they are anonymous.
    #[arg(long, env = "PALISADE_PROXY_OWN_NAME", value_parser = BoolishValueParser::new(), action = ArgAction::SetTrue)]
    own_name: bool,
    /// Allow listening beyond loopback without TLS, or with --own-name.
    #[arg(long, env = "PALISADE_PROXY_INSECURE", value_parser = BoolishValueParser::new(), action = ArgAction::SetTrue)]
    insecure: bool,
    /// The most connections of all callers.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_CONNECTIONS_MAX")]
    #[arg(default_value_t = Limits::DEFAULT.connections, value_parser = from::<usize>(4))]
    connections_max: usize,
    /// The most requests that one caller has in progress.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_REQUESTS_MAX")]
    #[arg(default_value_t = Limits::DEFAULT.requests, value_parser = from::<usize>(1))]
    requests_max: usize,
    /// The most requests of one caller in a second.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_RATE_MAX")]
    #[arg(default_value_t = Limits::DEFAULT.rate, value_parser = from::<u32>(1))]
    rate_max: u32,
    /// The most tokens in use at once.
    #[arg(long, value_name = "N", env = "PALISADE_PROXY_TOKENS_MAX")]
    #[arg(default_value_t = Limits::DEFAULT.tokens, value_parser = from::<usize>(1))]
    tokens_max: usize,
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
    let mut ends = Ends::but_hang_up()?;
    let proxy = Proxy::bind(config).map_err(failure)?;
    let addresses: Vec<String> = proxy.addresses().iter().map(Address::to_string).collect();
    // Nobody may be there to read it, or may be late.
    tokio::spawn(output::print_aside(format!("ready: {}", addresses.join(" "))));
    tokio::spawn(connect::mixture::warn_while_serving(global));
    let stop = async move {
        ends.next().await;
    };
    proxy
        .serve_boxed(Box::pin(stop))
        .await
        .map_err(|e| Failure::new(exit::OS, format!("cannot serve: {e}")))?;
    Ok(0)
}

fn failure(error: StartError) -> Failure {
    let advice = match error {
        StartError::Cluster(_) => return Failure::usage(error.to_string()),
        StartError::Plain(_) => {
            ": give --tls-certificate, or --insecure if that is wanted (--accept-plain needs it too)"
        }
        StartError::LendsName(_) => ": leave --own-name out, or give --insecure if that is wanted",
        _ => "",
    };
    Failure::new(exit::CONFIG, format!("{error}{advice}"))
}
