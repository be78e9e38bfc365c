"""This client runs Django's transactions of five reads; `bench.drivers` starts it."""

import sys

import django
from django.conf import settings
from django.db import models, transaction

host, port, user, password, database, count = sys.argv[1:]
login = {"HOST": host, "PORT": port, "USER": user, "PASSWORD": password, "NAME": database}
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.mysql", **login}})
django.setup()


def model(table: str) -> type[models.Model]:
    meta = type("Meta", (), {"app_label": "bench", "db_table": table})
    fields = {"id": models.IntegerField(primary_key=True), "name": models.CharField(max_length=32)}
    return type(table, (models.Model,), {"__module__": __name__, "Meta": meta, **fields})


MODELS = [model(f"entity_{number}") for number in range(5)]
for key in range(1, int(count) + 1):
    with transaction.atomic():
        for each in MODELS:
            each.objects.get(pk=key)
