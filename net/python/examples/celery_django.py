"""A Celery application for django-celery-beat. docs/clients/python.md has the command that starts beat.

Set DJANGO_SETTINGS_MODULE. By default, beat saves the last run times only every three minutes, so after a crash the
next leader would resend the tasks of those minutes. `beat_sync_every` prevents that.
"""

from celery import Celery

app = Celery()
app.config_from_object("django.conf:settings", namespace="CELERY")
app.conf.beat_scheduler = "django_celery_beat.schedulers:DatabaseScheduler"
app.conf.beat_sync_every = 1
