//! Where the threads of a node run, and what the node does when a socket core stands still.

use std::path::{Path, PathBuf};
use std::process::Command;

use palisade_tuning::Topology;

use crate::cluster::forming::until_says;
use crate::support::sys::stop_thread;
use crate::support::{
    Process, finish, format_alone, note, one_cluster, our_program, palisade, program, until,
};

/// A node alone with these settings, a holder of a lock, and the node's port.
fn holding(dir: &Path, settings: &str) -> (Process, Process, u16) {
    holding_by(palisade(), dir, settings)
}

/// The same, with the command that runs `palisade` for the node.
fn holding_by(mut command: Command, dir: &Path, settings: &str) -> (Process, Process, u16) {
    let (endpoint, file) = (format_alone(dir), dir.join("palisade.toml"));
    let text = std::fs::read_to_string(&file).expect("format wrote it");
    std::fs::write(file, format!("{settings}\n{text}")).expect("a configuration");
    command.env_remove("PALISADE_SOCKET_CORES").env_remove("PALISADE_HTTP_THREADS");
    let node = Process::start(command.arg("serve").arg(dir));
    let words = "--timeout 30s lock --advisory --ttl 3s --hold k".split(' ');
    let mut holder = Process::start(palisade().args(["--endpoints", &endpoint]).args(words));
    holder.line();
    (node, holder, endpoint.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("a port"))
}

/// A field of the status of the node's first thread with this name.
pub(crate) fn of_thread(node: &Process, name: &str, field: &str) -> String {
    let tasks = PathBuf::from(format!("/proc/{}/task", node.pid().as_raw_nonzero()));
    until(name, || {
        let mut all = tasks
            .read_dir()
            .ok()?
            .flatten()
            .flat_map(|task| std::fs::read_to_string(task.path().join("status")));
        let status = all.find(|status| status.starts_with(&format!("Name:\t{name}\n")))?;
        status.lines().find_map(|line| Some(line.strip_prefix(field)?.strip_prefix(":\t")?.to_owned()))
    })
}

#[test]
fn each_core_runs_on_its_cpu_and_other_threads_anywhere() {
    let Some(&[first, second]) = Topology::of_host().unwrap().cores.first_chunk() else {
        return note("SKIPPED: pinning needs two CPUs");
    };
    let (_one, dir) = (one_cluster(), tempfile::tempdir().unwrap());
    let settings = format!("cores = [{second}, {first}]\nsocket_cores = 2\nspin_us = 50");
    let (node, _holder, port) = holding(&dir.path().join("node"), &settings);
    let cpus = |name| of_thread(&node, name, "Cpus_allowed_list");
    assert_eq!((cpus("palisade"), cpus("core-1")), (second.to_string(), first.to_string()));
    assert!(cpus("core-2").contains([',', '-']) && cpus("core-2") == cpus("signals"));
    let started = format!("socket_cores=2 pinned_to=[{second}, {first}] spin_us=50");
    until("the log names the cores", || node.stderr().contains(&started).then_some(()));
    until_says(port, "/metrics", "palisade_executor_heartbeat_age_seconds{core=\"2\"}");
}

/// Runs `palisade` in a mount namespace in which it sees the CPUs 0 to 7, without SMT, NUMA or a quota.
fn on_eight_cpus(dir: &Path) -> Command {
    let script = r#"echo 'Cpus_allowed_list: 0-7' > status && : > cgroup && mount --bind status /proc/$$/status &&
        mount --bind cgroup /proc/$$/cgroup && mount -t tmpfs none /sys/devices/system && exec "$0" "$@""#;
    let mut command = program("unshare");
    command.current_dir(dir).args(["-m", "sh", "-c", script, our_program()]);
    command
}

#[test]
fn with_auto_no_other_thread_runs_on_the_cpu_of_consensus() {
    let (_one, dir, real) = (one_cluster(), tempfile::tempdir().unwrap(), Topology::of_host().unwrap().cores);
    if !real.starts_with(&[0, 1]) || finish(on_eight_cpus(dir.path()).arg("--version")).code != Some(0) {
        return note("SKIPPED: describing a host needs the CPUs 0 and 1, and a mount namespace");
    }
    let settings = "cores = \"auto\"\nhttp = \"unix:http.sock\"";
    let (node, _holder, _) = holding_by(on_eight_cpus(dir.path()), &dir.path().join("node"), settings);
    for line in ["socket_cores=2 pinned_to=[1, 2, 3]", "threads=4 pinned_to=[4, 5, 6, 7]"] {
        until(line, || node.stderr().contains(line).then_some(()));
    }
    for (name, cpu) in [("palisade", 1), ("core-2", 3), ("http", 4), ("http-3", 7)] {
        let is_placed =
            || of_thread(&node, name, "Cpus_allowed_list") == cpu.to_string() || !real.contains(&cpu);
        until(name, || is_placed().then_some(()));
    }
    let tasks = std::fs::read_dir(format!("/proc/{}/task", node.pid().as_raw_nonzero())).unwrap();
    let mut on_cpu_1 = Vec::new();
    for status in tasks.flatten().flat_map(|task| std::fs::read_to_string(task.path().join("status"))) {
        let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
        let lowest = field("Cpus_allowed:").chars().last().unwrap().to_digit(16).unwrap();
        // The kernel places the workers of io_uring itself.
        if lowest & 2 != 0 && !field("Name:").starts_with("iou-") {
            on_cpu_1.push(field("Name:").to_owned());
        }
    }
    assert_eq!(on_cpu_1, ["palisade"]);
}

#[test]
fn a_socket_core_that_stands_still_expires_no_session_and_ends_its_node() {
    let (_one, dir) = (one_cluster(), tempfile::tempdir().unwrap());
    let (mut node, _holder, port) = holding(&dir.path().join("node"), "socket_cores = 1");
    let thread = of_thread(&node, "core-1", "Pid").parse().unwrap();
    // The node can be waited for only when its tracer has ended.
    let trace = move || {
        stop_thread(thread)?;
        until_says(port, "/healthz", "core 1 is stalled");
        until("the node gives up", || node.stderr().contains("core 1 has not run").then_some(()));
        std::io::Result::Ok(node)
    };
    node = match std::thread::spawn(trace).join().unwrap() {
        Ok(node) => node,
        Err(error) => return note(&format!("SKIPPED: no thread can be stopped by ptrace: {error}")),
    };
    assert_eq!(node.wait().code(), Some(75));
    let said = node.stderr();
    assert!(!said.split("core 1 has not run").next().unwrap().contains("a session ended"), "{said}");
}
