"""Helpers for tests of roles, tags and who streams from whom."""
import psycopg2

from .cluster import NOT_YET
from .waiting import wait_for


def refused(cluster, sqlstate, query, parameters=None, node=None):
    """The text of the error that the query must raise."""
    try:
        cluster.sql(query, parameters, node)
    except psycopg2.Error as error:
        assert error.pgcode == sqlstate, (query, parameters, error.pgcode, str(error))
        return str(error)
    raise AssertionError(f"{query} with {parameters} was carried out")


def set_tag(cluster, node, tag, value):
    cluster.sql("SELECT system.set_node_tag(%s, %s, %s)", (node, tag, value))


def set_role(cluster, node, role):
    return cluster.value("SELECT system.set_node_role(%s, %s)", (node, role))


def await_topology(cluster, column, expected):
    """Until the primary's system.topology has these values, by node, in the column."""
    seen = {}

    def shown():
        seen.update(cluster.sql(f"SELECT node_id, {column} FROM system.topology"))
        assert all(seen[node] == value for node, value in expected.items()), seen
        return True
    wait_for(shown, f"{column} is {expected}", 60, (*NOT_YET, AssertionError))


def await_row(cluster, node, table, value):
    wait_for(lambda: cluster.value(f"SELECT count(*) FROM {table} WHERE id = %s", (value,), node) == 1,
             f"{node} has row {value} of {table}", 60, NOT_YET)
