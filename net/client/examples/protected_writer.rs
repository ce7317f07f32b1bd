//! Shows why writes need a fence. A writer loses its lock without noticing and writes anyway, and the resource rejects
//! the write. In this example, an operator revokes the lock. A pause longer than the lease has the same effect.
//!
//! ```sh
//! cargo run --example protected_writer -p palisade-client
//! ```

use std::sync::{Mutex, PoisonError};

use palisade_client::blocking::{Client, Guard, Session};
use palisade_client::{ClientConfig, Epoch, Fence, Floor, Refused};

type Error = Box<dyn std::error::Error>;

const ACCOUNT: &str = "accounts/7";

fn main() -> Result<(), Error> {
    let endpoints = std::env::var("PALISADE_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403".to_owned());
    let client = Client::connect(ClientConfig::new(endpoints.split(',')))?;
    let account = Account::default();
    let late = meet(&client, &account)?;
    println!("the late write: {late}");
    println!("the balance: {}", account.balance());
    Ok(())
}

/// The protected resource: a balance and its floor. The mutex makes checking the floor and writing one step. A
/// database would use a transaction.
#[derive(Default)]
pub(crate) struct Account(Mutex<(Floor, i64)>);

impl Account {
    /// Raises the floor, so that the account rejects all earlier holders. A new holder calls this before it reads.
    fn take_over(&self, fence: &Fence) -> Result<(), Refused> {
        let mut account = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        account.0 = account.0.admit(fence)?;
        Ok(())
    }

    /// Sets the balance, unless a newer holder has taken over.
    pub(crate) fn set(&self, fence: &Fence, balance: i64) -> Result<(), Refused> {
        let mut account = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        account.0.admit(fence)?;
        account.1 = balance;
        Ok(())
    }

    pub(crate) fn balance(&self) -> i64 {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).1
    }
}

/// Runs two writers in turn. The first writer does not notice that it has been replaced. Returns the rejection of its
/// late write.
pub(crate) fn meet(client: &Client, account: &Account) -> Result<Refused, Error> {
    let (first, second) = (writer(client, "first")?, writer(client, "second")?);
    let lock = |session: &Session| session.fenced(ACCOUNT, "accounts-db").acquire();
    let held: Guard = lock(&first)?;
    account.take_over(held.fence())?;
    account.set(held.fence(), 100)?;
    // The first writer reads 100 and is about to write 100 + 50. Before it can write, an operator revokes its lock.
    let (read, epoch): (i64, Epoch) = (account.balance(), held.fence().epoch());
    client.wait_for(async |client| {
        client.operator("example")?.force_release(ACCOUNT, epoch, "it takes too long").await
    })?;
    let taken = lock(&second)?;
    account.take_over(taken.fence())?;
    account.set(taken.fence(), account.balance() - 30)?;
    // The first writer continues. Every write carries a fence, so it does not matter whether the writer has noticed the
    // loss of its lock.
    let Err(refused) = account.set(held.fence(), read + 50) else {
        return Err("a write was lost: the resource did not check the fence".into());
    };
    taken.release()?;
    Ok(refused)
}

fn writer(client: &Client, name: &str) -> Result<Session, Error> {
    Ok(client.session().owner(name).open()?)
}
