"""A schedule for Celery beat. Set CELERY_BROKER_URL, and run the command in docs/clients/schedulers.md."""

from celery import Celery

app = Celery()
app.conf.beat_schedule = {"poll": {"task": "feeds.poll", "schedule": 1.0}}
