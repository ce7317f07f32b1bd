"""A Celery application for django-celery-beat. docs/clients/schedulers.md has the command that starts beat."""

from celery import Celery

app = Celery()
app.config_from_object("django.conf:settings", namespace="CELERY")
app.conf.beat_scheduler = "django_celery_beat.schedulers:DatabaseScheduler"
app.conf.beat_sync_every = 1
