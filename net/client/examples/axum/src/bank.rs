//! The routes, and their tests.

use std::env::var;
use std::process::Command;
use std::time::Duration;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use deadpool_postgres::tokio_postgres::NoTls;
use deadpool_postgres::{Config, Pool};
use palisade_client::{Client, Fence, FenceAt, LockedError, Once, OnceError};
use serde::Deserialize;
use serde_json::{Value, json};

type Response = Result<Json<Value>, (StatusCode, String)>;

#[derive(Clone)]
pub struct Bank {
    locks: Client,
    db: Pool,
}

#[derive(Deserialize)]
struct Entry {
    amount: i32,
}

impl Bank {
    pub fn new(locks: Client) -> anyhow::Result<Bank> {
        let config = Config { url: Some(var("DATABASE_URL")?), ..Config::default() };
        Ok(Bank { locks, db: config.create_pool(None, NoTls)? })
    }

    pub fn routes(self) -> Router {
        Router::new()
            .route("/health", get(()))
            .route("/accounts/{account}/entries", post(book))
            .route("/reports/{day}", post(report))
            .with_state(self)
    }

    /// A request takes a connection only when it has its lock, so waiting requests leave the pool alone.
    fn database(&self) -> FenceAt {
        let db = self.db.clone();
        FenceAt::function(move |fence, cluster| {
            let db = db.clone();
            async move {
                let (fence, cluster) = (fence.to_string(), cluster.to_string());
                db.get().await?.execute("CALL palisade_take_over($1, $2)", &[&fence, &cluster]).await?;
                anyhow::Ok(())
            }
        })
    }

    /// Returns the new balance, or `None` if that would be negative.
    async fn add_entry(&self, fence: &Fence, account: &str, amount: i32) -> anyhow::Result<Option<i64>> {
        let mut db = self.db.get().await?;
        let tx = db.transaction().await?;
        tx.execute("SELECT palisade_admit($1)", &[&fence.to_string()]).await?;
        let sum = tx
            .query_one("SELECT coalesce(sum(amount), 0) FROM entries WHERE account = $1", &[&account])
            .await?;
        let balance = sum.get::<_, i64>(0) + i64::from(amount);
        if balance < 0 {
            return Ok(None);
        }
        tx.execute("INSERT INTO entries VALUES ($1, $2)", &[&account, &amount]).await?;
        tx.commit().await?;
        Ok(Some(balance))
    }

    async fn write_report(&self, fence: &Fence, day: &str) -> anyhow::Result<()> {
        let program = var("REPORT_COMMAND").unwrap_or_else(|_| "true".to_owned());
        let status = tokio::task::block_in_place(|| Command::new(&program).status())?;
        anyhow::ensure!(status.success(), "{program} failed with {status}");
        let mut db = self.db.get().await?;
        let tx = db.transaction().await?;
        tx.execute("SELECT palisade_admit($1)", &[&fence.to_string()]).await?;
        tx.execute("INSERT INTO reports VALUES ($1)", &[&day]).await?;
        Ok(tx.commit().await?)
    }
}

async fn book(State(bank): State<Bank>, Path(account): Path<String>, Query(entry): Query<Entry>) -> Response {
    let lock = bank.locks.fenced(format!("account/{account}"), format!("bank://accounts/{account}"));
    let lock = lock.wait(Duration::from_secs(60)).fence_at(bank.database());
    match lock.locked(async |guard| bank.add_entry(guard.fence(), &account, entry.amount).await).await {
        Ok(Some(balance)) => Ok(Json(json!({ "balance": balance }))),
        Ok(None) => Err((StatusCode::CONFLICT, "the account would be overdrawn".to_owned())),
        Err(LockedError::Failed(error)) => Err((StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}"))),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
    }
}

/// Cron calls this on every host.
async fn report(State(bank): State<Bank>, Path(day): Path<String>) -> Response {
    let job = bank.locks.job("report", &day).fence_at(bank.database());
    match job.run(async |run| bank.write_report(run.fence(), run.slot()).await).await {
        Ok(once) => Ok(Json(json!({ "ran": once == Once::Ran(()) }))),
        Err(OnceError::Failed(error)) => Err((StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}"))),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
    }
}

/// They run in parallel on one database, so each has its own keys.
#[cfg(test)]
mod tests {
    use palisade_client::testing::TestCluster;

    use super::*;

    fn start() -> (TestCluster, State<Bank>) {
        let cluster = TestCluster::start().unwrap();
        let bank = Bank::new(Client::connect(cluster.config()).unwrap()).unwrap();
        (cluster, State(bank))
    }

    async fn booked(bank: &State<Bank>, account: &str, amount: i32) -> Result<Value, StatusCode> {
        let response = book(bank.clone(), Path(account.to_owned()), Query(Entry { amount })).await;
        response.map(|body| body["balance"].clone()).map_err(|(status, _)| status)
    }

    #[tokio::test]
    async fn an_account_is_never_overdrawn() {
        let (_cluster, bank) = start();
        assert_eq!(booked(&bank, "ann", 5).await, Ok(json!(5)));
        assert_eq!(booked(&bank, "ann", -6).await, Err(StatusCode::CONFLICT));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_report_is_written_once() {
        let (_cluster, bank) = start();
        for ran in [true, false] {
            assert_eq!(report(bank.clone(), Path("2026-03-01".to_owned())).await.unwrap()["ran"], ran);
        }
    }

    #[tokio::test]
    async fn a_request_outlasts_an_outage() {
        let (cluster, bank) = start();
        assert_eq!(booked(&bank, "bob", 1).await, Ok(json!(1)));
        cluster.interrupt().unwrap();
        let (balance, ()) =
            tokio::join!(biased; booked(&bank, "bob", 1), async { cluster.resume().unwrap() });
        assert_eq!(balance, Ok(json!(2)));
    }

    #[tokio::test]
    async fn the_real_cluster_is_out_of_reach() {
        let _cluster = TestCluster::start().unwrap();
        let bank = State(Bank::new(Client::from_env().unwrap()).unwrap());
        assert_eq!(booked(&bank, "eve", 1).await, Err(StatusCode::SERVICE_UNAVAILABLE));
    }
}
