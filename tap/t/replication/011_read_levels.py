#!/usr/bin/python3
"""Reads that have seen other sites' commits, at each level, and commits that chosen sites have."""
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites


def three_sites(test):
    sites = test.cluster(Sites, nodes=3, settings={"max_prepared_transactions": 10}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v int)", "t")
    sites.at("node1", f"SELECT system.set_read_quorum('{GROUP}', 2)")
    sites.at("node2", f"SELECT system.set_site_region('{GROUP}', 1, 'east'), system.set_site_region('{GROUP}', 2, 'east')")
    sites.at("node3", f"SELECT system.set_site_region('{GROUP}', 3, 'west')")
    return sites


def held(sites, node):
    """Nothing is applied to the table there until this is closed."""
    holder = sites.connect(node)
    holder.autocommit = False
    holder.cursor().execute("LOCK TABLE t IN SHARE ROW EXCLUSIVE MODE")
    return holder


def read(level, rest="", patience="10 seconds"):
    return f"SELECT system.begin_read('{level}'{rest}, patience => '{patience}'); SELECT count(*) FROM t"


def quorums_of_writes_and_reads_meet(_test, sites):
    """Two of three have a write when its commit returns; a read that has heard from two finds it."""
    for node in sites.names():
        assert sites.at(node, "SELECT site_id, region FROM system.replication_regions ORDER BY 1") == [
            (1, "east"), (2, "east"), (3, "west")], node
    holder = held(sites, "node3")
    sites.at("node1", "SET pgquorum.write_quorum = 2; INSERT INTO t VALUES (1, 1)")
    assert sites.at("node3", read("local")) == [(0,)]
    assert sites.at("node3", read("regional")) == [(0,)]  # nobody else is in the west
    sites.refused("node3", read("global", patience="300 ms"), "55000")
    # Also when the site that wrote it cannot be asked: the other one has it.
    sites.doors["node1"].shut()
    sites.refused("node3", read("global", patience="3 s"), "55000", "changes of site 1 that another site already has")
    sites.doors["node1"].open()
    holder.close()
    assert sites.at("node3", read("global")) == [(1,)]


def a_write_for_chosen_sites(_test, sites):
    """The commit returns when the sites have it that the transaction names, by number, region or zone."""
    before = sites.at("node1", "SELECT quorum_writes, quorum_writes_missed FROM system.replication_totals")[0]
    sites.at("node2", "SELECT system.set_site_zone(name, 3, 'az-1b') FROM system.replication_groups WHERE created_at < now()")
    assert sites.at("node1", "SELECT * FROM system.replication_regions WHERE zone <> ''") == [(3, "west", "az-1b")]
    holder = held(sites, "node3")
    insert = "SET pgquorum.write_quorum_timeout = '%s'; SET pgquorum.write_sites = '%s'; INSERT INTO t VALUES (%s, 0)"
    assert sites.notices("node1", insert % ("1h", "2", 90)) == ""
    assert sites.value("SELECT count(*) FROM t WHERE id = 90", node="node2") == 1
    assert sites.notices("node1", insert % ("1h", "1, east", 91)) == ""
    assert "write_sites names" in sites.notices("node1", insert % ("300ms", "west", 92))
    assert "write_sites names" in sites.notices("node1", insert % ("300ms", "az-1b", 94))
    sites.refused("node1", insert % ("1h", "north", 93), "42704", "north")
    sites.refused("node1", insert % ("1h", "4", 93), "42704", '"4"')
    holder.close()
    assert sites.notices("node1", insert % ("1h", "west,east", 93)) == ""
    assert sites.value("SELECT count(*) FROM t WHERE id = 93", node="node3") == 1
    after = sites.at("node1", "SELECT quorum_writes, quorum_writes_missed FROM system.replication_totals")[0]
    assert (after[0] - before[0], after[1] - before[1]) == (3, 2), (before, after)
    sites.at("node1", "DELETE FROM t WHERE id >= 90")
    sites.settle("t")


def each_level_needs_what_it_says(_test, sites):
    sites.doors["node3"].shut()
    holder = held(sites, "node2")
    sites.at("node1", "INSERT INTO t VALUES (2, 2)")
    token = sites.value("SELECT system.consistency_token()", node="node1")
    assert token is None, "another session wrote it"
    sites.refused("node2", read("regional", patience="300 ms"), "55000")
    holder.close()
    assert sites.at("node2", read("regional")) == [(2,)]
    assert sites.at("node2", read("global")) == [(2,)]
    assert sites.at("node2", "SET pgquorum.read_level = 'global'; SELECT count(*) FROM t") == [(2,)]
    sites.refused("node2", read("strong"), "08006")
    sites.refused("node2", read("session_consistent", ", '9:0/1'"), "42704")
    sites.refused("node2", read("global", ", '1:0/1'"), "22023", "session_consistent")
    sites.refused("node2", read("nearly"), "22023", "nearly")
    sites.refused("node2", "BEGIN ISOLATION LEVEL REPEATABLE READ; " + read("global"), "25001")
    sites.doors["node3"].open()
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "all sites stream again")
    connection = sites.admin("node3")
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO t VALUES (3, 3)")
        cursor.execute("SELECT system.consistency_token()")
        (written,) = cursor.fetchone()
    connection.close()
    assert written.startswith("3:"), written
    assert sites.at("node1", read("session_consistent", f", '{written}'")) == [(3,)]
    assert sites.at("node2", "SET pgquorum.read_level = session_consistent; SET pgquorum.read_token = '%s';"
                             " SELECT count(*) FROM t" % written) == [(3,)]
    assert sites.at("node1", read("strong")) == [(3,)]


def the_setting_waits_by_itself(_test, sites):
    """The first read of a transaction waits, however it is written, and sees what has come meanwhile."""
    sites.at("node3", "CREATE FUNCTION n(id int, OUT n int) LANGUAGE plpgsql AS"
                      " 'BEGIN SELECT count(*) INTO n FROM t WHERE t.id = n.id; END'")
    level = "SET pgquorum.read_level = 'global'; SET pgquorum.read_timeout = '%s'; "
    # For another site's answer, or for what it has named.
    waits = ("SELECT count(*) FROM pg_stat_activity WHERE query ~ 'read_level' AND state = 'active'"
             " AND wait_event IN ('Extension', 'PgSleep') AND pid <> pg_backend_pid()")
    forms = ("SELECT count(*) FROM t WHERE id = {}",
             "SELECT n({})",
             "SELECT (SELECT count(*) FROM t WHERE id = {}) FROM pg_class LIMIT 1",
             "PREPARE p AS SELECT count(*) FROM t WHERE id = {}; EXECUTE p",
             "DECLARE c CURSOR FOR SELECT count(*) FROM t WHERE id = {}; FETCH c",
             "DO 'BEGIN PERFORM 1 / n({}); END'; SELECT 1",
             "CREATE TEMP TABLE x (n int); INSERT INTO x SELECT count(*) FROM t WHERE id = {} RETURNING n",
             "CREATE TEMP TABLE y AS SELECT count(*) AS n FROM t WHERE id = {}; SELECT n FROM y")
    for number, form in enumerate(forms, 60):
        holder = held(sites, "node3")
        sites.at("node1", f"SET pgquorum.write_quorum = 2; INSERT INTO t VALUES ({number}, 1)")
        result = []
        reader = threading.Thread(target=lambda query=form.format(number): result.append(
            sites.at("node3", level % "30 s" + "BEGIN; " + query)))
        reader.start()
        wait_for(lambda: sites.value(waits, node="node3"), f"{form} waits")
        holder.close()
        reader.join()
        assert result == [[(1,)]], (form, result)
    holder = held(sites, "node3")
    sites.at("node1", "INSERT INTO t VALUES (70, 1)")
    for query, state, text in (
            ("SELECT count(*) FROM t", "55000", "this site has "), ("COPY t TO '/dev/null'", "0A000", "cannot wait"),
            ("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t", "25001", "read committed"),
            ("ALTER FUNCTION n STABLE; SELECT n(1)", "25001", "non-volatile")):
        sites.refused("node3", level % "300 ms" + query, state, text)
    # What is not read from a replicated table does not wait.
    sites.at("node3", level % "300 ms" + "SELECT count(*) FROM system.replication_peers; EXPLAIN SELECT count(*) FROM t")
    holder.close()
    sites.at("node1", "DELETE FROM t WHERE id >= 60")
    sites.settle("t")


main(quorums_of_writes_and_reads_meet, a_write_for_chosen_sites, each_level_needs_what_it_says, the_setting_waits_by_itself,
     shared=three_sites)
