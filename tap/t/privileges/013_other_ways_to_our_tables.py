#!/usr/bin/python3
"""The predefined roles get nothing through shard groups, subscriptions and the errors of a site."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import major_version
from pgquorum_tap.passwords import ask_for_password
from pgquorum_tap.sharding import AdminSession, Session, Sharded
from pgquorum_tap.sites import GROUP, Sites

CHUNKS = r"SELECT oid::regclass::text FROM pg_class WHERE relkind = 'r' AND relowner = 'pgquorum_shard'::regrole"


def chunks_hide_what_their_table_hides(test):
    cluster = test.cluster(Sharded)
    for group in cluster.groups.values():
        AdminSession(group)("CREATE ROLE report LOGIN IN ROLE pg_read_all_data")

    def rows_at_the_groups():
        sessions = [Session(group, user="report") for group in cluster.groups.values()]
        return sum(session(f"SELECT count(*) FROM {chunk}")[0][0] for session in sessions for (chunk,) in session(CHUNKS))
    cluster.sql("""CREATE TABLE patient AS SELECT generate_series(1, 20) AS id; ALTER TABLE patient ENABLE ROW LEVEL SECURITY;
                   SELECT system.distribute_table('patient', 'id', 4)""")
    assert rows_at_the_groups() == 0
    binding = "SELECT count(*) FROM system.shard_group_binding()"
    assert Session(cluster.groups["shard1"], user="report")(binding) == [(0,)], "a dump without the rows is no group"
    cluster.sql("ALTER TABLE patient DISABLE ROW LEVEL SECURITY")
    assert rows_at_the_groups() == 20 and Session(cluster.groups["shard1"], user="report")(binding) == [(1,)]
    cluster.sql("ALTER TABLE patient ENABLE ROW LEVEL SECURITY")
    cluster.sql("SELECT system.move_chunk(min(chunk_id), 'shard2') FROM system.chunks WHERE shard_group = 'shard1'")
    cluster.await_moves()
    assert rows_at_the_groups() == 0 and cluster.value("SELECT count(*) FROM patient") == 20


def a_subscription_cannot_fill_our_tables(test):
    if major_version() < 16:
        test.skip("only a superuser subscribes")
    cluster = test.cluster(nodes=1, settings={"wal_level": "logical"})
    admin = AdminSession(cluster)
    admin("CREATE ROLE loader LOGIN REPLICATION PASSWORD 'sesame' IN ROLE pg_write_all_data, pg_create_subscription")
    admin("GRANT CREATE ON DATABASE postgres TO loader; CREATE TABLE notes (id int)")
    admin("CREATE DATABASE source OWNER loader")
    ask_for_password(cluster, "loader")
    source = Session(cluster, user="loader", password="sesame", dbname="source")
    source("""CREATE SCHEMA pgquorum_internal; CREATE TABLE pgquorum_internal.spool_repair (file text, problem text);
              CREATE TABLE notes (id int); CREATE PUBLICATION p FOR TABLE notes, pgquorum_internal.spool_repair""")
    source("SELECT pg_create_logical_replication_slot('feed', 'pgoutput')")
    node, since = cluster.nodes["node1"], cluster.log_size("node1")
    Session(cluster, user="loader", password="sesame")(
        f"CREATE SUBSCRIPTION feed CONNECTION 'host={node.host} port={node.port} dbname=source user=loader password=sesame' "
        "PUBLICATION p WITH (run_as_owner, create_slot = false, copy_data = false)")
    source("INSERT INTO notes VALUES (1)")
    source("INSERT INTO pgquorum_internal.spool_repair VALUES ('forged', 'forged')")
    cluster.await_log("node1", "pg_write_all_data does not cover", since)
    assert admin("TABLE notes") == [(1,)] and admin("TABLE pgquorum_internal.spool_repair") == []


def the_error_of_a_copy_quotes_no_row(test):
    sites = test.cluster(Sites)
    for node, bounds in zip(sites.names(), ("DEFAULT", "FOR VALUES IN ('other')")):
        sites.at(node, f"""CREATE TABLE patient (name text PRIMARY KEY) PARTITION BY LIST (name);
                           CREATE TABLE part PARTITION OF patient {bounds}""")
    sites.at("node1", f"""INSERT INTO patient VALUES ('confidential');
                          SELECT system.create_replication_group('{GROUP}'), system.add_replicated_table('{GROUP}', 'patient')""")
    sites.at("node2", f"SELECT system.join_replication_group('{GROUP}', %s, %s)", [sites.address(node) for node in sites.names()])
    said = wait_for(lambda: sites.at("node2", "SELECT last_error FROM system.replication_peers WHERE last_error ~ '^23'"),
                    "the copy fails")
    assert "partition" in said[0][0] and "confidential" not in said[0][0], said
    sites.await_log("node2", "confidential")


main(chunks_hide_what_their_table_hides, a_subscription_cannot_fill_our_tables, the_error_of_a_copy_quotes_no_row)
