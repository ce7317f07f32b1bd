//! Certificates and keys as OpenSSL makes them and as people save them.

use std::fs;
use std::path::Path;
use std::process::Command;

use palisade_tls::{Certificate, Files, Problem, unix_now};
use palisade_wire::HelloRefused;
use rustix::process::Signal;

use crate::forming::until_says;
use crate::support::{Cluster, finish, note, one_cluster};
use crate::tls_kit::{FILES, Link, frame, hello, settings, until_logged};

/// `root NAME`, and `leaf DIR ISSUER SUBJECT EXTENSION [KEY]`.
const FUNCTIONS: &str = r#"
umask 077
EC='ec -pkeyopt ec_paramgen_curve:P-256'
root() { mkdir $1; openssl req -x509 -newkey $EC -nodes -subj /CN=$1 -days 90 -keyout $1/tls.key -out $1/tls.crt; }
leaf() {
    mkdir -p $1; echo "$4" > extensions
    openssl req -newkey ${5:-$EC} -nodes -subj "$3" -keyout $1/tls.key |
        openssl x509 -req -CA $2/tls.crt -CAkey $2/tls.key -set_serial 0x8A01 -days 30 -extfile extensions -out $1/tls.crt
}
"#;

/// Returns whether OpenSSL is there.
fn openssl(dir: &Path, script: &str) -> bool {
    if Command::new("openssl").arg("version").output().is_err() {
        note("SKIPPED: openssl is not installed");
        return false;
    }
    let end = finish(Command::new("sh").args(["-ec", &format!("{FUNCTIONS}{script}")]).current_dir(dir));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    true
}

#[test]
fn pem_is_read_in_all_its_usual_forms_and_the_others_are_explained() {
    let dir = tempfile::tempdir().unwrap();
    let script = r#"
        root ca
        leaf ec ca /O=x/CN=token:Ann subjectAltName=DNS:Batch.Example,IP:127.0.0.1,URI:spiffe://prod/a
        leaf rsa ca /CN=r basicConstraints=CA:FALSE rsa:2048
        openssl pkey -in ec/tls.key -traditional -out sec1
        openssl pkey -in rsa/tls.key -traditional -out pkcs1
        openssl pkey -in ec/tls.key -aes128 -passout pass:secret -out locked
        openssl pkey -in ec/tls.key -aes128 -passout pass:secret -traditional -out locked1
        openssl x509 -in ec/tls.crt -outform der -out der
        { printf '\357\273\277'; cat ca/tls.crt sec1; openssl x509 -in ec/tls.crt -text; } | sed 's/^/  /; s/$/\r/' > all
        { sed 's/^/# /' ca/tls.crt; cat rsa/tls.crt; } > commented
        install -m 644 sec1 open; mkfifo pipe"#;
    if !openssl(dir.path(), script) {
        return;
    }
    let read =
        |certificate, key| Files::default().identity(&dir.path().join(certificate), &dir.path().join(key));
    let identity = read("all", "all").unwrap();
    let own = identity.certificate();
    let names: Vec<&str> = own.names().iter().map(|name| name.as_str()).collect();
    assert_eq!(names, ["uri:spiffe://prod/a", "dns:batch.example", "cn:token:Ann"]);
    assert_eq!((own.serial(), identity.chain().len()), ("8A01", 2));
    assert!((own.not_after() - unix_now() - 30 * 86_400).abs() < 600);
    assert_eq!(read("commented", "pkcs1").unwrap().chain().len(), 1);
    for (certificate, key, problem) in [
        ("all", "locked", Problem::Encrypted),
        ("all", "locked1", Problem::Encrypted),
        ("der", "sec1", Problem::Binary),
        ("sec1", "sec1", Problem::NoCertificate),
        ("all", "ec/tls.crt", Problem::NoKey),
        ("all", "pipe", Problem::NoFile),
        ("all", "pkcs1", Problem::Mismatch(dir.path().join("all"))),
    ] {
        assert_eq!(read(certificate, key).unwrap_err().problem, problem, "{certificate} {key}");
    }
    assert!(read("all", "open").unwrap_err().to_string().contains("chmod 600"));

    let (one, cut) = (fs::read(dir.path().join("ca/tls.crt")).unwrap(), dir.path().join("cut"));
    for end in 1..one.len() - 1 {
        fs::write(&cut, [&one[..], &one[..end]].concat()).unwrap();
        assert_eq!(Files::default().authorities(&cut).unwrap_err().problem, Problem::Damaged, "{end}");
    }
    for at in 0..own.der().len() {
        let mut bytes = own.der().to_vec();
        assert_eq!(Certificate::parse(&bytes[..at]), None);
        bytes[at] ^= 0x83;
        let names = Certificate::parse(&bytes).map(|damaged| (damaged.names().len(), damaged.issuer()));
        assert!(
            names.is_none_or(
                |(own, issuer)| own <= 4 && issuer.is_none_or(|one| one.as_str().starts_with("cn:"))
            )
        );
    }
}

#[test]
fn members_need_no_mark_if_their_authority_is_one_for_peers() {
    let _one = one_cluster();
    let mut cluster =
        Cluster::format(&format!("tls = \"require\"\ntls_peer_authorities = \"../peers/tls.crt\"\n{FILES}"));
    let script = r#"
        root clients; root peers
        leaf middle peers /CN=middle basicConstraints=CA:TRUE
        leaf node-1/tls middle /CN=one subjectAltName=IP:127.0.0.1 rsa:2048; cat middle/tls.crt >> node-1/tls/tls.crt
        leaf node-2/tls peers /CN=two subjectAltName=IP:127.0.0.1 ed25519
        leaf node-3/tls clients /CN=program subjectAltName=IP:127.0.0.1
        for n in 1 2 3; do cp clients/tls.crt node-$n/tls/ca.crt; done
        leaf nameless clients /O=x basicConstraints=CA:FALSE; cp peers/tls.crt nameless/ca.crt"#;
    if !openssl(&cluster.path(""), script) {
        return;
    }
    cluster.start_all();
    until_logged(&cluster, 3, "it refused this node: the certificate (cn:program) is a client's");
    openssl(&cluster.path(""), "leaf node-3/tls peers /CN=three subjectAltName=IP:127.0.0.1");
    (1..=3).for_each(|node| until_says(cluster.base() + node, "/readyz", " 200 "));
    let mut link = Link::open(&cluster.endpoint(1), &settings(&cluster.path("nameless")));
    link.queue(|out| hello("", out));
    let refused = frame(&mut link.tls, HelloRefused::decode).unwrap().unwrap().unwrap();
    assert!(refused.text.contains("holds no usable name"), "{refused:?}");
}

#[test]
fn a_cluster_runs_on_whatever_its_authorities_hold_and_a_leaf_among_them_signs_nobody() {
    let _one = one_cluster();
    let mut cluster =
        Cluster::format(&format!("tls = \"require\"\ntls_peer_authorities = \"../peers.crt\"\n{FILES}"));
    let script = r#"
        self() {
            mkdir -p $1; echo "$2" > extensions
            openssl req -newkey $EC -nodes -subj /CN=$1 -keyout $1/tls.key |
                openssl x509 -req -key $1/tls.key -days 30 -extfile extensions -out $1/tls.crt
        }
        self ca keyUsage=digitalSignature; self pinned basicConstraints=CA:FALSE; self peer keyUsage=digitalSignature
        self late basicConstraints=CA:FALSE
        for n in 1 2 3; do
            leaf node-$n/tls ca /CN=$n subjectAltName=IP:127.0.0.1,URI:palisade:node:$n
            cat ca/tls.crt pinned/tls.crt > node-$n/tls/ca.crt
        done
        cp peer/tls.crt peers.crt
        for by in ca pinned peer late; do
            leaf by-$by $by /DC=corp/CN=ops/CN=reports extendedKeyUsage=clientAuth
            cp ca/tls.crt by-$by/ca.crt
        done
        openssl req -x509 -key ca/tls.key -subj /CN=ca -addext keyUsage=keyCertSign -days 30 -out mended.crt
        for name in by-pinned by-peer by-late pinned peer late; do cp mended.crt $name/ca.crt; done"#;
    if !openssl(&cluster.path(""), script) {
        return;
    }
    cluster.start_all();
    until_logged(
        &cluster,
        1,
        "lacks CA:TRUE, and can sign any name only because it has issued the certificate",
    );
    until_logged(&cluster, 1, "ca.crt: certificate 2 (cn:pinned, serial");
    until_logged(&cluster, 1, "peers.crt: certificate 1 (cn:peer, serial");
    let whoami =
        |name: &str| finish(cluster.command(["access", "whoami", "--credentials"]).arg(cluster.path(name)));
    let only_itself = |name: &str| {
        assert!(whoami(name).stdout.contains(&format!("cn:{name}")), "{name}");
        assert_eq!(whoami(&format!("by-{name}")).code, Some(77), "{name}");
    };
    let is_served = || {
        let names = whoami("by-ca").stdout;
        assert!(names.contains("cn:reports") && !names.contains("cn:ops"), "{names}");
    };
    only_itself("pinned");
    only_itself("peer");
    is_served();

    openssl(&cluster.path(""), "for n in 1 2 3; do cat mended.crt late/tls.crt > node-$n/tls/ca.crt; done");
    for node in 1..=3 {
        cluster.signal_node(node, Signal::HUP);
        until_logged(&cluster, node, "ca.crt: certificate 2 (cn:late, serial");
    }
    assert!(!cluster.log_of(1).rsplit("new certificates are in use").next().unwrap().contains("(cn:ca,"));
    only_itself("late");
    is_served();
    assert_eq!(whoami("pinned").code, Some(77));
}
