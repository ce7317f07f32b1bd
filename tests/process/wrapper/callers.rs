//! Every caller against every event on a real pseudo-terminal, under `flock` and under `palisade lock`.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use rustix::process::{Pid, Signal, kill_process};

use super::terminal::Shell;
use crate::support::requirements::installed;
use crate::support::{Cluster, marked, one_cluster, until, until_state};

const MARK: &str = "TEST_CALLERS_MARK";

/// The command handles each signal and exits with a status of its own, so its caller cannot tell from the status. It
/// starts no process, and waits for a line from the test. The work called `next` comes after the others.
const WORK: &str = r#"[ "$1" != next ] || { echo next >> log; exit; }
end() { trap '' INT HUP TERM; echo "$1" >> log; exit 20; }
trap 'end interrupted' INT; trap 'end hung-up' HUP; trap 'end terminated' TERM
exec 3< go; echo $$ >> commands; read line <&3; echo finished >> log
"#;
const FILES: [(&str, &str); 4] = [
    ("work", WORK),
    ("wrap", "echo $$ >> wrappers; exec $WRAPPER sh work $1\n"),
    ("script", "sh wrap a; sh work next\n"),
    ("Makefile", "next: a b\n\t@sh work next\na b:\n\t@sh wrap $@\n"),
];

const PROMPT: Caller = Caller { line: "sh wrap a", commands: 1 };
const SCRIPT: Caller = Caller { line: "sh script", commands: 1 };
const XARGS: Caller = Caller { line: "xargs -P2 -n1 sh wrap <<< 'a b next'", commands: 2 };
const MAKE: Caller = Caller { line: "make -j2", commands: 2 };
const CRON: Caller = Caller { line: "setsid -w sh script < /dev/null", commands: 1 };

#[derive(Clone, Copy, Debug)]
struct Caller {
    line: &'static str,
    /// How many commands it runs concurrently.
    commands: usize,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    CtrlC,
    /// Followed by `fg`.
    CtrlZ,
    HangUp,
    /// SIGSTOP and then SIGCONT for the commands.
    Stop,
    /// SIGKILL for the wrappers.
    Kill,
}

/// What is logged under `flock`, and under `palisade lock` where that differs. The manual lists the differences.
const TABLE: [(Caller, Event, &str, Option<&str>); 22] = [
    (PROMPT, Event::CtrlC, "interrupted", None),
    (PROMPT, Event::CtrlZ, "finished", None),
    (PROMPT, Event::HangUp, "hung-up", None),
    (PROMPT, Event::Stop, "finished", None),
    (PROMPT, Event::Kill, "finished", Some("terminated")),
    (SCRIPT, Event::CtrlC, "interrupted", Some("interrupted next")),
    (SCRIPT, Event::CtrlZ, "finished next", None),
    (SCRIPT, Event::HangUp, "hung-up", None),
    (SCRIPT, Event::Stop, "finished next", None),
    (SCRIPT, Event::Kill, "finished next", Some("next terminated")),
    (XARGS, Event::CtrlC, "interrupted interrupted", None),
    (XARGS, Event::CtrlZ, "finished finished next", None),
    (XARGS, Event::HangUp, "hung-up hung-up", None),
    (XARGS, Event::Stop, "finished finished next", None),
    (XARGS, Event::Kill, "finished finished", Some("terminated terminated")),
    (MAKE, Event::CtrlC, "interrupted interrupted", None),
    (MAKE, Event::CtrlZ, "finished finished next", None),
    (MAKE, Event::HangUp, "hung-up hung-up", None),
    (MAKE, Event::Stop, "finished finished next", None),
    (MAKE, Event::Kill, "finished finished", Some("terminated terminated")),
    (CRON, Event::Stop, "finished next", None),
    (CRON, Event::Kill, "finished next", Some("next terminated")),
];

/// One caller in a shell and a directory of its own.
struct Scene {
    shell: Shell,
    dir: PathBuf,
    go: File,
    commands: Vec<Pid>,
    wrappers: Vec<Pid>,
}

impl Scene {
    /// Returns when all commands wait for their line.
    fn start(cluster: &Cluster, name: &str, wrapper: &str, caller: Caller) -> Scene {
        let dir = cluster.path(name);
        std::fs::create_dir(&dir).expect("a directory");
        for (name, text) in FILES {
            std::fs::write(dir.join(name), text).expect("a file");
        }
        cluster.prints(&format!("mkfifo {name}/go"));
        let go = File::options().read(true).write(true).open(dir.join("go")).expect("a pipe");
        let mut shell = Shell::start(cluster);
        shell.types(&format!("cd {}; unset HISTFILE MAKEFLAGS\n", dir.display()));
        shell.sees("ready> ");
        shell.types(&format!("{MARK}={} WRAPPER=\"{wrapper}\" {}\n", dir.display(), caller.line));
        let [commands, wrappers] = ["commands", "wrappers"].map(|file| {
            until(file, || {
                let text = std::fs::read_to_string(dir.join(file)).ok()?;
                let pids: Vec<Pid> =
                    text.lines().filter_map(|line| Pid::from_raw(line.parse().ok()?)).collect();
                (pids.len() == caller.commands).then_some(pids)
            })
        });
        commands.iter().for_each(|pid| until_state(*pid, "S"));
        Scene { shell, dir, go, commands, wrappers }
    }

    fn let_finish(&mut self) {
        self.go.write_all(b"\n\n").expect("room in the pipe");
    }

    fn running(&self) -> Vec<Pid> {
        marked(MARK, &self.dir.display().to_string())
    }

    /// Returns the sorted log, once everything has ended.
    fn play(mut self, event: Event, survives_wrapper: bool) -> String {
        let signal =
            |pids: &[Pid], signal| pids.iter().for_each(|pid| kill_process(*pid, signal).expect("it runs"));
        match event {
            Event::CtrlC => self.shell.types("\x03"),
            Event::CtrlZ => {
                self.shell.types("\x1a");
                self.shell.sees("Stopped");
                self.shell.sees("ready> ");
                self.commands.iter().chain(&self.wrappers).for_each(|pid| until_state(*pid, "T"));
                self.shell.types("fg\n");
                self.let_finish();
            }
            Event::HangUp => self.shell.hang_up(),
            Event::Stop => {
                signal(&self.commands, Signal::STOP);
                self.commands.iter().for_each(|pid| until_state(*pid, "T"));
                signal(&self.commands, Signal::CONT);
                self.let_finish();
            }
            Event::Kill => {
                signal(&self.wrappers, Signal::KILL);
                if survives_wrapper {
                    self.let_finish();
                }
            }
        }
        let what = format!("everything in {} has ended", self.dir.display());
        until(&what, || self.running().is_empty().then_some(()));
        let log = std::fs::read_to_string(self.dir.join("log")).unwrap_or_default();
        let mut lines: Vec<&str> = log.lines().collect();
        lines.sort_unstable();
        lines.join(" ")
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        for pid in self.running() {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

const LOCK: &str = "$P lock --shared --advisory k --";

#[test]
fn every_caller_meets_every_event_as_under_flock_except_where_the_manual_says() {
    if !installed(&["flock", "xargs", "make"]) {
        return;
    }
    let _one = one_cluster();
    let cluster = Cluster::start();
    for (row, (caller, event, flock, different)) in TABLE.into_iter().enumerate() {
        let scene = Scene::start(&cluster, &format!("flock-{row}"), "flock -s work", caller);
        assert_eq!(scene.play(event, true), flock, "flock, {caller:?}, {event:?}");
        let scene = Scene::start(&cluster, &format!("palisade-{row}"), LOCK, caller);
        assert_eq!(scene.play(event, false), different.unwrap_or(flock), "palisade, {caller:?}, {event:?}");
    }
}

#[test]
fn a_job_that_a_stop_has_suspended_goes_on_when_its_command_is_continued() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut scene = Scene::start(&cluster, "suspended", LOCK, SCRIPT);
    kill_process(scene.commands[0], Signal::STOP).expect("it runs");
    scene.shell.sees("Stopped");
    assert_eq!(scene.play(Event::Stop, false), "finished next");
}

#[test]
fn ctrl_z_has_no_effect_where_no_shell_could_continue_the_job() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut shell = Shell::start(&cluster);
    // The wrapper then leads the session, as under `ssh -t`.
    shell.types(&format!("exec {LOCK} sh -c 'echo u\"\"p; read a; echo got:$a'\n"));
    shell.sees("up\r\n");
    shell.types("\x1aword\n");
    shell.sees("got:word");
}
