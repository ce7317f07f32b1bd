//! `log vouch`, `log reinstate` and `log drop-tail`, which change the directory of a stopped node.

use std::path::Path;

use palisade_datadir::directory;
use palisade_datadir::refused::lift;
use palisade_datadir::rescue::{self, Tail};
use palisade_datadir::shards::{ShardDir, shard_dirs};
use palisade_datadir::superseded;
use palisade_types::{Diagnostic, Explain, ShardId};

use super::{refused, say};
use crate::args::Global;
use crate::commands::node::act_for_node;
use crate::exit::{self, Failure};
use crate::output::{Output, remark};

/// What was done to a shard, or why the command refuses to do it.
type Outcome = Result<(&'static str, String), Diagnostic>;

pub(super) fn vouch(global: &Global, dir: &Path) -> Result<u8, Failure> {
    for_each_shard(global, dir, |shard| {
        let forgotten = rescue::vouch(shard).map_err(refused)?;
        let was_refused = lift(&shard.dir).map_err(refused)?;
        Ok(Ok(match forgotten {
            _ if was_refused => (
                "vouched",
                "the refusal as an old copy is lifted, and the other nodes will check the directory again"
                    .to_owned(),
            ),
            0 => ("unchanged", "the node remembers all of its starts".to_owned()),
            last => ("vouched", format!("the node no longer has to prove its starts up to number {last}")),
        }))
    })
}

pub(super) fn reinstate(global: &Global, dir: &Path) -> Result<u8, Failure> {
    act_for_node(dir)?;
    let _lock = directory::lock(dir).map_err(refused)?;
    let (kind, text) = match superseded::lift(dir).map_err(refused)? {
        true => ("reinstated", "the node can start again, and ignores the cluster that had replaced its own"),
        false => ("unchanged", "the node has not met a cluster that replaces its own"),
    };
    let mut out = Output::new(global.json);
    say(&mut out, kind, ShardId(0), text)?;
    out.flush()?;
    Ok(0)
}

pub(super) fn drop_tail(global: &Global, dir: &Path, force: bool) -> Result<u8, Failure> {
    for_each_shard(global, dir, |shard| {
        Ok(match rescue::tail(shard).map_err(refused)? {
            Tail::Intact => Ok(("unchanged", "the last write is not in doubt".to_owned())),
            Tail::InDoubt(tail) if force => {
                rescue::drop_tail(shard).map_err(refused)?;
                Ok(("dropped", tail.to_string()))
            }
            Tail::InDoubt(tail) => Err(tail
                .to_string()
                .hint("if the awaited node is permanently lost, add --force to give up these entries")),
            Tail::Unopened => Err("the node has not asked the other nodes about its last write yet"
                .hint("start the node, and run `palisade status`")),
            Tail::Damaged(damage) => Err(damage.to_string().hint(
                "more than the last write is affected, so start the node, and let the other nodes repair it",
            )),
        })
    })
}

/// A refusal in one shard does not stop the command in the others.
fn for_each_shard(
    global: &Global,
    dir: &Path,
    change: impl Fn(&ShardDir) -> Result<Outcome, Failure>,
) -> Result<u8, Failure> {
    act_for_node(dir)?;
    let _lock = directory::lock(dir).map_err(refused)?;
    let (mut out, mut code) = (Output::new(global.json), 0);
    for shard in shard_dirs(dir).map_err(refused)? {
        let place =
            if shard.identity.shards > 1 { format!("in shard {}, ", shard.shard) } else { String::new() };
        match change(&shard)? {
            Ok((kind, text)) => say(&mut out, kind, shard.shard, &format!("{place}{text}"))?,
            Err(why) => {
                remark(place.append(why));
                code = exit::REFUSED;
            }
        }
        out.flush()?;
    }
    Ok(code)
}
