//! Ephemeral keys: values that are there as long as the session that put them. For announcing oneself:
//! addresses of instances, presence of members, configuration of a running process.

use palisade_client_core::WriteSpec;
use palisade_types::limits::{PAGE_ROWS_MAX, VALUE_BYTES_MAX};
use palisade_types::{Refusal, Value, ValueRow};

use crate::client::Client;
use crate::command::Work;
use crate::error::{CallError, name};
use crate::session::Session;

impl Session {
    /// Sets an ephemeral key to a value of at most 16 KiB. Use it to announce a service's address or
    /// presence.
    ///
    /// The key exists until it is deleted or this session ends. It is independent of a lock with the same
    /// name. Await each put of a key before you start the next.
    ///
    /// A put that fails as unavailable, or whose future is dropped, may have taken effect or not, and does
    /// not take effect any more once a later one has.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// let session = client.session().owner("web-3").open().await?;
    /// session.put("services/web/3", "10.0.0.7:8080").await?;
    /// for instance in client.list("services/web/").await? {
    ///     println!("{} at {}", instance.key, String::from_utf8_lossy(&instance.value));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`CallError::Refused`] with `OwnedByOther` when another session has the key, `SessionFull` when
    /// this one has as many keys as it may, `QuotaExceeded`, or `BadRequest` for a lasting key or too long a value;
    /// [`CallError::SessionLost`], [`CallError::Unavailable`], [`CallError::Name`].
    pub async fn put(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), CallError> {
        let (key, value) = (name("key", key)?, self::value(value.as_ref()).map_err(CallError::Refused)?);
        self.write_ephemeral(WriteSpec::Put { key, value }).await
    }

    /// Removes an ephemeral key of this session, to withdraw it before the session ends. A missing key is not
    /// an error.
    ///
    /// # Errors
    /// [`CallError::Refused`] with `OwnedByOther`; otherwise as [`Session::put`].
    pub async fn delete(&self, key: &str) -> Result<(), CallError> {
        self.write_ephemeral(WriteSpec::Delete { key: name("key", key)? }).await
    }

    async fn write_ephemeral(&self, spec: WriteSpec) -> Result<(), CallError> {
        let session = self.handle.opened().handle;
        let result = self.handle.shared.ask(|reply| Work::Write { session, spec, reply }).await;
        result.map_err(|error| self.handle.explain(error))
    }
}

/// The value that a caller gives.
pub(crate) fn value(bytes: &[u8]) -> Result<Value, Refusal> {
    if bytes.len() <= VALUE_BYTES_MAX {
        return Ok(bytes.into());
    }
    let reason = format!("a value has at most {VALUE_BYTES_MAX} bytes, this one has {}", bytes.len());
    Err(Refusal::BadRequest { reason })
}

impl Client {
    /// Reads all ephemeral and lasting keys under `prefix`, in order, for example to discover a service's instances. A
    /// result that needs several pages may miss changes made during the call.
    ///
    /// # Errors
    /// As [`Client::describe`].
    pub async fn list(&self, prefix: &str) -> Result<Vec<ValueRow>, CallError> {
        let mut all: Vec<ValueRow> = Vec::new();
        loop {
            let after = all.last().map(|row| row.key.clone());
            let page = self.values(prefix, after.as_deref(), PAGE_ROWS_MAX).await?;
            let is_last = !page.more || page.rows.is_empty();
            all.extend(page.rows);
            if is_last {
                return Ok(all);
            }
        }
    }
}
