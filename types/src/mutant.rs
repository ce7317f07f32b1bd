//! Bugs that tests switch on to show that they would find them. They exist only with the cargo feature `mutants`,
//! which the simulator and dev-dependencies turn on. Without it [`Mutants::has`] is a constant, and the compiler
//! drops every hook.
//!
//! A mutant's name says what it breaks. Tables of the documentation refer to it by its catalogue number.

/// Makes [`Mutant`] of rows `catalogue number: name = discriminant`.
macro_rules! mutants {
    ($($(#[$doc:meta])* $number:ident: $name:ident = $value:literal,)*) => {
        /// A bug that a lock service or a Raft implementation can have.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Mutant {
            $($(#[$doc])* #[doc = concat!("Catalogue number ", stringify!($number), ".")] $name = $value,)*
        }

        impl Mutant {
            /// All of them.
            pub const ALL: [Mutant; [$($value),*].len()] = [$(Mutant::$name),*];

            /// The mutant with this name or catalogue number.
            pub fn parse(word: &str) -> Option<Mutant> {
                match word {
                    $(stringify!($name) | stringify!($number) => Some(Mutant::$name),)*
                    _ => None,
                }
            }
        }
    };
}

mutants! {
    // Raft.
    /// A follower acknowledges entries before they are on its disk.
    B1: AckBeforeDurable = 1,
    /// A vote leaves before term and vote are durable.
    B3: VoteBeforeDurable = 3,
    /// An append deletes everything after its previous index, also what matches.
    B4: AppendCutsMatchingTail = 4,
    /// Entries of an older term are committed by counting.
    B6: CommitOldTermByCount = 6,
    /// A disk completion from before a truncation counts for what was written after it.
    B8: StaleSyncCounts = 8,
    /// After a disk stall, a node waits for the other votes for longer than the stall lasted.
    EL1: WaitOutlivesStall = 249,
    /// Followers keep a leader that sends heartbeats but cannot commit.
    EL2: ImpasseIgnored = 248,
    /// Entries of a term reach the disk before the term itself.
    B9: EntriesBeforeTerm = 9,
    /// The leader counts its own copy before its disk has it.
    B13: LeaderCountsUnsynced = 13,
    /// After a start a node cuts off what it knew to be committed, if a leader lacks it.
    N1: CutBelowCommit = 118,

    // Changes of members.
    /// A new leader changes the members before it has committed anything of its own term.
    B23: ChangeBeforeOwnCommit = 23,
    /// Voters change in one step: a quorum before it and one after it may have nobody in common.
    B27: NoJointConsensus = 27,
    /// Members stay in force although their record was cut off.
    B28: CutMembersStay = 28,
    /// A learner that does not know yet that it votes gives no vote.
    B49: PromotedLearnerAbstains = 90,
    /// A change of members counts on every voter that answers, even if the voter cannot write.
    MB1: AnsweringVoterIsAble = 171,
    /// A change of members ignores the links and problems that the members report.
    MB2: ChangeIgnoresReports = 177,

    // Leadership transfer.
    /// A leader keeps its lease while it hands over.
    H1: LeaseDuringTransfer = 68,
    /// An invitation to lead counts in whatever term it arrives.
    H2: InvitationOfAnyTerm = 69,
    /// A leader that gives a hand-over up takes its lease back.
    H3: LeaseAfterFailedTransfer = 70,
    /// A leader that hands over goes on proposing.
    H4: ProposeDuringTransfer = 71,
    /// A transfer ignores the links and problems that the members report.
    H5: TransferIgnoresReports = 178,

    // Repair.
    /// A node in repair grants votes.
    M1: VoteInRepair = 80,
    /// What a node in repair acknowledges counts.
    M2: AckCountsInRepair = 81,
    /// A node in repair is taken for whole as soon as it hears a leader.
    M3: RepairEndsAtContact = 82,
    /// A node that may have lost a tail stands for election as if it never had it.
    M4: StandWithLostTail = 83,
    /// One voter without a tail in doubt is enough to forget it.
    M5: OneWitnessClearsTail = 84,
    /// A node remembers only as many of its starts as a hello shows.
    M6: ForgetOldStarts = 85,
    /// A mark is written before its batch, so a killed process can leave a tail in doubt.
    M7: MarkBeforeBatch = 86,
    /// One round of answers ends a doubt, although an early answer may have become false.
    RC1: OldAnswerClearsTail = 210,
    /// A leader that is no longer a voter commits further blocks.
    RC2: RemovedLeaderCommits = 211,
    /// A directory that was refused as an old copy takes part after its next start.
    RC3: RefusalForgotten = 212,
    /// A snapshot keeps the routine pace while requests wait for the room that it makes.
    RC4: SnapshotRestsInShortage = 213,
    /// A record of members that is not durable yet spares a witness the question about a tail.
    RC5: NewRecordDropsWitness = 214,
    /// A replica whose state differs from that of a quorum goes on.
    G1: DivergedReplicaGoesOn = 113,

    // State that outlives its leadership.
    /// A request is answered with success because its index was committed, whoever's entry is there.
    B14: ReplyByIndexOnly = 14,
    /// A leader acts on session deadlines it kept from an earlier term.
    B20: InheritSessionClocks = 20,
    /// What waits for its end survives the leadership that decided it.
    D3: InheritExpiries = 72,

    // Sessions and clocks.
    /// A session that is due is ended without a mark that all that has arrived was read.
    D1: ExpireWithoutDrain = 62,
    /// A session is ended although it was renewed while its end waited.
    D2: ExpireRenewedSession = 63,
    /// A renewal is acknowledged without a confirmation of the leadership that began after it arrived.
    Q1: RenewWithoutRound = 73,
    /// A session is renewed although its end is in the log.
    Q2: RenewEndingSession = 74,
    /// A session's first renewal under a leadership is acknowledged before the log holds that it was heard.
    Q3: RenewBeforeHeard = 75,
    /// The time since a leadership began is added to what a leader has written of it later.
    Q4: LeadershipAgeCountedTwice = 76,
    /// Silence counts from the leadership under which a session was last heard, not from the next.
    Q5: SilenceFromLastHeardTerm = 77,
    /// Each new leader gives every session a full TTL, so a dead session lives for as long as leaders change.
    Q6: EachLeaderGivesFullTtl = 250,
    /// A client measures its lease by the clock of its timers, which is slewed.
    T1: ClientUsesSlewedClock = 122,
    /// A server measures silence and leases by the clock of its timers.
    T2: ServerUsesSlewedClock = 123,

    // Locks, elections and ephemeral keys.
    /// A lock is granted to a waiter whose session has ended.
    B22: GrantToEndedSession = 22,
    /// A shared grant shuts out the holders it joins.
    L1: SharedGrantRaisesBarrier = 56,
    /// A downgrade keeps its epoch: exclusive writes still under way stay admitted.
    L2: DowngradeKeepsEpoch = 57,
    /// A key is freed although its holder, which expired, asked for quarantine.
    L3: SkipQuarantine = 58,
    /// A shared claim joins the holders past an exclusive one that waits.
    L4: SharedOvertakesExclusive = 59,
    /// A proclamation is acknowledged and not kept.
    E1: ProclamationNotKept = 60,
    /// An ephemeral key outlives its session.
    V1: KeyOutlivesSession = 48,
    /// A put overwrites another session's key.
    V2: PutOverwritesForeignKey = 49,

    // Operators.
    /// A forced release meets whoever holds the key, whatever the epoch.
    O1: ForceIgnoresEpoch = 33,
    /// A retired key starts again at the epoch it had.
    O2: RetiredKeyReusesEpoch = 34,
    /// A retired key keeps its claims to resources.
    R1: RetiredKeyKeepsResources = 61,

    // Reads and watches.
    /// A follower answers a linearizable read by its own commit index, without asking the leader.
    F1: FollowerReadsOwnCommit = 45,
    /// A lease runs from when its answers came, not from when its heartbeat was sent.
    F2: LeaseFromAckTime = 46,
    /// A stall of the leader is credited to its lease, as it is to sessions.
    F3: StallExtendsLease = 47,
    /// A follower that suspects its leader stands while that leader's lease may rest on it.
    F4: StandWhileUpholding = 150,
    /// A watch that goes on behind a revision misses the next one.
    W1: ResumeSkipsRevision = 50,
    /// A watch that goes on behind what is no longer kept begins at the oldest that is, in silence.
    W2: ResumeHidesGap = 51,
    /// A node that is behind a watch's cursor does not wait: it tells again what is known.
    W3: ResumeRepeatsEvents = 52,
    /// A proclamation is told to no watcher.
    W4: ProclamationNotWatched = 53,
    /// An ephemeral key that goes with its session is told to no watcher.
    W5: SessionKeyLossNotWatched = 54,
    /// A watch of several shards says that all is to be forgotten, and only the shard that has to lists anew.
    W6: OneShardListsAlone = 190,
    /// A watch that a node turns away forgets its cursor on the way to another connection.
    W7: MovedWatchForgetsCursor = 192,
    /// A listing whose connection is lost does not begin again: the watch goes on with the changes.
    W8: BrokenListingGoesOn = 193,
    /// Of the watches on a connection that is lost, only one is asked for again.
    W9: OneWatchAskedAgain = 194,

    // Snapshots.
    /// Finished tickets are missing from a snapshot: a command that is sent again runs again.
    B12: SnapshotLacksTickets = 12,
    /// The floor of the epochs is missing from a snapshot.
    P1: SnapshotLacksEpochFloor = 64,
    /// Queues come out of a snapshot backwards.
    P2: SnapshotReversesQueues = 65,
    /// Ended sessions are missing from a snapshot: a token opens a second session.
    P3: SnapshotLacksEndedSessions = 66,
    /// A snapshot shows records that changed while it was taken as they are then.
    P4: SnapshotNotFrozen = 67,
    /// A snapshot is installed over a log whose conflicting tail stays.
    B24: InstallKeepsConflictingTail = 24,
    /// A snapshot is labelled one block earlier than the state in it.
    B25: SnapshotLabelledEarly = 25,
    /// A request whose previous index lies before the log is taken for a conflict.
    B36: CompactedIndexIsConflict = 44,
    /// Chunks of two snapshots are taken for one.
    B40: MixSnapshotChunks = 40,
    /// An installed snapshot does not raise what is committed and applied.
    S1: InstallKeepsCommit = 41,
    /// A state is exchanged for a snapshot's without a word to those who watch.
    S2: InstallHiddenFromWatchers = 42,
    /// A log is cut behind a snapshot that is not durable yet.
    S3: CompactBeforeDurable = 43,

    // Files of the log.
    /// A snapshot's file is taken because its header is whole and its length fits.
    C5: TrustSnapshotHeader = 35,
    /// What a new snapshot replaces is removed before the new one's name is durable.
    C10: DeleteBeforeRenameDurable = 36,
    /// Behind a snapshot that the log contradicts, the log's tail is kept.
    C12: RecoverContradictedTail = 37,
    /// A log that begins behind the snapshot's end is joined to it.
    C13: RecoverAcrossGap = 38,
    /// Segments that were left behind below the log's beginning are read as part of it.
    C14: RecoverLeftoverSegments = 39,
    /// A snapshot gets its name before its chunks are synced.
    C31: RenameBeforeSync = 79,

    // Backup and restore.
    /// A restore from a backup leaves epochs where the backup had them.
    K1: RestoreKeepsEpochs = 100,
    /// A restore from a backup releases what is in quarantine.
    K2: RestoreLiftsQuarantine = 101,
    /// A backup of a running cluster holds the newest snapshot and nothing of what came behind it.
    K3: BackupLacksLog = 102,
    /// A backup of a running cluster holds also what is not committed.
    K4: BackupHoldsUncommitted = 103,
    /// Whoever asks for a chunk of a snapshot that is gone is given one of the newest.
    K5: BackupMixesSnapshots = 104,

    // Leaps.
    /// Only a cluster's first leader begins with a leap.
    LP1: NoLeapAtElection = 151,
    /// A leader does not leap again after a gap in its clock.
    LP2: NoLeapAfterGap = 152,
    /// After a gap, a leader proposes commands while it waits for the date.
    LP3: CommandsPrecedeLeap = 153,
    /// A leader leaps to the date of its own clock.
    LP4: LeapByOwnClock = 154,
    /// A new cluster takes its first leap before it has heard all voters.
    LP5: BirthWithoutAllVoters = 155,
    /// A read names the index of the log as its revision.
    LP6: ReadShowsIndex = 156,
    /// A watch continues from a revision that a leap has left out.
    LP7: WatchIgnoresLeaps = 157,
    /// A watch continues from the first revision that a leap has left out.
    LP8: FirstSkippedRevisionKept = 158,

    // Cluster versions.
    /// The version of the cluster is raised although some members do not support the next one.
    U1: RaiseWithoutSupport = 110,
    /// What needs a later version of the cluster is let through before.
    U2: SkipVersionCheck = 111,
    /// The version of the cluster is missing from a snapshot.
    U3: SnapshotLacksVersion = 112,

    // Notes, and jobs that run once.
    /// A holder that shares its key may write the note.
    J1: SharedHolderWritesNote = 91,
    /// A session that has ended may write the note of a key that it has in quarantine.
    J2: QuarantinedWritesNote = 92,
    /// A note goes with the session of the key's holder.
    J3: NoteDiesWithSession = 93,
    /// A grant that is pushed to a waiter lacks the note.
    J4: PushedGrantLacksNote = 94,
    /// A late request runs a slot that is done.
    J5: LateHostRunsAgain = 95,
    /// Those that waited for a slot run it after its success.
    J6: WaitersRunAgain = 96,
    /// A run that reports no result does not count as a try.
    J7: LostRunIsNoTry = 97,
    /// A run that reports no result counts as a success.
    J8: LostRunIsDone = 98,

    // Pools.
    /// A pool that shrinks forgets who holds the places that it loses, so that they get a second holder when it grows.
    PL1: ShrunkPoolFreesPlaces = 200,
    /// A pool counts its epochs anew when its size changes.
    PL2: ResizedPoolCountsAnew = 201,

    // Joining nodes.
    /// A new node compares its state with the others' before it knows the voters, and finds no majority.
    JN1: NewcomerJudgedEarly = 220,
    /// A new node that knows no voters takes itself for the only copy, and ends the repair of its tail.
    JN2: NewcomerClearsOwnTail = 221,

    // Socket cores.
    /// The first core that has read its sockets answers for all.
    Y1: FirstCoreEndsDrain = 108,
    /// The sessions of a core that is held up expire with the others.
    Y2: StalledCoreNotCredited = 109,
    /// No session expires while a core is held up.
    Y3: StalledCoreHoldsAll = 119,

    // Rights.
    /// A command that the leader has admitted is not judged again by the document at its place in the log.
    X1: AdmittedIsAllowed = 105,
    /// A waiter is granted its key although it has lost the right meanwhile.
    X2: RevokedWaiterIsGranted = 106,
    /// A watch goes on by the document under which it began.
    X3: WatchKeepsOldRights = 107,
    /// A session is neither renewed nor expired once an operator asks to end it, even if a document refuses that.
    X4: RefusedEvictionStopsClock = 124,

    // Requests that carry a token.
    /// Any token will do.
    Z1: TokenNotChecked = 130,
    /// The end of a wait is pushed to the connection that first asked for the claim.
    Z2: PushToFirstAsker = 131,
    /// A renewal by its token is acknowledged without a confirmation of the leadership.
    Z3: TokenRenewalWithoutRound = 132,
    /// A renewal does not tell of a claim that was released by force.
    Z4: RenewalHidesLostClaim = 133,
    /// A command is refused by what the leader has applied, which may be behind.
    Z5: TokenJudgedWithoutRound = 134,
    /// A session that is kept by its token expires while a socket core is held up.
    Z6: RoamingIgnoresCores = 135,
    /// A proxy may close a session that holds a lock with quarantine.
    Z7: ProxyCloseLiftsQuarantine = 226,

    // Offers.
    /// Watchers are told of an offer as if it were a grant.
    OF1: OfferIsAnnounced = 227,
    /// A new leader does not time the offers of earlier leaders.
    OF2: InheritedOfferNotTimed = 228,

    // Admission of clients.
    /// While many wait to be let in, who has waited longest is turned away, and soon comes again.
    A1: RejectLongestWaiting = 114,
    /// Who has a session to keep is let in after all others.
    A2: AdmitSessionsLast = 115,
    /// Clients are not told who leads.
    A3: LeaderNotAnnounced = 116,
    /// A node that is full takes nobody in a visitor's place.
    A4: VisitorsKeepPlaces = 117,

    // Clients that follow the members.
    /// A starting node announces the peers of its configuration, and a client takes any list of members.
    FM1: OlderMembersTaken = 240,

    // Several shards.
    /// A session's deadline is the latest of its parts'.
    SH1: DeadlineOfLatestPart = 180,
    /// A new part sends claims although its deadline lies before the session's.
    SH2: PartJoinsEarly = 181,
    /// A session goes on when a further part of it has ended.
    SH3: SessionOutlivesPart = 182,
    /// When a part ends, the others are closed.
    SH4: OtherPartsClosed = 183,
    /// A resource is claimed in the shard of the key.
    SH5: ResourceClaimedInKeysShard = 184,
    /// A node takes the keys of other shards.
    SH6: OtherShardsKeyTaken = 185,

    // Overload.
    /// A connection whose deferred requests are all refused goes to the back of the line.
    OV1: RefusalCostsTurn = 233,

    // Proxies.
    /// A proxy sends every renewal to the first shard.
    PX1: RenewalGoesToFirstShard = 195,
    /// An await that one leader has answered is not repeated at the next.
    PX2: AwaitNotRepeated = 196,
    /// A proxy passes on a call that was routed by another number of shards than the cluster has.
    PX3: RoutingNotChecked = 197,
    // Guarded writes.
    /// A write is applied although a key does not have the revision that a guard names.
    GW1: GuardIgnored = 202,
    /// Only the first change of a write is applied.
    GW2: HalfWriteApplied = 203,
    /// A write is applied although the grant that a guard names is over.
    GW3: LostHolderWrites = 204,
    /// A proxy passes on any refusal of a write, although an earlier attempt got no answer.
    GW4: ProxyForgetsAttempt = 205,
    /// A client reports any refusal of a write, although an earlier attempt got no answer.
    GW5: ClientForgetsAttempt = 206,
    /// A client forgets its abandoned writes when it loses their session.
    GW6: AbandonedWriteForgotten = 207,
    /// A write is sent before the release of an abandoned write is confirmed.
    GW7: AbandonedWriteOvertaken = 208,
}

/// Which bug is switched on, if any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Mutants(Option<Mutant>);

impl Mutants {
    /// Whether this build has the feature `mutants`. Other hooks that only tests use depend on it too.
    pub const ENABLED: bool = cfg!(feature = "mutants");

    /// No bug.
    pub const NONE: Mutants = Mutants(None);

    /// One bug. It has no effect unless [`Mutants::ENABLED`].
    pub const fn only(m: Mutant) -> Mutants {
        Mutants(Some(m))
    }

    /// Whether that bug is on.
    #[inline(always)]
    pub const fn has(self, m: Mutant) -> bool {
        Mutants::ENABLED && matches!(self.0, Some(on) if on as u8 == m as u8)
    }
}

/// Stands in for the standard debug assertion in the pure crates, whose tests are built without those for speed.
#[doc(hidden)]
#[macro_export]
macro_rules! test_assert {
    ($($arguments:tt)*) => {
        if cfg!(debug_assertions) || $crate::Mutants::ENABLED {
            assert!($($arguments)*);
        }
    };
}
