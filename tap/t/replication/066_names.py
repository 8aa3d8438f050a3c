#!/usr/bin/python3
"""No name that a user picks changes the meaning of the SQL that the sites generate."""
import json

from pgquorum_tap import identifiers, main
from pgquorum_tap.identifiers import AWKWARD, batches, literal, quote
from pgquorum_tap.migrations import SITE_ROLE, OwnedSchema
from pgquorum_tap.sites import GROUP

SOURCES = ("sql/replication", "bgworkers/replication", "extension/replication")
COLUMNS = identifiers.column_names(*SOURCES)
# Our aliases, and keywords that may stand where a table does.
ALIASES = ("t", "p", "k", "r", "d", "n", "c", "rows", "key", "row_state", "set", "if", "schema", "only", "text", "citext")
ROWS = 140  # more than are compared one by one
VERIFY = f"SELECT differing_table::regclass::oid, key FROM system.verify_convergence('{GROUP}') WHERE site_id = 1"
# They are on the owner's search path, and fit our calls better than PostgreSQL's own.
DECOYS = "".join(f"CREATE FUNCTION {head} LANGUAGE plpgsql AS $$BEGIN RAISE 'a decoy has run'; END$$;" for head in (
    "concat(oid, text, tid) RETURNS text", "to_jsonb(text[]) RETURNS jsonb", "json_build_array(text[], bigint) RETURNS json",
    "hashint4extended(int, int) RETURNS bigint", "joined(bigint, text) RETURNS text",
    "equal(varchar, varchar) RETURNS bool")) + """
    CREATE OPERATOR || (LEFTARG = bigint, RIGHTARG = text, FUNCTION = joined);
    CREATE OPERATOR = (LEFTARG = varchar, RIGHTARG = varchar, FUNCTION = equal)"""


class Table:
    """In a schema of the same name. Its key has these columns, which all hold the row's number."""

    def __init__(self, name, key):
        self.schema, self.name, self.key = name, quote(name, name), key
        self.columns, self.first = ", ".join(map(quote, key)), quote(key[0])

    def create(self, parent):
        references = f", FOREIGN KEY ({self.columns}) REFERENCES {parent.name}" if parent else ""
        return (f"CREATE TABLE {self.name} ({', '.join(f'{quote(c)} int' for c in self.key)},"
                f" \"the value\" serial, PRIMARY KEY ({self.columns}){references});")

    def insert(self, first, last):
        return f"INSERT INTO {self.name} SELECT {', '.join(['i'] * len(self.key))} FROM generate_series({first}, {last}) i;"


def group_of_one(test):
    sites = test.cluster(OwnedSchema)
    for node in sites.names():
        sites.at(node, f"CREATE ROLE app LOGIN; {SITE_ROLE};"
                       " ALTER SCHEMA public OWNER TO app; GRANT CREATE ON DATABASE postgres TO app")
    sites.owner_role = "app"
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}'), system.add_replicated_schema('{GROUP}', 'public')")
    return sites


def join(sites):
    sites.at("node2", f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node2')}',"
                      " copy_schema => true)")
    sites.await_value("node2", "SELECT bool_and(captured) IS NOT false FROM system.replicated_tables", True, 300)
    sites.await_value("node1", "SELECT state FROM system.replication_peers", "streaming")


def two_sites(test):
    sites = group_of_one(test)
    join(sites)
    return sites


def rows_of(sites, *tables):
    """How many each has. They are equal at all sites."""
    sites.settle(timeout=300)
    assert sites.everywhere("SELECT message FROM system.replication_dead_letters") == []
    found = sites.everywhere(" UNION ALL ".join(
        f"SELECT {n}, count(*), md5(string_agg(r, '' ORDER BY r)) FROM (SELECT ROW(q.*)::text FROM {table} q) s(r)"
        for n, table in enumerate(tables)) + " ORDER BY 1")
    return {count for _, count, _ in found}


def uncaptured(table, statement):
    return (f"ALTER TABLE {table} DISABLE TRIGGER zz_pgquorum_guard; {statement};"
            f" ALTER TABLE {table} ENABLE TRIGGER zz_pgquorum_guard;")


def life_of_tables(test, table_names, key_names):
    """Each table refers to the one before it."""
    sites = group_of_one(test)
    width = min(32, -(-len(key_names) // len(table_names)))
    tables = [Table(name, key) for name, key in zip(table_names, batches(key_names * 2, width))]
    assert {column for table in tables for column in table.key} == set(key_names)
    names = [table.name for table in tables]
    for table in tables:
        sites.create_local_schema(quote(table.schema), "node1")
    sites.migrate("node1", DECOYS, *[t.create(parent) + t.insert(1, ROWS) for parent, t in zip([None, *tables], tables)],
                  tables[0].insert(0, 0) + f"DELETE FROM {names[0]} WHERE {tables[0].first} = 0")
    sites.at("node1", "".join(f"SELECT system.add_replicated_schema('{GROUP}', {literal(t.schema)});" for t in tables))
    join(sites)
    assert rows_of(sites, *names) == {ROWS}

    sites.migrate("node1", tables[0].insert(0, 0))
    sites.settle()
    sites.cut()
    sites.migrate("node2", "".join(table.insert(0, 0) for table in tables[1:]))
    sites.migrate("node1", f"DELETE FROM {names[0]} WHERE {tables[0].first} = 0")
    sites.heal()
    assert rows_of(sites, *names) == {ROWS}
    assert sites.everywhere("SELECT count(*) FROM system.displaced_rows") == [(len(tables) - 1,)]
    sites.migrate("node1", tables[0].insert(0, 0))
    for node in sites.names():
        sites.await_value(node, "SELECT count(*) FROM system.displaced_rows", 0, 300)

    sites.migrate("node2", "SET pgquorum.eager_transactions = on",
                  "".join(f'UPDATE {t.name} SET "the value" = DEFAULT WHERE {t.first} = 1;' for t in tables))
    sites.migrate("node1",
                  "".join(uncaptured(t.name, f'UPDATE {t.name} SET "the value" = 0 WHERE {t.first} = 7') for t in tables))
    differences = sites.at("node1", VERIFY)
    assert sorted(sorted(key.items()) for _, key in differences) == sorted(sorted((c, "7") for c in t.key) for t in tables)
    for table, key in differences:
        sites.at("node2", "SELECT system.repair_row(%s, %s, %s, 1)",
                 (GROUP, sites.value("SELECT %s::regclass::text", (table,), "node1"), json.dumps(key)))

    sites.migrate("node2", "".join(table.insert(-1, -1) for table in tables)
                  + f"ALTER TABLE {names[-1]} ADD r float DEFAULT random();"
                  + "".join(f"DELETE FROM {t.name} WHERE {t.first} = 2;" for t in reversed(tables)))
    assert rows_of(sites, *names) == {ROWS + 1}


def tables_with_awkward_names(test, _sites):
    life_of_tables(test, ("t", "a\"b'c\\d.e, %s $$", "n" * 63, "set"), (*ALIASES, *AWKWARD))


def keys_with_every_name(test, _sites):
    shortest = sorted(identifiers.schema_names(*SOURCES), key=len)
    tables = list(dict.fromkeys((*ALIASES, *AWKWARD, *shortest)))
    life_of_tables(test, tables[:max(len(ALIASES + AWKWARD), len(COLUMNS) // 32 + 1)], COLUMNS)


def columns_with_every_name(_test, sites):
    for number, names in enumerate(batches(COLUMNS, 1000)):
        keyed, keyless, key = f"keyed_{number}", f"keyless_{number}", quote(names[0])
        values = ", ".join(f"{n} AS {quote(name)}" for n, name in enumerate(names))
        sites.migrate("node1", f"CREATE TABLE {keyed} AS SELECT {values}; CREATE TABLE {keyless} AS TABLE {keyed};"
                               f" ALTER TABLE {keyed} ADD PRIMARY KEY ({key})")
        sites.migrate("node2", f"INSERT INTO {keyless} TABLE {keyed}; UPDATE {keyed} SET {key} = -1;"
                               f" INSERT INTO {keyed} SELECT {values}")
        assert rows_of(sites, keyed, keyless) == {2}
    assert sites.at("node1", VERIFY) == []


def the_owners_functions_and_operators_replace_none_of_ours(_test, sites):
    sites.migrate("node1", DECOYS, "CREATE EXTENSION citext",
                  "CREATE TABLE coded (code varchar, mail citext, PRIMARY KEY (code, mail))",
                  "CREATE RULE tell AS ON UPDATE TO coded DO ALSO NOTIFY coded",
                  uncaptured("coded", "INSERT INTO coded VALUES ('a', 'B')"))
    assert [key for _, key in sites.at("node1", VERIFY)] == [{"code": "a", "mail": "B"}]
    assert sites.value(f"""SELECT system.repair_row('{GROUP}', 'coded', '{{"code": "a", "mail": "b"}}', 1)""", node="node2") == \
        "written again"
    assert rows_of(sites, "coded") == {1}


def concurrently_may_be_in_names_and_literals(_test, sites):
    sites.migrate("node1", "CREATE TABLE note (id int PRIMARY KEY, v text)",
                  "CREATE UNIQUE INDEX /* index concurrently */ CONCURRENTLY \"an index concurrently\" ON note (v)"
                  " WHERE v <> 'view concurrently'")
    (definition,), = sites.everywhere("SELECT pg_get_indexdef('\"an index concurrently\"'::regclass)")
    assert "'view concurrently'" in definition, definition


def a_version_is_chosen_whatever_its_columns_are_called(_test, sites):
    sites.create_local_schema("own")
    for node in sites.names():
        sites.migrate(node, 'CREATE TABLE own.t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, "a, id, b" text)')
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'own.t', 'multi_value')")
    sites.cut()
    for node in sites.names():
        sites.migrate(node, f"INSERT INTO own.t OVERRIDING SYSTEM VALUE VALUES (1, '{node}')")
    sites.heal()
    sites.settle()
    sites.at("node2", """SELECT system.choose_row_version('own.t', '{"id": "1"}', 1)""")
    sites.settle()
    assert sites.everywhere("TABLE own.t") == [(1, "node1")]


def a_conflict_functions_name_is_no_option(_test, sites):
    sites.create_local_schema("errors")
    for node in sites.names():
        sites.migrate(node, "CREATE TABLE errors.t (id int PRIMARY KEY, v int, UNIQUE (id, v)) PARTITION BY HASH (id)",
                      "CREATE FUNCTION errors.key_updates(anyelement, anyelement, anyelement, int, timestamptz, int, timestamptz)"
                      " RETURNS anyelement IMMUTABLE LANGUAGE sql AS 'SELECT $3'")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'errors.t', 'custom',"
                      " conflict_function => 'errors.key_updates')")
    assert sites.everywhere("SELECT captured FROM system.replicated_tables WHERE table_name = 'errors.t'") == [(True,)]


def the_prefix_of_our_triggers_is_reserved(_test, sites):
    sites.migrate("node1", "CREATE TABLE watched (id int)")
    sites.migration_fails("node1", "CREATE TRIGGER zz_pgquorum_audit AFTER UPDATE ON watched"
                                   " EXECUTE FUNCTION suppress_redundant_updates_trigger()", "42939", "zz_pgquorum_audit")


def sites_may_quote_names_differently(_test, sites):
    """As major versions do, whose keywords differ."""
    sites.migrate("node1", "SET quote_all_identifiers = on",
                  "CREATE TABLE quoted (id serial PRIMARY KEY, n crdt.pn_counter DEFAULT 0);"
                  " SELECT setval('quoted_id_seq', 1000)")
    sites.migrate("node2", "INSERT INTO quoted DEFAULT VALUES")
    assert rows_of(sites, "quoted") == {1} and sites.value("SELECT id > 1000 FROM quoted", node="node1")


main(columns_with_every_name, the_owners_functions_and_operators_replace_none_of_ours, concurrently_may_be_in_names_and_literals,
     a_version_is_chosen_whatever_its_columns_are_called, a_conflict_functions_name_is_no_option,
     the_prefix_of_our_triggers_is_reserved, sites_may_quote_names_differently, tables_with_awkward_names,
     keys_with_every_name, shared=two_sites)
