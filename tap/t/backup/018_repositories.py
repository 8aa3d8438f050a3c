#!/usr/bin/python3
"""A second repository, an adopted stanza, and what a repository knows without its cluster."""
import shutil

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import as_server
from pgquorum_tap.backup import BackedUp, Restored, error_of, write_secrets
from pgquorum_tap.cluster import run
from pgquorum_tap.operating import await_promotable

ROWS = "SELECT array_agg(n ORDER BY n) FROM t"
REPOSITORIES = "SELECT array_agg(repository ORDER BY number) FROM system.backup_repositories"


def add_second(cluster, location, encrypt=False):
    cluster.sql("SELECT system.configure_second_repository(%s, %s)", (location and str(location), encrypt))


def adopt(cluster, location, stanza):
    return cluster.value("SELECT system.adopt_repository(%s, %s, true)", (str(location), stanza))


def pins(cluster):
    return [pin["name"] for pin in cluster.from_repository("pins")]


def the_second_repository_alone_has_rows_and_pins(test):
    cluster = test.cluster(BackedUp, nodes=1)
    second = cluster.home / "second"
    assert error_of(add_second, cluster, second).pgcode == "55000"
    cluster.configure().sql("CREATE TABLE t AS SELECT 1 AS n")
    assert [error_of(add_second, cluster, bad).pgcode for bad in ("", "relative", f"{cluster.repository}/")] == ["22023"] * 3
    assert "backup/second" in error_of(add_second, cluster, second, True).pgerror
    assert error_of(cluster.sql, "SET ROLE pgquorum_admin; SELECT system.configure_second_repository('/b')").pgcode == "42501"
    assert cluster.value(REPOSITORIES) == [str(cluster.repository)]
    add_second(cluster, second)
    cluster.await_status("ok")
    cluster.sql("SELECT system.create_restore_point(name, name <> 'passing') FROM unnest('{audit,passing,done}'::text[]) name")
    cluster.reading[1] = second
    wait_for(lambda: pins(cluster) == ["audit", "done"], "the repository has the pins")
    cluster.sql("SELECT system.drop_restore_point('done'); INSERT INTO t VALUES (2)")
    wait_for(lambda: pins(cluster) == ["audit"], "the repository has lost a pin")
    cluster.archive_all()
    cluster.kill("node1")
    shutil.rmtree(cluster.repository)
    assert cluster.restored("latest", ROWS) == [([1, 2],)]


def both_repositories_are_watched_across_a_failover(test):
    cluster = test.cluster(BackedUp, nodes=2).configure()
    second = cluster.home / "second"
    for node in cluster.nodes.values():
        secrets = write_secrets(node.state / "backup" / "second", cluster.account, passphrase="far away")
    add_second(cluster, second, True)
    cluster.await_status("ok")
    cluster.sql("CREATE TABLE t AS SELECT 1 AS n")
    await_promotable(cluster)
    cluster.sql("SELECT system.failover(%s)", cluster.standbys(), node=cluster.standbys()[0])
    cluster.await_healthy()
    cluster.sql("INSERT INTO t VALUES (2)")
    cluster.backup()
    cluster.sql("SELECT system.wait_job(system.verify_backup())")
    cluster.reading = ["--repository", second, "--secrets", secrets]
    assert [(one["kind"], one["verified_at"] is not None) for one in cluster.from_repository("list")] == [
        ("full", False), ("incremental", True)]

    away = second.rename(cluster.home / "away")
    assert "second repository" in error_of(cluster.backup).pgerror
    cluster.await_status("failing", "second repository")
    away.rename(second)
    cluster.backup()
    cluster.await_status("ok")
    cluster.archive_all()
    lost = sorted(second.glob("archive/*/*/*/" + "[0-9A-F]" * 24 + "-*"))[-1]
    cluster.archive_all()
    lost.unlink()
    cluster.set(backup_keep_daily=8)  # repeats the check
    cluster.await_status("failing", "second repository: no backup reaches")
    for bundle in second.glob("backup/*/*F/bundle/*"):
        bundle.write_bytes(b"damage")
    check = "SELECT system.wait_job(system.verify_backup(level => 'standard'))"
    assert "second repository" in error_of(cluster.sql, check).pgerror
    add_second(cluster, None)
    assert cluster.value(REPOSITORIES) == [str(cluster.repository)]
    wait_for(lambda: not list(secrets.glob("*.conf")), "its key is removed")


def the_second_repository_replaces_a_lost_first_one(test):
    cluster = test.cluster(BackedUp, nodes=1).configure()
    cluster.reading[1] = cluster.home / "second"
    add_second(cluster, cluster.reading[1])
    cluster.await_status("ok")
    cluster.sql("CREATE TABLE t AS SELECT 1 AS n")
    cluster.sql("SELECT system.create_restore_point('audit', pinned => true)")
    cluster.repository.rename(cluster.home / "lost")
    cluster.configure(cluster.reading[1])
    assert cluster.value(REPOSITORIES) == [str(cluster.reading[1])]
    assert cluster.restored("name:audit", ROWS) == [([1],)]


def a_stanza_of_plain_pgbackrest_is_continued(test):
    home = test.directory()
    home.chmod(0o777)
    theirs = ("pgbackrest", f"--config={home}/pgbackrest.conf", "--stanza=main")
    (home / "pgbackrest.conf").write_text(
        f"[global]\nrepo1-path={home}/repository\nrepo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=their words\n"
        f"repo1-bundle=y\nstart-fast=y\nlog-level-file=off\nlock-path={home}/lock\ncompress-level=1\n")
    push = f"{' '.join(theirs)} archive-push $PWD/%p"
    cluster = test.cluster(BackedUp, nodes=1, settings={"archive_mode": "on", "archive_command": push})
    node, repository = cluster.nodes["node1"], home / "repository"
    sockets = cluster.value("SHOW unix_socket_directories").strip('"')
    server = (f"--pg1-path={node.data}", f"--pg1-port={node.port}", f"--pg1-socket-path={sockets}")
    for command in ("stanza-create", "backup"):
        run(*as_server(*theirs, *server, command), cwd="/")
    cluster.sql("CREATE TABLE t AS SELECT 1 AS n")
    cluster.sql("SELECT pg_create_restore_point('theirs')")
    secrets = write_secrets(node.state / "backup", cluster.account, passphrase="their words")
    assert "no stanza mian" in error_of(adopt, cluster, repository, "mian").pgerror
    assert error_of(adopt, cluster, repository, "../main").pgcode == "22023"

    assert adopt(cluster, repository, "main") == "main"
    cluster.await_status("ok")
    cluster.sql("SELECT system.set_parameter('archive_command', ''); INSERT INTO t VALUES (2)")
    assert cluster.configure(repository, True).stanza == "main"
    cluster.backup()
    assert cluster.value("SELECT count(*) FROM system.backups WHERE restorable") == 3
    assert [path.name for path in repository.glob("backup/*")] == ["main"]
    assert cluster.sql("SELECT * FROM system.flashback_query(NULL::t, 'name:theirs')") == [(1,)]

    cluster.reading = ["--repository", repository, "--secrets", secrets]
    copy = test.cluster(Restored, source=cluster, target="latest")
    assert copy.value(ROWS) == [1, 2]
    write_secrets(copy.nodes["node1"].state / "backup", cluster.account, passphrase="their words")
    assert "another cluster has adopted" in error_of(adopt, copy, repository, "main").pgerror
    cluster.archive_all()
    cluster.kill("node1")
    for description in repository.glob("archive/main/*/*.cluster"):  # as if it had never been adopted
        description.unlink()
    assert "has not written" in error_of(adopt, copy, repository, "main").pgerror


main(the_second_repository_alone_has_rows_and_pins, both_repositories_are_watched_across_a_failover,
     the_second_repository_replaces_a_lost_first_one, a_stanza_of_plain_pgbackrest_is_continued)
