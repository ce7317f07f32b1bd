//! Nodes that are stopped and started one by one: each formatted and served by itself, since
//! `palisade dev` starts a node again as soon as it ends.

use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal};

use crate::cluster::{self, palisade_path, refuse_memory};
use crate::error::BenchError;
use crate::options::Target;
use crate::tls::{self, Secured};
use crate::{host, scrape, sys};

/// How long a node may take to stop.
const STOP_TIME: Duration = Duration::from_secs(15);
/// Between two looks at a process that ends.
const POLL: Duration = Duration::from_millis(2);
/// A node's configuration, in its directory.
const CONFIG: &str = "palisade.toml";
/// Where glibc reads how its allocator is to behave; huge pages for tables, as `palisade dev` asks for.
const MALLOC_TUNABLES: (&str, &str) = ("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1");

/// The nodes of a run, some of which run. Dropping it ends them.
pub(crate) struct Nodes {
    palisade: PathBuf,
    dir: PathBuf,
    port: u16,
    processes: Vec<Option<Child>>,
    /// The directory is removed at the end: nobody named it.
    is_scratch: bool,
}

impl Nodes {
    /// Formats so many; none of them runs. A directory that was named must not hold nodes already.
    pub(crate) fn format(nodes: usize, target: &Target) -> Result<Nodes, BenchError> {
        let palisade = palisade_path(target.palisade.as_deref())?;
        let dir = match &target.dir {
            Some(dir) => dir.clone(),
            None => cluster::scratch_dir()?,
        };
        fs::create_dir_all(&dir).map_err(|e| BenchError::io(dir.display(), e))?;
        let is_scratch = target.dir.is_none();
        let processes = (0..nodes).map(|_| None).collect();
        let made = Nodes { palisade, dir, port: target.port, processes, is_scratch };
        refuse_memory(&made.dir)?;
        for node in 0..nodes {
            made.format_one(node)?;
        }
        Ok(made)
    }

    fn format_one(&self, node: usize) -> Result<(), BenchError> {
        let peers: Vec<String> =
            self.endpoints().iter().enumerate().map(|(n, at)| format!("{}={at}", n + 1)).collect();
        let mut command = Command::new(&self.palisade);
        command.args(["format", "--cluster", "bench", "--node", &(node + 1).to_string()]);
        command.args(["--peers", &peers.join(",")]).arg(self.node_dir(node));
        let end = command.output().map_err(|e| BenchError::io(self.palisade.display(), e))?;
        match end.status.success() {
            true => Ok(()),
            false => Err(BenchError::Cluster(String::from_utf8_lossy(&end.stderr).trim().to_owned())),
        }
    }

    /// Writes these lines in front of what `format` wrote into every node's configuration, in place of
    /// those of the last call.
    pub(crate) fn configure(&self, settings: &str) -> Result<(), BenchError> {
        self.configure_each(|_| settings.to_owned())
    }

    /// Makes certificates, and configures the nodes to require them.
    pub(crate) fn secure(&self) -> Result<Secured, BenchError> {
        self.configure_each(|node| {
            let [trusted, own, key] = tls::files(&tls::node_dir(Path::new(".."), node));
            format!(
                "tls = \"require\"\ntls_authorities = {trusted:?}\n\
                 tls_certificate = {own:?}\ntls_key = {key:?}"
            )
        })?;
        Secured::issue(&self.dir, self.processes.len())
    }

    fn configure_each(&self, settings: impl Fn(usize) -> String) -> Result<(), BenchError> {
        const MARK: &str = "# set by the benchmark above\n";
        for node in 0..self.processes.len() {
            let path = self.node_dir(node).join(CONFIG);
            let fail = |e| BenchError::io(path.display(), e);
            let text = fs::read_to_string(&path).map_err(fail)?;
            let own = text.split_once(MARK).map_or(text.as_str(), |(_, own)| own);
            fs::write(&path, format!("{}\n{MARK}{own}", settings(node))).map_err(fail)?;
        }
        Ok(())
    }

    /// Starts a node that does not run. Call from the main thread: the node ends with the thread that started it.
    pub(crate) fn start(&mut self, node: usize) -> Result<(), BenchError> {
        let path = self.dir.join(format!("node-{}.log", node + 1));
        let log = OpenOptions::new().create(true).append(true).open(&path);
        let log: File = log.map_err(|e| BenchError::io(path.display(), e))?;
        let mut command = Command::new(&self.palisade);
        command.arg("serve").arg(self.node_dir(node));
        if std::env::var_os(MALLOC_TUNABLES.0).is_none() {
            command.env(MALLOC_TUNABLES.0, MALLOC_TUNABLES.1);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        sys::stop_with_parent(&mut command);
        let process = command.spawn().map_err(|e| BenchError::io(self.palisade.display(), e))?;
        self.processes[node] = Some(process);
        Ok(())
    }

    /// Ends a node with SIGKILL.
    pub(crate) fn kill(&mut self, node: usize) {
        if let Some(mut process) = self.processes[node].take() {
            // It may have ended by itself.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Asks a node to stop and waits for its end.
    pub(crate) fn stop(&mut self, node: usize) -> Result<(), BenchError> {
        let Some(mut process) = self.processes[node].take() else { return Ok(()) };
        if let Some(pid) = Pid::from_raw(process.id().cast_signed()) {
            // It may have ended by itself.
            let _ = rustix::process::kill_process(pid, Signal::TERM);
        }
        let deadline = Instant::now() + STOP_TIME;
        while matches!(process.try_wait(), Ok(None)) {
            if Instant::now() >= deadline {
                let _ = process.kill();
                let _ = process.wait();
                return Err(BenchError::Cluster(format!("node {} does not stop", node + 1)));
            }
            thread::sleep(POLL);
        }
        Ok(())
    }

    /// The process of a node that runs.
    pub(crate) fn pid(&self, node: usize) -> Result<u32, BenchError> {
        let process = self.processes[node].as_ref();
        process.map(Child::id).ok_or_else(|| BenchError::Cluster(format!("node {} does not run", node + 1)))
    }

    /// CPU time a node that runs has used, in seconds: in user mode and in the kernel.
    pub(crate) fn cpu(&self, node: usize) -> Result<(f64, f64), BenchError> {
        let pid = self.pid(node)?;
        host::cpu_seconds(pid).ok_or_else(|| self.gone(node))
    }

    /// A number of a node that runs.
    pub(crate) fn gauge(&self, node: usize, name: &str) -> Result<u64, BenchError> {
        scrape::gauge(&self.endpoint(node), name).ok_or_else(|| self.gone(node))
    }

    /// That of a node, once it is what is waited for.
    pub(crate) fn until(
        &self,
        node: usize,
        name: &str,
        patience: Duration,
        is_so: impl Fn(u64) -> bool,
    ) -> Result<u64, BenchError> {
        let deadline = Instant::now() + patience;
        loop {
            if let Some(value) = scrape::gauge(&self.endpoint(node), name).filter(|value| is_so(*value)) {
                return Ok(value);
            }
            if Instant::now() >= deadline {
                return Err(self.gone(node));
            }
            thread::sleep(POLL);
        }
    }

    fn gone(&self, node: usize) -> BenchError {
        let log = self.dir.join(format!("node-{}.log", node + 1));
        BenchError::Cluster(format!(
            "node {} does not say what it should\n{}",
            node + 1,
            cluster::last_lines(&log)
        ))
    }

    /// Where clients reach a node.
    pub(crate) fn endpoint(&self, node: usize) -> String {
        format!("127.0.0.1:{}", usize::from(self.port) + 1 + node)
    }

    /// Where they reach all of them.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        (0..self.processes.len()).map(|node| self.endpoint(node)).collect()
    }

    fn node_dir(&self, node: usize) -> PathBuf {
        self.dir.join(format!("node-{}", node + 1))
    }

    /// Bytes of the files of a node whose names begin so.
    pub(crate) fn bytes_of(&self, node: usize, prefix: &str) -> u64 {
        let entries = fs::read_dir(self.node_dir(node).join("shard-0000")).into_iter().flatten().flatten();
        let ours = entries.filter(|e| e.file_name().to_string_lossy().starts_with(prefix));
        ours.filter_map(|e| e.metadata().ok()).map(|m| m.len()).sum()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in 0..self.processes.len() {
            self.kill(node);
        }
        if self.is_scratch {
            // Data left behind costs room, and is no reason to fail a run that is done.
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_replaced_and_what_format_wrote_stays() {
        let dir = std::env::temp_dir().join(format!("bench-nodes-{}", std::process::id()));
        let nodes =
            Nodes { palisade: PathBuf::new(), dir, port: 7900, processes: vec![None], is_scratch: true };
        fs::create_dir_all(nodes.node_dir(0)).unwrap();
        let path: &std::path::Path = &nodes.node_dir(0).join(CONFIG);
        fs::write(path, "listen = 1\n").unwrap();
        nodes.configure("a = 1").unwrap();
        nodes.configure("b = 2").unwrap();
        let text = fs::read_to_string(path).unwrap();
        assert!(
            text.contains("b = 2\n") && text.ends_with("listen = 1\n") && !text.contains("a = 1"),
            "{text}"
        );
    }

    #[test]
    fn nodes_listen_at_the_ports_behind_the_one_given() {
        let (palisade, dir) = (PathBuf::new(), PathBuf::from("/nonexistent"));
        let nodes = Nodes { palisade, dir, port: 7900, processes: vec![None, None], is_scratch: false };
        assert_eq!(nodes.endpoints(), ["127.0.0.1:7901", "127.0.0.1:7902"]);
        assert!(nodes.pid(1).is_err());
    }
}
