//! A fenced lock of one caller, in a session of its own.

use serde_json::json;

use super::caller::Caller;
use crate::error::{BenchError, Result};

pub(crate) struct Lock {
    /// As a JSON string.
    session: String,
    key: String,
    ticket: u64,
}

impl Lock {
    pub(crate) async fn open(caller: &mut Caller, number: u32) -> Result<Lock> {
        let session = json!(caller.open(300_000).await?).to_string();
        Ok(Lock { session, key: format!("lock{number}"), ticket: 0 })
    }

    /// Acquires this key from now on. Its resource has the same name.
    pub(super) fn rename(&mut self, key: &str) {
        key.clone_into(&mut self.key);
    }

    pub(crate) async fn acquire(&mut self, caller: &mut Caller) -> Result<()> {
        self.ticket += 1;
        let Lock { session, key, ticket } = self;
        let body = format!(r#"{{"session":{session},"key":"{key}","resource":"{key}","ticket":{ticket}}}"#);
        let answer = caller.call("/v1/locks/acquire", &body).await?;
        if answer.contains("\"fence\"") { Ok(()) } else { Err(BenchError::Protocol(answer)) }
    }

    pub(crate) async fn release(&self, caller: &mut Caller) -> Result<()> {
        let body = format!(r#"{{"session":{},"ticket":{}}}"#, self.session, self.ticket);
        caller.call("/v1/release", &body).await.map(drop)
    }
}
