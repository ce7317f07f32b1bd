//! The layout and the properties of every request. A request without a row does not compile, and neither does a row that
//! lacks a field or a column.
//!
//! A row begins with the fields in the order of their bytes (see [`mod@palisade_types::layout`]), from which
//! `request/bytes.rs` derives the encoder and the decoder. `kind.rs` and `properties.rs` turn the columns into code, and
//! the latter defines their values.
//!
//! | Column | Meaning |
//! |---|---|
//! | `cluster` | The first cluster version (`V`) that can apply the request, unless all can |
//! | `sender` | An `Operator` gets into a node that is at capacity. A `Program` must not go ahead of renewals |
//! | `session`, `sessions` | The sessions that must belong to the receiving shard, and what the request does with them |
//! | `key`, `shards` | The keys, and so where the request goes. Clients route by this column, and nodes refuse by it |
//! | `permission`, `need` | What the access policy must allow |
//! | `log` | How the request's command competes for room in the log |
//! | `rows` | The size of the page that a read asks for |

/// Passes the table to another macro.
macro_rules! with_requests {
    ($consumer:ident $({ $($more:tt)* })?) => {
        $consumer! {
            requests {
                // Sessions.
                OpenSession { token, ttl_ms, owner, incarnation } = 0x0101 {
                    cluster: None, sender: Program, session: Opens [], key: None,
                    permission: ToOpen(*token, None), log: Grows,
                }
                OpenSessionFor { name, token, ttl_ms, tags } = 0x01a0 {
                    cluster: Some(V::ACCESS), sender: Program, session: Opens [], key: None,
                    permission: ToOpen(*token, Some(name)), log: Grows,
                }
                Attach { token, session } = 0x0102 {
                    cluster: None, sender: Program, session: Names [*session], key: None, permission: None,
                    log: None,
                }
                Renew { sessions as SESSIONS } = 0x0103 {
                    cluster: None, sender: Program, session: Names sessions.iter().copied(), key: None,
                    permission: None, log: None,
                }
                RenewWithTokens { sessions as TOKENS } = 0x01c1 {
                    cluster: Some(V::LIMITS), sender: Program,
                    session: Names sessions.iter().map(|(_, id)| *id), key: None, permission: None, log: None,
                }
                CloseSession { session } = 0x0104 {
                    cluster: None, sender: Program, session: Uses [*session], key: None, permission: None,
                    log: Frees,
                }
                // The request inside is checked in its turn, once the token is known to be good.
                WithToken { token, request as INNER } = 0x01c0 {
                    cluster: Some(V::LIMITS), sender: Program, session: Names [], key: None,
                    permission: None, log: None,
                }

                // Locks, pools and elections.
                Acquire { session, ticket, class as LOCK_CLASS, mode, on_death, wait, key, resource } = 0x0110 {
                    cluster: None, sender: Program, session: Uses [*session],
                    key: Protects(key, resource), permission: OfSession(*session, *ticket, Ask::Lock(key)), log: Grows,
                }
                AcquirePlace { session, ticket, class as LOCK_CLASS, on_death, wait, size, key, resource } = 0x01f2 {
                    cluster: Some(V::POOLS), sender: Program, session: Uses [*session],
                    key: Protects(key, resource), permission: OfSession(*session, *ticket, Ask::Lock(key)), log: Grows,
                }
                JoinPool { session, ticket, class as LOCK_CLASS, size, max_places, key, resource } = 0x01f6 {
                    cluster: Some(V::FLEETS), sender: Program, session: Uses [*session],
                    key: Protects(key, resource), permission: OfSession(*session, *ticket, Ask::Lock(key)), log: Grows,
                }
                // A member whose permission was revoked must still learn which places to give back.
                Share { session, ticket, key } = 0x01f7 {
                    cluster: Some(V::FLEETS), sender: Program, session: Uses [*session], key: One(key),
                    permission: RateOnly, log: None,
                }
                Campaign { session, ticket, wait, key, value } = 0x0114 {
                    cluster: None, sender: Program, session: Uses [*session], key: One(key),
                    permission: OfSession(*session, *ticket, Ask::Lock(key)), log: Value,
                }
                Proclaim { session, ticket, leads, value } = 0x0115 {
                    cluster: None, sender: Program, session: Writes [*session], key: None,
                    permission: OfSession(*session, *ticket, Ask::AsHolder(*leads)), log: Value,
                }
                Downgrade { session, ticket, holds } = 0x0113 {
                    cluster: None, sender: Program, session: Uses [*session], key: None,
                    permission: OfSession(*session, *ticket, Ask::AsHolder(*holds)), log: Grows,
                }
                Release { session, ticket } = 0x0111 {
                    cluster: None, sender: Program, session: Uses [*session], key: None,
                    permission: ToEnd(*session, *ticket), log: Ends(*session, *ticket),
                }
                ReleaseOverheld { session, ticket } = 0x01ea {
                    cluster: None, sender: Program, session: Uses [*session], key: None,
                    permission: ToEnd(*session, *ticket), log: Ends(*session, *ticket),
                }
                Cancel { session, ticket } = 0x0112 {
                    cluster: None, sender: Program, session: Uses [*session], key: None,
                    permission: ToEnd(*session, *ticket), log: Ends(*session, *ticket),
                }
                Await { session, tickets as TICKETS } = 0x01c2 {
                    cluster: None, sender: Program, session: Uses [*session], key: None,
                    permission: RateOnly, log: None,
                }
                ExplainWait { session, ticket, holding } = 0x01c9 {
                    cluster: Some(V::EXPLAINED_WAITS), sender: Program, session: Uses [*session], key: None,
                    permission: RateOnly, log: Grows,
                }
                // In the key's shard, the claim would not meet the keys of other shards.
                ClaimResource { resource, key } = 0x0160 {
                    cluster: None, sender: Program, session: Names [], key: One(resource),
                    permission: OfCaller(Need::Key(Lock, key)), log: Grows,
                }

                // Reservations.
                AcquireStep {
                    session, ticket, class as LOCK_CLASS, mode, on_death, wait, key, resource, reservation
                } = 0x01b8 {
                    cluster: Some(V::FLEETS), sender: Program, session: Uses [*session],
                    key: Protects(key, resource), permission: OfSession(*session, *ticket, Ask::Lock(key)), log: Grows,
                }
                Reserve { session, holds, new } = 0x01b9 {
                    cluster: Some(V::FLEETS), sender: Program, session: Uses [*session], key: One(&new.key),
                    permission: OfCaller(Need::Key(Lock, &new.key)), log: Grows,
                }
                ChangeReservation(order) = 0x01ba {
                    cluster: Some(V::FLEETS), sender: Program, session: Names [], key: One(&order.key),
                    permission: ToChange(order), log: Grows,
                }

                // Jobs. If a full log refused the end of a successful run, the slot would run again.
                OnceOnOffer { session, ticket, wait, tries, key, slot } = 0x01f0 {
                    cluster: Some(V::NOTES), sender: Program, session: Uses [*session], key: One(key),
                    permission: OfSession(*session, *ticket, Ask::Lock(key)), log: Grows,
                }
                FinishRun { session, ticket, holds, status } = 0x0194 {
                    cluster: Some(V::NOTES), sender: Program, session: Writes [*session], key: None,
                    permission: ToEnd(*session, *holds), log: Ends(*session, *holds),
                }
                StopRun { session, ticket, holds, status } = 0x01f1 {
                    cluster: Some(V::NOTES), sender: Program, session: Writes [*session], key: None,
                    permission: ToEnd(*session, *holds), log: Ends(*session, *holds),
                }
                UpdateJob(update) = 0x0198 {
                    cluster: Some(V::SCHEDULES), sender: Program, session: Names [], key: One(&update.key),
                    permission: OfCaller(update.need()), log: Grows,
                }

                // Values.
                Put { session, ticket, key, value } = 0x0140 {
                    cluster: None, sender: Program, session: Writes [*session], key: One(key),
                    permission: OfSession(*session, *ticket, Ask::Put(key)), log: Value,
                }
                Register { session, ticket, registration, replace, key, value } = 0x0145 {
                    cluster: Some(V::FLEETS), sender: Program, session: Writes [*session], key: One(key),
                    permission: OfSession(*session, *ticket, Ask::Put(key)), log: Value,
                }
                Delete { session, ticket, key } = 0x0141 {
                    cluster: None, sender: Program, session: Writes [*session], key: One(key),
                    permission: OfSession(*session, *ticket, Ask::Delete(key)), log: Frees,
                }
                Write { session, ticket, write } = 0x0144 {
                    cluster: Some(V::WRITES), sender: Program, session: Writes [*session],
                    key: Written(write.as_ref()),
                    permission: OfSession(*session, *ticket, Ask::Write(write.as_ref())), log: Value,
                }
                SetNote { session, ticket, holds, release, value } = 0x0190 {
                    cluster: Some(V::NOTES), sender: Program, session: Writes [*session], key: None,
                    permission: OfSession(*session, *ticket, Ask::AsHolder(*holds)), log: Value,
                }

                // Operators. A new policy or new limits pass a full log, because they stop a tenant that fills it.
                Operate { by, reason, act } = 0x0130 {
                    cluster: None, sender: Operator, session: Names act.ends(), key: IfAny(key_of_act(act)),
                    permission: ToAct(act), log: Act(act),
                }
                OperateForced { by, reason, act } = 0x0132 {
                    cluster: None, sender: Operator, session: Names act.ends(), key: IfAny(key_of_act(act)),
                    permission: ToAct(act), log: Act(act),
                }
                ResizePool { from, to, key } = 0x01f3 {
                    cluster: Some(V::POOLS), sender: Operator, session: Names [], key: One(key),
                    permission: OfCaller(Need::Key(Operate, key)), log: Grows,
                }
                SetService(order) = 0x01e8 {
                    cluster: Some(V::SERVICE), sender: Operator, session: Names [], key: One(&order.key),
                    permission: OfCaller(Need::Key(Operate, &order.key)), log: Grows,
                }
                SetAccess { if_revision, document } = 0x01a2 {
                    cluster: Some(document.version()), sender: Operator, session: Names [], key: None,
                    permission: ToAdminister(Some(document)), log: Frees,
                }
                SetLimits { if_revision, changes } = 0x01d0 {
                    cluster: Some(changes.min_version()), sender: Operator, session: Names [], key: None,
                    permission: ToAdminister(None), log: Frees,
                }

                // Any node answers these.
                Status {} = 0x0123 {
                    cluster: None, sender: Operator, session: Names [], key: None,
                    permission: OfCaller(Need::Status), log: None,
                }
                Watch { watch, selector, present, cursor } = 0x0150 {
                    cluster: None, sender: Program, session: Names [], key: IfAny(key_of_watch(selector)),
                    permission: OfCaller(need_of_watch(selector)), log: None,
                }
                Unwatch { watch } = 0x0151 {
                    cluster: None, sender: Program, session: Names [], key: None, permission: None,
                    log: None,
                }
                StandBy {} = 0x01e0 {
                    cluster: None, sender: Program, session: Names [], key: None, permission: None,
                    log: None,
                }
                Unreached { leader, client } = 0x01e1 {
                    cluster: None, sender: Program, session: Names [], key: None, permission: None,
                    log: None,
                }
            }
            reads {
                // One key.
                Describe { key } as Describe = 0x0120 {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Read, key)),
                    rows: None,
                }
                Get { key } as Get = 0x0142 {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Read, key)),
                    rows: None,
                }
                GetNote { key } as GetNote = 0x0191 {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Read, key)),
                    rows: None,
                }
                Pool { key } as Pool = 0x01f4 {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Read, key)),
                    rows: None,
                }
                PoolMembers { key } as ListPoolMembers = 0x01fe {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Read, key)),
                    rows: None,
                }
                KeyActors { key } as KeyActors = 0x01a5 {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Read, key)),
                    rows: None,
                }
                RecentHolders { key } as RecentHolders = 0x01a9 {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Read, key)),
                    rows: None,
                }
                ListRuns { key, before as ZeroIsNone, rows } as ListRuns = 0x0195 {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Read, key)),
                    rows: Some(*rows),
                }
                TakenBy { key, session, epoch } as TakenBy = 0x01aa {
                    sender: Program, sessions: [*session], shards: Key(key),
                    need: Some(Need::Key(Read, key)), rows: None,
                }
                JobRecord { key } as JobRecord = 0x0199 {
                    sender: Program, sessions: [], shards: Key(key), need: Some(Need::Key(Lock, key)),
                    rows: None,
                }
                History(query) as History = 0x01a8 {
                    sender: Program, sessions: [], shards: Key(&query.key),
                    need: Some(Need::Key(Read, &query.key)), rows: Some(query.rows),
                }

                // Lists of keys. They show only the keys that the caller may read.
                ListLocks { after, rows } as ListLocks = 0x0121 {
                    sender: Program, sessions: [], shards: All, need: Some(Need::Some(Read, "")),
                    rows: Some(*rows),
                }
                ListValues { prefix, after, rows } as ListValues = 0x0143 {
                    sender: Program, sessions: [], shards: Prefix(or_all(prefix)),
                    need: Some(Need::Some(Read, or_all(prefix))), rows: Some(*rows),
                }
                ListNotes { prefix, after, rows } as ListNotes = 0x0192 {
                    sender: Program, sessions: [], shards: Prefix(or_all(prefix)),
                    need: Some(Need::Some(Read, or_all(prefix))), rows: Some(*rows),
                }
                ListJobs { prefix, after, rows } as ListJobs = 0x0196 {
                    sender: Program, sessions: [], shards: Prefix(or_all(prefix)),
                    need: Some(Need::Some(Read, or_all(prefix))), rows: Some(*rows),
                }
                ListJobResults { failed, prefix, after, rows } as ListJobResults = 0x01fa {
                    sender: Program, sessions: [], shards: Prefix(or_all(prefix)),
                    need: Some(Need::Some(Read, or_all(prefix))), rows: Some(*rows),
                }
                ListJobRecords { expected, prefix, after, rows } as ListJobRecords = 0x019a {
                    sender: Program, sessions: [], shards: Prefix(or_all(prefix)),
                    need: Some(Need::Some(Read, or_all(prefix))), rows: Some(*rows),
                }
                ListPools { prefix, after, rows } as ListPools = 0x01f5 {
                    sender: Program, sessions: [], shards: Prefix(or_all(prefix)),
                    need: Some(Need::Some(Read, or_all(prefix))), rows: Some(*rows),
                }
                ListReservations { prefix, after, rows } as ListReservations = 0x01bb {
                    sender: Program, sessions: [], shards: Named, need: Some(Need::Some(Read, or_all(prefix))),
                    rows: Some(*rows),
                }
                FindLocks { state, prefix, rows } as FindLocks = 0x01f9 {
                    sender: Program, sessions: [], shards: Prefix(or_all(prefix)),
                    need: Some(Need::Some(Read, or_all(prefix))), rows: Some(*rows),
                }
                Search(search) as Search = 0x01d8 {
                    sender: Program, sessions: [], shards: Prefix(or_all(&search.prefix)),
                    need: Some(Need::Some(Read, or_all(&search.prefix))), rows: Some(search.rows),
                }
                ListWaits { also, from } as ListWaits = 0x01c8 {
                    sender: Program, sessions: [], shards: Named,
                    need: Some(also.as_ref().map_or(Need::Some(Read, ""), |key| Need::Key(Read, key))), rows: None,
                }
                ListResources { conflicts, after, rows } as ListResources = 0x0161 {
                    sender: Program, sessions: [], shards: All, need: Some(Need::All(Read)),
                    rows: Some(*rows),
                }

                // Sessions. A page of them asks all shards, so that the revisions of all pages are sums of the same shards.
                ListSessions { after as ZeroIsNone, rows } as ListSessions = 0x0122 {
                    sender: Operator, sessions: [], shards: All, need: Some(Need::All(Read)),
                    rows: Some(*rows),
                }
                DescribeSession { session } as DescribeSession = 0x01fb {
                    sender: Program, sessions: [*session], shards: Session(*session),
                    need: Some(Need::All(Read)), rows: None,
                }
                SessionActors { sessions as SESSIONS } as SessionActors = 0x01a6 {
                    sender: Operator, sessions: [], shards: Sessions(sessions), need: Some(Need::All(Read)),
                    rows: Some(sessions.len() as u32),
                }
                PartById { session } as PartById = 0x01fc {
                    sender: Operator, sessions: [*session], shards: Session(*session),
                    need: Some(Need::All(Operate)), rows: None,
                }
                PartByToken { token } as PartByToken = 0x01fd {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Operate)),
                    rows: None,
                }

                // The cluster.
                Overview {} as Overview = 0x01f8 {
                    sender: Program, sessions: [], shards: Any, need: Some(Need::Status), rows: None,
                }
                Members {} as ListMembers = 0x0180 {
                    sender: Operator, sessions: [], shards: Any, need: Some(Need::Status), rows: None,
                }
                Host {} as Host = 0x0197 {
                    sender: Operator, sessions: [], shards: Any, need: Some(Need::Status), rows: None,
                }
                Limits {} as Limits = 0x01d1 {
                    sender: Operator, sessions: [], shards: Any, need: Some(Need::Status), rows: None,
                }
                // Everybody may read their own accounts, even beyond their rate.
                Usage { own, after, rows } as Usage = 0x01d2 {
                    sender: Operator, sessions: [], shards: Named, need: None, rows: Some(*rows),
                }
                Health {} as Health = 0x01b0 {
                    sender: Operator, sessions: [], shards: Any, need: None, rows: None,
                }
                WhoAmI {} as WhoAmI = 0x01a4 {
                    sender: Operator, sessions: [], shards: Any, need: None, rows: None,
                }
                Access {} as Access = 0x01a3 {
                    sender: Operator, sessions: [], shards: Any, need: Some(Need::All(Access)), rows: None,
                }
                ListOperatorActs { after, rows } as ListOperatorActs = 0x0131 {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Read)),
                    rows: Some(*rows),
                }
                ListAllActions { after, rows } as ListAllActions = 0x01eb {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Read)),
                    rows: Some(*rows),
                }
                Audit { after, skip, rows } as Audit = 0x01a7 {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Read)),
                    rows: Some(*rows),
                }

                // Backups.
                PlanBackup {} as PlanBackup = 0x0170 {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Backup)), rows: None,
                }
                HoldWrites { hold, ms } as HoldWrites = 0x0173 {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Backup)), rows: None,
                }
                PlanHeldBackup { hold } as PlanHeldBackup = 0x0174 {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Backup)), rows: None,
                }
                ReadSnapshot { id, chunk } as ReadSnapshot = 0x0171 {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Backup)), rows: None,
                }
                ReadBlocks { after, upto } as ReadBlocks = 0x0172 {
                    sender: Operator, sessions: [], shards: Named, need: Some(Need::All(Backup)), rows: None,
                }
            }
            $($($more)*)?
        }
    };
}

pub(crate) use with_requests;
