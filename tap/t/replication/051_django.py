#!/usr/bin/python3
"""Django's own migrations and an application's, run by the owner at one site after the other, forwards and backwards."""
import django
from django.conf import settings
from django.core.management import call_command
from django.db import connections
from pgquorum_tap import main
from pgquorum_tap.migrations import OwnedSchema

APPS = ["django.contrib." + name for name in ("contenttypes", "auth", "sessions", "sites", "flatpages", "redirects")]


def configure(sites):
    databases = {node: {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "app", "HOST": "127.0.0.1",
                        "PORT": sites.nodes[node].port} for node in sites.names()}
    settings.configure(INSTALLED_APPS=[*APPS, "django_shop"], DATABASES={"default": databases["node1"], **databases},
                       USE_TZ=True, SITE_ID=1, DEFAULT_AUTO_FIELD="django.db.models.AutoField")
    django.setup()


def migrate(node, *target):
    call_command("migrate", *target, database=node, verbosity=0, skip_checks=True)
    connections.close_all()


def migrations_run_through_a_group(test):
    sites = test.cluster(OwnedSchema).ready()
    configure(sites)
    migrate("node1", "django_shop", "0001")
    for node in sites.names():
        sites.migrate(node, "WITH p AS (INSERT INTO django_shop_product (name) VALUES ('tea'), ('tea') RETURNING id)"
                            " INSERT INTO django_shop_sale (product_id) SELECT id FROM p")
    sites.settle()
    migrate("node2")
    sites.assert_equal()
    assert sites.everywhere("SELECT count(DISTINCT slug), pg_typeof(min(product_id))::text, to_regclass('by_time')::text"
                            " FROM django_shop_purchase JOIN django_shop_product p ON p.id = product_id") == \
        [(4, "bigint", "by_time")]
    for node in sites.names():  # Django has made the sequence anew
        sites.migrate(node, f"INSERT INTO django_shop_product (title, slug) SELECT 'new', '{node}' || generate_series(1, 3)")
    changes = sites.everywhere("SELECT count(*) FROM system.ddl_history")
    migrate("node1")
    sites.assert_equal()
    assert sites.everywhere("SELECT count(*) FROM system.ddl_history") == changes, "node1 knows that all is done"
    assert sites.everywhere("SELECT count(*) FROM django_shop_product") == [(10,)]
    migrate("node1", "django_shop", "zero")
    sites.assert_equal()
    assert sites.everywhere("SELECT count(*) FROM pg_class WHERE relname ~ '^django_shop'") == [(0,)]


main(migrations_run_through_a_group)
