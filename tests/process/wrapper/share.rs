//! `palisade share`: one command for each place, which has ended before the place moves.

use rustix::process::{Pid, Signal, kill_process};

use crate::support::shell::has;
use crate::support::{Cluster, Process, one_cluster, until};

/// All processes of a place hold its file lock. A start prints the place, its note and its supervisor, or `twice`.
const CONSUME: &str = r#"exec 9>"place$PALISADE_PLACE"; flock -n 9 || echo twice
if [ "$1" = deaf ]; then trap '' TERM; setsid sleep 600 & else trap 'palisade check && palisade note set "$1"; exit' TERM; fi
echo "$PALISADE_PLACE:$(palisade note get 2>/dev/null):$PPID"
while :; do sleep 0.05; done"#;

fn member(cluster: &Cluster, name: &str, kill_after: &str) -> Process {
    // Other members are reading the file.
    if !cluster.path("consume").exists() {
        std::fs::write(cluster.path("consume"), CONSUME).expect("a script");
    }
    cluster.spawn(&format!(
        "palisade share p --of 2 --advisory --ttl 4s --kill-after {kill_after} -- sh consume {name}"
    ))
}

/// The place, the note and the supervisor of the next command that starts.
fn next_start(member: &mut Process) -> (String, String, Pid) {
    let line = member.line();
    let [place, note, supervisor] = line.split(':').collect::<Vec<_>>()[..] else { panic!("{line}") };
    (
        place.to_owned(),
        note.to_owned(),
        Pid::from_raw(supervisor.parse().expect("a number")).expect("a process"),
    )
}

#[test]
fn a_place_moves_with_the_note_that_its_command_sets_after_sigterm() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut first = member(&cluster, "first", "1m");
    assert_ne!(next_start(&mut first).0, next_start(&mut first).0);
    let mut second = member(&cluster, "second", "1m");
    assert_eq!(next_start(&mut second).1, "first");
    second.signal(Signal::TERM);
    assert_eq!(second.wait().code(), Some(0), "{}", second.stderr());
    assert_eq!(next_start(&mut first).1, "second");
    assert!(!first.stderr().contains("WARN") && !second.last_words().contains("WARN"), "{}", first.stderr());

    cluster.ends("palisade share p --of 3 --advisory -- true", 64, "3");
    cluster.ends("palisade share q --of 3 --advisory --leave -- true", 64, "--leave");
    let mut reader =
        cluster.spawn("palisade share r --of 1 --advisory --ttl 4s -- readlink /proc/self/fd/0 <consume");
    assert_eq!(reader.line(), "/dev/null");
    cluster.ends("palisade share q --of 3 --advisory --ttl 4s -- ./missing", 127, "cannot run");
    let session = cluster.object("describe 'p#0'")["holders"][0]["session"].clone();
    cluster.prints(&format!("palisade evict {session} --reason drill"));
    assert_eq!(first.wait().code(), Some(84));
    has(&first.last_words(), "evicted");
}

#[test]
fn all_processes_of_a_deaf_command_end_before_its_place_moves_even_if_share_is_killed() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut deaf = member(&cluster, "deaf", "200ms");
    let places = [(); 2].map(|()| next_start(&mut deaf).0);
    let mut next = member(&cluster, "next", "1m");
    let moved = next_start(&mut next).0;
    until("it says so", || deaf.stderr().contains("did not stop within --kill-after").then_some(()));
    deaf.kill();
    assert!(places.contains(&moved) && next_start(&mut next).0 != moved);
}

#[test]
fn a_killed_supervisor_ends_only_its_own_command_and_an_outage_only_interrupts_the_work() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let mut only = member(&cluster, "deaf", "200ms");
    let [(place, _, killed), (.., spared)] = [(); 2].map(|()| next_start(&mut only));
    kill_process(killed, Signal::KILL).expect("it runs");
    assert_eq!(next_start(&mut only).0, place);
    assert!(rustix::process::test_kill_process(spared).is_ok(), "{}", only.stderr());

    cluster.kill_all();
    until("the lease ends", || rustix::process::test_kill_process(spared).err());
    cluster.start_all();
    assert_ne!(next_start(&mut only).0, next_start(&mut only).0);
}
