//! How a run is drawn from its seed: swarm testing (Groce et al., 2012). First each class of fault is switched on or
//! off with even odds, then its rate is drawn, so that some runs are all crashes, some all partitions, and few are
//! everything at once. Then the draw is bent towards the profile of the run.

use core::time::Duration;

use palisade_types::{Mutants, Rng};

use crate::environment::clock::SLEW_PPM_MAX;
use crate::environment::dates::Dates;
use crate::environment::network::Shape;
use crate::nodes::admission::{self, AdmissionOptions};
use crate::progress::maintenance;
use crate::runs::options::{
    DiskOptions, FaultOptions, NetworkOptions, Options, Profile, RaftOptions, Rate, ShardOptions,
    SnapshotOptions, WorkloadOptions,
};
use crate::{
    clients::http, clients::watcher, environment::proxies, nodes::cores, storm::disks, storm::operators,
    storm::upgrades, workloads::floods, workloads::kept, workloads::pools, workloads::relays,
    workloads::tenants, workloads::writers,
};

/// The limit of idle keys also sets the size of a page of packed records.
fn draw_limits(seed: u64) -> palisade_types::ClusterLimits {
    palisade_types::ClusterLimits {
        idle_keys: if seed % 7 == 6 { 20 } else { 12 },
        ..crate::nodes::node::limits()
    }
}

impl Options {
    /// Draws a run.
    pub fn draw(seed: u64, profile: Profile) -> Options {
        match profile {
            Profile::Invitations => Options::draw(seed, Profile::Leases).with_late_invitations(),
            Profile::Writes => writers::draw(seed),
            Profile::Operators => operators::draw(seed),
            Profile::Maintenance => maintenance::draw(seed),
            _ => Options::draw_anew(seed, profile),
        }
    }

    /// Draws a profile that builds on no other.
    fn draw_anew(seed: u64, profile: Profile) -> Options {
        let mut rng = Rng::new(seed ^ 0x05ee_d0fa_5701);
        let nodes = match rng.below(20) {
            0 => 1,
            1..=3 => 5,
            4 => 2,
            _ => 3,
        };
        let mut options = Options {
            seed,
            profile,
            nodes,
            cores: 1,
            core_delay: Duration::ZERO,
            storm: Duration::from_millis(rng.between(36_000, 42_000)),
            clocks_ppm: if rng.per_mille(500) { rng.between(100, 5_000) } else { 0 },
            slew_ppm: if seed % 4 >= 2 { SLEW_PPM_MAX } else { 0 },
            turn: Duration::from_micros(if rng.per_mille(300) { rng.between(100, 3_000) } else { 0 }),
            leases: false,
            heal_quorum_first: rng.per_mille(950),
            network: draw_network(&mut rng),
            faults: draw_faults(&mut rng),
            raft: draw_raft(&mut rng),
            shard: draw_shard(&mut rng),
            disk: DiskOptions {
                floor: Duration::from_micros(rng.between(50, 2_000)),
                spread: Duration::from_micros(rng.between(100, 20_000)),
                segment_bytes: 4096 * rng.between(16, 128),
            },
            snapshots: draw_snapshots(&mut Rng::new(seed ^ 0x5a9_0d1e)),
            workload: draw_workload(&mut rng),
            admission: AdmissionOptions::WIDE,
            proxies: None,
            followers_relay: profile == Profile::Swarm && seed % 4 == 2,
            endless_dials: false,
            http: None,
            operators: None,
            dates: Dates::default(),
            upgrades: Vec::new(),
            old_build: upgrades::draw_old_build(seed),
            limits: draw_limits(seed),
            harm: None,
            mutants: Mutants::NONE,
        };
        draw_overload(&mut options.shard, seed);
        options.aim(&mut rng);
        // Drawn apart, so that the rest of a seed's draw stays what it was.
        let mut apart = Rng::new(seed ^ 0x4ead_5eed);
        options.workload.readers = apart.between(1, 2) as usize;
        options.leases = apart.per_mille(500);
        options.raft.promises_long = !seed.is_multiple_of(3);
        let deaf = on(&mut apart, |r| Rate::draw(r, (3_000, 15_000), 50, 4_000));
        options.faults.deaf = options.faults.deaf.or(deaf);
        if matches!(profile, Profile::Watches | Profile::Rough) && seed.is_multiple_of(2) {
            // A watch goes on anywhere while no node begins behind a snapshot.
            options.snapshots.every_bytes = 0;
        }
        // Of these there is no harm; so they come often.
        options.faults.hand_overs = on(&mut apart, |r| Rate::draw(r, (700, 6_000), 1, 1));
        if profile == Profile::Leases {
            options.leases = true;
            options.faults.hand_overs = Some(Rate::draw(&mut apart, (700, 3_000), 1, 1));
            options.workload.lease_readers = 3;
            options.workload.readers += 3;
        }
        if profile == Profile::Crowds {
            // Last, as it replaces what is drawn above.
            admission::aim(&mut options, &mut apart);
        }
        if profile == Profile::Relays {
            relays::aim(&mut options, &mut apart);
        }
        if profile == Profile::Proxies {
            proxies::aim(&mut options, &mut apart);
        }
        options.upgrades = upgrades::draw(seed, options.nodes, options.storm);
        if matches!(profile, Profile::Rot | Profile::Relays) {
            // Nobody but the plan takes copies away while a node is made whole; nor do leaders here go otherwise.
            options.upgrades.clear();
        }
        if profile.has_notes() {
            kept::aim(&mut options, &mut apart);
        }
        match profile {
            Profile::Pools | Profile::Fleets => pools::aim(&mut options, &mut apart),
            Profile::Rights => tenants::aim(&mut options, &mut apart),
            Profile::Reservations => options.workload.reservations = true,
            Profile::Cores => cores::aim(&mut options, &mut apart),
            Profile::Floods => floods::aim(&mut options, &mut apart),
            Profile::Tokens => http::aim(&mut options, &mut apart),
            Profile::Stalls => disks::aim(&mut options, &mut apart),
            _ => {}
        }
        if matches!(profile, Profile::Watches | Profile::Proxies | Profile::Tokens) {
            watcher::aim_at_sharing(&mut options, &mut apart);
        }
        options.dates = Dates::draw(seed, options.nodes, spread_of_clocks(profile), options.storm);
        // A network or a disk that is as slow as an election timeout is long proves nothing about
        // progress; slow links and disks are faults of their own.
        let timeout = options.raft.election_min;
        options.network.floor = options.network.floor.min(timeout / 30);
        options.network.tail = options.network.tail.min(timeout / 40);
        if profile != Profile::SlowDisk {
            options.disk.spread = options.disk.spread.min(timeout / 4);
        }
        options
    }

    /// An old invitation must arrive while the leader is slow to hear of the election. Few other draws have that.
    fn with_late_invitations(mut self) -> Options {
        let (gap, low) = (Duration::from_millis(500), Duration::from_millis(300));
        let often = Some(Rate { gap, low, high: gap });
        self.profile = Profile::Invitations;
        self.faults = FaultOptions {
            hand_overs: often,
            slow_links: often,
            slow_answers: true,
            leader_per_mille: 1_000,
            ..FaultOptions::default()
        };
        let network = &mut self.network;
        (network.ordered, network.duplicate_per_mille, network.late_per_mille) = (false, 700, 900);
        self
    }

    fn aim_at_watches(&mut self, rng: &mut Rng) {
        self.workload.watchers = rng.between(1, 4) as usize;
        if rng.per_mille(700) {
            self.shard.watch_history = rng.between(16, 400) as usize;
        }
        if rng.per_mille(500) {
            self.shard.watch_behind = rng.between(4, 100) as usize;
        }
        if rng.per_mille(500) {
            self.shard.watch_deliveries = rng.between(1, 3) as usize;
        }
        self.faults.crashes.get_or_insert(Rate::draw(rng, (3_000, 10_000), 50, 5_000));
        self.faults.cuts.get_or_insert(Rate::draw(rng, (3_000, 10_000), 500, 8_000));
    }

    /// Bends the draw towards its profile.
    fn aim(&mut self, rng: &mut Rng) {
        if self.profile != Profile::Swarm {
            // So much goes wrong in these that clients must try more to get as much done.
            self.workload.gap = self.workload.gap * 3 / 5;
        }
        let faults = &mut self.faults;
        match self.profile {
            Profile::Swarm if faults.kinds(&self.network, self.clocks_ppm) < 3 => {
                faults.crashes.get_or_insert(Rate::draw(rng, (5_000, 15_000), 50, 5_000));
                faults.cuts.get_or_insert(Rate::draw(rng, (4_000, 10_000), 500, 8_000));
            }
            Profile::Swarm
            | Profile::Crowds
            | Profile::Floods
            | Profile::Relays
            | Profile::Cores
            | Profile::Proxies
            | Profile::Stalls
            | Profile::Tokens => {}
            Profile::Invitations | Profile::Writes | Profile::Operators | Profile::Maintenance => {
                unreachable!("drawn as another profile")
            }
            Profile::SlowDisk => self.aim_at_slow_disks(rng),
            Profile::Elections => {
                self.nodes = if rng.per_mille(300) { 5 } else { 3 };
                faults.cuts = Some(Rate::draw(rng, (800, 2_000), 300, 3_000));
                faults.crashes = Some(Rate::draw(rng, (1_500, 4_000), 20, 1_000));
                faults.shapes =
                    vec![Shape::Mute, Shape::Mute, Shape::Deaf, Shape::OneWay, Shape::Split, Shape::Bridge];
                faults.leader_per_mille = 900;
                self.disk.spread = Duration::from_millis(rng.between(1, 120));
                self.raft.heartbeat = Duration::from_millis(50);
                self.raft.election_min = Duration::from_millis(250);
                self.raft.election_max = Duration::from_millis(rng.between(300, 500));
            }
            Profile::Pauses => {
                faults.pauses = Some(Rate::draw(rng, (2_000, 5_000), 500, 12_000));
                faults.client_pauses = Some(Rate::draw(rng, (1_000, 4_000), 1_000, 15_000));
                faults.client_crashes = Some(Rate::draw(rng, (4_000, 8_000), 50, 3_000));
                faults.deaf = Some(Rate::draw(rng, (2_000, 5_000), 500, 6_000));
                faults.leader_per_mille = 800;
                self.workload.ttl_min = Duration::from_secs(1);
                self.workload.ttl_max = Duration::from_secs(3);
                self.clocks_ppm = 5_000;
            }
            Profile::Watches
            | Profile::Notes
            | Profile::Rights
            | Profile::Pools
            | Profile::Reservations
            | Profile::Fleets => self.aim_at_watches(rng),
            Profile::Rough => {
                self.workload.roughs = rng.between(1, 3) as usize;
                self.workload.watchers = 1;
                if rng.per_mille(500) {
                    self.shard.watch_history = rng.between(16, 400) as usize;
                }
                if rng.per_mille(300) {
                    // A few segments: less than what snapshots leave of the log.
                    self.shard.log_bytes_max = rng.between(128 << 10, 1 << 20);
                }
                faults.crashes.get_or_insert(Rate::draw(rng, (5_000, 15_000), 50, 5_000));
                faults.cuts.get_or_insert(Rate::draw(rng, (5_000, 15_000), 500, 8_000));
            }
            Profile::Rot => self.aim_at_rot(rng),
            Profile::Replays => {
                self.nodes = if rng.per_mille(300) { 5 } else { 3 };
                self.network.ordered = false;
                self.network.duplicate_per_mille = rng.between(200, 500);
                self.network.late_per_mille = rng.between(50, 300);
                self.network.tail = Duration::from_millis(rng.between(2, 30));
                faults.crashes = Some(Rate::draw(rng, (1_500, 5_000), 20, 800));
                faults.kill_all = Some(Rate::draw(rng, (5_000, 15_000), 50, 500));
                faults.cuts = Some(Rate::draw(rng, (1_500, 5_000), 300, 3_000));
                self.raft.heartbeat = Duration::from_millis(50);
                self.raft.election_min = Duration::from_millis(300);
                self.raft.election_max = Duration::from_millis(600);
            }
            Profile::Leases => {
                self.nodes = 3;
                faults.pauses = Some(Rate::draw(rng, (1_000, 3_000), 250, 1_200));
                faults.cuts = Some(Rate::draw(rng, (800, 2_000), 300, 1_500));
                faults.shapes = vec![Shape::Mute, Shape::Mute, Shape::Deaf, Shape::Bridge];
                faults.slow_links = Some(Rate::draw(rng, (500, 1_500), 500, 3_000));
                faults.slow_answers = true;
                faults.leader_per_mille = 950;
                self.disk.spread = Duration::from_millis(rng.between(1, 10));
                self.raft.heartbeat = Duration::from_millis(50);
                self.raft.election_min = Duration::from_millis(250);
                self.raft.election_max = Duration::from_millis(rng.between(280, 500));
                self.clocks_ppm = 5_000;
            }
        }
    }

    fn aim_at_slow_disks(&mut self, rng: &mut Rng) {
        let faults = &mut self.faults;
        self.nodes = 3;
        faults.slow_disk = Some(Rate::draw(rng, (500, 2_000), 500, 5_000));
        faults.crashes = Some(Rate::draw(rng, (1_500, 4_000), 50, 1_500));
        faults.kill_all = Some(Rate::draw(rng, (10_000, 25_000), 50, 500));
        // Leaders that are not heard gather blocks that are cut off later, while the disk
        // still writes them.
        faults.cuts = Some(Rate::draw(rng, (1_500, 4_000), 1_500, 4_000));
        faults.shapes = vec![Shape::Mute, Shape::Isolate, Shape::Split];
        faults.leader_per_mille = 600;
        self.workload.gap = self.workload.gap * 2 / 3;
        self.disk.spread = Duration::from_millis(rng.between(20, 200));
        self.raft.disk_stall = Duration::from_secs(20);
    }

    fn aim_at_rot(&mut self, rng: &mut Rng) {
        let faults = &mut self.faults;
        self.nodes = if rng.per_mille(250) { 5 } else { 3 };
        faults.rot = Some(Rate::draw(rng, (800, 2_500), 20, 1_500));
        faults.crashes = Some(Rate::draw(rng, (2_000, 8_000), 20, 1_500));
        faults.cuts = Some(Rate::draw(rng, (1_500, 5_000), 300, 3_000));
        faults.leader_per_mille = rng.between(300, 700);
        self.disk.segment_bytes = 4096 * rng.between(16, 40);
    }
}

fn on<T>(rng: &mut Rng, draw: impl FnOnce(&mut Rng) -> T) -> Option<T> {
    let mut own = rng.fork();
    rng.per_mille(500).then(|| draw(&mut own))
}

fn draw_network(rng: &mut Rng) -> NetworkOptions {
    let slow = rng.per_mille(250);
    NetworkOptions {
        floor: Duration::from_micros(if slow { rng.between(500, 20_000) } else { rng.between(30, 500) }),
        tail: Duration::from_micros(if slow { rng.between(1_000, 30_000) } else { rng.between(50, 2_000) }),
        loss_per_mille: on(rng, |r| if r.per_mille(300) { r.between(50, 300) } else { r.between(1, 50) })
            .unwrap_or(0),
        duplicate_per_mille: on(rng, |r| r.between(5, 300)).unwrap_or(0),
        late_per_mille: on(rng, |r| r.between(10, 200)).unwrap_or(0),
        ordered: rng.per_mille(250),
    }
}

fn draw_faults(rng: &mut Rng) -> FaultOptions {
    let mut shapes: Vec<Shape> = Shape::ALL.into_iter().filter(|_| rng.per_mille(500)).collect();
    if shapes.is_empty() {
        shapes = Shape::ALL.to_vec();
    }
    FaultOptions {
        cuts: on(rng, |r| Rate::draw(r, (2_000, 15_000), 200, 12_000)),
        shapes,
        crashes: on(rng, |r| Rate::draw(r, (2_000, 20_000), 10, 10_000)),
        kill_all: on(rng, |r| Rate::draw(r, (10_000, 40_000), 10, 3_000)),
        pauses: on(rng, |r| Rate::draw(r, (3_000, 15_000), 10, 10_000)),
        slow_disk: on(rng, |r| Rate::draw(r, (3_000, 15_000), 100, 8_000)),
        disk_errors: on(rng, |r| Rate::draw(r, (8_000, 30_000), 10, 3_000)),
        slow_links: on(rng, |r| Rate::draw(r, (3_000, 15_000), 500, 8_000)),
        slow_answers: false,
        client_crashes: on(rng, |r| Rate::draw(r, (4_000, 20_000), 50, 5_000)),
        client_pauses: on(rng, |r| Rate::draw(r, (3_000, 15_000), 100, 12_000)),
        // Drawn apart, see `Options::draw`.
        deaf: None,
        core_stalls: None,
        hand_overs: None,
        rot: None,
        leader_per_mille: rng.between(200, 800),
    }
}

fn draw_raft(rng: &mut Rng) -> RaftOptions {
    let (heartbeat, min, max) = match rng.below(4) {
        0 => (50, 300, 600),
        1 => (100, 500, 1_000),
        _ => (100, 1_000, 2_000),
    };
    RaftOptions {
        heartbeat: Duration::from_millis(heartbeat),
        election_min: Duration::from_millis(min),
        election_max: Duration::from_millis(max),
        promises_long: false,
        inflight_messages_max: if rng.per_mille(400) { rng.between(1, 4) as usize } else { 64 },
        inflight_bytes_max: if rng.per_mille(300) { rng.between(600, 8_192) as usize } else { 8 << 20 },
        append_bytes_max: if rng.per_mille(400) { rng.between(200, 4_096) as usize } else { 512 << 10 },
        committed_blocks_max: if rng.per_mille(300) { rng.between(1, 3) as usize } else { 64 },
        disk_stall: Duration::from_millis(rng.between(2_000, 10_000)),
    }
}

fn draw_workload(rng: &mut Rng) -> WorkloadOptions {
    // However many clients, together they do about as much: enough to matter, little enough for
    // hundreds of seeds in a minute.
    let clients = rng.between(2, 6);
    WorkloadOptions {
        clients: clients as usize,
        readers: 0,
        lease_readers: 0,
        watchers: 0,
        shared_watches: 0,
        roughs: 0,
        notes: false,
        pools: false,
        reservations: false,
        writes: false,
        schedule: None,
        sessions: rng.between(1, 2) as usize,
        hot_keys: rng.between(1, 4),
        cold_keys: rng.between(1, 60),
        shared: [0, 300, 700][rng.below(3) as usize],
        gap: Duration::from_millis(clients * rng.between(35, 80)),
        hold: Duration::from_millis(rng.between(100, 4_000)),
        ttl_min: Duration::from_millis(1_000),
        ttl_max: Duration::from_millis(rng.between(1_500, 10_000)),
    }
}

fn draw_snapshots(rng: &mut Rng) -> SnapshotOptions {
    SnapshotOptions {
        every_bytes: if rng.per_mille(600) {
            rng.between(16_000, 130_000)
        } else {
            rng.between(50_000, 1_000_000)
        },
        keep_bytes: if rng.per_mille(600) { 0 } else { rng.between(100, 20_000) },
        window: rng.between(1, 8) as u32,
        compare_every: rng.between(4, 200),
        pace_scale: if rng.per_mille(250) { rng.between(32, 256) } else { 1 },
    }
}

/// A leader that was drawn with little capacity refuses what exceeds it. As many other leaders defer it.
fn draw_overload(shard: &mut ShardOptions, seed: u64) {
    let mut rng = Rng::new(seed ^ 0xdefe_44ed);
    if shard.in_hand_max < shard.in_hand_min {
        // Room for about two requests. Without any queue there are no turns, and no node runs that way.
        shard.deferred_bytes_max = 512;
    } else if rng.per_mille(250) {
        shard.in_hand_max = rng.between(2, 8) as usize;
        shard.deferred_bytes_max = 1 << rng.between(9, 18);
    }
}

fn draw_shard(rng: &mut Rng) -> ShardOptions {
    ShardOptions {
        expiry_slack: Duration::from_millis(if rng.per_mille(500) { 1_000 } else { rng.between(20, 300) }),
        releases_per_second: if rng.per_mille(300) { rng.between(50, 500) } else { 20_000 },
        in_hand_max: if rng.per_mille(200) { rng.between(2, 20) as usize } else { 50_000 },
        in_hand_min: 32,
        deferred_bytes_max: 1 << 20,
        block_commands: rng.between(1, 64) as u32,
        light_commands: rng.between(1, 16) as u32,
        commands_per_turn: if rng.per_mille(300) { rng.between(1, 3) as u32 } else { 1_024 },
        log_bytes_max: 8 << 30,
        watch_history: 100_000,
        watch_behind: 20_000,
        watch_deliveries: 1_000,
        watches_per_connection: 1_000,
    }
}

fn spread_of_clocks(profile: Profile) -> Duration {
    Duration::from_millis(if profile == Profile::Pools { 60_000 } else { 300 })
}
