#!/usr/bin/python3
"""Roles without superuser rights do not disturb replication, and see no password and no unmasked data."""
import psycopg2
import psycopg2.extras
from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites
from pgquorum_tap.tap import Unfit

PASSWORD = "made-up"
DEFAULTS = {"role": "app", "search_path": "public, pg_catalog", "default_transaction_read_only": "on",
            "default_transaction_isolation": "serializable", "statement_timeout": 1, "lock_timeout": 1,
            "idle_session_timeout": 1, "idle_in_transaction_session_timeout": 1, "wal_sender_timeout": 1, "datestyle": "German",
            "array_nulls": "off", "xmloption": "document", "standard_conforming_strings": "off", "quote_all_identifiers": "on",
            "exit_on_error": "on", "local_preload_libraries": "missing", "restrict_nonsystem_relation_kind": "view",
            "pgquorum.read_level": "strong"}


def two_sites(test):
    sites = test.cluster(Sites, own_roles=True, settings={"max_prepared_transactions": 10, "log_statement": "all"})
    for node in sites.names():
        sites.at(node, "CREATE ROLE app LOGIN; CREATE ROLE auditor IN ROLE pg_read_all_data;"
                       " ALTER DATABASE postgres OWNER TO app")
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    return sites


def no_log_has(sites, text):
    for node in sites.names():
        assert text not in sites.log_since(node), node


def passwords_stay_private(_test, sites):
    """The sessions that a user types a password into do not log all statements; those of the other site do."""
    sites.at("node2", "ALTER ROLE postgres SET log_statement = none")
    place = f"{sites.address('node1')} target_session_attrs=read-write password={PASSWORD}"
    own = f"{sites.address('node2')} target_session_attrs=read-write password={PASSWORD}"
    join = "SELECT system.join_replication_group('{}', '{}', '{}')"
    sites.refused("node2", join.format("typo", place, own), "42704", "typo")
    sites.refused("node2", join.format(GROUP, f"{place} {PASSWORD}", own), "08006", "is invalid")
    sites.at("node2", join.format(GROUP, place, own))
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "both sites stream")
    for _ in range(2):  # the second time it fails
        try:
            sites.at("node2", f"SELECT system.replicate_ddl($$CREATE ROLE clerk PASSWORD '{PASSWORD}'$$)")
        except psycopg2.errors.DuplicateObject:
            pass
    assert "admit_site" in sites.log_since("node1")
    no_log_has(sites, PASSWORD)
    for node in sites.names():
        sites.at(node, "ANALYZE pgquorum_internal.replication_site")
        read = "SET ROLE auditor; SELECT {}"
        assert sites.at(node, read.format("conninfo FROM pgquorum_internal.replication_site")) == []
        assert sites.at(node, read.format("statement FROM system.ddl_history")) == [("CREATE ROLE clerk PASSWORD (omitted)",)]
        assert sites.at(node, read.format("1 FROM pg_statistic JOIN pg_attribute ON (attrelid, attnum) = (starelid, staattnum)"
                                          " WHERE attname ~ 'conninfo' AND starelid::regclass::text ~ 'pgquorum'")) == []


def decoded_messages(sites, slot):
    """The contents of pgquorum's transactional messages, as pgoutput shows them."""
    rows = sites.at("node1", f"SELECT data FROM pg_logical_slot_get_binary_changes('{slot}', NULL, NULL, 'proto_version', '1',"
                             " 'publication_names', 'nothing', 'messages', 'on')")
    messages = [bytes(data)[10:].split(b"\0", 1) for (data,) in rows if bytes(data)[:2] == b"M\1"]
    return [(prefix.decode(), rest[4:]) for prefix, rest in messages]


def emit(prefix, content):
    return f"SELECT pg_logical_emit_message(true, '{prefix}', '\\x{content.hex()}'::bytea);"


def messages_of_users_are_ignored(_test, sites):
    """A note says which version a write has seen. With one that is not its own, the write would count as a conflict."""
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v text); GRANT ALL ON t TO app", "t")
    sites.at("node1", "CREATE PUBLICATION nothing")
    sites.at("node1", "SELECT pg_create_logical_replication_slot('messages', 'pgoutput')")
    sites.at("node2", "INSERT INTO t VALUES (1, 'first')")
    sites.settle("t")
    sites.at("node1", "UPDATE t SET v = 'second'")
    (_, note), = decoded_messages(sites, "messages")
    sites.at("node1", "DELETE FROM t")
    sites.settle("t")
    sites.at("node1", "INSERT INTO t VALUES (1, 'third')")
    for content in (b"", b"hello", note, note[:-16]):
        sites.at("node1", f"SET ROLE app; {emit('pgquorum', content)} UPDATE t SET v = v || '!'")
    sites.settle("t")
    assert sites.at("node2", "SELECT kind FROM system.replication_conflicts") == []


def rows_that_users_emit_are_not_published(_test, sites):
    sites.at("node1", "CREATE TABLE users (id int PRIMARY KEY, email text); INSERT INTO users VALUES (1, 'clear')")
    sites.at("node1", """SELECT system.create_publication('p', '[{"table": "users", "transformations": {"email": "hash"}}]')""")
    sites.at("node1", "SELECT system.create_publication_slot('p', 'p')")
    decoded_messages(sites, "messages")
    sites.at("node1", "CALL system.copy_publication('p', 'p')")
    (prefix, row), = decoded_messages(sites, "messages")
    for content in (b"hello", row, row[:-16]):
        sites.at("node1", f"SET ROLE app; {emit(prefix, content)}")
    # Release 0.1.0 does not sign. What counts is the extension's version when a message is written.
    version = sites.value("SELECT extversion FROM pg_extension WHERE extname = 'pgquorum'", node="node1")
    set_version = "UPDATE pg_extension SET extversion = %s WHERE extname = 'pgquorum'"
    sites.at("node1", set_version, ("0.1.0",))
    sites.at("node1", emit(prefix, b"hello") + emit("pgquorum", b"hello") + emit(prefix, row[:-16]))
    sites.at("node1", set_version, (version,))
    sites.settle()
    sent = sites.at("node1", sites.allow_plugin() + "; SELECT chr(get_byte(data, 0)) FROM"
                    " pg_logical_slot_get_binary_changes('p', NULL, NULL, 'proto_version', '1', 'publication_names', 'p')")
    assert "".join(kind for (kind,) in sent) == "BRDIC" "BDIC", sent


def refusal(work):
    try:
        work()
    except psycopg2.Error as error:
        return str(error)
    raise AssertionError("it was not refused")


def a_subscriber_gets_only_its_publication(_test, sites):
    sites.at("node1", "CREATE ROLE warehouse LOGIN REPLICATION; SELECT system.grant_publication('p', 'warehouse');"
                      " SELECT pg_create_physical_replication_slot('physical', true)")
    position = sites.value("SELECT restart_lsn::text FROM pg_replication_slots WHERE slot_name = 'physical'", node="node1")
    place = f"host=127.0.0.1 port={sites.nodes['node1'].port} user=warehouse dbname=postgres"
    only = "may only stream masked publications"
    assert only in refusal(lambda: psycopg2.connect(place, connection_factory=psycopg2.extras.PhysicalReplicationConnection))
    connection = psycopg2.connect(place, connection_factory=psycopg2.extras.LogicalReplicationConnection)
    cursor = connection.cursor()
    for command, text in (("BASE_BACKUP (CHECKPOINT 'fast')", only), (f"START_REPLICATION PHYSICAL {position}", only),
                          (f"START_REPLICATION SLOT physical {position}", only),
                          ("START_REPLICATION SLOT messages LOGICAL 0/0", "pgoutput"),
                          ("SELECT pg_logical_slot_peek_binary_changes('messages', NULL, NULL)", "pgoutput"),
                          ("START_REPLICATION SLOT p LOGICAL 0/0 (proto_version)", "needs a value")):
        assert text in refusal(lambda c=command: cursor.execute(c)), command
    cursor.start_replication("p", options={"proto_version": "1", "publication_names": "p"})
    sites.at("node1", "INSERT INTO users VALUES (2, 'clear')")
    assert wait_for(cursor.read_message, "the publication is streamed").payload[:1] == b"B"
    connection.close()
    sites.at("node1", "SELECT pg_drop_replication_slot('physical'), pg_drop_replication_slot('messages')")


def a_subscriber_of_the_last_release_is_restricted_too(_test, sites):
    """The install and the update script find it by the setting that it was given."""
    if not sites.lists_plugins():
        raise Unfit("the server has no such setting")
    sites.at("node1", "CREATE ROLE old LOGIN REPLICATION;" + sites.allow_plugin("ALTER ROLE old"))
    sites.at("node1", "CREATE DATABASE second")
    connection = psycopg2.connect(sites.node_url("node1"), dbname="second")
    connection.cursor().execute("CREATE EXTENSION pgquorum; COMMIT")
    connection.close()
    assert sites.value("SELECT pg_has_role('old', 'pgquorum_subscriber', 'MEMBER')", node="node1")


def a_prepared_transaction_of_a_user_is_no_branch(_test, sites):
    name = "pgquorum branch 99999999999 1 1 mine"
    sites.at("node2", f"SET ROLE app; BEGIN; PREPARE TRANSACTION '{name}'")
    ended = sites.value("BEGIN; SELECT pg_current_xact_id()::text", node="node1")  # rolled back with the connection
    sites.at("node2", f"BEGIN; PREPARE TRANSACTION 'pgquorum branch 1 {ended} 2 real'")
    sites.await_value("node2", "SELECT array_agg(gid) FROM pg_prepared_xacts", [name])
    sites.at("node2", f"ROLLBACK PREPARED '{name}'")


def the_databases_defaults_stop_nothing(_test, sites):
    """The test's own sessions override them."""
    sites.replicate("CREATE TABLE kinds (id int PRIMARY KEY, day date, list text[], fragment xml)", "kinds")
    sessions = {node: sites.admin(node).cursor() for node in sites.names()}
    for node, session in sessions.items():
        session.execute("SET ROLE app;" + "".join(f"ALTER DATABASE postgres SET {name} = '{value}';"
                                                  for name, value in DEFAULTS.items()) + "RESET ROLE")
    for session in sessions.values():
        session.execute("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE backend_type ~ '^pgquorum repl'")

    def value(node, query):
        sessions[node].execute(query)
        return sessions[node].fetchone()[0]
    sessions["node1"].execute("INSERT INTO kinds VALUES (1, '2025-02-01', '{NULL}', 'a<b/>')")
    wait_for(lambda: value("node2", "SELECT max(kinds::text) FROM kinds") == "(1,2025-02-01,{NULL},a<b/>)", "the row arrives")
    sessions["node2"].execute("ALTER TABLE kinds ADD note text DEFAULT 'back\\slash'")
    assert value("node1", "SELECT note FROM kinds") == "back\\slash"
    assert value("node1", f"SELECT count(*) FROM system.verify_convergence('{GROUP}')") == 0
    for session in sessions.values():
        session.execute("ALTER DATABASE postgres RESET ALL")
        session.connection.close()


def a_socket_directory_may_have_any_name(test, _sites):
    sites = test.cluster(Sites)
    directory = sites.nodes["node1"].data.parent / "it's a socket"
    sites._run("mkdir", directory)
    for node in sites.names():
        sites.at(node, "ALTER SYSTEM SET unix_socket_directories = %s", (str(directory),))
        sites.stop(node)
        sites.start(node)
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    place = psycopg2.extensions.make_dsn(host=str(directory), port=sites.nodes["node1"].port, user="postgres")
    sites.at("node2", "SELECT system.join_replication_group(%s, %s)", (GROUP, place))
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "both sites stream")


main(passwords_stay_private, messages_of_users_are_ignored, rows_that_users_emit_are_not_published,
     a_subscriber_gets_only_its_publication, a_subscriber_of_the_last_release_is_restricted_too,
     a_prepared_transaction_of_a_user_is_no_branch, the_databases_defaults_stop_nothing,
     a_socket_directory_may_have_any_name, shared=two_sites)
