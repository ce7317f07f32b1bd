//! A cluster is restored at its old addresses, as docs/operate/backup.md says, while clients hold locks.

use crate::clients::alone::Alone;
use crate::clients::driver::Driver;
use crate::clients::language::Language;
use crate::clients::scene::SHORT;
use crate::support::one_cluster;
use crate::support::shell::has;

for_each_client!(
    only_a_client_without_a_pin_follows_a_restore = only_a_client_without_a_pin_follows_a_restore
);

fn only_a_client_without_a_pin_follows_a_restore(language: Language) {
    let _one = one_cluster();
    let mut cluster = Alone::start();
    let (url, old_id) = (cluster.http.clone(), cluster.cluster_id());
    let client = |owner: &str, pin: &str| {
        Driver::start(
            language.driver().env("PALISADE_URL", &url).env("PALISADE_CLUSTER_ID", pin),
            owner,
            SHORT,
        )
    };
    let (free, pinned, newcomer) = (client("free", ""), client("pinned", &old_id), client("newcomer", ""));
    let locks = [free.lock("a"), pinned.lock("b")];
    cluster.prints("palisade backup backup");
    cluster.kill();
    cluster.prints(
        "rm -r node; palisade restore backup --wait 6s --cluster test --node 1 --peers 1=$PALISADE_ENDPOINTS node",
    );
    cluster.restart();
    let new_id = cluster.cluster_id();

    let next = newcomer.lock("b");
    assert!(!locks[1].is_valid() && next.epoch() > locks[1].epoch(), "two holders");
    let again = free.lock("a");
    assert!(again.is_valid() && again.epoch() > locks[0].epoch() && !locks[0].is_valid());
    free.until_logged(&new_id);
    has(&pinned.ask_lock("c", false, Some(0)).fails("unavailable"), &new_id);
}
