//! A resource that redirects writes.

use axum::body::Body;
use axum::http::{HeaderMap, Request, StatusCode, Uri, header};
use palisade_gate::FENCE_HEADER;
use tokio::net::TcpListener;

use crate::support::{Gate, config};

#[tokio::test]
async fn a_redirect_of_a_write_leads_to_the_gate_or_is_refused_and_holds_nobody_back() {
    let (dir, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let gate = Gate::start(config(dir.path(), listener.local_addr().unwrap())).await;
    // The path names the header from which the resource takes its host.
    let redirect = async |uri: Uri, headers: HeaderMap| {
        let host = headers.get(&uri.path()[1..]).map_or("elsewhere.invalid", |host| host.to_str().unwrap());
        (StatusCode::PERMANENT_REDIRECT, [(header::LOCATION, format!("http://{host}/moved"))], "moved")
    };
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(redirect)).await });
    let (status, answer) = gate.put("/neither", Some("k@1/1"), "x").await;
    assert_eq!((status, answer["error"].as_str()), (StatusCode::BAD_GATEWAY, Some("redirected")));
    gate.take_over("k@2/2").await;
    for name in ["host", "x-forwarded-host"] {
        let request = Request::put(format!("http://{}/{name}", gate.address)).header(FENCE_HEADER, "k@2/2");
        let answer = gate.client.request(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(answer.headers()[header::LOCATION], format!("http://{}/moved", gate.address));
    }
}
