"""This program installs or serves a site of Django's own applications; `bench.sites` starts it."""

import os
import sys
from urllib.parse import urlsplit
from wsgiref.simple_server import make_server

from django.apps import apps
from django.conf import settings
from django.contrib import admin
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.urls import path

LOGIN = {key: os.environ[f"BENCH_{key}"] for key in ("HOST", "PORT", "USER", "PASSWORD")}
PROCESSORS = [
    "django.template.context_processors.request",
    "django.contrib.auth.context_processors.auth",
    "django.contrib.messages.context_processors.messages",
]
settings.configure(
    ALLOWED_HOSTS=[LOGIN["HOST"]],
    DATABASES={"default": {"ENGINE": "django.db.backends.mysql", "NAME": "django", **LOGIN}},
    INSTALLED_APPS=[
        f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes", "sessions", "messages")
    ],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
    ],
    ROOT_URLCONF=__name__,
    SECRET_KEY="of a benchmark",
    STATIC_URL="/static/",
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "APP_DIRS": True,
            "OPTIONS": {"context_processors": PROCESSORS},
        }
    ],
)
application = get_wsgi_application()
urlpatterns = [path("admin/", admin.site.urls)]

if sys.argv[1:] == ["install"]:
    call_command("migrate")
    users = apps.get_model("auth.User").objects
    users.create_superuser("admin", password=LOGIN["PASSWORD"])
    for number in range(30):
        users.create_user(f"user{number}")
else:
    address = urlsplit(os.environ["BENCH_URL"])
    make_server(address.hostname, address.port, application).serve_forever()
