"""A Django model, and a function that updates the model under a lock and checks the fencing token."""

from django.db import connection, models

import palisade


class Invoice(models.Model):
    text = models.TextField(default="")


@palisade.locked("invoice/{number}", resource="django://invoice/{number}", timeout=10)
def amend(number: int, line: str) -> None:
    with palisade.fenced(connection, palisade.current_lock().fence):
        invoice = Invoice.objects.get(pk=number)
        invoice.text += line
        invoice.save()
