//! The command line. Cargo builds `palisade-bench` only for a test of its own package, so this test has the same name as
//! `tests/process`, which runs the program against clusters.

use std::process::Command;

#[test]
fn invalid_options_are_refused_with_status_2_before_anything_connects() {
    for (line, words) in [
        ("sustain small --dry-run", "add --endpoints"),
        ("sustain small --endpoints no-port --pin-leader", "add --nodes"),
        ("sustain --clients 1 --endpoints no-port", "name the workload"),
        ("sustain memory --endpoints no-port", "name the workload"),
        ("sustain small --endpoints no-port --key-bytes 512", "invalid key"),
        ("load --nodes 1 --dry-run", "cannot be used with"),
        ("load --endpoints no-port --rate 0", "above 0"),
        ("load --endpoints no-port --sessions 0", "must be sessions"),
        ("load --endpoints no-port --prefix a\nb", "invalid key"),
        ("load --endpoints 127.0.0.1:99999 --rate 10 --keys 300 --idle 0", "needs a port"),
        ("idle --endpoints no-port --ttl 0", "a TTL"),
        ("watch --endpoints no-port --changes 1 --key-prefix a\nb", "invalid key"),
        ("fleet --endpoints no-port", "unexpected argument"),
    ] {
        let end = Command::new(env!("CARGO_BIN_EXE_palisade-bench"))
            .env_clear()
            .args(line.split(' '))
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&end.stderr);
        assert!(end.status.code() == Some(2) && said.contains(words), "{line}: {said}");
    }
}

#[test]
fn deaths_does_not_take_its_cluster_from_the_environment() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade-bench"));
    let end = command.env("PALISADE_ENDPOINTS", "no-port").args(["deaths", "--dry-run"]).output().unwrap();
    assert!(String::from_utf8_lossy(&end.stderr).contains("required arguments"), "{end:?}");
}
