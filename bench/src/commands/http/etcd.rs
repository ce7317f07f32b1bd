//! etcd's JSON gateway, with the cheapest lock that etcd has: a key under a lease, made if nobody has it, and deleted.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::caller::Caller;
use crate::cluster::READY_TIME;
use crate::cluster::others::etcd_nodes;
use crate::error::{BenchError, Result};
use crate::process::{Process, log_tail};

/// Three nodes. Dropping it kills them, and removes their data.
pub(super) struct Etcd {
    nodes: Vec<Process>,
    pub(super) addresses: Vec<String>,
    pub(super) leader: usize,
    dir: PathBuf,
}

impl Etcd {
    /// Starts them in a directory that is not there yet.
    pub(super) async fn start(program: &Path, dir: PathBuf) -> Result<Etcd> {
        fs::create_dir(&dir).map_err(|e| BenchError::io(dir.display(), e))?;
        let mut etcd = Etcd { nodes: Vec::new(), addresses: Vec::new(), leader: 0, dir };
        let log = etcd.dir.join("log");
        for (mut command, port) in etcd_nodes(program, &etcd.dir, false)? {
            etcd.nodes.push(Process::logged(&mut command, &log)?);
            etcd.addresses.push(format!("127.0.0.1:{port}"));
        }
        let began = Instant::now();
        while began.elapsed() < READY_TIME {
            if let Ok(Some(leader)) = etcd.find_leader().await {
                etcd.leader = leader;
                return Ok(etcd);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(BenchError::Cluster(format!("etcd has no leader\n{}", log_tail(&log))))
    }

    async fn find_leader(&self) -> Result<Option<usize>> {
        let mut leader = None;
        for (node, address) in self.addresses.iter().enumerate() {
            let status = Caller::connect(address).await?.call("/v3/maintenance/status", "{}").await?;
            let status: Value = serde_json::from_str(&status).unwrap_or_default();
            if status["leader"].is_string() && status["leader"] == status["header"]["member_id"] {
                leader = Some(node);
            }
        }
        Ok(leader)
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Process::pid).collect()
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.nodes.clear();
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// The two requests of one caller's cycle.
pub(super) struct Lock {
    key: String,
    take: String,
    delete: String,
}

impl Lock {
    pub(super) async fn open(caller: &mut Caller, number: u32) -> Result<Lock> {
        let lease = caller.field("/v3/lease/grant", &json!({ "TTL": 3_600 }), "ID").await?;
        // The gateway wants base64, which any twelve letters and digits are.
        let key = format!("lock{number:08}");
        let free = json!({ "key": key, "target": "CREATE", "create_revision": 0 });
        let put = json!({ "request_put": { "key": key, "value": "mine", "lease": lease } });
        let take = json!({ "compare": [free], "success": [put] }).to_string();
        Ok(Lock { take, delete: json!({ "key": key }).to_string(), key })
    }

    /// Takes this key, which is base64, from now on.
    pub(super) fn rename(&mut self, key: &str) {
        (self.take, self.delete) = (self.take.replace(&self.key, key), self.delete.replace(&self.key, key));
        key.clone_into(&mut self.key);
    }

    pub(super) async fn acquire(&self, caller: &mut Caller) -> Result<()> {
        let answer = caller.call("/v3/kv/txn", &self.take).await?;
        answer.contains("\"succeeded\":true").then_some(()).ok_or(BenchError::Protocol(answer))
    }

    pub(super) async fn release(&self, caller: &mut Caller) -> Result<()> {
        caller.call("/v3/kv/deleterange", &self.delete).await.map(drop)
    }
}
