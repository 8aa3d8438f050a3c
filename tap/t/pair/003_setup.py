#!/usr/bin/python3
"""Making and ending a pair as the manual says, whom the primary cluster lets in, and what each cluster keeps."""
import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp, error_of, own
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import pgquorum, run
from pgquorum_tap.operating import await_rows
from pgquorum_tap.pair import await_problem, dr, paired
from pgquorum_tap.runbook import Runbook


class Unborn(ByHand):
    def up(self):
        self.prepare()
        return self


def the_manual_makes_a_pair_and_wrong_input_does_not(test):
    west, east = test.cluster(ByHand, nodes=1), test.cluster(Unborn, nodes=2)
    west.sql("CREATE ROLE admin LOGIN IN ROLE pgquorum_admin; CREATE TABLE orders AS SELECT 1 AS n")
    first, contact = east.nodes["node1"], west.raft_address(west.nodes["node1"])
    place = ["--node-id", "e1", "--data", first.data, "--listen", f"{first.host}:{first.port}",
             "--raft", east.raft_address(first),
             "--cluster-address", contact]
    addresses = {"10.0.0.11:7432": contact, "10.1.0.11:5432": place[5],
                 "10.1.0.11:7432": f"{place[7]} --socket-directory {first.data.parent}"}
    with Runbook("backup/standby-cluster.md", west, "Set up", "Switch over", replace=addresses) as book:
        token = book.run("Set up", "node1", PGUSER="admin", PGDATABASE="postgres").strip()
        join_token = pgquorum("cluster", "token", "--url", west.url()).stdout.strip()
        for words, error in ((["dr", "init", "--cluster", "east", "--token", join_token], "not valid for a standby cluster"),
                             (["dr", "init", "--cluster", "byhand", "--token", token], "both clusters are named"),
                             (["dr", "init", "--cluster", "../east", "--token", token], "not a valid cluster name"),
                             (["cluster", "join", "--token", token], "token is not valid")):
            assert error in pgquorum(*words, *place, check=False).stderr, words
            assert not first.data.exists() and west.sql("TABLE system.dr_status") == []
        east.now_members(["node1"])
        book.run("Set up", "node1", TOKEN=token, PGDATA=str(first.data))
        await_rows(west, "SELECT partner, term, problem FROM system.dr_status", [("east", 1, None)])
        east.join("node2")
        await_rows(east, "SELECT count(*) FROM system.cluster_health JOIN system.cluster_members USING (node_id) "
                         "WHERE status = 'healthy' AND raft_voter", [(2,)], "node1")
        assert "east/" in book.run("Switch over", "node1", PGUSER="admin", PGDATABASE="postgres")
    assert east.sql("INSERT INTO orders TABLE orders RETURNING n") == [(1,)]


def only_listed_keys_get_wal_and_none_counts_for_a_commit(test):
    _, west, east = paired(test, (2, 1))
    pki, home, primary = east.nodes["node1"].state / "pki", test.directory(), west.nodes["node1"]
    (home / "listed.key").write_bytes((pki / "node.key").read_bytes())
    run("openssl", "ecparam", "-genkey", "-name", "prime256v1", "-out", home / "other.key")
    for key in ("listed", "other"):  # the standby cluster's CA certifies both under the name of a voter of the primary cluster
        (home / f"{key}.key").chmod(0o600)
        run("openssl", "req", "-new", "-key", home / f"{key}.key", "-subj", "/CN=node2", "-CA", pki / "ca.crt",
            "-CAkey", pki / "ca.key", "-out", home / f"{key}.crt")

    def login(key, name="probe"):
        psycopg2.connect(host="node1.member.pgquorum", hostaddr=primary.host, port=primary.port, user="pgquorum_replicator",
                         replication="true", sslmode="require", sslcert=home / f"{key}.crt", sslkey=home / f"{key}.key",
                         application_name=name).close()
    login("listed")
    assert "not issued by the cluster's authority" in str(error_of(login, "other"))
    voter = west.value("SELECT application_name FROM pg_stat_replication WHERE sync_state = 'quorum'")
    assert "belongs to the other cluster" in str(error_of(login, "listed", voter))
    dr(west, "node1", "detach")
    await_rows(west, "SELECT count(*) FROM pg_replication_slots, pg_logical_emit_message(true, '', '') "
                     "WHERE slot_name = 'pgquorum_1_node1'", [(0,)])
    error_of(login, "listed")
    await_problem(east, "node1", "does not answer")
    dr(east, "node1", "promote", "--force")
    dr(east, "node1", "detach")
    assert west.sql("TABLE system.dr_status") == east.sql("TABLE system.dr_status") == []


def a_repository_has_no_gap_after_a_return(test):
    pair, west, east = paired(test, (1, 1), first=test.cluster(BackedUp, nodes=1).configure())
    west.sql("CREATE TABLE orders AS SELECT 1 AS n")
    pair.switch_over("standby")
    await_problem(east, "node1", "system.configure_backup()")
    east.sql("SELECT system.configure_backup(%s)", (str(own(test.directory(), east.account)),))
    await_rows(east, "SELECT status FROM system.backup_status", [("ok",)])
    east.sql("INSERT INTO orders VALUES (2); SELECT pg_switch_wal()")
    pair.switch_over("sandbox")
    west.sql("INSERT INTO orders VALUES (3)")
    west.archive_all()
    assert west.restored("latest", "SELECT n FROM orders ORDER BY n") == [(1,), (2,), (3,)]


def higher_limits_follow_and_logical_slots_do_not(test):
    pair, west, east = paired(test, (1, 1), settings={"wal_level": "logical"})
    west.sql("ALTER SYSTEM SET max_connections = 150")
    west.stop("node1")
    west.start("node1")
    await_rows(east, "SHOW max_connections", [("150",)], "node1")
    pair.await_roles("sandbox")
    west.sql("ALTER SYSTEM SET pgquorum.failover_slots = 'cdc'")
    west.sql("SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')")
    await_rows(west, "SELECT count(*) FROM system.failover_slots WHERE restart_lsn IS NOT NULL", [(1,)])
    wait_for(lambda: 'logical slot "cdc" cannot move' in dr(east, "node1", "switchover", "--dry-run", check=False).stderr,
             "the switchover is refused")


main(the_manual_makes_a_pair_and_wrong_input_does_not, only_listed_keys_get_wal_and_none_counts_for_a_commit,
     a_repository_has_no_gap_after_a_return, higher_limits_follow_and_logical_slots_do_not)
