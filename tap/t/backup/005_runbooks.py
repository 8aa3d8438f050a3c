#!/usr/bin/python3
"""The two runbooks of backups, with their blocks as written."""
import json

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import as_server
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import bindir, pgquorum, run
from pgquorum_tap.ports import free_ports
from pgquorum_tap.runbook import Runbook


def with_orders(test):
    cluster = test.cluster(BackedUp, nodes=1)
    cluster.sql("CREATE TABLE orders (id serial PRIMARY KEY); INSERT INTO orders SELECT FROM generate_series(1, 50)")
    return cluster.configure()


def a_mistake_is_undone(_, cluster):
    wait_for(lambda: cluster.value("SELECT now() > start_time FROM system.recovery_windows"), "the window is open")
    words = {"/mnt/backups": cluster.repository, "2031-05-17 14:30+02": cluster.value("SELECT now()::text")}
    cluster.sql("DELETE FROM orders WHERE id > 10; CREATE SCHEMA billing; CREATE TABLE billing.invoices AS SELECT 7")
    cluster.sql("CREATE DATABASE shop")
    in_shop = (bindir() / "psql", cluster.node_url("node1") + "&dbname=shop", "-Atc")
    run(*in_shop, "CREATE TABLE items AS SELECT 8")
    with Runbook("runbooks/undo-a-mistake.md", cluster, replace=words) as book:
        book.run("Get rows back", "node1")
        xid = cluster.value("DROP TABLE orders; SELECT pg_current_xact_id()::text")
        cluster.archive_all()
        assert str(int(xid) % 2**32) in book.run("Find a drop", "node1").splitlines()[-1].split()
        book.run("Get a table back", "node1", replace={"7312": xid})
        cluster.sql("DROP SCHEMA billing CASCADE")
        cluster.sql("DROP DATABASE shop")
        book.run("Get a schema or a database back", "node1", replace={"7312": xid})
        assert cluster.value("TABLE billing.invoices") == 7 and run(*in_shop, "TABLE items").stdout == "8\n"
        assert "50" in book.run("Verify", "node1").split()
    assert cluster.value("INSERT INTO orders DEFAULT VALUES RETURNING id") > 50


def a_lost_cluster_is_restored(test, cluster):
    cluster.archive_all()
    cluster.kill("node1")
    data, port = cluster.new_path(), free_ports(2)
    test.on_end(lambda: run(*as_server(bindir() / "pg_ctl", "-D", data, "stop", "-m", "immediate"), cwd="/", check=False))
    words = {"/mnt/backups": cluster.repository, "/srv/restored": data, "10.0.0.11:5432": f"127.0.0.1:{port}",
             "10.0.0.11:7432": f"127.0.0.1:{port + 1}"}
    with Runbook("runbooks/restore-a-backup.md", cluster, replace=words) as book:
        assert "would restore" in book.run("Choose the target", "node1")
        book.run("Restore", "node1")
        wait_for(lambda: pgquorum("cluster", "status", "--data", data, check=False).returncode == 0, "it is healthy")
        book.run("Verify", "node1", PGPORT=str(port))
    wait_for(lambda: json.loads(pgquorum("backup", "status", "--data", data, "--json").stdout)["status"] == "ok", "its backup")
    assert "several clusters" in cluster.refusal("latest")
    assert cluster.restored("latest", "SELECT count(*) FROM orders", "--stanza", "restored") == [(51,)]


main(a_mistake_is_undone, a_lost_cluster_is_restored, shared=with_orders)
