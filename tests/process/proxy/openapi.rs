//! `/openapi.json` against the manual, and against what the proxy does.

use std::collections::BTreeSet;
use std::path::Path;

use super::kit::Proxy;
use crate::support::requirements::is_installed;
use crate::support::{half_the_host, one_cluster, program};

#[test]
fn the_document_has_the_paths_of_the_manual() {
    let _one = one_cluster();
    let (cluster, root) = (super::cluster(), Path::new(env!("CARGO_MANIFEST_DIR")));
    let proxy = Proxy::start(&cluster, "a", "");
    let document = proxy.get("/openapi.json").ok();
    let paths = document["paths"].as_object().unwrap().keys().map(String::as_str);
    let pages = ["docs/reference/http.md", "docs/reference/http-fields.md"];
    let manual = pages.map(|page| std::fs::read_to_string(root.join(page)).unwrap()).concat();
    let is_call = |path: &&str| path.starts_with("/v1/");
    assert_eq!(paths.filter(is_call).collect::<BTreeSet<_>>(), manual.split('`').filter(is_call).collect());
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn schemathesis_finds_nothing() {
    if !is_installed("schemathesis") {
        return;
    }
    let _half = half_the_host();
    let (cluster, root) = (super::cluster(), Path::new(env!("CARGO_MANIFEST_DIR")));
    // The schema has the longest TTL that any cluster can allow.
    cluster.prints("palisade limits set ttl-max=1h");
    let proxy = Proxy::start(&cluster, "a", "");
    let (mut run, files) = (program("schemathesis"), root.join("net/proxy/schemathesis"));
    run.env("SCHEMATHESIS_HOOKS", files.join("hooks.py"));
    run.current_dir(cluster.path(".")).arg("--config-file").arg(files.join("settings.toml"));
    // It has a limit on time for each request.
    let end = run.args(["run", &format!("http://{}/openapi.json", proxy.address)]).output().unwrap();
    assert!(end.status.success(), "{}", String::from_utf8_lossy(&[end.stdout, end.stderr].concat()));
}
