#!/usr/bin/python3
"""Read levels and tokens at a site that is a cluster: through its routers, and on its standbys. The other site is one server."""
import concurrent.futures
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.routing import Routed
from pgquorum_tap.sites import GROUP, SETTINGS, Sites

CLUSTER = {name: value for name, value in SETTINGS.items()
           if name not in ("shared_preload_libraries", "fsync", "wal_sender_timeout")}
LEVELS = ("regional", "global", "session_consistent", "strong")
ON_STANDBY = "SELECT current_setting('in_hot_standby')"
READ = "SELECT n FROM t"
TOKEN = "SELECT system.consistency_token()"
WRITE = "UPDATE t SET n = n + 1 RETURNING n"


def cluster_and_server(test):
    alone = test.cluster(Sites, nodes=1, own_roles=True)
    cluster = test.cluster(Routed, own_roles=True, settings=CLUSTER | {"hot_standby_feedback": "on"})
    nodes = cluster.nodes.values()
    place = (f"host={','.join(n.host for n in nodes)} port={','.join(str(n.port) for n in nodes)} user={cluster.account}"
             " dbname=postgres target_session_attrs=read-write")
    cluster.sql("CREATE EXTENSION IF NOT EXISTS pgquorum")
    for site in (alone, cluster):
        site.sql("CREATE USER app IN ROLE pgquorum_monitor; CREATE TABLE t (id int PRIMARY KEY, n int); GRANT ALL ON t TO app")
    alone.sql(f"INSERT INTO t VALUES (1, 0); SELECT system.create_replication_group('{GROUP}')")
    cluster.sql(f"SELECT system.join_replication_group('{GROUP}', '{alone.address('node1')}', '{place}')")
    wait_for(lambda: alone.value("SELECT state = 'streaming' AND sending FROM system.replication_peers"), "both stream")
    alone.sql(f"SELECT system.add_replicated_table('{GROUP}', 't')")
    alone.sql(f"SELECT system.set_read_quorum('{GROUP}', 2)")
    for number in (1, 2):
        alone.sql(f"SELECT system.set_site_region('{GROUP}', {number}, 'east')")
    cluster.sql("SELECT system.await_all_sites('60 s')")
    cluster.await_caught_up()
    cluster.other_site = alone
    return cluster


@contextlib.contextmanager
def paused_replay(cluster):
    cluster.await_caught_up()
    for node in cluster.standbys():
        cluster.sql("SELECT pg_wal_replay_pause()", node=node)
        wait_for(lambda n=node: cluster.value("SELECT pg_get_wal_replay_pause_state() = 'paused'", node=n), "replay pauses")
    yield
    for node in cluster.standbys():
        cluster.sql("SELECT pg_wal_replay_resume()", node=node)


def write_at(site):
    """Returns the new value and its token."""
    with contextlib.closing(site.admin("node1")) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT system.await_all_sites('60 s')")
        cursor.execute(WRITE)
        (value,) = cursor.fetchone()
        cursor.execute(TOKEN)
        return str(value), cursor.fetchone()[0]


def at_level(client, level, token, timeout):
    assert client.value(f"SET pgquorum.read_level = {level}; SET pgquorum.read_token = '{token}';"
                        f" SET pgquorum.read_timeout = '{timeout}'") is None
    return client


def on_a_standby(cluster, **options):
    client = cluster.client(user="app", **options)
    wait_for(lambda: client.value(ON_STANDBY) == "on", "a standby serves the client")
    return client


def a_token_follows_its_client(_test, cluster):
    first, second, idle, reader = (cluster.client(user="app") for _ in range(4))
    tokens = []
    for writer in (first, second):
        writer.value(WRITE)
        tokens.append(writer.value(TOKEN))
    assert None not in tokens and tokens[0] != tokens[1], tokens
    assert [client.value(TOKEN) for client in (first, idle, second)] == [tokens[0], None, tokens[1]]
    reader.value("BEGIN; SELECT 1")  # takes the server connection that they have used
    assert [client.value(TOKEN) for client in (second, first, reader)] == [tokens[1], tokens[0], None]
    reader.value("COMMIT")
    cluster.other_site.sql("SELECT system.await_token(%s, '60 s')", (tokens[1],))


def a_standby_waits_for_its_replay(_test, cluster):
    """For commits of the other site, and of its own primary."""
    standby = cluster.standbys()[0]
    for site in (cluster.other_site, cluster):
        with concurrent.futures.ThreadPoolExecutor(len(LEVELS)) as pool:
            with paused_replay(cluster):
                value, token = write_at(site)
                cluster.sql("SELECT system.await_all_sites('60 s')")
                clients = {level: cluster.client(standby, direct=True, user="app") for level in LEVELS}
                early = pool.map(lambda level, c=clients, t=token: at_level(c[level], level, t, "300 ms").value(READ), LEVELS)
                assert list(early) == ["55000"] * len(LEVELS)
                late = [pool.submit(at_level(client, level, token, "50 s").value, READ) for level, client in clients.items()]
            assert [read.result() for read in late] == [value] * len(LEVELS)


def a_read_gives_way_to_the_replay_that_it_needs(_test, cluster):
    standby = cluster.standbys()[0]
    client = cluster.client(standby, direct=True, user="app")
    with paused_replay(cluster):
        cluster.sql("BEGIN; LOCK TABLE t; COMMIT")
        value, token = write_at(cluster)
        at_level(client, "session_consistent", token, "50 s").value("BEGIN; LOCK TABLE t IN ACCESS SHARE MODE")
    assert client.value(READ) == "40001"
    client.value("ROLLBACK")
    cluster.await_caught_up()
    assert client.value(READ) == value


def a_standby_refuses_what_it_cannot_do(_test, cluster):
    client = cluster.client(cluster.standbys()[0], direct=True, user="app")
    assert client.value("SELECT system.begin_strong()") == client.value("SELECT system.depend_on('{}')") == "25006"
    cluster.other_site.sql(f"SELECT system.set_site_region('{GROUP}', 1, 'west')")
    cluster.await_caught_up()
    cluster.other_site.cut()
    assert at_level(client, "regional", "", "50 s").value(READ) == "55000"
    cluster.other_site.heal()
    assert client.value(READ) == str(cluster.value(READ))
    cluster.other_site.sql(f"SELECT system.set_site_region('{GROUP}', 1, 'east')")


def the_read_port_shows_no_older_row(_test, cluster):
    clients = {level: on_a_standby(cluster, read=True) for level in LEVELS}
    with paused_replay(cluster):
        value, token = write_at(cluster.other_site)
        for level, client in clients.items():
            assert at_level(client, level, token, "300 ms").value(READ) in ("55000", value), level
    for level, client in clients.items():
        assert at_level(client, level, token, "50 s").value(READ) == value, level


def split_reads_see_what_was_awaited(_test, cluster):
    cluster.configure(query_routing="read_write_split")
    waits = ("begin_read('strong', patience => '50 s')", "begin_read('global', patience => '50 s')", "await_all_sites('50 s')",
             "await_token('{}', '50 s')")
    callers, readers = ([on_a_standby(cluster) for _ in range(4)] for _ in range(2))
    with paused_replay(cluster):
        value, token = write_at(cluster.other_site)
        for wait, client in zip(waits, callers):
            assert client.value(f"SET read_your_writes = off; SELECT system.{wait.format(token)}") == ""
            assert client.value(READ) == value, wait
        for level, client in zip(LEVELS, readers):
            at_level(client, level, token, "50 s")
            answers = [client.value(sql) for sql in ("BEGIN READ ONLY", "SELECT 1", READ, "COMMIT")]
            assert answers == [None, "1", value, None], level
    wait_for(lambda: callers[0].value(ON_STANDBY) == "on", "its reads leave the primary again")
    cluster.configure(query_routing=None)


main(a_token_follows_its_client, a_standby_waits_for_its_replay, a_read_gives_way_to_the_replay_that_it_needs,
     a_standby_refuses_what_it_cannot_do, the_read_port_shows_no_older_row, split_reads_see_what_was_awaited,
     shared=cluster_and_server)
