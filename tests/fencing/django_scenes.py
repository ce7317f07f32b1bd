"""Tests that `test_orms.py` adds to the guide's Django project. Each scene runs as in production, and in a TestCase."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from contextvars import Context, copy_context
from unittest import skipUnless
from unittest.mock import patch

import palisade.django
import palisade.testing
from asgiref.sync import async_to_sync
from billing.invoices import amend, lock_invoice
from billing.models import Invoice
from django.db import Error, connection, connections, models, transaction
from django.test import TestCase, TransactionTestCase

on_postgres = skipUnless(connection.vendor == "postgresql", "")


class Scenes:
    fixtures = ("invoice.json",)

    def setUp(self):
        self.enterContext(self.enterContext(palisade.testing.Cluster()).as_default())
        self.invoice = Invoice.objects.get(pk=7)

    @contextmanager
    def refused(self):
        with self.assertRaisesRegex(Error, "a fence of the lock"), transaction.atomic():
            yield

    def test_a_fence_ends_with_its_block(self):
        for around in (transaction.atomic, lambda: transaction.atomic(savepoint=False), self.subTest):
            with lock_invoice(7), around():
                self.invoice.save()
            with self.refused():
                self.invoice.save()
        with lock_invoice(7):
            pass
        with self.assertRaisesRegex(Error, "a fence of the lock"):
            self.invoice.save()

    def test_the_orm_works_as_usual(self):
        with lock_invoice(7):
            with self.assertNumQueries(1):
                self.invoice.save()
            with transaction.atomic():
                with self.assertRaises(Error), transaction.atomic():
                    Invoice.objects.create(pk=7)
                Invoice.objects.update_or_create(pk=7, defaults={"text": "a"})
                self.assertEqual([it.text for it in Invoice.objects.select_for_update().iterator()], ["a"])
            with self.refused():
                Invoice.objects.create(pk=8).delete()
            self.assertEqual(Invoice.objects.all().delete()[0], 1)

    def test_a_lock_inside_a_transaction_is_refused(self):
        with self.assertRaisesRegex(RuntimeError, "non_atomic_requests"), transaction.atomic():
            amend(7, "a")
        amend(7, "a")

    def test_a_retry_never_reports_the_earlier_refusal(self):
        with self.assertRaises(palisade.Superseded), lock_invoice(7) as held:
            held.release()
            Context().run(amend, 7, "a")
            self.invoice.save()
        # As after any database error, the transaction of a TestCase is broken.
        with self.assertRaises(transaction.TransactionManagementError) if isinstance(self, TestCase) else nullcontext():
            amend(7, "a")

    def test_unfenced_ends_with_its_block(self):
        with palisade.django.unfenced():
            with palisade.django.unfenced():
                pass
            self.invoice.save()
        with self.assertRaises(KeyError), palisade.django.unfenced():
            raise KeyError
        with self.refused():
            self.invoice.save()

    def test_async(self):
        async def add(line):
            async with palisade.aio.lock("invoice/7", resource="billing/invoice/7", fence_at=connection):
                invoice = await Invoice.objects.aget(pk=7)
                invoice.text += line
                await invoice.asave()

        async def main():
            await asyncio.gather(*map(add, "aaa"))

        async_to_sync(main)()
        self.assertEqual(Invoice.objects.get(pk=7).text, "aaa")

    @on_postgres
    def test_an_explicit_fence_lasts_for_its_transaction_only(self):
        with lock_invoice(7).acquire() as held:
            fence = held.fence

        @transaction.atomic
        def save(is_fenced):
            if is_fenced:
                connection.cursor().execute("SELECT palisade_admit(%s)", [fence])
            self.invoice.save()

        with palisade.fenced(connection, fence):
            self.invoice.save()
        for _ in range(2):
            with self.assertRaisesRegex(Error, "a fence of the lock"):
                save(False)
            save(True)
        connection.cursor().execute("SELECT palisade_admit(%s)", [fence])
        with self.refused():
            self.invoice.save()

    @on_postgres
    def test_a_holder_must_take_over(self):
        with palisade.lock("invoice/7", resource="billing/invoice/7") as held:
            block = palisade.fenced(connection, held.fence)
            self.assertRaisesRegex(Error, "not taken over", block.__enter__)

    @on_postgres
    def test_the_takeover_uses_the_search_path_that_a_backend_sets_for_each_cursor(self):
        def create_cursor(name=None, create=connection.create_cursor):
            connection.connection.execute("SET search_path = public")
            return create(name)

        connection.cursor().execute("SET search_path = previous_tenant")
        with patch.object(connections["default"], "create_cursor", create_cursor):
            amend(7, "a")
        self.assertEqual(Invoice.objects.get(pk=7).text, "a")


class InOneTransaction(Scenes, TestCase):
    pass


class AsInProduction(Scenes, TransactionTestCase):
    def test_a_thread_has_the_fence_with_a_copy_of_the_context(self):
        def save():
            try:
                self.invoice.save()
            finally:
                connections.close_all()

        with lock_invoice(7), ThreadPoolExecutor() as pool:
            pool.submit(copy_context().run, save).result()
            self.assertRaisesRegex(Error, "a fence of the lock", pool.submit(save).result)

    @on_postgres
    def test_a_migration_can_index_a_field_concurrently(self):
        plain, indexed = Invoice._meta.get_field("text"), models.TextField(default="", db_index=True)
        indexed.set_attributes_from_name("text")
        indexed.model = Invoice
        with connection.schema_editor(atomic=False) as editor:
            editor.sql_create_index = editor.sql_create_index_concurrently
            editor.alter_field(Invoice, plain, indexed)
            constraints = connection.introspection.get_constraints(connection.cursor(), Invoice._meta.db_table)
        self.assertIn(["text"], [it["columns"] for it in constraints.values()])

    def test_a_broken_connection_fails_only_one_takeover(self):
        connection.connection.close()
        self.assertRaises(Error, amend, 7, "a")
        amend(7, "a")


class Serialized(TransactionTestCase):
    serialized_rollback = True

    def test_nothing(self):
        pass
