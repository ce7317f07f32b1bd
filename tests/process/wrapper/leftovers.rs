//! Processes that outlive their command: they are named, awaited on request, and keep the key if they cannot be killed.

use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::support::containers::installed;
use crate::support::night::newest_cluster;
use crate::support::shell::{UNTIL_GO, has};
use crate::support::{Cluster, Process, marked, note, one_cluster, until};

fn pid_in_line(process: &mut Process) -> Pid {
    process.line().parse().ok().and_then(Pid::from_raw).expect("a process id")
}

fn until_said(process: &Process, words: &str) {
    until(words, || process.stderr().contains(words).then_some(()));
}

/// Waits until the command has exited, given its process id in the next line.
fn until_reaped(wrapper: &mut Process) {
    let command = pid_in_line(wrapper);
    until("the command has exited", || rustix::process::test_kill_process(command).err());
}

#[test]
fn killed_leftovers_are_named_without_their_arguments() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let script = "sleep 98765 & echo $!; until grep -q sleep /proc/$!/comm; do :; done";
    let mut wrapper =
        cluster.spawn(&format!("palisade lock --kill-after 100ms --advisory k -- sh -c '{script}'"));
    let left = wrapper.line();
    assert_eq!(wrapper.wait().code(), Some(0));
    has(
        &wrapper.last_words(),
        &format!("processes: sleep (pid {left})\nhint: to let them finish, add --wait-all"),
    );
}

#[test]
fn wait_all_keeps_the_key_until_the_last_process_has_ended() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let script = format!("setsid sh -c \"{UNTIL_GO}; echo late; exit 9\" & echo $$; exit 3");
    let wrappers = ["lock --advisory k", "elect --value v e", "put p v", "once j --slot s"].map(|verb| {
        let mut wrapper =
            cluster.spawn(&format!("palisade {verb} --kill-after 0 --wait-all -- sh -c '{script}'"));
        until_reaped(&mut wrapper);
        wrapper
    });
    cluster.ends("palisade lock -n --advisory k -- true", 1, "held by");
    cluster.prints("touch go");
    for mut wrapper in wrappers {
        assert_eq!((wrapper.line().as_str(), wrapper.wait().code()), ("late", Some(3)));
        assert_eq!(wrapper.last_words(), "");
    }
    cluster.ends("palisade lock --wait-all --leave --advisory k -- true", 64, "--leave");
}

#[test]
fn a_wait_for_all_that_is_cut_short_is_not_a_success() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let command = "--wait-all -- sh -c 'sleep 1000 & echo $$'";
    cluster.ends(&format!("palisade once j --slot s --max-time 1s {command} > /dev/null"), 124, "--max-time");
    let mut wrapper = cluster.spawn(&format!("palisade lock --advisory k {command}"));
    // The supervisor reports the exit right after it has reaped the command, and a request takes far longer.
    until_reaped(&mut wrapper);
    cluster.ends("palisade lock -n --advisory k -- true", 1, "held by");
    wrapper.signal(Signal::TERM);
    assert_eq!(wrapper.wait().code(), Some(143));
    has(&wrapper.last_words(), "terminating its remaining processes");

    let handles = "sh -c 'trap \"exit 0\" TERM; setsid sh -c \"echo; exec sleep 1000\" & wait'";
    let mut wrapper =
        cluster.spawn(&format!("palisade lock --advisory k --wait-all --kill-after 1s -- {handles}"));
    wrapper.line();
    wrapper.signal(Signal::TERM);
    assert_eq!(wrapper.wait().code(), Some(143));
}

#[test]
fn a_key_is_kept_for_a_command_that_cannot_be_killed() {
    if !geteuid().is_root() {
        return note("SKIPPED: only root can start a process of another user");
    }
    if !installed(&["setpriv"]) {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    // As with an ordinary user and sudo, the wrapper may not signal the command.
    let start = |verb: &str| {
        cluster.spawn(&format!(
            "setpriv --bounding-set -kill --inh-caps -kill palisade {verb} --kill-after 100ms -- \
             setpriv --reuid 65534 sh -c 'echo $$; echo $PPID; exec sleep 100'"
        ))
    };
    let (mut too_long, mut unsupervised) =
        (start("once j --slot s --max-time 3s"), start("lock --advisory k"));
    let commands = [pid_in_line(&mut too_long), pid_in_line(&mut unsupervised)];
    kill_process(pid_in_line(&mut unsupervised), Signal::KILL).expect("the supervisor runs");
    for ((mut wrapper, key, status), command) in
        [(too_long, "j", 124), (unsupervised, "k", 71)].into_iter().zip(commands)
    {
        until_said(&wrapper, &format!("waiting for them: sleep (pid {})", command.as_raw_pid()));
        wrapper.signal(Signal::TERM);
        assert_eq!(cluster.object(&format!("describe {key}"))["holding"], 1);
        if key == "j" {
            until("the job has failed", || cluster.object("jobs j")["failure"].as_object().map(drop));
            has(&cluster.prints("palisade jobs"), "; failed: cannot kill sleep (pid");
        }
        kill_process(command, Signal::KILL).expect("it runs");
        assert_eq!(wrapper.wait().code(), Some(status), "{}", wrapper.stderr());
        assert_eq!(cluster.object(&format!("describe {key}"))["holding"], 0);
    }
}

#[test]
fn the_children_of_a_command_die_when_wrapper_and_supervisor_are_killed_together() {
    const MARK: &str = "TEST_LEFTOVERS_MARK";
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mark = std::process::id().to_string();
    let mut wrapper = cluster.spawn(&format!(
        "env {MARK}={mark} palisade lock --advisory k -- sh -c 'sleep 100 & palisade check; echo $PPID; wait'"
    ));
    let supervisor = pid_in_line(&mut wrapper);
    // Neither gets to react to the death of the other.
    wrapper.signal(Signal::STOP);
    kill_process(supervisor, Signal::KILL).expect("it runs");
    wrapper.kill();
    until("nothing is left", || marked(MARK, &mark).is_empty().then_some(()));
}

#[test]
fn leave_spares_the_commands_own_process_group() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let script = format!("({UNTIL_GO}; echo alive) &");
    let mut wrapper = cluster.spawn(&format!("palisade lock --leave --advisory k -- sh -c '{script}'"));
    assert_eq!(wrapper.wait().code(), Some(0));
    cluster.prints("touch go");
    assert_eq!(wrapper.line(), "alive");
}
