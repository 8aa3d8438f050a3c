#!/usr/bin/python3
"""What does not fit the server's major version is refused by name."""
import os
import pathlib
import shutil

from pgquorum_tap import main
from pgquorum_tap.backup import error_of, own, pgbackrest_fits, query_copy
from pgquorum_tap.cluster import major_version, pgquorum
from pgquorum_tap.machine import Machine
from pgquorum_tap.tap import Unfit
from pgquorum_tap.upgrade import copy_installation, current_installation, newer_installation, using

NEWER = newer_installation()
OLD = major_version()
with using(NEWER):
    NEW = major_version()


def a_node_of_another_version_cannot_join(test):
    first, second = Machine(test), Machine(test, "node2")
    first.init()
    first.start()
    token = first.token()
    for words in ((), ("--witness",)):
        with using(NEWER):
            said = second.join(first, *words, token=token, check=False).stderr
        assert f'node "node2" runs PostgreSQL {NEW}, and the cluster PostgreSQL {OLD}' in said, said
    assert first.sql("SELECT count(*) FROM system.cluster_members") == "1"
    second.join(first, token=token)
    said = pgquorum("node", "start", "--data", second.data, "--bindir", NEWER["PGQUORUM_BINDIR"], check=False).stderr
    assert f"is of PostgreSQL {OLD}" in said, said


def a_library_for_another_version_is_named(test):
    member, fresh = Machine(test), Machine(test)
    member.init()
    with using(copy_installation(current_installation(), test.directory())):
        shutil.copy(pathlib.Path(NEWER["PGQUORUM_PKGLIBDIR"], "pgquorum.so"), os.environ["PGQUORUM_PKGLIBDIR"])
        for done in (fresh.init(check=False), pgquorum("node", "start", "--data", member.data, check=False)):
            assert f"pgquorum.so is built for PostgreSQL {NEW}, not {OLD}" in done.stderr, done.stderr


def an_old_pgbackrest_is_named_and_a_backup_file_needs_none(test):
    with using(NEWER):
        if pgbackrest_fits():
            raise Unfit("pgBackRest is new enough")
        cluster = test.cluster(nodes=1)
        home = own(test.directory(), cluster.account)
        error = error_of(cluster.sql, "SELECT system.configure_backup(%s)", (str(home),))
        assert "is too old for this version of PostgreSQL" in str(error), error
        cluster.sql("CREATE TABLE notes AS SELECT 7")
        pgquorum("backup", "full", "--data", cluster.nodes["node1"].data, "--output", home / "file", "--include-wal")
        pgquorum("restore", "--input", home / "file", "--target", home / "copy")
        assert query_copy(home / "copy", cluster.account, "TABLE notes") == [(7,)]


main(a_node_of_another_version_cannot_join, a_library_for_another_version_is_named,
     an_old_pgbackrest_is_named_and_a_backup_file_needs_none)
