//! The manual's crontab and timer, under the real cron and systemd of an empty host.

use std::path::Path;

use jiff::Timestamp;

use crate::storage::backup::now;
use crate::support::containers::{Container, root_file_system};
use crate::support::network::Switch;
use crate::support::shell::has;
use crate::support::{half_the_host, our_program, until};

const PAGE: &str = include_str!("../../../docs/use/once.md");
const BACKUP: &str = "#!/bin/sh\necho $PALISADE_KEY $PALISADE_SLOT >>/tmp/runs";

fn block_with(words: &str) -> &'static str {
    let block = PAGE.split("```").skip(1).step_by(2).find(|block| block.contains(words)).expect(words);
    block.split_once('\n').expect("a language").1
}

fn write(host: &Container, path: &str, text: &str) {
    host.output(&format!("sudo tee {path} <<'END'\n{}\nEND", text.trim_end()));
}

#[test]
#[ignore = "needs root, runc and a root file system: .ci/long calls it"]
fn the_manuals_crontab_and_timer_outlast_a_trial_by_hand_and_an_outage() {
    let Some(rootfs) = root_file_system() else { return };
    let _half = half_the_host();
    let switch = Switch::make().unwrap();
    let host = Container::boot(&rootfs, &switch, "10.0.0.1", &[Path::new(our_program())]);
    write(&host, "/usr/local/bin/backup", BACKUP);
    host.output(
        "sudo chmod +x /usr/local/bin/backup && sudo install palisade /usr/local/bin && touch /tmp/runs \
         && chmod a+w /tmp/runs && sudo ln -sf /usr/share/zoneinfo/Asia/Tokyo /etc/localtime \
         && sudo systemctl restart cron",
    );
    let serve = "sudo systemd-run --unit dev palisade dev --nodes 1 --dir /var/lib/dev";
    host.output(serve);

    // The job is due within two minutes. The margin of a trial shrinks accordingly.
    let due = (now() + 90) / 60 * 60;
    let adapted = |block: &str, zone: &str| {
        let time = Timestamp::from_second(due as i64).unwrap().in_tz(zone).unwrap();
        block
            .replace("0 4 * * *", &time.strftime("%-M %-H * * *").to_string())
            .replace(" 04:00 ", &time.strftime(" %H:%M ").to_string())
            .replace("once nightly", "once nightly --max-early 1s")
            .replace("10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400", "127.0.0.1:7401")
    };
    let crontab = adapted(block_with("PATH=/usr/local/bin"), "Asia/Tokyo");
    let service = adapted(block_with("[Service]"), "Europe/Berlin").replace("once nightly", "once timed");
    write(&host, "/tmp/crontab", &crontab);
    write(&host, "/etc/systemd/system/nightly.service", &format!("{service}User=admin"));
    write(&host, "/etc/systemd/system/nightly.timer", &adapted(block_with("[Timer]"), "Europe/Berlin"));
    host.output("crontab /tmp/crontab && sudo systemctl enable --now nightly.timer");
    let line = crontab.lines().find(|line| line.contains("nightly")).unwrap().splitn(6, ' ').last().unwrap();
    host.output(&format!("PALISADE_ENDPOINTS=127.0.0.1:7401 {line} && sudo systemctl start nightly"));

    // The outage lasts longer than the default timeout.
    host.output("sudo systemctl stop dev");
    for time in [due - 45, due, due + 12] {
        until("the outage goes on", || (now() >= time).then_some(()));
    }
    host.output(serve);
    let slots =
        [due - 86_400, due].map(|time| Timestamp::from_second(time as i64).unwrap().strftime("%FT%H:%MZ"));
    let runs =
        until("four runs", || Some(host.output("sort /tmp/runs")).filter(|runs| runs.lines().count() == 4));
    for (key, zone) in [("nightly", "Asia/Tokyo"), ("timed", "Europe/Berlin")] {
        has(&runs, &format!("{key} {}", slots[1]));
        has(&host.output(&format!("palisade describe {key} --endpoints 127.0.0.1:7401")), zone);
    }
    has(&runs, &format!("nightly {}", slots[0]));
}
