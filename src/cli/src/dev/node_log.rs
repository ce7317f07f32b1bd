//! Where the nodes of `dev` and `demo` log: to a file each, or to our stderr, where each line says whose it is.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use palisade_os::stdio;
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::Child;
use tokio::task::JoinSet;

/// A file that is longer when its node starts is begun anew.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// So many of its last lines are shown when a node ends by itself.
const LAST_LINES: usize = 5;
/// How long the last words of a node may take once it has ended: what it has left running may hold the pipe.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// Where nodes log.
#[derive(Clone, Debug)]
pub(crate) enum Logs {
    /// Each to its file, as its configuration says.
    Files,
    /// All to our stderr, with this filter.
    Here(String),
}

/// What one run of a node says.
pub(crate) enum NodeOutput {
    File { path: PathBuf, from: u64 },
    Here { node: u32, lines: JoinSet<()> },
}

impl Logs {
    /// Directs what a process is about to say, of which nothing is for our stdout.
    pub(crate) fn direct(&self, command: &mut Command, node: u32, path: &Path) -> io::Result<NodeOutput> {
        match self {
            Logs::Files => {
                let file = File::options().create(true).append(true).open(path)?;
                if file.metadata()?.len() > FILE_BYTES_MAX {
                    file.set_len(0)?;
                }
                let from = file.metadata()?.len();
                command.stdout(file.try_clone()?).stderr(file);
                Ok(NodeOutput::File { path: path.to_owned(), from })
            }
            Logs::Here(filter) => {
                command.args(["--log", filter]).stdout(Stdio::piped()).stderr(Stdio::piped());
                Ok(NodeOutput::Here { node, lines: JoinSet::new() })
            }
        }
    }
}

impl NodeOutput {
    /// Passes on what the process says from now on, if that is to be seen here.
    pub(crate) fn follow(&mut self, child: &mut Child) {
        if let NodeOutput::Here { node, lines } = self {
            let node = *node;
            if let Some(out) = child.stdout.take() {
                lines.spawn(pass_on(node, out));
            }
            if let Some(err) = child.stderr.take() {
                lines.spawn(pass_on(node, err));
            }
        }
    }

    /// The process has ended: waits until all is passed on that is to be seen here.
    pub(crate) async fn drain(&mut self) {
        if let NodeOutput::Here { lines, .. } = self {
            let all = async { while lines.join_next().await.is_some() {} };
            let _ = tokio::time::timeout(LAST_WORDS, all).await;
        }
    }

    /// The process has ended by itself: shows its last words where they are not here already.
    pub(crate) fn show_end(&self, node: u32) {
        // What cannot be read is not there to be shown.
        if let NodeOutput::File { path, from } = self {
            last_lines(path, *from).unwrap_or_default().iter().for_each(|line| say(node, line));
        }
    }
}

fn say(node: u32, line: &str) {
    stdio::say(format!("node {node} | {line}"));
}

/// Whole lines, each in one piece.
async fn pass_on(node: u32, from: impl AsyncRead + Unpin) {
    let mut from = BufReader::new(from);
    let mut line = Vec::new();
    while let Ok(1..) = from.read_until(b'\n', &mut line).await {
        say(node, String::from_utf8_lossy(&line).trim_end_matches('\n'));
        line.clear();
    }
}

fn last_lines(path: &Path, from: u64) -> io::Result<Vec<String>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(LAST_LINES)..].iter().map(|&line| line.to_owned()).collect())
}
