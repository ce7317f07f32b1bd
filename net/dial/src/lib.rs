//! Connecting to an endpoint whose name may have several addresses, some of them dead: they are tried one shortly after
//! the other, and the first that answers is taken (as in RFC 8305).

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;

/// An address that has not answered for so long is not waited for alone.
const STAGGER: Duration = Duration::from_millis(250);

/// Connects to `HOST:PORT`, trying every address of the host within the caller's timeout `within`. Each
/// `attempt` starts with another address, because a server that accepts the connection may still never
/// answer.
///
/// # Errors
/// When the name cannot be resolved, or as the last attempt.
pub async fn connect(endpoint: &str, within: Duration, attempt: usize) -> io::Result<TcpStream> {
    let mut addresses = in_turn(lookup_host(endpoint).await?.collect());
    let len = addresses.len().max(1);
    addresses.rotate_left(attempt % len);
    connect_to_any(addresses, within).await
}

async fn connect_to_any(mut left: VecDeque<SocketAddr>, within: Duration) -> io::Result<TcpStream> {
    let stagger = STAGGER.min(within / (left.len() as u32 + 1));
    let mut failed = io::Error::new(io::ErrorKind::NotFound, "its name has no address");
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
