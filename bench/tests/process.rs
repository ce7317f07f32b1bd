//! The command line. Cargo builds `palisade-bench` only for a test of its own package, so this test has the same name as
//! `tests/process`, which runs the program against clusters.

use std::process::Command;

#[test]
fn options_for_the_other_kind_of_cluster_are_refused_before_anything_connects() {
    for (line, words) in [
        ("sustain small --dry-run", "add --endpoints"),
        ("sustain small --endpoints no-port --pin-leader", "add --nodes"),
        ("sustain --clients 1 --endpoints no-port", "name the workload"),
        ("sustain memory --endpoints no-port", "name the workload"),
        ("sustain small --endpoints no-port --key-bytes 512", "invalid key"),
        ("load --nodes 1 --dry-run", "cannot be used with"),
    ] {
        let end = Command::new(env!("CARGO_BIN_EXE_palisade-bench"))
            .env_clear()
            .args(line.split(' '))
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&end.stderr);
        assert!(!end.status.success() && said.contains(words), "{line}: {said}");
    }
}
