//! Stored data cannot control a terminal.

use serde_json::Value;

use crate::support::night::newest_cluster;
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{Cluster, one_cluster};

const VALUE: &str = "a\x1b]0;title\x07\r\x7f\u{9b}31m\tÛ";

/// What a terminal gets on both streams, without the carriage returns that it adds itself.
fn shown(cluster: &Cluster, line: &str) -> String {
    cluster.prints(&format!("script -qc \"stty -onlcr; {line}\" /dev/null < /dev/null"))
}

#[test]
fn a_terminal_gets_no_control_character_and_a_pipe_gets_the_exact_bytes() {
    if !is_installed("script") {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    std::fs::write(cluster.path("value"), VALUE).unwrap();
    cluster.prints(
        r#"palisade set k "$(cat value)"; palisade set raw "$(printf 'a\233')"
        palisade lock --advisory noted -- palisade note set "$(cat value)""#,
    );
    for line in ["get k", "get raw", "note get noted", "ls", "describe noted", r"\$(cat value)"] {
        for json in ["", "--json"] {
            let text = shown(&cluster, &format!("palisade {json} {line}"));
            let is_inert =
                |c: char| "\n\t".contains(c) || !(c.is_control() || c == char::REPLACEMENT_CHARACTER);
            assert!(!text.is_empty() && text.chars().all(is_inert), "{json} {line}: {text:?}");
        }
    }
    let json: Value = serde_json::from_str(&shown(&cluster, "palisade --json get k")).unwrap();
    assert_eq!(json["value"], VALUE);
    has(&shown(&cluster, "palisade backup /dev/tty"), "cannot write a backup to a terminal");
    for line in ["palisade get k | cat", "palisade lock --advisory other -- cat value"] {
        assert_eq!(shown(&cluster, line), VALUE, "{line}");
    }
}
