#!/usr/bin/python3
"""system.fusion_backup() under load, and its runbook word by word: what was committed at the backup's moment is there,
and nothing else; parts that do not belong together are refused; what does not become whole leaves nothing."""
import os
import pathlib
import re
import shutil
import subprocess
import threading

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import Node, bindir
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.ports import free_ports

RUNBOOK = pathlib.Path(__file__).resolve().parents[3] / "docs" / "runbooks" / "restore-fusion-backup.md"
CLIENTS = 3
SCHEMA = f"""
CREATE TABLE counter (client int PRIMARY KEY, number bigint, note text) USING fusion;
INSERT INTO counter SELECT i, 0, '' FROM generate_series(1, {CLIENTS}) i;
CREATE TABLE ledger (client int, number bigint);
CREATE TABLE first (client int PRIMARY KEY, number bigint) USING fusion;
INSERT INTO first SELECT i, 0 FROM generate_series(1, {CLIENTS}) i;
CREATE TABLE second (client int PRIMARY KEY, number bigint);
INSERT INTO second SELECT i, 0 FROM generate_series(1, {CLIENTS}) i;
CREATE TABLE whole (number bigint) USING fusion;
CREATE INDEX whole_number ON whole (number);
INSERT INTO whole SELECT 0 FROM generate_series(1, 50);
CREATE TABLE big USING fusion AS SELECT i, repeat('b', 500) AS b FROM generate_series(1, 40000) i;
"""


class Client(threading.Thread):
    """Transactions of both kinds of tables and of catalogs; then two that must be seen in their order."""

    def __init__(self, server, number):
        super().__init__(daemon=True)
        self.server, self.number, self.count, self.stop, self.error = server, number, 0, False, None

    def run(self):
        try:
            with self.server.connect("node1") as connection:
                connection.autocommit = True
                with connection.cursor() as cursor:
                    while not self.stop:
                        self.turn(cursor, self.count + 1)
                        self.count += 1
        except Exception as error:  # told by the main thread
            self.error = error

    def turn(self, cursor, number):
        mine = {"client": self.number, "number": number}
        cursor.execute("BEGIN")
        cursor.execute("UPDATE counter SET number = %(number)s, note = repeat('n', %(number)s %% 3000) "
                       "WHERE client = %(client)s", mine)
        cursor.execute("INSERT INTO ledger VALUES (%(client)s, %(number)s)", mine)
        if self.number == 1:
            cursor.execute("TRUNCATE whole")
            cursor.execute("INSERT INTO whole SELECT %(number)s FROM generate_series(1, 50)", mine)
            cursor.execute("DROP TABLE IF EXISTS passing")
            cursor.execute("CREATE TABLE passing USING fusion AS SELECT %(number)s::bigint AS number", mine)
        cursor.execute("COMMIT")
        cursor.execute("UPDATE first SET number = %(number)s WHERE client = %(client)s", mine)
        cursor.execute("UPDATE second SET number = %(number)s WHERE client = %(client)s", mine)
        cursor.execute("UPDATE big SET b = repeat('c', 500) WHERE i = %(number)s", mine)


def commands(script, **names):
    for name, value in names.items():
        script = script.replace(f"${name}", str(value))
    return script


def restore(server, backup, name):
    """As the runbook says; only the port is another one. Returns the node."""
    copying, starting = re.findall(r"^ *```sh\n(.*?)^ *```$", RUNBOOK.read_text(), re.MULTILINE | re.DOTALL)
    home = server.directory / name
    server._run("mkdir", home)
    places = {"BACKUP": backup, "DATA": home / "data", "STORAGE": home / "storage"}
    server._run("sh", "-e", "-c", commands(copying, **places))
    node = Node(name, "127.0.0.1", free_ports(1), home / "data", None, home / "server.log", "")
    with open(node.data / "postgresql.conf", "a", encoding="utf-8") as conf:
        conf.write(f"port = {node.port}\n")
    server.nodes[name] = node
    server._run("sh", "-e", "-c", f'PATH="{bindir()}:$PATH"; ' + commands(starting, **places))
    return node


def check(server, node, at_least):
    wait_for(lambda: server.sql("SELECT state FROM system.fusion_storage", node=node) != [("starting",)], "it is known")
    assert server.sql("SELECT state, reason FROM system.fusion_storage", node=node) == [("open", None)]
    counters = dict(server.sql("SELECT client, number FROM counter", node=node))
    assert counters == dict(server.sql("SELECT client, max(number) FROM ledger GROUP BY client", node=node)), counters
    assert sum(counters.values()) == server.sql("SELECT count(*) FROM ledger", node=node)[0][0]
    assert all(counters[client] >= at_least[client] for client in counters), (counters, at_least)
    assert server.sql("SELECT number, count(*) FROM whole GROUP BY number", node=node) == [(counters[1], 50)]
    assert server.sql("SELECT number FROM passing", node=node) == [(counters[1],)]
    # Each client's second table follows its first one.
    ordered = "SELECT count(*) FROM first JOIN second USING (client) WHERE first.number - second.number IN (0, 1)"
    assert server.sql(ordered, node=node) == [(CLIENTS,)]
    assert server.sql("SELECT count(*), count(DISTINCT i) FROM big", node=node) == [(40000, 40000)]
    assert server.sql("SELECT * FROM system.fusion_check() WHERE relation IS NOT NULL", node=node) == []
    return counters


def watched(server, backup):
    """Makes a backup; returns what the view of its progress showed meanwhile."""
    seen, done = [], threading.Event()

    def watch():
        while not done.is_set():
            seen.extend(server.sql("SELECT phase, storage_bytes, storage_bytes_total, pages_verified, redo_bytes "
                                   "FROM system.fusion_backup_progress"))

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        position, size, pages = server.sql("SELECT * FROM system.fusion_backup(%s)", (str(backup),))[0]
    finally:
        done.set()
        thread.join()
    assert position and size > pages * 8192 > 40000 * 500, (position, size, pages)
    assert {phase for phase, *_ in seen} & {"copying the data directory", "copying the storage"}, seen
    assert [row[3] for row in seen] == sorted(row[3] for row in seen), "pages only grow"
    assert server.sql("SELECT * FROM system.fusion_backup_progress") == []
    return seen


def refused(server, node, text):
    def reason():
        return server.sql("SELECT state, reason FROM system.fusion_storage", node=node)[0]
    wait_for(lambda: reason()[0] != "starting", "it has come to a result")
    assert reason()[0] == "failed" and "does not belong to this server" in reason()[1], reason()
    try:
        server.sql("SELECT * FROM counter", node=node)
        raise AssertionError("a storage that does not fit was opened")
    except psycopg2.Error as error:
        assert text in str(error), error


def parts_that_do_not_belong_together(server, backup, node):
    """The restored server has been used; then one half of it is put back alone."""
    home = node.data.parent
    for part, text in (("storage", "is older than"), ("data", "restore")):
        server.stop(node.id)
        server._run("mv", home / part, home / f"used {part}")
        server._run("cp", "-a", backup / part, home / part)
        if part == "data":
            shutil.copy(home / "used data" / "postgresql.conf", home / "data" / "postgresql.conf")
        server.start(node.id)
        refused(server, node.id, text)
        server.stop(node.id)
        server._run("rm", "-rf", home / part)
        server._run("mv", home / f"used {part}", home / part)
        server.start(node.id)
    check(server, node.id, {i: 0 for i in range(1, CLIENTS + 1)})


def a_backup_under_load(test):
    server = test.cluster(FusionServer, settings={
        "pgquorum.fusion_cache": "8MB", "pgquorum.fusion_checkpoint_timeout": "1s",
        "pgquorum.fusion_mixed_transactions": "on"})
    server.sql(SCHEMA)
    clients = [Client(server, i) for i in range(1, CLIENTS + 1)]
    for client in clients:
        client.start()
    made = []
    for turn in range(2):
        goal = {client.number: client.count + 3 for client in clients}
        wait_for(lambda: all(c.count >= goal[c.number] for c in clients) or any(c.error for c in clients), "every client works")
        backup = server.directory / "backups" / str(turn)
        if turn == 0:
            server._run("mkdir", backup.parent)
        at_least = {client.number: client.count for client in clients}
        watched(server, backup)
        made.append((backup, at_least))
    for client in clients:
        client.stop = True
    for client in clients:
        client.join(60)
        assert client.error is None, repr(client.error)
    for backup, at_least in made:
        node = restore(server, backup, f"restored{backup.name}")
        counters = check(server, node.id, at_least)
        test.note(f"restored {counters}")
        if backup != made[-1][0]:
            server.stop(node.id)
    parts_that_do_not_belong_together(server, backup, node)
    what_fails_leaves_nothing(server)


def fails(server, statement, error):
    try:
        server.sql(statement)
    except error as raised:
        return str(raised)
    raise AssertionError(f"{statement}: no error")


def cancel_a_backup(server, backup):
    """A fast machine finishes before the first limit."""
    for limit in (300, 100, 30, 10):
        try:
            server.sql(f"SET statement_timeout = {limit}; SELECT system.fusion_backup('{backup}')")
        except psycopg2.errors.QueryCanceled:
            return
        shutil.rmtree(backup)
    raise AssertionError("no backup was cancelled")


def what_fails_leaves_nothing(server):
    backups = server.directory / "backups"
    before = sorted(os.listdir(backups))
    cancel_a_backup(server, backups / "cancelled")
    assert "not empty" in fails(server, f"SELECT system.fusion_backup('{backups}/0')", psycopg2.Error)
    assert "is inside" in fails(server, f"SELECT system.fusion_backup('{server.storage}/backup')", psycopg2.Error)
    fails(server, "SELECT system.fusion_backup('relative')", psycopg2.errors.InvalidParameterValue)
    if os.geteuid() == 0:
        small = backups / "small"
        small.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=60m,mode=0700", "tmpfs", small], check=True)
        try:
            shutil.chown(small, server.account, server.account)
            fails(server, f"SELECT system.fusion_backup('{small}/full')", psycopg2.errors.DiskFull)
            assert os.listdir(small) == []
        finally:
            subprocess.run(["umount", "-l", small], check=True)
            small.rmdir()
    assert sorted(os.listdir(backups)) == before
    assert server.sql("SELECT * FROM system.fusion_backup_progress") == []
    assert server.sql("SELECT slot_name FROM pg_replication_slots") == []
    server.sql(f"SELECT system.fusion_backup('{backups}/after')")


main(a_backup_under_load)
