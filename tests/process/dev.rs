//! `palisade dev` when its ports are taken.

use std::net::{Ipv4Addr, TcpListener};

use rustix::process::Signal;

use crate::support::{Process, finish, free_ports, one_cluster, palisade};

#[test]
fn a_port_that_is_taken_leaves_the_directory_as_it_was() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let dev = |port: u16| {
        let mut command = palisade();
        command.args(["dev", "--nodes", "1", "--port", &port.to_string(), "--dir"]).arg(dir.path());
        command
    };
    let (taken, free) = (free_ports(), free_ports());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, taken + 1)).expect("a free port");
    let end = finish(&mut dev(taken));
    assert!(end.code == Some(71) && end.stderr.contains("another --port"), "{}", end.stderr);
    let mut running = Process::start(&mut dev(free));
    assert_eq!(running.line(), format!("ready: 127.0.0.1:{}", free + 1));
    running.signal(Signal::TERM);
    running.wait();

    // Now there is data. A start that fails does not wipe it, and says which port it needs.
    let made = format!("made with --nodes 1 --port {free}");
    let end = finish(dev(taken).arg("--fresh"));
    assert!(end.code == Some(71) && end.stderr.contains(&made), "{}", end.stderr);
    drop(listener);
    let end = finish(&mut dev(taken));
    assert!(end.code == Some(78) && end.stderr.contains(&made), "{}", end.stderr);
}
