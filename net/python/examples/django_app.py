"""A Django model, and a function that updates the model under a lock and checks the fencing token."""

from django.db import models, transaction

import palisade


class Invoice(models.Model):
    text = models.TextField(default="")
    floor = models.BigIntegerField(default=0)


@palisade.locked("invoice/{number}", resource="django://invoice/{number}", timeout=10)
@transaction.atomic(durable=True)
def amend(number: int, line: str) -> None:
    fence = palisade.current_lock().fence
    invoice = Invoice.objects.select_for_update().get(pk=number)
    if fence.epoch < invoice.floor:
        raise palisade.Superseded(f"a newer holder has written invoice {number}")
    invoice.floor = max(invoice.floor, fence.barrier)
    invoice.text += line
    invoice.save()
