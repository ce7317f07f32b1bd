//! A network with a delay, without privileges or a kernel that has netem. Each server gets a second address on
//! loopback, at which one thread passes all bytes on after the delay, in both directions.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};

use crate::error::{BenchError, Result};

const DIRECT_HOST: &str = "127.0.0.1:";
const DELAYED_HOST: &str = "127.0.77.1:";
/// How soon an idle thread notices that it is no longer wanted.
const LOOK: Duration = Duration::from_millis(100);

pub(crate) fn delayed(address: &str) -> String {
    address.replace(DIRECT_HOST, DELAYED_HOST)
}

/// Nodes name each other by their delayed addresses, but the delay is not meant for clients.
pub(crate) fn direct(address: &str) -> String {
    address.replace(DELAYED_HOST, DIRECT_HOST)
}

/// Dropping it ends the thread.
pub(crate) struct Delay {
    _wanted: Arc<()>,
}

impl Delay {
    pub(crate) fn start(servers: &[String], delay: Duration) -> Result<Delay> {
        let mut relay = Relay::new(servers, delay).map_err(|e| BenchError::io("the delayed network", e))?;
        let _wanted = Arc::new(());
        let wanted = Arc::downgrade(&_wanted);
        thread::spawn(move || relay.run(&wanted));
        Ok(Delay { _wanted })
    }
}

struct Relay {
    delay: Duration,
    /// Its tokens are the indexes of the listeners, and above those the keys of the routes.
    epoll: OwnedFd,
    listeners: Vec<TcpListener>,
    /// From where, and to where.
    routes: HashMap<u64, [Arc<TcpStream>; 2]>,
    last_token: u64,
    /// In the order in which they are due. No bytes stand for the end of the stream.
    on_the_way: VecDeque<(Instant, Arc<TcpStream>, Vec<u8>)>,
}

impl Relay {
    fn new(servers: &[String], delay: Duration) -> io::Result<Relay> {
        let (epoll, mut listeners) = (epoll::create(CreateFlags::CLOEXEC)?, Vec::new());
        for (token, server) in (0..).zip(servers) {
            let listener = TcpListener::bind(delayed(server))?;
            epoll::add(&epoll, &listener, EventData::new_u64(token), EventFlags::IN)?;
            listeners.push(listener);
        }
        let last_token = listeners.len() as u64;
        Ok(Relay { delay, epoll, listeners, routes: HashMap::new(), last_token, on_the_way: VecDeque::new() })
    }

    /// An error ends only its connection, which the two ends then report.
    fn run(&mut self, wanted: &Weak<()>) {
        let (mut events, mut buffer) = (Vec::with_capacity(64), vec![0; 1 << 18]);
        while wanted.strong_count() > 0 {
            let wait = self.on_the_way.front().map_or(LOOK, |next| next.0.duration_since(Instant::now()));
            let _ = epoll::wait(&self.epoll, spare_capacity(&mut events), wait.try_into().ok().as_ref());
            let now = Instant::now();
            for token in events.drain(..).map(|event| event.data.u64()) {
                let _ = match token < self.listeners.len() as u64 {
                    true => self.accept(token as usize),
                    false => self.receive(token, now, &mut buffer),
                };
            }
            let due = self.on_the_way.partition_point(|next| next.0 <= now);
            for (_, to, bytes) in self.on_the_way.drain(..due) {
                let _ =
                    if bytes.is_empty() { to.shutdown(Shutdown::Write) } else { (&*to).write_all(&bytes) };
            }
        }
    }

    fn accept(&mut self, listener: usize) -> io::Result<()> {
        let near = Arc::new(self.listeners[listener].accept()?.0);
        let far = Arc::new(TcpStream::connect(direct(&near.local_addr()?.to_string()))?);
        for route in [[near.clone(), far.clone()], [far, near]] {
            self.last_token += 1;
            route[0].set_nodelay(true)?;
            epoll::add(&self.epoll, &route[0], EventData::new_u64(self.last_token), EventFlags::IN)?;
            self.routes.insert(self.last_token, route);
        }
        Ok(())
    }

    fn receive(&mut self, token: u64, now: Instant, buffer: &mut [u8]) -> io::Result<()> {
        let [from, to] = self.routes[&token].clone();
        let length = (&*from).read(buffer).unwrap_or(0);
        self.on_the_way.push_back((now + self.delay, to, buffer[..length].to_vec()));
        if length == 0 {
            epoll::delete(&self.epoll, &from)?;
            self.routes.remove(&token);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_and_the_end_of_a_stream_pass_both_ways_and_never_early() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, delay) = ([server.local_addr().unwrap().to_string()], Duration::from_millis(5));
        let _network = Delay::start(&address, delay).unwrap();
        let near = TcpStream::connect(delayed(&address[0])).unwrap();
        let far = server.accept().unwrap().0;
        for (mut from, to) in [(&near, &far), (&far, &near)] {
            let sent = Instant::now();
            from.write_all(b"block").and_then(|()| from.shutdown(Shutdown::Write)).unwrap();
            assert_eq!(io::read_to_string(to).unwrap(), "block");
            assert!(sent.elapsed() >= delay);
        }
    }
}
