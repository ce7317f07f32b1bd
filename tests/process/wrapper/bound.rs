//! What keeps something beside a program of another language ends with it.

use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::numbers::{epoch_in, is_next};
use crate::support::requirements::installed;
use crate::support::{Cluster, Process, finish, manual, one_cluster, our_program, until};

fn is_free(cluster: &Cluster, key: &str) -> bool {
    finish(&mut cluster.command(["describe", "--json", key])).stdout.contains(r#""holding":0"#)
}

#[test]
fn whatever_ends_the_parent_ends_what_is_kept_long_before_its_ttl() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    for (line, key) in [
        ("lock --ttl 5m --with-parent --advisory --hold k", "k"),
        ("elect --ttl 5m --with-parent --value v e", "e"),
        ("lock --ttl 5m --with-parent --advisory j -- sh -c 'echo up; exec sleep 1000'", "j"),
    ] {
        let mut parent = Command::new("sh");
        parent.args(["-c", &format!("\"$0\" {line} & wait"), our_program()]);
        let mut parent = Process::start(parent.env("PALISADE_ENDPOINTS", cluster.endpoints().join(",")));
        parent.line();
        assert!(!is_free(&cluster, key));
        parent.kill();
        until("it is given back", || is_free(&cluster, key).then_some(()));
    }
}

#[test]
fn a_helper_holds_on_through_the_signals_of_others_and_lets_go_at_its_parents() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    for (line, key) in
        [("lock --with-parent --advisory --hold k", "k"), ("elect --with-stdin --value v e", "e")]
    {
        let mut parent = cluster.spawn(&format!(
            "sh -c 'mkfifo {key}; palisade {line} --ttl 5m <>{key} & trap \"kill $!\" USR1; echo $!; wait; wait $!'"
        ));
        let lines = [parent.line(), parent.line()];
        let helper =
            lines.iter().find_map(|line| line.parse().ok().and_then(Pid::from_raw)).expect("a process id");
        for (told, signal) in [(1, Signal::TERM), (2, Signal::HUP)] {
            kill_process(helper, signal).expect("it runs");
            until("it says so", || {
                (parent.stderr().matches("not from the parent").count() == told).then_some(())
            });
        }
        assert!(!is_free(&cluster, key));
        parent.signal(Signal::USR1);
        assert_eq!(parent.wait().code(), Some(0), "{}", parent.stderr());
        assert!(is_free(&cluster, key));
    }
}

#[test]
fn the_end_of_stdin_ends_what_is_kept() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let hold = ["lock", "--ttl", "5m", "--with-stdin", "--advisory", "--hold", "k"];
    let mut held =
        cluster.command(hold).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("a process");
    until("it is held", || (!is_free(&cluster, "k")).then_some(()));
    drop(held.stdin.take());
    assert_eq!(held.wait().expect("a child").code(), Some(0), "as after SIGTERM");
    assert!(is_free(&cluster, "k"));
    let end = finish(cluster.command(hold).args(["--", "true"]));
    assert_eq!(end.code, Some(64), "a command reads stdin itself: {}", end.stderr);
}

#[test]
fn the_example_in_python_leads_no_longer_than_it_lives() {
    if !installed(&["python3"]) {
        return;
    }
    let _one = one_cluster();
    let cluster = Cluster::start();
    let example = manual::path("net/client/examples/leader_election.py");
    let binaries = std::path::Path::new(our_program()).parent().expect("a folder").display().to_string();
    let path = format!("{binaries}:{}", std::env::var("PATH").unwrap_or_default());
    let start = |name: &str| {
        let mut python = Command::new("python3");
        python.arg(&example).args(["e", name]).env("PATH", &path);
        Process::start(python.env("PALISADE_ENDPOINTS", cluster.endpoints().join(",")))
    };
    let mut first = start("first");
    let epoch = epoch_in(&first.line(), "leading under e");
    let mut second = start("second");
    until("the second stands in the queue", || {
        let seen = finish(&mut cluster.command(["describe", "--json", "e"])).stdout;
        seen.contains(r#""waiting":1"#).then_some(())
    });
    first.kill();
    assert!(is_next(epoch, epoch_in(&second.line(), "leading under e")));
    cluster.force_release("e");
    assert_eq!(second.line(), "no longer the leader");
    assert_eq!(second.wait().code(), Some(84), "{}", second.stderr());
}

#[test]
fn a_daemon_that_a_command_leaves_runs_on_if_that_is_asked_for() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let daemon = "setsid sleep 1000 > /dev/null 2>&1 < /dev/null & echo $!; exit 3";
    let lock = ["lock", "--leave", "--kill-after", "0", "--advisory", "k", "--", "sh", "-c", daemon];
    let end = finish(&mut cluster.command(lock));
    assert_eq!((end.code, end.stderr.as_str()), (Some(3), ""));
    assert!(is_free(&cluster, "k"));
    let daemon = end.stdout.parse().ok().and_then(Pid::from_raw).expect("a process id");
    kill_process(daemon, Signal::KILL).expect("it runs on");

    // But not when the lock is lost while the command runs.
    let lock = ["lock", "-o", "--ttl", "5m", "--kill-after", "200ms", "--advisory", "k", "--", "sh", "-c"];
    let script = "trap '' TERM; setsid sleep 1000 & echo $!; wait";
    let mut job = Process::start(cluster.command(lock).arg(script));
    let daemon = job.line().parse().ok().and_then(Pid::from_raw).expect("a process id");
    cluster.force_release("k");
    assert_eq!(job.wait().code(), Some(84), "{}", job.stderr());
    assert!(kill_process(daemon, Signal::CONT).is_err(), "it has ended");
}
