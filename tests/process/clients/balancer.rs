//! A real nginx or HAProxy, configured by its block in docs/deploy/proxy.md.

use std::net::TcpStream;

use super::language::in_tree;
use crate::support::requirements::works;
use crate::support::{Process, free_ports, program, until};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Nginx,
    Haproxy,
}

impl Kind {
    /// Its program, and the language of its block.
    fn name(self) -> &'static str {
        match self {
            Kind::Nginx => "nginx",
            Kind::Haproxy => "haproxy",
        }
    }

    pub(super) fn is_installed(self) -> bool {
        works(&[self.name(), "-v"], self.name())
    }

    fn block(self) -> String {
        let page = std::fs::read_to_string(in_tree("docs/deploy/proxy.md")).expect("the page");
        let (_, rest) = page.split_once(&format!("```{}\n", self.name())).expect("a block");
        rest.split_once("```").expect("the end of the block").0.to_owned()
    }
}

pub(super) struct Balancer {
    pub(super) address: String,
    process: Process,
    _folder: tempfile::TempDir,
}

impl Balancer {
    pub(super) fn start(kind: Kind, proxies: [String; 2]) -> Balancer {
        let (folder, address) =
            (tempfile::tempdir().expect("a folder"), format!("127.0.0.1:{}", free_ports()));
        let mut block = kind.block();
        for (port, ours) in [(7700, &proxies[0]), (7710, &proxies[1]), (8000, &address)] {
            block = block.replace(&format!("127.0.0.1:{port}"), ours);
        }
        // Each is one process, so nothing outlives its end.
        let (text, options) = match kind {
            Kind::Nginx => {
                let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
                let paths = temporary.map(|name| format!("{name}_temp_path {name};")).concat();
                let main = "daemon off; master_process off; pid pid; error_log stderr; events {}";
                (format!("{main} http {{ access_log off; {paths}\n{block} }}"), "-e stderr -p . -c")
            }
            Kind::Haproxy => (format!("global\n    maxconn 256\n{block}"), "-db -f"),
        };
        std::fs::write(folder.path().join("configuration"), text).expect("a file");
        let mut command = program(kind.name());
        let mut process =
            Process::start(command.args(options.split(' ')).arg("configuration").current_dir(&folder));
        until("the balancer listens", || {
            assert!(process.ended().is_none(), "{}", process.last_words());
            TcpStream::connect(&address).ok()
        });
        Balancer { address, process, _folder: folder }
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- the balancer\n{}", self.process.stderr());
        }
    }
}
