//! The clients, and how their drivers are started.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::support::{note, program};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Language {
    PythonSync,
    PythonAio,
    Node,
    Go,
}

pub(super) fn in_tree(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Whether this line, a program with its arguments, succeeds. If not, it says what is SKIPPED.
pub(super) fn is_installed(line: &[&str], what: &str) -> bool {
    let is_there = program(line[0]).args(&line[1..]).output().is_ok_and(|end| end.status.success());
    if !is_there {
        note(&format!("SKIPPED: tests of the clients need {what}"));
    }
    is_there
}

/// Runs a command that must succeed. It has no deadline, because compilers take their time.
pub(super) fn succeeds(command: &mut Command) -> String {
    let end = command.output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    let said = String::from_utf8_lossy(&[end.stdout, end.stderr].concat()).into_owned();
    assert!(end.status.success(), "{command:?}: {}\n{said}", end.status);
    said
}

impl Language {
    const ALL: [Language; 4] = [Language::PythonSync, Language::PythonAio, Language::Node, Language::Go];

    pub(super) fn installed() -> Vec<Language> {
        Language::ALL.into_iter().filter(|language| language.is_ready()).collect()
    }

    /// Whether its tools are installed. The first call builds the driver.
    pub(super) fn is_ready(self) -> bool {
        static READY: [OnceLock<bool>; Language::ALL.len()] = [const { OnceLock::new() }; _];
        *READY[self as usize].get_or_init(|| match self {
            Language::PythonSync | Language::PythonAio => is_installed(
                &["python3", "-c", "import sys; sys.exit(sys.version_info < (3, 10))"],
                "Python 3.10",
            ),
            Language::Node => is_installed(&["npm", "--version"], "Node and npm") && build_node_client(),
            Language::Go => is_installed(&["go", "version"], "Go") && build_go_driver(),
        })
    }

    pub(super) fn driver(self) -> Command {
        let script = |interpreter, path, arguments: &[&str]| {
            let mut command = program(interpreter);
            command.arg(in_tree(path)).args(arguments);
            command
        };
        match self {
            Language::PythonSync => script("python3", "net/python/tests/driver.py", &["sync"]),
            Language::PythonAio => script("python3", "net/python/tests/driver.py", &["aio"]),
            Language::Node => script("node", "net/node/test/driver.mjs", &[]),
            Language::Go => program(go_driver()),
        }
    }
}

fn build_node_client() -> bool {
    let has_tools = in_tree("node_modules/typescript").exists();
    if has_tools {
        succeeds(program("npm").args(["run", "prepare"]).current_dir(in_tree(".")));
    } else {
        note("SKIPPED: tests of the client for Node need `npm ci`");
    }
    has_tools
}

fn go_driver() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("go-driver")
}

fn build_go_driver() -> bool {
    let mut build = program("go");
    build.args(["build", "-buildvcs=false", "-o"]).arg(go_driver()).arg("./internal/driver");
    succeeds(build.current_dir(in_tree("net/go")));
    true
}
