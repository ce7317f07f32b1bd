"""The recipes of docs/clients/schedulers.md, with the real packages."""

import os
import re
import shlex
import subprocess
import sys
import tempfile
import threading
import unittest

from .support import PATIENCE, ROOT, WithCluster, need, until

PATHS = os.pathsep.join(map(str, (ROOT, ROOT / "examples")))


class Recipes(WithCluster, unittest.TestCase):
    def beat(self):
        page = (ROOT.parents[1] / "docs/clients/schedulers.md").read_text()
        programs = {
            "palisade": [os.environ.get("PALISADE_BIN", "palisade")],
            "celery": [sys.executable, "-m", "celery"],
        }
        words = shlex.split(re.search(r"```sh\n(.*)", page)[1])
        command = [part for word in words for part in programs.get(word, [word])]
        environment = {**os.environ, "PYTHONPATH": PATHS, "CELERY_BROKER_URL": "memory://"}
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        host = subprocess.Popen([*command, "--loglevel=info"], env=environment, text=True, **pipes)
        watchdog = threading.Timer(PATIENCE * 2, host.terminate)
        watchdog.start()
        self.addCleanup(host.__exit__, None, None, None)
        self.addCleanup(host.terminate)
        self.addCleanup(watchdog.cancel)
        return host

    def test_one_celery_beat_sends_and_the_next_takes_over(self):
        def sends(host):
            return any("Sending due task poll" in line for line in host.stdout)

        need("celery")
        first = self.beat()
        until(lambda: self.claims("beat") == (1, 0))
        second = self.beat()
        until(lambda: self.claims("beat") == (1, 1))
        idle = self.beat()
        until(lambda: self.claims("beat") == (1, 2))
        self.assertTrue(sends(first))
        idle.terminate()
        self.assertFalse(sends(idle))
        first.terminate()
        self.assertTrue(sends(second))

    def test_two_apschedulers_that_fire_together_run_the_job_once(self):
        need("apscheduler")
        source = """
            import datetime
            from apscheduler.events import EVENT_JOB_ERROR, EVENT_JOB_EXECUTED
            from apscheduler_app import scheduler

            def on_end(event):
                print("ended with", event.exception)
                scheduler.shutdown(wait=False)

            scheduler.add_listener(on_end, EVENT_JOB_EXECUTED | EVENT_JOB_ERROR)
            scheduler.get_jobs()[0].modify(next_run_time=datetime.datetime.now(datetime.timezone.utc))
            scheduler.start()
        """
        before = self.client.runs("nightly-report")
        printed = "".join(self.output(host) for host in [self.script(source, PYTHONPATH=PATHS) for _ in range(2)])
        after = self.client.runs("nightly-report")
        self.assertEqual(printed.count("ended with None"), 2)
        self.assertEqual((printed.count("report of"), after[0].state), (len(after) - len(before), "done"))

    def test_django_loses_no_update_and_refuses_an_old_fence(self):
        need("django")
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        os.mkdir(f"{folder.name}/billing")
        os.symlink(ROOT / "examples/django_app.py", f"{folder.name}/billing/models.py")
        source = """
            import os, django, palisade
            from concurrent.futures import ThreadPoolExecutor
            from django.conf import settings
            from django.db import connection, transaction

            database = {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["DATABASE"]}
            settings.configure(DATABASES={"default": database}, INSTALLED_APPS=["billing"])
            django.setup()
            from billing.models import Invoice, amend

            with connection.schema_editor() as editor:
                editor.create_model(Invoice)
            invoice = Invoice.objects.create()
            with ThreadPoolExecutor(4) as pool:
                list(pool.map(amend, [invoice.pk] * 8, "abcdefgh"))
            Invoice.objects.update(floor=Invoice.objects.get().floor + 2)
            for attempt in (amend, transaction.atomic(amend)):
                try:
                    attempt(invoice.pk, "x")
                except (palisade.Superseded, RuntimeError) as error:
                    print(type(error).__name__)
            print("".join(sorted(Invoice.objects.get().text)))
        """
        program = self.script(source, PYTHONPATH=PATHS + os.pathsep + folder.name, DATABASE=f"{folder.name}/db")
        self.assertEqual(self.output(program), "Superseded\nRuntimeError\nabcdefgh\n")
