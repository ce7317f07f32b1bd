//! Certificates and keys as OpenSSL makes them and as people save them.

use std::fs;
use std::path::Path;
use std::process::Command;

use palisade_tls::{Certificate, Files, Problem, unix_now};
use palisade_wire::HelloRefused;
use rustix::process::Signal;

use crate::cluster::forming::until_says;
use crate::support::requirements::is_installed;
use crate::support::tls_kit::{FILES, Link, frame, hello, settings, until_logged};
use crate::support::{Cluster, finish, one_cluster, until};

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
# again DIRECTORY AUTHORITY OPTION...: prints the certificate, issued anew.
again() {
    dir=$1 by=$2; shift 2
    openssl x509 -x509toreq -copy_extensions copy -in $dir/tls.crt -key $dir/tls.key |
        openssl x509 -req -copy_extensions copy -CA $by/tls.crt -CAkey $by/tls.key "$@"
}
# Passes a certificate on that was issued for 0 days, once it has ended.
ended() { pem=$(cat); end=$(date +%s -d "$(echo "$pem" | openssl x509 -noout -enddate | cut -d= -f2)")
    until [ "$(date +%s)" -gt $end ]; do sleep 0.1; done; echo "$pem"; }
"#;

/// Returns whether OpenSSL is there.
pub(crate) fn openssl(dir: &Path, script: &str) -> bool {
    if !is_installed("openssl") {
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
        ("der", "sec1", Problem::NotPem(1)),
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
fn what_company_authorities_issue_works_or_both_sides_name_the_obstacle() {
    let _one = one_cluster();
    let mut cluster = Cluster::format(&format!("tls = \"require\"\n{FILES}"));
    let script = r#"
        CA=basicConstraints=CA:TRUE CLIENT=subjectAltName=URI:spiffe://corp/job
        root ca; (EC='ec -pkeyopt ec_paramgen_curve:P-521'; root big); (EC=rsa:2048; root rsa)
        signed() { by=$1 name=$2; shift 2; leaf $name $by /CN=$name $CLIENT; again $name $by "$@" > new; mv new $name/tls.crt; }
        under() { leaf $1-ca ca /CN=$1-ca "$2"; leaf $1 $1-ca /CN=$1 $CLIENT; }
        leaf node-1/tls ca /CN=1 subjectAltName=IP:127.0.0.1,URI:palisade:node:1
        signed ca sha512 -sha512; signed rsa sha1 -sha1; signed rsa pss -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max
        leaf p521 big /CN=p521 $CLIENT
        under uri "$(printf "$CA\\nnameConstraints=critical,permitted;URI:corp")"; cat uri-ca/tls.crt >> uri/tls.crt
        under lacks $CA; under beside $CA; under late $CA
        again late-ca ca -days 0 | ended >> late/tls.crt
        root old; leaf orphan old /CN=orphan $CLIENT; openssl x509 -in old/tls.crt -key old/tls.key -days -1 -out old/tls.crt
        leaf java ca /CN=java $CLIENT; leaf wide ca /CN=wide $CLIENT 'ec -pkeyopt ec_paramgen_curve:P-384'
        for name in java wide; do
            openssl ec -in $name/tls.key -no_public | openssl pkcs8 -topk8 -nocrypt -out key; mv key $name/tls.key
        done
        leaf mounted ca /CN=mounted $CLIENT; chmod 444 mounted/tls.key
        leaf policy ca /CN=policy certificatePolicies=critical,1.2.3; leaf short ca /CN=short $CLIENT rsa:1024
        { cat ca/tls.crt big/tls.crt old/tls.crt rsa/tls.crt; openssl x509 -in ca/tls.crt -trustout; } > all
        for dir in */ node-1/tls; do cp all $dir/ca.crt; done; cat beside-ca/tls.crt >> beside/ca.crt"#;
    if !openssl(&cluster.path(""), script) {
        return;
    }
    cluster.start_node(1);
    until_logged(&cluster, 1, "a TRUSTED CERTIFICATE block is not supported");
    until_logged(&cluster, 1, "waiting to connect to all initial members");
    let status = |name: &str| {
        finish(
            &mut cluster
                .shell(&format!("palisade --endpoints {} --credentials {name} status", cluster.endpoint(1))),
        )
    };
    for name in ["beside", "java", "wide", "mounted"] {
        let end = status(name);
        assert!(end.stdout.contains("tls require"), "{name}: {}", end.stderr);
    }
    for (name, said, is_logged) in [
        ("sha512", "signed with ECDSA and SHA-512", true),
        ("sha1", "signed with RSA and SHA-1", true),
        ("pss", "RSA-PSS and a salt of 222 bytes", true),
        ("p521", "cn:big, which has an unsupported key (ECDSA on P-521)", true),
        ("uri", "cn:uri-ca, which has a name constraint on URIs", true),
        ("late", "cn:late-ca in its chain, which expired", true),
        (
            "lacks",
            "ends at the issuer cn:lacks-ca\nhint: if that issuer is an intermediate, append it",
            false,
        ),
        ("policy", "certificatePolicies as critical", false),
        ("short", "RSA with 1024 bits", false),
    ] {
        let end = status(name);
        assert!(matches!(end.code, Some(77 | 78)) && end.stderr.contains(said), "{name}: {}", end.stderr);
        until(said, || {
            (!is_logged || cluster.log_of(1).contains(said) || status(name).code.is_none()).then_some(())
        });
    }
    until("an expired authority lets nobody in", || {
        assert_eq!(status("orphan").code, Some(77));
        cluster.log_of(1).contains("was issued by a CA that has expired").then_some(())
    });
}

#[test]
fn a_token_comes_from_a_pipe_or_a_variable_and_reaches_the_command() {
    let _one = one_cluster();
    let mut cluster = Cluster::format("tokens = \"../tokens\"");
    cluster
        .prints("palisade certs token cron secret | sed 's/^/token:/' > tokens; install -m 644 secret open");
    cluster.start_all();
    let said = cluster.prints(
        "cat secret | palisade --token-file /dev/stdin lock --advisory k -- palisade access whoami
        PALISADE_TOKEN=$(cat secret) palisade access whoami
        PALISADE_OPEN_SECRETS=yes palisade --token-file open access whoami
        palisade --token-file open access whoami 2>&1 || true",
    );
    assert_eq!(
        (said.matches("token:cron").count(), said.matches("PALISADE_OPEN_SECRETS").count()),
        (3, 1),
        "{said}"
    );
    assert!(!said.contains("token:token"), "{said}");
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
    crate::security::tls_trials::as_if_released(&mut cluster, 3);
    cluster.start_all();
    until_logged(&cluster, 3, "the peer refused this node: the certificate is not from a CA in");
    openssl(&cluster.path(""), "leaf node-3/tls peers /CN=three subjectAltName=IP:127.0.0.1");
    (1..=3).for_each(|node| until_says(cluster.base() + node, "/readyz", " 200 "));
    let mut link = Link::open(&cluster.endpoint(1), &settings(&cluster.path("nameless")));
    link.queue(|out| hello("", out));
    let refused = frame(&mut link.tls, HelloRefused::decode).unwrap().unwrap().unwrap();
    assert!(refused.text.to_string().contains("has no usable name"), "{refused:?}");
}

#[test]
fn a_cluster_runs_on_whatever_its_authorities_hold_and_a_leaf_among_them_signs_nobody() {
    let _one = one_cluster();
    let peers = "tls_peer_authorities = \"../peers.crt\"\ntls_peer_authorities_only = false";
    let mut cluster = Cluster::format(&format!("tls = \"require\"\n{peers}\n{FILES}"));
    let script = r#"
        self() {
            mkdir -p $1; echo "$2" > extensions
            openssl req -newkey $EC -nodes -subj /CN=$1 -keyout $1/tls.key -out $1/request
            openssl x509 -req -in $1/request -key $1/tls.key -days 30 -extfile extensions -out $1/tls.crt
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
        "lacks CA:TRUE, and is trusted to sign any name only because it issued the certificate",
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
