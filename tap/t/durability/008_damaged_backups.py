#!/usr/bin/python3
"""Damaged backups: a restore has the right rows, or fails and leaves no data directory."""
from pgquorum_tap import damage, main
from pgquorum_tap.backup import BackedUp, error_of, query_copy
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.power import on_disks

HARMS = (damage.flip_bit, damage.cut_tail, damage.remove)
COUNT = "SELECT count(*) FROM ledger"


def one_node(test):
    cluster = test.cluster(kind=on_disks(BackedUp), nodes=1)
    cluster.sql("CREATE TABLE ledger AS SELECT generate_series(1, 100) AS id")
    return cluster


def a_backup_file(_, cluster):
    file, data = cluster.add_disk("exports") / "base.backup", cluster.new_path()
    export = ("backup", "full", "--data", cluster.nodes["node1"].data, "--output", file)
    with damage.full(cluster.disks["exports"]):
        assert "No space left on device" in pgquorum(*export, check=False).stderr and not file.exists()
    pgquorum(*export)
    whole = file.read_bytes()
    for harm in HARMS:
        harm(file)
        done = pgquorum("restore", "--input", file, "--target", data, check=False)
        assert done.returncode != 0 and not data.exists(), done
        assert str(file) in done.stderr and (harm is damage.remove or "restore another backup file" in done.stderr), done.stderr
        file.write_bytes(whole)
    pgquorum("restore", "--input", file, "--target", data)
    assert query_copy(data, cluster.account, COUNT) == [(100,)]


def a_file_of_the_newest_backup_in_a_repository(_, cluster):
    """The older backup serves."""
    cluster.configure()
    label = cluster.backup("full")
    cluster.sql("INSERT INTO ledger VALUES (101)")
    cluster.archive_all()
    bundle = cluster.repository / "backup" / cluster.stanza / label / "bundle" / "1"
    whole = bundle.read_bytes()
    for harm in HARMS:
        bundle.write_bytes(whole)
        harm(bundle)
        assert cluster.restored("latest", COUNT) == [(101,)], harm.__name__


def a_repository_is_full_for_a_while(_, cluster):
    cluster.repository = cluster.add_disk("repository") / "stanzas"
    cluster.reading = ["--repository", cluster.repository]
    cluster.configure()
    rows = cluster.value(COUNT)
    with damage.full(cluster.disks["repository"]):
        cluster.sql("INSERT INTO ledger VALUES (102); SELECT pg_switch_wal()")
        refusal = error_of(cluster.backup, "full").pgerror
        assert "No space left on device" in refusal and str(cluster.repository) in refusal, refusal
    cluster.archive_all()
    assert cluster.restored("latest", COUNT) == [(rows + 1,)]
    cluster.backup("full")
    cluster.await_status("ok")


main(a_backup_file, a_file_of_the_newest_backup_in_a_repository, a_repository_is_full_for_a_while, shared=one_node)
