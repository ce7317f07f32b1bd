//! Shell lines against a cluster, with this build as `palisade` and the cluster's directory to write in.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::support::{Cluster, Process, finish, our_program, program, until};

impl Cluster {
    pub(crate) fn shell(&self, script: &str) -> Command {
        let ours = Path::new(our_program()).parent().expect("a directory");
        let path = format!("{}:{}", ours.display(), std::env::var("PATH").expect("a PATH"));
        // To search a changed PATH for the program, the standard library would fork this large process.
        let mut command = program("/bin/sh");
        command.arg0("sh").args(["-c", script]).current_dir(self.path("."));
        command.env("PATH", path).env("PALISADE_ENDPOINTS", self.endpoints().join(","));
        command
    }

    /// Starts one command, in place of the shell.
    pub(crate) fn spawn(&self, line: &str) -> Process {
        Process::start(&mut self.shell(&format!("exec {line}")))
    }

    /// The stdout of a script that must succeed.
    #[track_caller]
    pub(crate) fn prints(&self, script: &str) -> String {
        let end = finish(&mut self.shell(&format!("set -e; {script}")));
        assert_eq!(end.code, Some(0), "{script}: {}\n{}", end.stdout, end.stderr);
        end.stdout
    }

    /// The one object that a command prints with `--json`.
    #[track_caller]
    pub(crate) fn object(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.prints(&format!("palisade --json {arguments}"))).expect("JSON")
    }

    /// Runs a script that must end with this status, these words on stderr, and nothing on stdout.
    #[track_caller]
    pub(crate) fn ends(&self, script: &str, status: i32, words: &str) {
        let end = finish(&mut self.shell(script));
        assert_eq!((end.code, &*end.stdout), (Some(status), ""), "{script}: {}", end.stderr);
        has(&end.stderr, words);
    }

    /// Waits until all three nodes of an idle cluster have applied every confirmed write. Before that, a new watch may
    /// begin at a follower that lacks the write. `credentials` are options for `palisade status`.
    pub(crate) fn until_applied(&self, credentials: &str) {
        until("all nodes have applied the same log", || {
            let status = self.prints(&format!("palisade {credentials} --json status || true"));
            let applied: Vec<u64> = status
                .lines()
                .filter_map(|line| serde_json::from_str::<Value>(line).ok()?["applied"].as_u64())
                .collect();
            // The lines are sorted by shard.
            let are_equal = applied.chunks(3).all(|shard| shard.iter().all(|index| *index == shard[0]));
            (applied.len() == 3 * usize::from(self.shards) && are_equal).then_some(())
        });
    }

    pub(crate) fn until_waiting(&self, key: &str, count: u32) {
        until("the queue", || (self.object(&format!("describe {key}"))["waiting"] == count).then_some(()));
    }
}

/// Waits in a command until the test has made the file `go`.
pub(crate) const UNTIL_GO: &str = "until [ -e go ]; do sleep 0.02; done";

#[track_caller]
pub(crate) fn has(text: &str, words: &str) {
    assert!(text.contains(words), "{words:?} is not in: {text}");
}

/// The next line that has these words.
pub(crate) fn line_with(process: &mut Process, words: &str) -> String {
    until(words, || Some(process.line()).filter(|line| line.contains(words)))
}
