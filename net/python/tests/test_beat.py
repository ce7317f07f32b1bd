"""The Celery beat recipes of docs/clients/python.md, with the real packages."""

import json
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile
import time
import unittest
from contextlib import ExitStack, closing, suppress
from datetime import datetime, timezone
from pathlib import Path

from palisade.testing import Cluster

from .support import HOUR, PATIENCE, ROOT, need, skip, snippet, until

ELECTED = snippet("python.md", "-- celery")
SINGLE = ELECTED.partition(" -- ")[2]

# These are appended to the example programs.
REPORT = """
import os, celery.signals

@celery.signals.after_task_publish.connect
def report(sender, **_):
    os.write(1, f"sent {sender} {os.getpid()}\\n".encode())
"""
DAILY_TASKS_AND_A_CLOCK = """
import pathlib, time, celery.schedules

app.conf.timezone = "Asia/Tokyo"
app.conf.result_expires = None
app.conf.beat_schedule["poll"]["schedule"] = 0.2
app.conf.beat_schedule["a"] = {"task": "a", "schedule": 24 * 3600}
app.conf.beat_schedule["b"] = {"task": "b", "schedule": celery.schedules.crontab(0, 4)}
offset = float(pathlib.Path("../offset").read_text())
app.now = lambda: datetime.fromtimestamp(time.time() + offset, app.timezone)
"""


class Beat:
    """A command that runs beat in the folder of one host."""

    def __init__(self, command, folder, environment):
        folder.mkdir(exist_ok=True)
        self.log = folder / "log"
        with self.log.open("w") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.process = subprocess.Popen(f"exec {command}", shell=True, cwd=folder, env=environment, **streams)

    def sent(self):
        return [line.split()[1:] for line in self.log.read_text().splitlines() if line.startswith("sent ")]

    def tasks(self):
        return [task for task, _ in self.sent()]

    def catch_up(self):
        """Returns the daily tasks that were due at the start. Beat sends these before it polls a second time."""
        until(lambda: self.tasks().count("feeds.poll") > 1 or self.process.poll() is not None)
        assert self.process.poll() is None, self.log.read_text()
        return sorted(task for task in self.tasks() if task != "feeds.poll")

    def crash(self):
        os.kill(int(self.sent()[0][1]), signal.SIGKILL)

    def stop(self):
        # Celery's handler raises SystemExit, which is lost if it interrupts a finalizer or causes a database error.
        def has_stopped():
            self.process.terminate()
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(PATIENCE / 3)
            return self.process.returncode is not None

        until(has_stopped)


class Hosts:
    def setUp(self):
        need("celery")
        stack = ExitStack()
        self.addCleanup(stack.close)
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        program = shutil.which(os.environ.get("PALISADE_BIN", "palisade")) or skip("palisade is not installed")
        (self.folder / "palisade").symlink_to(Path(program).absolute())
        # The page names the election, so each test needs its own cluster.
        cluster = stack.enter_context(Cluster())
        stack.enter_context(cluster.as_default())
        self.client = cluster.client()
        self.environment = os.environ | {
            "PATH": f"{self.folder}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONPATH": str(self.folder),
            "CELERY_BROKER_URL": "memory://",
        }

    def install(self, application):
        (self.folder / "celery_beat.py").write_text(application + REPORT)

    def start(self, host, command=ELECTED):
        beat = Beat(command, self.folder / host, self.environment)
        self.addCleanup(beat.stop)
        return beat

    def standby(self, host):
        beat = self.start(host)
        until(lambda: self.client.describe("beat").waiting)
        return beat

    def run_and_stop(self, host, command=ELECTED):
        beat = self.start(host, command)
        due = beat.catch_up()
        beat.stop()
        return due


class DefaultScheduler(Hosts, unittest.TestCase):
    APPLICATION = (ROOT / "examples/celery_beat.py").read_text()

    def set_clock(self, hours):
        """Sets the time for beats that start later, in hours after a noon in Tokyo."""
        noon = datetime(2030, 1, 1, 3, tzinfo=timezone.utc).timestamp()
        (self.folder / "offset").write_text(str(noon + hours * HOUR - time.time()))

    def test_no_task_is_missed_or_repeated_from_a_single_beat_through_takeovers_and_back(self):
        single = f"{SINGLE.strip()} --scheduler celery.beat:PersistentScheduler"
        self.install(self.APPLICATION + DAILY_TASKS_AND_A_CLOCK)
        self.set_clock(0)
        self.assertEqual(self.run_and_stop("one", single), [])

        self.set_clock(17)
        one = self.start("one")
        self.assertEqual(one.catch_up(), ["b"], "the first leader continues from its file")
        two = self.standby("two")
        self.assertEqual(two.tasks(), [])

        self.set_clock(41)
        one.stop()
        self.assertEqual(two.catch_up(), ["a", "b"], "a host without a file knows what is due")
        one = self.standby("one")
        two.crash()
        self.assertEqual(one.catch_up(), [], "an outdated file is ignored")

        one.stop()
        subprocess.run(snippet("python.md", "note set ''"), shell=True, env=self.environment, check=True)
        self.set_clock(64.5)
        self.assertEqual(self.run_and_stop("one", single), ["b"], "the last leader's file is current")
        self.assertEqual(self.run_and_stop("one"), [], "no outdated note is left")

    def test_a_task_is_recorded_without_waiting_for_the_next_task(self):
        self.install(self.APPLICATION + DAILY_TASKS_AND_A_CLOCK + "del app.conf.beat_schedule['poll']")
        self.set_clock(0)
        one = self.start("one")
        before = until(self.note)
        one.stop()
        self.set_clock(17)
        two = self.start("two")
        until(lambda: self.note() != before)
        self.assertEqual(two.tasks(), ["b"])

    def note(self):
        return json.loads(subprocess.check_output(["palisade", "note", "get", "beat"], env=self.environment) or "{}")

    def test_a_deposed_beat_sends_nothing_even_before_it_is_stopped(self):
        deposed = """
import celery.signals, signal

@celery.signals.beat_init.connect
def depose(**_):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    subprocess.run("palisade force-release beat --epoch $PALISADE_EPOCH --reason test", shell=True, check=True)
"""
        self.install(self.APPLICATION + deposed)
        beat = self.start("one")
        was_stopped = beat.process.wait(PATIENCE) == 84
        self.assertTrue(was_stopped or "'note', 'set'" in beat.log.read_text())
        self.assertEqual(beat.tasks(), [])

    def test_beat_does_not_start_outside_the_election(self):
        self.install(self.APPLICATION)
        beat = self.start("one", SINGLE)
        self.assertNotEqual(beat.process.wait(PATIENCE), 0)
        self.assertIn("'note', 'get'", beat.log.read_text())
        self.assertEqual(beat.tasks(), [])


DJANGO_SETTINGS = """
import pathlib

INSTALLED_APPS = ["django_celery_beat"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": pathlib.Path(__file__).with_name("db")}}
CELERY_RESULT_EXPIRES = None
"""
STORE_THE_SCHEDULE = """
import django, django.core.management

django.setup()
django.core.management.call_command("migrate", verbosity=0)
from django_celery_beat.models import IntervalSchedule, PeriodicTask

for name, every, period in ("feeds.poll", 200_000, "microseconds"), ("a", 1, "days"), ("b", 1, "days"):
    interval = IntervalSchedule.objects.create(every=every, period=period)
    PeriodicTask.objects.create(name=name, task=name, interval=interval)
"""


class DjangoCeleryBeat(Hosts, unittest.TestCase):
    def make_tasks_due(self):
        with closing(sqlite3.connect(self.folder / "db")) as db, db:
            db.execute("UPDATE django_celery_beat_periodictask SET last_run_at = datetime('now', '-2 days')")

    def test_no_task_is_missed_or_repeated_from_a_single_beat_through_a_crash_and_back(self):
        need("django_celery_beat")
        self.install((ROOT / "examples/celery_django.py").read_text())
        (self.folder / "settings.py").write_text(DJANGO_SETTINGS)
        self.environment["DJANGO_SETTINGS_MODULE"] = "settings"
        subprocess.run([sys.executable, "-c", STORE_THE_SCHEDULE], env=self.environment, check=True)
        self.assertEqual(self.run_and_stop("one", SINGLE), [])

        self.make_tasks_due()
        one = self.start("one")
        self.assertEqual(one.catch_up(), ["a", "b"])
        two = self.standby("two")
        one.crash()
        self.assertEqual(two.catch_up(), [])

        two.stop()
        self.assertEqual(self.run_and_stop("one", SINGLE), [])
