//! What the help says about each command besides its arguments: group, global options, statuses, examples.

/// The help of one command and its subcommands.
pub(super) struct Topic {
    pub(super) name: &'static str,
    /// The global options that affect it. It accepts the others too, but its help leaves them out.
    pub(super) globals: &'static [&'static str],
    /// Command lines. A subcommand shows those that call it.
    pub(super) examples: &'static [&'static str],
    /// The exit statuses that a script branches on.
    pub(super) statuses: &'static [&'static str],
}

const fn topic(
    name: &'static str,
    globals: &'static [&'static str],
    examples: &'static [&'static str],
) -> Topic {
    Topic { name, globals, examples, statuses: &[] }
}

impl Topic {
    const fn exits(self, statuses: &'static [&'static str]) -> Topic {
        Topic { statuses, ..self }
    }
}

const ALL: &[&str] = &["endpoints", "json", "timeout", "log"];
const NO_JSON: &[&str] = &["endpoints", "timeout", "log"];
const JSON: &[&str] = &["json"];
const LOG: &[&str] = &["log"];

const NO_CLUSTER: &str = "69  the cluster is unavailable";
const NOT_ALLOWED: &str = "77  permission denied, or authentication failed";
const USAGE: &str = "64  invalid arguments";
const HOLDING: &[&str] = &[
    "The exit status of the command, or one of these:",
    "1   the key is already held",
    USAGE,
    NO_CLUSTER,
    NOT_ALLOWED,
    "84  the lock or key was lost while the command was running",
];

const WRITING: &[&str] = &[
    "0   all changes were applied",
    "1   a key has a different revision; nothing was changed",
    USAGE,
    "69  a limit was reached, or no response came (the write may have been applied)",
    NOT_ALLOWED,
    "84  the lock that --if-held requires was lost; nothing was changed",
];

/// The visible commands, in the order of `palisade --help`.
pub(super) const GROUPS: &[(&str, &[Topic])] = &[
    ("Getting started", TRY),
    ("Locks, jobs and keys", USE),
    ("Inspection", INSPECT),
    ("Operator actions", INTERVENE),
    ("Cluster administration", OPERATE),
    ("Tools", TOOLS),
];

const TRY: &[Topic] = &[
    topic("demo", &["json", "log"], &["palisade demo"]),
    topic(
        "dev",
        LOG,
        &[
            "palisade dev",
            "palisade dev --tls",
            "palisade dev --nodes 5 --port 8400 --dir second-cluster",
            "palisade dev --temporary",
        ],
    ),
];

const USE: &[Topic] = &[
    topic(
        "lock",
        NO_JSON,
        &[
            "palisade lock --resource s3://reports/daily report -- ./make-report",
            "palisade lock -n -q -E 0 --advisory sync -- ./sync-mirror",
            "palisade lock -w 2m --advisory deploy -- sh -c './build && ./deploy'",
            "palisade lock --resource gpus --of 8 gpus -- sh -c './train $PALISADE_PLACE'",
            "palisade lock --advisory maintenance --hold",
        ],
    )
    .exits(HOLDING),
    topic(
        "reserve",
        ALL,
        &[
            "palisade reserve deploy --advisory --reservation run-7 --reason 'release 4.2'",
            "palisade reserve deploy --advisory --for 12h --reason 'year-end freeze'",
            "palisade reserve deploy --reservation run-7 --extend --for 2h",
        ],
    )
    .exits(&[
        "0   the key is reserved",
        "1   the key is already held",
        USAGE,
        NO_CLUSTER,
        NOT_ALLOWED,
        "84  --extend was given, but the reservation has ended",
    ]),
    topic("unreserve", ALL, &["palisade unreserve deploy --reservation run-7"]).exits(&[
        "0   the reservation has ended, now or earlier",
        NO_CLUSTER,
        NOT_ALLOWED,
    ]),
    topic(
        "once",
        NO_JSON,
        &[
            "palisade once nightly --schedule '0 4 * * *' -- ./backup",
            "palisade once report --slot day --retry-after 5m -- ./make-report",
            "palisade once migrate --slot v42 --tries 1 --max-time 1h -- ./migrate",
        ],
    )
    .exits(&[
        "The exit status of the command, or of the last attempt if the slot has no",
        "attempts left, or one of these:",
        "0   the slot has already succeeded",
        "1   the job is still running on another host",
        USAGE,
        "65  the slot is so old that the job has forgotten it",
        NO_CLUSTER,
        "75  the job is paused",
        NOT_ALLOWED,
        "78  the time zone cannot be loaded, or two schedules share the key",
        "84  the run lost its lock, or its success could not be recorded",
        "124 the run took longer than --max-time",
    ]),
    topic("elect", NO_JSON, &["palisade elect scheduler --value 10.0.0.7:9000 -- ./scheduler"])
        .exits(HOLDING),
    topic("share", NO_JSON, &["palisade share orders --of 12 --resource db://orders -- ./consume"]).exits(&[
        "0   a signal stopped `share`, and all commands have ended",
        "64  invalid arguments, or the pool has another size",
        NOT_ALLOWED,
        "84  the session was evicted or reported dead",
        "126 the command cannot be run",
        "127 the command was not found",
    ]),
    topic("put", ALL, &["palisade put services/web/1 10.0.0.7:8080 -- ./web-server"]).exits(&[
        "The exit status of the command, or one of these:",
        USAGE,
        NO_CLUSTER,
        NOT_ALLOWED,
        "84  the session was evicted or reported dead, or lost its permission",
    ]),
    topic("check", ALL, &["palisade check && ./upload", "palisade check --remaining"]).exits(&[
        "0   the lock is held",
        "69  the state of the lock cannot be confirmed",
        "84  the lock was lost",
    ]),
    topic(
        "note",
        ALL,
        &["palisade note get", "palisade note get import", "palisade note set 4200", "palisade note set -"],
    )
    .exits(&[
        "0   success, even if the key has no note",
        "69  no response came (a write may still be applied)",
        "84  the lock was lost",
    ]),
    topic(
        "set",
        ALL,
        &[
            "palisade set config/mode safe",
            "palisade set --if-revision 41 config/mode fast",
            "palisade set --if-held '{import}/checkpoint' 4200",
            "palisade set '{a}/open' yes --set '{a}/since' 9:00 --delete '{a}/note'",
        ],
    )
    .exits(WRITING),
    topic("delete", ALL, &["palisade delete config/mode", "palisade delete --if-revision 41 config/mode"])
        .exits(WRITING),
    topic("get", ALL, &["palisade get services/web/1", "palisade get --revision config/mode"]).exits(&[
        "0   the key exists, or --revision was given",
        "1   the key does not exist",
        NO_CLUSTER,
    ]),
    topic("ls", ALL, &["palisade ls services/"]),
    topic(
        "watch",
        ALL,
        &["palisade watch jobs/", "palisade watch --key report", "palisade watch --sessions"],
    ),
    topic("observe", ALL, &["palisade observe scheduler"]),
];

const INSPECT: &[Topic] = &[
    topic("status", ALL, &["palisade status --endpoints 10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400"]).exits(
        &["0   the cluster is available", NO_CLUSTER, "78  the endpoints belong to different clusters"],
    ),
    topic(
        "locks",
        ALL,
        &[
            "palisade locks jobs/ --held",
            "palisade locks --waiting",
            "palisade locks --longest --limit 10",
            "palisade locks --search billing-7",
            "palisade locks --notes",
        ],
    ),
    topic("jobs", ALL, &["palisade jobs", "palisade jobs reports/ --json"]),
    topic(
        "pool",
        ALL,
        &[
            "palisade pool list",
            "palisade pool resize gpus 12",
            "palisade pool drain gpus 0 --reason 'ECC errors'",
            "palisade pool undrain gpus 0",
        ],
    ),
    topic("why", ALL, &["palisade why nightly", "palisade why accounts/eur --json"]),
    topic("describe", ALL, &["palisade describe report"]),
    topic(
        "history",
        ALL,
        &[
            "palisade history report --at 03:00",
            "palisade history gpus --since 'yesterday 22:00' --until 06:00",
        ],
    ),
    topic("sessions", ALL, &["palisade sessions --limit 20", "palisade sessions 0-27"]),
    topic(
        "usage",
        ALL,
        &["palisade usage", "palisade usage --by watches --limit 5", "palisade usage reports"],
    )
    .exits(&[NO_CLUSTER]),
    topic("resources", ALL, &["palisade resources --conflicts"]),
    topic("audit", NO_JSON, &["palisade audit", "palisade audit --follow --from 44ffb3c7556fd973-52-0"])
        .exits(&[
            "0   all entries were printed",
            "1   entries are missing, or the cursor belongs to another cluster",
            NOT_ALLOWED,
        ]),
];

const INTERVENE: &[Topic] = &[
    topic(
        "report-dead",
        ALL,
        &[
            "palisade report-dead --owner host-7:5760 --evidence 'the host is powered off'",
            "palisade report-dead --session 0-27 --evidence 'killed by the OOM killer'",
        ],
    ),
    topic(
        "evict",
        ALL,
        &[
            "palisade evict 0-27 --reason 'the job hangs'",
            "palisade evict --name token:reports --reason 'the token has leaked'",
        ],
    ),
    topic("force-release", ALL, &["palisade force-release report --epoch 5 --reason 'the job hangs'"]),
    topic(
        "job",
        ALL,
        &[
            "palisade job pause nightly --reason 'the database is moving'",
            "palisade job resume nightly",
            "palisade job expect invoices --schedule '0 5 1 * *' --zone Europe/Berlin",
        ],
    ),
    topic("retire", ALL, &["palisade retire report"]),
    topic("acts", ALL, &["palisade acts"]),
];

const OPERATE: &[Topic] = &[
    topic("doctor", JSON, &["palisade doctor /var/lib/palisade"])
        .exits(&["0   the host is suitable", "1   the host is not suitable"]),
    topic(
        "format",
        JSON,
        &[r"palisade format --cluster prod --node 1 \
    --peers 1=10.0.0.1:7400,2=10.0.0.2:7400,3=10.0.0.3:7400 /var/lib/palisade"],
    ),
    topic(
        "certs",
        JSON,
        &[
            "palisade certs init ca",
            "palisade certs node --ca ca --id 1 --host 10.0.0.1 node-1",
            "palisade certs client --ca ca reports reports",
            "palisade certs gate --ca ca --host gate.example gate",
            "palisade certs token nightly nightly.token >> tokens",
        ],
    ),
    topic(
        "serve",
        &["log", "log_format"],
        &["palisade serve /var/lib/palisade", "palisade serve --check /var/lib/palisade"],
    )
    .exits(&[
        "74  the disk failed, or the node did not stop in time",
        "75  restart the node, so that it can repair damage or ask to join the cluster",
        "78  the configuration is invalid, or the data directory must not be used",
    ]),
    topic(
        "member",
        ALL,
        &[
            "palisade member list",
            "palisade member add 4=10.0.0.4:7400 /var/lib/palisade",
            "palisade member replace 2 4 --reason 'the disk of node 2 failed'",
            "palisade member promote 4",
            "palisade member remove 2",
            "palisade member move 1=10.0.1.1:7400",
        ],
    ),
    topic(
        "access",
        ALL,
        &[
            "palisade access whoami",
            "palisade access show > access.toml",
            "palisade access check access.toml",
            "palisade access test --as cn:reports lock reports/daily --file access.toml",
            "palisade access apply access.toml --dry-run",
            "palisade access apply access.toml --if-revision 57",
            "palisade access token add reports reports.token",
            "palisade access token rotate reports new.token",
            "palisade access token revoke reports",
            "palisade access token list",
        ],
    )
    .exits(&[
        "1   the current policy has a different revision",
        NOT_ALLOWED,
        "78  the policy file is invalid",
    ]),
    topic("limits", ALL, &["palisade limits", "palisade limits set sessions=1,000,000 state-bytes=4GiB"])
        .exits(&["1   the limits have a different revision, or the cluster version is too old", NOT_ALLOWED]),
    topic("transfer", ALL, &["palisade transfer --to 2", "palisade transfer --spread"]),
    topic(
        "backup",
        ALL,
        &[
            "palisade backup cluster.backup",
            "palisade backup - | gzip > cluster.backup.gz",
            "palisade backup --offline /var/lib/palisade cluster.backup",
            "palisade backup --verify cluster.backup",
        ],
    ),
    topic(
        "restore",
        JSON,
        &[r"palisade restore cluster.backup --cluster prod --node 1 \
    --peers 1=10.0.0.1:7400,2=10.0.0.2:7400,3=10.0.0.3:7400 /var/lib/palisade"],
    ),
    topic(
        "log",
        JSON,
        &[
            "palisade log inspect /var/lib/palisade",
            "palisade log verify /var/lib/palisade",
            "palisade log vouch /var/lib/palisade",
            "palisade log reinstate /var/lib/palisade",
            "palisade log drop-tail /var/lib/palisade",
        ],
    ),
];

const TOOLS: &[Topic] = &[
    topic(
        "proxy",
        &["endpoints", "log", "log_format"],
        &[
            "palisade proxy --listen 127.0.0.1:7700 --listen unix:/run/palisade.sock",
            r"palisade proxy --listen 0.0.0.0:7700 --authorities ca.crt \
    --tls-certificate tls.crt --tls-key tls.key",
        ],
    ),
    topic(
        "gate",
        &["log", "log_format"],
        &[
            "palisade gate --dir /var/lib/palisade-gate --new-ledger",
            r"palisade gate --upstream http://127.0.0.1:8080 \
    --dir /var/lib/palisade-gate --protect /reports=report",
        ],
    ),
    topic(
        "sql",
        &[],
        &[
            "palisade sql postgres --table report --key db/report > protect.sql",
            "palisade sql mysql --table orders --key 'order/%s' --column id",
            "palisade sql postgres --table outbox --key relay --operations update,delete",
        ],
    ),
    topic(
        "completions",
        &[],
        &[
            "palisade completions bash > /etc/bash_completion.d/palisade",
            "palisade completions fish > ~/.config/fish/completions/palisade.fish",
        ],
    ),
];
