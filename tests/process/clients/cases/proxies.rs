//! Which proxy a client talks to, and under which name.

use std::net::{SocketAddr, TcpListener};

use serde_json::json;
use socket2::{Domain, Socket, Type};

use crate::clients::http::Answer;
use crate::clients::language::succeeds;
use crate::clients::meddler::{ACQUIRE, Call, Meddler};
use crate::clients::scene::{HOUR, SHORT, Scene};
use crate::clients::standby::Standby;
use crate::support::{Process, program, until};

for_each_client!(
    a_client_begins_behind_a_dead_and_a_half_dead_proxy,
    every_request_has_the_path_prefix_of_its_url,
    a_token_gives_its_rights_and_no_others,
    a_token_is_read_from_a_pipe_only_once,
    a_redirect_is_not_followed,
);

for_each_client!(
    uncrowded;
    tls_trusts_only_the_given_authorities,
);

fn a_client_begins_behind_a_dead_and_a_half_dead_proxy(scene: &Scene) {
    let dead = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    dead.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).expect("a port");
    let dead_at = dead.local_addr().ok().and_then(|address| address.as_socket()).expect("an address");
    // The kernel accepts for it, and nobody answers.
    let half_dead = TcpListener::bind("127.0.0.1:0").expect("a port");
    let half_dead_at = half_dead.local_addr().expect("an address");
    let urls = format!(" {dead_at}, http://{half_dead_at}/ ,{}", scene.meddler.urls());
    let client = scene.client_at(&urls, SHORT * 5);
    let lock = client.lock(&scene.key("k"));
    assert!(lock.is_valid());
    lock.release();
}

fn every_request_has_the_path_prefix_of_its_url(scene: &Scene) {
    let urls = format!("{}/prod/eu,{}/prod/eu/", scene.meddler.url(0), scene.meddler.url(1));
    let strays = scene.meddler.trap(|call: &Call| call.request.prefix != "/prod/eu");
    let client = scene.client_at(&urls, HOUR);
    Standby::begin(scene, &client).takes_over();
    let _first_is_down = scene.meddler.rule(|call: &Call| call.door == 0, drop);
    client.lock(&scene.key("k")).release();
    client.run("close", json!({}));
    assert_eq!(strays.try_next().map(|call| call.request.path.clone()), None);
}

fn a_token_gives_its_rights_and_no_others(scene: &Scene) {
    let file = tempfile::NamedTempFile::new().expect("a private file").into_temp_path();
    std::fs::write(&file, "a-token-that-nobody-has-issued\n").expect("a file");
    let client = scene.start(scene.driver().env("PALISADE_TOKEN_FILE", &file), HOUR);
    let allowed = format!("narrow/{}", scene.key("k"));
    client.wait_for(&allowed).fails("unauthenticated");

    let token = std::fs::read_to_string(scene.stage.cluster().path("narrow")).expect("a token");
    std::fs::write(&file, format!("\u{feff}{}\r\n", token.trim())).expect("a file");
    let lock = until("the new token is read", || client.wait_for(&allowed).end().ok());
    client.wait_for(&scene.key("k")).fails("not_allowed");
    client.ask("put", json!({ "key": allowed, "value": "v" })).fails("not_allowed");
    client.ask("get", json!({ "key": allowed })).fails("not_allowed");
    assert!(lock.is_valid(), "a refusal ends no session");
    assert_eq!(
        scene.stage.cluster().object(&format!("describe {allowed}"))["holders"][0]["name"],
        "token:narrow"
    );

    let by_variable = scene.start(scene.driver().env("PALISADE_TOKEN", &token), HOUR);
    by_variable.wait_for(&scene.key("k")).fails("not_allowed");
    by_variable.lock(&format!("{allowed}/2")).release();
}

fn a_token_is_read_from_a_pipe_only_once(scene: &Scene) {
    let folder = tempfile::tempdir().expect("a folder");
    let pipe = folder.path().join("token");
    succeeds(program("mkfifo").args(["-m", "600"]).arg(&pipe));
    let _writer = Process::start(program("cp").arg(scene.stage.cluster().path("narrow")).arg(&pipe));
    let client = scene.start(scene.driver().env("PALISADE_TOKEN_FILE", &pipe), SHORT);
    let lock = client.lock(&format!("narrow/{}", scene.key("k")));
    scene.meddler.hang_up();
    lock.until_renewed();
    // Without the token this would be allowed.
    client.wait_for(&scene.key("k")).fails("not_allowed");
}

fn tls_trusts_only_the_given_authorities(scene: &Scene) {
    let folder = tempfile::tempdir().expect("a folder");
    let mut serve = scene.stage.cluster().shell(
        "set -e; for name in ours other; do palisade certs init $name; done >&2
        palisade certs gate --ca ours --host 127.0.0.1 tls >&2
        exec palisade proxy --listen 127.0.0.1:0 --tls-certificate tls/tls.crt --tls-key tls/tls.key",
    );
    let mut proxy = Process::start(serve.current_dir(&folder));
    let url = format!("https://127.0.0.1:{}", proxy.line().rsplit(':').next().expect("a port"));
    let trusting = |authority: &str| {
        let file = folder.path().join(authority).join("ca.crt");
        scene.start(scene.driver().env("PALISADE_URL", &url).env("PALISADE_AUTHORITIES", file), HOUR)
    };
    trusting("ours").lock(&scene.key("k")).release();
    assert!(trusting("other").ask_lock(&scene.key("k"), false, Some(500)).outcome().is_err());
}

fn a_redirect_is_not_followed(scene: &Scene) {
    let client = scene.client_in_session(HOUR);
    let elsewhere = Meddler::start("elsewhere", scene.stage.proxies.clone(), 0);
    let location = format!("{}{ACQUIRE}", elsewhere.url(0));
    let redirect = Answer::new(307, json!("moved")).with("location", &location);
    let _moved = scene.meddler.rule(ACQUIRE, move |call: Call| call.answer(redirect.clone()));
    assert!(client.ask_lock(&scene.key("k"), false, Some(500)).outcome().is_err());
    assert_eq!(elsewhere.exchanges().len(), 0);
}
