//! Jobs and notes through the client crate, async and blocking.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use palisade_client::{CallError, ClientConfig, Once, OnceError, RunState, blocking};

use crate::storage::snapshots::client;
use crate::support::asking::run;
use crate::support::{Cluster, one_cluster};

#[allow(dead_code, reason = "its main is not run here")]
#[path = "../../../net/client/examples/nightly_job.rs"]
mod nightly_job;

#[test]
fn of_several_tasks_one_runs_the_slot_and_work_ends_with_its_lock() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    run(async {
        let client = client(cluster.endpoints());
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..4 {
            let (session, note) = (client.session().open().await.unwrap(), String::from("done"));
            tasks.spawn(async move {
                session.once("j", "1", async |run| run.set_note(&note).await).await.unwrap()
            });
        }
        assert_eq!(tasks.join_all().await.iter().filter(|end| **end == Once::Ran(())).count(), 1);
        let session = client.session().open().await.unwrap();
        let taken = session.once("j", "2", async |run| {
            assert_eq!(&run.note().unwrap().value[..], b"done");
            client.operator("test")?.force_release("j", run.fence().epoch(), "drill").await?;
            std::future::pending::<Result<(), CallError>>().await
        });
        assert!(matches!(taken.await, Err(OnceError::Lost(_))));
        let runs = client.runs("j", None, 10).await.unwrap().rows;
        assert_eq!(runs.iter().map(|run| run.state).collect::<Vec<_>>(), [RunState::Lost, RunState::Done]);

        session.campaign("e", "v").lead().await.unwrap().resign_with_note("handed over").await.unwrap();
        let leader = session.campaign("e", "v").lead().await.unwrap();
        client.operator("test").unwrap().force_release("e", leader.fence().epoch(), "drill").await.unwrap();
        assert!(matches!(leader.set_note("late").await, Err(CallError::SessionLost(_))));
        assert_eq!(&client.note("e").await.unwrap().value.unwrap().value[..], b"handed over");
    });
}

#[test]
fn blocking_calls_count_tries_pass_notes_on_and_run_the_example_once() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let client = blocking::Client::connect(ClientConfig::new(cluster.endpoints())).unwrap();
    let session = client.session().open().unwrap();
    let fail = || session.once("j", "1", |_| Err::<(), _>("broken"));
    assert_eq!([fail(), fail()], [const { Err(OnceError::Failed("broken")) }; 2]);
    assert!(matches!(fail(), Err(OnceError::GivenUp(last)) if last.tries == 2));
    assert_eq!(session.job("j", "1").tries(3).run(|run| run.set_note("n")), Ok(Once::Ran(())));
    assert!(matches!(fail(), Ok(Once::AlreadyDone(_))));
    for period in ["day", "hour", "week"] {
        let ran = session.once(period, period, |run| Ok::<_, ()>(run.slot().to_owned()));
        assert!(matches!(&ran, Ok(Once::Ran(slot)) if slot.starts_with("20")), "{ran:?}");
    }
    let daily = session.once("j", "daily", |_| Err::<(), _>("it has run")).unwrap_err();
    assert!(daily.is_final() && daily.to_string().contains("once and never again"), "{daily}");

    let writer = session.advisory("k").acquire().unwrap();
    let epoch = writer.fence().epoch();
    writer.release_with_note("last").unwrap();
    let note = session.advisory("k").no_wait().acquire().unwrap().note().unwrap();
    assert_eq!((&note.value[..], note.epoch), (&b"last"[..], epoch));

    let file = cluster.path("report");
    for day in ["monday", "monday", "tuesday"] {
        nightly_job::report(&session, &file, day).unwrap();
    }
    let floor = cluster.last_epoch("nightly-report");
    assert_eq!(
        std::fs::read_to_string(file).unwrap(),
        format!("{floor}\nreport of monday\nreport of tuesday\n")
    );
}
