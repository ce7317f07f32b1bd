//! A relay in front of one port of a node. A node receives Raft messages only on connections that its peers have
//! dialed, so nothing reaches the node while its relays are cut.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use socket2::SockRef;

pub(super) struct Relay {
    listener: Arc<TcpListener>,
    is_cut: Arc<AtomicBool>,
}

impl Relay {
    pub(super) fn start(port: u16, target: u16) -> Relay {
        let listener = Arc::new(TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("a reserved port"));
        let is_cut = Arc::new(AtomicBool::new(false));
        let relay = Relay { listener: listener.clone(), is_cut: is_cut.clone() };
        std::thread::spawn(move || {
            while let Ok((near, _)) = listener.accept() {
                let Ok(far) = TcpStream::connect((Ipv4Addr::LOCALHOST, target)) else { continue };
                let (near, far) = (Arc::new(near), Arc::new(far));
                for (from, to) in [(near.clone(), far.clone()), (far, near)] {
                    let is_cut = is_cut.clone();
                    std::thread::spawn(move || carry(&from, &to, &is_cut));
                }
            }
        });
        relay
    }

    /// While the relay is cut, connections stay open and their bytes vanish.
    pub(super) fn set_cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, Ordering::SeqCst);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // This frees the port immediately, and ends the thread that accepts.
        let _ = SockRef::from(&*self.listener).shutdown(Shutdown::Both);
    }
}

fn carry(mut from: &TcpStream, mut to: &TcpStream, is_cut: &AtomicBool) {
    let _ = to.set_nodelay(true);
    let (mut buffer, mut has_gap) = ([0; 16 << 10], false);
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        if is_cut.load(Ordering::SeqCst) {
            has_gap = true;
        } else if has_gap || to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}
