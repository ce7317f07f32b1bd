//! Tokens that are stored in the access policy, and what a revoked token can still cause.

use std::io::{Read, Write};

use palisade_client::ClusterVersion;
use palisade_wire::{ClientHello, HelloRefused, RefusedReason, VERSION};

use crate::monitoring::advice::until_printed;
use crate::support::asking::until_newest;
use crate::support::shell::has;
use crate::support::tls_kit::{Link, frame, https, settings, until_logged};
use crate::support::{Cluster, half_the_host, one_cluster, until};

const TLS: &str = r#"tls = "require"
tls_certificate = "../node/tls.crt"
tls_key = "../node/tls.key"
tls_authorities = "../node/ca.crt"
admins = ["cn:ops"]"#;

const POLICY: &str = r#"allow = [
    { who = ["cn:ops", "token:ops"], may = ["read", "put", "members", "backup", "access"], keys = [""] },
    { who = ["token:{team}"], may = ["lock", "put", "read"], keys = ["{team}/"] },
]"#;

/// A cluster without a policy. `./ops` is `palisade` with the operator's certificate, and `./with FILE` is `palisade`
/// with a token. Each node has the file `tokens` with the token in `filed`, which `more` can put to use.
fn secured(shards: u32, more: &str) -> Cluster {
    let mut cluster = Cluster::format_sharded(shards, &format!("{TLS}\n{more}"));
    std::fs::write(cluster.path("access.toml"), POLICY).expect("a file");
    cluster.prints(
        r#"palisade certs init ca; palisade certs node --ca ca --host 127.0.0.1 node; palisade certs client --ca ca ops o
        palisade certs token filed filed | tee node-1/tokens node-2/tokens node-3/tokens
        printf '#!/bin/sh\nexec palisade --timeout 1m --credentials o "$@"\n' > ops
        printf '#!/bin/sh\nexec palisade --timeout 1m --authorities ca/ca.crt --token-file "$@"\n' > with
        chmod +x ops with"#,
    );
    cluster.start_all();
    cluster
}

/// Applies the policy, and stores the token `a1` of `alpha` as soon as the cluster's version allows it.
fn add_alpha(cluster: &Cluster) {
    until_printed(cluster, "./ops access apply access.toml", "access document of revision");
    until_printed(cluster, "./ops access token add token:alpha a1", "1 in the policy");
}

fn secret(cluster: &Cluster, file: &str) -> String {
    std::fs::read_to_string(cluster.path(file)).expect("a token").trim().to_owned()
}

/// Sends a token to one port. Returns the connection, or the reason for its refusal.
fn greet(cluster: &Cluster, port: u16, file: &str) -> Result<Link, RefusedReason> {
    let mut link = Link::open(&format!("127.0.0.1:{port}"), &settings(&cluster.path("ca")));
    let credentials = secret(cluster, file).into();
    link.queue(|out| {
        ClientHello { version_min: VERSION, version_max: VERSION, cluster: None, credentials }.encode(out)
    });
    let refused = frame(&mut link.tls, |frame| HelloRefused::decode(frame).ok());
    refused.expect("a frame").expect("an answer").map_or(Ok(link), |refused| Err(refused.reason))
}

/// The status code of a node's `/metrics` for a token.
fn metrics_code(cluster: &Cluster, node: u16, file: &str) -> String {
    let address = format!("127.0.0.1:{}", cluster.port(node) + 100);
    let (mut link, mut answer) = (Link::open(&address, &settings(&cluster.path("ca"))), String::new());
    write!(link.tls, "GET /metrics HTTP/1.0\r\nAuthorization: Bearer {}\r\n\r\n", secret(cluster, file))
        .expect("a request");
    link.tls.read_to_string(&mut answer).expect("an answer");
    answer[9..12].to_owned()
}

#[test]
fn one_command_adds_rotates_or_revokes_a_token_on_every_node_and_shard() {
    let _half = half_the_host();
    let cluster = secured(2, "");
    add_alpha(&cluster);
    let ports = || (1..=3).flat_map(|node| [cluster.port(node), cluster.port(node) + 1]);
    let links: Vec<Link> =
        ports().map(|port| until("a1 is known", || greet(&cluster, port, "a1").ok())).collect();

    // A rotation without a gap, with a policy file that is applied in between.
    cluster
        .prints("./ops access show > old.toml; ./ops access token add alpha a2; ./ops access apply old.toml");
    cluster.prints("./with a1 set alpha/k 1; ./with a2 set alpha/k 2");
    assert_eq!(cluster.prints("./ops access token list"), "token:alpha: 2 in the policy");
    has(&cluster.prints("./ops access token revoke alpha --old"), "1 revoked, 1 in the policy");
    for mut link in links {
        assert_eq!(link.kind(), None, "the connection is closed");
    }
    cluster.prints("./ops access apply old.toml; ./with a2 set alpha/k 3");
    cluster.ends("./with a1 set alpha/k 4", 77, "does not know the token");
    for node in 1..=3 {
        assert_eq!(["a1", "a2"].map(|file| metrics_code(&cluster, node, file)), ["401", "200"]);
    }

    cluster.prints("./ops access token rotate alpha a3; ./with a3 set alpha/k 5");
    cluster.ends("./with a2 set alpha/k 6", 77, "does not know the token");
    cluster.prints("./ops access token revoke alpha; ./ops access apply old.toml");
    cluster.ends("./with a3 set alpha/k 7", 77, "does not know the token");

    let audit = cluster.prints("./ops audit");
    for detail in
        ["\"added token:alpha\"", "\"revoked token:alpha\"", "\"added token:alpha; revoked token:alpha\""]
    {
        has(&audit, detail);
    }
    let hash = palisade_tls::TokenHash::of(secret(&cluster, "a1").as_bytes()).to_string();
    let shown = audit + &cluster.prints("cat old.toml") + &cluster.logs();
    assert!(!shown.contains(&hash[7..]) && !shown.contains(&secret(&cluster, "a1")));
}

#[test]
fn careless_token_commands_name_the_cause_and_leave_nothing_behind() {
    let _half = half_the_host();
    let cluster = secured(1, "tokens = \"tokens\"");
    cluster.ends("./ops access token add alpha a1", 1, "run `palisade access apply` first");
    add_alpha(&cluster);
    cluster.prints("./ops access token add ops own");
    for (line, status, words) in [
        ("./ops access token add 'a b' new", 64, "invalid token name"),
        ("./ops access token add token: new", 64, "invalid token name"),
        ("./ops access token add bravo a1", 1, "never overwritten"),
        ("./ops access token add bravo a1 --existing", 1, "already stored for token:alpha"),
        ("./ops access token add bravo new --existing", 78, "new"),
        ("./ops access token rotate alpah new", 1, "has no token of token:alpah"),
        ("./ops access token rotate alpha a1", 1, "is not new, and stays valid"),
        ("./ops access token revoke filed --old", 1, "no token of token:filed to keep"),
        ("./ops access token revoke alpah", 1, "has no token of token:alpah"),
        ("./with own access token revoke ops", 1, "the token that this command uses"),
        ("./with own access token rotate ops new", 1, "the token that this command uses"),
        ("./with a1 access token add alpha new", 77, "access"),
    ] {
        cluster.ends(line, status, words);
        assert!(!cluster.path("new").exists(), "{line}");
    }
    has(&cluster.prints("./ops access token add alpha a1"), "0 added, 0 revoked, 1 in the policy");
    cluster.prints("./ops access token revoke alpha");
    cluster.ends("./ops access token add alpha a1", 1, "unless that token was revoked");

    cluster.prints("for n in 1 2 3 4; do ./ops access token add team t$n & done; wait");
    cluster.ends("./ops access token rotate team t1", 1, "never overwritten");
    has(&cluster.prints("./ops access token list"), "token:team: 4 in the policy");
}

/// A cluster with a policy, and a token of each name in every node's file. `NAME=FILE` names the client's file.
fn with_file_tokens(shards: u32, names: &str) -> Cluster {
    let cluster = secured(shards, "tokens = \"tokens\"");
    add_alpha(&cluster);
    cluster.prints(&format!(
        "for name in {names}; do palisade certs token ${{name%=*}} ${{name#*=}}; done > more
        for n in 1 2 3; do cat node-$n/tokens more > next; mv next node-$n/tokens; done"
    ));
    (1..=3).for_each(|node| until_logged(&cluster, node, "new tokens are in use"));
    cluster
}

#[test]
fn a_revoked_token_stops_working_in_every_file_even_while_a_node_is_down() {
    let _half = half_the_host();
    let mut cluster = with_file_tokens(2, "moved rotated older renamed stays");
    cluster.prints("palisade certs token hidden hidden >> node-3/tokens");
    let mut open = greet(&cluster, cluster.port(1), "filed").expect("a connection");
    cluster.kill_node(3);
    cluster.prints(
        "set -e; ./ops access show > old.toml
        ./ops access token revoke filed
        ./ops access token add moved moved --existing; ./ops access token revoke moved
        ./ops access token rotate rotated rotated-2
        ./ops access token add older older-2; ./ops access token revoke older --old
        ./ops access token add bravo renamed --existing; ./with renamed set bravo/k 1; ./ops access token revoke bravo
        echo '[[limit]]
prefix = \"\"
keys = 1000' >> old.toml; ./ops access apply old.toml",
    );
    cluster.ends("./ops access token revoke hidden", 1, "cannot check the token file of node 3");
    assert_eq!(open.kind(), None, "the connection is closed");
    cluster.start_node(3);
    cluster.until_listening(3);
    for port in (1..=3).flat_map(|node| [cluster.port(node), cluster.port(node) + 1]) {
        for file in ["hidden", "filed", "moved", "rotated", "older", "renamed"] {
            until(file, || {
                greet(&cluster, port, file).err().filter(|why| *why == RefusedReason::Credentials)
            });
        }
        assert!(["stays", "rotated-2", "older-2"].iter().all(|file| greet(&cluster, port, file).is_ok()));
    }
    cluster.ends("./with filed get filed/k", 77, "its line in the token file has no effect");
    has(&cluster.prints("./ops access token list"), "token:filed: revoked in the token file of node 1");
    has(&cluster.prints("./ops audit"), "revoked token:filed in token files");
}

#[test]
fn revocations_make_room_for_each_other_but_never_bring_a_listed_token_back() {
    let _half = half_the_host();
    let cluster = with_file_tokens(1, "ops=boss renamed");
    cluster.ends("./with boss access token revoke ops", 1, "the token that this command uses");
    cluster.prints(&format!(
        "set -e; ./ops access token revoke filed
        ./ops access token add bravo renamed --existing; ./ops access token revoke bravo
        for n in $(seq 9); do ./ops access token add {long}$n t$n; ./ops access token revoke {long}$n; done",
        long = "n".repeat(500)
    ));
    for file in ["filed", "renamed"] {
        cluster.ends(&format!("./with {file} access whoami"), 77, "has no effect");
    }
}

#[test]
fn a_damaged_token_file_keeps_no_deleted_token_alive() {
    let _half = half_the_host();
    let mut cluster = with_file_tokens(1, "one two three");
    cluster.kill_node(2);
    cluster.prints("echo junk >> node-2/tokens");
    cluster.ends("palisade serve --check node-2", 78, "line 5 does not have the form");
    cluster.start_node(2);
    cluster.until_listening(2);
    until("the start", || greet(&cluster, cluster.port(2), "one").ok());
    cluster.ends("./ops access token revoke junk", 1, "cannot check the token file of node 2");
    cluster.prints("cp more node-2/tokens");
    let knows = |file| greet(&cluster, cluster.port(1), file).is_ok();
    for (damage, gone, stays, said) in [
        ("grep -v '^one' more; echo 'new sha256:12'", "one", "two", "line 3 does not have the form"),
        ("grep ^three more; grep ^two more; sed -n s/^two/twin/p more", "two", "three", "the same hash"),
    ] {
        cluster.prints(&format!("({damage}) > next; mv next node-1/tokens"));
        until(gone, || (!knows(gone)).then_some(()));
        assert!(knows(stays), "{stays}");
        until_printed(&cluster, "./ops status", said);
    }
    cluster.prints("rm node-1/tokens");
    until("the file's removal", || (!knows("three")).then_some(()));
    until_printed(&cluster, "./ops status", "so it grants nothing");
    cluster.prints("cp more node-1/tokens");
    until("the new file", || knows("three").then_some(()));
    until("the end of the problem", || {
        (!cluster.prints("./ops status").contains("grants nothing")).then_some(())
    });
}

#[test]
fn a_policy_cannot_undo_a_change_that_its_author_has_not_seen() {
    let _half = half_the_host();
    let cluster = with_file_tokens(2, "ops=boss");
    // Both names may change the policy. `edit FILE N` gives a file a limit that no other file has.
    let run = |script: &str| {
        format!(
            "set -e; exec >/dev/null; ann() {{ ./ops access \"$@\"; }}; bob() {{ ./with boss access \"$@\"; }}
            edit() {{ printf '\\n[[limit]]\\nprefix = \"%s\"\\nkeys = 1\\n' $2 >> $1; }}; {script}"
        )
    };
    let [succeeds, is_refused] = [0, 1].map(|status| {
        let (cluster, run) = (&cluster, &run);
        move |script: &str| cluster.ends(&run(script), status, if status == 0 { "" } else { "--if-revision" })
    });
    // One operator edits one file, or one copy, again and again. Changes of tokens by others do not count.
    succeeds("bob token add x x; edit access.toml a; ann apply access.toml");
    succeeds("ann show > own; bob token revoke x; edit own b; ann apply own; edit own c; ann apply own");
    succeeds("ann apply own | grep unchanged; bob token add y y; edit own d; ann apply own");
    // Bob has changed only tokens.
    is_refused("bob token add z z; bob apply access.toml");
    is_refused("bob apply access.toml --dry-run");
    for colleague in ["bob", "ann"] {
        succeeds(&format!(
            "ann show > stale; {colleague} show > fresh; edit fresh {colleague}; {colleague} apply fresh"
        ));
        is_refused("edit stale e; ann apply stale");
        has(&cluster.prints("./ops access show"), &format!("\"{colleague}\""));
    }
    succeeds("mkdir a b; ann show | tee a/same > b/same; edit a/same a/; ann apply a/same");
    is_refused("edit b/same b/; ann apply b/same");
    // A file that changes nothing shows that its author has seen the rules.
    succeeds("ann show > copy; tail -n +2 copy > same; bob apply same");
    succeeds("ann show > idle; ann apply idle; edit same f; bob apply same");
    is_refused("edit copy g; ann apply copy");
    let revision = &cluster.object("--credentials o access show")["revision"];
    succeeds(&format!("ann apply copy --if-revision {revision}"));
    assert_eq!(cluster.prints("./ops access show 2>&1 >/dev/null"), "", "the shards have the same policy");
}

#[test]
fn a_colleague_who_applies_an_unchanged_copy_does_not_lock_out_a_pipeline() {
    let _half = half_the_host();
    let cluster = with_file_tokens(1, "ops=pipeline");
    // The rules have an author, a pipeline that has applied them too, and a colleague who is neither.
    cluster.prints(
        r#"set -e; sed 's/"cn:ops", /&"token:alpha", /' access.toml > shared; ./ops access apply shared
        ./with pipeline access apply shared
        ./with a1 access show > copy; ./with a1 access apply copy
        printf '\n[[limit]]\nprefix = "a"\nkeys = 1\n' >> shared"#,
    );
    cluster.ends("./with a1 access apply shared", 1, "the file is not a copy of them");
    has(&cluster.prints("./with pipeline access apply shared"), "applied: ");
}

#[test]
fn a_node_that_has_missed_changes_rejects_no_token_for_good_and_serves_no_revoked_one() {
    let _half = half_the_host();
    let mut cluster = secured(1, "");
    add_alpha(&cluster);
    cluster.prints("./with a1 set alpha/k 1");
    until("node 3 knows a1", || greet(&cluster, cluster.port(3), "a1").ok());
    cluster.kill_node(3);
    cluster.prints("./ops access token rotate alpha a2; ./ops backup saved");
    cluster.kill_all();

    cluster.start_node(3);
    cluster.until_listening(3);
    assert_eq!(greet(&cluster, cluster.port(3), "a2").err(), Some(RefusedReason::Stopping));
    assert_eq!(metrics_code(&cluster, 3, "a2"), "503");
    let mut old = until("the old token is let in", || greet(&cluster, cluster.port(3), "a1").ok());
    let read = format!(
        "palisade --authorities ca/ca.crt --token-file a1 --endpoints {} --timeout 1s get --stale alpha/k",
        cluster.endpoint(3)
    );
    cluster.ends(&read, 69, "");
    cluster.start_node(1);
    assert_eq!(old.kind(), None, "the connection is closed");
    until("node 3 knows a2", || greet(&cluster, cluster.port(3), "a2").ok());

    cluster.kill_all();
    cluster.prints(&format!(
        "rm -r node-1; palisade restore saved --no-wait --cluster test --node 1 --peers 1={} node-1
        echo '{TLS}' | cat - node-1/palisade.toml > both; mv both node-1/palisade.toml",
        cluster.endpoint(1)
    ));
    cluster.start_node(1);
    assert_eq!(cluster.prints("./with a2 get alpha/k"), "1");
    cluster.ends("./with a1 get alpha/k", 77, "does not know the token");
}

#[test]
fn a_node_that_knows_no_stored_token_asks_only_for_a_token_of_the_policy_to_be_retried() {
    let _half = half_the_host();
    let mut cluster = secured(1, "tokens = \"tokens\"");
    cluster.prints("./ops set k 1; palisade certs token wrong wrong");
    until_printed(&cluster, "./ops status --json", &format!("\"version\":{}", ClusterVersion::NEWEST.0));
    cluster.kill_node(3);
    add_alpha(&cluster);
    cluster.kill_all();
    cluster.start_node(3);
    cluster.until_listening(3);
    for (file, reason, code) in
        [("wrong", RefusedReason::Credentials, "401"), ("a1", RefusedReason::Stopping, "503")]
    {
        assert_eq!(greet(&cluster, cluster.port(3), file).err(), Some(reason));
        assert_eq!(metrics_code(&cluster, 3, file), code);
    }
}

#[test]
fn a_cluster_without_tls_checks_tokens_once_it_stores_one() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    until_newest(&cluster, crate::support::shards());
    let said = cluster.prints(
        r#"echo 'allow = [{ who = ["anonymous"], may = ["access", "members"] }]' | palisade access apply -
        palisade access token add alpha a1 2>&1; palisade --token-file a1 access whoami"#,
    );
    for words in ["no rule gives token:alpha", "TLS is off", "name   token:alpha"] {
        has(&said, words);
    }
    cluster.prints("palisade access token revoke alpha");
    until_printed(&cluster, "palisade --token-file a1 access whoami", "does not know the token");
}

#[test]
fn a_refused_token_is_an_incident_only_if_another_node_accepts_it() {
    let _half = half_the_host();
    let cluster = secured(1, "tokens = \"tokens\"");
    cluster.prints("./ops set k 1; palisade certs token partly partly | tee -a node-2/tokens node-3/tokens; palisade certs token gone gone");
    until_printed(&cluster, "./ops status", "`tokens` differs");
    for (file, severity) in [("gone", "warning"), ("partly", "refusing")] {
        until(severity, || {
            let _ = greet(&cluster, cluster.port(1), file);
            let all = https(&cluster, 1, &settings(&cluster.path("o")), "/metrics");
            let is_it = |line: &str| line.contains("\"credentials\"") && line.contains(severity);
            assert!(file != "gone" || !all.contains("\"refusing\""), "{all}");
            all.lines().any(is_it).then_some(())
        });
    }
}

#[test]
fn clients_whose_token_only_the_leader_lacks_move_the_leadership() {
    let _half = half_the_host();
    let cluster = secured(1, "tokens = \"tokens\"");
    until_printed(&cluster, "./ops transfer --to 1", "node 1 leads");
    let _holders = ["a", "b", "c"].map(|key| {
        let mut holder = cluster.spawn(&format!("./with filed lock --advisory {key} --hold"));
        holder.line();
        holder
    });
    cluster.prints("echo '#' > node-1/tokens");
    until_logged(&cluster, 1, "new tokens are in use");
    cluster.prints("./with filed set k rescued");
}
