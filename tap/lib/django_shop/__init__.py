"""A Django application that consists of migrations, for tap/t/replication/051_django.py."""
