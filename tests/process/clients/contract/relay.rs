//! A TCP relay. It knows no protocol, so its faults apply to HTTP and to the binary protocol alike.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use crate::clients::meddler::locked;
use crate::support::until;

/// The bytes of one read.
pub(super) struct Chunk<'a> {
    pub(super) is_reply: bool,
    /// How many connections the relay had accepted before this one.
    pub(super) connection: usize,
    bytes: &'a [u8],
}

impl Chunk<'_> {
    pub(super) fn find(&self, text: &str) -> Option<usize> {
        self.bytes.windows(text.len()).position(|window| window == text.as_bytes())
    }
}

pub(super) enum Fate {
    Pass,
    Delay(Duration),
    Lose,
    /// Passes this many bytes, and breaks the connection.
    CutAfter(usize),
    /// Breaks the client's half of the connection, and keeps the request until [`Relay::deliver`].
    Keep,
}

type Fault = Arc<dyn Fn(&Chunk) -> Fate + Send + Sync>;

#[derive(Default)]
struct State {
    fault: Option<Fault>,
    clients: Vec<Weak<TcpStream>>,
    /// Requests, each with its connection to the server.
    kept: Vec<(Arc<TcpStream>, Vec<u8>)>,
    connections: usize,
    is_over: bool,
}

pub(super) struct Relay {
    pub(super) address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Relay {
    pub(super) fn start(server: String) -> Relay {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let relay = Relay { address: listener.local_addr().expect("an address"), state: Arc::default() };
        let state = Arc::clone(&relay.state);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !locked(&state).is_over) {
                let Ok(server) = TcpStream::connect(&server) else { continue };
                let (client, server) = (Arc::new(client), Arc::new(server));
                let connection = {
                    let mut state = locked(&state);
                    state.clients.push(Arc::downgrade(&client));
                    state.connections += 1;
                    state.connections - 1
                };
                for (from, to, is_reply) in [(&client, &server, false), (&server, &client, true)] {
                    let (from, to, state) = (Arc::clone(from), Arc::clone(to), Arc::clone(&state));
                    std::thread::spawn(move || carry(&from, &to, is_reply, connection, &state));
                }
            }
        });
        relay
    }

    pub(super) fn connections(&self) -> usize {
        locked(&self.state).connections
    }

    pub(super) fn inject(&self, fault: impl Fn(&Chunk) -> Fate + Send + Sync + 'static) {
        locked(&self.state).fault = Some(Arc::new(fault));
    }

    pub(super) fn delay_replies(&self, time: Duration) {
        self.inject(move |chunk| if chunk.is_reply { Fate::Delay(time) } else { Fate::Pass });
    }

    /// Breaks every connection that is used, until [`Relay::heal`].
    pub(super) fn cut_off(&self) {
        self.inject(|_| Fate::CutAfter(0));
    }

    /// Ends the fault. It also breaks all connections, because they may have lost bytes.
    pub(super) fn heal(&self) {
        let mut state = locked(&self.state);
        state.fault = None;
        for client in state.clients.drain(..).filter_map(|client| client.upgrade()) {
            let _ = client.shutdown(Shutdown::Both);
        }
    }

    /// Sends the kept requests, and waits until the server has reacted to each.
    pub(super) fn deliver(&self) {
        let kept = std::mem::take(&mut locked(&self.state).kept);
        for (server, request) in kept {
            let _ = (&*server).write_all(&request);
            until("the server reacts", || (Arc::strong_count(&server) == 1).then_some(()));
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        locked(&self.state).is_over = true;
        self.heal();
        // This wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

/// Carries one direction of a connection, until it ends or the other side takes nothing more.
fn carry(mut from: &TcpStream, to: &Arc<TcpStream>, is_reply: bool, connection: usize, state: &Mutex<State>) {
    let _ = to.set_nodelay(true);
    let mut buffer = vec![0; 64 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let (bytes, fault) = (&buffer[..length], locked(state).fault.clone());
        match fault.map_or(Fate::Pass, |fault| fault(&Chunk { is_reply, connection, bytes })) {
            Fate::Pass => (),
            Fate::Delay(time) => std::thread::sleep(time),
            Fate::Lose => continue,
            Fate::CutAfter(length) => {
                let _ = (&**to).write_all(&bytes[..length]);
                break;
            }
            Fate::Keep => {
                locked(state).kept.push((Arc::clone(to), bytes.to_vec()));
                let _ = from.shutdown(Shutdown::Both);
                return;
            }
        }
        if (&**to).write_all(bytes).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
