"""A database with its copies by TEMPLATE and by pg_dump. Each has other rows, so that one cannot pass for another."""
import contextlib

import psycopg2
from psycopg2.extensions import make_dsn

from .cluster import bindir, run

OWNER = "shopkeeper"
ORDERS = "SELECT id FROM orders ORDER BY id"


def primary_url(cluster):
    """Given several hosts, libpq would give up at a standby that does not have a new database yet."""
    return cluster.node_url(cluster.await_primary())


def sql(url, database, *statements, user=None):
    """The rows of the last statement. `url` is a superuser's."""
    with contextlib.closing(psycopg2.connect(url, dbname=database, user=user)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        for statement in statements:
            cursor.execute(statement)
        return cursor.fetchall() if cursor.description else None


def restore_dump(source, database, target, name, user=None):
    """Into a new database."""
    dump = run(bindir() / "pg_dump", make_dsn(source, dbname=database, user=user)).stdout
    sql(target, "postgres", f"CREATE DATABASE {name} OWNER {OWNER} TEMPLATE template0")
    run(bindir() / "psql", "-Xq", "-v", "ON_ERROR_STOP=1", make_dsn(target, dbname=name), input=dump)


def create_owner(url):
    sql(url, "postgres", f"CREATE ROLE {OWNER} LOGIN CREATEDB")


class Databases:
    """`rows` has the ids that the table orders of each database must have."""

    def __init__(self, url, name="shop"):
        self.name, self.rows, self._last_id = name, {name: []}, 0
        sql(url, "postgres", f"CREATE DATABASE {name} TEMPLATE template0", user=OWNER)
        sql(url, name, "CREATE EXTENSION pgquorum")
        sql(url, name, "CREATE TABLE orders (id int PRIMARY KEY, items crdt.pn_counter DEFAULT 0)", user=OWNER)
        self.write(url)

    def copy(self, url):
        """The owner makes two more databases."""
        cloned, restored = (f"{self.name}_{kind}{len(self.rows)}" for kind in ("cloned", "restored"))
        sql(url, "postgres", f"CREATE DATABASE {cloned} TEMPLATE {self.name}", user=OWNER)
        restore_dump(url, self.name, url, restored, OWNER)
        self.rows |= {name: list(self.rows[self.name]) for name in (cloned, restored)}
        return self.write(url)

    def write(self, url):
        """Checks each database, and adds a row to it."""
        self.check(url)
        for name, ids in self.rows.items():
            self._last_id += 1
            sql(url, name, f"INSERT INTO orders VALUES ({self._last_id})", user=OWNER)
            ids.append(self._last_id)
        return self

    def check(self, url):
        found = {name: [key for (key,) in sql(url, name, ORDERS, user=OWNER)] for name in self.rows}
        assert found == self.rows, (found, self.rows)

    def drop_extension(self, url):
        for name in self.rows:
            sql(url, name, "ALTER TABLE orders DROP items", "DROP EXTENSION pgquorum")
        return self.write(url)
