"""A nightly APScheduler job. Start this program on several hosts, and only one host runs the report each night."""

from apscheduler.schedulers.blocking import BlockingScheduler

import palisade

client = palisade.Client()
scheduler = BlockingScheduler(timezone="Europe/Berlin")


@scheduler.scheduled_job("cron", hour=4, misfire_grace_time=600)
@client.once("nightly-report", schedule="0 4 * * *", zone="Europe/Berlin")
def report(run: palisade.Run) -> None:
    print("report of", run.slot, "with fence", run.fence, flush=True)


if __name__ == "__main__":
    with client:
        scheduler.start()
