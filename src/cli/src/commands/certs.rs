//! `palisade certs`: an authority, certificates and tokens for those who have none.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use palisade_tls::issue::{AUTHORITY_KEY_FILE, Authority, Subject, Validity, create_token};
use palisade_tls::{AUTHORITIES_FILE, CERTIFICATE_FILE, Certificate, KEY_FILE, token_name, unix_now};
use palisade_types::{Explain, NodeId};

use crate::args::Global;
use crate::commands::node::act_for;
use crate::connect::credentials::assignment;
use crate::dev::tls::{AUTHORITY_DAYS, CERTIFICATE_DAYS, node_settings};
use crate::exit::{self, Failure};
use crate::output::row::Brief;
use crate::output::{print, remark};
use crate::process::shell::{absolute, quoted};

#[derive(Args, Debug)]
pub(crate) struct CertsArgs {
    #[command(subcommand)]
    verb: CertsVerb,
}

#[derive(Subcommand, Debug)]
enum CertsVerb {
    /// Create a certificate authority (CA).
    ///
    /// An existing CA is never overwritten.
    Init {
        /// Make the CA expire after this many days.
        #[arg(long, value_name = "N", default_value_t = AUTHORITY_DAYS, value_parser = days)]
        days: u32,
        /// The directory to write ca.crt and ca.key to.
        dir: PathBuf,
    },
    /// Issue or renew a node's certificate.
    Node {
        /// Issue the certificate for this node ID [default: any member whose address is one of the hosts].
        ///
        /// Omit this option for a node that gets a new ID when it replaces itself.
        #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(1..))]
        id: Option<u32>,
        #[command(flatten)]
        hosts: Hosts,
        #[command(flatten)]
        order: Order,
    },
    /// Issue or renew a client's certificate.
    Client {
        /// The client's name: NAME (which becomes cn:NAME), dns:HOST or uri:URI.
        name: String,
        #[command(flatten)]
        order: Order,
    },
    /// Issue or renew a gate's server certificate.
    ///
    /// The certificate cannot be used as a node or client certificate.
    Gate {
        #[command(flatten)]
        hosts: Hosts,
        #[command(flatten)]
        order: Order,
    },
    /// Create a token for a client that has no certificate.
    ///
    /// The command prints a line to add to the `tokens` file of every node.
    Token {
        /// The client's name, which becomes token:NAME.
        name: String,
        /// The file to write the token to. The file must not exist yet.
        file: PathBuf,
    },
}

#[derive(Args, Debug)]
struct Hosts {
    /// Make the certificate valid for this host name or IP address. Can be repeated.
    #[arg(long, value_name = "HOST", required = true, value_delimiter = ',')]
    host: Vec<String>,
}

#[derive(Args, Debug)]
struct Order {
    /// Sign with the CA in this directory, which `certs init` created.
    #[arg(long, value_name = "DIR")]
    ca: PathBuf,
    /// Make the certificate expire after this many days.
    #[arg(long, value_name = "N", default_value_t = CERTIFICATE_DAYS, value_parser = days)]
    days: u32,
    /// The directory to write ca.crt, tls.crt and tls.key to.
    out: PathBuf,
}

fn days(text: &str) -> Result<u32, String> {
    let days = u32::try_from(palisade_datadir::duration::in_units(text, "days")?).ok();
    days.filter(|days| (1..=36_500).contains(days)).ok_or_else(|| "expected 1 to 36500 days".to_owned())
}

/// Makes the files, and says what to do with them.
pub(crate) fn run(global: &Global, args: CertsArgs) -> Result<u8, Failure> {
    match args.verb {
        CertsVerb::Init { days, dir } => {
            let authority = Authority::create(&dir, Validity::days(days))?;
            let ca = quoted(&dir.display().to_string());
            let next = format!(
                "keep {AUTHORITY_KEY_FILE} off the nodes, and issue a certificate for each node and client:\n\
                 palisade certs node --ca {ca} --id 1 --host HOST node-1/tls\npalisade certs client --ca {ca} NAME OUT"
            );
            report(global, &dir, authority.certificate(), &next)?;
        }
        CertsVerb::Node { id, hosts, order } => {
            let next = format!(
                "copy this directory to `tls` in the node's data directory, owned by the node's user.\n\
                 Then add these lines at the top of palisade.toml. If the cluster already runs without TLS,\n\
                 set tls = \"accept\" on all nodes first:\n\
                 {}",
                node_settings(Path::new("tls"))
            );
            order.issue(global, &Subject::node(id.map(NodeId), &hosts.host)?, &next)?;
        }
        CertsVerb::Client { name, order } => {
            let next = format!(
                "copy this directory to the client, and set this variable to its path there:\nexport {}",
                assignment(&order.out)
            );
            order.issue(global, &Subject::client(&name)?, &next)?;
        }
        CertsVerb::Gate { hosts, order } => {
            let [own, key, trusted] = [CERTIFICATE_FILE, KEY_FILE, AUTHORITIES_FILE]
                .map(|name| quoted(&absolute(&order.out.join(name))));
            let next = format!(
                "add these options to `palisade gate`:\n\
                 --tls-certificate {own} --tls-key {key} --client-ca-file {trusted}"
            );
            order.issue(global, &Subject::server(&hosts.host)?, &next)?;
        }
        CertsVerb::Token { name, file } => token(global, &name, &file)?,
    }
    Ok(0)
}

impl Order {
    fn issue(&self, global: &Global, subject: &Subject, next: &str) -> Result<(), Failure> {
        let unfit = |why| {
            Failure::new(
                exit::CONFIG,
                format!("cannot use the CA in {}: {why}", self.ca.display())
                    .hint("create a CA with `palisade certs init`"),
            )
        };
        if matches!(self.ca.join(AUTHORITY_KEY_FILE).try_exists(), Ok(false)) {
            return Err(unfit("the directory does not contain a CA key"));
        }
        if self.out.join(AUTHORITY_KEY_FILE).exists() {
            let out = self.out.display();
            return Err(Failure::usage(
                format!("{out} contains a CA's private key, which must not be distributed")
                    .hint("choose another output directory"),
            ));
        }
        let (authority, validity) = (Authority::open(&self.ca)?, Validity::days(self.days));
        if authority.certificate().not_after() <= unix_now() {
            return Err(unfit("the CA has expired"));
        }
        let is_renewal = self.out.join(CERTIFICATE_FILE).exists();
        // A renewed file keeps its own owner.
        if !is_renewal {
            act_for(&self.out)?;
        }
        let certificate = authority.issue(subject, validity, &self.out)?;
        if certificate.not_after() < validity.not_after {
            remark(
                "the certificate expires earlier than requested, because its CA expires then"
                    .hint("create a new CA with `palisade certs init`"),
            );
        }
        let renewed = "replace any copies of these files; running nodes and clients reload them in seconds";
        report(global, &self.out, &certificate, if is_renewal { renewed } else { next })
    }
}

fn report(global: &Global, dir: &Path, certificate: &Certificate, next: &str) -> Result<(), Failure> {
    let names: Vec<&str> = certificate.names().iter().map(|name| name.as_str()).collect();
    let (dir, serial, end) = (dir.display().to_string(), certificate.serial(), certificate.not_after());
    let days = (end - unix_now() + 43_200) / 86_400;
    let what = if names.is_empty() { "a certificate".to_owned() } else { names.join(", ") };
    let text = format!("{dir}: {what}, valid for {days} days\nnext: {}", next.replace('\n', "\n  "));
    print(global, Brief::Certificate { dir: &dir, names, serial, not_after: end, next }, text)
}

fn token(global: &Global, name: &str, file: &Path) -> Result<(), Failure> {
    let name = name.strip_prefix("token:").unwrap_or(name);
    let known_as = token_name(name).ok_or_else(|| {
        Failure::usage(format!("invalid token name {name:?}").hint("use a single word without #"))
    })?;
    act_for(file)?;
    let line = format!("{name} {}", create_token(file)?.hash());
    let file = file.display().to_string();
    let next = format!(
        "add the printed line to the `tokens` file of every node, and run the client with --token-file {}",
        quoted(&file)
    );
    if !global.json {
        // Only the line goes to stdout, so that it can be appended to the list.
        remark(format!("next: {next}"));
    }
    print(global, Brief::Token { file: &file, names: [known_as.as_str()], line: &line, next: &next }, &line)
}
