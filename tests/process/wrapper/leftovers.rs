//! Processes that outlive their command. Work is awaited, and the rest is left or terminated. What cannot be killed keeps
//! the key.

use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::support::night::newest_cluster;
use crate::support::requirements::installed;
use crate::support::shell::{UNTIL_GO, has};
use crate::support::{Cluster, Process, marked, note, one_cluster, program, until, until_state};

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

/// Starts a wrapper with this script, and returns when the script has exited.
fn exited(cluster: &Cluster, wrapper: &str, script: &str) -> Process {
    let mut wrapper = cluster.spawn(&format!("{wrapper} -- bash -c 'echo $$; {script}'"));
    until_reaped(&mut wrapper);
    wrapper
}

/// Starts `sleep` as `$!`, and prints its process id once it has that name.
const SLEEP: &str = "sleep 98765 >&- 2>&- & until grep -q sleep /proc/$!/comm; do :; done; echo $!";

fn runs(pid: Pid) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_pid()));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

fn state(cluster: &Cluster, job: &str) -> serde_json::Value {
    cluster.object(&format!("jobs {job}"))["state"].clone()
}

#[test]
fn once_and_lock_keep_the_key_for_background_work_however_it_was_started() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    std::fs::write(cluster.path("upload"), format!("{UNTIL_GO}; echo uploaded; exit 9")).expect("a script");
    let scripts = [
        "sh upload &",
        "echo | tee >(sh upload >&3) > /dev/null",
        "(nohup sh upload &)",
        "timeout 1000 sh upload &",
        // The parent of the work is a daemon, which is no longer a child of the command.
        "(sh upload & exec setsid sh -c \"touch $PALISADE_KEY; exec tail --pid $PPID -s 0.1 -f /dev/null\") & \
         until [ -e $PALISADE_KEY ]; do :; done",
        "palisade lock --advisory inner-$PALISADE_KEY -- sh upload &",
        "palisade lock --advisory inner-$PALISADE_KEY --leave -- sh -c \"sh upload &\"",
    ];
    let mut all = Vec::new();
    for (row, script) in scripts.into_iter().enumerate() {
        for (verb, key) in [("once --slot s", format!("j{row}")), ("lock --advisory", format!("k{row}"))] {
            let wrapper = format!("palisade {verb} {key} --kill-after 0");
            all.push((exited(&cluster, &wrapper, &format!("exec 3>&1; {script}")), key));
        }
    }
    for (_, key) in &all {
        assert_eq!(cluster.object(&format!("describe {key}"))["holding"], 1, "{key}");
    }
    cluster.prints("touch go");
    for (mut wrapper, key) in all {
        assert_eq!((wrapper.line().as_str(), wrapper.wait().code()), ("uploaded", Some(0)), "{key}");
        assert!(key.starts_with('k') || state(&cluster, &key) == "done", "{key}");
    }
}

#[test]
fn awaited_work_is_named_and_whatever_ends_the_wait_is_a_failure() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    // Without a signal, the key is released by force.
    let ends = [Signal::TERM, Signal::INT, Signal::HUP, Signal::USR1].map(Some).into_iter().chain([None]);
    let mut all = Vec::new();
    for (row, signal) in ends.enumerate() {
        for (verb, key) in [("once --slot s", format!("j{row}")), ("lock --advisory", format!("k{row}"))] {
            let script = format!("setsid {SLEEP}; {SLEEP}");
            let mut wrapper = exited(&cluster, &format!("palisade {verb} {key}"), &script);
            let left = [pid_in_line(&mut wrapper), pid_in_line(&mut wrapper)];
            all.push((wrapper, key, signal, left));
        }
    }
    for (mut wrapper, key, signal, [daemon, work]) in all {
        until_said(
            &wrapper,
            &format!("waiting for its background processes: sleep (pid {})\n", work.as_raw_pid()),
        );
        match signal {
            Some(signal) => wrapper.signal(signal),
            None => cluster.force_release(&key),
        }
        assert_eq!(wrapper.wait().code(), Some(signal.map_or(84, |signal| 128 + signal.as_raw())), "{key}");
        assert!(!runs(daemon) && !runs(work), "{key}");
        assert!(key.starts_with('k') || state(&cluster, &key) != "done", "{key}");
    }
    cluster.ends("palisade once t --slot s --max-time 1s -- sh -c 'sleep 1000 &'", 124, "--max-time");
    assert_eq!(state(&cluster, "t"), "failed");
}

#[test]
fn work_that_is_terminated_after_sigterm_makes_a_failure_of_0_and_a_daemon_does_not() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    // Neither is in the command's process group, which gets the signal.
    for (start, status) in [("set -m;", 143), ("setsid", 0)] {
        let script = format!("trap \"exit 0\" TERM; {start} {SLEEP}; wait");
        let mut wrapper =
            cluster.spawn(&format!("palisade lock --kill-after 100ms --advisory k -- bash -c '{script}'"));
        let left = pid_in_line(&mut wrapper);
        wrapper.signal(Signal::TERM);
        assert_eq!((wrapper.wait().code(), runs(left)), (Some(status), false), "{start}");
    }
}

#[test]
fn once_leaves_a_daemon_and_lock_terminates_it_even_if_it_detaches_late() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let script = format!("({UNTIL_GO}; exec setsid sleep 1000) >&- 2>&- & echo $!");
    let mut all = ["once j --slot s", "lock --advisory k"]
        .map(|verb| exited(&cluster, &format!("palisade {verb} --kill-after 0"), &script));
    cluster.prints("touch go");
    let [kept, ended] = all.each_mut().map(pid_in_line);
    assert_eq!(all.each_mut().map(|wrapper| wrapper.wait().code()), [Some(0); 2]);
    assert_eq!((runs(kept), runs(ended), state(&cluster, "j")), (true, false, "done".into()));
    kill_process(kept, Signal::KILL).expect("it runs on");
    assert!(!all[0].last_words().contains("terminating"));
    has(&all[1].last_words(), "terminating its remaining processes");
}

#[test]
fn a_job_that_starts_ssh_agent_is_done_and_prints_nothing() {
    if !installed(&["ssh-agent"]) {
        return;
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    let mut wrapper =
        exited(&cluster, "palisade once j --slot s", "eval $(ssh-agent -s) > /dev/null; echo $SSH_AGENT_PID");
    let agent = pid_in_line(&mut wrapper);
    assert_eq!(wrapper.wait().code(), Some(0));
    kill_process(agent, Signal::TERM).expect("it runs on");
    assert_eq!((wrapper.last_words().as_str(), state(&cluster, "j")), ("", "done".into()));
}

#[test]
fn nothing_is_awaited_after_a_failure_or_a_service_and_what_is_killed_is_named_without_its_arguments() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    for (verb, status) in
        [("lock --advisory k", 3), ("once j --slot s", 3), ("elect --value v e", 0), ("put p v", 0)]
    {
        for start in ["", "setsid"] {
            let wrapper = format!("palisade {verb} --kill-after 100ms");
            let mut wrapper = exited(&cluster, &wrapper, &format!("{start} {SLEEP}; exit {status}"));
            let left = pid_in_line(&mut wrapper);
            assert_eq!((wrapper.wait().code(), runs(left)), (Some(status), false), "{verb} {start}");
            has(
                &wrapper.last_words(),
                &format!("its remaining processes: sleep (pid {})", left.as_raw_pid()),
            );
        }
    }
}

#[test]
fn work_may_be_paused_but_is_terminated_if_it_stays_stopped() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let script = "sh -c \"kill -STOP \\$\\$\" & echo $!";
    let mut paused = exited(&cluster, "palisade once paused --slot s --ttl 5m", script);
    let mut stopped = exited(&cluster, "palisade once stopped --slot s --ttl 5s", script);
    assert_eq!(stopped.wait().code(), Some(84));
    has(&stopped.last_words(), "stayed stopped");
    let work = pid_in_line(&mut paused);
    until_state(work, "T");
    kill_process(work, Signal::CONT).expect("it is still there");
    assert_eq!(paused.wait().code(), Some(0));
    assert_eq!([state(&cluster, "paused"), state(&cluster, "stopped")], ["done", "failed"]);
}

#[test]
fn work_of_which_only_a_part_is_stopped_outlasts_the_lease() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let stop = "sh -c \"kill -STOP \\$\\$\" & echo $!";
    let script = format!("{stop}; part=$!; ({UNTIL_GO}; kill -CONT $part) &");
    let all = ["once j --slot s", "lock --advisory k"].map(|verb| {
        let mut wrapper = exited(&cluster, &format!("palisade {verb} --ttl 5s"), &script);
        until_state(pid_in_line(&mut wrapper), "T");
        wrapper
    });
    // This work stops later and has the same TTL, so its end shows that a whole lease has passed.
    assert_eq!(exited(&cluster, "palisade once stopped --slot s --ttl 5s", stop).wait().code(), Some(84));
    cluster.prints("touch go");
    for mut wrapper in all {
        assert_eq!(wrapper.wait().code(), Some(0), "{}", wrapper.stderr());
    }
    assert_eq!(state(&cluster, "j"), "done");
}

#[test]
fn work_is_awaited_in_a_pid_namespace_with_or_without_its_own_proc() {
    let may = program("unshare").args(["--pid", "--fork", "--mount-proc", "true"]).output();
    if !may.is_ok_and(|end| end.status.success()) {
        return note("SKIPPED: no PID namespace can be created here");
    }
    let _one = one_cluster();
    let cluster = newest_cluster();
    // The session's leader is outside, so the session has no number there.
    let all =
        [("own", "--mount-proc", "setsid sleep 1000 &"), ("foreign", "", "")].map(|(key, proc, daemon)| {
            let mut wrapper = cluster.spawn(&format!(
                "unshare --pid --fork --kill-child {proc} palisade once {key} --slot s --kill-after 0 -- \
             sh -c '{daemon} (while kill -0 $$; do :; done 2>&-; echo exited; {UNTIL_GO}; echo late) &'"
            ));
            assert_eq!(wrapper.line(), "exited");
            assert_eq!(state(&cluster, key), "running");
            wrapper
        });
    cluster.prints("touch go");
    for mut wrapper in all {
        assert_eq!((wrapper.line().as_str(), wrapper.wait().code()), ("late", Some(0)));
    }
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
    let command = "--wait-all -- sh -c 'setsid sleep 1000 & echo $$'";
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
    let wrappers = ["lock --advisory k", "once j --slot s"].map(|verb| {
        let mut wrapper = cluster.spawn(&format!("palisade {verb} --leave -- sh -c '{script}'"));
        assert_eq!(wrapper.wait().code(), Some(0));
        wrapper
    });
    assert_eq!(state(&cluster, "j"), "done");
    cluster.prints("touch go");
    for mut wrapper in wrappers {
        assert_eq!(wrapper.line(), "alive");
    }
}
