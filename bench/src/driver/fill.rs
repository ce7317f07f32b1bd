//! Fills a cluster's records of free keys, so that every further new key pushes an old record out.

use super::{Cohort, Driver, Scenario};
use crate::error::Result;
use crate::measure::metrics;
use crate::wire::Part;
use crate::wire::connect::await_leader;

const WORKERS: u32 = 1_000;
/// New keys between two counts of the records.
const STEP: u64 = 50_000;

/// Takes fenced locks on new keys until the number of records stops growing, whatever the cluster's limits are.
pub(crate) fn fill_caches(endpoints: &[String], key_bytes: usize) -> Result<()> {
    let leader = await_leader(endpoints)?;
    let records = || metrics::require(&leader.address, "palisade_keys");
    for part in Part::all(leader.part.shards) {
        let cycles = Scenario { workers: Cohort::new(WORKERS, 0..4), keys: WORKERS, ..Scenario::default() };
        let scenario = Scenario { new_keys: true, fenced: true, key_bytes, part, ..cycles };
        let mut driver = Driver::start(scenario, &part.endpoints(endpoints))?;
        loop {
            let before = records()?;
            driver.run_operations(STEP)?;
            if records()? < before + STEP / 10 {
                break;
            }
        }
        driver.close()?;
    }
    Ok(())
}
