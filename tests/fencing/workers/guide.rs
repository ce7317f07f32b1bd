//! The fenced write of `docs/clients/rust.md`.

use palisade_client::Client;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::var("DATABASE_URL")?;
    let (mut db, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    let client = Client::from_env()?;
    let cluster = std::env::var("PALISADE_CLUSTER_ID").ok();
    let written = client
        .fenced("db/report", "postgres://db/report")
        .locked(async |guard| {
            let fence = guard.fence().to_string();
            db.execute("CALL palisade_take_over($1, $2)", &[&fence, &cluster]).await?;
            let tx = db.transaction().await?;
            tx.execute("SELECT palisade_admit($1)", &[&fence]).await?;
            tx.execute("UPDATE report SET body = 'new' WHERE name = 'daily'", &[]).await?;
            tx.commit().await
        })
        .await;
    client.close().await?;
    Ok(written?)
}
