#!/usr/bin/python3
"""Only the primary and one standby have the last commits. Both die, and that standby's WAL is damaged above its watermark."""
import pathlib

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.machine import append
from pgquorum_tap.operating import await_rows

ROWS = 30
COUNT = "SELECT count(*) FROM ledger"


def lose_the_primary_and_damage_the_other_copy(cluster, damage):
    """`damage` changes the last 16 bytes of the first commit record. Returns the primary, which is down, and the standby."""
    cluster.sql("DROP TABLE IF EXISTS ledger; CREATE TABLE ledger (id int)")
    cluster.await_healthy()
    primary, (damaged, behind) = cluster.await_primary(), cluster.standbys()
    cluster.await_caught_up()
    cluster.kill(behind)
    watermark = cluster.nodes[damaged].state / "mark"
    wait_for(lambda: "\ntimeline = 0\n" not in watermark.read_text(), "the standby has a watermark")
    before = watermark.read_bytes()
    with cluster.admin(primary).cursor() as cursor:
        cursor.execute("INSERT INTO ledger VALUES (0)")
        cursor.execute("SELECT * FROM pg_walfile_name_offset(pg_current_wal_flush_lsn() - 16)")
        segment, offset = cursor.fetchone()
        for row in range(1, ROWS):
            cursor.execute("INSERT INTO ledger VALUES (%s)", (row,))
    cluster.kill(damaged)
    cluster.kill(primary)
    watermark.write_bytes(before)  # as if the crash had come before its next update
    with open(cluster.nodes[damaged].data / "pg_wal" / segment, "r+b") as file:
        file.seek(offset)
        sound = file.read(16)
        file.seek(offset)
        file.write(damage(sound))
    cluster.start(damaged)
    cluster.start(behind)
    return primary, damaged


def three_nodes(test):
    # The background writer would move the minimum recovery point, which reveals any damage below it.
    cluster = test.cluster(settings={"bgwriter_lru_maxpages": "0", "autovacuum": "off"})
    cluster.sql("SELECT system.create_alert('discarded', 'node.discarded_commits')")
    return cluster


def a_flipped_bit_is_not_the_end_of_the_wal(_, cluster):
    primary, damaged = lose_the_primary_and_damage_the_other_copy(cluster, lambda sound: bytes([sound[0] ^ 1]))
    cluster.await_log(damaged, "not accepted for quorum: its WAL has a damaged record at")
    waits = "SELECT coordinator_state ~ 'too few voters answer' FROM system.node_status"
    wait_for(lambda: any(cluster.value(waits, node=node) for node in cluster.nodes if node != primary),
             "the failover waits", 60, (psycopg2.Error,))
    cluster.start(primary)
    cluster.await_healthy()
    assert cluster.value(COUNT) == ROWS
    assert cluster.sql("SELECT subject FROM system.alerts") == []


def other_damage_loses_commits_but_not_in_silence(_, cluster):
    primary, _ = lose_the_primary_and_damage_the_other_copy(cluster, lambda sound: bytes(byte ^ 0x5A for byte in sound))
    cluster.await_primary(other_than=primary)
    accepted_losses = [cluster.nodes[primary].state / "abandoned" / str(epoch) for epoch in (101, 102, 103)]
    for directory in accepted_losses:
        append(directory / "commits", "740 0/3000060 2020-01-01 00:00:00+00\n")
    cluster.start(primary)
    cluster.await_healthy()
    assert all(directory.exists() for directory in accepted_losses)
    lost = ROWS - cluster.value(COUNT)
    assert lost > 0
    ((listed, directory),) = cluster.sql(
        "SELECT count(*), wal_directory FROM system.lost_transactions WHERE epoch < 100 GROUP BY 2", node=primary)
    assert listed >= lost and list(pathlib.Path(directory).glob("0*"))
    await_rows(cluster, "SELECT subject FROM system.alerts WHERE state = 'firing' AND value ~ 'lost_transactions'", [(primary,)])


main(a_flipped_bit_is_not_the_end_of_the_wal, other_damage_loses_commits_but_not_in_silence, shared=three_nodes)
