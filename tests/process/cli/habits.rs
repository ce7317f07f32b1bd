//! A command that is typed by habit from another tool never looks like a success.

use serde_json::{Value, json};

use crate::proxy::kit::Proxy;
use crate::support::browser::Browser;
use crate::support::night::{followers, holder, newest_cluster};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{Cluster, Finished, finish, format_alone, half_the_host, one_cluster, palisade, until};

/// Runs a command with enough time for its hint.
#[track_caller]
fn run(cluster: &Cluster, line: &str, status: i32) -> Finished {
    let end = finish(cluster.shell(&format!("palisade {line}")).env("PALISADE_TIMEOUT", "1m"));
    assert_eq!(end.code, Some(status), "{line}: {}", end.stderr);
    end
}

#[test]
fn a_command_for_the_wrong_kind_of_key_names_the_right_command_on_stderr() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let _holder = holder(&cluster, "h", "stuck");
    cluster.prints(
        "palisade once nightly --slot s -- true; palisade lock --advisory --of 2 gpus -- true
        palisade elect app/chief --value v -- true; palisade set cfg/a 1",
    );
    for (line, status, words) in [
        ("delete stuck", 0, "stuck is a held lock"),
        ("--json delete nightly", 0, "`palisade job pause --reason TEXT nightly`"),
        ("delete gpus", 0, "`palisade retire gpus`"),
        ("delete cfg/", 1, "`palisade ls cfg/`"),
        ("delete 'app/*'", 1, "`palisade locks app/`"),
        ("delete cfg/a cfg/", 1, "nothing was changed"),
        ("set cfg/b 1 --delete cfg/", 1, "nothing was changed"),
        ("lock --advisory free -- true; palisade delete free", 0, "`palisade retire free`"),
        ("get stuck", 1, "`palisade describe stuck`"),
        ("get app/chief", 1, "is an election"),
        ("get gpus", 1, "is a pool"),
        ("ls app/", 0, "`palisade locks app/`"),
        ("locks cfg/", 0, "`palisade ls cfg/`"),
        ("describe cfg/a", 0, "`palisade get cfg/a`"),
        ("why cfg/a", 0, "`palisade get cfg/a`"),
        ("put h v -- palisade history h", 0, "`palisade get h`"),
        ("note get cfg/a", 0, "`palisade get cfg/a`"),
        ("retire cfg/a", 1, "`palisade delete cfg/a`"),
        ("force-release cfg/a --epoch 1 --reason r", 1, "not a lock"),
        ("put e v -- palisade describe e", 0, "an ephemeral key"),
        ("jobs list", 0, "`palisade jobs`"),
        ("locks list", 0, "`palisade locks`"),
        ("sessions list", 64, "`palisade sessions`"),
        ("ls 'cfg/*'", 0, "`palisade ls cfg/`"),
    ] {
        let end = run(&cluster, line, status);
        has(&end.stderr, words);
        assert!(!end.stdout.contains(words), "{line}: {}", end.stdout);
    }
    let observer = cluster.spawn("palisade --timeout 1m observe cfg/a");
    until("the hint", || observer.stderr().contains("not a lock").then_some(()));

    for meant in [
        "set stuck 1",
        "describe stuck",
        "delete stuck",
        "delete absent",
        "delete app",
        "delete cfg",
        "lock --advisory own -- palisade delete own",
    ] {
        assert_eq!(run(&cluster, meant, 0).stderr, "", "{meant}");
    }
    assert_eq!(cluster.object("describe stuck")["holding"], 1);
    cluster.ends("palisade get cfg/a >/dev/null || exit 2; palisade get cfg/b", 1, "");
}

#[test]
fn the_commands_in_a_hint_can_be_pasted() {
    const KEY: &str = r#""-it's \$HOME""#;
    let _one = one_cluster();
    let cluster = newest_cluster();
    let mut holder = cluster.spawn(&format!("palisade lock --advisory --ttl 5m --hold --key={KEY}"));
    holder.line();
    let end = run(&cluster, &format!("delete -- {KEY}"), 0);
    end.stdout.parse::<u64>().expect("only a revision");
    end.stderr.split('`').skip(1).step_by(2).for_each(|command| drop(cluster.prints(command)));
    assert_eq!(holder.wait().code(), Some(84));
}

#[test]
fn a_wait_that_outlasts_the_timeout_names_the_option_that_limits_it() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let _holder = holder(&cluster, "h", "k");
    // On a busy host, the command can time out before it is queued.
    until("a warning", || {
        let mut waiter = cluster.spawn("palisade lock --advisory --timeout 1 k -- true");
        until("a warning or the end", || {
            waiter.stderr().contains("use --wait 1s").then_some(true).or(waiter.ended().map(|_| false))
        })
        .then_some(())
    });
    let limited = cluster.prints("! palisade lock --advisory --timeout 0.5 --wait 1 k -- true 2>&1");
    assert!(!limited.contains("still waiting"), "{limited}");
}

#[test]
fn history_warns_of_a_repeated_time_and_reads_without_a_quorum_name_stale() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    let repeated = "TZ=CET-1CEST,M3.5.0,M10.5.0/3 palisade history k --at '27 Oct 2024, 02:30' 2>&1";
    has(&cluster.prints(repeated), "write '2024-10-27 02:30 +01:00'");
    has(&run(&cluster, "history k --since -9d --until 4am", 0).stderr, "ambiguous");
    followers(&cluster).into_iter().for_each(|node| cluster.kill_node(node));
    let names_stale =
        |line| run(&cluster, &format!("--timeout 1s {line}"), 69).stderr.contains("add --stale");
    for line in ["why k", "history k"] {
        until("the hint", || names_stale(line).then_some(()));
        run(&cluster, &format!("{line} --stale"), 0);
    }
    assert!(!names_stale("set k v"));
}

#[test]
fn a_check_warns_of_misspelled_variables_and_of_a_cpu_that_cannot_be_used() {
    let dir = tempfile::tempdir().unwrap();
    format_alone(dir.path());
    let said = |variables: &[(&str, &str)]| {
        let variables = variables.iter().map(|(name, value)| (format!("PALISADE_{name}"), value));
        let end = finish(palisade().args(["serve", "--check"]).arg(dir.path()).envs(variables));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        end.stderr
    };
    for (typed, meant) in [("ENDPOINT", "ENDPOINTS"), ("LOG_LEVEL", "LOG"), ("NODES", "NODE"), ("ID", "IO")] {
        has(&said(&[(typed, "1")]), &format!("did you mean PALISADE_{meant}?"));
    }
    let logged: Value = serde_json::from_str(&said(&[("PEER", "1"), ("LOG_FORMAT", "json")])).expect("JSON");
    assert_eq!(logged["level"], "WARN");
    let others =
        ["PORT", "SERVICE_HOST", "HTTP_PORT", "TOKEN", "URL", "KEY", "PLACE", "HISTORY_DAY", "HISTORY_DAYS"];
    assert_eq!(said(&others.map(|name| (name, "1"))), "");
    let usable = palisade_tuning::Topology::of_host().unwrap().cores[0];
    assert_eq!(said(&[("CORES", &usable.to_string())]), "");
    has(&said(&[("CORES", &format!("{usable},99999"))]), "lists CPU 99999");
}

#[test]
fn a_misspelled_variable_stops_a_command_that_would_run_without_its_setting() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    cluster.prints("sed -i '1i lease_reads = true' node-1/palisade.toml");
    for (line, meant) in [
        ("PALISADE_TSL=require palisade serve --check node-1", "TLS"),
        ("PALISADE_LEASE_READ=no palisade serve --check node-1", "LEASE_READS"),
        ("PALISADE_REPALCE=1 palisade serve node-1", "REPLACE"),
        ("PALISADE_SHARD=4 palisade format --cluster c --node 1 --peers 1=127.0.0.1:1 new", "SHARDS"),
        ("PALISADE_CLUSTERID=00000000deadbeef palisade set k v", "CLUSTER_ID"),
        ("PALISADE_AUTHORITES=ca.crt palisade set k v", "AUTHORITIES"),
        ("PALISADE_CREDENTIAL=ops palisade set k v", "CREDENTIALS"),
        ("PALISADE_TOKENFILE=token palisade set k v", "TOKEN_FILE"),
        (
            "PALISADE_GATE_CLIENT_AUTHORITES=ca.crt palisade gate --dir gate --new-ledger",
            "GATE_CLIENT_AUTHORITIES",
        ),
    ] {
        cluster.ends(line, 78, &format!("did you mean PALISADE_{meant}?"));
    }
    cluster.ends("test ! -e new && palisade get k", 1, "");
    let of_kubernetes =
        "PALISADE_PORT=tcp://127.0.0.1:1 PALISADE_SERVICE_HOST=h PALISADE_HTTP_PORT=1 PALISADE_CLUSTER_IP=h";
    for line in [
        "PALISADE_LEASE_READ=yes palisade serve --check node-1",
        "PALISADE_SHARD=4 palisade format --cluster c --node 1 --peers 1=127.0.0.1:1 --shards 2 new",
        "e=$PALISADE_ENDPOINTS; PALISADE_ENDPOINT=$e PALISADE_ENDPOINTS= palisade --endpoints $e set k v",
        "PALISADE_TIMEOUTS=1 palisade set k v",
        "PALISADE_CLUSTERID=1 palisade sql sqlite",
        &format!(
            "{of_kubernetes} PALISADE_MODE=test palisade lock --advisory k -- palisade serve --check node-1"
        ),
    ] {
        cluster.prints(line);
    }
}

#[test]
fn by_http_only_an_interactive_tool_is_told_of_the_other_kind_of_key() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let proxy = Proxy::start(&cluster, "a", "");
    let session = proxy.holder("stuck");
    cluster.prints("palisade set color red");
    let changes = json!([{"key": "stuck", "delete": true}]);
    for (path, body, words) in [
        ("/v1/keys/get", json!({"key": "stuck"}), "is a lock"),
        ("/v1/keys/delete", json!({"session": session, "ticket": 2, "key": "stuck"}), "is a lock"),
        ("/v1/keys/write", json!({"session": session, "ticket": 3, "changes": changes}), "is a lock"),
        ("/v1/locks/describe", json!({"key": "color"}), "/v1/keys/get"),
    ] {
        let hint = |agent| proxy.tcp().with(agent).post(path, &body).ok()["hint"].as_str().map(str::to_owned);
        has(&until(path, || hint("User-Agent: curl/8.0")), words);
        assert_eq!(hint("User-Agent: Go-http-client/1.1"), None);
    }
}

#[test]
fn the_web_ui_names_a_repeated_and_a_skipped_time() {
    if !is_installed("chromium") {
        return;
    }
    let _half = half_the_host();
    let cluster = newest_cluster();
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.set_zone("Europe/Berlin");
    browser.open(&format!("http://127.0.0.1:{}/#/key/k", cluster.port(1) + 100));
    browser.sees(".question", &["Who held"]);
    let ask = |time| {
        format!(
            "{{ const form = document.querySelector('.question'); form.at.value = '{time}'; form.requestSubmit(); form.at.validationMessage }}"
        )
    };
    assert_eq!(browser.value(&ask("2024-10-27T02:30")), "");
    browser.sees(".question", &["ambiguous", "second occurrence"]);
    browser.value("document.querySelector('.question .problem a').click()");
    browser.sees(".question", &["first occurrence"]);
    has(&browser.value(&ask("2024-03-31T02:30")).to_string(), "does not exist");
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}
