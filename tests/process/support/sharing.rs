//! What tests that run at the same time must share: the host's CPUs and disk, and its ports.
//!
//! A share is reserved by binding a name among the abstract Unix sockets. That holds across processes and users, needs
//! no file, and ends with its owner.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

/// The CPUs that the tests plan with. The clusters of a larger host would run out of ports, and they share one disk.
fn cpus() -> usize {
    std::thread::available_parallelism().map_or(2, |count| count.get().clamp(2, 5))
}

fn try_reserve(name: &str) -> Option<UnixDatagram> {
    let address = SocketAddr::from_abstract_name(format!("palisade-tests/{name}")).expect("a short name");
    match UnixDatagram::bind_addr(&address) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => None,
        bound => Some(bound.expect("a socket")),
    }
}

/// Has no deadline, because whoever holds a reservation has one.
fn wait_for(reserve: impl Fn() -> Option<UnixDatagram>) -> UnixDatagram {
    loop {
        match reserve() {
            Some(reserved) => return reserved,
            None => std::thread::sleep(Duration::from_millis(20)),
        }
    }
}

/// A part of the host, until it is dropped. A test holds one at most.
pub(crate) struct Permit(Vec<UnixDatagram>);

/// Waits for one of so many permits of this kind.
fn permit(kind: &str, count: usize) -> Permit {
    Permit(vec![wait_for(|| (0..count).find_map(|slot| try_reserve(&format!("{kind}/{slot}"))))])
}

/// Waits until this test may run a cluster that is mostly idle.
pub(crate) fn one_cluster() -> Permit {
    permit("slot", 3 * cpus())
}

/// The same for a test that keeps a CPU busy, or that a delay of a second would fail. Idle clusters run beside these.
pub(crate) fn half_the_host() -> Permit {
    permit("half", cpus())
}

/// The same for `palisade demo`. It picks its own ports, and two that start together may pick the same.
pub(crate) fn the_demo() -> Permit {
    let alone = wait_for(|| try_reserve("demo"));
    let mut permit = one_cluster();
    permit.0.push(alone);
    permit
}

/// The same for a cluster whose addresses are fixed, because its data has them.
pub(crate) fn the_cluster_at(host: &str) -> Permit {
    let mut permit = one_cluster();
    permit.0.push(wait_for(|| try_reserve(&format!("host/{host}"))));
    permit
}

/// It does not listen, so the copy that another test's child has between fork and exec keeps no node from the port.
fn is_free(port: u16) -> bool {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_reuse_address(true).expect("a socket");
    socket.bind(&SocketAddrV4::new(Ipv4Addr::LOCALHOST, port).into()).is_ok()
}

/// A port P such that P to P+9 and P+100 to P+109 are free, below the range from which the kernel draws. No other test
/// gets them until this thread ends, which for a test's own thread is when the test does.
pub(crate) fn free_ports() -> u16 {
    // Between the ports that `palisade demo` picks, or it could take those of nodes that a test has killed.
    reserve_ports(12_010, 80, 220, 10)
}

/// The same with P to P+199, for nodes with shards.
pub(crate) fn many_free_ports() -> u16 {
    reserve_ports(8_000, 20, 200, 100)
}

/// One of so many ranges that lie so far apart, with `width` ports at its start and as many 100 above.
fn reserve_ports(first: u16, ranges: u16, apart: u16, width: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    thread_local!(static RESERVED: RefCell<Vec<UnixDatagram>> = const { RefCell::new(Vec::new()) });
    // Ranges take turns, because a client that a test has left behind may still dial its nodes.
    let start = u16::try_from(std::process::id() % u32::from(ranges)).unwrap_or(0);
    let next = start + NEXT.fetch_add(1, Ordering::Relaxed);
    for base in (0..ranges).map(|n| first + (next + n) % ranges * apart) {
        if let Some(range) = try_reserve(&format!("ports/{base}"))
            && (0..width).all(|n| is_free(base + n) && is_free(base + 100 + n))
        {
            RESERVED.with_borrow_mut(|all| all.push(range));
            return base;
        }
    }
    panic!("no free ports");
}
