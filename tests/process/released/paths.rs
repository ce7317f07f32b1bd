//! Every path that the library `palisade` has exported in a release. This compiles as long as none is gone.
#![allow(unused_imports, deprecated, reason = "they are only named")]

use palisade::backup::{TakeError, Taken, take_offline, take_running};
use palisade::clock::{lease_now, moment, now, wall_ms};
use palisade::config::{
    ADMIN_PORT_OFFSET, Config, ConfigError, Cores, FILE, Io, NodeConfig, Security, TlsFiles, TlsMode,
    check_address, template,
};
use palisade::format::{FormatError, FormatSpec, INITIAL_MEMBERS_MAX, MEMBERS_MAX, format};
use palisade::inspect::{BootView, NodeView, inspect};
use palisade::join::{Newcomer, join};
use palisade::restore::{MakeError, restore};
use palisade::server::directory::{DirectoryError, DirectoryLock, LOCK_FILE, lock};
use palisade::server::echo::echo;
use palisade::server::{CoreError, Pending, ServeError, ServeOptions, Startup, serve};
use palisade::status::{fields, host_fields};
use palisade::stdio::{Stderr, Stdout, end_of_stdin, flush, lost, reader_gone, say, say_at_once, start};
use palisade::sys::is_ignored;
use palisade::volume::{
    Volume, begin_replacing, discard, end_replacing, examine, is_replacing, is_replacing_in,
};
