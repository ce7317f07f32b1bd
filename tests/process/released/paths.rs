//! Every path that the library `palisade` has exported in a release. This compiles as long as none is gone.
#![allow(unused_imports, deprecated, reason = "they are only named")]

use palisade::backup::{
    ShardsError, TakeError, Taken, TakenShards, take_offline, take_offline_shards, take_running,
    take_running_shards,
};
use palisade::clock::{cpu_time, lease_now, moment, now, thread_cpu_time, wall_ms};
use palisade::config::{
    ADMIN_PORT_OFFSET, Config, ConfigError, Cores, FILE, HistoryLimits, HttpAddress, HttpLimits, Io,
    NodeConfig, Security, TlsFiles, TlsMode, check_address, environment, flag, inherit, key_names, peers,
    template,
};
use palisade::format::{FormatError, FormatSpec, INITIAL_MEMBERS_MAX, format};
use palisade::inspect::{BootView, NodeView, inspect};
use palisade::join::{Newcomer, join, join_shard};
use palisade::restore::{MakeError, Start, restore, restore_shards, verify, verify_shards};
use palisade::server::directory::{DirectoryError, DirectoryLock, LOCK_FILE, lock};
use palisade::server::echo::echo;
use palisade::server::{CoreError, Pending, ServeError, ServeOptions, Startup, serve};
use palisade::status::{expiry_warning, fields, health_fields, host_fields, problems};
use palisade::stdio::{Stderr, Stdout, end_of_stdin, flush, lost, reader_gone, say, say_at_once, start};
use palisade::sys::is_ignored;
use palisade::volume::{
    Volume, begin_replacing, discard, end_replacing, examine, is_replacing, is_replacing_in,
};
