#!/usr/bin/python3
"""The control of the tests with failing disks, on plain PostgreSQL: the rig loses what was not synced, and nothing else."""
import psycopg2

from pgquorum_tap import damage, main
from pgquorum_tap.power import on_disks
from pgquorum_tap.stock import StockCluster

ROWS = 200


def one_server(test):
    return test.cluster(kind=on_disks(StockCluster), fresh=True, nodes=1)


def rows_after_power_loss(server, fsync, journal):
    server.sql(f"ALTER SYSTEM SET fsync = {fsync}")
    server.sql("DROP TABLE IF EXISTS ledger; CREATE TABLE ledger (id int)")
    server.stop("node1")
    server.sync()
    server.power_on()
    assert server.value("SHOW fsync") == fsync
    with server.admin().cursor() as cursor:
        for number in range(ROWS):
            cursor.execute("INSERT INTO ledger VALUES (%s)", (number,))
    server.power_off(journal=journal)
    if fsync == "off":  # the lock file has lost its content too, and pg_ctl refuses an empty one
        (server.nodes["node1"].data / "postmaster.pid").unlink(missing_ok=True)
    server.power_on()
    return server.value("SELECT count(*) FROM ledger")


def without_fsync_rows_are_lost(test, server):
    for journal in (False, True):
        assert rows_after_power_loss(server, "off", journal) < ROWS


def with_fsync_no_row_is_lost(test, server):
    for journal in (False, True):
        assert rows_after_power_loss(server, "on", journal) == ROWS


def a_full_disk_refuses_writes_until_it_has_room(test, server):
    with damage.full(server.disks["node1"]):
        try:
            server.sql("CREATE TABLE large AS SELECT generate_series(1, 10000)")
            raise AssertionError("there was room")
        except psycopg2.errors.DiskFull:
            pass
    server.sql("CREATE TABLE large AS SELECT generate_series(1, 10000)")


main(without_fsync_rows_are_lost, with_fsync_no_row_is_lost, a_full_disk_refuses_writes_until_it_has_room, shared=one_server)
