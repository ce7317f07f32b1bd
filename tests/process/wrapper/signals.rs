//! Signals as without a wrapper: what was ignored stays so, and who has had a signal is not told again.

use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

use crate::support::{Cluster, Finished, Process, finish, format_alone, one_cluster, palisade, until};

/// The command, started by a shell that ignores some signals, as nohup(1) does or a script that runs it behind `&`.
fn ignoring(command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", "trap '' HUP INT USR1 PIPE CHLD; exec \"$0\" \"$@\""]);
    shell.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }
    shell
}

#[test]
fn what_was_ignored_at_the_start_stays_so_for_wrapper_and_command() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let looks = ["grep", "SigIgn", "/proc/self/status"];
    let mut bare = Command::new(looks[0]);
    bare.args(&looks[1..]);
    let lock = |command: &[&str]| {
        let mut lock = cluster.command(["lock", "--advisory", "k", "--"]);
        lock.args(command);
        lock
    };
    let seen = |end: Finished| {
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        end.stdout
    };
    assert_eq!(seen(finish(&mut lock(&looks))), seen(finish(&mut bare)), "nothing is ignored");
    assert_eq!(
        seen(finish(&mut ignoring(&lock(&looks)))),
        seen(finish(&mut ignoring(&bare))),
        "all five are"
    );

    let script = "trap 'echo last; exit 5' TERM; echo up; while :; do sleep 0.01; done";
    let mut job = Process::start(&mut ignoring(&lock(&["sh", "-c", script])));
    assert_eq!(job.line(), "up");
    for signal in [Signal::HUP, Signal::INT, Signal::USR1, Signal::TERM] {
        job.signal(signal);
    }
    assert_eq!(job.line(), "last");
    assert_eq!(job.wait().code(), Some(5), "{}", job.stderr());
}

#[test]
fn a_node_in_the_background_of_a_script_does_not_hear_the_keyboard() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let endpoint = format_alone(&dir.path().join("node"));
    let mut serve = palisade();
    serve.arg("serve").arg(dir.path().join("node"));
    let mut node = Process::start(&mut ignoring(&serve));
    let end = finish(palisade().args(["--endpoints", &endpoint, "--timeout", "60s", "locks"]));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    node.signal(Signal::INT);
    node.signal(Signal::TERM);
    let status = node.wait();
    let end = node.finished(status);
    assert!(end.code == Some(0) && end.stderr.contains("signal=15"), "{}", end.stderr);
    assert!(!end.stderr.contains("signal=2"), "{}", end.stderr);
}

fn child(parent: Pid) -> Pid {
    let parent = parent.as_raw_nonzero();
    let children = std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).expect("proc");
    children.trim().parse().ok().and_then(Pid::from_raw).expect("one child")
}

#[test]
fn a_command_that_was_signalled_with_all_the_others_is_told_once() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let script = "trap 'echo told' TERM; trap 'echo more' USR2; echo up; \
                  while [ ! -e \"$0\" ]; do sleep 0.01; done; exit 6";
    let end = cluster.path("end");
    let mut lock = cluster.command(["lock", "--advisory", "k", "--", "sh", "-c", script]);
    let mut wrapper = Process::start(lock.arg(&end));
    assert_eq!(wrapper.line(), "up");
    let supervisor = child(wrapper.pid());
    let command = child(supervisor);
    // As a service manager does it, one after the other.
    kill_process(command, Signal::TERM).expect("it runs");
    assert_eq!(wrapper.line(), "told");
    kill_process(supervisor, Signal::TERM).expect("it runs");
    wrapper.signal(Signal::TERM);
    // What comes to the wrapper alone is handed on, also when it is the same once more.
    wrapper.signal(Signal::USR2);
    assert_eq!(wrapper.line(), "more");
    wrapper.signal(Signal::TERM);
    assert_eq!(wrapper.line(), "told");
    std::fs::write(&end, "").expect("a file");
    let status = wrapper.wait();
    let end = wrapper.finished(status);
    assert_eq!((end.code, end.stdout.as_str()), (Some(6), "up\ntold\nmore\ntold"), "{}", end.stderr);
    until("nothing is left", || kill_process(supervisor, Signal::CONT).is_err().then_some(()));
}
