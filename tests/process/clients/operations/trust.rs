//! All clients accept the same certificate chains and host names.

use serde_json::json;

use crate::clients::alone::Alone;
use crate::clients::driver::Driver;
use crate::clients::language::Language;
use crate::clients::scene::HOUR;
use crate::support::requirements::works;
use crate::support::shell::has;
use crate::support::{Process, one_cluster, palisade, program, until};

for_each_client!(one_table_decides_which_servers_are_trusted = one_table_decides_which_servers_are_trusted);

/// The file that the server shows, the client's CA file, the URL's host, and whether the client connects.
const TABLE: [(&str, &str, &str, bool); 14] = [
    ("direct", "root", "127.0.0.1", true),
    ("direct", "root", "locks.example", true),
    ("direct", "root", "locks.example.", true),
    ("direct", "root", "LOCKS.example", true),
    ("direct", "root", "a.pods.example", true),
    ("direct", "root", "a.b.pods.example", false),
    ("direct", "root", "other.example", false),
    ("direct", "issuing", "locks.example", false),
    ("chain", "root", "locks.example", true),
    ("chain", "issuing", "locks.example.", true),
    ("chain", "root", "127.0.0.1", false),
    ("bare", "issuing", "locks.example", true),
    ("bare", "root", "locks.example", false),
    ("common-name", "root", "locks.example", false),
];

const FILES: &str = r#"
    make() {
      name=$1 issuer=$2 common_name=$3; shift 3
      openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj "/CN=$common_name" \
        ${issuer:+-CA $issuer.crt -CAkey $issuer.key} -keyout $name.key -out $name.crt "$@"
    }
    server() { make $1 $2 $3 -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth -addext subjectAltName=$4; }
    make root '' root -addext keyUsage=keyCertSign
    make issuing root issuing -addext keyUsage=keyCertSign
    server direct root server 'IP:127.0.0.1,DNS:locks.example,DNS:*.pods.example'
    server bare issuing server DNS:locks.example
    server common-name root locks.example IP:127.0.0.1
    cat bare.crt issuing.crt >chain.crt; cp -p bare.key chain.key
    echo "127.0.0.1 localhost $(hostname) locks.example locks.example. a.pods.example a.b.pods.example other.example" >hosts
"#;

fn one_table_decides_which_servers_are_trusted(language: Language) {
    if !works(&["unshare", "--mount", "true"], "root, to give a client its own host names") {
        return;
    }
    let (_one, cluster) = (one_cluster(), Alone::start());
    cluster.prints(FILES);
    for rows in TABLE.chunk_by(|a, b| a.0 == b.0) {
        let [certificate, key] = ["crt", "key"].map(|kind| cluster.path(&format!("{}.{kind}", rows[0].0)));
        let mut serve = palisade();
        serve.args(["--endpoints", &cluster.endpoint.to_string(), "proxy", "--listen", "127.0.0.1:0"]);
        let mut proxy =
            Process::start(serve.arg("--tls-certificate").arg(certificate).arg("--tls-key").arg(key));
        let port = proxy.line().rsplit(':').next().expect("a port").to_owned();
        let start = |(_, authority, host, _): &(&str, &str, &str, bool)| {
            let (driver, mut command) = (language.driver(), program("unshare"));
            command.args(["--mount", "sh", "-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#]);
            command.arg(cluster.path("hosts")).arg(driver.get_program()).args(driver.get_args());
            command.env("PALISADE_URL", format!("https://{host}:{port}"));
            Driver::start(
                command.env("PALISADE_AUTHORITIES", cluster.path(&format!("{authority}.crt"))),
                host,
                HOUR,
            )
        };
        let clients = Vec::from_iter(rows.iter().map(start));
        let reads = Vec::from_iter(clients.iter().map(|client| client.ask("get", json!({ "key": "k" }))));
        for ((row, client), read) in rows.iter().zip(&clients).zip(reads) {
            // Many clients start at once. One that has not finished its handshake has not judged the certificate.
            let mut first = Some(read);
            let error = until("a handshake", || {
                let read = first.take().unwrap_or_else(|| client.ask("get", json!({ "key": "k" })));
                let error = read.end().err();
                error.as_ref().is_none_or(|(_, text)| !text.contains("no response in time")).then_some(error)
            });
            assert_eq!(error.is_none(), row.3, "{row:?}: {error:?}");
            if let Some((_, message)) = error {
                has(&message.to_lowercase(), "certificate");
            }
        }
    }
}
