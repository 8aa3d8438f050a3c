"""Twin tables of tenants, on shard groups that count their requests."""
from .sharding import AdminSession, Sharded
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


def logging_groups(test):
    cluster = test.cluster(Sharded)
    for group in cluster.groups.values():
        AdminSession(group)("""ALTER DATABASE postgres SET log_statement = 'all';
                               ALTER DATABASE postgres SET log_parameter_max_length = 0""")
    return cluster
