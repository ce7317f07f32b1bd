//! `palisade note`: who may write, what the next holder reads, and where notes are shown.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::shell::{has, line_with};
use crate::support::{Cluster, Process, one_cluster};

/// Holds `k`, and saves its variables in `held`: the test can then act as a process that no supervisor ends.
fn holder(cluster: &Cluster, options: &str) -> Process {
    let script = "palisade note set first; export -p | grep PALISADE_ > held; echo up; exec sleep 600";
    let mut holder = cluster.spawn(&format!("palisade lock --advisory {options} k -- sh -c '{script}'"));
    assert_eq!(holder.line(), "up");
    holder
}

#[test]
fn the_next_holder_reads_the_exact_bytes_and_only_the_innermost_exclusive_holder_writes() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    std::fs::write(cluster.path("bytes"), (0..=255).cycle().take(16_384).collect::<Vec<u8>>())
        .expect("a file");
    for wrapper in ["lock --advisory k", "elect --value v k", "once k --slot $((n+=1))"] {
        cluster.prints(&format!(
            "palisade {wrapper} -- palisade note set - < bytes
             palisade {wrapper} -- palisade note get > read; cmp read bytes
             palisade note get k | cmp - bytes; palisade retire k"
        ));
    }
    assert_eq!(cluster.prints("palisade note get k"), "");
    let _holder = holder(&cluster, "");
    cluster.prints(". ./held; palisade lock --advisory inner -- palisade note set -1");
    for (script, words) in [
        ("palisade note set x", "does not hold a key"),
        (". ./held; palisade put p v -- palisade note set x", "does not hold a key"),
        (". ./held; palisade lock -s --advisory inner -- palisade note set x", "exclusive"),
        (". ./held; echo | cat bytes - | palisade note set -", "at most 16384"),
        (". ./held; PALISADE_NOTE_SECRET=${PALISADE_NOTE_SECRET%?}x palisade note set x", "wrong secret"),
        (". ./held; PALISADE_NOTE_SECRET=${PALISADE_NOTE_SECRET%:*}: palisade note get", "wrong secret"),
    ] {
        cluster.ends(script, 64, words);
    }
    assert_eq!(cluster.prints("palisade note get k; palisade note get inner"), "first-1");
    assert_eq!(cluster.prints(". ./held; for n in $(seq 20); do palisade note set $n 2>&1 & done; wait"), "");
    assert_eq!(cluster.prints(". ./held; palisade note get"), cluster.prints("palisade note get k"));
    assert_eq!(
        cluster.prints(". ./held; palisade note set ''; palisade note get; palisade locks k --notes"),
        ""
    );
}

#[test]
fn notes_are_shown_escaped_and_with_their_epoch() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    cluster.prints(r"printf 'a\n\033\377' | palisade lock --advisory k -- palisade note set -");
    cluster.prints("palisade lock --resource r plain -- true");
    let (escaped, epoch) = (r"a\n\x1b\xff", cluster.last_epoch("k"));
    has(&cluster.prints("palisade describe k"), &format!("note      epoch {epoch}: {escaped}"));
    has(&cluster.prints("palisade locks --notes"), escaped);
    let row = json!({ "key": "k", "value": null, "hex": "610a1bff", "epoch": epoch });
    assert_eq!([cluster.object("locks --notes"), cluster.object("note get k")], [row.clone(), row]);
    assert_eq!(cluster.object("describe k")["note"]["hex"], "610a1bff");
    let plain = cluster.object("describe plain");
    assert!(plain.get("note").is_none() && plain.get("slots").is_none(), "{plain}");
    cluster.until_applied("");
    let (mut text, mut objects) =
        (cluster.spawn("palisade watch k"), cluster.spawn("palisade --json watch k"));
    has(&line_with(&mut text, &format!("k note: epoch {epoch}")), escaped);
    line_with(&mut objects, "listed");
    cluster.prints("palisade lock --advisory --owner me k -- palisade note set two");
    let epoch = cluster.last_epoch("k");
    has(&line_with(&mut text, "k noted: me, "), &format!("epoch {epoch}: two"));
    let change: Value = serde_json::from_str(&line_with(&mut objects, "noted")).expect("JSON");
    assert!(change["value"] == "two" && change["epoch"] == epoch && change["cursor"].is_string(), "{change}");
    has(&cluster.prints("palisade retire k"), "removed its note: two");
    line_with(&mut text, "k note-removed");
}

#[test]
fn the_note_of_a_worker_that_was_paused_past_its_lease_is_refused() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut paused = holder(&cluster, "--ttl 2s");
    paused.signal(Signal::STOP);
    // The wrapper finds this request when it continues.
    let mut late = Process::start(&mut cluster.shell(". ./held; exec palisade --timeout 60s note set late"));
    let next = "palisade lock --advisory k -- sh -c 'palisade note get; palisade note set second'";
    assert_eq!(cluster.prints(next), "first");
    paused.signal(Signal::CONT);
    assert_eq!((late.wait().code(), paused.wait().code()), (Some(84), Some(84)), "{}", late.stderr());
    cluster.ends(". ./held; palisade note set later", 84, "lost k");
    cluster.ends(". ./held; palisade note get", 84, "lost k");
    assert_eq!(cluster.prints("palisade note get k"), "second");
}

#[test]
fn a_note_that_waits_for_the_cluster_does_not_hold_up_the_wrapper() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let script =
        "trap \"echo signalled\" USR1; export -p | grep PALISADE_ > held; echo up; while :; do sleep 1; done";
    let mut holder =
        cluster.spawn(&format!("palisade lock --advisory --ttl 5m --timeout 1h k -- sh -c '{script}'"));
    assert_eq!(holder.line(), "up");
    cluster.kill_all();
    cluster.ends(". ./held; palisade --timeout 300ms note set one", 69, "may still be written");
    holder.signal(Signal::USR1);
    assert_eq!(holder.line(), "signalled");
    cluster.start_all();
    assert_eq!(cluster.prints(". ./held; palisade note set two; palisade note get k"), "two");
}
