//! The resource claims of held locks outlast a stream of new claims, in the key's shard and in another.

use palisade_types::PoolSize;
use palisade_types::shards::shard_of;

use super::*;

/// The two shards of one node. Keys are in the first.
struct Host([Node; 2]);

/// A name that begins with `stem` and belongs to a shard.
fn name_in(shard: usize, stem: &str) -> Name {
    let text = (0..).map(|n| format!("{stem}/{n}")).find(|text| shard_of(text, 2) == ShardId(shard as u32));
    Name::new(&text.expect("an endless search")).expect("a name")
}

impl Host {
    fn start() -> Host {
        let limits = ClusterLimits { resource_claims: 32, ..ClusterLimits::default() };
        Host([0, 1].map(|shard| {
            let identity = Identity { shards: 2, limits, ..identity() };
            let (mut node, id) = (Node::start(), ShardId(shard as u32));
            node.disk = SimDisk::new();
            node.disk.put(&hard_state_file(id), &initial_hard_state(&identity, id));
            let recovered = recover_shard(&node.disk, &identity, id).expect("a new disk");
            let raft = palisade_raft::Config::new(identity.node, id, identity.voters.clone());
            let mut config = ShardConfig::new(identity.node, raft, WalConfig::new(&identity, id, 1), limits);
            config.wal.segment_bytes = 128 * 1024;
            node.shard = Shard::new(config, recovered, None, 1, node.now).expect("a valid configuration");
            node.lead();
            node
        }))
    }

    /// Lets both shards take a few steps, and delivers their messages.
    fn settle(&mut self) {
        for from in [0, 1].repeat(3) {
            self.0[from].pass(Duration::from_millis(25));
            for (to, message) in std::mem::take(&mut self.0[from].pins) {
                self.0[to.0 as usize].input(Some(Input::Pins(message)));
            }
        }
    }

    fn claim(&mut self, shard: usize, resource: &Name, key: &Key) {
        self.0[shard].ask(Request::ClaimResource { resource: resource.clone(), key: key.clone() });
    }

    fn claim_another(&mut self, shard: usize) {
        let name = name_in(shard, &format!("order {}", self.0[shard].next_id));
        self.claim(shard, &name, &name);
    }

    fn knows(&self, shard: usize, resource: &Name, key: &Key) -> bool {
        let (rows, _) = self.0[shard].shard.machine().list_resources(false, None, 1_000);
        rows.iter().any(|row| row.resource == *resource && row.keys == [key.clone()])
    }

    /// Holds a place, and a shared key for two resources. Returns the pairs that have a record of their own in any case.
    fn hold(&mut self, session: SessionId, shard: usize) -> [(Name, Key); 2] {
        let (class, wait, on_death, mode) = (Class::Fenced, Wait::No, OnDeath::Release, Mode::Shared);
        let [place, first, _] = [(1, "pool"), (2, "shared"), (3, "shared")].map(|(ticket, stem)| {
            let pair = (name_in(shard, &format!("db {ticket}")), name_in(0, stem));
            let (ticket, resource, key) = (Ticket(ticket), Some(pair.0.clone()), pair.1.clone());
            let size = PoolSize::new(2).expect("a size");
            let reply = self.0[0].ask(match stem {
                "pool" => {
                    Request::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death }
                }
                _ => Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death },
            });
            assert!(matches!(reply, Reply::Granted { .. }), "{reply:?}");
            self.claim(shard, &pair.0, &pair.1);
            pair
        });
        [place, first]
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn the_resource_of_a_lock_is_remembered_until_the_lock_is_released() {
    for shard in [0, 1] {
        let mut host = Host::start();
        let session = host.0[0].open(1, 300_000);
        let pairs = host.hold(session, shard);
        let before = host.0[shard].shard.applied();
        host.settle();
        assert_eq!(host.0[shard].shard.applied(), before, "a claim that is in no danger costs no entry");
        for _ in 0..100 {
            host.claim_another(shard);
            assert!(pairs.iter().all(|(resource, key)| host.knows(shard, resource, key)));
            host.settle();
        }
        assert!(host.0[shard].shard.applied().0 <= before.0 + 100 + 3, "each claim is pinned once");

        for ticket in [1, 2].map(Ticket) {
            host.0[0].ask(Request::Release { session, ticket });
        }
        host.settle();
        (0..40).for_each(|_| host.claim_another(shard));
        assert!(!pairs.iter().any(|(resource, key)| host.knows(shard, resource, key)));
    }
}

#[test]
fn a_forgotten_resource_of_a_held_lock_comes_back() {
    let mut host = Host::start();
    let session = host.0[0].open(1, 300_000);
    let [(resource, key), _] = host.hold(session, 1);
    (0..40).for_each(|_| host.claim_another(1));
    assert!(!host.knows(1, &resource, &key));
    let before = host.0[1].shard.applied();
    host.settle();
    assert_eq!([host.knows(1, &resource, &key), host.0[1].shard.applied() > before], [true; 2]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_leader_goes_on_pinning_claims_however_many_it_has_pinned_before() {
    let mut host = Host::start();
    let session = host.0[0].open(1, 300_000);
    for number in 1..=300 {
        let (key, resource) = (name_in(0, &format!("key {number}")), name_in(1, &format!("db {number}")));
        let (ticket, class, mode, wait, on_death) =
            (Ticket(number), Class::Fenced, Mode::Exclusive, Wait::No, OnDeath::Release);
        let claimed = Some(resource.clone());
        host.0[0].ask(Request::Acquire {
            session,
            ticket,
            key: key.clone(),
            class,
            resource: claimed,
            mode,
            wait,
            on_death,
        });
        host.claim(1, &resource, &key);
        let is_pinned = (0..32).any(|_| {
            host.claim_another(1);
            host.settle();
            host.0[1].shard.machine().has_pin(&resource, &key)
        });
        assert!(is_pinned, "claim {number}");
        host.0[0].ask(Request::Release { session, ticket });
    }
}
