"""Development settings. The database comes from PGHOST, PGUSER and the other variables of libpq."""

import os
import secrets

DEBUG = True
SECRET_KEY = secrets.token_urlsafe()
# The app "highwater" lets tests load fixtures into guarded tables, and flush those tables.
INSTALLED_APPS = ["shop", "highwater"]
ROOT_URLCONF = "shop.urls"
MIDDLEWARE = ["django.middleware.csrf.CsrfViewMiddleware"]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ.get("PGDATABASE", "shop")}}
USE_TZ = True
