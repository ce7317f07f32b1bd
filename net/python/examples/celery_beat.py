"""A Celery application whose beat can change hosts. docs/clients/python.md has the command that starts beat.

The default scheduler keeps the last run times in a local file. A new leader with an outdated file would resend tasks,
and one without a file would skip the tasks that are due. This scheduler also saves the times in the election's note.

Beat then starts only under `palisade elect`, and needs `palisade` in PATH. A note can be at most 16 KiB, which is
enough for 290 entries with names of 40 ASCII characters. With a larger schedule, beat fails at startup.
"""

import json
import subprocess
from datetime import datetime

from celery import Celery
from celery.beat import PersistentScheduler, ScheduleEntry


class ElectedScheduler(PersistentScheduler):
    def setup_schedule(self) -> None:
        super().setup_schedule()
        # Only the first leader finds no note, and continues from its local file.
        if note := subprocess.check_output(["palisade", "note", "get"]):
            times, now = json.loads(note), self.app.now().timestamp()
            for name, entry in self.schedule.items():
                entry.last_run_at = datetime.fromtimestamp(times.get(name, now), self.app.timezone)
        self.save_note()

    def reserve(self, entry: ScheduleEntry) -> ScheduleEntry:
        self.save_note()  # Stops beat before it sends a task that it could not record.
        return super().reserve(entry)

    def apply_entry(self, entry: ScheduleEntry, producer: object = None) -> None:
        super().apply_entry(entry, producer)
        self.save_note()

    def save_note(self) -> None:
        times = {name: int(entry.last_run_at.timestamp()) for name, entry in self.schedule.items()}
        subprocess.run(["palisade", "note", "set", json.dumps(times)], check=True)


app = Celery()
app.conf.beat_scheduler = f"{__name__}:ElectedScheduler"
app.conf.beat_schedule = {"poll": {"task": "feeds.poll", "schedule": 1.0}}
