//! `echo`: the generator against a server that only answers. It says what sockets cost on this machine, below
//! which no server can get, and that the generator is not what is measured.

use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use palisade_wire::{Frame, Group, Kind};

use super::seconds;
use crate::clock::{Clock, NEVER, nanos};
use crate::driver::{Pace, Pacer};
use crate::error::{BenchError, Result};
use crate::measure::cpu::Sampler;
use crate::measure::{Measured, Meter, observe};
use crate::process::{Process, own_program};
use crate::report::report;
use crate::wire::{Handler, Outbox, Poller, Turn, connect, template};

/// What `--server` calls the server of our own.
const OWN_SERVER: &str = "epoll";
/// About the lengths of a release and of a grant.
const REQUEST_BYTES: usize = 64;
const ANSWER_BYTES: usize = 48;
/// Where a server's queue of connections is full, the kernel asks again after one second, then after two more.
const DIAL_TIME: Duration = Duration::from_secs(10);

const LAYOUT: &str = "\
{messages_per_s:.0} messages/s ({server}, {sessions} sessions, {connections} connections, 64 B in, 48 B out)
CPU us/message  server {server_cpu_us_per_message:.3}  generator {client_cpu_us_per_message:.3}
latency us      p50 {p50_us}  p99 {p99_us}  max {max_us}";

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// `epoll`, a server of our own in another process, or the address of a running one that answers
    /// every request frame with a reply frame of the same id.
    #[arg(long, default_value = OWN_SERVER)]
    server: String,
    /// Begin every connection with a hello and wait for the server's; with an address only.
    #[arg(long)]
    hello: bool,
    /// The processes of that server, to account for their CPU time.
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
    /// Sessions, spread over the connections; each has one message under way.
    #[arg(long, default_value_t = 1000)]
    sessions: u32,
    /// Connections.
    #[arg(long, default_value_t = 4)]
    connections: u32,
    /// Messages a second, all sessions together [default: as fast as the answers come].
    #[arg(long)]
    rate: Option<u64>,
    /// Microseconds between looks at what is due, with --rate.
    #[arg(long, default_value_t = Pace::TICK_US)]
    tick_us: u64,
    /// Seconds before anything is counted.
    #[arg(long, default_value = "1", value_parser = seconds)]
    warmup: Duration,
    /// Seconds that are counted.
    #[arg(long, default_value = "5", value_parser = seconds)]
    duration: Duration,
    /// Prints one line of JSON instead of a table.
    #[arg(long)]
    json: bool,
    /// Be the server: how `echo` starts its own.
    #[arg(long, hide = true)]
    serve: bool,
}

pub(super) fn run(options: &Options) -> Result<()> {
    if options.sessions < options.connections || options.connections == 0 {
        return Err(BenchError::Usage("there must be connections, and no fewer sessions".to_owned()));
    }
    if options.rate == Some(0) || options.tick_us == 0 || options.duration.is_zero() {
        return Err(BenchError::Usage("rate, tick and duration must be above 0".to_owned()));
    }
    if options.serve {
        let fail = |e| BenchError::io("the listener", e);
        let listener = TcpListener::bind("127.0.0.1:0").map_err(fail)?;
        println!("{}", listener.local_addr().map_err(fail)?);
        return serve(&listener, options.connections);
    }
    if options.server != OWN_SERVER {
        return measure(options, &options.server, &options.pids);
    }
    let count = options.connections.to_string();
    let arguments = ["echo", "--serve", "--connections", &count, "--sessions", &count];
    let mut server = Process::piped(Command::new(own_program()?).args(arguments))?;
    measure(options, &server.read_line()?, &[server.pid()])
}

fn measure(options: &Options, address: &str, pids: &[u32]) -> Result<()> {
    let clock = Clock::start();
    let mut poller = dial(address, options.connections, options.hello, clock)?;
    let now = clock.now();
    let begin = now + nanos(options.warmup);
    let end = begin + nanos(options.duration);
    let pacer = Pacer::new(Pace::of(options.rate, options.tick_us), options.connections as usize, now);
    let mut client = Client::new(options.sessions, options.connections, pacer, Meter::new(begin..end));
    let monitor = observe(std::slice::from_ref(&client.meter), clock, Sampler::new(pids), Vec::new(), false);
    client.run(&mut poller, now, end, u64::MAX)?;
    let (usage, _) = monitor.join()?;
    let measured =
        Measured { latency: client.meter.latency(), seconds: options.duration.as_secs_f64(), usage };
    let usage = &measured.usage;
    let report = report! {
        "server": options.server,
        "sessions": options.sessions,
        "connections": options.connections,
        "rate": options.rate,
        "seconds": measured.seconds,
        "messages_per_s": measured.per_second(),
        "p50_us": measured.quantile_us(0.5),
        "p99_us": measured.quantile_us(0.99),
        "max_us": measured.latency.max(),
        "server_cpu_us_per_message": measured.cpu_us(usage.servers),
        "client_cpu_us_per_message": measured.cpu_us(usage.own),
        "others_cores": usage.others_cores(),
        "steal_cores": usage.steal_cores(),
    };
    println!("{}", if options.json { report.to_string() } else { report.text(LAYOUT) });
    Ok(())
}

fn dial(address: &str, connections: u32, hello: bool, clock: Clock) -> Result<Poller> {
    let mut poller = Poller::new(clock)?;
    for _ in 0..connections {
        if hello {
            connect::add(&mut poller, address)?;
        } else {
            poller.add(
                connect::dial(address, DIAL_TIME).map_err(|e| BenchError::io(address, e))?,
                Vec::new(),
            )?;
        }
    }
    Ok(poller)
}

/// Callers with one frame under way each, whose id is the caller's number. They take the connections in turn.
struct Client {
    connections: u32,
    /// When each caller's request was due.
    due: Vec<u64>,
    request: Vec<u8>,
    pacer: Pacer,
    meter: Meter,
    /// It ends at this time, or after so many answers.
    limits: (u64, u64),
}

impl Client {
    fn new(callers: u32, connections: u32, pacer: Pacer, meter: Meter) -> Client {
        let request = template::blank(Kind::Describe, REQUEST_BYTES);
        Client { connections, due: vec![0; callers as usize], request, pacer, meter, limits: (0, 0) }
    }

    fn run(&mut self, poller: &mut Poller, now: u64, end: u64, answers: u64) -> Result<()> {
        self.limits = (end, answers);
        (0..self.due.len() as u32).for_each(|n| self.idle(n, now, &mut poller.out));
        poller.drive(self)
    }

    fn idle(&mut self, n: u32, now: u64, out: &mut Outbox) {
        if let Some(due) = self.pacer.idle(n, now) {
            self.send(n, due, out);
        }
    }

    fn send(&mut self, n: u32, due: u64, out: &mut Outbox) {
        self.due[n as usize] = due;
        template::fill_id(&mut self.request, u64::from(n));
        out.to((n % self.connections) as usize).extend_from_slice(&self.request);
    }
}

impl Handler for Client {
    fn on_frame(&mut self, _: usize, frame: &Frame<'_>, now: u64, out: &mut Outbox) -> Result<()> {
        let due = self.due.get(frame.id.0 as usize).filter(|_| frame.kind.group() == Group::Reply);
        self.meter
            .record(*due.ok_or_else(|| BenchError::Protocol(format!("a {:?} frame", frame.kind)))?, now);
        self.idle(frame.id.0 as u32, now, out);
        Ok(())
    }

    fn on_turn(&mut self, now: u64, out: &mut Outbox) -> Result<Turn> {
        let (end, answers) = self.limits;
        self.meter.publish();
        if now >= end || self.meter.operations() >= answers {
            return Ok(Turn::Done);
        }
        self.pacer.tick(now);
        while let Some((n, due)) = self.pacer.next() {
            self.send(n, due, out);
        }
        Ok(Turn::Until(end.min(self.pacer.wake_at())))
    }
}

/// Answers every frame with this one, under the same id.
struct Server(Vec<u8>);

impl Handler for Server {
    fn on_frame(&mut self, connection: usize, frame: &Frame<'_>, _: u64, out: &mut Outbox) -> Result<()> {
        template::fill_id(&mut self.0, frame.id.0);
        out.to(connection).extend_from_slice(&self.0);
        Ok(())
    }

    fn on_turn(&mut self, _: u64, _: &mut Outbox) -> Result<Turn> {
        Ok(Turn::Until(NEVER))
    }
}

/// Takes so many connections, and serves them until one is closed.
fn serve(listener: &TcpListener, connections: u32) -> Result<()> {
    let mut poller = Poller::new(Clock::start())?;
    for _ in 0..connections {
        poller.add(listener.accept().map_err(|e| BenchError::io("the listener", e))?.0, Vec::new())?;
    }
    match poller.drive(&mut Server(template::blank(Kind::Finished, ANSWER_BYTES))) {
        Err(BenchError::Lost(_)) => Ok(()),
        end => end,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the generator against the server until so many messages were answered.
    fn exchange(callers: u32, connections: u32, messages: u64) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || serve(&listener, connections));
        let mut poller = dial(&address, connections, false, Clock::start()).unwrap();
        let mut client = Client::new(callers, connections, Pacer::Closed, Meter::new(0..NEVER));
        client.run(&mut poller, 0, NEVER, messages).unwrap();
        drop(poller);
        server.join().unwrap().unwrap();
        assert!(client.meter.latency().len() >= messages);
    }

    #[test]
    fn every_message_is_answered_on_few_connections_and_on_many() {
        exchange(1, 1, 100);
        exchange(1000, 4, 20_000);
        exchange(200, 200, 2_000);
    }

    #[test]
    fn more_than_the_kernel_buffers_is_written_when_there_is_room() {
        // 12 MB of requests at once on one connection.
        exchange(200_000, 1, 200_000);
    }
}
