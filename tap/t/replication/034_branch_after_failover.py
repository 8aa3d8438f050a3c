#!/usr/bin/python3
"""A site fails over while its schema change is prepared at another site. The new primary has never seen the transaction, and
may give its ID to another one."""
import concurrent.futures
import contextlib
import threading

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.failing_over import FailingOver

HAS_COLUMN = "SELECT count(*) = 1 FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'added'"


def use_ids(sites, count):
    sites.at("node2", f"DO $$BEGIN FOR i IN 1 .. {count} LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END$$")


def fail_over_with_a_prepared_branch(test, committed=False):
    """Returns the sites and the transaction's ID. node1 cannot reach the new primary yet."""
    sites = test.cluster(FailingOver, settings={"max_prepared_transactions": 10, "fsync": "off"}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    sites.add_standby(synchronous=committed)
    if not committed:
        sites.stop("standby")
        use_ids(sites, 500)

    def change():
        with contextlib.suppress(psycopg2.Error):
            sites.at("node2", "ALTER TABLE t ADD added int")
    door = sites.doors["node1"]
    door.hold("COMMIT PREPARED" if committed else "PREPARE TRANSACTION", answer=not committed)
    session = threading.Thread(target=change)
    session.start()
    assert door.holds.wait(60), "the branch is prepared"
    sites.doors["node2"].shut()
    transaction = sites.value("SELECT split_part(gid, ' ', 4) FROM pg_prepared_xacts", node="node1")
    sites.fail_over()
    session.join()
    return sites, transaction


def outcome(sites):
    sites.doors["node2"].open()
    sites.await_value("node1", "SELECT count(*) FROM pg_prepared_xacts", 0, timeout=30)
    return [sites.value(HAS_COLUMN, node=node) for node in sites.names()]


def the_id_is_given_to_a_transaction_that_commits(test):
    sites, transaction = fail_over_with_a_prepared_branch(test)
    use_ids(sites, 1000)
    assert sites.value(f"SELECT pg_xact_status('{transaction}')", node="node2") == "committed"
    assert outcome(sites) == [False, False]


def the_id_is_still_in_the_future(test):
    sites, _ = fail_over_with_a_prepared_branch(test)
    assert outcome(sites) == [False, False]


def the_new_primary_has_the_commit(test):
    sites, _ = fail_over_with_a_prepared_branch(test, committed=True)
    assert outcome(sites) == [True, True]


def a_branch_waits_for_the_issuers_standby(test):
    sites = test.cluster(FailingOver, own_roles=True, settings={"max_prepared_transactions": 10, "fsync": "off"}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    sites.add_standby()
    decided = ("SELECT pgquorum_internal.outcome_of(2, split_part(gid, ' ', 4)::xid8, split_part(gid, ' ', 8))"
               " FROM pg_prepared_xacts")
    # The first change reaches the standby late, the second never.
    for change, go_on in (("ADD added int", lambda: sites.start("standby")), ("DROP added", sites.fail_over)):
        with contextlib.closing(sites.admin("node2")) as session:
            session.cursor().execute(f"BEGIN; SET LOCAL synchronous_commit = local; ALTER TABLE t {change}")
            sites.stop("standby")
            session.cursor().execute("COMMIT")
            assert sites.at("node1", decided) == [(None,)]
            assert "has not committed at the other sites yet" in "".join(session.notices)
        go_on()
        assert outcome(sites) == [True, True]


def a_migration_waits_for_the_workers_after_a_failover(test):
    """Each worker is held just before it records the failover at the issuing site."""
    has_turn = ("SELECT count(*) FROM pg_locks"
                " WHERE relation = 'pgquorum_internal.ddl_history'::regclass AND mode = 'ExclusiveLock'")
    sites = test.cluster(FailingOver, settings={"max_prepared_transactions": 10, "fsync": "off"}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    for issuer, peer, question in (("node2", "node1", "peer_relies_on"), ("node1", "node2", "site_primaries")):
        sites.add_standby()
        door = sites.doors[peer]
        door.hold(question)
        sites.fail_over()
        assert door.holds.wait(60), "the worker connects"
        with concurrent.futures.ThreadPoolExecutor() as pool:
            migration = pool.submit(sites.at, issuer, f"ALTER TABLE t ADD from_{issuer} int; INSERT INTO t VALUES ({issuer[-1]})")
            wait_for(lambda future=migration: future.done() or sites.value(has_turn, node="node1"), "the migration has begun")
            door.release()
            migration.result()
    assert [sites.contents(node, "t") for node in sites.names()] == [[("(1,,)",), ("(2,,)",)]] * 2


main(the_id_is_given_to_a_transaction_that_commits, the_id_is_still_in_the_future, the_new_primary_has_the_commit,
     a_branch_waits_for_the_issuers_standby, a_migration_waits_for_the_workers_after_a_failover)
