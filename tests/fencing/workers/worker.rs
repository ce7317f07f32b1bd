//! The Rust worker of the bank storm. `test_storm.py` describes its input and output.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use palisade_client::{Client, ClientConfig};
use tokio::sync::Mutex;
use tokio_postgres::NoTls;
use tokio_postgres::types::Type;

type Outcome<T> = Result<T, Box<dyn Error>>;

fn say(line: &str) -> Outcome<String> {
    println!("{line}");
    Ok(std::io::stdin().lines().next().ok_or("the storm is over")??)
}

async fn transfer(client: &Client, id: &str, accounts: [&str; 2]) -> Outcome<()> {
    let (db, connection) = tokio_postgres::connect(&std::env::var("DATABASE_URL")?, NoTls).await?;
    tokio::spawn(connection);
    let db = Arc::new(Mutex::new(db));
    let keys = accounts.map(|account| format!("account/{account}"));
    let locks = client.lock_all_fenced(keys.iter().map(|key| (key.as_str(), key.as_str())));
    let locks = locks.fence_at(&db).acquire().await?;
    let fences: Vec<String> = locks.fences().map(ToString::to_string).collect();
    let (mut db, mut balances) = (db.lock().await, Vec::new());
    for (account, change) in accounts.into_iter().zip([-1, 1]) {
        let rows =
            db.query_typed("SELECT balance FROM account WHERE id = $1", &[(&account, Type::TEXT)]).await?;
        balances.push((account, rows[0].get::<_, i32>(0) + change));
    }
    say("read")?;
    let tx = db.transaction().await?;
    for fence in &fences {
        tx.query_typed("SELECT palisade_admit($1)", &[(fence, Type::TEXT)]).await?;
    }
    for (account, balance) in balances {
        say("writing")?;
        let update = "UPDATE account SET balance = $1 WHERE id = $2";
        tx.query_typed(update, &[(&balance, Type::INT4), (&account, Type::TEXT)]).await?;
    }
    tx.query_typed("INSERT INTO transfer VALUES ($1)", &[(&id, Type::TEXT)]).await?;
    tx.commit().await?;
    say("committed").map(drop)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let mut config = ClientConfig::from_env()?;
    config.ttl = Some(Duration::from_secs(2));
    let client = Client::connect(config)?;
    while let [id, from, to] = say("ready")?.split(' ').collect::<Vec<_>>()[..] {
        if let Err(error) = transfer(&client, id, [from, to]).await {
            say(&format!("failed {error:?}"))?;
        }
    }
    Ok(())
}
