//! The move to TLS and the rotation of the CA, in the steps of docs/security/tls.md.

use crate::clients::alone::Alone;
use crate::clients::driver::Driver;
use crate::clients::language::Language;
use crate::clients::scene::SHORT;
use crate::support::tls_kit::FILES;
use crate::support::{one_cluster, until};

for_each_client!(locks_outlast_the_move_to_tls_and_a_new_ca = locks_outlast_the_move_to_tls_and_a_new_ca);

fn locks_outlast_the_move_to_tls_and_a_new_ca(language: Language) {
    let _one = one_cluster();
    let mut cluster = Alone::start();
    let plain = Driver::start(language.driver().env("PALISADE_URL", &cluster.http), "plain", SHORT * 4);
    let lock = plain.lock("k");
    std::fs::write(cluster.path("tls.toml"), format!("tls = \"accept\"\ntokens = \"tokens\"\n{FILES}"))
        .expect("a file");
    cluster.prints(
        "palisade certs init ca; palisade certs node --ca ca --id 1 --host 127.0.0.1 node/tls
        palisade certs token app app.token > node/tokens; mkdir app; cp ca/ca.crt app
        sed -i '1r tls.toml' node/palisade.toml",
    );
    cluster.restart();
    lock.set_note("a plain client is still served");

    let mut driver = language.driver();
    driver.env("PALISADE_URL", format!("https://{}", cluster.http));
    driver
        .env("PALISADE_AUTHORITIES", cluster.path("app/ca.crt"))
        .env("PALISADE_TOKEN_FILE", cluster.path("app.token"));
    let secure = Driver::start(&mut driver, "secure", SHORT * 4);
    plain.exit();
    let lock = secure.lock("k");
    until("no plain client is left", || {
        let status = cluster.prints("palisade --authorities app/ca.crt --token-file app.token status");
        status.contains("plain clients: 0").then_some(())
    });
    cluster.prints(r#"sed -i 's/^tls = "accept"/tls = "require"/' node/palisade.toml"#);
    cluster.restart();
    lock.set_note("TLS is required");

    // A rotation needs no restart, but a client looks at the node's certificate only when it connects again.
    cluster.prints(
        "palisade certs init new-ca
        for d in node/tls app; do cat ca/ca.crt new-ca/ca.crt >$d/next && mv $d/next $d/ca.crt; done
        palisade certs node --ca new-ca --id 1 --host 127.0.0.1 node/tls",
    );
    cluster.restart();
    lock.set_note("both CAs are trusted");
    cluster.prints("for d in node/tls app; do cp new-ca/ca.crt $d/next && mv $d/next $d/ca.crt; done");
    cluster.restart();
    lock.until_renewed();
    lock.release();
}
