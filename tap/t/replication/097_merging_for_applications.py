#!/usr/bin/python3
"""Counter columns under Django's ORM; CRDT columns that migrations add, convert and drop, and that get plain values."""
import django
from django.conf import settings
from django.db import connections, models
from django.db.models import Avg, F, Sum
from pgquorum_tap import main
from pgquorum_tap.migrations import OwnedSchema


def two_sites(test):
    return test.cluster(OwnedSchema).ready()


def article_model(sites):
    databases = {node: {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "app", "HOST": "127.0.0.1",
                        "PORT": sites.nodes[node].port} for node in sites.names()}
    settings.configure(DATABASES={"default": databases["node1"], **databases})
    django.setup()

    class Article(models.Model):
        id = models.IntegerField(primary_key=True)
        likes = models.PositiveIntegerField(default=0)
        earned = models.DecimalField(max_digits=8, decimal_places=2, null=True)

        class Meta:
            app_label = "blog"
    with connections["node1"].schema_editor() as editor:
        editor.create_model(Article)
    return Article


def use_the_orm(articles, own):
    """Returns what the application sees. `own` is a key that only this site uses."""
    articles.filter(id=1).update(likes=F("likes") + 1, earned=F("earned") * 2)
    second = articles.get(id=2)
    second.likes += 5
    second.save()
    third = articles.select_for_update().filter(id=3)
    third.update(likes=F("likes") - 1, earned=None)
    articles.get_or_create(id=4, defaults={"likes": 1})
    articles.update_or_create(id=4, defaults={"likes": 2})
    made, = articles.bulk_create([articles.model(id=own, likes=7)])
    made.likes = 8
    articles.bulk_update([made], ["likes"])
    seen = (list(articles.filter(likes__gt=2, likes__in=[8, 9, 11]).order_by("-likes").values_list("likes", "earned")),
            articles.aggregate(Sum("likes"), Avg("earned")))
    made.delete()
    return seen


def django_needs_no_change(_test, sites):
    article = article_model(sites)
    article.objects.bulk_create([article(id=i, likes=10, earned="1.25") for i in (1, 2, 3)])
    sites.settle()
    with django.db.transaction.atomic(using="node1"):
        plain = use_the_orm(article.objects.using("node1"), 5)
        django.db.transaction.set_rollback(True, using="node1")
    with connections["node2"].schema_editor() as editor:
        editor.execute("ALTER TABLE blog_article ADD CHECK (crdt.is_counter(likes)), ADD CHECK (crdt.is_counter(earned))")
    sites.cut()
    for own, node in enumerate(sites.names(), 5):
        with django.db.transaction.atomic(using=node):
            assert use_the_orm(article.objects.using(node), own) == plain
    connections.close_all()
    sites.heal()
    sites.assert_equal()
    assert sites.everywhere("SELECT likes, earned::text FROM blog_article ORDER BY id") == \
        [(12, "3.75"), (20, "1.25"), (8, None), (4, None)]


def at_once(sites, first, second):
    sites.settle()
    sites.cut()
    sites.migrate("node1", first)
    sites.migrate("node2", second)
    sites.heal()
    sites.settle()


def crdt_columns_come_and_go(_test, sites):
    sites.migrate("node1", "CREATE TABLE item (id int PRIMARY KEY, n int, tags text[])",
                  "INSERT INTO item VALUES (1, 10, '{a}'), (2, 0, NULL)", "DELETE FROM item WHERE id = 2")
    for statement, column, value in (
            ("ALTER TABLE item ADD m crdt.g_counter DEFAULT 5", "m", 8),
            ("ALTER TABLE item ALTER n TYPE crdt.pn_counter, DROP m", "n", 13),
            ("ALTER TABLE item ALTER n TYPE bigint", "n", 15),
            ("BEGIN; ALTER TABLE item ADD m crdt.pn_counter; UPDATE item SET m = n; COMMIT", "m", 18),
            ("ALTER TABLE item ALTER m TYPE int USING m::bigint, ADD CHECK (crdt.is_counter(m))", "m", 21),
            ("ALTER TABLE item DROP CONSTRAINT item_m_check, ALTER m TYPE crdt.pn_counter", "m", 24)):
        sites.migrate("node2", statement)
        at_once(sites, f"UPDATE item SET {column} = {column}::bigint + 1", f"UPDATE item SET {column} = {column} + 2")
        assert sites.everywhere(f"SELECT {column}::bigint FROM item") == [(value,)], statement
    sites.migrate("node1", "ALTER TABLE item ALTER tags TYPE crdt.or_set, DROP m")
    at_once(sites, "UPDATE item SET tags = tags + 'b'", "UPDATE item SET tags = tags + 'c'")
    sites.migrate("node2", "ALTER TABLE item ALTER tags TYPE text[]")
    assert sites.everywhere("SELECT tags FROM item") == [(["a", "b", "c"],)]
    sites.migrate("node2", "DELETE FROM item")
    sites.assert_equal()
    assert sites.everywhere("SELECT count(*) FROM pgquorum_internal.row_state WHERE relation = 'item'::regclass") == [(0,)]


def assigned_values_are_operations(_test, sites):
    sites.migrate("node1", "CREATE TABLE doc (id int PRIMARY KEY, n crdt.pn_counter, tags crdt.or_set, note crdt.mv_register,"
                           " m crdt.pn_counter, labels crdt.or_set)", "INSERT INTO doc VALUES ('1', '24', '{a}')")
    at_once(sites, "PREPARE p(smallint, varchar[], varchar) AS UPDATE doc SET n = $1, tags = $2, note = $3;"
                   " EXECUTE p(26, '{c}', 'one')",
            "UPDATE doc SET n = '25', tags = '{a,b}', note = 'two'")
    assert sites.everywhere("SELECT n::bigint, tags::text[], note::text[] FROM doc WHERE n > '3'") == \
        [(27, ["b", "c"], ["one", "two"])]
    # The state of another column has counts of node2, which must not hide those that node2 makes in this one.
    sites.migrate("node2", "INSERT INTO doc VALUES (2, 7, '{z}')")
    at_once(sites, "UPDATE doc SET m = n, labels = tags", "UPDATE doc SET m = m + 2, labels = labels + 'x'")
    assert sites.everywhere("SELECT m::bigint, labels::text[] FROM doc ORDER BY id") == [(29, ["b", "c", "x"]), (9, ["x", "z"])]


main(django_needs_no_change, crdt_columns_come_and_go, assigned_values_are_operations, shared=two_sites)
