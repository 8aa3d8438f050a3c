#!/usr/bin/python3
"""Three instances on one storage: what works on all of them, and what a standby refuses."""
import concurrent.futures
import contextlib
import io
import json
import re
import time

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.instances import Instances
from pgquorum_tap.metrics import ROOT, await_metrics
from pgquorum_tap.web import request

SCHEMA = """
CREATE SCHEMA {0} AUTHORIZATION app; SET ROLE app; SET search_path = {0}; SET default_table_access_method = fusion;
CREATE TABLE parent (id int PRIMARY KEY, name text UNIQUE, n int NOT NULL DEFAULT 0 CHECK (n >= 0));
CREATE INDEX ON parent (n);
CREATE TABLE child (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE, body text);
CREATE TABLE audit (id serial, what text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit (what) VALUES (TG_OP); RETURN NULL; END';
CREATE TRIGGER note AFTER UPDATE OR DELETE ON parent FOR EACH ROW EXECUTE FUNCTION note();
CREATE TABLE parted (k int PRIMARY KEY, v int) PARTITION BY RANGE (k);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF parted FOR VALUES FROM (10) TO (20);
CREATE SEQUENCE few MAXVALUE 3;
CREATE FUNCTION draw() RETURNS bigint LANGUAGE sql AS $$SELECT nextval('few')$$;
CREATE VIEW small AS SELECT * FROM parent WHERE n < 100 WITH CHECK OPTION;
"""
STATEMENTS = """
INSERT INTO parent SELECT i, 'p' || i FROM generate_series(1, 5) i RETURNING *
INSERT INTO parent VALUES (1, 'x')
INSERT INTO child (parent, body) VALUES (1, 'a'), (2, repeat(md5('b'), 9000)) RETURNING id, length(body)
SELECT lastval(), currval('child_id_seq')
INSERT INTO child (parent) VALUES (404)
UPDATE parent SET n = n + id WHERE id < 4 RETURNING *
UPDATE parent SET n = -1
DELETE FROM parent WHERE id = 1
INSERT INTO parent VALUES (2, 'q'), (6, 'p6'), (6, 'again'), (7, 'p3') ON CONFLICT DO NOTHING RETURNING *
INSERT INTO parent VALUES (2, 'q', 0), (8, 'p8', 8) ON CONFLICT DO NOTHING
INSERT INTO parent VALUES (2, 'q'), (9, 'p9') ON CONFLICT (id) DO UPDATE SET name = excluded.name RETURNING *, xmax = 0
INSERT INTO parent VALUES (10, 'a'), (10, 'b') ON CONFLICT (id) DO UPDATE SET name = excluded.name
INSERT INTO parent VALUES (11, 'p3') ON CONFLICT (id) DO NOTHING
INSERT INTO parent VALUES (12, 'c', -1) ON CONFLICT (id) DO NOTHING
INSERT INTO parent VALUES (3, 'd') ON CONFLICT (id) DO UPDATE SET n = 50 WHERE parent.n > 9 RETURNING *
WITH new AS (INSERT INTO parent VALUES (13, 'e') ON CONFLICT DO NOTHING RETURNING id) SELECT * FROM new
BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO parent VALUES (14, 'f'), (14, 'g') ON CONFLICT DO NOTHING; COMMIT
INSERT INTO parted VALUES (1, 1), (11, 1), (1, 2) ON CONFLICT DO NOTHING
INSERT INTO parted VALUES (1, 5), (12, 5) ON CONFLICT (k) DO UPDATE SET v = parted.v + excluded.v RETURNING *
UPDATE parted SET k = 15 WHERE k = 1 RETURNING *
MERGE INTO parent USING (VALUES (3), (20)) BY_ID WHEN MATCHED THEN UPDATE SET n = 7 WHEN NOT MATCHED THEN INSERT VALUES (s.id)
MERGE INTO parent USING (VALUES (3), (3)) BY_ID WHEN MATCHED THEN UPDATE SET n = 8
BEGIN READ WRITE; SAVEPOINT s; DELETE FROM parent; ROLLBACK TO s; UPDATE parent SET n = 1 WHERE id = 5; COMMIT
BEGIN READ ONLY; DELETE FROM parent
BEGIN; SET transaction_read_only = on; DELETE FROM parent
BEGIN READ ONLY; SELECT 1; SET TRANSACTION READ WRITE
BEGIN READ ONLY; SELECT nextval('few')
DO 'BEGIN INSERT INTO parent VALUES (2); EXCEPTION WHEN unique_violation THEN INSERT INTO parent VALUES (21); END'
SELECT * FROM parent WHERE id = 2 FOR UPDATE
UPDATE small SET n = 100 WHERE id = 2
SELECT draw(), draw(), draw()
SELECT draw()
SELECT nextval('public.secret')
SELECT * FROM parent WHERE n >= 0 ORDER BY n, id
SELECT parent, md5(body) FROM child ORDER BY id
SELECT * FROM audit ORDER BY id
""".replace("BY_ID", "s (id) ON parent.id = s.id").strip().splitlines()


def three_instances(test):
    cluster = test.cluster(Instances)
    cluster.sql("CREATE ROLE app; CREATE SEQUENCE secret; CREATE TABLE ordinary (n int); INSERT INTO ordinary VALUES (1)")
    return cluster


def configure(cluster, node, **settings):
    for name, value in settings.items():
        cluster.sql(f"ALTER SYSTEM SET pgquorum.fusion_{name} = {value}", node=node)
    cluster.sql("SELECT pg_reload_conf()", node=node)


def outcomes(cluster, node, schema):
    cluster.sql(SCHEMA.format(schema))
    connection = cluster.admin(node)
    found = []
    with connection.cursor() as cursor:
        cursor.execute(f"SET ROLE app; SET search_path = {schema}; SET enable_seqscan = off")
        for statement in STATEMENTS:
            try:
                cursor.execute(statement)
                found.append(cursor.fetchall() if cursor.description else cursor.statusmessage)
            except psycopg2.Error as error:
                found.append(error.pgcode)
                cursor.execute("ROLLBACK")
    connection.close()
    return found


def a_standby_gives_the_primarys_results(test, cluster):
    expected, found = outcomes(cluster, "node1", "first"), outcomes(cluster, "node2", "second")
    differences = [row for row in zip(STATEMENTS, expected, found) if row[1] != row[2]]
    assert not differences, "\n".join(map(str, differences))
    assert {"23505", "23503", "21000", "25006", "2200H", "42501"} < set(map(str, expected)), expected
    query = "SET ROLE app; SELECT * FROM second.parent ORDER BY id"
    assert cluster.sql(query, node="node3") == cluster.sql(query.replace("second", "first"))
    cluster.assert_intact()


def pgbench_runs_on_every_instance_at_once(test, cluster):
    cluster.init_pgbench()
    runs = cluster.pgbench(cluster.data_nodes(), "-c", 2, "-t", 100)
    assert [count for count, _ in runs] == [200] * 3, runs
    assert all(cluster.books_balance(node) for node in cluster.data_nodes())
    assert cluster.value("SELECT count(*) FROM pgbench_history", node="node3") == 600
    status = json.loads(pgquorum("rac", "status", "--json", "--url", cluster.node_url("node2")).stdout)
    assert [(row["state"], row["owns_catalogs"]) for row in status["instances"]] == \
        [("member", True), ("member", False), ("member", False)], status
    assert all(row["pages_received"] > 0 and row["transfer_us"] > 0 and row["hit_percent"] > 0 for row in status["nodes"]), status
    metrics = await_metrics(cluster.nodes["node2"], lambda m: m.value("cache_fusion_transfers_total") > 0, "it has got pages")
    assert [metrics.value(f"cache_fusion_{name}instances") for name in ("", "evicted_", "recovering_")] == [3, 0, 0]
    assert metrics.value("cache_fusion_latency_ms") >= 0 and metrics.value("cache_fusion_messages_total") > 0
    named = set(re.findall(r"pgquorum_cache_fusion_\w+", (ROOT / "deploy/grafana/dashboard.json").read_text()))
    assert named and named <= {sample.name for sample in metrics.samples}, named
    shown = request(cluster.nodes["node2"], "/status.json").json()["fusion"]
    assert shown["open"] and shown["members"] == 3 and shown["pages_received"] > 0, shown
    assert "hit_percent" in pgquorum("rac-status", "--url", cluster.url()).stdout
    assert json.loads(pgquorum("stats", "grd", "--detail", "--json", "--url", cluster.url()).stdout)[0]["directory_entries"] > 0


def what_needs_the_primary_names_it(test, cluster):
    cluster.sql("CREATE TABLE kept (id int GENERATED BY DEFAULT AS IDENTITY, n int) USING fusion")
    for statement in ("CREATE TABLE more (n int)", "TRUNCATE kept", "VACUUM kept", "CREATE INDEX ON kept (n)", "LISTEN all_of_us",
                      "INSERT INTO ordinary VALUES (2)", "SELECT * FROM ordinary FOR SHARE",
                      "BEGIN; LOCK ordinary", "COPY kept (n) FROM PROGRAM 'echo 1' WHERE true",
                      "SELECT system.fusion_check()", "SELECT system.fusion_backup('/nowhere')",
                      "DO 'BEGIN INSERT INTO kept (n) VALUES (1); "
                      "BEGIN DELETE FROM ordinary; EXCEPTION WHEN OTHERS THEN END; END'"):
        error = cluster.error(statement, "node2")
        assert error.pgcode == "25006" and '"node1"' in error.diag.message_hint, (statement, error)
    assert cluster.error("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT * FROM kept", "node2").pgcode == "0A000"
    cluster.sql("COPY kept FROM PROGRAM 'echo 7,7' (FORMAT csv)", node="node2")
    assert cluster.sql("SELECT * FROM kept", node="node3") == [(7, 7)]


def copy_fills_columns_from_sequences(test, cluster):
    cluster.sql("CREATE TABLE loaded (a serial, b smallint GENERATED ALWAYS AS IDENTITY, c text DEFAULT 'c' || nextval('secret'),"
                " n int, closed int) PARTITION BY LIST (n);"
                "CREATE TABLE loaded_all PARTITION OF loaded DEFAULT USING fusion;"
                "GRANT INSERT (n, c) ON loaded TO app; GRANT USAGE ON loaded_a_seq TO app")
    session = cluster.admin("node2").cursor()
    session.execute("SET ROLE app")

    def copy(columns, rows, source="STDIN"):
        try:
            session.copy_expert(f"COPY loaded ({columns}) FROM {source} (FORMAT csv)", io.StringIO(rows))
            return session.rowcount
        except psycopg2.Error as error:
            return error.pgcode
    assert copy("n, c", "7,x\n8,y\n") == 2
    assert cluster.sql("SELECT a, b, c, n FROM loaded ORDER BY a") == [(1, 1, "x", 7), (2, 2, "y", 8)]
    assert {copy("n", "9\n"), copy("closed, c", "9,z\n"), copy("n, c", "", "PROGRAM 'echo 9,z'"),
            copy("n, c", "", "'/dev/null'")} == {"42501"}
    cluster.sql("ALTER TABLE loaded ENABLE ROW LEVEL SECURITY")
    assert copy("n, c", "9,z\n") == "0A000"
    cluster.sql("COPY loaded (n) FROM PROGRAM 'seq 3000'", node="node3")
    assert cluster.sql("SELECT count(DISTINCT a), count(DISTINCT b), count(DISTINCT c) FROM loaded") == [(3002,) * 3]


def the_primary_keeps_transactions_serializable(test, cluster):
    """At most one row for each key, by a look before the insert, while the standbys split the index's pages."""
    cluster.sql("CREATE TABLE slots (k int) USING fusion; CREATE INDEX ON slots (k)")
    first, second = (cluster.connect("node1").cursor() for _ in range(2))
    for session in (first, second):
        session.execute("BEGIN ISOLATION LEVEL SERIALIZABLE; SET LOCAL enable_seqscan = off; SELECT FROM slots WHERE k = 0")
    cluster.sql("INSERT INTO slots SELECT n FROM generate_series(-2000, 2000) n WHERE n <> 0", node="node2")
    first.execute("INSERT INTO slots VALUES (0); COMMIT")
    with contextlib.suppress(psycopg2.errors.SerializationFailure), contextlib.closing(second.connection):
        second.execute("INSERT INTO slots VALUES (0); COMMIT")
    assert cluster.value("SELECT count(*) FROM slots WHERE k = 0", node="node3") == 1

    cluster.sql("CREATE TABLE turns (n int, serial bool) USING fusion; CREATE INDEX ON turns (serial)")
    serial, other = map(test.directory().joinpath, ("serial", "other"))
    serial.write_text("BEGIN ISOLATION LEVEL SERIALIZABLE;\n"
                      "INSERT INTO turns SELECT count(*), true FROM turns WHERE serial;\nEND;")
    other.write_text("INSERT INTO turns VALUES (0, false);")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        beside = pool.submit(cluster.pgbench, ["node2"], "-t", 200, "-f", other)
        # The others fail again and again while one waits in its commit.
        cluster.pgbench(["node1"], "-c", 3, "-t", 30, "--max-tries", 10**9, "-f", serial)
        beside.result()
    turns = cluster.sql("SELECT n FROM turns WHERE serial ORDER BY n")
    assert turns == [(n,) for n in range(90)], turns


def upserts_and_sequences_race_without_loss(test, cluster):
    cluster.sql("CREATE TABLE counts (k int PRIMARY KEY, n int) USING fusion;"
                "CREATE TABLE drawn (id serial PRIMARY KEY) USING fusion")
    script = test.directory() / "script"
    script.write_text("\\set k random(1, 40)\nINSERT INTO counts VALUES (:k, 1) ON CONFLICT (k) DO UPDATE SET n = counts.n + 1;\n"
                      "INSERT INTO drawn DEFAULT VALUES;\n")
    cluster.pgbench(cluster.data_nodes(), "-c", 2, "-t", 60, "-M", "prepared", "-f", script)
    assert cluster.sql("SELECT (SELECT sum(n) FROM counts), count(*) FROM drawn") == [(360, 360)]  # so no deadlock either
    cluster.assert_intact()
    cluster.sql("TRUNCATE drawn RESTART IDENTITY")
    assert cluster.value("INSERT INTO drawn DEFAULT VALUES RETURNING id", node="node2") == 1


def row_locks_hold_across_instances(test, cluster):
    cluster.sql("CREATE TABLE locked (id int PRIMARY KEY, n int) USING fusion; INSERT INTO locked VALUES (1, 0), (2, 0)")
    sessions = [cluster.connect(node).cursor() for node in ("node2", "node3")]
    for row, session in enumerate(sessions, 1):
        session.execute(f"BEGIN; SAVEPOINT s; UPDATE locked SET n = n + 1 WHERE id = {row}; RELEASE s")
    assert cluster.error("SELECT * FROM locked FOR SHARE NOWAIT").pgcode == "55P03"
    assert cluster.error("SET lock_timeout = 50; DELETE FROM locked").pgcode == "55P03"
    assert cluster.error("SET statement_timeout = 50; DELETE FROM locked").pgcode == "57014"
    assert cluster.sql("SELECT * FROM locked FOR UPDATE SKIP LOCKED") == []

    def cross(session, row):
        try:
            session.execute(f"UPDATE locked SET n = n + 1 WHERE id = {row}; COMMIT")
            return "committed"
        except psycopg2.Error as error:
            session.execute("ROLLBACK")
            return error.pgcode
    with concurrent.futures.ThreadPoolExecutor() as pool:
        first = pool.submit(cross, sessions[0], 2)
        holder = cluster.value("SELECT instance FROM system.fusion_members WHERE node_name = 'node3'")
        wait_for(lambda: cluster.sql("TABLE system.fusion_lock_waits", node="node2") ==
                 [(sessions[0].connection.get_backend_pid(), "row", holder)], "the wait shows")
        assert sorted([cross(sessions[1], 1), first.result()]) == ["40P01", "committed"]
    assert cluster.sql("SELECT n FROM locked") == [(1,), (1,)]


def a_schema_change_waits_for_writers_elsewhere(test, cluster):
    cluster.sql("CREATE TABLE one (id int PRIMARY KEY) USING fusion; CREATE TABLE many (one int) USING fusion")
    writer = cluster.connect("node2").cursor()
    for row, statement, code in ((1, "ALTER TABLE many ADD FOREIGN KEY (one) REFERENCES one", "23503"),
                                 (1, "CREATE UNIQUE INDEX ON many (one)", "23505"),
                                 (2, "ALTER TABLE many ADD CHECK (one < 2)", "23514")):
        writer.execute(f"BEGIN; INSERT INTO many VALUES ({row})")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            change = pool.submit(cluster.error, statement)
            wait_for(lambda: cluster.value("SELECT count(*) FROM pg_locks WHERE NOT granted", node="node2"), "the change waits")
            writer.execute("COMMIT")
            assert change.result().pgcode == code, statement
    cluster.sql("ALTER TABLE many ALTER one TYPE bigint, ADD note text DEFAULT 'new'")
    assert cluster.sql("SELECT * FROM many ORDER BY 1", node="node3") == [(1, "new"), (1, "new"), (2, "new")]


def a_schema_change_that_times_out_holds_nobody_up(test, cluster):
    cluster.sql("CREATE TABLE busy (n int) USING fusion")
    report = cluster.connect("node2").cursor()
    report.execute("BEGIN; DELETE FROM busy")
    for statement in ("ALTER TABLE busy ADD more int", "CREATE INDEX ON busy (n)", "TRUNCATE busy", "DROP TABLE busy"):
        assert cluster.error(f"SET lock_timeout = 50; {statement}").pgcode == "55P03"
    cluster.await_caught_up(timeout=20)
    cluster.sql("SET lock_timeout = '20s'; INSERT INTO busy VALUES (1)", node="node2")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        change = pool.submit(cluster.sql, "SET lock_timeout = '60s'; ALTER TABLE busy ADD more int")
        report.execute("COMMIT")
        change.result()


def a_snapshot_elsewhere_keeps_its_rows(test, cluster):
    # An automatic ANALYZE would reset the count that is awaited below.
    cluster.sql("CREATE TABLE seen USING fusion WITH (autovacuum_enabled = off) AS SELECT generate_series(1, 1000) n")
    reader = cluster.connect("node2").cursor()
    reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    cluster.sql("DELETE FROM seen", node="node3")
    cluster.sql("VACUUM seen")
    reader.execute("SELECT count(*) FROM seen")
    assert reader.fetchall() == [(1000,)]
    reader.connection.close()
    wait_for(lambda: cluster.value("SELECT n_mod_since_analyze FROM pg_stat_user_tables WHERE relname = 'seen'") >= 2000,
             "the primary counts the rows that node3 has deleted")


def buckets_move_to_their_user_as_the_settings_say(test, cluster):
    cluster.sql("CREATE TABLE wide USING fusion WITH (fillfactor = 10) AS SELECT generate_series(1, 30000) n")

    def moved():
        return sum(cluster.value("SELECT buckets_remastered FROM system.fusion_service", node=node)
                   for node in ("node1", "node3"))
    for node in cluster.nodes:
        configure(cluster, node, auto_remaster="off", remaster_threshold=10, affinity_decay=99, remaster_interval=1)
    cluster.sql("UPDATE wide SET n = -n", node="node2")
    before = moved()
    for settings in ({}, {"affinity": "off", "balancing": "off", "auto_remaster": "on"}):
        for node in cluster.nodes:
            configure(cluster, node, **settings)
        until = time.monotonic() + 3
        wait_for(lambda until=until: moved() != before or time.monotonic() > until, "three intervals have passed")
        assert moved() == before, settings
    for node in cluster.nodes:
        configure(cluster, node, affinity="on")
    wait_for(lambda: moved() > before + 2, "more buckets have moved than the default interval allows", 40)


def an_overloaded_master_hands_shared_buckets_over(test, cluster):
    def moved():
        return cluster.value("SELECT total_remasters FROM system.fusion_statistics")
    tables = [f"shared{number}" for number in range(24)]
    for table in tables:
        cluster.sql(f"CREATE TABLE {table} USING fusion AS SELECT 0 n")

    def use_all():
        for node in cluster.data_nodes():
            cluster.sql(";".join(f"UPDATE {table} SET n = n + 1" for table in tables), node=node)
    configure(cluster, "node1", remaster_threshold=2, remaster_interval=1, balancing="off", capacity=1)
    for node in ("node2", "node3"):
        configure(cluster, node, capacity=100)
    quiet = [moved(), time.monotonic()]

    def affinity_has_settled():
        use_all()
        quiet[:] = quiet if moved() == quiet[0] else [moved(), time.monotonic()]
        return time.monotonic() > quiet[1] + 4
    for node in ("node2", "node3"):
        configure(cluster, node, auto_balance="off")
    wait_for(affinity_has_settled, "no bucket moves to a main user any more", 120)
    configure(cluster, "node1", balancing="on", affinity="off")
    before, quiet[1] = quiet[0], time.monotonic()
    wait_for(affinity_has_settled, "node1 finds nobody to take its buckets", 120)
    assert quiet[0] == before
    for node in ("node2", "node3"):
        configure(cluster, node, auto_balance="on")
    wait_for(lambda: use_all() or moved() > quiet[0] + 2, "node1 hands buckets over", 60)


def the_interconnect_follows_its_settings(test, cluster):
    cluster.sql("CREATE TABLE sent USING fusion WITH (fillfactor = 10) AS SELECT generate_series(1, 1000) n")

    def sent_in_scan(**settings):
        """By node1: bytes a page, and pages a second."""
        configure(cluster, "node1", **settings)
        for name, value in settings.items():
            wait_for(lambda name=name, value=value: cluster.value("SELECT setting FROM pg_settings WHERE name = %s",
                                                                  (f"pgquorum.fusion_{name}",)) == value, "it is set")
        cluster.sql("UPDATE sent SET n = -n")
        counters = "SELECT bytes_sent, pages_sent, extract(epoch FROM now()) FROM system.fusion_service"
        before = cluster.sql(counters)[0]
        assert cluster.sql("SELECT count(*), sum(abs(n)) FROM sent", node="node2") == [(1000, 500500)]
        size, pages, seconds = (new - old for new, old in zip(cluster.sql(counters)[0], before))
        for name in settings:
            cluster.sql(f"ALTER SYSTEM RESET pgquorum.fusion_{name}")
        cluster.sql("SELECT pg_reload_conf()")
        return size / max(pages, 1), pages / seconds
    ahead = "SELECT read_ahead FROM system.fusion_cache"
    before = cluster.value(ahead, node="node2")
    assert sent_in_scan()[0] > 8192 and cluster.value(ahead, node="node2") > before + 40
    assert sent_in_scan(compression="on")[0] < 6000
    messages = "SELECT messages_sent - 8 * pages_sent FROM system.fusion_service"
    before = cluster.value(messages)
    sent_in_scan(max_message_size="1")
    assert cluster.value(messages) > before
    assert sent_in_scan(max_transfer_rate="40")[1] < 55
    assert sent_in_scan(bandwidth="3")[1] < 55


def heartbeats_have_an_interval(test, cluster):
    def messages_a_second():
        counters = "SELECT messages_sent, extract(epoch FROM now()) FROM system.fusion_service"
        before = cluster.sql(counters)[0]
        wait_for(lambda: cluster.sql(counters)[0][0] > before[0] + 30, "messages are sent")
        messages, seconds = (new - old for new, old in zip(cluster.sql(counters)[0], before))
        return messages / seconds
    for change, is_right in (("SET {} = 1000", lambda rate: rate < 25), ("RESET {}", lambda rate: rate > 30)):
        for node in cluster.data_nodes():
            cluster.sql("ALTER SYSTEM " + change.format("pgquorum.fusion_heartbeat_interval"), node=node)
            cluster.sql("SELECT pg_reload_conf()", node=node)
        wait_for(lambda is_right=is_right: is_right(messages_a_second()), f"the rate follows {change}")


def a_dropped_table_leaves_nothing_behind(test, cluster):
    before = set(cluster.storage.glob("seg*"))
    cluster.sql("CREATE TABLE gone (id int PRIMARY KEY) USING fusion")
    for node in cluster.data_nodes():
        cluster.sql("INSERT INTO gone SELECT coalesce(max(id), 0) + generate_series(1, 2000) FROM gone", node=node)
    cluster.sql("TRUNCATE gone; INSERT INTO gone VALUES (1); TRUNCATE gone; INSERT INTO gone VALUES (2)")
    assert cluster.sql("SELECT * FROM gone", node="node3") == [(2,)]
    cluster.sql("DROP TABLE gone")
    assert not list(cluster.storage.glob("removing-*")) and before <= set(cluster.storage.iterdir())
    cluster.assert_intact()


main(a_standby_gives_the_primarys_results, pgbench_runs_on_every_instance_at_once, what_needs_the_primary_names_it,
     upserts_and_sequences_race_without_loss, row_locks_hold_across_instances, a_schema_change_waits_for_writers_elsewhere,
     a_schema_change_that_times_out_holds_nobody_up, a_snapshot_elsewhere_keeps_its_rows, the_interconnect_follows_its_settings,
     heartbeats_have_an_interval, a_dropped_table_leaves_nothing_behind, buckets_move_to_their_user_as_the_settings_say,
     copy_fills_columns_from_sequences, the_primary_keeps_transactions_serializable,
     an_overloaded_master_hands_shared_buckets_over, shared=three_instances)
