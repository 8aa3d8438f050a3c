#!/usr/bin/python3
"""What looks at a fusion table's files, parameters or WAL gives a true answer, a refusal or a warning."""
import contextlib

import psycopg2
import psycopg2.extras

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, major_version, run
from pgquorum_tap.fusion import FusionServer, connect_to

MODULES = ("amcheck", "pageinspect", "pg_freespacemap", "pg_prewarm", "pg_surgery", "pg_visibility", "pgrowlocks", "pgstattuple")
TABLE_CALLS = ("pg_prewarm({})", "pg_prewarm({}, 'read')", "get_raw_page({}, 0)", "get_raw_page({}, 'main', 0)",
               "pg_visibility({})", "pg_visibility({}, 0)", "pg_visibility_map_summary({})", "pg_check_frozen({})",
               "pg_freespace({})", "pgstattuple({})", "pgstattuple({}::regclass)", "pgstattuple_approx({})", "pg_relpages({})",
               "verify_heapam({})", "pgrowlocks({})", "heap_force_freeze({}, ARRAY['(0,1)'::tid])")
INDEX_CALLS = ("pg_prewarm({})", "get_raw_page({}, 0)", "bt_metap({})", "bt_page_stats({}, 1)", "bt_page_items({}, 1)",
               "pgstatindex({})", "pgstattuple({})", "pg_freespace({})", "bt_index_check({})", "bt_index_parent_check({}, true)")


def one_server(test):
    server = test.cluster(FusionServer, own_roles=True, settings={"wal_level": "logical", "fsync": "off", "autovacuum": "off"})
    server.sql("CREATE ROLE alice LOGIN; GRANT CREATE ON SCHEMA public TO alice")
    for method in ("heap", "fusion"):
        server.sql(f"CREATE TABLE {method} (id int PRIMARY KEY, n int) USING {method}; "
                   f"INSERT INTO {method} SELECT generate_series(1, 3000), 0")
    return server


def error_of(server, query):
    try:
        server.sql(query)
    except psycopg2.Error as error:
        return error
    raise AssertionError(f"no error: {query}")


def warnings_of(connection, query):
    del connection.notices[:]
    connection.cursor().execute(query)
    return [notice.splitlines()[0] for notice in connection.notices if notice.startswith("WARNING")]


def modules_that_read_files_refuse(_, server):
    for module in MODULES:
        server.sql(f"CREATE EXTENSION {module}")
    for suffix, calls in (("", TABLE_CALLS), ("_pkey", INDEX_CALLS)):
        for call in calls:
            server.sql("SELECT * FROM " + call.format(f"'heap{suffix}'"))
            error = error_of(server, "SELECT * FROM " + call.format(f"'public.fusion{suffix}'"))
            assert error.pgcode == "0A000" and "fusion" in error.diag.message_hint, (call, error)
    assert error_of(server, "SELECT pg_prewarm(r) FROM unnest('{heap,heap,fusion}'::regclass[]) r").pgcode == "0A000"
    assert error_of(server, "SELECT pg_prewarm(NULL)").pgcode == "22023"
    assert error_of(server, "SELECT get_raw_page('missing', 0)").pgcode == "42P01"


def sizes_count_the_storage(_, server):
    assert error_of(server, "CREATE UNIQUE INDEX CONCURRENTLY invalid ON fusion (n)").pgcode == "23505"
    (table, index), = server.sql("SELECT system.fusion_table_size('fusion'), system.fusion_indexes_size('fusion')")
    assert table > 3000 * 8 and index > 3000 * 8
    expected = {"pg_relation_size('fusion')": table, "pg_relation_size('fusion', 'main')": table,
                "pg_relation_size('fusion', 'vm')": 0, "pg_relation_size('fusion_pkey')": index,
                "pg_table_size('fusion')": table, "pg_table_size('fusion_pkey')": index, "pg_indexes_size('fusion')": index,
                "pg_indexes_size('fusion_pkey')": 0, "pg_total_relation_size('fusion')": table + index,
                "pg_table_size(1)": None, "quoted('fusion')": table, "parsed('fusion')": table, "procedural('fusion')": table,
                "(TABLE viewed)": table,
                "pg_relation_size('heap')": server.value("SELECT (pg_stat_file(pg_relation_filepath('heap'))).size")}
    with contextlib.closing(connect_to(server, "postgres", "alice")) as connection, connection.cursor() as cursor:
        cursor.execute("""
            CREATE FUNCTION quoted(regclass) RETURNS bigint LANGUAGE sql AS 'SELECT PG_TABLE_SIZE($1)';
            CREATE FUNCTION parsed(regclass) RETURNS bigint RETURN pg_table_size($1);
            CREATE FUNCTION procedural(regclass) RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN pg_table_size($1); END';
            CREATE VIEW viewed AS SELECT pg_table_size('fusion')""")
        for parallel in ("off", "on"):
            forced = "force_parallel_mode" if major_version() == 15 else "debug_parallel_query"
            cursor.execute(f"SET {forced} = {parallel}; SELECT {', '.join(expected)}")
            assert dict(zip(expected, cursor.fetchone())) == expected
    assert server.sql("SELECT pg_get_viewdef('viewed') ~ 'pgquorum'") == [(False,)]
    node = server.nodes["node1"]
    listing = run(bindir() / "psql", "-XAt", "-h", node.host, "-p", str(node.port), "-U", "alice", "-d", "postgres",
                  "-c", r"\dt+ fusion")
    assert f"|{table // 1024} kB|" in listing.stdout, listing


def parameters_without_effect_draw_a_warning(_, server):
    age = "autovacuum_freeze_min_age"
    cases = ((f"CREATE TABLE a (v text) USING fusion WITH ({age} = 70, fillfactor = 70)", [age]),
             ("ALTER TABLE a SET (toast.autovacuum_enabled = off, user_catalog_table = off, vacuum_truncate = on)",
              ["toast.autovacuum_enabled", "user_catalog_table"]),
             ("ALTER TABLE a RESET (user_catalog_table), ADD n int", []),
             (f"ALTER TABLE a SET ACCESS METHOD heap, SET ({age} = 60)", []),
             ("ALTER TABLE a SET ACCESS METHOD fusion", [age]),
             (f"CREATE MATERIALIZED VIEW b USING fusion WITH ({age} = 70) AS TABLE a", [age]),
             # As pg_dump writes it.
             (f"SET default_table_access_method = fusion; CREATE TABLE public.c (n int) WITH ({age}='70')", [age]))
    with contextlib.closing(connect_to(server, "postgres", "alice")) as connection:
        for statement, parameters in cases:
            assert [warning.split('"')[1] for warning in warnings_of(connection, statement)] == parameters, statement


def a_new_slot_is_told_what_it_skips(_, server):
    create = "SELECT pg_create_logical_replication_slot('{0}', '{0}', true)"
    with contextlib.closing(server.admin()) as connection:
        warning, = warnings_of(connection, create.format("test_decoding"))
        assert "will not receive changes of fusion tables" in warning
        assert warnings_of(connection, create.format("pgoutput")) == []
        server.sql("CHECKPOINT")
        assert warnings_of(connection, "SELECT pg_logical_slot_get_changes('test_decoding', NULL, NULL)") == []
    node = server.nodes["node1"]
    with contextlib.closing(psycopg2.connect(host=node.host, port=node.port, dbname="postgres", user=server.account,
                                             connection_factory=psycopg2.extras.LogicalReplicationConnection)) as connection:
        assert len(warnings_of(connection, "CREATE_REPLICATION_SLOT streamed TEMPORARY LOGICAL test_decoding")) == 1


main(modules_that_read_files_refuse, sizes_count_the_storage, parameters_without_effect_draw_a_warning,
     a_new_slot_is_told_what_it_skips, shared=one_server)
