//! Whom a node with TLS lets in, what it tells the others, and that none of them holds it up.

use std::fs;
use std::io::{Read, Write};
use std::process::Command;
use std::sync::Arc;

use palisade_tls::issue::{Authority, Subject, Validity, create_token};
use palisade_tls::rustls::{ClientConfig, HandshakeKind, NamedGroup};
use palisade_types::reply::Consistency;
use palisade_types::{
    ClusterId, ClusterVersion, Incarnation, NodeId, Reply, RequestId, Selector, ShardId, Starts,
};
use palisade_wire::{
    ClientHello, HelloRefused, Kind, PeerHello, Query, RefusedReason, Request, VERSION, decode_reply,
};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};

use crate::cluster::forming::until_says;
use crate::support::requirements::installed;
use crate::support::tls_kit::{
    FILES, Link, authority, certify, certify_client, configure, connect, connect_narrow, frame, hello, https,
    settings, trust, until_logged,
};
use crate::support::{
    Cluster, Permit, Process, finish, half_the_host, note, one_cluster, our_program, program, until,
};

/// Three nodes that require TLS and know one token.
struct Secured {
    cluster: Cluster,
    ca: Authority,
    alice: Arc<ClientConfig>,
    token: String,
    _permit: Permit,
}

impl Secured {
    fn format(more: &str) -> Secured {
        Secured::format_under(one_cluster(), more)
    }

    fn format_under(_permit: Permit, more: &str) -> Secured {
        let cluster = Cluster::format(&format!("tls = \"require\"\ntokens = \"../tokens\"\n{FILES}{more}"));
        let ca = authority(&cluster, "ca");
        (1..=3).for_each(|node| drop(certify(&cluster, &ca, node, 90)));
        let token = create_token(&cluster.path("token")).expect("a token");
        fs::write(cluster.path("tokens"), format!("nightly {}\n", token.hash())).expect("a list");
        let alice = certify_client(&cluster, &ca, "alice", 3_600);
        Secured { cluster, ca, alice, token: token.as_str().to_owned(), _permit }
    }

    /// Only node 1 runs. It greets clients and tells its status.
    fn first(more: &str) -> Secured {
        Secured::first_under(one_cluster(), more)
    }

    fn first_under(permit: Permit, more: &str) -> Secured {
        let mut secured = Secured::format_under(permit, more);
        secured.cluster.start_node(1);
        until_logged(&secured.cluster, 1, "waiting to connect to all initial members");
        secured
    }

    fn open(&self) -> Link {
        Link::open(&self.cluster.endpoint(1), &self.alice)
    }

    fn client(&self) -> Link {
        Link::client(&self.cluster.endpoint(1), &self.alice, "")
    }

    fn metrics(&self) -> String {
        https(&self.cluster, 1, &self.alice, "/metrics")
    }

    fn until_ready(&self) {
        (1..=3).for_each(|node| until_says(self.cluster.base() + node, "/readyz", " 200 "));
    }

    fn metric(&self, series: &str) -> Option<u64> {
        self.metrics().lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    #[track_caller]
    fn ends(&self, arguments: &str, code: i32, said: &str) {
        let end = finish(self.cluster.command(arguments.split(' ')).current_dir(self.cluster.path("")));
        let all = end.stdout + &end.stderr;
        assert!(end.code == Some(code) && all.contains(said), "{arguments}: {:?}: {all}", end.code);
    }
}

fn refusal(from: &mut impl Read) -> HelloRefused {
    frame(from, HelloRefused::decode).expect("a connection").expect("an answer").expect("a refusal")
}

#[test]
fn a_client_with_bad_credentials_is_told_the_cause_and_so_is_the_log() {
    let mut s = Secured::format("");
    s.cluster.start_all();
    s.until_ready();
    let cluster = &s.cluster;
    certify_client(cluster, &s.ca, "expired", -600);
    certify_client(cluster, &authority(cluster, "other"), "foreign", 600);
    trust(cluster, &cluster.path("foreign"), &["ca"]);
    create_token(&cluster.path("wrong")).unwrap();
    let by_name = format!("--credentials alice --endpoints localhost:{} locks", cluster.base() + 1);
    for (arguments, told, logged) in [
        ("locks", "requires TLS\nhint: connect with", "requires TLS"),
        ("--token-file token locks", "(--authorities FILE)", "to send a token, also give the CA file"),
        (
            "--credentials ca --certificate ca/ca.crt --certificate-key ca/ca.key locks",
            "CA:TRUE",
            "is a CA certificate (CA:TRUE)",
        ),
        ("--credentials ca locks", "or a token (--token-file", "requires a client certificate"),
        ("--credentials expired locks", "renew the certificate", "expired 10 minutes ago"),
        ("--credentials foreign locks", "does not trust the CA", "this server does not trust"),
        ("--credentials ca --token-file wrong locks", "palisade certs token", "does not know the token"),
        (&by_name, "not valid for localhost (it names 127.0.0.1)", "rejected this server's certificate"),
    ] {
        s.ends(arguments, 77, told);
        // A line may fall to the limit on their rate.
        until(logged, || {
            cluster.log_of(1).contains(logged).then_some(()).or_else(|| {
                s.ends(arguments, 77, told);
                None
            })
        });
    }
    s.ends("--credentials alice --token-file wrong locks", 77, "does not know the token");
    s.ends("--credentials ca --token-file token lock --advisory job -- echo held", 0, "held");
    s.ends("--credentials alice status", 0, "tls require (a certificate expires in ");
    assert!(!s.metrics().contains("\npalisade_credentials_refused_total 0"));
    // It is valid from an hour ago, so this is the last seventh of its life.
    let subject = Subject::node(Some(NodeId(2)), &["127.0.0.1"]).unwrap();
    s.ca.issue(&subject, Validity::seconds(600), &cluster.node_dir(2).join("tls")).unwrap();
    until_logged(cluster, 2, "a certificate expires in ");
    // If node 2 leads, the warning appears with its next overview.
    until("the warning", || {
        let end = finish(cluster.command(["--credentials", "alice", "status"]).current_dir(cluster.path("")));
        let warning = "warning: node 2: the node certificate uri:palisade:node:2 expires in ";
        (end.code == Some(0) && end.stderr.contains(warning)).then_some(())
    });
}

#[test]
fn only_a_member_s_own_certificate_speaks_for_it_on_either_side_of_a_link() {
    let mut s = Secured::first("");
    let issue =
        |subject: Subject, dir: &str| s.ca.issue(&subject, Validity::days(90), &s.cluster.path(dir)).unwrap();
    issue(Subject::node(None, &["elsewhere.example"]).unwrap(), "elsewhere");
    issue(Subject::node(None, &["127.0.0.1"]).unwrap(), "unnumbered");
    issue(Subject::server(&["127.0.0.1"]).unwrap(), "node-2/tls");
    let claim = |node, out: &mut Vec<u8>| {
        PeerHello {
            version_min: VERSION,
            version_max: VERSION,
            cluster: ClusterId(0),
            shards: 1,
            shard: ShardId(0),
            node: NodeId(node),
            incarnation: Incarnation(9),
            starts: Starts { number: 1, nonces: Vec::new() },
            expects: None,
            known: Vec::new(),
            holds: Default::default(),
            supports: ClusterVersion::NEWEST,
        }
        .encode(out);
    };
    let answer = |dir: &str, node| {
        let mut link = Link::open(&s.cluster.endpoint(1), &settings(&s.cluster.path(dir)));
        link.queue(|out| claim(node, out));
        refusal(&mut link.tls)
    };
    for (dir, node, said) in [
        ("ca", 2, "a member needs a certificate"),
        ("alice", 2, "(cn:alice) is for a client, not for node 2; hint: issue a certificate"),
        ("node-3/tls", 2, "for node 3, not for node 2"),
        ("elsewhere", 2, "not valid for 127.0.0.1"),
        ("elsewhere", 9, "the address of node 9 is not known"),
    ] {
        let refused = answer(dir, node);
        assert!(
            refused.reason == RefusedReason::Credentials && refused.text.to_string().contains(said),
            "{refused:?}"
        );
    }
    for (dir, node) in [("node-3/tls", 3), ("unnumbered", 2), ("unnumbered", 9)] {
        assert_eq!(answer(dir, node).reason, RefusedReason::Cluster, "{dir} gets as far as its hello");
    }

    configure(&s.cluster, 3, "tls", "off");
    crate::security::tls_trials::as_if_released(&mut s.cluster, 2);
    (2..=3).for_each(|node| s.cluster.start_node(node));
    until_logged(&s.cluster, 1, "(no name) is for a client, not for node 2");
    until_logged(&s.cluster, 2, "peers or clients will refuse this node's certificate");
    until_logged(&s.cluster, 2, "the server reports that the certificate is not meant for a client");
    until_logged(&s.cluster, 1, "the server does not use TLS");
    until_logged(&s.cluster, 3, "the peer refused this node: TLS is required between members");
    assert!(!s.cluster.log_of(1).contains("linked to a peer"));
    certify(&s.cluster, &s.ca, 2, 90);
    until_logged(&s.cluster, 1, "linked to a peer");
}

#[test]
fn a_connection_ends_with_its_certificate_or_token_and_half_written_files_end_none() {
    let s = Secured::first("");
    let (cluster, address) = (&s.cluster, s.cluster.endpoint(1));
    let mut brief = Link::client(&address, &certify_client(cluster, &s.ca, "brief", 5), "");
    let mut by_token = Link::client(&address, &settings(&cluster.path("ca")), &s.token);
    let mut lasting = s.client();
    let read = |file| fs::read(cluster.path(file)).unwrap();
    let half = |file| read(file)[..read(file).len() / 2].to_vec();
    authority(cluster, "other");
    for (file, bytes, said) in [
        ("node-1/tls/tls.crt", half("node-1/tls/tls.crt"), "tls.crt: a PEM block is truncated"),
        ("node-1/tls/tls.key", read("alice/tls.key"), "does not match the certificate"),
        ("node-1/tls/ca.crt", Vec::new(), "ca.crt: the file contains no certificate"),
        (
            "node-1/tls/ca.crt",
            read("other/ca.crt"),
            "a peer that trusts the same CAs would refuse the certificate",
        ),
        ("tokens", [read("tokens"), half("tokens")].concat(), "line 2 does not have the form"),
    ] {
        let whole = read(file);
        fs::write(cluster.path(file), bytes).unwrap();
        cluster.signal_node(1, Signal::HUP);
        until_logged(cluster, 1, said);
        assert!(s.client().is_served() && by_token.is_served(), "{file}");
        fs::write(cluster.path(file), whole).unwrap();
    }
    fs::write(cluster.path("tokens"), "# none\n").unwrap();
    assert_eq!((by_token.kind(), brief.kind()), (None, None));
    until_logged(cluster, 1, "(token:nightly) why=\"the token was removed");
    until_logged(cluster, 1, "(cn:brief) why=\"the certificate has expired");
    assert!(lasting.is_served());
    fs::remove_file(cluster.path("node-2/tls/tls.key")).unwrap();
    s.ends("serve node-2", 78, "tls.key: `tls` cannot use this file: cannot read the file");
}

#[test]
fn holders_and_waiters_say_that_their_certificate_has_expired() {
    let mut s = Secured::format("");
    s.cluster.start_all();
    s.until_ready();
    let start =
        |line: &str| Process::start(s.cluster.command(line.split(' ')).current_dir(s.cluster.path("")));
    let mut lasting = start("--credentials alice lock --advisory held --hold");
    lasting.line();
    certify_client(&s.cluster, &s.ca, "brief", 9);
    let commands = [("lock --advisory held --hold", 77), ("lock --advisory own --hold", 84)];
    let mut registered = start("--credentials brief put k v --ttl 4s");
    for (mut process, code) in
        commands.map(|(line, code)| (start(&format!("--credentials brief {line} --ttl 4s")), code))
    {
        let status = process.wait();
        let end = process.finished(status);
        assert!(
            end.code == Some(code) && end.stderr.contains("certificate has expired"),
            "{status}: {}",
            end.stderr
        );
    }
    until("put says so too", || registered.stderr().contains("certificate has expired").then_some(()));
    assert!(registered.ended().is_none(), "it waits for a new certificate");
}

#[test]
fn a_node_neither_leads_nor_is_ready_from_the_end_of_its_certificate_until_it_has_a_new_one() {
    let mut s = Secured::format("");
    s.cluster.start_all();
    s.until_ready();
    let transfer = || {
        finish(
            s.cluster
                .command("--credentials alice transfer --to 1".split(' '))
                .current_dir(s.cluster.path("")),
        )
    };
    until("node 1 leads", || (transfer().code == Some(0)).then_some(()));
    let subject = Subject::node(Some(NodeId(1)), &["127.0.0.1"]).unwrap();
    s.ca.issue(&subject, Validity::seconds(9), &s.cluster.node_dir(1).join("tls")).unwrap();
    until_says(s.cluster.base() + 1, "/readyz", "certificate has expired");
    assert!(s.cluster.ask(1, "/readyz").contains(" 503 ") && s.cluster.ask(1, "/healthz").contains(" 200 "));
    s.ends("--credentials alice lock --advisory job -- echo held", 0, "held");
    certify(&s.cluster, &s.ca, 1, 90);
    s.until_ready();
}

/// Short records to several clients leave in one system call, and a full socket takes only a part of one. The
/// sockets are narrow, because a node closes one that stays full for 30 s, and a thousand puts can take that long.
#[test]
fn watchers_whose_sockets_fill_up_together_get_whole_records() {
    let mut s = Secured::format("");
    s.cluster.start_all();
    s.until_ready();
    let mut config = palisade_client::ClientConfig::new(s.cluster.endpoints());
    config.credentials = Some(palisade_client::Credentials::from_dir(s.cluster.path("alice")).unwrap());
    let client = palisade_client::blocking::Client::connect(config).unwrap();
    let (session, address) = (client.session().open().unwrap(), s.cluster.endpoint(1));
    let links = [(); 4].map(|()| {
        let mut link = Link::over(connect_narrow(&address), &address, &s.alice).greeted("");
        let watch = Request::Watch { watch: 1, selector: Selector::Keys, present: false, cursor: None };
        link.queue(|out| watch.encode(RequestId(1), out));
        assert_eq!(link.kind(), Some(Kind::Watching));
        link
    });
    for n in 0..80_u32 {
        session.put("k", n.to_le_bytes().repeat(950)).unwrap();
    }
    let pushes = s.metric("palisade_watch_deliveries_total{core=\"0\"}").unwrap();
    assert!(pushes < 4 * 70, "the sockets are not full after {pushes} pushes");
    for mut link in links {
        link.queue(|out| Request::Status.encode(RequestId(2), out));
        while link.kind().expect("it stays connected") != Kind::StatusIs {}
    }
}

#[test]
fn openssl_is_understood_in_each_cipher_with_padded_records_and_sees_an_orderly_end() {
    if !installed(&["openssl"]) {
        return;
    }
    let (s, mut greeting) = (Secured::first(""), Vec::new());
    // A refusal is text, and ends the connection.
    ClientHello {
        version_min: 1,
        version_max: VERSION,
        cluster: Some(ClusterId(1)),
        credentials: Vec::new(),
    }
    .encode(&mut greeting);
    fs::write(s.cluster.path("alice/hello"), greeting).unwrap();
    for cipher in ["AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256"] {
        let line = format!(
            "openssl s_client -quiet -verify_return_error -CAfile ca.crt -cert tls.crt -key tls.key \
             -record_padding 512 -ciphersuites TLS_{cipher} -connect {} <hello >answer \
             && grep -ac 'expects another cluster' answer",
            s.cluster.endpoint(1)
        );
        let end = finish(Command::new("sh").args(["-c", &line]).current_dir(s.cluster.path("alice")));
        assert_eq!((end.code, &*end.stdout), (Some(0), "1"), "{cipher}: {}", end.stderr);
    }
}

#[test]
fn records_may_be_cut_anywhere_pile_up_change_their_keys_and_end() {
    let s = Secured::first_under(half_the_host(), "");
    let mut link = s.open();
    let drip =
        |link: &mut Link| link.records().iter().for_each(|byte| link.tls.sock.write_all(&[*byte]).unwrap());
    drip(&mut link);
    link.queue(|out| hello("", out));
    assert_eq!(link.kind(), Some(Kind::ServerHello));
    let group = link.tls.conn.negotiated_key_exchange_group().unwrap().name();
    assert_eq!((group, link.tls.conn.handshake_kind()), (NamedGroup::X25519, Some(HandshakeKind::Full)));
    link.tls.conn.refresh_traffic_keys().unwrap();
    link.queue(|out| {
        Request::Read { consistency: Consistency::Stale, query: Query::Host }.encode(RequestId(1), out)
    });
    drip(&mut link);
    let Some(Ok(Reply::Host(host))) = frame(&mut link.tls, decode_reply).unwrap() else {
        panic!("no status")
    };
    assert!(host.tls.is_some());

    // The answers are more than the sockets' buffers hold.
    const MANY: u64 = 80_000;
    link.queue(|out| (1..=MANY).for_each(|id| Request::Status.encode(RequestId(id), out)));
    let (records, mut socket) = (link.records(), link.tls.sock.try_clone().unwrap());
    let writer = std::thread::spawn(move || socket.write_all(&records).unwrap());
    let mut before = None;
    until("the node stops reading", || {
        assert!(s.client().is_served());
        let taken = s.metric("palisade_requests_total{core=\"0\"}")?;
        (before.replace(taken) == Some(taken - 1) && taken > 1_000).then_some(())
    });
    for id in 1..=MANY {
        assert_eq!(frame(&mut link.tls, |frame| frame.id).unwrap(), Some(RequestId(id)));
    }
    writer.join().unwrap();
    link.queue(|out| Request::Status.encode(RequestId(1), out));
    link.tls.conn.send_close_notify();
    while link.kind().is_some() {}

    let mut link = s.client();
    link.queue(|out| Request::Status.encode(RequestId(1), out));
    let mut damaged = link.records();
    damaged[9] ^= 1;
    link.tls.sock.write_all(&damaged).unwrap();
    assert!(link.tls.read(&mut [0]).unwrap_err().to_string().contains("BadRecordMac"));
    assert!(s.client().is_served());
}

/// Connections that stop within the first three bytes, within the first message, and after it.
fn stalled(s: &Secured, count: usize) -> Vec<std::net::TcpStream> {
    let first = s.open().records();
    let stall = |n: usize| {
        let mut socket = connect(&s.cluster.endpoint(1));
        socket.write_all(&first[..[2, 40, first.len()][n % 3]]).expect("a connection");
        socket
    };
    (0..count).map(stall).collect()
}

#[test]
fn two_thousand_unfinished_handshakes_hold_up_neither_members_nor_clients() {
    let limit = getrlimit(Resource::Nofile);
    if limit.maximum.is_some_and(|files| files < 4_096) {
        return note("SKIPPED: 2,000 handshakes need 4,096 open files");
    }
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let mut s = Secured::first_under(half_the_host(), "hello_timeout_ms = 600000\n");
    let _stalled = stalled(&s, 300);
    let mut crowd: Vec<Link> = (0..2_000).map(|_| s.open()).collect();
    for link in &mut crowd {
        link.tls.conn.write_tls(&mut link.tls.sock).unwrap();
        link.queue(|out| hello("", out));
    }
    (2..=3).for_each(|node| s.cluster.start_node(node));
    s.until_ready();
    assert!(s.client().is_served());
    // The crowd stays for ten minutes, so a long timeout excuses only a slow machine.
    s.ends("--credentials alice --timeout 50s lock --advisory job -- echo held", 0, "held");
    // A slow node would rightly tell a part of 2,000 simultaneous hellos to retry.
    for group in crowd.chunks_mut(20) {
        group.iter_mut().for_each(|link| link.tls.flush().unwrap());
        assert!(group.iter_mut().all(|link| link.kind() == Some(Kind::ServerHello)));
    }
}

#[test]
fn stalled_handshakes_end_in_time_and_sooner_when_descriptors_are_short() {
    let s = Secured::first("hello_timeout_ms = 200\n");
    for mut socket in stalled(&s, 3) {
        socket.read_to_end(&mut Vec::new()).expect("the node closes it");
    }
    drop(s);
    let s = Secured::format("hello_timeout_ms = 600000\n");
    let mut serve = program("sh");
    serve.args(["-c", "ulimit -n 206 && exec \"$0\" serve \"$1\"", our_program()]);
    let node = Process::start(serve.arg(s.cluster.node_dir(1)));
    until("the start", || node.stderr().contains("waiting to connect to all initial members").then_some(()));
    let _stalled = stalled(&s, 210);
    assert!(s.client().is_served());
    assert!(!node.stderr().contains("cannot accept connections"), "{}", node.stderr());
}

#[test]
fn the_administration_port_tells_health_to_all_and_the_rest_to_clients() {
    let s = Secured::first("");
    let cluster = &s.cluster;
    let port = format!("127.0.0.1:{}", cluster.base() + 101);
    let mut stalled: Vec<_> = (0..40).map(|_| connect(&port)).collect();
    // The oldest have had to make room.
    stalled.iter_mut().for_each(|socket| drop(socket.write(&[0x16, 3, 1])));
    assert!(cluster.ask(1, "/healthz").ends_with("\r\n\r\nok\n"));
    assert!(cluster.ask(1, "/readyz").ends_with("\r\n\r\nnot ready\n"));
    assert!(https(cluster, 1, &s.alice, "/readyz").contains("waiting to connect to initial members"));
    for path in ["/status", "/metrics"] {
        assert!(cluster.ask(1, path).contains(" 401 "));
        assert!(https(cluster, 1, &settings(&cluster.path("ca")), path).contains(" 401 "));
    }
    let series = "palisade_certificate_expires_seconds{role=\"node\",name=\"uri:palisade:node:1\"";
    let left =
        s.metrics().lines().find_map(|line| line.strip_prefix(series)?.rsplit(' ').next()?.parse().ok());
    assert!((89 * 86_400..=90 * 86_400).contains(&left.unwrap_or(0)), "{left:?}");

    if !installed(&["curl"]) {
        return;
    }
    let (own, bearer) =
        (["--cert", "alice/tls.crt", "--key", "alice/tls.key"], format!("Authorization: Bearer {}", s.token));
    for (address, arguments, said) in [
        (&port, &own[..], "\"tls\":\"require\""),
        (&port, &["-H", &bearer], "\"tls\":\"require\""),
        (&port, &["-H", "Authorization: bearer wrong"], "does not know the token"),
        (&port, &["--tls-max", "1.2"], "curl: (35)"),
        // The main port completes the handshake, and answers in its own protocol.
        (&cluster.endpoint(1), &[&own[..], &["--http0.9"]].concat(), "frame kind"),
    ] {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "-m", "60", "--cacert", "ca/ca.crt"]).args(arguments);
        let end =
            curl.arg(format!("https://{address}/status")).current_dir(cluster.path("")).output().unwrap();
        let all = String::from_utf8_lossy(&[end.stdout, end.stderr].concat()).into_owned();
        assert!(all.contains(said), "{arguments:?}: {all}");
    }
}
