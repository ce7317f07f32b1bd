//! Root leaves no file that the service's user cannot use, and another user is told whose a file is.

use crate::support::night::newest_cluster;
use crate::support::{Cluster, note, one_cluster, until};

const AS_USER: &str = "setpriv --reuid 65534 --regid 65534 --clear-groups ./palisade";
const NODE: &str = "--cluster c --node 1 --peers 1=127.0.0.1:1";

/// A cluster of root's, beside a copy of the program that any user can run.
fn cluster() -> Option<Cluster> {
    if !rustix::process::geteuid().is_root() {
        note("SKIPPED: only root can act as another user");
        return None;
    }
    let cluster = newest_cluster();
    cluster.prints("chmod 755 .; cp \"$(command -v palisade)\" .; install -d -o 65534 -g 65534 -m 700 own");
    Some(cluster)
}

#[test]
fn what_root_writes_into_the_directory_of_a_service_belongs_to_the_service() {
    let _one = one_cluster();
    let Some(cluster) = cluster() else { return };
    let address = cluster.endpoint(4);
    // Only root can read the backup and the CA.
    cluster.prints(&format!(
        "palisade backup saved; palisade certs init ca
        palisade format {NODE} own/formatted; palisade log vouch own/formatted
        palisade restore --no-wait {NODE} saved own/restored
        palisade restore --no-wait --keep-old {NODE} saved own/restored
        rm own/restored/LOCK; palisade backup --offline own/restored again
        palisade certs node --ca ca --host localhost own/tls; palisade certs node --ca ca --host localhost own/tls
        palisade certs token app own/token; palisade gate --dir own/gate --new-ledger
        palisade member add 4={address} own/added"
    ));
    let node = cluster.spawn("palisade serve own/added");
    let log = || cluster.prints("find own/added -name 'wal-*' 2>/dev/null || :");
    until("the node has a log", || (!log().is_empty()).then_some(()));
    drop(node);
    assert_eq!(cluster.prints("find own ! -user 65534 -o ! -group 65534; find saved again ca ! -user 0"), "");
    cluster.prints(
        "palisade serve --check own/formatted && cp -r ca own/formatted/tls && chmod 755 own/formatted/tls",
    );
    cluster.ends("palisade serve --check own/formatted", 78, "cannot read own/formatted/tls/");
}

#[test]
fn root_follows_no_link_of_the_service_to_where_only_root_may_write() {
    let _one = one_cluster();
    let Some(cluster) = cluster() else { return };
    cluster.prints("ln -s ../planted own/IDENTITY.tmp");
    cluster.ends(&format!("palisade format {NODE} own"), 78, "Permission denied");
    assert!(!cluster.path("planted").exists());
}

#[test]
fn a_lack_of_permission_names_the_owner_and_the_remedy() {
    let _one = one_cluster();
    let Some(cluster) = cluster() else { return };
    cluster.prints(&format!(
        "mkdir -m 755 disk; palisade gate --dir gate --new-ledger; chmod 755 gate
        for name in settings identity; do palisade format {NODE} own/$name; done
        chown 0 own/settings/palisade.toml; find own/identity -name IDENTITY -exec chown 0 {{}} +"
    ));
    for (line, status, remedy) in [
        (format!("format {NODE} disk"), 78, "sudo chown -R 65534 'disk'"),
        (format!("format {NODE} disk/new"), 78, "sudo install -d -o 65534 -m 700 'disk/new'"),
        ("serve own/settings".to_owned(), 78, "sudo chown -R 65534 'own/settings'"),
        ("log verify own/identity".to_owned(), 78, "sudo chown -R 65534 'own/identity'"),
        ("gate --dir disk --new-ledger".to_owned(), 78, "sudo chown -R 65534 'disk'"),
        ("gate --dir gate --lower-floor k --to 1".to_owned(), 78, "sudo chown -R 65534 'gate'"),
        ("certs token app disk/token".to_owned(), 71, "give this user access to"),
    ] {
        for words in ["belongs to user 0 (root)", remedy] {
            cluster.ends(&format!("{AS_USER} {line}"), status, words);
        }
    }
}
