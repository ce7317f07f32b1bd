//! A command under a lock at the terminal of a shell: keyboard, Ctrl-Z, `fg`, Ctrl-C and the background work as
//! without the wrapper.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use rustix::process::Signal;
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};

use crate::support::night::{followers, newest_cluster};
use crate::support::{Cluster, PATIENCE, Process, one_cluster, our_program, the_demo, until};

/// An interactive shell on a terminal of its own.
pub(crate) struct Shell {
    shell: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    unread: String,
}

impl Shell {
    pub(crate) fn start(cluster: &Cluster) -> Shell {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let keyboard = openpt(flags).expect("a terminal");
        unlockpt(&keyboard).expect("a terminal of ours");
        let terminal = File::from(ioctl_tiocgptpeer(&keyboard, flags).expect("its other side"));
        let keyboard = File::from(keyboard);
        // Its session is a new one, with this terminal.
        let mut command = Command::new("setsid");
        command.args(["--ctty", "--wait", "bash", "--norc", "--noprofile", "-i"]);
        command.env("PALISADE_ENDPOINTS", cluster.endpoints().join(","));
        command.env("P", our_program()).env("PS1", "ready> ").env("TERM", "dumb");
        command.stdin(Stdio::from(terminal.try_clone().expect("a descriptor")));
        command
            .stdout(Stdio::from(terminal.try_clone().expect("a descriptor")))
            .stderr(Stdio::from(terminal));
        let shell = command.spawn().expect("setsid(1) and bash(1)");
        let (out, screen) = channel();
        let mut reader = keyboard.try_clone().expect("a descriptor");
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            // An error says that nobody has the terminal any more.
            while let Ok(n @ 1..) = reader.read(&mut bytes) {
                if out.send(bytes[..n].to_vec()).is_err() {
                    break;
                }
            }
        });
        let mut shell = Shell { shell, keyboard, screen, unread: String::new() };
        shell.sees("ready> ");
        shell
    }

    pub(crate) fn types(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).expect("the terminal takes it");
    }

    /// Reads on until this is on the screen. Returns what stood before it.
    pub(crate) fn sees(&mut self, text: &str) -> String {
        while !self.unread.contains(text) {
            match self.screen.recv_timeout(PATIENCE) {
                Ok(bytes) => self.unread.push_str(&String::from_utf8_lossy(&bytes)),
                Err(e) => panic!("{e}: no {text:?} in: {}", self.unread),
            }
        }
        let at = self.unread.find(text).unwrap_or_default();
        let before = self.unread.drain(..at).collect();
        self.unread.drain(..text.len());
        before
    }

    /// Closes the terminal, as a dropped SSH connection does.
    pub(super) fn hang_up(&mut self) {
        // The echo of a key wakes the reader, which then finds nobody listening and closes its descriptor.
        self.screen = channel().1;
        self.types(" ");
        self.keyboard = File::open("/dev/null").expect("a device");
    }

    /// Waits for the prompt, and returns the status of what has ended.
    fn status(&mut self) -> String {
        self.sees("ready> ");
        self.types("echo st''atus:$?:\n");
        self.sees("status:");
        let status = self.sees(":");
        self.sees("ready> ");
        status
    }

    /// Runs a script under the lock k, which says "up" first. What is typed shows on the screen as well, so the
    /// scripts print no word as it stands in them.
    fn locks(&mut self, script: &str, behind: &str) {
        self.types(&format!("$P lock --advisory k -- sh -c 'echo u''p; {script}'{behind}\n"));
        self.sees("up\r\n");
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // A shell that has gone with a hang-up to its jobs leaves nothing behind.
        let _ = self.keyboard.write_all(b"\x03\nexit\nexit\n");
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

#[test]
fn the_keyboard_and_the_keys_for_stopping_and_ending_are_the_commands() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut shell = Shell::start(&cluster);
    shell.locks("read a; echo first:$a; read b; echo second:$b; exec sleep 1000", "");
    shell.types("one\n");
    shell.sees("first:one");
    shell.types("\x1a");
    shell.sees("Stopped");
    shell.sees("ready> ");
    shell.types("fg\n");
    // The shell has echoed what it runs.
    shell.sees("sleep 1000");
    shell.types("two\n");
    shell.sees("second:two");
    shell.types("\x03");
    shell.sees("ready> ");
    shell.types("echo status:$?\n");
    shell.sees("status:130");
    shell.sees("ready> ");

    // In the background it is stopped when it wants to read.
    shell.locks("read a; echo third:$a", " &");
    shell.types("until jobs | grep -q Stop; do sleep 0.05; done; echo no''w\n");
    shell.sees("now\r\n");
    shell.sees("ready> ");
    shell.types("fg\n");
    shell.sees("third:$a");
    shell.types("three\n");
    shell.sees("third:three");
    shell.sees("ready> ");

    // A command that never ran leaves the keyboard with the shell.
    shell.types("$P lock --advisory k -- /nonexistent; echo status:$?\n");
    shell.sees("status:127");
    shell.sees("ready> ");
}

#[test]
fn a_pager_behind_the_wrapper_has_the_keyboard_and_so_has_a_command_that_asks_for_it() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut shell = Shell::start(&cluster);
    // What stands behind the pipe reads its first line, and then the keyboard.
    let pager = "(read line; echo $line; read a < /dev/tty; echo pager:$a)";
    shell.types(&format!("$P lock --advisory k -- sh -c 'echo u''p; exec sleep 1000' | {pager}\n"));
    shell.sees("up\r\n");
    shell.types("one\n");
    shell.sees("pager:one");
    shell.types("\x03");
    shell.sees("ready> ");

    shell.types("$P lock --advisory k -- sh -c 'echo u''p >&2; read a < /dev/tty; echo command:$a' | cat\n");
    shell.sees("up\r\n");
    shell.types("two\n");
    shell.sees("command:two");
    shell.sees("ready> ");

    // First the command, then the pager.
    let script = "echo u''p >&2; read a < /dev/tty; echo $a; exec sleep 1000";
    shell.types(&format!("$P lock --advisory k -- sh -c '{script}' | {pager}\n"));
    shell.sees("up\r\n");
    shell.types("three\n");
    shell.sees("three\r\nthree\r\n");
    shell.types("four\n");
    shell.sees("pager:four");
    shell.types("\x03");
    shell.sees("ready> ");
    shell.types("$P --json describe k | grep -o 'holding.:0'\n");
    shell.sees("holding\":0");
}

#[test]
fn a_command_whose_output_the_shell_captures_can_ask_at_the_terminal() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut shell = Shell::start(&cluster);
    let (lock, other) = ("$P lock --advisory k --", "$P lock --advisory other --");
    let asks = "sh -c 'echo u''p >&2; read a < /dev/tty; echo $a'";
    let password = "sh -c 'exec < /dev/tty; stty -echo; echo u''p >&2; read a; stty echo; echo $a'";
    for line in [
        format!("{lock} {asks}"),
        format!("{lock} {password}"),
        format!("{lock} {other} {asks}"),
        // A picker behind a command that still runs keeps the keyboard.
        format!("{lock} yes | (read line; {asks})"),
    ] {
        shell.types(&format!("X=$({line}); echo go''t:$X:\n"));
        shell.sees("up\r\n");
        shell.types("word\n");
        shell.sees("got:");
        assert_eq!(shell.sees(":"), "word", "{line}");
        shell.sees("ready> ");
    }

    // The second command asks while the first has the keyboard, and gets it afterwards.
    let first = "sh -c 'stty echo < /dev/tty; echo; read a < /dev/tty'";
    shell.types(&format!("X=$({lock} {first} | (read line; {other} {asks})); echo go''t:$X:\n"));
    shell.sees("up\r\n");
    shell.types("one\ntwo\n");
    shell.sees("got:");
    assert_eq!(shell.sees(":"), "two");
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn nodes_and_demo_run_at_a_terminal_too_in_colour_where_it_is_wanted() {
    let _one = the_demo();
    let cluster = Cluster::start();
    let mut shell = Shell::start(&cluster);
    shell.types("TERM=xterm $P demo; echo status:$?\n");
    shell.sees("\x1b[1mWITH THE FENCE\x1b[0m");
    shell.sees("status:0");
    shell.sees("ready> ");
    // Its nodes write their log to this terminal.
    shell.types("NO_COLOR=1 TERM=xterm $P demo; echo status:$?\n");
    shell.sees("\r\nWITH THE FENCE\r\n");
    shell.sees("status:0");
}

#[test]
fn whoever_sits_at_a_terminal_is_told_what_is_waited_for_and_what_the_columns_are() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut holder =
        Process::start(&mut cluster.command(["lock", "--owner", "first comer", "--hold", "--advisory", "k"]));
    holder.line();
    let mut shell = Shell::start(&cluster);
    shell.types("$P lock --advisory k -- true\n");
    shell.sees("waiting for k, held by first comer, session ");
    shell.types("\x03");
    shell.sees("ready> ");
    shell.types("$P lock -q -w 1.5 --advisory k -- true; echo st''atus:$?\n");
    let said = shell.sees("status:1");
    assert!(!said.contains("waiting for"), "{said}");
    shell.sees("ready> ");

    shell.types("$P put there now\n");
    shell.sees("there exists until this command ends (press Ctrl-C to end it)");
    shell.types("\x03");
    shell.sees("ready> ");
    shell.types("$P ls there\n");
    shell.sees("none: `palisade set` creates a lasting (persistent) key, and `palisade put` creates");
    shell.sees("ready> ");
    shell.types("$P locks --held\n");
    shell.sees("KEY ");
    shell.sees("first comer");
    shell.sees("ready> ");
    shell.types("$P sessions\n");
    shell.sees("palisade sessions SESSION");
    shell.sees("ready> ");

    shell.types("$P status; echo e''nd\n");
    shell.sees("\r\n");
    let table = shell.sees("end\r\n");
    assert!(table.lines().count() >= 5 && table.lines().all(|line| line.chars().count() <= 100), "{table}");
    let id = format!(
        "cluster {} ",
        cluster.prints("palisade status | grep -o 'cluster [0-9a-f]*' | head -1 | cut -c9-").trim()
    );
    assert!(id.len() == 25 && table.contains(&id), "{id} is not in: {table}");
}

#[test]
fn status_begins_with_the_verdict_and_shows_all_members_and_every_list_fits() {
    let _one = one_cluster();
    let mut cluster = newest_cluster();
    let long = "long".repeat(100);
    let mut holder =
        cluster.spawn(&format!("palisade lock --resource {long} --owner {long} --of 2 --hold {long}"));
    holder.line();
    let mut put = cluster.spawn(&format!("palisade put --owner {long} {long} {long}"));
    put.line();
    cluster.prints(&format!("palisade once j{long} --slot {long} -- palisade note set {long}"));
    cluster.prints(&format!("palisade lock --advisory r -- true; palisade retire r --reason {long}"));
    let [asked, dead] = followers(&cluster);
    cluster.kill_node(dead);
    until("the news", || (cluster.metric(asked, "palisade_voters_up") == 2).then_some(()));
    let mut shell = Shell::start(&cluster);
    let mut shown = |line: &str| {
        shell.types(&format!("echo be''gin; $P {line}; echo e''nd\n"));
        shell.sees("begin\r\n");
        let text = shell.sees("end\r\n");
        assert!(text.lines().all(|line| line.chars().count() <= 100), "{line}: {text}");
        text
    };
    for list in ["locks", "locks --notes", "jobs", "pool list", "sessions", "resources", "ls", "acts"] {
        assert!(shown(list).contains("longlong"), "{list}");
    }
    let status = shown(&format!("--endpoints {} status", cluster.endpoint(asked)));
    assert!(status.starts_with("degraded: 2 of 3"), "{status}");
    for node in 1..=3 {
        let row = status.lines().find(|row| row.contains(&cluster.endpoint(node))).expect("a row");
        assert_eq!((row.contains(" down "), row.ends_with(" no")), (node == dead, node != dead), "{status}");
    }
}

#[test]
fn no_node_may_restart_while_another_hangs_though_the_leader_has_not_noticed() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let [other, hung] = followers(&cluster);
    let mut shell = Shell::start(&cluster);
    cluster.signal_node(hung, Signal::STOP);
    shell.types("$P status; echo e''nd\n");
    let status = shell.sees("end\r\n");
    let row =
        status.lines().find(|row| row.contains(&format!("  {}  ", cluster.endpoint(other)))).expect("a row");
    assert!(!row.ends_with(" yes"), "{status}");
}

#[test]
fn a_backup_that_is_read_slowly_shows_its_progress() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    cluster.prints("palisade backup saved");
    let mut shell = Shell::start(&cluster);
    let (go, saved) = (cluster.path("go"), cluster.path("saved"));
    shell.types(&format!(
        "(until [ -e {} ]; do sleep 0.02; done; cat {}) | $P backup --verify -\n",
        go.display(),
        saved.display()
    ));
    shell.sees("verify: 0 MiB read (");
    cluster.prints("touch go");
    shell.sees("\x1b[K-: can be restored");
}

#[test]
fn ctrl_c_stops_the_script_around_a_lock_and_a_status_of_130_does_not() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut holder = Process::start(&mut cluster.command(["lock", "--hold", "--advisory", "taken"]));
    holder.line();
    let mut shell = Shell::start(&cluster);
    let runs = r#"sh -c "echo u''p; exec sleep 1000""#;
    for (rest, sign) in [
        (format!("k -- {runs}"), "up\r\n"),
        (format!("k -- {runs} | cat"), "up\r\n"),
        (format!("k -- $P lock --advisory inner -- {runs}"), "up\r\n"),
        ("taken -- true".to_owned(), "waiting for taken"),
    ] {
        shell.types(&format!("bash -c '$P lock --advisory {rest}; exit 7'\n"));
        shell.sees(sign);
        shell.types("\x03");
        assert_eq!(shell.status(), "130", "{rest}");
    }
    shell.types("bash -c '$P lock -n --advisory k -- sh -c \"exit 130\"; echo ne''xt:$?'\n");
    shell.sees("next:130");
}

const LOCK: &str = "$P lock --advisory k --";
const TWO_LOCKS: &str = "$P lock --advisory k -- $P lock --advisory inner --";

#[test]
fn only_ctrl_c_stops_the_script_whatever_the_command_does_as_under_flock() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut shell = Shell::start(&cluster);
    shell.types("export KILLED='kill -INT $$' TRAPS='trap \"exit ${END:-130}\" INT; echo u\"\"p; while :; do sleep 0.1; done'\n");
    shell.sees("ready> ");
    for caller in ["bash", "sh"] {
        for wrapper in ["flock -s $P", LOCK, TWO_LOCKS] {
            shell.types(&format!("{caller} -c '{wrapper} sh -c \"$KILLED\"; exit $(($? + 7))'\n"));
            assert_eq!(shell.status(), "137", "{caller}, {wrapper}");
            for before in ["", "true |"] {
                shell.types(&format!("{caller} -c '{before} {wrapper} sh -c \"$TRAPS\"; exit 7'\n"));
                shell.sees("up\r\n");
                shell.types("\x03");
                assert_eq!(shell.status(), "130", "{caller}, {before} {wrapper}");
            }
        }
    }

    // A command that handles the key keeps its status.
    shell.types(&format!("END=3 bash -c '{LOCK} sh -c \"$TRAPS\"; exit $(($? + 7))'\n"));
    shell.sees("up\r\n");
    shell.types("\x03");
    assert_eq!(shell.status(), "10");

    // A script between two locks stops too, also if the outer one has kept the keyboard.
    for before in ["", "true |"] {
        let script = "$P lock --advisory inner -- sh -c \"$TRAPS\"; echo ne\"\"xt";
        shell.types(&format!("{before} {LOCK} bash -c '{script}'\n"));
        shell.sees("up\r\n");
        shell.types("\x03");
        assert!(!shell.sees("ready> ").contains("next"), "{before}");
    }

    // The witness is not waited for, and neither is fooled nor missed when its group is signalled.
    for (job, status) in [("true", "7"), ("kill -INT 0", "137"), ("kill -KILL 0", "144")] {
        shell.types(&format!(
            "sh -c '$P lock --kill-after 1h --advisory k -- sh -c \"{job}\"; exit $(($? + 7))'\n"
        ));
        assert_eq!(shell.status(), status, "{job}");
    }
}

#[test]
fn ctrl_c_fails_a_job_and_stops_the_script_unless_the_command_has_handled_it() {
    let _one = one_cluster();
    let cluster = newest_cluster();
    let mut shell = Shell::start(&cluster);
    shell.types("export HANDLES='trap \"exit 0\" INT; echo u\"\"p; while :; do sleep 0.1; done'\n");
    shell.sees("ready> ");
    // It says "up" when the wrapper has taken the keyboard back.
    shell.types("export LEAVES='(while [ $(cut -d\" \" -f8 /proc/self/stat) = $$ ]; do :; done; echo u\"\"p; sleep 1000) &'\n");
    shell.sees("ready> ");
    for (before, job, status) in [("", "HANDLES", "137"), ("true |", "HANDLES", "137"), ("", "LEAVES", "130")]
    {
        shell
            .types(&format!("bash -c '{before} $P once j --slot s -- sh -c \"${job}\"; exit $(($? + 7))'\n"));
        shell.sees("up\r\n");
        shell.types("\x03");
        assert_eq!(shell.status(), status, "{before} {job}");
        let run = cluster.object("jobs");
        assert_eq!((&run["state"], &run["tries"]), (&"failed".into(), &0.into()), "{before} {job}");
    }
}

#[test]
fn a_command_in_a_substitution_does_not_wait_for_the_keyboard_of_another_job() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut shell = Shell::start(&cluster);
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    shell.types(&format!("cd {}; mkfifo go\n", dir.path().display()));
    shell.sees("ready> ");
    let asks = "read a < /dev/tty; echo re\"\"ad:$?";
    for wrapper in ["flock -s $P", LOCK, TWO_LOCKS] {
        // bash leaves SIGTTIN ignored only for the last command.
        for after in ["", "; true"] {
            shell
                .types(&format!("sh -c 'echo > go; cat $0' <(read < go; {wrapper} sh -c '{asks}'{after})\n"));
            shell.sees("read:1");
            shell.sees("ready> ");
        }
    }

    // The other job begins when the command runs already.
    for wrapper in [LOCK, TWO_LOCKS] {
        let substitution = format!("<({wrapper} sh -c 'echo; read a < go; {asks}'; echo en''d:$?)");
        shell.types(&format!("{{ read; sh -c 'echo > go; cat'; }} < {substitution}\n"));
        shell.sees("another job was using the terminal");
        shell.sees("end:71");
        shell.sees("ready> ");
        shell.types("$P lock -n --advisory k -- true\n");
        assert_eq!(shell.status(), "0");
    }
}
