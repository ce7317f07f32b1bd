//! Lists of keys whose pages have different revisions.

use palisade_client::{Revision, ValueRow};

use crate::kit::{Server, value_row};

#[tokio::test]
async fn a_list_that_changes_between_pages_is_the_state_at_the_end_of_a_watchs_listing() {
    let server = Server::start().await;
    let (client, moved) = (server.client(), ValueRow { modified: Revision(14), ..value_row("svc/0") });
    assert_eq!(client.list("changing").await.unwrap(), [moved, value_row("svc/2"), value_row("svc/3")]);
    let list = client.list_range("changing", Some("svc/0"), 3, 2).await.unwrap();
    assert_eq!(list.page.rows, ["svc/2", "svc/3"].map(value_row));
    assert!(list.is_one_moment && !list.page.more && list.page.read.revision == Revision(14));
    let cut = client.list_range("changing", None, 1, 2).await.unwrap().page;
    assert_eq!((cut.rows, cut.more), (vec![value_row("svc/1")], true));
}

#[tokio::test]
async fn a_list_says_that_it_is_not_of_one_moment_if_no_node_has_capacity_for_a_watch() {
    let server = Server::start().await;
    let list = server.client().list_range("changing/full", None, usize::MAX, 2).await.unwrap();
    assert_eq!(list.page.rows, ["svc/1", "svc/2", "svc/3"].map(value_row));
    assert!(!list.is_one_moment);
}

#[tokio::test]
async fn a_list_never_comes_from_a_node_that_is_behind_the_first_page() {
    let mut server = Server::start().await;
    let client = server.client();
    let asked_again = async {
        for _ in 0..2 {
            server.sees(|it| matches!(it, palisade_wire::Request::Watch { .. })).await;
        }
    };
    tokio::select! {
        list = client.list("changing/ahead") => panic!("{list:?}"),
        () = asked_again => {}
    }
}
