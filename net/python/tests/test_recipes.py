"""The APScheduler recipe of docs/clients/python.md, and `fenced` with Django on SQLite."""

import os
import tempfile
import unittest
from pathlib import Path

from .support import ROOT, WithCluster, need, snippet

MODELS = """
import palisade
from django.db import connection, models

class Invoice(models.Model):
    text = models.TextField(default="")

@palisade.locked("invoice/{number}", resource="django://invoice/{number}", timeout=10, fence_at=connection)
def amend(number, line):
    with palisade.fenced(connection, palisade.current_lock().fence):
        invoice = Invoice.objects.get(pk=number)
        invoice.text += line
        invoice.save()
"""


class Recipes(WithCluster, unittest.TestCase):
    def test_two_apschedulers_that_fire_together_run_the_job_once(self):
        need("apscheduler")
        source = """
            import datetime, os
            from apscheduler.events import EVENT_JOB_ERROR, EVENT_JOB_EXECUTED
            from apscheduler.schedulers.blocking import BlockingScheduler

            def on_end(event):
                print("ended with", event.exception)
                scheduler.shutdown(wait=False)

            def fire_at_the_start(self, start=BlockingScheduler.start):
                self.add_listener(on_end, EVENT_JOB_EXECUTED | EVENT_JOB_ERROR)
                self.get_jobs()[0].modify(next_run_time=datetime.datetime.now(datetime.timezone.utc))
                start(self)

            BlockingScheduler.start = fire_at_the_start
            exec(os.environ["PROGRAM"])
        """
        program = snippet("python.md", "BlockingScheduler")
        before = self.client.runs("nightly-report")
        printed = "".join(self.output(host) for host in [self.script(source, PROGRAM=program) for _ in range(2)])
        after = self.client.runs("nightly-report")
        self.assertEqual(printed.count("ended with None"), 2)
        self.assertEqual((printed.count("report of"), after[0].state), (len(after) - len(before), "done"))

    def test_django_loses_no_update_and_refuses_an_old_fence(self):
        need("django")
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        os.mkdir(f"{folder.name}/billing")
        Path(folder.name, "billing/models.py").write_text(MODELS)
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
            palisade.sql.create_tables(connection)
            invoice = Invoice.objects.create()
            with ThreadPoolExecutor(4) as pool:
                list(pool.map(amend, [invoice.pk] * 8, "abcdefgh"))
            takeover = "INSERT INTO palisade_take_over SELECT %s, id FROM palisade_cluster"
            connection.cursor().execute(takeover, [f"invoice/{invoice.pk}@{2**62}/{2**62}"])
            for attempt in (amend, transaction.atomic(amend)):
                try:
                    attempt(invoice.pk, "x")
                except (palisade.Superseded, RuntimeError) as error:
                    print(type(error).__name__)
            print("".join(sorted(Invoice.objects.get().text)))
        """
        program = self.script(source, PYTHONPATH=f"{ROOT}{os.pathsep}{folder.name}", DATABASE=f"{folder.name}/db")
        self.assertEqual(self.output(program), "Superseded\nRuntimeError\nabcdefgh\n")
