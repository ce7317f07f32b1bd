//! Each command in the manual's tables of permissions works with only the permission that its row names.

use serde_json::Value;

use super::access::{SETTINGS, secured};
use crate::support::{Cluster, Process, half_the_host};

const PAGE: &str = include_str!("../../../docs/security/access.md");

/// `cn:root` prepares what a command needs, and `cn:narrow` runs the command.
const ROOT: &str = r#"{ who = ["cn:root"], may = ["read", "lock", "put", "operate"], keys = [""] }"#;

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

#[test]
fn each_command_in_the_tables_needs_only_its_permission() {
    let _half = half_the_host();
    let mut cluster = secured();
    cluster.prints(
        "palisade set a/value 1; palisade lock --advisory a/lock -- palisade note set n
        palisade lock --advisory --of 2 a/pool -- true; palisade once a/job --slot 1 -- true",
    );
    let (_, rules) = PAGE.split_once("\n## Rules\n").expect("the section");
    let (tables, _) = rules.split_once("\n#").expect("the next section");
    let mut commands = 0;
    for row in tables.lines().filter(|line| line.starts_with("| `")) {
        let (permissions, allows) = row.split_once(" | ").expect("two cells");
        let prefix = if permissions.contains("for all keys") { "" } else { "a/" };
        let first_sentence = allows.split(". ").next().unwrap_or(allows);
        for permission in code_spans(permissions) {
            allow_only(&cluster, permission, prefix);
            // The other spans are options, paths and names.
            let is_command = |span: &&str| span.starts_with(char::is_alphabetic) && !span.contains(':');
            for command in code_spans(first_sentence).filter(is_command) {
                run(&mut cluster, command);
                commands += 1;
            }
        }
    }
    assert!(commands >= 45, "only {commands} commands were found");
}

#[test]
fn operate_alone_does_not_reveal_the_epoch_of_a_key_or_the_size_of_a_pool() {
    let _half = half_the_host();
    let cluster = secured();
    cluster.prints("palisade lock --advisory a/lock -- true; palisade lock --advisory --of 2 a/pool -- true");
    allow_only(&cluster, "operate", "a/");
    cluster.ends("./as narrow retire a/lock", 77, "add --epoch");
    cluster.ends("./as narrow pool resize a/pool 3", 77, "add --from");
}

fn allow_only(cluster: &Cluster, permission: &str, prefix: &str) {
    let has_keys = ["read", "lock", "put", "operate"].contains(&permission);
    let keys = if has_keys { format!(r#", keys = ["{prefix}"]"#) } else { String::new() };
    let policy = format!(r#"allow = [{ROOT}, {{ who = ["cn:narrow"], may = ["{permission}"]{keys} }}]"#);
    std::fs::write(cluster.path("only.toml"), policy).expect("a file");
    cluster.prints("./as root access apply only.toml");
    cluster.until_applied("--credentials root");
}

/// A holder of this key, and its grant.
fn hold(cluster: &Cluster, key: &str) -> (Process, Value) {
    let mut holder = cluster.spawn(&format!("./as root --json lock --advisory --hold {key}"));
    let grant = serde_json::from_str(&holder.line()).expect("JSON");
    (holder, grant)
}

fn run(cluster: &mut Cluster, command: &str) {
    let mut _holder = None;
    let mut held = |key, field: &str| {
        let (holder, grant) = hold(cluster, key);
        _holder = Some(holder);
        grant[field].to_string()
    };
    let arguments = match command {
        "member" => return change_members(cluster),
        "locks" | "jobs" | "pool list" | "ls" | "sessions" | "resources" | "acts" | "audit" | "status"
        | "limits" | "transfer" | "access show" => String::new(),
        "describe" | "why" | "history" | "note get" => "a/lock".into(),
        "get" => "a/value".into(),
        "watch" => "a/ | grep -m1 a/value".into(),
        "observe" => "a/election | grep -m1 vacant".into(),
        "lock" => "--resource r a/fenced -- true".into(),
        "elect" => "a/election --value v -- true".into(),
        "once" => "a/job --slot 2 -- true".into(),
        // The command stops `share`, which is the parent of its supervisor.
        "share" => {
            "a/shared --of 1 --advisory --ttl 4s -- sh -c 'kill $(cut -d\" \" -f4 /proc/$PPID/stat)'".into()
        }
        "reserve" => "a/reserved --advisory --reason r --reservation run".into(),
        // In the row of `lock`, this finds the client's own reservation. In the row of `operate`, root makes a new one.
        "unreserve" => {
            cluster.prints(
                "./as root reserve a/reserved --advisory --reason r --reservation run || test $? = 77",
            );
            "a/reserved --reservation run".into()
        }
        "note" => {
            let both = "palisade note set m; palisade note get";
            cluster.prints(&format!("./as narrow lock --advisory a/lock -- sh -ec '{both}'"));
            return;
        }
        "put" => "a/service here -- true".into(),
        "set" => "a/other 1".into(),
        "delete" => "a/other".into(),
        "force-release" => format!("a/forced --epoch {} --reason r", held("a/forced", "epoch")),
        "retire --epoch" => {
            format!("{} a/lock", cluster.object("--credentials root describe a/lock")["epoch"])
        }
        "pool resize --from" => "2 a/pool 3".into(),
        "pool drain" | "pool undrain" => "a/pool 0 --reason r".into(),
        "job pause" | "job resume" => "a/job --reason r".into(),
        "job expect" => "a/job --schedule '0 5 * * *' --zone UTC".into(),
        "evict" => format!("{} --reason r", held("a/evicted", "session")),
        "report-dead" => format!("--session {} --evidence e", held("a/dead", "session")),
        "backup" => "saved".into(),
        "access apply" => "only.toml".into(),
        "access test" => "--as cn:root read a/lock".into(),
        "access token" => "add ci ci-token; ./as narrow access token list".into(),
        "limits set" => "sessions=1000".into(),
        _ => panic!("add arguments for `{command}`"),
    };
    cluster.prints(&format!("./as narrow {command} {arguments}"));
}

fn change_members(cluster: &mut Cluster) {
    for node in [4, 5] {
        cluster.prints(&format!(
            "./as narrow member add {node}={} node-{node}
            sed -i '1r /dev/stdin' node-{node}/palisade.toml <<END\n{SETTINGS}\nEND",
            cluster.endpoint(node)
        ));
        cluster.start_newcomer(node);
    }
    let moved = format!("move 4={}", cluster.endpoint(4));
    for change in ["list", "promote 4", &moved, "replace 4 5", "remove 5"] {
        cluster.prints(&format!("./as narrow --timeout 1m member {change}"));
    }
}
