//! `palisade member add`: the directory of a node that joins a cluster that runs. It holds what all members agree on
//! and nobody's vote: who belongs to the cluster the node learns from the log, once the log names it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use palisade_types::{Charter, NodeId};
use palisade_wal::Identity;

use crate::directory;
use crate::format::{Cluster, FormatError, FormatSpec, INITIAL_MEMBERS_MAX, make_new};

/// Who joins.
#[derive(Clone, Debug)]
pub struct Newcomer {
    /// Its number: higher than any that a member ever had.
    pub node: NodeId,
    /// Where the others reach it, as `host:port`.
    pub address: String,
    /// Where it listens; `None`: as [`FormatSpec::listen`].
    pub listen: Option<SocketAddr>,
    /// As [`FormatSpec::insecure`].
    pub insecure: bool,
}

/// Formats the directory of a newcomer, who finds the cluster at these voters. A directory that was formatted for
/// the same newcomer is taken as it is, so that whatever was interrupted can be repeated.
///
/// # Errors
/// As [`crate::format::format`].
pub fn join(
    dir: &Path,
    charter: &Charter,
    voters: &BTreeMap<NodeId, String>,
    newcomer: &Newcomer,
) -> Result<Identity, FormatError> {
    let Newcomer { node, address, listen, insecure } = newcomer;
    let known = voters.iter().take(INITIAL_MEMBERS_MAX - 1).map(|(node, address)| (*node, address.clone()));
    let spec = FormatSpec {
        shards: charter.shards,
        limits: charter.limits,
        listen: *listen,
        insecure: *insecure,
        ..FormatSpec::new(charter.name.clone(), *node, known.chain([(*node, address.clone())]).collect())
    };
    let cluster = Cluster { id: charter.cluster, founders: &charter.founders };
    let made = make_new(dir, &spec, cluster);
    match made {
        Err(FormatError::AlreadyFormatted(_)) => {
            let identity = directory::identity(dir)?;
            let is_same =
                identity.cluster == charter.cluster && identity.node == *node && !identity.is_founder();
            if is_same { Ok(identity) } else { made }
        }
        made => made,
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::{ClusterId, ClusterLimits, Incarnation, Name};

    use super::*;

    #[test]
    fn a_newcomer_has_the_founders_on_record_and_is_none_of_them() {
        let dir = tempfile::tempdir().unwrap();
        let charter = Charter {
            cluster: ClusterId(7),
            name: Name::new("orders").unwrap(),
            shards: 1,
            limits: ClusterLimits::default(),
            founders: vec![(NodeId(1), Incarnation(11)), (NodeId(2), Incarnation(22))],
        };
        let voters =
            [(NodeId(2), "127.0.0.1:7402".to_owned()), (NodeId(3), "127.0.0.1:7403".to_owned())].into();
        let (address, listen) = ("127.0.0.1:7404".to_owned(), None);
        let newcomer = Newcomer { node: NodeId(4), address, listen, insecure: false };
        let identity = join(dir.path(), &charter, &voters, &newcomer).unwrap();
        assert_eq!((identity.cluster, identity.is_founder()), (ClusterId(7), false));
        let boot = directory::boot(dir.path(), &identity).unwrap();
        assert_eq!(boot.value().members, charter.founders);
        assert_eq!(join(dir.path(), &charter, &voters, &newcomer).unwrap(), identity, "repeated");
        let other = Newcomer { node: NodeId(5), ..newcomer };
        let refused = join(dir.path(), &charter, &voters, &other);
        assert!(matches!(refused, Err(FormatError::AlreadyFormatted(_))));
    }
}
