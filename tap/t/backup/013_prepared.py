#!/usr/bin/python3
"""A transaction that is prepared during a backup is in the restored copy."""
import os
import signal
import subprocess

from pgquorum_tap import main
from pgquorum_tap.backup import own, query_copy
from pgquorum_tap.cluster import bindir, pgquorum, run
from pgquorum_tap.operating import await_rows

PHASE = "SELECT phase FROM pg_stat_progress_basebackup"


def its_state_file_is_ahead_of_the_checkpoint(test):
    cluster = test.cluster(nodes=1, settings={"max_prepared_transactions": 2, "wal_keep_size": "1GB"})
    home, data = own(test.directory(), cluster.account), cluster.nodes["node1"].data
    cluster.freeze("node1", "checkpointer")
    backup = subprocess.Popen([bindir() / "pgquorum", "backup", "full", "--data", data, "--output", home / "file"])
    test.on_end(backup.kill)
    await_rows(cluster, PHASE, [("waiting for checkpoint to finish",)])
    backup.send_signal(signal.SIGSTOP)
    cluster.signal_processes("node1", "checkpointer", signal.SIGCONT)
    await_rows(cluster, PHASE, [("streaming database files",)])
    for name in ("late", "done"):
        cluster.sql(f"BEGIN; CREATE TABLE {name} (); PREPARE TRANSACTION '{name}'")
    cluster.sql("CHECKPOINT")
    run("cp", "-a", data / "pg_twophase", home)
    cluster.sql("COMMIT PREPARED 'done'")
    backup.send_signal(signal.SIGCONT)
    assert backup.wait(120) == 0
    # Whether the backup itself has the files depends on the order of the directory.
    (home / "tar").write_text(f'#!/bin/sh\n/bin/tar "$@" && cp -r "{home}/pg_twophase" "{home}/copy"\n')
    (home / "tar").chmod(0o755)
    pgquorum("restore", "--input", home / "file", "--data", home / "copy", env=os.environ | {"PATH": f"{home}:{os.defpath}"})
    assert query_copy(home / "copy", cluster.account, "SELECT gid FROM pg_prepared_xacts LEFT JOIN done ON true") == [("late",)]


main(its_state_file_is_ahead_of_the_checkpoint)
