//! A kernel that turns the log's writes down, for a moment or for good.

use std::process::Command;

use crate::support::requirements::installed;
use crate::support::{Process, finish, format_alone, note, one_cluster, our_program, palisade, until};

#[test]
fn a_passing_shortage_of_the_ring_is_waited_out_and_a_lasting_one_asks_for_a_restart() {
    if !installed(&["strace"]) {
        return;
    }
    if palisade_tuning::try_io_uring().is_err() {
        return note("SKIPPED: this host has no io_uring");
    }
    let _one = one_cluster();
    let dir = tempfile::tempdir().unwrap();
    let endpoint = format_alone(&dir.path().join("node"));
    // Only the main thread is traced. Its first calls try the ring out.
    let serve = |calls: &str| {
        let mut command = Command::new("strace");
        command.args(["-DD", "-qq", "-e", "trace=io_uring_enter", "-e", "status=failed", "-e"]);
        command.arg(format!("inject=io_uring_enter:error=EAGAIN:when={calls}"));
        Process::start(
            command
                .args([our_program(), "serve"])
                .arg(dir.path().join("node"))
                .env("PALISADE_IO", "io_uring"),
        )
    };
    let lock = || {
        finish(palisade().args([
            "--timeout",
            "30s",
            "--endpoints",
            &endpoint,
            "lock",
            "--advisory",
            "k",
            "--",
            "true",
        ]))
    };

    let mut node = serve("6+2");
    assert_eq!([lock().code, lock().code], [Some(0); 2], "{}", node.stderr());
    until("calls have failed", || node.stderr().contains("INJECTED").then_some(()));
    node.kill();

    let mut node = serve("6+");
    let _asking =
        Process::start(palisade().args(["--endpoints", &endpoint, "lock", "--advisory", "k", "--", "true"]));
    assert_eq!(node.wait().code(), Some(75), "{}", node.stderr());
}
