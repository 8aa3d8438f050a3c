"""Twin tables of tenants, on shard groups that count their requests."""
from .sharding import AdminSession, Session, Sharded
from .twins import Twins

TICKETS = """
CREATE TABLE tickets (tenant int, gone int, id int, title text, opened timestamptz, votes int DEFAULT 0 CHECK (votes >= 0),
                      PRIMARY KEY (tenant, id));
ALTER TABLE tickets DROP gone;
INSERT INTO tickets SELECT t, i, nullif('topic' || i, 'topic5'), timestamptz '2030-01-01Z' + i * interval '1 h'
  FROM generate_series(1, 6) t, generate_series(1, 300) i;
CREATE TABLE notes (tenant int, id int, hidden bool DEFAULT false, FOREIGN KEY (tenant, id) REFERENCES tickets DEFERRABLE);
INSERT INTO notes SELECT tenant, id, id % 4 = 0 FROM tickets WHERE id % 2 = 0 AND id < 100;
CREATE FUNCTION never() RETURNS int STABLE LANGUAGE plpgsql AS $$BEGIN RAISE 'called'; END$$;
"""
KINDS = "CREATE TABLE kinds (id int PRIMARY KEY, n int); INSERT INTO kinds SELECT i, i FROM generate_series(1, 200) i;"
EVENTS = """
CREATE TABLE events (tenant int, day int, n int, PRIMARY KEY (tenant, day)) PARTITION BY RANGE (day);
CREATE TABLE early PARTITION OF events FOR VALUES FROM (0) TO (100);
CREATE TABLE late (gone int, n int, day int NOT NULL, tenant int NOT NULL) PARTITION BY HASH (day); ALTER TABLE late DROP gone;
CREATE TABLE even PARTITION OF late FOR VALUES WITH (MODULUS 1, REMAINDER 0);
ALTER TABLE events ATTACH PARTITION late FOR VALUES FROM (100) TO (2000);
INSERT INTO events SELECT tenant, id, id FROM tickets WHERE id < 200;"""


def tickets(cluster, name, more="", **keys):
    return Twins(cluster, name, TICKETS + more, {"tickets": "tenant", "notes": "tenant"} | keys, chunks=2)


def rows_sent(twins, query):
    assert isinstance(twins.same(query), list), twins.plain.error
    return sum(scan["Actual Rows"] * scan["Actual Loops"] for scan in twins.spread.scans(query))


def requests(cluster, twins, statement):
    """How many the groups get for it."""
    def logged():
        return sum(group.log_since("node1").count("shard_call(") for group in cluster.groups.values())
    before = logged()
    twins.script(statement)
    count = logged() - before
    assert count > 0
    return count


def in_batches(cluster, twins, *statements):
    """Each has a hundred rows or more."""
    counts = {statement: requests(cluster, twins, statement) for statement in statements}
    assert max(counts.values()) < 80, counts


def second_sessions(cluster, name):
    return [Session(cluster, user=name, options=f"-c search_path={name}_{kind}") for kind in ("plain", "spread")]


def same_error(twins, statement, sqlstate):
    twins.script(f"{statement} -- {sqlstate}")
    details = [session.error.diag.message_detail for session in (twins.plain, twins.spread)]
    assert details[0] == details[1], details


def same_locks(cluster, twins, statement, *sources):
    """Each source is a query without its first word."""
    free = []
    for holder, other in zip((twins.plain, twins.spread), second_sessions(cluster, twins.plain("SELECT user")[0][0])):
        holder(f"BEGIN; {statement}")
        free.append([sorted(other(f"SELECT {rows} FOR {mode} SKIP LOCKED"))
                     for mode in ("KEY SHARE", "UPDATE") for rows in sources])
        holder("ROLLBACK")
    assert free[0] == free[1], statement


def logging_groups(test):
    cluster = test.cluster(Sharded)
    admin = AdminSession(cluster)
    admin("ALTER SYSTEM SET autovacuum = off")  # its ANALYZE sends requests too
    admin("SELECT pg_reload_conf()")
    for group in cluster.groups.values():
        AdminSession(group)("""ALTER DATABASE postgres SET log_statement = 'all';
                               ALTER DATABASE postgres SET log_parameter_max_length = 0""")
    return cluster
