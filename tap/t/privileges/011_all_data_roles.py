#!/usr/bin/python3
"""What pg_write_all_data, pg_read_all_data and monitoring roles get from the extension's relations, which the catalog lists."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.sharding import AdminSession, Session
from pgquorum_tap.sites import GROUP, Sites

SECRET = "confidential"
ROLES = """CREATE ROLE loader LOGIN IN ROLE pg_write_all_data; CREATE ROLE report LOGIN IN ROLE pg_read_all_data;
           CREATE ROLE watcher LOGIN IN ROLE pgquorum_monitor, pg_monitor; CREATE ROLE own LOGIN;
           CREATE ROLE everything LOGIN BYPASSRLS IN ROLE pg_read_all_data, pg_write_all_data, pgquorum_monitor"""
PATIENT = """CREATE TABLE patient (name text PRIMARY KEY, diagnosis text, code text UNIQUE, visits int);
              ALTER TABLE patient ENABLE ROW LEVEL SECURITY;
              CREATE FUNCTION count_visits() RETURNS trigger LANGUAGE plpgsql
                AS $$BEGIN IF NEW.visits = 9 THEN PERFORM NEW.diagnosis::int; END IF; RETURN NEW; END$$"""
OURS = "relnamespace::regnamespace::text IN ('system', 'crdt', 'pgquorum_internal')"
TOAST_TABLES = f"SELECT reltoastrelid::regclass::text FROM pg_class WHERE {OURS} AND reltoastrelid <> 0"
RELATIONS = f"""SELECT oid::regclass::text, (SELECT min(quote_ident(attname)) FROM pg_attribute
                                             WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
                FROM pg_class c WHERE {OURS} AND relkind = ANY (%s::"char"[])"""


def sites_with_hidden_rows(test):
    """Both have a conflict, a displaced row, deleted keys and a password. The second also has a dead letter."""
    sites = test.cluster(Sites, own_roles=True, settings={"fsync": "off", "max_prepared_transactions": 10})
    for node in sites.names():
        sites.at(node, f"{ROLES}; {PATIENT}")
    sites.at("node2", """CREATE TRIGGER visits BEFORE INSERT ON patient FOR EACH ROW EXECUTE FUNCTION count_visits();
                         ALTER TABLE patient ENABLE ALWAYS TRIGGER visits""")
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}'), system.add_replicated_table('{GROUP}', 'patient')")
    sites.at("node2", f"SELECT system.join_replication_group('{GROUP}', %s, %s)",
             [f"{sites.address(node)} password={SECRET}" for node in sites.names()])
    sites.await_value("node2", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "both sites stream")
    sites.cut()
    for node in sites.names():
        sites.at(node, f"""INSERT INTO patient VALUES ('{SECRET}', '{SECRET} at {node}', NULL, 0),
                                                      ('{node}', '{SECRET}', '{SECRET}', 0);
                           INSERT INTO patient SELECT '{SECRET} {node} ' || i FROM generate_series(1, 3) i""")
        sites.at(node, "DELETE FROM patient WHERE visits IS NULL")
    sites.at("node1", f"INSERT INTO patient VALUES ('refused', '{SECRET}', NULL, 9)")
    sites.heal()
    for view in ("replication_conflicts", "displaced_rows", "replication_dead_letters"):
        sites.await_value("node2", f"SELECT count(*) > 0 FROM system.{view} v WHERE v::text ~ '{SECRET}'", True)
    sites.at("node2", "ANALYZE")
    return sites


def no_relation_can_be_changed(_test, sites):
    for role in ("loader", "everything"):
        session = Session(sites, "node2", user=role)
        for table, column in sites.at("node2", RELATIONS, (["r", "p"],)):
            session.fails(f"DELETE FROM {table}", "42501")
            session.fails(f"INSERT INTO {table} DEFAULT VALUES", "42501")
            session.fails(f"COPY {table} FROM STDIN" if column is None else f"UPDATE {table} SET {column} = DEFAULT", "42501")
        for view, _ in sites.at("node2", f"{RELATIONS} AND pg_relation_is_updatable(oid, true) <> 0", (["v"],)):
            session.fails(f"DELETE FROM {view}", "42501")
        for sequence, _ in sites.at("node2", RELATIONS, (["S"],)):
            for call in ("nextval('{}')", "setval('{}', 1)", "setval('{}', 1, false)"):
                session.fails(f"SELECT {call.format(sequence)}", "42501")
        session("CREATE TEMP VIEW mine AS TABLE pgquorum_internal.shard_chunk")
        session.fails("DELETE FROM mine", "42501")
        session.fails("COPY pgquorum_internal.shard_chunk FROM STDIN", "42501")


def no_relation_shows_a_hidden_value(_test, sites):
    hidden = f"{SECRET}|{SECRET.encode().hex()}"
    relations = [name for name, _ in sites.at("node2", RELATIONS, (["r", "p", "v", "m"],))]

    def showing(session):
        outcomes = {name: session.outcome(f"SELECT 1 FROM {name} r WHERE r::text ~ '{hidden}' LIMIT 1") for name in relations}
        return {name for name, outcome in outcomes.items() if outcome == [(1,)]}

    assert len(showing(AdminSession(sites, "node2"))) >= 8
    samples = "SELECT DISTINCT tablename FROM pg_stats WHERE schemaname = 'pgquorum_internal' AND tablename = 'tombstone'"
    assert sites.at("node2", samples)
    for role in ("report", "watcher", "everything"):
        session = Session(sites, "node2", user=role)
        assert showing(session) == set() and session(samples) == [], role
        for (toast,) in sites.at("node2", TOAST_TABLES):
            session.fails(f"TABLE {toast}", "42501")
        assert session("SELECT DISTINCT sqlstate FROM system.replication_dead_letters") == [("22P02",)]


def grants_and_other_tables_are_not_affected(_test, sites):
    local = "SET pgquorum.replicate_ddl = off;"
    sites.at("node2", f"""{local} CREATE TABLE plain (id serial); GRANT DELETE ON pgquorum_internal.shard_chunk TO loader;
                          GRANT SELECT ON pgquorum_internal.tombstone TO report""")
    Session(sites, "node2", user="loader")("INSERT INTO plain DEFAULT VALUES; DELETE FROM pgquorum_internal.shard_chunk")
    report = Session(sites, "node2", user="report")
    assert report("TABLE plain") == [(1,)] and report("TABLE pgquorum_internal.tombstone")


def dumps_and_restores_work(test, sites):
    dump, url = test.directory() / "dump", sites.node_url("node1").replace("/postgres?", "/{}?")
    dump.touch()
    dump.chmod(0o666)
    for database in ("source", "own", "report"):
        sites.at("node1", f"CREATE DATABASE {database} OWNER own")
        AdminSession(sites, "node1", dbname=database)("CREATE EXTENSION IF NOT EXISTS pgquorum")
    Session(sites, "node1", user="own", dbname="source")("CREATE TABLE notes (id serial); INSERT INTO notes DEFAULT VALUES")
    for role in ("own", "report"):
        run(bindir() / "pg_dump", "-Fc", "-f", dump, "-d", f"{url.format('source')}&user={role}")
        run(bindir() / "pg_restore", "--no-comments", "-e", "-d", f"{url.format(role)}&user=own", dump)
        assert Session(sites, "node1", user="own", dbname=role)("TABLE notes") == [(1,)]
    sites.at("node1", "CREATE DATABASE old")
    AdminSession(sites, "node1", dbname="old")("DROP EXTENSION IF EXISTS pgquorum; CREATE EXTENSION pgquorum VERSION '0.2.0'")
    run(bindir() / "pg_dump", "-f", dump, "-d", f"{url.format('old')}&user=report")
    run(bindir() / "pg_dump", "-f", dump, "-d", sites.node_url("node2", "everything"))
    assert f"{SECRET} at node" in dump.read_text()


main(no_relation_can_be_changed, no_relation_shows_a_hidden_value, grants_and_other_tables_are_not_affected,
     dumps_and_restores_work, shared=sites_with_hidden_rows)
