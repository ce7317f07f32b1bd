//! A fenced lock of one caller, in a session of its own.

use serde_json::json;

use super::caller::Caller;
use crate::error::{BenchError, Result};

pub(crate) struct Lock {
    /// The beginnings of its two bodies, which end with the ticket.
    acquire: String,
    release: String,
    ticket: u64,
}

impl Lock {
    pub(crate) async fn open(caller: &mut Caller, number: u32) -> Result<Lock> {
        let session = caller.open(3_600_000).await?;
        let acquire =
            json!({ "session": session, "key": format!("lock{number}"), "resource": format!("db{number}") });
        let bodies = [acquire, json!({ "session": session })];
        let [acquire, release] = bodies.map(|body| body.to_string().replace('}', ",\"ticket\":"));
        Ok(Lock { acquire, release, ticket: 0 })
    }

    pub(crate) async fn acquire(&mut self, caller: &mut Caller) -> Result<()> {
        self.ticket += 1;
        let answer = caller.call("/v1/locks/acquire", &format!("{}{}}}", self.acquire, self.ticket)).await?;
        if answer.contains("\"fence\"") { Ok(()) } else { Err(BenchError::Protocol(answer)) }
    }

    pub(crate) async fn release(&self, caller: &mut Caller) -> Result<()> {
        caller.call("/v1/release", &format!("{}{}}}", self.release, self.ticket)).await.map(drop)
    }
}
