#!/usr/bin/python3
"""A query with a PARALLEL hint runs on all instances, and gives what it gives without the hint."""
import concurrent.futures
import contextlib
import signal

import psycopg2.errors

from pgquorum_tap import main, wait_for
from pgquorum_tap.instances import Instances

HINT = "/*+ PARALLEL(3) */"
SCHEMA = """
CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app; SET ROLE app; SET default_table_access_method = fusion;
CREATE TABLE sale (id int PRIMARY KEY, shop int, amount numeric, at timestamptz, note text) WITH (fillfactor = 20);
INSERT INTO sale SELECT i, i % 7, i / 3.0, '2020-01-01 00:00+00'::timestamptz + i * interval '1 hour', 'n' || i
FROM generate_series(1, 9000) i;
ALTER TABLE sale ALTER note SET STORAGE EXTERNAL;
UPDATE sale SET note = repeat(md5(id::text), 2000) WHERE id % 1500 = 0;
CREATE TABLE shop AS SELECT i AS id, 'shop' || i AS name FROM generate_series(0, 6) i;
CREATE TABLE parted (LIKE sale) PARTITION BY HASH (id);
CREATE TABLE even PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0) WITH (fillfactor = 10);
CREATE TABLE odd PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1) WITH (fillfactor = 10);
INSERT INTO parted TABLE sale;
CREATE TABLE ordinary USING heap AS TABLE shop;
CREATE FUNCTION shops() RETURNS bigint LANGUAGE plpgsql STABLE PARALLEL SAFE AS 'BEGIN RETURN count(*) FROM ordinary; END';
ANALYZE sale, shop, parted, ordinary
"""
SPREAD = ("SELECT {} count(*), sum(amount), avg(amount), max(at) FROM sale",
          "SELECT {} shop, count(*) FILTER (WHERE id % 2 = 0), sum(length(note)) FROM sale GROUP BY shop ORDER BY shop",
          "SELECT {} * FROM sale WHERE amount > 5 ORDER BY note, id",
          "SELECT {} FROM sale WHERE shop = 3",
          "SELECT {} name, sum(amount) FROM sale JOIN shop ON shop.id = sale.shop GROUP BY name ORDER BY name",
          "SELECT {} count(*), sum(amount) FROM parted WHERE shop <> 2",
          "SELECT {} at::date, count(*) FROM sale WHERE at < now() AND shop = 1 GROUP BY 1 ORDER BY 1",
          "SELECT {} count(*) FROM sale WHERE current_user = 'app' AND shop = current_setting('my.shop')::int")
LOCAL = ("SELECT {} count(*) FROM sale JOIN ordinary ON ordinary.id = shop",
         "SELECT {} count(*) FROM sale WHERE shop < shops()",
         "SELECT {} count(*) FROM sale WHERE amount > (SELECT max(id) FROM shop)",
         "SELECT length('select {}'), count(*) FROM sale")
WORKERS = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'pgquorum fusion query'"


def three_instances(test):
    cluster = test.cluster(Instances)
    cluster.sql(SCHEMA)
    cluster.owner_role = "app"
    return cluster


@contextlib.contextmanager
def session(cluster, node):
    with contextlib.closing(cluster.admin(node)) as connection, connection.cursor() as cursor:
        cursor.execute("SET statement_timeout = '30s'; SET ROLE app; SET timezone = 'Asia/Tokyo'; SET my.shop = 4")

        def rows(query):
            cursor.execute(query)
            return cursor.fetchall() if cursor.description is not None else None
        yield rows


def gather(rows, query):
    """The plan's node Instance Gather, or None."""
    nodes = [rows(f"EXPLAIN (ANALYZE, FORMAT JSON) {query}")[0][0][0]["Plan"]]
    for node in nodes:
        nodes += node.get("Plans", [])
    return next((node for node in nodes if node.get("Custom Plan Provider") == "Instance Gather"), None)


def await_no_workers(cluster):
    wait_for(lambda: not any(cluster.value(WORKERS, node=node) for node in cluster.nodes), "all workers have ended")


def results_are_those_of_one_process(_, cluster):
    for node in ("node1", "node3"):
        with session(cluster, node) as rows:
            for query in SPREAD + LOCAL[:-1]:
                assert rows(query.format(HINT)) == rows(query.format("")), query
            for query in SPREAD:
                found = gather(rows, query.format(HINT))
                assert found and found["Instances"] == 3 and found["Rows from Workers"] > 0, (query, found)
            assert not [query for query in LOCAL if gather(rows, query.format(HINT))]
            rows(f"SET plan_cache_mode = force_generic_plan; PREPARE p AS SELECT {HINT} count(*) FROM sale WHERE shop = $1")
            assert rows("EXECUTE p(0)") == [(1285,)] and gather(rows, "EXECUTE p(0)")["Workers Launched"] == 2
            assert len(rows(f"SELECT {HINT} id FROM sale LIMIT 1")) == 1
    await_no_workers(cluster)


def workers_see_the_leaders_snapshot_and_rights(_, cluster):
    total = "EXECUTE total"
    with session(cluster, "node2") as rows:
        rows(f"PREPARE total AS SELECT {HINT} sum(shop) FROM sale")
        rows("BEGIN ISOLATION LEVEL REPEATABLE READ")
        ((before,),) = rows(total)
        cluster.sql("UPDATE sale SET shop = shop + 1 WHERE id % 10 = 0", node="node3")
        assert rows(total) == [(before,)]
        rows("COMMIT; BEGIN; UPDATE sale SET shop = shop - 1 WHERE id % 10 = 0")
        assert rows(total) == [(before,)] and gather(rows, total)["Workers Launched"] == 0
        rows("COMMIT")
        cluster.sql("ALTER TABLE sale ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;"
                    "CREATE POLICY own ON sale USING (shop = current_setting('my.shop')::int)")
        assert rows(total) == [(4 * 1286,)] and gather(rows, total)["Workers Launched"] == 2
        cluster.sql("ALTER TABLE sale DISABLE ROW LEVEL SECURITY")


def the_degree_has_a_default_and_limits(_, cluster):
    def workers(settings, hint):
        with session(cluster, "node1") as rows:
            rows(f"RESET ROLE; {settings}")
            found = gather(rows, f"SELECT /*+ {hint} */ count(*) FROM sale")
            assert rows(f"SELECT /*+ {hint} */ count(*) FROM sale") == [(9000,)]
            return found and (found["Workers Planned"], found["Workers Launched"])
    assert workers("", "PARALLEL") == (3, 3)
    assert workers("SET pgquorum.default_dop = 2", "parallel") == (1, 1)
    assert workers("SET pgquorum.max_dop = 3", "PARALLEL(99)") == (2, 2)
    assert workers("", "PARALLEL(1)") is None
    assert cluster.error("SELECT /*+ PARALLEL(0) */ 1 FROM sale").pgcode == "22023"
    await_no_workers(cluster)


def the_leader_takes_the_shares_that_get_no_worker(_, cluster):
    query = f"SELECT {HINT} count(*) FROM sale"
    with session(cluster, "node1") as rows, contextlib.closing(cluster.connect("node1", dbname="template1")) as other:
        other.cursor().execute("UPDATE pg_database SET datallowconn = false WHERE datname = 'postgres'")  # ALTER is refused
        assert rows(query) == [(9000,)] and gather(rows, query)["Workers Launched"] == 0
        with contextlib.suppress(psycopg2.errors.ConfigurationLimitExceeded):
            assert not rows(f"SET pgquorum.adaptive_dop = off; {query}")
        other.cursor().execute("ALTER DATABASE postgres ALLOW_CONNECTIONS true")


def errors_and_cancellation_reach_the_session(_, cluster):
    assert cluster.error(f"SELECT {HINT} sum(1 / (id - 5000)) FROM sale").pgcode == "22012"
    # These rows are in the workers' shares.
    endless = f"SELECT {HINT} sum(CASE WHEN amount BETWEEN 800 AND 2000 THEN factorial(20000 + shop) END) FROM sale"
    assert cluster.error(f"SET statement_timeout = 500; {endless}").pgcode == "57014"
    await_no_workers(cluster)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        query = pool.submit(cluster.error, endless)
        wait_for(lambda: cluster.value(f"{WORKERS} AND state = 'active'", node="node2"), "a worker runs")
        assert cluster.value("SELECT query_workers FROM system.fusion_service", node="node2") == 1
        cluster.signal_processes("node2", "fusion query", signal.SIGTERM)
        assert query.result().pgcode == "40001"
    await_no_workers(cluster)


def the_statistics_count_transfers_and_queries(_, cluster):
    def await_queries(count):
        wait_for(lambda: cluster.value("SELECT active_queries FROM system.fusion_statistics") == count, f"{count} are active")
    await_queries(0)
    endless = f"SELECT {HINT} sum(factorial(20000 + shop)) FROM sale"
    for end in ("pg_cancel_backend", "pg_terminate_backend"):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(cluster.error, f"SET application_name = leader; SET statement_timeout = '90s'; {endless}")
            await_queries(1)
            cluster.sql(f"SELECT {end}(pid) FROM pg_stat_activity WHERE application_name = 'leader'")
        await_queries(0)
    await_no_workers(cluster)
    cluster.sql("CREATE TABLE passed USING fusion AS SELECT 0 n")

    def all_have_counted():
        for node in cluster.data_nodes():
            cluster.sql("UPDATE passed SET n = n + 1", node=node)
        return cluster.value("SET ROLE pgquorum_monitor; SELECT total_transfers > 0 AND avg_transfer_latency_us > 0"
                             " AND pi_transfers > 0 AND total_messages_sent > total_transfers FROM system.fusion_statistics")
    wait_for(all_have_counted, "transfers are counted")


main(results_are_those_of_one_process, workers_see_the_leaders_snapshot_and_rights, the_degree_has_a_default_and_limits,
     the_leader_takes_the_shares_that_get_no_worker, errors_and_cancellation_reach_the_session,
     the_statistics_count_transfers_and_queries, shared=three_instances)
