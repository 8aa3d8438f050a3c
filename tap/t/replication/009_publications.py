#!/usr/bin/python3
"""Tables published for PostgreSQL's own subscribers: filtered, masked on this side, in order with a copy of existing rows."""
import json
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import error_of
from pgquorum_tap.identifiers import column_names, quote, schema_names
from pgquorum_tap.sites import Sites

USERS = ("CREATE TABLE users (id int PRIMARY KEY, email text, phone varchar(20), active boolean, created_at date, note text)")
SEEN = "CREATE TABLE users (id int PRIMARY KEY, email text, phone varchar(20), created_at date)"
EXAMPLE = [{"table": "users", "columns": ["id", "email", "phone", "created_at"], "row_filter": "active = true",
            "transformations": {"email": "hash", "phone": {"mask": "partial", "keep": 3}}, "operations": ["insert", "update"]}]


def publisher_and_subscriber(test):
    """node1 publishes; node2 is a server without the extension."""
    servers = test.cluster(Sites, nodes=2)
    servers.at("node2", "DROP EXTENSION pgquorum")
    servers.at("node1", "CREATE ROLE reader LOGIN REPLICATION")
    return servers


def publish(servers, name, tables):
    return servers.value("SELECT system.create_publication(%s, %s)", (name, json.dumps(tables)), node="node1")


def subscribe(servers, name, options, user="reader", node="node2"):
    place = f"host=127.0.0.1 port={servers.nodes['node1'].port} user={user} dbname=postgres"
    servers.at(node, f"CREATE SUBSCRIPTION {name} CONNECTION '{place}' PUBLICATION {name} {options}")


def subscribe_to_slot(servers, name):
    servers.at("node1", f"SELECT system.grant_publication('{name}', 'reader')")
    servers.at("node1", f"SELECT system.create_publication_slot('{name}', '{name}')")
    subscribe(servers, name, f"WITH (create_slot = false, slot_name = {name}, copy_data = false)")


def settle(servers, slot):
    """The subscriber has everything that was committed."""
    end = servers.value("SELECT pg_current_wal_insert_lsn()::text", node="node1")
    wait_for(lambda: servers.value("SELECT confirmed_flush_lsn >= %s::pg_lsn FROM pg_replication_slots WHERE slot_name = %s",
                                   (end, slot), node="node1"), "the subscriber has everything")


def published(servers, publication, table):
    """What a publication shows of a table now."""
    view = servers.value("SELECT format('published_%%s_%%s', p.oid, %s::regclass::oid) FROM pg_publication p WHERE pubname = %s",
                         (table, publication), node="node1")
    columns = servers.value("SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute"
                            " WHERE attrelid = ('pgquorum_internal.' || %s)::regclass AND attnum > 1", (view,), node="node1")
    return servers.at("node1", f"SELECT ROW({columns})::text FROM pgquorum_internal.{view} ORDER BY 1")


def the_documents_example(_test, servers):
    servers.at("node1", USERS)
    servers.at("node2", SEEN)
    servers.at("node1", "INSERT INTO users SELECT i, 'user' || i || '@example.com', '555-0' || i, i % 2 = 0, '2025-12-25',"
                        " 'secret' FROM generate_series(100, 2599) i")
    assert publish(servers, "active_users_pub", EXAMPLE) == "pgquorum_publication"
    subscribe_to_slot(servers, "active_users_pub")
    servers.at("node1", "CALL system.copy_publication('active_users_pub', 'active_users_pub')")
    servers.at("node1", "INSERT INTO users VALUES (1, 'new@example.com', '12345', true, '2026-01-01', 'secret'),"
                        " (2, 'not@example.com', '12345', false, '2026-01-01', 'secret')")
    servers.at("node1", "UPDATE users SET phone = '777999' WHERE id = 100")
    servers.at("node1", "UPDATE users SET active = NOT active WHERE id IN (102, 103)")  # one goes, one comes
    servers.at("node1", "UPDATE users SET id = 5 WHERE id = 104")
    settle(servers, "active_users_pub")
    rows = dict((row[0], row[1:]) for row in servers.at("node2", "SELECT id, email, phone FROM users"))
    assert len(rows) == 1251 and 2 not in rows and 102 not in rows and 104 not in rows, len(rows)
    assert rows[100][1] == "***999" and rows[1][1] == "**345" and rows[5][1] == "*****104", rows[100]
    assert all(len(email) == 64 for email, _ in rows.values()) and len({email for email, _ in rows.values()}) == len(rows)
    assert published(servers, "active_users_pub", "users") == servers.contents("node2", "users")
    servers.at("node1", "DELETE FROM users WHERE id = 1")  # not published
    settle(servers, "active_users_pub")
    assert servers.value("SELECT count(*) FROM users WHERE id = 1", node="node2") == 1


def nothing_leaves_in_clear_text(_test, servers):
    """Everything that a slot would send of every kind of change, and what other decoders show."""
    servers.at("node1", "CREATE TABLE masked (mail text PRIMARY KEY, big text, n int, plain int)")
    servers.at("node1", "ALTER TABLE masked ALTER big SET STORAGE EXTERNAL")
    tables = [{"table": "masked", "transformations": {
        "mail": "hash", "big": {"mask": "expression", "value": "'length ' || length(big)::text"}, "n": "null"}}]
    publish(servers, "masked_pub", tables)
    servers.at("node1", "SELECT system.grant_publication('masked_pub', 'reader')")
    servers.at("node1", "SELECT system.create_publication_slot('masked_pub', 'all_of_it')")
    for statement in ("INSERT INTO masked SELECT 'clear' || i, repeat('clear', 2000), 77777, i FROM generate_series(1, 3) i",
                      "UPDATE masked SET plain = 9 WHERE mail = 'clear1'",
                      "UPDATE masked SET mail = 'clear4' WHERE mail = 'clear2'",
                      "DELETE FROM masked WHERE mail = 'clear3'", "CALL system.copy_publication('masked_pub', 'all_of_it')",
                      "TRUNCATE masked"):
        servers.at("node1", statement)
    peek = ("SELECT data FROM pg_logical_slot_peek_binary_changes('all_of_it', NULL, NULL, 'proto_version', '1',"
            " 'publication_names', 'masked_pub')")
    sent = [bytes(row[0]) for row in servers.at("node1", f"{servers.allow_plugin()}; {peek}")]
    kinds = b"".join(message[:1] for message in sent)
    assert kinds == b"BRIIICBUCBDICBDCBDIDICBRTC", kinds
    assert not any(b"clear" in message or b"77777" in message for message in sent), sent
    assert sum(b"length 10000" in message for message in sent) == 7, sent
    servers.at("node1", "SELECT pg_drop_replication_slot('all_of_it')")
    # The role is held to this decoder; who is not gets no rows from the others.
    servers.at("node2", "CREATE TABLE masked (mail text PRIMARY KEY, big text, n int, plain int)")
    if servers.lists_plugins():
        assert "pgoutput" in str(error_of(subscribe, servers, "masked_pub", ""))
    servers.at("node1", "INSERT INTO masked VALUES ('clear5', 'clear', 5, 5)")
    subscribe(servers, "masked_pub", "", user="postgres")
    servers.await_value("node2", "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel", True)
    servers.at("node1", "INSERT INTO masked VALUES ('clear6', 'clear', 5, 5)")
    settle(servers, "masked_pub")
    assert servers.at("node2", "SELECT * FROM masked") == []
    servers.at("node2", "DROP SUBSCRIPTION masked_pub")


def rows_are_copied_while_they_are_written(_test, servers):
    table = "CREATE TABLE busy (id int PRIMARY KEY, v text, shown boolean)"
    for node in servers.names():
        servers.at(node, table)
    servers.at("node1", "INSERT INTO busy SELECT i, repeat(md5(i::text), 100), i % 3 > 0 FROM generate_series(1, 6000) i")
    publish(servers, "busy_pub", [{"table": "busy", "row_filter": "shown", "transformations": {"v": "hash"}}])
    subscribe_to_slot(servers, "busy_pub")
    ended = threading.Event()

    def write(seed):
        connection = servers.connect("node1")
        with connection.cursor() as cursor:
            number = 10_000 * (seed + 1)
            while not ended.is_set():
                number += 1
                cursor.execute("INSERT INTO busy VALUES (%s, 'new', true)", (number,))
                cursor.execute("UPDATE busy SET shown = NOT shown WHERE id %% 2 = %s AND id = (random() * 6000)::int", (seed,))
                cursor.execute("UPDATE busy SET v = v || 'x' WHERE id %% 2 = %s AND id = (random() * 6000)::int", (seed,))
                cursor.execute("UPDATE busy SET id = -id WHERE id %% 2 = %s AND id = (random() * 6000)::int", (seed,))
                cursor.execute("DELETE FROM busy WHERE id %% 2 = %s AND id = (random() * 6000)::int", (seed,))
        connection.close()

    writers = [threading.Thread(target=write, args=(seed,)) for seed in range(2)]
    for writer in writers:
        writer.start()
    try:
        for _ in range(2):  # again: as after a loss at the subscriber
            servers.at("node1", "CALL system.copy_publication('busy_pub', 'busy_pub')")
    finally:
        ended.set()
        for writer in writers:
            writer.join()
    settle(servers, "busy_pub")
    assert published(servers, "busy_pub", "busy") == servers.contents("node2", "busy")
    servers.at("node2", "DROP SUBSCRIPTION busy_pub")
    assert servers.at("node1", "SELECT slot_name FROM pg_replication_slots WHERE slot_name = 'busy_pub'") == []


def partitions_and_what_came_from_elsewhere(_test, servers):
    """Partitions with columns in another order are sent as their table, and so is what this server has received itself."""
    servers.at("node1", "CREATE TABLE parts (id int PRIMARY KEY, v text, n int) PARTITION BY RANGE (id);"
                        " CREATE TABLE low (n int, gone int, v text, id int PRIMARY KEY); ALTER TABLE low DROP gone;"
                        " ALTER TABLE parts ATTACH PARTITION low FOR VALUES FROM (0) TO (10);"
                        " CREATE TABLE high PARTITION OF parts DEFAULT;"
                        " INSERT INTO parts VALUES (1, 'one', 1), (11, 'eleven', 11)")
    servers.at("node2", "CREATE TABLE parts (id int PRIMARY KEY, v text, n int)")
    publish(servers, "parts_pub", [{"table": "parts", "transformations": {"v": "hash"}}])
    subscribe_to_slot(servers, "parts_pub")
    servers.at("node1", "CALL system.copy_publication('parts_pub', 'parts_pub')")
    servers.at("node1", "SELECT pg_replication_origin_create('elsewhere')")
    connection = servers.admin("node1")
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_replication_origin_session_setup('elsewhere')")
        cursor.execute("INSERT INTO parts VALUES (2, 'two', 2)")
        cursor.execute("UPDATE parts SET id = 12 WHERE id = 1")
    connection.close()
    settle(servers, "parts_pub")
    assert published(servers, "parts_pub", "parts") == servers.contents("node2", "parts")
    assert servers.at("node2", "SELECT id, n FROM parts ORDER BY 1") == [(2, 2), (11, 11), (12, 1)]
    servers.at("node2", "DROP SUBSCRIPTION parts_pub")


def what_the_server_can_do_is_its_own_publication(_test, servers):
    for node in servers.names():
        servers.at(node, "CREATE TABLE plain (id int PRIMARY KEY, v text, w text)")
    servers.at("node1", "INSERT INTO plain VALUES (1, 'a', 'hidden'), (20, 'b', 'hidden')")
    assert publish(servers, "plain_pub", [{"table": "plain", "columns": ["id", "v"], "row_filter": "id < 10"}]) == "pgoutput"
    servers.refused("node1", "SELECT system.create_publication_slot('plain_pub', 's')", "55000", "make their slots themselves")
    subscribe(servers, "plain_pub", "", user="postgres")
    servers.at("node1", "INSERT INTO plain VALUES (2, 'c', 'hidden'), (21, 'd', 'hidden')")
    servers.await_value("node2", "SELECT string_agg(p::text, ' ' ORDER BY id) FROM plain p", "(1,a,) (2,c,)")
    servers.at("node2", "DROP SUBSCRIPTION plain_pub")


def names_that_users_pick_mean_nothing(_test, servers):
    """Schemas, tables and columns are named after our identifiers, and public has better matches for built-in functions."""
    columns, schemas = [*column_names("sql/publication"), "operations and key"], schema_names("sql/publication")
    keys = {quote(name, name): quote(name if name in columns else "id") for name in schemas}
    for node in servers.names():
        servers.at(node, "".join(f"CREATE SCHEMA {quote(name)};" for name in schemas)
                   + "".join(f"CREATE TABLE {table} ({key} int PRIMARY KEY);" for table, key in keys.items())
                   + f'CREATE TABLE wide ("the key" int PRIMARY KEY, {" varchar, ".join(map(quote, columns))} varchar)')
    for signature in ("length(varchar)", "right(varchar, int)", "unnest(text[])", "format(text, regclass, text)"):
        servers.at("node1", f"CREATE FUNCTION public.{signature} RETURNS int LANGUAGE sql IMMUTABLE RETURN 0")

    def insert(key):
        servers.at("node1", "".join(f"INSERT INTO {table} VALUES ({key});" for table in keys)
                   + f"INSERT INTO wide VALUES ({key}" + ", 'abc'" * len(columns) + ")")
    insert(1)
    long = "p" * 70
    masks = dict.fromkeys(columns, {"mask": "partial", "keep": 1})
    publish(servers, "pgquorum_probe", [{"table": "wide"}])
    publish(servers, long, [{"table": "wide", "row_filter": '"the key" > 0', "transformations": masks},
                            *({"table": table} for table in keys)])
    servers.at("node1", f"SELECT system.grant_publication('{long}', 'reader')")
    servers.at("node1", f"SELECT system.create_publication_slot('{long}', 'names')")
    subscribe(servers, long, "WITH (create_slot = false, slot_name = names, copy_data = false)")
    servers.at("node1", f"CALL system.copy_publication('{long}', 'names')")
    insert(2)
    settle(servers, "names")
    assert servers.at("node2", "TABLE wide ORDER BY 1") == [(key, *["**c"] * len(columns)) for key in (1, 2)]
    sums = " UNION ALL ".join(f"SELECT sum({key}) FROM {table}" for table, key in keys.items())
    assert servers.at("node2", sums) == [(3,)] * len(keys)
    servers.at("node2", f"DROP SUBSCRIPTION {long}")
    servers.at("node1", f"SELECT system.drop_publication('{long}'), system.drop_publication('pgquorum_probe');"
                        "DROP FUNCTION public.length, public.right, public.unnest, public.format")


def a_publication_is_changed_and_dropped(_test, servers):
    """Rows are sent as the publication was when they were written."""
    later = json.dumps([{"table": "users", "columns": ["id", "email", "phone"], "transformations": {"email": "null"}}])
    servers.at("node1", "INSERT INTO users VALUES (10, 'ten', '10', true)")
    servers.at("node1", f"SELECT system.alter_publication('active_users_pub', '{later}')")
    servers.at("node1", "INSERT INTO users VALUES (11, 'eleven', '11', false)")
    settle(servers, "active_users_pub")
    rows = servers.at("node2", "SELECT id, length(email), phone FROM users WHERE id IN (10, 11) ORDER BY 1")
    assert rows == [(10, 64, "**"), (11, None, "11")], rows
    assert servers.at("node1", "SELECT table_name, columns, transformations FROM system.publications"
                               " WHERE name = 'active_users_pub'") == [("users", ["id", "email", "phone"], {"email": "null"})]
    # What is masked cannot go unnoticed, and what the decoder needs cannot be taken away.
    servers.refused("node1", "ALTER TABLE users DROP COLUMN email", "2BP01")
    servers.at("node1", "ALTER TABLE users REPLICA IDENTITY DEFAULT")
    servers.refused("node1", "UPDATE users SET note = 'x'", "42P10")
    servers.at("node1", "ALTER TABLE users REPLICA IDENTITY FULL")
    servers.at("node2", "DROP SUBSCRIPTION active_users_pub")
    servers.at("node1", "SELECT system.drop_publication('active_users_pub')")
    servers.at("node1", "ALTER TABLE users DROP COLUMN email")
    assert servers.at("node1", "SELECT name FROM system.publications WHERE name = 'active_users_pub'") == []


def who_was_not_allowed_gets_nothing(_test, servers):
    servers.at("node1", "CREATE ROLE other LOGIN REPLICATION")
    servers.at("node1", servers.allow_plugin("ALTER ROLE other"))
    servers.at("node1", "SELECT system.create_publication_slot('masked_pub', 'others')")
    subscribe(servers, "masked_pub", "WITH (create_slot = false, slot_name = others, copy_data = false)", user="other")
    servers.await_log("node2", 'role "other" may not subscribe to publication "masked_pub"')
    servers.at("node2", "DROP SUBSCRIPTION masked_pub")


def sql_decodes_nothing_for_a_subscriber(_test, servers):
    servers.at("node1", "CREATE ROLE curious LOGIN REPLICATION IN ROLE pgquorum_subscriber; CREATE TABLE secret (word text);"
                        "CREATE PUBLICATION plain FOR TABLE secret")
    servers.at("node1", "SELECT pg_create_logical_replication_slot('plain', 'pgoutput')")
    servers.at("node1", "INSERT INTO secret VALUES ('clear')")
    connection = servers.connect("node1", user="curious")
    error = error_of(connection.cursor().execute, "SELECT pg_logical_slot_peek_binary_changes("
                                                  "'plain', NULL, NULL, 'proto_version', '1', 'publication_names', 'plain')")
    connection.close()
    assert error.pgcode == "42501" and "masked publications" in str(error), error


def a_write_reaches_only_the_datacenters_that_it_names(test, _):
    servers, places = test.cluster(Sites, nodes=3), {"node2": "eu", "node3": "us"}
    for node in servers.names():
        servers.at(node, "CREATE TABLE kv (key text PRIMARY KEY, value text, targets text[]);"
                         "ALTER TABLE kv REPLICA IDENTITY FULL")
    for node, place in places.items():
        publish(servers, place, [{"table": "kv", "row_filter": f"targets IS NULL OR '{place}' = ANY (targets)"}])
        servers.at("node1", f"CREATE ROLE {place} LOGIN REPLICATION")
        subscribe(servers, place, "WITH (copy_data = false)", place, node)
    servers.at("node1", """INSERT INTO kv VALUES ('all', '', NULL), ('both', '', '{eu,us}'), ('key1', 'value1', '{eu}'),
                                                 ('moved', '', '{eu}'), ('nowhere', '', '{}')""")
    servers.at("node1", "UPDATE kv SET targets = '{us}' WHERE key = 'moved'")
    for node, keys in (("node2", "all both key1"), ("node3", "all both moved")):
        servers.await_value(node, "SELECT string_agg(key, ' ' ORDER BY key) FROM kv", keys)


main(the_documents_example, nothing_leaves_in_clear_text, rows_are_copied_while_they_are_written,
     partitions_and_what_came_from_elsewhere, what_the_server_can_do_is_its_own_publication,
     a_publication_is_changed_and_dropped, who_was_not_allowed_gets_nothing, sql_decodes_nothing_for_a_subscriber,
     a_write_reaches_only_the_datacenters_that_it_names, names_that_users_pick_mean_nothing, shared=publisher_and_subscriber)
