"""Tables with a sequence, for tests of the IDs that the sites of a group give."""

KEYS = {"serial": "serial", "identity": "bigint GENERATED ALWAYS AS IDENTITY"}
ALERTS = "SELECT alert, site_id, table_name FROM system.replication_alerts WHERE alert IN ('sequence', 'setval')"


def create(table, key="serial"):
    return f"CREATE TABLE {table} (id {key} PRIMARY KEY, n int)"


def insert(table, rows=1):
    return f"INSERT INTO {table} (n) SELECT generate_series(1, {rows})"


def ddl(table):
    return f"COMMENT ON TABLE {table} IS 'migrated'"


def ids(sites, table):
    sites.settle()
    return [key for (key,) in sites.everywhere(f"SELECT id FROM {table} ORDER BY id")]


def up_to(last):
    return list(range(1, last + 1))


def assert_no_collision(sites, table, roles=("app", "reader")):
    """Past the end of a reserve, at every site."""
    before = ids(sites, table)
    drawn = [value for role in roles for node in sites.names() for (value,) in
             sites.at(node, f"SET ROLE {role}; SELECT nextval('{table}_id_seq') FROM generate_series(1, 300)")]
    assert len(set(before + drawn)) == len(before) + len(drawn), table
    assert not any(sites.at(node, ALERTS) for node in sites.names())
