//! The fenced write of `docs/clients/rust.md`.

use std::sync::Arc;

use palisade_client::Client;
use tokio::sync::Mutex;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::var("DATABASE_URL")?;
    let (db, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    let db = Arc::new(Mutex::new(db));
    let client = Client::from_env()?;
    let written = client
        .fenced("db/report", "postgres://db/report")
        .fence_at(&db)
        .locked(async |guard| {
            let mut db = db.lock().await;
            let tx = db.transaction().await?;
            tx.execute("SELECT palisade_admit($1)", &[&guard.fence().to_string()]).await?;
            tx.execute("UPDATE report SET body = 'new' WHERE name = 'daily'", &[]).await?;
            tx.commit().await
        })
        .await;
    client.close().await?;
    Ok(written?)
}
