#!/usr/bin/python3
"""Archiving on an adopted server, on a primary that lacks the backlog, and on standbys."""
import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import Archive, as_server, await_progress, write_segment
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import bindir, pgquorum, run


class Adopted(ByHand):
    """Its first node is a plain server that has archived one segment, and then failed to archive two."""

    def __init__(self, archive, **arguments):
        super().__init__(**arguments)
        self.archive = archive
        self.archived = None
        self.backlog = []

    def prepare(self):
        super().prepare()
        node = self.nodes["node1"]
        run(*as_server(bindir() / "initdb", "-D", node.data, "-A", "trust", "-k", "-N"), cwd="/")
        settings = self.archive.settings() | {"port": node.port, "unix_socket_directories": "", "shared_buffers": "16MB"}
        with open(node.data / "postgresql.conf", "a", encoding="ascii") as conf:
            conf.writelines(f"{name} = '{value}'\n" for name, value in settings.items())
        control = as_server(bindir() / "pg_ctl", "-s", "-D", node.data)
        run(*control, "start", "-l", node.log, cwd="/")
        self.archived = write_segment(self, node=node.id)
        wait_for((node.data / "pg_wal" / "archive_status" / f"{self.archived}.done").exists, "the plain server archives")
        self.archive.fail()
        self.backlog = [write_segment(self, node=node.id) for _ in range(2)]
        run(*control, "stop", cwd="/")

    def await_healthy(self, *_arguments, **_options):
        """The failing archive degrades the primary."""
        wait_for(lambda: self.await_primary() and self.value("SELECT count(*) FROM system.promotability WHERE promotable")
                 == len(self.members()) - 1, "every standby could take over")


def removal_is_refused(cluster, node):
    try:
        cluster.sql("SELECT system.remove_member(%s)", (node,))
    except psycopg2.errors.ObjectNotInPrerequisiteState as error:
        assert "has WAL that is not archived yet" in str(error), error
    else:
        raise AssertionError(f"{node} was removed with the only copy of the backlog")


def a_new_member_fetches_the_backlog_of_an_adopted_server(test):
    archive = Archive(test)
    cluster = test.cluster(Adopted, archive=archive, nodes=2)
    cluster.backlog.append(write_segment(cluster))
    cluster.join("node2")
    cluster.await_healthy()
    wal = cluster.nodes["node2"].data / "pg_wal"
    assert not any((wal / name).exists() for name in cluster.backlog)
    removal_is_refused(cluster, "node1")
    cluster.sql("ALTER ROLE pgquorum_replicator SET default_transaction_isolation = serializable")
    pgquorum("cluster", "failover", "--to", "node2", "--url", cluster.url("any"))
    wait_for(lambda: all((wal / name).exists() for name in cluster.backlog), "the backlog is fetched while the archive is down")
    archive.mend()
    cluster.await_healthy()
    last = write_segment(cluster)
    archive.await_files(*cluster.backlog, last)
    await_progress(cluster, f"last_archived_wal = '{last}'")
    archive.assert_one_history()
    assert archive.attempts().count(cluster.archived) == 1
    assert cluster.sql("SELECT * FROM system.wal_archive_gaps") == []


def a_node_hands_over_the_backlog_before_it_is_cloned(test):
    archive = Archive(test)
    cluster = test.cluster(Adopted, archive=archive, nodes=3)
    for node in ("node2", "node3"):
        cluster.join(node)
    cluster.await_healthy()
    cluster.sql("ALTER SYSTEM SET pgquorum.rewind_attempts = 0")
    cluster.write_without_standbys("node1", "CREATE TABLE diverging ()")
    cluster.kill("node1")
    cluster.await_primary(other_than="node1")
    since = cluster.log_size("node1")
    cluster.start("node1")
    cluster.await_log("node1", "taking a new base backup", since)
    archive.mend()
    archive.await_files(*cluster.backlog)
    assert cluster.sql("SELECT * FROM system.wal_archive_gaps") == []


def with_archive_mode_always_each_node_has_the_whole_history(test):
    archive = Archive(test)
    cluster = test.cluster(nodes=2, settings=archive.settings("always"))
    for node in cluster.nodes:
        cluster.sql("ALTER SYSTEM SET archive_command = %s", (archive.command(node),), node=node)
        cluster.sql("SELECT pg_reload_conf()", node=node)
        wait_for(lambda n=node: cluster.value("SHOW archive_command", node=n).endswith(n), f"{node} has its own archive")
    first = write_segment(cluster)
    for node in cluster.nodes:
        archive.await_files(first, folder=node)
    archive.fail()
    backlog = write_segment(cluster)
    cluster.await_caught_up()
    pgquorum("cluster", "failover", "--to", cluster.standbys()[0], "--url", cluster.url("any"))
    archive.mend()
    cluster.await_healthy()
    last = write_segment(cluster)
    for node in cluster.nodes:
        archive.await_files(backlog, f"{last[:8]}.history", last, folder=node)
        archive.assert_one_history(node)


main(a_new_member_fetches_the_backlog_of_an_adopted_server, a_node_hands_over_the_backlog_before_it_is_cloned,
     with_archive_mode_always_each_node_has_the_whole_history)
