//! A command that is stopped without a terminal, as by an administrator or `cpulimit`.

use rustix::process::{Pid, Signal, kill_process};

use crate::support::shell::has;
use crate::support::{Cluster, Process, one_cluster, until_state};

/// A wrapper without a terminal, whose command has stopped.
fn stopped(cluster: &Cluster, wrapper: &str) -> (Process, Pid) {
    let mut wrapper =
        cluster.spawn(&format!("setsid palisade {wrapper} -- sh -c 'echo $$; kill -STOP $$; exit 7'"));
    let command = wrapper.line().parse().ok().and_then(Pid::from_raw).expect("a process id");
    until_state(command, "T");
    (wrapper, command)
}

#[test]
fn a_command_that_stays_stopped_is_replaced_unless_its_lock_has_quarantine() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let (mut kept, command) = stopped(&cluster, "lock --ttl 5s --quarantine --advisory q");
    let (mut replaced, _) = stopped(&cluster, "elect --ttl 5s --value a e");
    cluster.prints("palisade elect --value b e -- true");
    assert_eq!(replaced.wait().code(), Some(84));
    has(&replaced.last_words(), "stayed stopped");

    // This command has been stopped for even longer.
    kill_process(command, Signal::CONT).expect("it is still there");
    assert_eq!(kept.wait().code(), Some(7), "{}", kept.stderr());
}

#[test]
fn a_stopped_command_acts_on_a_forwarded_sigterm() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let (mut wrapper, _) = stopped(&cluster, "lock --ttl 5m --advisory k");
    // The wrapper has learned of the stop by the time that another command has run.
    cluster.ends("palisade lock -n --advisory k -- true", 1, "held by");
    wrapper.signal(Signal::TERM);
    assert_eq!(wrapper.wait().code(), Some(143));
}
