use super::keys::variable_of;
use super::*;

const GOOD: &str = "listen = \"127.0.0.1:7401\"\n[peers]\n1 = \"127.0.0.1:7401\"\n2 = \"db2.example:7401\"\n";

fn parse(text: &str) -> Result<Config, ConfigError> {
    Config::parse(Path::new("palisade.toml"), text)
}

#[test]
fn the_template_parses_to_the_defaults() {
    let peers = BTreeMap::from([(NodeId(1), "127.0.0.1:7401".to_owned()), (NodeId(2), "h:7402".to_owned())]);
    let config = parse(&template("127.0.0.1:7401".parse().unwrap(), false, &peers)).unwrap();
    assert_eq!(config.peers, peers);
    assert_eq!(config.log_bytes_max, 8 << 30);
    assert_eq!((config.heartbeat, config.cores.len()), (Duration::from_millis(100), 0));
}

#[test]
fn every_default_in_the_template_is_the_default() {
    let peers = BTreeMap::from([(NodeId(1), "127.0.0.1:7401".to_owned())]);
    let text = template("127.0.0.1:7401".parse().unwrap(), false, &peers);
    let spelled: String = text
        .lines()
        .map(|l| l.strip_prefix("# ").filter(|r| r.contains(" = ")).unwrap_or(l))
        .map(|l| format!("{l}\n"))
        .collect();
    assert_ne!(text, spelled);
    assert_eq!(parse(&text).unwrap(), parse(&spelled).unwrap());
    for key in key_names() {
        assert!(spelled.contains(&format!("\n{key} = ")) || key == "peers", "{key} is not in the template");
    }
}

#[test]
fn an_unknown_key_is_refused_by_name() {
    let error = parse(&format!("listten = 1\n{GOOD}")).unwrap_err();
    assert!(matches!(&error, ConfigError::UnknownKey { key, .. } if key == "listten"), "{error}");
    assert!(
        parse(&format!("segment-bytes = 1\n{GOOD}")).unwrap_err().to_string().contains("`segment_bytes`?")
    );
}

#[test]
fn a_misspelled_key_gets_a_suggestion() {
    for (typed, hint) in [
        ("lisetn", "`listen`?"),
        ("hartbeat_ms", "`heartbeat_ms`?"),
        ("heartbeat-interval", "`heartbeat_ms`?"),
        ("election_max", "`election_max_ms`?"),
        ("max_connections", "`connections_max`?"),
        ("tls_cert_file", "`tls_certificate`?"),
        ("LOG_LEVEL", "`log`?"),
        ("color", "the known keys are listen, "),
    ] {
        let error = parse(&format!("{typed} = 1\n{GOOD}")).unwrap_err().to_string();
        assert!(error.contains(hint), "{error}");
    }
}

/// The results of a setting in the file, and of the same setting in a variable.
fn set_both_ways(key: &str, value: &str) -> [Result<NodeConfig, ConfigError>; 2] {
    let rest = format!("hello_timeout_ms = '1 min'\n{GOOD}");
    [
        NodeConfig::parse(Path::new(FILE), &format!("{key} = '{value}'\n{rest}"), &|_| None),
        NodeConfig::parse(Path::new(FILE), &rest, &|name| {
            (name == variable_of(key)).then(|| value.to_owned())
        }),
    ]
}

#[test]
fn a_setting_with_a_unit_of_time_takes_a_duration_and_is_passed_on_as_a_number() {
    for (key, value, number) in [
        ("batch_gap_us", "1.5ms", 1_500),
        ("election_max_ms", "2.3 s", 2_300),
        ("election_max_ms", "3_000", 3_000),
        ("scrub_interval_s", "1h30m", 5_400),
        ("history_days", "2 weeks", 14),
    ] {
        for all in set_both_ways(key, value) {
            assert!(all.unwrap().portable.contains(&format!("{key} = {number}\n")), "{key}");
        }
    }
}

#[test]
fn text_that_does_not_give_a_whole_number_is_refused_with_what_to_write() {
    for (key, value, hint) in [
        ("history_days", "12h", "a whole number of days"),
        ("election_min_ms", "1.5", "a whole number of ms"),
        ("connections_max", "1m", "without a unit"),
        ("http_threads", "auto", "set `cores = \"auto\"`"),
    ] {
        for all in set_both_ways(key, value) {
            assert!(all.unwrap_err().to_string().contains(hint), "{key}");
        }
    }
}

#[test]
fn a_setting_appended_below_the_peers_is_told_to_move_up() {
    for line in ["socket_cores = 1", "tls = \"require\""] {
        let error = parse(&format!("{GOOD}\n{line}")).unwrap_err().to_string();
        assert!(error.contains("is inside the `[peers]` table"), "{error}");
    }
}

#[test]
fn a_wrong_type_is_reported_with_its_line() {
    let error = parse(&format!("insecure = 3\n{GOOD}")).unwrap_err();
    assert!(matches!(error, ConfigError::Syntax { .. }));
    assert!(error.to_string().contains("line 1"), "{error}");
    assert!(matches!(parse("listen = ").unwrap_err(), ConfigError::Syntax { .. }));
}

#[test]
fn nothing_listens_beyond_loopback_unless_the_configuration_says_insecure() {
    for exposed in ["0.0.0.0:7401", "192.0.2.1:7401", "[::]:7401"] {
        let text = GOOD.replace("listen = \"127.0.0.1:7401\"", &format!("listen = \"{exposed}\""));
        assert!(matches!(parse(&text).unwrap_err(), ConfigError::Exposed { .. }), "{exposed}");
        assert!(parse(&format!("insecure = true\n{text}")).unwrap().insecure);
    }
    assert!(parse(&GOOD.replace("listen = \"127.0.0.1:7401\"", "listen = \"[::1]:7401\"")).is_ok());
}

#[test]
fn values_that_make_no_sense_are_refused_with_their_key() {
    for (extra, expected) in [
        ("cores = [1, 0, 1]", "cores"),
        ("cores = \"1,2\"", "cores"),
        ("http_threads = 65", "http_threads"),
        ("socket_cores = 64", "socket_cores"),
        ("spin_us = 10001", "spin_us"),
        ("segment_bytes = 1000", "segment_bytes"),
        ("log_bytes_max = 1048576", "log_bytes_max"),
        ("election_min_ms = 100", "election_min_ms"),
        ("election_max_ms = 1000", "election_max_ms"),
        ("suspect_after_ms = 199", "suspect_after_ms"),
        ("suspect_after_ms = 2001", "suspect_after_ms"),
        ("inflight_max = 0", "inflight_max"),
        ("connections_max = 0", "connections_max"),
        ("clients_per_turn = 5000", "clients_per_turn"),
        ("hello_timeout_ms = 1", "hello_timeout_ms"),
        ("scrub_interval_s = 99999999", "scrub_interval_s"),
    ] {
        match parse(&format!("{extra}\n{GOOD}")).unwrap_err() {
            ConfigError::Value { key, .. } => assert_eq!(key, expected),
            other => panic!("{extra}: {other}"),
        }
    }
    for bad in [
        "",
        "listen = \"localhost:7401\"",
        "listen = \"127.0.0.1:65500\"",
        "listen = \"127.0.0.1:7401\"",
        "listen = \"127.0.0.1:7401\"\n[peers]\nx = \"a:1\"",
        "listen = \"127.0.0.1:7401\"\n[peers]\n0 = \"a:1\"",
        "listen = \"127.0.0.1:7401\"\n[peers]\n1 = \"a\"",
        "listen = \"127.0.0.1:7401\"\n[peers]\n1 = \"a:0\"",
    ] {
        assert!(matches!(parse(bad).unwrap_err(), ConfigError::Value { .. }), "{bad}");
    }
}

#[test]
fn auto_comes_from_the_file_or_a_variable_and_the_packages_default_overrides_nothing() {
    let is_auto = |line: &str, set: &[(&str, &str)]| {
        let variables = |name: &str| set.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        let all = NodeConfig::parse(Path::new(FILE), &format!("{line}\n{GOOD}"), &variables).unwrap();
        assert!(inherit::Inherited::parse(Path::new("the leader"), &all.portable).is_ok());
        all.cores.of_shards(1, true)[0].layout.is_some()
    };
    let default = (cores::DEFAULT_VARIABLE, "auto");
    assert!(is_auto("cores = \"auto\"", &[]) && is_auto("cores = [1]", &[("PALISADE_CORES", "auto")]));
    assert!(is_auto("", &[default]) && !is_auto("", &[]));
    assert!(!is_auto("cores = []", &[default]) && !is_auto("", &[default, ("PALISADE_CORES", "1")]));
    let error = parse(&format!("cores = 4\n{GOOD}")).unwrap_err().to_string();
    assert!(error.contains("line 1") && error.contains("a list of CPU numbers"), "{error}");
}

#[test]
fn the_keys_for_numbers_of_threads_also_apply_with_auto() {
    let counts = |lines: &str| {
        let all = NodeConfig::parse(Path::new(FILE), &format!("{lines}\n{GOOD}"), &|_| None).unwrap();
        let cores = all.cores.of_shards(2, true).remove(1);
        (cores.sockets.len(), cores.http.len())
    };
    assert_eq!([counts(""), counts("http_threads = 3")], [(0, 1), (0, 3)]);
    assert_eq!(counts("cores = \"auto\"\nsocket_cores = 9\nhttp_threads = 3"), (9, 3));
}

const FILES: &str = "tls_certificate = \"c\"\ntls_key = \"k\"\ntls_authorities = \"a\"\n";

#[test]
fn only_required_tls_listens_beyond_loopback_without_insecure_and_variables_win() {
    let text = format!("tls = \"accept\"\n{FILES}{}", GOOD.replacen("127.0.0.1", "0.0.0.0", 1));
    assert!(matches!(parse(&text), Err(ConfigError::Exposed { .. })));
    let set = BTreeMap::from([
        ("PALISADE_TLS", "require"),
        ("PALISADE_TLS_KEY", "/k"),
        ("PALISADE_ADMINS", "cn:Ann Lee, dns:A.b,"),
    ]);
    let variables = |name: &str| set.get(name).map(|value| (*value).to_owned());
    let security = NodeConfig::parse(Path::new(FILE), &text, &variables).unwrap().security;
    assert_eq!((security.tls, security.files.unwrap().key), (TlsMode::Require, "/k".into()));
    assert_eq!(
        security.admins.iter().map(|name| name.as_str()).collect::<Vec<_>>(),
        ["cn:Ann Lee", "dns:a.b"]
    );
}

#[test]
fn a_slip_in_the_keys_of_security_is_refused_and_never_means_off() {
    for (extra, said) in [
        ("tls = \"required\"", "`tls` is \"required\""),
        ("tls = \"\"", "off, accept or require"),
        ("tls = true", "line 1"),
        ("tls = \"accept\"", "`tls_certificate` is required"),
        ("client_certificates = \"no\"", "required or optional"),
        ("admins = [\"alice\"]", "start the name with its kind"),
        ("admins = [\"anonymous\"]", "start the name with its kind"),
    ] {
        let error = parse(&format!("{extra}\n{GOOD}")).unwrap_err().to_string();
        assert!(error.contains(said), "{extra}: {error}");
    }
    assert!(parse(&format!("{GOOD}tls = \"require\"")).is_err(), "below [peers] it is a peer");
}

#[test]
fn the_http_api_is_served_where_key_or_variable_says_and_beyond_loopback_only_on_purpose() {
    let read = |line: &str, variable: Option<&str>| {
        let variables = |name: &str| variable.filter(|_| name == "PALISADE_HTTP").map(str::to_owned);
        let all = NodeConfig::parse(Path::new("palisade.toml"), &format!("{line}\n{GOOD}"), &variables);
        all.map(|all| all.http).map_err(|error| error.to_string())
    };
    let tcp = |address: &str| HttpAddress::Tcp(address.parse().unwrap());
    assert_eq!(read("", None), Ok(vec![]));
    assert_eq!(
        read("http = \" [::1]:7700, unix:run/http.sock,\"", None),
        Ok(vec![tcp("[::1]:7700"), HttpAddress::Unix("run/http.sock".into())])
    );
    assert_eq!(read("http = \"127.0.0.1:1\"", Some("127.0.0.1:2")), Ok(vec![tcp("127.0.0.1:2")]));
    assert_eq!(read("insecure = true", Some("0.0.0.0:7700")), Ok(vec![tcp("0.0.0.0:7700")]));
    assert!(
        read("", Some("0.0.0.0:7700"))
            .unwrap_err()
            .starts_with("PALISADE_HTTP: `http` is 0.0.0.0:7700, which")
    );
    for bad in ["7700", "true", "unix:", "localhost:7700", "http://127.0.0.1:7700"] {
        assert!(read("", Some(bad)).unwrap_err().contains("write IP:PORT"), "{bad}");
    }
}

#[test]
fn the_further_endpoints_of_the_http_api_are_addresses_of_nodes() {
    let read = |address: &str| {
        let text = format!("http_endpoints = [\"{address}\"]\n{GOOD}");
        NodeConfig::parse(Path::new("palisade.toml"), &text, &|_| None).map(|all| all.http_endpoints)
    };
    assert_eq!(read("node-4:7400").unwrap(), ["node-4:7400"]);
    for bad in ["node-4", "4=node-4:7400", "http://node-4:7700", "a:1,b:1"] {
        assert!(read(bad).unwrap_err().to_string().contains("write the HOST:PORT"), "{bad}");
    }
}

#[test]
fn every_key_has_a_variable_that_gives_what_its_line_gives() {
    let peers = BTreeMap::from([(NodeId(1), "127.0.0.1:7401".to_owned())]);
    let text = template("127.0.0.1:7401".parse().unwrap(), false, &peers);
    let lines = text.lines().filter_map(|line| line.trim_start_matches("# ").split_once(" = "));
    let mut set: BTreeMap<String, String> =
        lines.map(|(key, value)| (variable_of(key), value.trim_matches('"').into())).collect();
    set.insert(variable_of("peers"), "1=127.0.0.1:7401".into());
    let read = |text: &str, set: &BTreeMap<String, String>| {
        NodeConfig::parse(Path::new(FILE), text, &|name| set.get(name).cloned())
    };
    // `portable` has only the keys that are set, and the template leaves the defaults as comments.
    let values = |config: NodeConfig| NodeConfig { portable: String::new(), ..config };
    assert_eq!(values(read("", &set).unwrap()), values(read(&text, &BTreeMap::new()).unwrap()));
    for (key, value) in [
        ("election_min_ms", "soon"),
        ("election_min_ms", "7"),
        ("lease_reads", "maybe"),
        ("cores", "1,x"),
        ("hold_version", "70000"),
    ] {
        let error = read(&text, &[(variable_of(key), value.into())].into()).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{}: `{key}`", variable_of(key))), "{error}");
    }
}

#[test]
fn a_hold_below_the_lowest_served_version_is_refused_with_the_step() {
    let held = |version: u16| {
        let variables = |name: &str| (name == variable_of("hold_version")).then(|| version.to_string());
        NodeConfig::parse(FILE.as_ref(), &founder().settings().unwrap(), &variables)
            .map(|it| it.base.hold_version)
    };
    for version in 1..=11 {
        let error = held(version).unwrap_err().to_string();
        assert!(error.contains("remove `hold_version`"), "{error}");
    }
    assert_eq!([0, 12].map(|version| held(version).unwrap()), [None, Some(ClusterVersion(12))]);
}

#[test]
fn a_file_for_tls_needs_the_key_tls() {
    let parse = |lines: &str| NodeConfig::parse(Path::new(FILE), &format!("{lines}\n{GOOD}"), &|_| None);
    for line in FILES.lines().chain([FILES, "tls_peer_authorities = \"p\""]) {
        let error = parse(line).unwrap_err().to_string();
        assert!(error.contains("is required when TLS files are configured"), "{error}");
        assert_eq!(parse(&format!("tls = \"off\"\n{line}")).unwrap().security.files, None);
    }
}

#[test]
fn a_ca_for_the_nodes_is_their_only_one_unless_that_is_switched_off() {
    let is_only = |lines: &str| {
        let text = format!("tls = \"require\"\n{lines}\n{FILES}{GOOD}");
        Some(NodeConfig::parse(Path::new(FILE), &text, &|_| None).ok()?.security.files?.peer_authorities_only)
    };
    assert_eq!(is_only(""), Some(false));
    assert_eq!(is_only("tls_peer_authorities = \"p\""), Some(true));
    assert_eq!(is_only("tls_peer_authorities = \"p\"\ntls_peer_authorities_only = false"), Some(false));
    assert_eq!(is_only("tls_peer_authorities_only = true"), None);
}

fn founder() -> FormatSpec {
    FormatSpec::new(
        palisade_types::Name::new("prod").unwrap(),
        NodeId(1),
        peers("1=127.0.0.1:7401,2=b:1").unwrap(),
    )
}

#[test]
fn a_format_keeps_the_operators_file_and_the_directories_of_the_storage() {
    let copied = template("127.0.0.1:9".parse().unwrap(), false, &founder().peers);
    for (own, port) in
        [("io = \"threads\"\n[peers]\n2 = \"c:1\"\n3 = \"d:1\"", 7401), (&copied, 9), ("", 7401)]
    {
        let dir = tempfile::tempdir().unwrap();
        [".snapshot", ".zfs", "@eaDir"]
            .iter()
            .for_each(|name| std::fs::create_dir(dir.path().join(name)).unwrap());
        std::fs::write(dir.path().join(FILE), own).unwrap();
        crate::format::format(dir.path(), &founder()).unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join(FILE)).unwrap(), own);
        let all = NodeConfig::read_with(dir.path(), &|_| None).unwrap();
        assert_eq!((all.base.listen.port(), all.base.peers.len()), (port, 2));
        assert_eq!(
            (all.io == Io::Threads, all.base.peers[&NodeId(2)] == "c:1"),
            (own.starts_with("io"), own.starts_with("io"))
        );
    }
}

#[test]
fn the_variables_of_forming_count_at_every_start() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, identity) = (dir.path(), crate::format::format(dir.path(), &founder()).unwrap());
    let moved = std::fs::read_to_string(dir.join(FILE)).unwrap().replace("b:1", "moved:1");
    std::fs::write(dir.join(FILE), moved).unwrap();
    let with = |key: &str, text: &str| {
        NodeConfig::read_with(dir, &|name| (name == variable_of(key)).then(|| text.to_owned()))
    };
    let second = |list| with("peers", list).unwrap().base.peers[&NodeId(2)].clone();
    assert_eq!(["1=127.0.0.1:7401,2=b:1", "1=127.0.0.1:7401,2=c:1"].map(second), ["moved:1", "c:1"]);
    assert!(with("listen", "nowhere").is_err());
    assert_eq!(with("peers", "1=127.0.0.2:9,2=b:1").unwrap().base.listen.to_string(), "127.0.0.2:9");

    crate::directory::raise_boot(dir, &identity).unwrap();
    assert!(with("listen", "nowhere").is_err());
    // Earlier releases recorded this line.
    std::fs::write(dir.join(crate::passed::FILE), "member\nvariables\n").unwrap();
    assert!(crate::passed::Passed::read(dir).has("member"));
    assert!(with("listen", "nowhere").is_err());
}

#[test]
fn a_file_that_is_mounted_after_the_format_needs_only_what_the_variables_lack() {
    let dir = tempfile::tempdir().unwrap();
    crate::format::format(dir.path(), &founder()).unwrap();
    std::fs::write(dir.path().join(FILE), "io = \"threads\"").unwrap();
    let founders = |name: &str| (name == variable_of("peers")).then(|| "1=127.0.0.1:7401,2=b:1".to_owned());
    let all = NodeConfig::read_with(dir.path(), &founders).unwrap();
    assert_eq!((all.io, all.base.listen.port(), all.base.peers.len()), (Io::Threads, 7401, 2));
}
