//! A file and a gate follow the same rule: only a takeover raises a floor, and it names its cluster.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::cell::Cell;
use std::path::Path;

use palisade_fence::{
    ClusterIdentity, Fence, FenceGate, FencedFile, Key, Name, Once, OperationId, RedbLedger, Undone, Written,
};

/// A balance under the key `k`. Errors are given as their messages.
trait Account {
    fn take_over(&self, fence: &Fence) -> Result<(), String>;
    fn balance(&self) -> u8;
    /// Returns whether the operation ran.
    fn set(&self, fence: &Fence, operation: &OperationId, balance: u8) -> Result<bool, String>;
    fn adopt(&self, cluster: ClusterIdentity);
}

impl Account for FencedFile {
    fn take_over(&self, fence: &Fence) -> Result<(), String> {
        self.read_fenced(fence).map(drop).map_err(|e| e.to_string())
    }

    fn balance(&self) -> u8 {
        self.read().unwrap().map_or(0, |bytes| bytes[0])
    }

    fn set(&self, fence: &Fence, operation: &OperationId, balance: u8) -> Result<bool, String> {
        Ok(self.write_once(fence, operation, &[balance]).map_err(|e| e.to_string())? == Written::Now)
    }

    fn adopt(&self, cluster: ClusterIdentity) {
        FencedFile::adopt(self, cluster).unwrap();
    }
}

impl Account for (FenceGate<RedbLedger>, Cell<u8>) {
    fn take_over(&self, fence: &Fence) -> Result<(), String> {
        self.0.take_over(fence).map_err(|e| e.to_string())
    }

    fn balance(&self) -> u8 {
        self.1.get()
    }

    fn set(&self, fence: &Fence, operation: &OperationId, balance: u8) -> Result<bool, String> {
        let write = || Ok::<_, Undone<()>>(self.1.replace(balance));
        let once = self.0.once(fence, &Name::new("account").unwrap(), operation, write);
        Ok(matches!(once.map_err(|e| e.to_string())?, Once::Done(_)))
    }

    fn adopt(&self, cluster: ClusterIdentity) {
        self.0.adopt(cluster).unwrap();
    }
}

fn accounts(dir: &Path) -> [Box<dyn Account>; 2] {
    let key = Key::new("k").unwrap();
    let gate = FenceGate::of(key.clone(), RedbLedger::open(&dir.join("ledger")).unwrap());
    [Box::new(FencedFile::new(dir.join("data"), key)), Box::new((gate, Cell::new(0)))]
}

fn fence(epoch: usize, cluster: u64) -> Fence {
    format!("k@{epoch}/{epoch}").parse::<Fence>().unwrap().in_cluster(ClusterIdentity(cluster))
}

fn operation(number: usize) -> OperationId {
    OperationId::new(&number.to_string()).unwrap()
}

/// Each holder takes over, reads and deposits. A holder may forget its takeover, and goes on after any refusal.
#[test]
fn no_order_of_the_steps_of_two_holders_loses_an_update() {
    // Bit n says which holder makes step n.
    for order in (0..64_usize).filter(|order| order.count_ones() == 3) {
        for takes_over in [[true, true], [true, false], [false, true]] {
            let dir = tempfile::tempdir().unwrap();
            for account in accounts(dir.path()) {
                let (mut steps, mut seen, mut deposited) = ([0, 0], [0, 0], [false, false]);
                for who in (0..6).map(|step| (order >> step) & 1) {
                    let fence = fence(who + 1, 1);
                    match steps[who] {
                        0 if takes_over[who] => drop(account.take_over(&fence)),
                        0 => {}
                        1 => seen[who] = account.balance(),
                        _ => deposited[who] = account.set(&fence, &operation(who), seen[who] + 1).is_ok(),
                    }
                    steps[who] += 1;
                }
                let due = deposited.map(u8::from).iter().sum::<u8>();
                assert_eq!(account.balance(), due, "{order:06b} {takes_over:?}");
                assert_eq!(deposited[1], takes_over[1], "{order:06b} {takes_over:?}");
            }
        }
    }
}

#[test]
fn a_resource_serves_one_cluster_until_it_adopts_another() {
    let dir = tempfile::tempdir().unwrap();
    let says = |refused: String, words: &str| assert!(refused.contains(words), "{refused}");
    for account in accounts(dir.path()) {
        says(account.take_over(&"k@5/5".parse().unwrap()).unwrap_err(), "in_cluster");
        says(account.set(&fence(5, 1), &operation(0), 1).unwrap_err(), "take_over");
        account.take_over(&fence(5, 1)).unwrap();
        for epoch in [1, 5, 9] {
            says(account.take_over(&fence(epoch, 2)).unwrap_err(), "adopt(\"0000000000000002\"");
            says(account.set(&fence(epoch, 2), &operation(0), 1).unwrap_err(), "another cluster");
        }
        assert_eq!(account.set(&fence(5, 1), &operation(0), 1), Ok(true));

        account.adopt(ClusterIdentity(2));
        says(account.take_over(&fence(5, 1)).unwrap_err(), "another cluster");
        says(account.set(&fence(2, 2), &operation(1), 2).unwrap_err(), "take_over");
        account.take_over(&fence(2, 2)).unwrap();
        assert_eq!(account.set(&fence(2, 2), &operation(0), 2), Ok(false), "operations are kept");
        account.adopt(ClusterIdentity(2));
        says(account.take_over(&fence(1, 2)).unwrap_err(), "superseded");
    }
}
