#!/usr/bin/python3
"""Backup files with only the blocks that PostgreSQL has tracked as changed."""
from pgquorum_tap import main
from pgquorum_tap.backup import own, query_copy, write_secrets
from pgquorum_tap.cluster import bindir, major_version, pgquorum
from pgquorum_tap.machine import as_account
from pgquorum_tap.operating import await_promotable, await_rows
from pgquorum_tap.tap import Unfit

DIGEST = "SELECT count(*), sum(hashtext(t::text)) FROM t"


def an_older_server_is_refused(test):
    if major_version() >= 17:
        raise Unfit("the server has summarize_wal")
    output = test.directory() / "file"
    said = pgquorum("backup", "incremental", "--output", output, "--base", __file__, "--url", "host=/none", check=False).stderr
    assert "need PostgreSQL 17" in said and not output.exists(), said


def a_chain_gains_checksums(test):
    if major_version() < 17:
        test.skip("the server has no summarize_wal")
    cluster = test.cluster(nodes=1, settings={"summarize_wal": "on"})
    home, data = own(test.directory(), cluster.account), cluster.nodes["node1"].data

    def change_checksums(option):
        cluster.stop("node1")
        as_account(bindir() / "pg_checksums", option, "--no-sync", data)
        cluster.start("node1")
        cluster.await_healthy()
    change_checksums("--disable")
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 10000) id")
    cluster.sql("VACUUM FREEZE t")
    pgquorum("backup", "full", "--data", data, "--output", home / "full")
    change_checksums("--enable")
    pgquorum("backup", "incremental", "--data", data, "--base", home / "full", "--output", home / "next")
    said = pgquorum("restore", "--input", home / "full", "--input", home / "next", "--data", home / "restored").stderr
    assert "has them off" in said and query_copy(home / "restored", cluster.account, DIGEST) == cluster.sql(DIGEST), said


def a_chain_crosses_a_switchover(test):
    if major_version() < 17:
        test.skip("the server has no summarize_wal")
    cluster = test.cluster()
    home = own(test.directory(), cluster.account)
    write_secrets(home / "keys", cluster.account, passphrase="correct horse")
    url = cluster.url().replace("postgres@", "keeper:secret@")

    def back_up(name, base=None, check=True):
        return pgquorum("backup", *(("incremental", "--base", home / base) if base else ("full",)), "--output", home / name,
                        "--secrets", home / "keys", "--url", url, check=check).stderr

    def restore(*names, check=True):
        data = home / "+".join(("restored", *names))
        done = pgquorum("restore", *(f"--input={home / name}" for name in names), "--data", data, "--secrets", home / "keys",
                        check=check)
        return query_copy(data, cluster.account, DIGEST) if data.exists() else done.stderr
    cluster.sql("""CREATE ROLE keeper LOGIN REPLICATION PASSWORD 'secret' IN ROLE pgquorum_monitor;
                   CREATE TABLE t AS SELECT id, md5(id::text) FROM generate_series(1, 300000) id""")
    assert "summarize_wal" in back_up("first", "full", check=False)
    cluster.sql("SELECT system.set_parameter('summarize_wal', 'on')")
    for node in cluster.nodes:
        await_rows(cluster, "SELECT summarizer_pid > 0 FROM pg_get_wal_summarizer_state()", [(True,)], node)
    cluster.sql("VACUUM FREEZE ANALYZE")
    back_up("full")
    cluster.sql("UPDATE t SET md5 = 'first' WHERE id = 7")
    back_up("first", "full")
    assert (home / "first").stat().st_size < (home / "full").stat().st_size / 5
    assert restore("full", "first") == cluster.sql(DIGEST)

    await_promotable(cluster)
    cluster.sql("SELECT system.failover(%s)", (cluster.standbys()[0],))
    cluster.sql("DELETE FROM t WHERE id > 290000")
    cluster.sql("VACUUM t")
    back_up("second", "first")
    back_up("cumulative", "full")
    assert restore("full", "first", "second") == restore("full", "cumulative") == cluster.sql(DIGEST)
    for wrong in (("first",), ("full", "second"), ("first", "full")):
        assert "oldest first" in restore(*wrong, check=False), wrong
    (home / "cut").write_bytes((home / "first").read_bytes()[:-1])
    assert back_up("third", "cut", check=False) and not (home / "third").exists()


main(an_older_server_is_refused, a_chain_gains_checksums, a_chain_crosses_a_switchover)
