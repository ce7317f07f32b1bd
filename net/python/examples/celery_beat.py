"""A schedule for Celery beat, with CELERY_BROKER_URL set. docs/clients/schedulers.md has the command."""

from celery import Celery

app = Celery()
app.conf.beat_schedule = {"poll": {"task": "feeds.poll", "schedule": 1.0}}
