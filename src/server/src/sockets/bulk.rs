//! Sends to many connections with one system call, where the node may use io_uring. With a connection for each session,
//! a turn has hundreds of short answers, and each call costs a fair part of what its bytes do.

use std::ops::Range;
use std::os::fd::AsFd;

use palisade_types::ConnId;

use super::Sockets;
use super::sys::{SENDS_MAX, SendRing};

/// More bytes are not worth the copy, and get a call of their own.
const BYTES_MAX: usize = 4 << 10;

pub(super) struct Bulk {
    ring: SendRing,
    /// What goes on the wire, for all connections of one call.
    bytes: Vec<u8>,
    sends: Vec<(ConnId, Range<usize>)>,
}

impl Sockets {
    /// Uses a ring from now on, if the host gives one.
    pub(crate) fn send_in_bulk(&mut self) {
        self.bulk = SendRing::new().ok().map(|ring| Bulk { ring, bytes: Vec::new(), sends: Vec::new() });
    }

    /// One send for each connection that has something to send.
    pub(crate) fn flush(&mut self) {
        let mut dirty = std::mem::take(&mut self.dirty);
        for ids in dirty.chunks(SENDS_MAX) {
            if ids.len() > 1 {
                self.send_short(ids);
            }
            // This makes a call only for bytes that are left, and so finds out why they are.
            ids.iter().for_each(|id| self.send(*id));
        }
        // Sending adds nothing to the list; keep its allocation.
        if self.dirty.is_empty() {
            dirty.clear();
            self.dirty = dirty;
        }
    }

    fn send_short(&mut self, ids: &[ConnId]) {
        let Some(Bulk { ring, bytes, sends }) = &mut self.bulk else { return };
        bytes.clear();
        for &id in ids {
            let (Some(conn), start) = (Self::find(&mut self.slots, id), bytes.len()) else { continue };
            if !conn.connecting && (1..=BYTES_MAX).contains(&conn.unsent()) {
                conn.take_unsent(bytes);
                sends.push((id, start..bytes.len()));
            }
        }
        let socket = |id| self.slots[Self::slot(id)].as_ref().expect("none was closed").stream.as_fd();
        let taken = ring.send(sends.iter().map(|(id, range)| (socket(*id), &bytes[range.clone()])));
        for ((id, range), taken) in
            sends.drain(..).zip(taken).filter(|((_, range), taken)| *taken < range.len())
        {
            if let Some(conn) = Self::find(&mut self.slots, id) {
                conn.put_back(&bytes[range][taken..]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    use super::*;
    use crate::sockets::SocketLimits;
    use crate::sockets::conn::Role;

    #[test]
    fn full_and_broken_sockets_cost_no_connection_a_byte() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let limits = SocketLimits { pending: 1, in_flight: 1, hello: Duration::ZERO, per_turn: 1 };
        let mut sockets = Sockets::with(None, limits, Default::default()).unwrap();
        sockets.send_in_bulk();
        let connect = |_| {
            let far = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (near, remote) = listener.accept().unwrap();
            near.set_nonblocking(true).and_then(|()| far.set_nonblocking(true)).unwrap();
            socket2::SockRef::from(&near).set_send_buffer_size(64 << 10).unwrap();
            sockets.secure.plain_clients += 1;
            (sockets.insert(near, remote, Role::Client, 0).unwrap(), far, Vec::new())
        };
        let mut links: Vec<_> = (0..SENDS_MAX + 3).map(connect).collect();
        let broken = links.remove(0).0;
        let is_full = |sockets: &Sockets, id| sockets.get(id).unwrap().unsent() > 0;
        let mut round = 0;
        while !links.iter().all(|(id, ..)| is_full(&sockets, *id)) {
            round += 1;
            sockets.out(broken).into_iter().for_each(|out| out.push(0));
            for (id, _, sent) in &mut links {
                let bytes = format!("{id} {round};").repeat(101);
                sent.extend_from_slice(bytes.as_bytes());
                sockets.out(*id).unwrap().extend_from_slice(bytes.as_bytes());
            }
            sockets.flush();
        }
        assert_eq!(sockets.take_closed(), [(broken, Role::Client)]);
        for (id, mut far, sent) in links {
            let mut received = Vec::new();
            sockets.close_when_sent(id);
            while far.read_to_end(&mut received).is_err() {
                sockets.send(id);
            }
            assert!(received == sent, "{id} has {} of {} bytes", received.len(), sent.len());
        }
    }
}
