//! Ephemeral keys, which exist for as long as the session that put them. Use them to announce the address, presence or
//! configuration of a running process.

use palisade_client_core::WriteSpec;

use crate::errors::error::{self, CallError, name};
use crate::sessions::session::Session;
use crate::state::command::Work;

impl Session {
    /// Sets an ephemeral key. A value can be at most 16 KiB. To announce a service's address, prefer
    /// [`crate::Client::register`], whose key returns after an outage.
    ///
    /// The key exists until it is deleted or this session ends. The key is independent of any lock with the same name.
    /// Await each put of a key before you start the next.
    ///
    /// If a put fails as unavailable or its future is dropped, it may or may not have taken effect. Such a put never
    /// takes effect after a later put has.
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
    /// - [`CallError::Refused`] with `OwnedByOther` if another session owns the key, with `SessionFull` if this session
    ///   has reached its key limit, with `QuotaExceeded` if another limit is reached, or with `BadRequest` if the key
    ///   is a lasting key or the value is too long.
    /// - [`CallError::SessionLost`] if the session is lost.
    /// - [`CallError::Unavailable`] during an outage.
    /// - [`CallError::Name`] if the key is not a valid name.
    pub async fn put(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), CallError> {
        let (key, value) = (name("key", key)?, error::value(value.as_ref())?);
        self.write_ephemeral(WriteSpec::Put { key, value }).await
    }

    /// Deletes an ephemeral key of this session before the session ends. A missing key is not an error.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `OwnedByOther` if another session owns the key. Also fails for the same
    /// reasons as [`Session::put`].
    pub async fn delete(&self, key: &str) -> Result<(), CallError> {
        self.write_ephemeral(WriteSpec::Delete { key: name("key", key)? }).await
    }

    pub(crate) async fn write_ephemeral(&self, spec: WriteSpec) -> Result<(), CallError> {
        let session = self.handle.opened().handle;
        let result = self.handle.shared.ask(|reply| Work::Write { session, spec, reply }).await;
        result.map_err(|error| self.handle.explain(error))
    }
}
