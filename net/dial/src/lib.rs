//! Connecting to an endpoint whose name may have several addresses, some of them dead: they are tried one shortly after
//! the other, and the first that answers is taken (as in RFC 8305).

mod names;

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;

use names::{Names, SYSTEM};

/// An address that has not answered for so long is not waited for alone.
const STAGGER: Duration = Duration::from_millis(250);
/// A look-up that has taken so long is not waited for, if addresses are known.
const HEAD_START: Duration = Duration::from_millis(50);

/// Connects to `HOST:PORT`, trying every address of the host within the caller's timeout `within`. Each
/// `attempt` starts with another address, because a server that accepts the connection may still never
/// answer.
///
/// # Errors
/// When the name cannot be resolved, or as the last attempt.
pub async fn connect(endpoint: &str, within: Duration, attempt: usize) -> io::Result<TcpStream> {
    let in_dns = |error| io::Error::other(format!("DNS lookup of {endpoint} failed: {error}"));
    connect_in_turn(lookup_host(endpoint).await.map_err(in_dns)?.collect(), within, attempt).await
}

/// As [`connect`], but while DNS is slow or fails it tries the addresses that the name had last. Another program may
/// have those by now, so the caller must check who answers.
///
/// # Errors
/// As there.
pub async fn reach(endpoint: &str, within: Duration, attempt: usize) -> io::Result<TcpStream> {
    reach_by(&SYSTEM, endpoint, within, attempt).await
}

/// What DNS has to do with it, if an attempt of [`reach`] has not ended in time.
pub fn dns_trouble(endpoint: &str) -> Option<String> {
    SYSTEM.trouble(endpoint)
}

/// The IP addresses of an endpoint, without a new lookup. A name that has not been looked up has none.
pub fn known_hosts(endpoint: &str) -> BTreeSet<IpAddr> {
    let addresses = endpoint.parse().map_or_else(|_| SYSTEM.addresses(endpoint), |address| vec![address]);
    addresses.iter().map(SocketAddr::ip).collect()
}

/// All addresses of an endpoint. Waits for DNS only if none is known, and returns none if that lookup fails.
pub async fn addresses(endpoint: &str) -> Vec<SocketAddr> {
    if let Ok(address) = endpoint.parse() {
        return vec![address];
    }
    if SYSTEM.addresses(endpoint).is_empty()
        && let Ok(mut look_up) = SYSTEM.look_up(endpoint)
    {
        look_up.ended().await;
    }
    SYSTEM.addresses(endpoint)
}

/// Looks up all these names at once, and waits at most so long. Call it before attempts that have less time than DNS
/// may need.
pub async fn look_up(endpoints: &[String], within: Duration) {
    let is_new =
        |endpoint: &&String| endpoint.parse::<SocketAddr>().is_err() && SYSTEM.addresses(endpoint).is_empty();
    let all: Vec<_> =
        endpoints.iter().filter(is_new).filter_map(|endpoint| SYSTEM.look_up(endpoint).ok()).collect();
    let ended = async {
        for mut one in all {
            one.ended().await;
        }
    };
    let _ = tokio::time::timeout(within, ended).await;
}

async fn reach_by(
    names: &'static Names,
    endpoint: &str,
    within: Duration,
    attempt: usize,
) -> io::Result<TcpStream> {
    if let Ok(address) = endpoint.parse::<SocketAddr>() {
        return TcpStream::connect(address).await;
    }
    let mut look_up = names.look_up(endpoint)?;
    if names.addresses(endpoint).is_empty() {
        look_up.ended().await;
    } else if let Some(left) = HEAD_START.checked_sub(look_up.began.elapsed()) {
        let _ = tokio::time::timeout(left, look_up.ended()).await;
    }
    let known = names.addresses(endpoint);
    let moved = async {
        look_up.ended().await;
        Some(names.addresses(endpoint)).filter(|new| *new != known)
    };
    let connected = tokio::select! {
        connected = connect_in_turn(known.clone(), within, attempt) => connected,
        Some(new) = moved => connect_in_turn(new, within, attempt).await,
    };
    connected.map_err(|error| match names.trouble(endpoint) {
        Some(trouble) => io::Error::new(error.kind(), trouble),
        None => error,
    })
}

async fn connect_in_turn(
    addresses: Vec<SocketAddr>,
    within: Duration,
    attempt: usize,
) -> io::Result<TcpStream> {
    let mut addresses = in_turn(addresses);
    let len = addresses.len().max(1);
    addresses.rotate_left(attempt % len);
    connect_to_any(addresses, within).await
}

async fn connect_to_any(mut left: VecDeque<SocketAddr>, within: Duration) -> io::Result<TcpStream> {
    let stagger = STAGGER.min(within / (left.len() as u32 + 1));
    let mut failed = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    // Those that are still under way when one has succeeded end with this.
    let mut attempts = JoinSet::new();
    loop {
        match left.pop_front() {
            Some(address) => drop(attempts.spawn(TcpStream::connect(address))),
            None if attempts.is_empty() => return Err(failed),
            None => {}
        }
        tokio::select! {
            Some(done) = attempts.join_next() => match done {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => failed = error,
                Err(error) => failed = error.into(),
            },
            () = tokio::time::sleep(stagger), if !left.is_empty() => {}
        }
    }
}

/// The order in which addresses are tried: as the resolver has them, but IPv6 and IPv4 by turns, since often all of one
/// kind are dead.
fn in_turn(addresses: Vec<SocketAddr>) -> VecDeque<SocketAddr> {
    let first = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (same, other): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|a| a.is_ipv6() == first);
    let (mut other, mut turn) = (other.into_iter(), VecDeque::new());
    for address in same {
        turn.push_back(address);
        turn.extend(other.next());
    }
    turn.extend(other);
    turn
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, mpsc};

    use super::*;

    /// A host that is down, or a route that leads nowhere: a listener whose queue is full drops who comes.
    #[tokio::test]
    async fn a_dead_first_address_does_not_keep_a_client_from_the_second() {
        let dead = tokio::net::TcpSocket::new_v4().unwrap();
        dead.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let dead = dead.listen(0).unwrap();
        let (dead_at, good) =
            (dead.local_addr().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let _only = TcpStream::connect(dead_at).await.unwrap();
        let refused = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let good = good.local_addr().unwrap();
        let within = Duration::from_secs(1);
        for addresses in
            [[dead_at, good].to_vec(), vec![refused, good], vec![dead_at, refused, dead_at, good]]
        {
            let stream = connect_to_any(addresses.into(), within).await.unwrap();
            assert_eq!(stream.peer_addr().unwrap(), good);
        }
        assert!(connect_to_any([refused].into(), within).await.is_err());
        assert!(connect_to_any(VecDeque::new(), within).await.is_err());
    }

    #[tokio::test]
    async fn a_late_answer_is_used_and_the_last_one_serves_while_dns_hangs_or_fails() {
        type Answer = io::Result<Vec<SocketAddr>>;
        static ANSWERS: Mutex<Option<mpsc::Receiver<Answer>>> = Mutex::new(None);
        static NAMES: Names =
            Names::new(|_| ANSWERS.lock().unwrap().as_ref().unwrap().recv().unwrap_or(Ok(vec![])));
        let (answers, taken) = mpsc::channel();
        *ANSWERS.lock().unwrap() = Some(taken);
        let answer = async |answer: Answer| {
            let mut look_up = NAMES.look_up("node:1").unwrap();
            answers.send(answer).unwrap();
            look_up.ended().await;
        };
        let reach = async || reach_by(&NAMES, "node:1", Duration::from_secs(1), 0).await?.peer_addr();
        let [old, new] = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [old_at, new_at] = [&old, &new].map(|listener| listener.local_addr().unwrap());

        assert!(tokio::time::timeout(Duration::ZERO, reach()).await.is_err());
        assert_eq!(NAMES.trouble("node:1").unwrap(), "the DNS lookup of the host name has not finished yet");
        answer(Ok(vec![old_at])).await;
        assert_eq!(reach().await.unwrap(), old_at, "while the next look-up hangs");
        answer(Err(io::Error::other("no server"))).await;
        assert_eq!(reach().await.unwrap(), old_at, "after it has failed");
        drop(old);
        let said = reach().await.unwrap_err().to_string();
        assert!(
            said.contains("last known address") && said.contains("DNS") && said.contains("no server"),
            "{said}"
        );
        answer(Ok(vec![new_at])).await;
        assert_eq!(reach().await.unwrap(), new_at);
    }

    #[test]
    fn both_kinds_of_addresses_have_their_turn_early() {
        let order = |given: &[&str]| {
            let turn = in_turn(given.iter().map(|a| a.parse().unwrap()).collect());
            turn.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let (a, b, c, v4, v4b) = ("[::1]:1", "[::2]:1", "[::3]:1", "1.1.1.1:1", "2.2.2.2:1");
        assert_eq!(order(&[a, b, c, v4]), [a, v4, b, c]);
        assert_eq!(order(&[v4, a, v4b, b, c]), [v4, a, v4b, b, c]);
        assert_eq!(order(&[v4, v4b]), [v4, v4b]);
        assert!(order(&[]).is_empty());
    }
}
