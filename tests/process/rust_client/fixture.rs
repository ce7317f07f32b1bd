//! Losing a lock on purpose, with the client's test cluster.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::future::pending;
use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::Duration;

use palisade_client::testing::TestCluster;
use palisade_client::{Client, LostReason, Outcome, blocking};

use crate::support::asking::run;
use crate::support::{PATIENCE, one_cluster, our_program};

const FORCED: LostReason = LostReason::Finished(Outcome::Forced);

#[test]
fn an_attached_test_cluster_revokes_every_kind_of_grant_and_stops_nothing() {
    let _one = one_cluster();
    let owned = TestCluster::start_program(our_program()).unwrap();
    let test = async {
        let cluster = TestCluster::attach(owned.endpoints());
        let client = Client::connect(cluster.config()).unwrap();
        // No renewal is due during the test, so only a notification can report a loss.
        let session = client.session().ttl(Duration::from_secs(300)).open().await.unwrap();
        let other = session.advisory("other").acquire().await.unwrap();
        assert_eq!(cluster.revoke("lock").unwrap_err().kind(), ErrorKind::NotFound);

        let mut guards = vec![session.advisory("lock").quarantine().acquire().await.unwrap()];
        // A description lists fewer holders than this.
        for _ in 0..110 {
            guards.push(session.advisory("pool").of(200).acquire().await.unwrap());
        }
        for session in [&session, &client.session().open().await.unwrap()] {
            guards.push(session.advisory("shared").shared().acquire().await.unwrap());
        }
        let leadership = session.campaign("election", "me").lead().await.unwrap();
        for key in ["lock", "pool", "shared", "election"] {
            cluster.revoke(key).unwrap();
        }
        for guard in guards {
            assert_eq!(guard.lost().await, FORCED);
        }
        assert_eq!(leadership.lost().await, FORCED);
        let job = session.once("job", "day", async |_| {
            cluster.revoke("job").unwrap();
            pending::<std::io::Result<()>>().await
        });
        assert!(job.await.is_err());

        drop(cluster);
        assert!(other.is_valid() && client.is_locked("other").await.unwrap());
    };
    run(async { tokio::time::timeout(PATIENCE, test).await.unwrap() });
}

#[test]
fn a_lock_outlasts_an_interruption_of_its_test_cluster() {
    let _one = one_cluster();
    let cluster = TestCluster::start_program(our_program()).unwrap();
    let client = blocking::Client::connect(cluster.config()).unwrap();
    let guard =
        client.session().ttl(Duration::from_secs(300)).open().unwrap().advisory("k").acquire().unwrap();
    for _ in 0..2 {
        cluster.interrupt().and_then(|()| cluster.interrupt()).unwrap();
        assert!(TcpStream::connect(cluster.endpoints()).is_err());
        cluster.resume().and_then(|()| cluster.resume()).unwrap();
        assert!(guard.is_valid() && client.is_locked("k").unwrap());
    }
    let error = TestCluster::attach(cluster.endpoints()).interrupt().unwrap_err();
    assert_eq!(error.to_string(), "cannot interrupt an attached cluster");
    drop((guard, client));
    cluster.interrupt().unwrap();
}

#[test]
fn test_clusters_have_one_id_and_rising_epochs() {
    let _one = one_cluster();
    let grant = |config| {
        let guard = blocking::Client::connect(config).unwrap().fenced("k", "r").acquire().unwrap();
        (guard.cluster(), guard.fence().epoch())
    };
    let [first, second] =
        [(); 2].map(|()| grant(TestCluster::start_program(our_program()).unwrap().config()));
    // Databases of tests have stored this ID.
    assert_eq!([first.0, second.0].map(|id| id.to_string()), ["ea503ffae6d4db03"; 2]);
    assert!(first.1 < second.1);
}
