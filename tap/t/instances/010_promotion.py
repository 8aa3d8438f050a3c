#!/usr/bin/python3
"""Sessions of a standby instance go on after its promotion, with their plans, cursors and values of sequences."""
import concurrent.futures
import io
import types

from pgquorum_tap import main
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.instances import Instances
from pgquorum_tap.sharding import Session

SCHEMA = """
CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app; SET ROLE app; SET default_table_access_method = fusion;
CREATE TABLE purchase (id serial PRIMARY KEY, buyer text);
CREATE TABLE ticket (id int GENERATED ALWAYS AS IDENTITY (START 5000), buyer text);
CREATE TABLE line (purchase bigint DEFAULT currval('purchase_id_seq'));
CREATE TABLE tally (key int PRIMARY KEY, n int); CREATE TABLE ordinary (LIKE tally INCLUDING ALL) USING heap;
CREATE SEQUENCE other START 9000; CREATE TABLE reading (id serial PRIMARY KEY);
CREATE FUNCTION simple_current() RETURNS bigint LANGUAGE plpgsql AS $$BEGIN RETURN currval('purchase_id_seq'); END$$;
CREATE FUNCTION simple_last() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN lastval(); END';
CREATE FUNCTION inlined_current() RETURNS bigint RETURN currval('purchase_id_seq');
CREATE FUNCTION inlined_last() RETURNS bigint LANGUAGE sql AS 'SELECT lastval()';
RESET ROLE"""
PREPARED = """
PREPARE current AS SELECT currval('purchase_id_seq'); PREPARE last AS SELECT lastval();
PREPARE by_default AS INSERT INTO line DEFAULT VALUES RETURNING purchase;
PREPARE buy AS INSERT INTO purchase DEFAULT VALUES RETURNING id; PREPARE book AS INSERT INTO ticket DEFAULT VALUES RETURNING id;
PREPARE upsert(int) AS INSERT INTO tally VALUES ($1, 1) ON CONFLICT (key) DO UPDATE SET n = tally.n + 1 RETURNING n;
PREPARE upsert_ordinary AS INSERT INTO ordinary VALUES (1, 1) ON CONFLICT (key) DO UPDATE SET n = ordinary.n + 1 RETURNING n"""
CURRENT = ("EXECUTE current", "EXECUTE by_default", "SELECT simple_current()", "SELECT inlined_current()",
           "SELECT currval('purchase_id_seq')")
LAST = ("EXECUTE last", "SELECT simple_last()", "SELECT inlined_last()", "SELECT lastval()")
CLIENTS = ("idle", "open", "drawing", "setting", "dropping", "bereft", "discarding", "chaining", "busy")


class Client(Session):
    """It has made its plans on the standby."""

    def __init__(self, cluster):
        super().__init__(cluster, "node2", user="app")
        self("SET plan_cache_mode = force_generic_plan;" + PREPARED)
        self.ticket = self.value("EXECUTE book")
        self("EXECUTE upsert(0)")
        self.drawn = self.value("EXECUTE buy")
        self.expect(self.drawn, self.drawn)

    def value(self, query):
        outcome = self.outcome(query)
        return outcome if isinstance(outcome, str) else outcome[0][0]

    def expect(self, current, last):
        for queries, expected in ((CURRENT, current), (LAST, last)):
            got = {query: self.value(query) for query in queries}
            assert got == dict.fromkeys(queries, expected), (expected, got)


def promoted(test):
    cluster = test.cluster(Instances, nodes=2, supervise=True)
    cluster.sql(SCHEMA)
    cluster.await_caught_up()
    clients = cluster.clients = types.SimpleNamespace(**{name: Client(cluster) for name in CLIENTS})
    clients.open("BEGIN; DECLARE lazy CURSOR FOR SELECT currval('purchase_id_seq') FROM generate_series(1, 9); FETCH lazy")
    clients.chaining("BEGIN")
    clients.drawing("BEGIN; EXECUTE buy")
    clients.busy("BEGIN")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        switchover = pool.submit(pgquorum, "cluster", "switchover", "node2", "--url", cluster.node_url("node1"))
        cluster.busy_outcomes, doubted = set(), False
        while not switchover.done():  # each setval() is a call to the primary
            outcome = clients.busy.outcome(
                "INSERT INTO reading SELECT setval('reading_id_seq', nextval('reading_id_seq')) FROM pg_sleep(0.01)")
            if outcome == "40003" and not doubted:  # the one call that is under way when the write gate closes
                doubted = True
                clients.busy("ROLLBACK; BEGIN")
            else:
                cluster.busy_outcomes.add(outcome)
        switchover.result()
    cluster.await_instances()
    return cluster


def an_open_transaction_goes_on(_, cluster):
    client = cluster.clients.open
    client.expect(client.drawn, client.drawn)
    drawn = client.value("EXECUTE buy")
    assert client.value("FETCH lazy") == drawn != client.drawn
    client("COMMIT")
    client.expect(drawn, drawn)


def a_busy_transaction_sees_no_error(_, cluster):
    assert cluster.busy_outcomes == {"INSERT 0 1"} and cluster.clients.busy("COMMIT") == "COMMIT", cluster.busy_outcomes


def a_chained_transaction_is_read_only(_, cluster):
    client = cluster.clients.chaining
    client("COMMIT AND CHAIN")
    client.fails("SELECT nextval('purchase_id_seq')", "25006")
    client("ROLLBACK")
    client.expect(client.drawn, client.drawn)


def values_of_the_standby_count_until_the_session_draws_again(_, cluster):
    client = cluster.clients.idle
    client.expect(client.drawn, client.drawn)
    client.expect(client.drawn, client.value("SELECT nextval('other')"))
    assert client.value("SELECT currval('ticket_id_seq')") == client.ticket
    client.expect(client.drawn, client.value("EXECUTE book"))


def old_plans_see_every_new_value(_, cluster):
    """The promotion may discard plans, but not those that an open transaction makes after it."""
    client = cluster.clients.drawing
    client("EXECUTE book; EXECUTE upsert(0); EXPLAIN EXECUTE upsert_ordinary")
    drawn = client.value("EXECUTE buy")
    client.expect(drawn, drawn)
    client("COMMIT")
    for query in ("INSERT INTO purchase DEFAULT VALUES RETURNING id", "EXECUTE buy", "SELECT nextval('purchase_id_seq')"):
        drawn = client.value(query)
        client.expect(drawn, drawn)
    client.connection.cursor().copy_expert("COPY purchase (buyer) FROM STDIN", io.StringIO("copied\n"))
    copied = client.value("SELECT id FROM purchase WHERE buyer = 'copied'")
    client.expect(copied, copied)
    client.expect(copied, client.value("INSERT INTO ticket DEFAULT VALUES RETURNING id"))
    client.expect(copied, client.value("EXECUTE book"))
    for upsert in ("upsert(1)", "upsert_ordinary"):
        assert [client.value(f"EXECUTE {upsert}") for _ in range(3)] == [1, 2, 3]


def setval_and_discard_replace_the_values(_, cluster):
    client = cluster.clients.setting
    client("SELECT setval('purchase_id_seq', 3000, false)")
    client.expect(client.drawn, client.drawn)
    client("SELECT setval('purchase_id_seq', 4000)")
    client.expect(4000, 4000)
    client = cluster.clients.discarding
    client("DISCARD SEQUENCES")
    client.expect("55000", "55000")


def lastval_does_not_go_back_when_its_sequence_is_dropped(_, cluster):
    client = cluster.clients.dropping
    client("CREATE TEMPORARY SEQUENCE brief; SELECT nextval('brief'); DROP SEQUENCE brief")
    client.expect(client.drawn, "55000")
    client = cluster.clients.bereft
    client("SELECT nextval('other')")
    cluster.sql("DROP SEQUENCE other")
    client.expect(client.drawn, "55000")


main(an_open_transaction_goes_on, a_chained_transaction_is_read_only, values_of_the_standby_count_until_the_session_draws_again,
     old_plans_see_every_new_value, setval_and_discard_replace_the_values, lastval_does_not_go_back_when_its_sequence_is_dropped,
     a_busy_transaction_sees_no_error, shared=promoted)
