use std::fs;

use palisade_types::{Charter, ClusterId, ClusterLimits, Incarnation, Name};

use super::*;
use crate::config::NodeConfig;
use crate::format::{FormatError, FormatSpec, format};
use crate::join::{Newcomer, join_shard};
use crate::volume::{Volume, examine};

fn spec(shards: u32, peers: &str) -> FormatSpec {
    let peers = config::peers(peers).unwrap();
    FormatSpec { shards, ..FormatSpec::new(Name::new("orders").unwrap(), NodeId(1), peers) }
}

fn formatted(shards: u32) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    format(dir.path(), &spec(shards, "1=127.0.0.1:7400,2=b:7400")).unwrap();
    dir
}

fn numbers(dir: &Path) -> Vec<u32> {
    shard_dirs(dir).unwrap().iter().map(|own| own.shard.0).collect()
}

/// Those of the shards, with these lines before the file.
fn configs(dir: &Path, lines: &str) -> Result<Vec<NodeConfig>, ConfigError> {
    let file = dir.join(config::FILE);
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{lines}\n{text}")).unwrap();
    let all = NodeConfig::read(dir);
    fs::write(file, text).unwrap();
    all?.of_shards(dir, &shard_dirs(dir).unwrap())
}

#[test]
fn a_founder_has_one_identity_in_all_shards_and_each_has_its_ports() {
    let dir = formatted(3);
    let (node, shards) = (directory::identity(dir.path()).unwrap(), shard_dirs(dir.path()).unwrap());
    assert!(numbers(dir.path()) == [0, 1, 2] && shards.iter().all(|own| own.identity == node));
    let last = configs(dir.path(), "").unwrap().remove(2).base;
    assert_eq!((last.listen.port(), last.peers[&NodeId(2)].as_str()), (7402, "b:7402"));
    assert_eq!(shard_dirs(&shards[2].dir).unwrap(), shards[2..]);
    assert!(NodeConfig::read(&shards[2].dir).unwrap_err().to_string().contains("the parent directory"));
}

#[test]
fn cpus_are_dealt_in_turn() {
    let dir = formatted(3);
    let dealt = |lines| {
        let all = configs(dir.path(), lines).unwrap().into_iter();
        all.map(|own| (own.cores.consensus.unwrap(), own.cores.sockets)).collect::<Vec<_>>()
    };
    if std::env::var_os("PALISADE_SOCKET_CORES").is_none() {
        assert_eq!(dealt("cores = [4, 5]"), [(4, vec![]), (5, vec![]), (4, vec![])]);
        let with_sockets = dealt("cores = [4, 5, 6, 7]\nsocket_cores = 1");
        assert_eq!(with_sockets, [(4, vec![Some(7)]), (5, vec![None]), (6, vec![None])]);
    }
    assert_eq!(dealt("cores = [4, 5, 6]").iter().map(|(cpu, _)| *cpu).collect::<Vec<_>>(), [4, 5, 6]);
}

#[test]
fn ports_that_collide_or_do_not_exist_are_refused_with_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    for (peers, cause) in [
        ("1=127.0.0.1:7401,2=127.0.0.1:7404", "7404 is the first port of node 2"),
        ("1=a:7400,2=A:7497", "7500 is the admin port of node 1"),
        ("1=a:7400,2=b:65533", "65533 to 65536"),
    ] {
        let refusal = format(dir.path(), &spec(4, peers)).unwrap_err().to_string();
        assert!(refusal.contains(cause), "{refusal}");
    }
    format(dir.path(), &spec(4, "1=127.0.0.1:7401,2=127.0.0.1:7405")).unwrap();
    let refusal = configs(dir.path(), "http = \"127.0.0.1:7404\"").unwrap_err().to_string();
    assert!(refusal.contains("shard 3 listens on that port"), "{refusal}");
}

#[test]
fn the_directory_of_another_shard_or_node_is_refused_and_one_that_is_gone_is_not() {
    let (dir, other) = (formatted(3), formatted(3));
    let refusal = || shard_dirs(dir.path()).unwrap_err().to_string();
    fs::remove_dir_all(dir.path().join("1")).unwrap();
    assert_eq!((numbers(dir.path()), examine(dir.path()).unwrap()), (vec![0, 2], Volume::Used));
    fs::rename(dir.path().join("2"), dir.path().join("1")).unwrap();
    assert!(refusal().ends_with("another shard"), "{}", refusal());
    fs::rename(dir.path().join("1"), dir.path().join("2")).unwrap();
    fs::rename(other.path().join("1"), dir.path().join("1")).unwrap();
    assert!(refusal().contains("another incarnation"), "{}", refusal());
}

#[test]
fn a_founder_lacks_the_shards_that_are_gone_and_the_directory_of_one_shard_lacks_none() {
    let dir = formatted(3);
    let warning =
        |dir: &Path| lacking(dir, &directory::peek_identity(dir).unwrap(), &shard_dirs(dir).unwrap());
    assert_eq!(warning(dir.path()), None);
    let gone = dir.path().join("1");
    fs::remove_dir_all(&gone).unwrap();
    assert!(
        warning(dir.path()).unwrap().to_string().contains(&format!("shard directories {};", gone.display()))
    );
    assert_eq!(warning(&dir.path().join("2")), None);
}

#[test]
fn an_interrupted_format_is_repeated_with_any_number_of_shards_but_never_over_a_log() {
    let dir = formatted(4);
    let again = |shards| {
        fs::remove_file(dir.path().join(IDENTITY_FILE)).unwrap();
        format(dir.path(), &spec(shards, "1=127.0.0.1:7400"))
    };
    for (shards, expected) in [(2, &[0, 1][..]), (1, &[0]), (3, &[0, 1, 2])] {
        let identity = again(shards).unwrap();
        assert_eq!(
            (&*numbers(dir.path()), examine(dir.path()).unwrap()),
            (expected, Volume::Unused(identity))
        );
    }
    fs::write(dir.path().join("2/shard-0002/wal-0000000000000001"), "x").unwrap();
    assert_eq!(examine(dir.path()).unwrap(), Volume::Used);
    assert!(matches!(again(3), Err(FormatError::NotEmpty { .. })));
    assert!(shard_dirs(dir.path().join("2").as_path()).is_ok(), "it is left alone");
}

#[test]
fn a_newcomer_has_the_shards_that_it_joins_each_with_its_own_incarnation_and_voters() {
    let dir = tempfile::tempdir().unwrap();
    let (name, limits) = (Name::new("orders").unwrap(), ClusterLimits::default());
    let charter = Charter {
        cluster: ClusterId(7),
        name,
        shards: 4,
        limits,
        founders: vec![(NodeId(1), Incarnation(11))],
    };
    let newcomer =
        Newcomer { node: NodeId(9), address: "127.0.0.1:7400".to_owned(), listen: None, insecure: false };
    let join = |shard, voters| {
        join_shard(dir.path(), ShardId(shard), &charter, &config::peers(voters).unwrap(), &newcomer)
    };
    let (first, second) = (join(3, "1=a:7403").unwrap(), join(1, "5=e:7401").unwrap());
    assert_ne!(first.identity.incarnation, second.identity.incarnation);
    assert_eq!(join(1, "5=e:7401").unwrap(), second, "repeated");
    assert_eq!(shard_dirs(dir.path()).unwrap(), [second, first]);
    let peers: Vec<_> = configs(dir.path(), "").unwrap().into_iter().map(|own| own.base.peers).collect();
    assert_eq!(
        peers,
        ["5=e:7401,9=127.0.0.1:7401", "1=a:7403,9=127.0.0.1:7403"].map(|list| config::peers(list).unwrap())
    );
    assert!(matches!(join(4, "1=a:7404"), Err(FormatError::Spec(_))));
}
