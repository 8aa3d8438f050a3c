#!/usr/bin/python3
"""Several processes apply one site's transactions: each once, and nobody ever sees a later one without those before it."""
import random
import signal
import threading

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import kill_and_await
from pgquorum_tap.sites import GROUP, Sites

NOT_YET = (psycopg2.OperationalError, psycopg2.InterfaceError, psycopg2.DatabaseError)
SETTINGS = {"pgquorum.replication_appliers": 4, "max_worker_processes": 30, "max_prepared_transactions": 5}
APPLIER = "pgquorum replication applier"


def two_sites(test):
    sites = test.cluster(Sites, nodes=2, settings=SETTINGS).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v text)", "t")
    sites.replicate("CREATE TABLE seat (id int PRIMARY KEY, taken_by int UNIQUE)", "seat")
    sites.replicate("CREATE TABLE parent (id int PRIMARY KEY)", "parent")
    sites.replicate("CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent)", "child")
    sites.replicate("CREATE TABLE picky (id int PRIMARY KEY, v text)", "picky")
    sites.replicate("CREATE TABLE ring (id int PRIMARY KEY, n int)", "ring")
    sites.replicate("CREATE TABLE timed (id int PRIMARY KEY, v text)", "timed")
    # Applied rows take a while, each another one.
    sites.witness("node2", "INSERT ON t", "id", first="PERFORM pg_sleep(random() / 250);")
    return sites


class Reader(threading.Thread):
    """Rows are written in the order of their numbers: there is never a gap."""

    def __init__(self, sites):
        super().__init__(daemon=True)
        self._sites = sites
        self._ended = threading.Event()
        self.looks = 0
        self.gaps = []
        self.start()

    def run(self):
        while not self._ended.is_set():
            try:
                count, highest = self._sites.at("node2", "SELECT count(*), coalesce(max(id), 0) FROM t")[0]
            except NOT_YET:
                continue  # the server starts again
            self.looks += 1
            if count != highest:
                self.gaps.append((count, highest))

    def end(self):
        self._ended.set()
        self.join()


def insert(sites, first, last):
    sites.at("node1", f"DO $$ BEGIN FOR i IN {first} .. {last} LOOP INSERT INTO t VALUES (i, md5(i::text)); COMMIT;"
                      " END LOOP; END $$")


def order_is_kept_whoever_dies(test, sites):
    reader = Reader(sites)
    first = 1
    for kill in ("applier", "worker", "postmaster", "nobody"):
        insert(sites, first, first + 499)
        wait_for(lambda: sites.value("SELECT count(*) FROM t", node="node2") > first + random.randint(20, 200),
                 "some are applied", errors=NOT_YET)
        if kill == "applier":  # the server starts all of its processes again
            kill_and_await(random.choice(sites.server_processes("node2", APPLIER)))
        elif kill == "worker":
            sites.signal_processes("node2", "pgquorum replication from", signal.SIGTERM)
        elif kill == "postmaster":
            sites.interrupt("node2", "postmaster", sender=None)
        first += 500
    # One that is too large to be handed out, between small ones.
    sites.at("node1", f"INSERT INTO t SELECT i, repeat(md5(i::text), 400) FROM generate_series({first}, {first + 99}) i")
    insert(sites, first + 100, first + 199)
    wait_for(lambda: sites.value("SELECT count(*) FROM t", node="node2") == first + 199, "all are applied", errors=NOT_YET)
    reader.end()
    sites.settle("t")
    test.note(f"{reader.looks} looks")
    assert reader.looks > 10 and not reader.gaps, reader.gaps[:5]
    assert sites.at("node2", "SELECT count(*), count(DISTINCT id) FROM witness") == [(first + 199, first + 199)]
    assert len(sites.server_processes("node2", APPLIER)) == 4


def transactions_that_need_each_other(_test, sites):
    """Dependencies that keys do not show: a unique value that is free only after the one before, a row that is referred to."""
    sites.at("node1", "INSERT INTO seat VALUES (0, NULL), (1, 7), (2, NULL)")
    sites.at("node1", """DO $$ BEGIN FOR i IN 1 .. 200 LOOP
      UPDATE seat SET taken_by = NULL WHERE id = i % 3; COMMIT;
      UPDATE seat SET taken_by = 7 WHERE id = (i + 1) % 3; COMMIT;
      INSERT INTO parent VALUES (i); COMMIT; INSERT INTO child VALUES (i, i); COMMIT;
      IF i % 2 = 0 THEN DELETE FROM child WHERE id = i; COMMIT; DELETE FROM parent WHERE id = i; COMMIT; END IF;
    END LOOP; END $$""")
    sites.settle("seat", "parent", "child")
    assert sites.value("SELECT count(*) FROM child", node="node2") == 100
    assert sites.at("node2", "SELECT * FROM system.replication_dead_letters") == []
    assert sites.at("node2", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def a_row_that_cannot_be_applied(_test, sites):
    """It becomes a dead letter, and the others go on."""
    sites.at("node2", "SET pgquorum.replicate_ddl = off; ALTER TABLE picky ADD CONSTRAINT no_bad_ones CHECK (v <> 'bad')")
    sites.at("node1", "INSERT INTO picky VALUES (1, 'bad')")
    sites.at("node1", "INSERT INTO picky VALUES (2, 'good')")
    sites.await_value("node2", "SELECT v FROM picky", "good")
    assert sites.at("node2", "SELECT sqlstate FROM system.replication_dead_letters") == [("23514",)]
    sites.at("node2", "SET pgquorum.replicate_ddl = off; ALTER TABLE picky DROP CONSTRAINT no_bad_ones")
    sites.at("node2", "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters")
    sites.await_value("node2", "SELECT count(*) FROM system.replication_dead_letters", 0)
    sites.settle("picky")


def a_table_changes_between_two_rows_of_a_transaction(_test, sites):
    """Each row is taken in the form that it was written in."""
    sites.at("node1", "INSERT INTO picky VALUES (3, 'old'); ALTER TABLE picky ADD COLUMN early int DEFAULT 5;"
                      " ALTER TABLE picky DROP COLUMN v; INSERT INTO picky VALUES (4, 6)")
    sites.settle("picky")
    assert sites.at("node2", "SELECT id, early FROM picky WHERE id > 2 ORDER BY id") == [(3, 5), (4, 6)]


def a_circle_through_a_user_ends(_test, sites):
    """A user's transaction waits for a row that a later transaction has written, and the earlier one waits for the user's: the
    server sees no circle, as one transaction waits for its turn."""
    worker, = sites.signal_processes("node2", "pgquorum replication from", signal.SIGTERM)  # the next one hands all out
    wait_for(lambda: sites.server_processes("node2", "pgquorum replication from") not in ([], [worker]), "another one is there")
    sites.at("node1", "INSERT INTO ring VALUES (1, 0), (2, 0)")
    sites.settle("ring")
    before = sites.value("SELECT repeats FROM system.replication_peers", node="node2")
    user = sites.connect("node2")
    user.autocommit = False
    with user.cursor() as cursor:
        cursor.execute("UPDATE ring SET n = n WHERE id = 1")
        for row in (1, 2):
            sites.at("node1", f"UPDATE ring SET n = {row} WHERE id = {row}")
        wait_for(lambda: sites.value("SELECT count(*) FROM pg_stat_activity WHERE backend_type = %s AND wait_event_type = 'Lock'",
                                     (APPLIER,), "node2") == 1, "the earlier one waits for the user")
        wait_for(lambda: sites.value("SELECT count(*) FROM pg_locks l JOIN pg_stat_activity a USING (pid) WHERE backend_type = %s"
                                     " AND l.relation = 'ring'::regclass AND l.mode = 'RowExclusiveLock'", (APPLIER,),
                                     "node2") == 2, "the later one has written")
        cursor.execute("SET statement_timeout = '20s'; UPDATE ring SET n = n WHERE id = 2")
    user.commit()
    sites.settle("ring")
    wait_for(lambda: sites.value("SELECT repeats FROM system.replication_peers", node="node2") > before,
             "the later one has given way")


def appliers_are_for_what_waits(test, sites):
    """The worker looks again and again how long it takes itself, and goes on alone when that is short."""
    sites.at("node2", """
        CREATE TABLE done (pid int, slow boolean);
        CREATE FUNCTION who() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          IF NEW.v = 'slow' THEN PERFORM pg_sleep(0.002); END IF;
          INSERT INTO public.done VALUES (pg_backend_pid(), NEW.v = 'slow'); RETURN NULL; END$$;
        CREATE TRIGGER who AFTER INSERT ON timed FOR EACH ROW EXECUTE FUNCTION who();
        ALTER TABLE timed ENABLE ALWAYS TRIGGER who""")
    for kind, first in (("quick", 0), ("slow", 2000)):
        sites.at("node1", f"DO $$ BEGIN FOR i IN {first + 1} .. {first + 1000} LOOP"
                          f" INSERT INTO timed VALUES (i, '{kind}'); COMMIT; END LOOP; END $$")
    sites.settle("timed")
    worker, = sites.server_processes("node2", "pgquorum replication from")
    shares = dict(sites.at("node2", f"SELECT slow, avg((pid = {worker})::int)::float8 FROM done GROUP BY 1"))
    test.note(f"the worker's share: {shares}")
    assert shares[False] > 0 and shares[True] < 0.2, shares


def a_commit_that_fails_is_repeated(_test, sites):
    """From PostgreSQL 16, an abort moves the origin's position as a commit does."""
    sites.replicate("CREATE TABLE late (id int PRIMARY KEY)", "late")
    sites.at("node2", """
        SET pgquorum.replicate_ddl = off;
        CREATE SEQUENCE attempts;
        CREATE FUNCTION fail_twice() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          CASE nextval('public.attempts')
            WHEN 1 THEN RAISE serialization_failure;
            WHEN 2 THEN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60);
            ELSE NULL;
          END CASE;
          RETURN NULL; END$$;
        CREATE CONSTRAINT TRIGGER fail_twice AFTER INSERT ON late INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fail_twice();
        ALTER TABLE late ENABLE ALWAYS TRIGGER fail_twice""")
    sites.at("node1", "INSERT INTO late VALUES (1)")
    sites.settle("late")
    assert sites.at("node2", "SELECT id, last_value FROM late, attempts") == [(1, 3)]


def their_number_changes(_test, sites):
    for number, processes in ((1, 0), (2, 2)):
        sites.at("node2", f"ALTER SYSTEM SET pgquorum.replication_appliers = {number}")
        sites.at("node2", "SELECT pg_reload_conf()")
        wait_for(lambda expected=processes: len(sites.server_processes("node2", APPLIER)) == expected,
                 "as many as the setting says")
        sites.at("node1", f"INSERT INTO ring VALUES ({10 + number}, 0)")
        sites.settle("ring")


main(order_is_kept_whoever_dies, transactions_that_need_each_other, a_row_that_cannot_be_applied,
     a_table_changes_between_two_rows_of_a_transaction, a_circle_through_a_user_ends, appliers_are_for_what_waits,
     a_commit_that_fails_is_repeated, their_number_changes, shared=two_sites)
