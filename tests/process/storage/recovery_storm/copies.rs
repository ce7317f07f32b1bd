//! The steps in which a node starts from an old copy of its volume, and then from the original again.

use rustix::process::Signal;

use super::hosts::Host;
use super::operator::Operator;
use super::plan::shuffled;

impl Operator {
    pub(super) fn copy_among_all(&mut self) {
        let cast @ [copied, ..] = shuffled(self.hosts.members, &mut self.random);
        self.copy_and_go_on(cast);
        self.hosts.end(&[copied], Signal::KILL);
        self.put_copy_in(copied);
        self.start_in_vain("the copy", &[copied]);
        self.start_in_vain("the restarted copy", &[copied]);
        self.put_original_back(copied);
    }

    /// The witness and the copy are a majority that lacks the grants made during the cut.
    pub(super) fn copy_with_one_witness(&mut self) {
        let cast @ [copied, witness, third] = shuffled(self.hosts.members, &mut self.random);
        self.hosts.end(&[witness], Signal::TERM);
        let relays = self.hosts.relays(witness);
        self.hosts.start_behind_relays(witness);
        self.copy_and_go_on(cast);
        relays.iter().for_each(|relay| relay.set_cut(true));
        self.until_served();
        self.hosts.end(&[copied, third], Signal::KILL);
        relays.iter().for_each(|relay| relay.set_cut(false));
        self.put_copy_in(copied);
        self.start_in_vain("the copy", &[copied]);
        // The evidence is only in the witness's memory, so after this restart the copy alone knows what it is.
        if self.random.per_mille(500) {
            self.hosts.end(&[witness], Signal::TERM);
            self.hosts.start_behind_relays(witness);
        }
        self.start_in_vain("the restarted copy", &[copied]);
        self.put_original_back(copied);
        // No shard can serve unless the original has rejoined it.
        self.until_served();
        self.hosts.start(&[third]);
        self.hosts.end(&[witness], Signal::TERM);
        drop(relays);
        self.hosts.start(&[witness]);
    }

    /// Copies the volume of a running follower. Returns when that node has acknowledged later writes to the witness in
    /// one shard, and to the third node in the others. Only a leader learns what its followers have stored.
    fn copy_and_go_on(&mut self, [copied, witness, third]: [Host; 3]) {
        let witnessed = self.random.below(self.hosts.shards.into()) as u32;
        let leaders = Vec::from_iter(
            (0..self.hosts.shards).map(|it| (it, if it == witnessed { witness } else { third })),
        );
        self.until_led_by(&leaders);
        self.hosts.signal(copied, Signal::STOP);
        // A snapshot of a volume shows one moment, but writes that were in flight can still change the files.
        let script = format!("rm -rf copy; cp -a node-{copied} copy; diff -r node-{copied} copy");
        self.until("an exact copy", |hosts| (hosts.attempt(&script).code == Some(0)).then_some(()));
        self.hosts.signal(copied, Signal::CONT);
        // After an election, the witness may have seen nothing that the copy lacks.
        for _ in 0..10 {
            self.until_led_by(&leaders);
            let term =
                |operator: &Operator| operator.hosts.status(witness, witnessed).map(|it| (it.term, it.role));
            let before = term(self).filter(|(_, role)| role == "leader");
            // The second round gives the acknowledgments of the first the time to arrive.
            for _ in 0..2 {
                self.until_served();
                self.until_stored(copied, &self.acknowledged());
            }
            if before.is_some() && before == term(self) {
                return;
            }
        }
        panic!("host {witness} does not stay the leader of shard {witnessed}");
    }

    fn until_led_by(&mut self, leaders: &[(u32, Host)]) {
        for &(shard, host) in leaders {
            self.until(&format!("host {host} leads shard {shard}"), |hosts| {
                let leads = || hosts.status(host, shard).filter(|status| status.role == "leader");
                leads().or_else(|| {
                    hosts.attempt(&format!("palisade transfer --to {host} --shard {shard}"));
                    leads()
                })
            });
        }
    }

    fn put_copy_in(&self, host: Host) {
        self.hosts.run(&format!("mv node-{host} original; mv copy node-{host}"));
    }

    fn put_original_back(&mut self, host: Host) {
        self.hosts.run(&format!("rm -r node-{host}; mv original node-{host}"));
        self.hosts.start(&[host]);
    }
}
