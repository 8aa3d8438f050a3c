#!/usr/bin/python3
"""The backups of a coordinator and its groups agree at a restore point."""
import contextlib
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp, Restored, error_of
from pgquorum_tap.runbook import Runbook
from pgquorum_tap.sharding import PREPARES, AdminSession, Bank, Session, in_background


@contextlib.contextmanager
def numbered_inserts(cluster):
    """Each commits at one group, and takes more values than a sequence logs ahead."""
    cluster.sql("CREATE TABLE numbered (id serial); SELECT system.distribute_table('numbered', 'id', 1)")
    session, stop = Session(cluster), threading.Event()

    def insert():
        while not stop.is_set():
            session("INSERT INTO numbered SELECT FROM generate_series(1, 40)")
    done = in_background(insert)
    try:
        wait_for(lambda: cluster.sql("TABLE numbered LIMIT 1"), "the first rows")
        yield
    finally:
        stop.set()
        done.result()


def a_restored_coordinator_adopts_restored_groups(test):
    live, *groups = (test.cluster(BackedUp, nodes=1, settings=PREPARES).configure() for _ in range(3))
    for number, group in enumerate(groups, 1):
        live.sql("SELECT system.add_shard_group(%s, %s)", (f"shard{number}", group.url()))
    bank = Bank(live)
    with bank.running(writers=4), numbered_inserts(live):
        before = set(bank.acknowledged)
        Runbook("runbooks/shard-groups.md", live, "Restore").run("Restore", "node1")
        bank.await_transfers()
    past = "SELECT system.flashback_sql('SELECT {}', 'name:nightly')"
    assert live.sql(past.format("DISTINCT conninfo FROM pgquorum_internal.shard_group")) == [("",)]
    assert "shard group" in error_of(live.sql, past.format("count(*) FROM accounts")).pgerror
    live.sql("SELECT system.flashback_close()")
    for cluster in (live, groups[0]):
        cluster.archive_all()
        cluster.sql("SELECT system.wait_job(system.verify_backup())")
    copy, *copies = (test.cluster(Restored, source=source, target="name:nightly") for source in (live, *groups))
    assert "adopt_shard_groups" in Session(copy).fails("UPDATE accounts SET balance = 1", "55000").message_hint
    AdminSession(copy).fails(f"SELECT system.alter_shard_group('shard1', '{copies[1].url()}')", "55000")
    addresses = {f"host=10.1.{n}.1 dbname=shop user=coordinator password=secret": group.url()
                 for n, group in enumerate(copies, 1)}
    with Runbook("runbooks/shard-groups.md", copy, "Restore", replace=addresses) as book:
        book.next("Restore")
        book.run("Restore", "node1")
    wait_for(lambda: copy.value("SELECT bool_and(status = 'available') FROM system.shard_groups"), "the groups serve the copy")
    copy.sql("""SELECT system.resolve_transaction(transaction_id, 'rollback') FROM system.distributed_transactions
                WHERE state = 'undecided' GROUP BY transaction_id""")
    wait_for(lambda: not copy.sql("TABLE system.distributed_transactions"), "no branch is left")
    bank.check()
    assert copy.value("SELECT count(*) FROM ledger") < len(bank.acknowledged)
    assert copy.value("SELECT nextval('numbered_id_seq') > max(id) FROM numbered")
    bank.cluster, bank.acknowledged = copy, before
    bank.transfer(Session(copy))
    bank.check()


main(a_restored_coordinator_adopts_restored_groups)
