#!/usr/bin/python3
"""Tools that rebuild a table online exchange the files of two tables by editing pg_class."""
import psycopg2

from pgquorum_tap import main
from pgquorum_tap.fusion import FusionServer

SWAP = """UPDATE pg_class c SET relfilenode = o.relfilenode, relfrozenxid = o.relfrozenxid, relminmxid = o.relminmxid
          FROM pg_class o WHERE c.relname IN ('original', 'copy') AND o.relname IN ('original', 'copy') AND o.oid <> c.oid"""


def one_server(test):
    return test.cluster(FusionServer)


def rebuild(server, own, other, one_transaction):
    """Returns the error, if any."""
    server.sql(f"DROP TABLE IF EXISTS original, copy; CREATE TABLE original USING {own} AS SELECT generate_series(1, 3000) id")
    steps = [f"CREATE TABLE copy USING {other} AS TABLE original", SWAP, "DROP TABLE copy"]
    try:
        for step in ["; ".join(steps)] if one_transaction else steps:
            server.sql(step, user=server.account)
        return None
    except psycopg2.Error as error:
        return error


def files_keep_their_access_method(test, server):
    for own in ("heap", "fusion"):
        for other in ("heap", "fusion"):
            for one_transaction in (False, True):
                error = rebuild(server, own, other, one_transaction)
                assert (error and error.pgcode) == (None if own == other else "0A000"), (own, other, error)
                assert server.value("SELECT count(*) FROM original") == 3000
                server.sql("DROP TABLE IF EXISTS copy", user=server.account)
    assert server.sql("SELECT * FROM system.fusion_check()") == []


def a_table_may_change_its_method_back_and_forth(test, server):
    server.sql("BEGIN; CREATE TABLE moved (id int) USING heap; INSERT INTO moved VALUES (1);"
               "ALTER TABLE moved SET ACCESS METHOD fusion; ALTER TABLE moved SET ACCESS METHOD heap;"
               "SAVEPOINT s; ALTER TABLE moved SET ACCESS METHOD fusion; ROLLBACK TO s;"
               "ALTER TABLE moved SET ACCESS METHOD fusion; COMMIT")
    assert server.value("SELECT id FROM moved") == 1


main(files_keep_their_access_method, a_table_may_change_its_method_back_and_forth, shared=one_server)
