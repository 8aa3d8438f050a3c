#!/usr/bin/python3
"""What PostgreSQL 16, 17 and 18 add, with each part of pgquorum that it concerns."""
import io
import os

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import error_of
from pgquorum_tap.cluster import bindir, major_version, run
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.instances import Instances
from pgquorum_tap.machine import Machine, append, as_account
from pgquorum_tap.routing import Routed
from pgquorum_tap.sharding import AdminSession, Session, Sharded, in_background
from pgquorum_tap.sites import Sites
from pgquorum_tap.upgrade import newer_installation

os.environ.update(newer_installation())
VIRTUAL = "(id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2) VIRTUAL NOT NULL CHECK (twice < 1000))"


def libpq_spreads_sessions_over_the_nodes(test):
    cluster = test.cluster()
    ports = {name: str(node.port) for name, node in cluster.nodes.items()}
    url = f"postgresql://{cluster.account}@{','.join(f'127.0.0.1:{port}' for port in ports.values())}/postgres"

    def reached(attributes):
        target = f"{url}?load_balance_hosts=random&target_session_attrs={attributes}"
        return {run(bindir() / "psql", "-XAtc", "SHOW port", target).stdout.strip() for _ in range(40)}

    assert reached("read-write") == {ports.pop(cluster.await_primary())}
    assert reached("standby") == set(ports.values())


def applied_updates_reach_summarizing_indexes(test):
    sites = test.cluster(Sites).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, n int); CREATE INDEX ON t USING brin (n)", "t")
    for statement in ("INSERT INTO t VALUES (1, 1)", "UPDATE t SET n = 1000"):
        sites.at("node1", statement)
        sites.settle("t")
    for condition in ("n = 1000", "id = 1"):
        assert sites.at("node2", f"SET enable_seqscan = off; SELECT id FROM t WHERE {condition}") == [(1,)]


def membership_without_rights_distributes_no_table(test):
    sql = AdminSession(test.cluster(Sharded))
    sql("""CREATE ROLE app; CREATE ROLE hirer; GRANT app TO hirer WITH ADMIN true, INHERIT false, SET false;
           CREATE TABLE t (id int); ALTER TABLE t OWNER TO app; SET SESSION AUTHORIZATION hirer""")
    sql.fails("SELECT system.distribute_table('t', 'id')", "42501")


def a_transaction_timeout_ends_no_worker_or_link(test):
    sites = test.cluster(Sites)
    os.environ["PGOPTIONS"] = "-c transaction_timeout=0"
    test.on_end(os.environ.pop, "PGOPTIONS")
    for node in sites.names():
        sites.at(node, "ALTER DATABASE postgres SET transaction_timeout = 1")
    sites.group().replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    sites.at("node1", "INSERT INTO t SELECT generate_series(1, 20000)")
    sites.settle("t")
    assert not [node for node in sites.names() if "transaction timeout" in sites.log_since(node)]


def the_cluster_keeps_its_slots_itself(test):
    cluster = test.cluster(nodes=1, settings={"sync_replication_slots": "on", "idle_replication_slot_timeout": "1s"})
    assert [cluster.value(f"SHOW {name}") for name in ("sync_replication_slots", "idle_replication_slot_timeout")] == ["off", "0"]
    assert "synchronized_standby_slots" in str(error_of(cluster.sql, "ALTER SYSTEM SET synchronized_standby_slots = ''"))
    assert cluster.value("SHOW max_active_replication_origins") == cluster.value("SHOW max_replication_slots") != "10"


def sites_compute_virtual_columns_and_skip_unenforced_constraints(test):
    sites = test.cluster(Sites, settings={"max_prepared_transactions": 10}).group()
    sites.replicate(f"CREATE TABLE t {VIRTUAL}", "t")
    sites.replicate("CREATE TABLE c (id int PRIMARY KEY CHECK (id < 0) NOT ENFORCED, t int REFERENCES t NOT ENFORCED)", "c")
    sites.at("node1", "INSERT INTO t VALUES (1, 1), (2, 2); UPDATE t SET n = n + 1; INSERT INTO c VALUES (1, 99)")
    sites.settle("t", "c")
    assert sites.at("node2", "SELECT sum(twice), (SELECT t FROM c) FROM t") == [(10, 99)]
    sites.at("node1", "ALTER TABLE t ADD thrice int GENERATED ALWAYS AS (n)")
    sites.at("node1", "ALTER TABLE t DROP CONSTRAINT t_twice_check")
    sites.at("node1", "ALTER TABLE t ALTER thrice SET EXPRESSION AS (n * 3)")
    assert sites.at("node2", "SELECT sum(thrice) FROM t") == [(15,)]
    sites.at("node1", "DELETE FROM c")
    sites.at("node1", "ALTER TABLE c ALTER CONSTRAINT c_t_fkey ENFORCED")
    sites.settle("c")
    sites.cut()
    sites.at("node1", "DELETE FROM t WHERE id = 2")
    sites.at("node2", "INSERT INTO c VALUES (2, 2)")
    sites.heal()
    sites.settle("t", "c")
    assert sites.at("node1", "SELECT id FROM c WHERE t NOT IN (SELECT id FROM t)") == []


def a_masked_publication_computes_virtual_columns(test):
    servers = test.cluster(Sites)
    servers.at("node1", f"CREATE TABLE t {VIRTUAL}; ALTER TABLE t ADD email text")
    servers.at("node2", "CREATE TABLE t (id int PRIMARY KEY, twice int, email text)")
    servers.at("node1", """SELECT system.create_publication('small', '[{"table": "t", "columns": ["id", "twice", "email"],
                           "row_filter": "twice > 10 IS NOT TRUE", "transformations": {"email": "hash"}}]')""")
    servers.at("node1", "CREATE ROLE reader LOGIN REPLICATION; SELECT system.grant_publication('small', 'reader')")
    servers.at("node1", "SELECT system.create_publication_slot('small', 'small')")
    place = f"host=127.0.0.1 port={servers.nodes['node1'].port} user=reader dbname=postgres"
    servers.at("node2", f"CREATE SUBSCRIPTION small CONNECTION '{place}' PUBLICATION small"
                        " WITH (create_slot = false, copy_data = false)")
    servers.at("node1", "INSERT INTO t VALUES (1, 1), (2, 20)")
    rows = wait_for(lambda: servers.at("node2", "SELECT id, twice FROM t"), "rows arrive")
    assert rows == [(1, 2)], rows


def compare_with_heap(sql):
    sql(f"CREATE TABLE plain {VIRTUAL} USING heap")
    for statement in ("INSERT INTO {} SELECT i, i % 7 FROM generate_series(1, 50) i",
                      "SELECT sum(twice) FROM {}", "SELECT twice, count(*) FROM {} GROUP BY 1", "SELECT x::text FROM {} x",
                      "SELECT count(*) FROM {0} a JOIN {0} b USING (id, twice)", "SELECT id FROM {} WHERE twice = 4",
                      "SELECT coalesce(n, -1), count(*) FROM {} GROUP BY ROLLUP (n)",
                      "SELECT n, (SELECT count(*) FROM {0} i WHERE i.id = o.n GROUP BY o.n) FROM {0} o GROUP BY n",
                      "UPDATE {} SET n = 600", "UPDATE {} SET n = NULL", "UPDATE {} SET n = twice RETURNING old.twice, new.twice",
                      "DELETE FROM {} WHERE twice = 8 RETURNING id", "DELETE FROM {} WHERE n = 2 RETURNING old.id, new.id",
                      "MERGE INTO {} USING (VALUES (3)) s (k) ON id = k WHEN NOT MATCHED BY SOURCE THEN UPDATE SET n = n + 1"
                      " RETURNING id, merge_action(), twice",
                      "ALTER TABLE {} ADD thrice int GENERATED ALWAYS AS (n * 3)", "ANALYZE {}", "TABLE {}",
                      "ALTER TABLE {} ALTER twice SET EXPRESSION AS (n * 4), ALTER n SET NOT NULL", "TABLE {}",
                      "ALTER TABLE {} DROP twice, DROP thrice, ADD m int",
                      "ALTER TABLE {} ADD CONSTRAINT filled NOT NULL m NOT VALID",
                      "INSERT INTO {} VALUES (99, 1)", "UPDATE {} SET m = NULL", "ALTER TABLE {} VALIDATE CONSTRAINT filled",
                      "UPDATE {} SET m = 1", "ALTER TABLE {} VALIDATE CONSTRAINT filled", "UPDATE {} SET m = NULL"):
        got, wanted = (sql.outcome(statement.format(table)) for table in ("t", "plain"))
        assert got == wanted or sorted(got) == sorted(wanted), (statement, got, wanted)
        assert wanted != "42601", statement


def distributed_tables_have_virtual_columns(test):
    sql = Session(test.cluster(Sharded))
    sql(f"CREATE TABLE t {VIRTUAL}")
    sql("SELECT system.distribute_table('t', 'id'); SET pgquorum.distributed_query_threshold = 0")
    compare_with_heap(sql)


def fusion_tables_have_virtual_columns(test):
    sql = Session(test.cluster(FusionServer), "node1")
    sql(f"CREATE TABLE t {VIRTUAL} USING fusion")
    compare_with_heap(sql)


def a_site_changes_no_schema_without_event_triggers(test):
    sites = test.cluster(Sites).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    sites.at("node1", """CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no'; END$$;
                         CREATE EVENT TRIGGER broken ON login EXECUTE FUNCTION refuse()""")
    sql = AdminSession(sites, "node1", options="-c event_triggers=off")
    sql.fails("DROP TABLE t", "55000")
    sql("DROP EVENT TRIGGER broken; SET event_triggers = on; DROP FUNCTION refuse")


def a_forbidden_alter_system_changes_nothing(test):
    node = Machine(test).initdb()
    append(node.data / "postgresql.conf", "allow_alter_system = off\n")
    node.init()
    node.start()
    for setting in ("wal_compression = on", "pgquorum.max_failover_attempts = 9"):
        done = as_account(bindir() / "psql", "-Xh", node.home, "-p", node.port, "-c", f"ALTER SYSTEM SET {setting}", "postgres",
                          check=False)
        assert "not allowed" in done.stderr, done
    assert node.sql("SELECT count(*) FROM system.cluster_parameters WHERE name = 'wal_compression'") == "0"
    node.sql("SELECT system.set_parameter('work_mem', '9MB')")
    node.await_value("SHOW work_mem", "9MB")


def a_new_node_gets_the_included_rules(test):
    first, second = Machine(test).initdb(), Machine(test, "node2")
    rules = first.data / "pg_hba.conf"
    rules.write_text('include_if_exists "../our rules/first" # bans\r\n' + rules.read_text())
    append(first.home / "our rules/first", "host all @banned all reject\n")
    append(first.home / "our rules/banned", "former\n")
    append(first.data / "pg_ident.conf", "include_dir ../maps\n")
    append(first.home / "maps/staff.conf", "staff root app\n")
    first.init()
    first.start()
    first.sql("CREATE ROLE app LOGIN", "CREATE ROLE former LOGIN")
    second.join(first)
    second.start(2)
    assert second.admits("app") and not second.admits("former")
    assert second.sql("SELECT pg_username FROM pg_ident_file_mappings WHERE map_name = 'staff'") == "app"


def the_router_serves_new_clients_and_login_triggers(test):
    cipher = "TLS_CHACHA20_POLY1305_SHA256"
    cluster = test.cluster(Routed, nodes=1, settings={"ssl_tls13_ciphers": cipher})
    cluster.sql("""CREATE ROLE app LOGIN;
                   CREATE FUNCTION greet() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN SET work_mem = '9MB'; END$$;
                   CREATE EVENT TRIGGER greet ON login EXECUTE FUNCTION greet()""")
    for options in ("sslnegotiation=direct", "max_protocol_version=3.2"):
        said = run(bindir() / "psql", "-XAt", "-c", "\\conninfo", "-c", "SHOW work_mem", "-c", "SET work_mem = '1MB'",
                   f"{cluster.router_url(user='app')}?sslmode=require&{options}").stdout
        assert cipher in said and "9MB" in said, said


def decoding_on_a_standby_warns(test):
    cluster = test.cluster(nodes=2, settings={"wal_level": "logical"})
    sql = AdminSession(cluster, cluster.standbys()[0])
    created = in_background(sql, "SELECT pg_create_logical_replication_slot('near', 'pgoutput')")
    wait_for(lambda: cluster.sql("SELECT pg_log_standby_snapshot()") and created.done(), "the slot is there")
    assert created.result() and "a failover discards" in sql.connection.notices[0]


def copy_on_any_instance_draws_marked_defaults(test):
    cluster = test.cluster(Instances)
    cluster.await_instances()
    cluster.sql("CREATE TABLE t (id serial, n int) USING fusion")
    sql = Session(cluster, cluster.standbys()[0])
    wait_for(lambda: sql.outcome("TABLE t") == [], "the table is there")
    sql.connection.cursor().copy_expert("COPY t FROM STDIN (FORMAT csv, DEFAULT 'D')", io.StringIO("D,1\n-7,2\n"))
    assert sql("SELECT id > 0 FROM t ORDER BY n") == [(True,), (False,)]


SINCE = {16: (copy_on_any_instance_draws_marked_defaults, decoding_on_a_standby_warns, a_new_node_gets_the_included_rules,
              applied_updates_reach_summarizing_indexes, membership_without_rights_distributes_no_table),
         17: (a_forbidden_alter_system_changes_nothing,
              a_site_changes_no_schema_without_event_triggers,
              a_transaction_timeout_ends_no_worker_or_link,),
         18: (the_router_serves_new_clients_and_login_triggers, a_masked_publication_computes_virtual_columns,
              the_cluster_keeps_its_slots_itself, sites_compute_virtual_columns_and_skip_unenforced_constraints,
              distributed_tables_have_virtual_columns, fusion_tables_have_virtual_columns)}
main(libpq_spreads_sessions_over_the_nodes,
     *(function for version, functions in SINCE.items() if version <= major_version() for function in functions))
