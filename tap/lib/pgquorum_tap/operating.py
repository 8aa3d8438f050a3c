"""Words for the tests of an operator's commands."""
import contextlib
import shutil

import psycopg2

from .cluster import NOT_YET
from .waiting import wait_for


def staffed(test, **arguments):
    """A healthy cluster with the roles `app` (no rights) and `ops` (pgquorum_operator)."""
    cluster = test.cluster(**arguments)
    cluster.sql("CREATE ROLE app LOGIN; CREATE ROLE ops LOGIN IN ROLE pgquorum_operator")
    await_promotable(cluster)
    cluster.await_caught_up()
    return cluster


def await_promotable(cluster):
    """Until every node knows that every standby could take over."""
    cluster.await_healthy()
    for node in cluster.members():
        wait_for(lambda n=node: cluster.value("SELECT count(*) FROM system.promotability WHERE promotable", node=n)
                 == len(cluster.data_nodes()) - 1, "every standby is promotable", errors=NOT_YET)


def login(cluster, user, node):
    connection = psycopg2.connect(cluster.node_url(node), user=user)
    connection.autocommit = True
    return connection


def call(cluster, user, node, function, *parameters):
    """The result of `SELECT system.FUNCTION`, or the notice of one that returns nothing."""
    with contextlib.closing(login(cluster, user, node)) as connection:
        cursor = connection.cursor()
        cursor.execute(f"SELECT system.{function}", parameters)
        return cursor.fetchone()[0] or "".join(connection.notices)


def refused(sqlstate, text, *arguments):
    """call(*arguments) must fail in this way."""
    try:
        result = call(*arguments)
    except psycopg2.Error as error:
        assert error.pgcode == sqlstate and text in str(error), (error.pgcode, str(error))
    else:
        raise AssertionError(f"{arguments[1:]} was not refused: {result}")


def configure(cluster, node, **settings):
    """Settings of pgquorum for one node; None resets."""
    for name, value in settings.items():
        change = f"RESET pgquorum.{name}" if value is None else f"SET pgquorum.{name} = %s"
        cluster.sql(f"ALTER SYSTEM {change}", None if value is None else (str(value),), node)
    cluster.sql("SELECT pg_reload_conf()", node=node)


def server_directory(test, cluster):
    """A directory that the servers may write."""
    directory = test.directory()
    shutil.chown(directory, cluster.account)
    return directory


def await_rows(cluster, query, rows, node=None):
    seen = []

    def found():
        seen[:] = cluster.sql(query, node=node)
        return seen == rows
    try:
        wait_for(found, f"{query} returns {rows}", errors=NOT_YET)
    except AssertionError as late:
        raise AssertionError(f"{late}; it returns {seen}") from late
