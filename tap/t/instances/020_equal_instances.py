#!/usr/bin/python3
"""Sequences, notifications and table locks work alike on every instance, for a role without special rights."""
import concurrent.futures
import itertools
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.instance_clients import Client, clients, pool, silenced, three_instances
from pgquorum_tap.metrics import await_metrics

MODES = ("ACCESS SHARE", "ROW SHARE", "ROW EXCLUSIVE", "SHARE UPDATE EXCLUSIVE", "SHARE", "SHARE ROW EXCLUSIVE", "EXCLUSIVE",
         "ACCESS EXCLUSIVE")
QUEUE_HOLDER = ("SELECT pid FROM pg_locks JOIN pg_stat_activity USING (pid)"
                " WHERE locktype = 'object' AND mode = 'AccessExclusiveLock' AND wait_event = 'Extension'")


def setval_holds_on_every_instance(_, cluster):
    with clients(cluster, 0, 1, 2) as everyone:
        everyone[0]("CREATE TABLE invoice (number serial PRIMARY KEY); CREATE SEQUENCE other CACHE 5")
        for setter in everyone:
            for client in everyone * 2:
                client("INSERT INTO invoice SELECT FROM generate_series(1, 20)")
            highest = setter.value("SELECT setval('invoice_number_seq', max(number)) FROM invoice")
            assert setter.value("SELECT currval('invoice_number_seq')") == highest
            assert [client.value("SELECT nextval('invoice_number_seq')") - highest for client in everyone] == [1, 2, 3]
        standby = everyone[1]
        assert standby("SELECT nextval('other'), setval('invoice_number_seq', 7), lastval()") == [(1, 7, 1)]
        assert standby("SELECT setval('other', 50, false), currval('other'), nextval('other')") == [(50, 1, 50)]
        for query, code in (("SELECT setval('secret', 5)", "42501"), ("SELECT setval('other', 0)", "22003"),
                            ("BEGIN READ ONLY; SELECT setval('other', 5)", "25006")):
            standby.fails(query, code)


def setval_runs_once_when_the_roster_changes(_, cluster):
    with clients(cluster, 0, 1, 2) as (primary, setter, third):
        primary("CREATE SEQUENCE once")
        with silenced(cluster, third.node):
            outcome = pool.submit(setter.outcome, "SELECT setval('once', 50)")
            wait_for(lambda: primary.value("SELECT last_value FROM once") == 50, "it is set")
            cluster.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'pgquorum fusion sequence'")
            assert outcome.result() == "40003"
        cluster.signal_processes(third.node, "pgquorum fusion service", signal.SIGSTOP)
        outcome = pool.submit(setter.outcome, "SELECT setval('once', 100)")
        wait_for(lambda: primary.value("SELECT last_value FROM once") == 100, "it is set")
        assert primary.value("SELECT nextval('once')") == 101
        cluster.kill(third.node)
        assert outcome.result() == [(100,)] and primary.value("SELECT nextval('once')") == 102
        cluster.start(third.node)


def sequences_do_not_disturb_each_other(_, cluster):
    with clients(cluster, 0, 1, 1, 2) as (primary, first, second, third):
        primary("DO $$BEGIN FOR i IN 0..512 LOOP EXECUTE 'CREATE SEQUENCE s' || i; END LOOP; END$$")
        first("SELECT nextval('s0'), nextval('s512') FROM generate_series(1, 20)")
        assert primary.value("SELECT last_value FROM s0") > 20, "its ranges grow"
        primary("BEGIN; ALTER SEQUENCE s1 RESTART 70")
        draws = [client.waits_in("SELECT nextval('s1')") for client in (first, second)]
        assert third.value("SELECT nextval('s2')") == 1
        third.fails("SET lock_timeout = 50; SELECT nextval('s1')", "55P03")
        primary("COMMIT")
        assert sorted(draw.result() for draw in draws) == [[(70,)], [(71,)]]


def sql_functions_are_inlined(_, cluster):
    with clients(cluster, 0, 1) as (primary, standby):
        primary("CREATE SEQUENCE inlined; CREATE FUNCTION draw() RETURNS bigint LANGUAGE sql AS $$SELECT nextval('inlined')$$")
        assert "nextval" in str(standby("EXPLAIN VERBOSE SELECT draw()"))
        assert standby("SELECT draw(), lastval()") == [(1, 1)]


def a_standby_notifies_as_the_primary_does(_, cluster):
    with clients(cluster, 0, 0, 1) as (listener, *senders):
        listener("LISTEN news")
        for sender in senders:
            sender("BEGIN; NOTIFY news, 'undone'; ROLLBACK")
            sender("BEGIN; NOTIFY news; SAVEPOINT s; NOTIFY news; NOTIFY news, 'b'; NOTIFY news, 'undone'; ROLLBACK TO s;"
                   "SELECT pg_notify('news', 'a'), pg_notify('news', NULL); RELEASE s; NOTIFY news, 'b'; COMMIT")
            sender("SELECT pg_notify('news', repeat(n::text, 7999)) FROM generate_series(1, 5) n")
            assert listener.hears(8) == [(sender.pid, text) for text in ("", "a", "b", *(n * 7999 for n in "12345"))]
            for arguments in ("'', ''", "NULL, ''", "repeat('c', 64), ''", "'news', repeat('p', 8000)"):
                sender.fails(f"SELECT pg_notify({arguments})", "22023")


def a_notification_follows_its_rows(_, cluster):
    """A silent instance holds the publication back, and PostgreSQL's commit is done."""
    with clients(cluster, 0, 0) as (listener, sender):
        listener("CREATE TABLE job (id int); LISTEN jobs")
        listener("BEGIN")
        sender("INSERT INTO job VALUES (1); NOTIFY jobs, '1'")
        sender("BEGIN; INSERT INTO job VALUES (2); NOTIFY jobs, '2'")
        silent, activity = cluster.standbys()[0], "SELECT 1 FROM pg_stat_activity WHERE pid = %s AND wait_event = 'Extension'"
        with silenced(cluster, silent):
            commits = []
            for client in sender, listener:
                commits.append(pool.submit(client, "COMMIT"))
                wait_for(lambda pid=client.pid: commits[-1].done() or cluster.sql(activity, (pid,)), "it waits")
            assert "2" not in [notification.payload for notification in listener.connection.notifies]
        concurrent.futures.wait(commits)
        assert len(listener.hears(2)) == listener.value("SELECT count(*) FROM job")


def notifications_keep_the_commit_order(_, cluster):
    def count_up(client):
        for _ in range(25):
            client("UPDATE counter SET n = n + 1 RETURNING pg_notify('counts', n::text)")
    with clients(cluster, 0, 0, 1, 1, 2) as (listener, *senders):
        listener("CREATE TABLE counter AS SELECT 0 AS n; LISTEN counts")
        list(pool.map(count_up, senders))
        assert [int(payload) for _, payload in listener.hears(100)] == list(range(1, 101))


def notifications_arrive_once_or_listeners_are_disconnected(_, cluster):
    def commit_in_doubt(sender):
        outcome = pool.submit(sender.outcome, "COMMIT")
        wait_for(lambda: cluster.sql(QUEUE_HOLDER), "the notifications are prepared")
        return outcome

    def await_loss(listener, losses):
        wait_for(lambda: not cluster.sql("SELECT 1 FROM pg_stat_activity WHERE pid = %s", (listener.pid,)), "listeners are told")
        await_metrics(cluster.nodes[listener.node], lambda m: m.value("cache_fusion_notification_losses_total") >= losses,
                      "it is counted")
    with clients(cluster, 0, 1, 1, 1, 2) as (listener, sender, queued, cancelled, third):
        listener("CREATE TABLE event (); LISTEN events")
        for client in third, queued, cancelled:
            client("NOTIFY unheard")
        sender("BEGIN; INSERT INTO event DEFAULT VALUES; NOTIFY events, 'a'")
        cluster.signal_processes(third.node, "pgquorum fusion service", signal.SIGSTOP)
        outcomes = [commit_in_doubt(sender), pool.submit(queued.outcome, "NOTIFY events, 'b'"),
                    pool.submit(cancelled.outcome, "NOTIFY events, 'undone'")]
        await_metrics(cluster.nodes[listener.node], lambda m: m.value("cache_fusion_queued_calls") == 2, "the others wait")
        cancelled.connection.cancel()
        assert outcomes.pop().result() == "57014"
        cluster.kill(third.node)
        assert [outcome.result() for outcome in outcomes] == ["COMMIT", "NOTIFY"]
        cluster.start(third.node)
        cluster.await_instances()
        cancelled("NOTIFY events, 'c'")
        assert [payload for _, payload in listener.hears(3)] == ["a", "b", "c"]
    with clients(cluster, 0, 0, 1, 2) as (first, second, sender, third):
        for losses, (listener, fault) in enumerate((
                (first, lambda: cluster.sql(f"SELECT pg_terminate_backend(({QUEUE_HOLDER}), 60000)")),
                (second, lambda: cluster.kill(sender.node))), 1):
            listener("LISTEN events")
            sender("BEGIN; INSERT INTO event DEFAULT VALUES; NOTIFY events")
            with silenced(cluster, third.node):
                outcome = commit_in_doubt(sender)
                fault()
            outcome.result()
            await_loss(listener, losses)
        third("NOTIFY events")
        cluster.start(sender.node)


def lock_modes_conflict_as_on_one_server(_, cluster):
    def conflicts(holder, asker):
        found = set()
        for held in MODES:
            holder(f"BEGIN; LOCK modes IN {held} MODE")
            for wanted in MODES:
                found.add((held, wanted, asker.outcome(f"BEGIN; LOCK modes IN {wanted} MODE NOWAIT")))
                asker("COMMIT")
            holder("COMMIT")
        return found
    with clients(cluster, 0, 0, 1, 2) as (primary, beside, second, third):
        primary("CREATE TABLE modes (n int)")
        expected = conflicts(primary, beside)
        assert sum(outcome == "55P03" for *_, outcome in expected) == 38
        for pair in (primary, second), (second, primary), (second, third):
            assert not (differences := conflicts(*pair) ^ expected), differences


def a_table_lock_serializes_writers(_, cluster):
    def count_up(client):
        for mode in ("SHARE ROW EXCLUSIVE", "ACCESS EXCLUSIVE") * 4:
            client(f"BEGIN; LOCK turns IN {mode} MODE; INSERT INTO turns SELECT count(*) FROM turns; COMMIT")
    with clients(cluster, 0, 1, 1, 2) as everyone:
        primary, standby, _, third = everyone
        primary("CREATE TABLE turns (n int) PARTITION BY LIST (n); CREATE TABLE all_turns PARTITION OF turns DEFAULT")
        list(pool.map(count_up, everyone))
        assert primary("SELECT n FROM turns ORDER BY n") == [(n,) for n in range(32)]
        standby.fails("LOCK turns", "25P01")
        standby.fails("SELECT 1; LOCK closed", "42501")
        for holder in primary, standby:
            holder("BEGIN; LOCK turns IN SHARE MODE; SAVEPOINT s; LOCK turns")
            read = third.waits_in("SELECT count(*) FROM all_turns")
            holder("ROLLBACK TO s")
            assert read.result() == [(32,)]
            assert cluster.sql("SELECT pg_terminate_backend(pid) FROM pg_locks WHERE relation = 'turns'::regclass"
                               " AND mode = 'ShareLock'", node=third.node) == [(True,)]
            write = third.waits_in("DELETE FROM all_turns WHERE n < 0")
            holder.connection.close()
            assert write.result() == "DELETE 0"


def weak_schema_changes_pass_readers_and_writers(_, cluster):
    with clients(cluster, 0, 1, 1) as (primary, report, other):
        primary("CREATE TABLE sale (n int); ALTER TABLE sale ADD CONSTRAINT low CHECK (n < 9) NOT VALID")
        report("BEGIN; TABLE sale")
        primary("SET lock_timeout = '20s'; BEGIN; CREATE INDEX ON sale (n)")
        assert other("TABLE sale") == []
        insert = report.waits_in("INSERT INTO sale VALUES (1)")
        primary("COMMIT")
        assert insert.result() == "INSERT 0 1"
        primary("COMMENT ON TABLE sale IS 'open'; ALTER TABLE sale VALIDATE CONSTRAINT low")
        primary("SET lock_timeout = 200")
        primary.fails("CREATE INDEX CONCURRENTLY ON sale (n)", "55P03")
        primary("RESET lock_timeout")
        build = primary.waits_in("CREATE UNIQUE INDEX CONCURRENTLY ON sale (n)")
        other("INSERT INTO sale VALUES (2)")
        report("INSERT INTO sale VALUES (3); COMMIT")
        assert build.result() == "CREATE INDEX"
        other.fails("INSERT INTO sale VALUES (3)", "23505")
        cluster.assert_intact()


def exclusive_schema_changes_wait_outside_replay(_, cluster):
    """Replay cancels those whom it waits for. It is not waiting if another schema change gets through."""
    with clients(cluster, 0, 0, 1) as (primary, beside, report):
        primary("CREATE TABLE a (k int PRIMARY KEY); CREATE TABLE b (k int REFERENCES a, l int REFERENCES a, m int REFERENCES a);"
                "CREATE VIEW v AS SELECT 1; CREATE TABLE h () USING heap; CREATE TABLE p (k int) PARTITION BY LIST (k);"
                "CREATE POLICY open ON a")
        beside("SET statement_timeout = '20s'")
        for read, change in (("a", "ALTER TABLE a ADD more int"), ("a WHERE k = 1", "REINDEX TABLE a"),
                             ("b", "TRUNCATE a CASCADE"), ("a", "ALTER TABLE b DROP CONSTRAINT b_k_fkey"),
                             ("a", "ALTER TABLE b DROP l"), ("a", "DROP TABLE b"), ("a", "VACUUM FULL a"),
                             ("a", "DROP POLICY open ON a"), ("v", "CREATE OR REPLACE VIEW v AS SELECT 2"),
                             ("h", "CREATE TABLE first (); ALTER TABLE h RENAME TO i"),
                             ("p", "CREATE TABLE q PARTITION OF p DEFAULT"), ("q", "ALTER TABLE p DETACH PARTITION q")):
            report(f"BEGIN; SELECT FROM {read}")
            outcome = primary.waits_in(change)
            beside("CREATE TYPE passing AS ENUM (); DROP TYPE passing")
            report("COMMIT")
            assert outcome.result().split()[0] in change, (change, outcome.result())
        report("BEGIN; TABLE a")
        primary.fails("SET statement_timeout = 300; DROP TABLE a", "57014")
        assert cluster.sql("SET lock_timeout = '20s'; TABLE a", node=report.node, user="app") == []


def indirect_exclusive_locks_wait_outside_replay(_, cluster):
    with clients(cluster, 0, 0, 1) as (primary, beside, report):
        cluster.sql("CREATE SCHEMA old AUTHORIZATION app; CREATE ROLE gone; GRANT gone TO app;"
                    "CREATE TABLE owned (); ALTER TABLE owned OWNER TO gone")
        primary("CREATE TABLE old.f (k serial PRIMARY KEY, t text); CREATE TABLE old.h (k int PRIMARY KEY) USING heap;"
                "CREATE DOMAIN tag AS int; CREATE TABLE tagged (t tag); CREATE SEQUENCE drawn;"
                "CREATE FUNCTION one() RETURNS int RETURN 1; CREATE VIEW ones AS SELECT one();"
                "CREATE TABLE whole (k int) PARTITION BY LIST (k); CREATE TABLE part PARTITION OF whole FOR VALUES IN (1)")
        beside("SET statement_timeout = '20s'")
        for use, change in (("TABLE old.f", "VACUUM FULL old.h, old.f"), ("TABLE old.h", "VACUUM FULL old.f, old.h"),
                            ("TABLE old.h", "REINDEX SCHEMA old"), ("TABLE old.f", "DROP SCHEMA old CASCADE"),
                            ("TABLE owned", "DROP OWNED BY gone"), ("TABLE ones", "DROP FUNCTION one CASCADE"),
                            ("INSERT INTO tagged VALUES (1)", "DROP DOMAIN tag CASCADE"),
                            ("SELECT nextval('drawn')", "DROP SEQUENCE drawn"),
                            ("TABLE part", "ALTER TABLE whole DETACH PARTITION part CONCURRENTLY"),
                            ("TABLE part", "BEGIN; LOCK part IN SHARE MODE; PREPARE TRANSACTION 'part'")):
            report(f"BEGIN; {use}")
            outcome = primary.waits_in(change)
            cluster.sql("CHECKPOINT")  # logs the locks again
            beside("CREATE TYPE passing AS ENUM (); DROP TYPE passing")
            report(f"{use}; COMMIT")
            assert outcome.result().split()[0] in change, (change, outcome.result())
        primary("COMMIT PREPARED 'part'")


def a_holder_passes_those_that_wait_for_it(_, cluster):
    with clients(cluster, 0, 1, 1, 2) as (primary, holder, beside, third):
        primary("CREATE TABLE upgraded (n int)")
        for waiters in ([primary], [beside], [third, primary, beside]):
            holder("BEGIN; TABLE upgraded")
            outcomes = [waiter.waits_in("BEGIN; LOCK upgraded; COMMIT") for waiter in waiters]
            holder("LOCK upgraded IN SHARE MODE; LOCK upgraded; COMMIT")
            assert [outcome.result() for outcome in outcomes] == ["COMMIT"] * len(waiters)
        holder("BEGIN; INSERT INTO upgraded VALUES (1)")
        third("BEGIN; TABLE upgraded")
        build = primary.waits_in("CREATE INDEX ON upgraded (n)")
        holder.fails("SAVEPOINT s; SET lock_timeout = '2s'; LOCK upgraded", "55P03")
        third("COMMIT")
        holder("ROLLBACK TO s; LOCK upgraded; COMMIT")
        assert build.result() == "CREATE INDEX"


def a_standby_says_what_needs_the_primary(_, cluster):
    with clients(cluster, 0, 1) as (primary, standby):
        primary("CREATE TABLE ordinary () USING heap; CREATE VIEW shown AS SELECT 1")
        for statement, named in (("LOCK ordinary", '"ordinary"'), ("LOCK shown", '"shown"'), ("LISTEN news", "LISTEN")):
            error = standby.fails(f"SELECT 1; {statement}", "25006")
            assert named in error.message_primary and primary.node in error.message_hint


def deadlocks_through_table_locks_are_found(_, cluster):
    with clients(cluster, 0, 1) as (primary, standby):
        primary("CREATE TABLE x (n int); CREATE TABLE y (n int)")
        for first, second in itertools.permutations(("LOCK {}", "INSERT INTO {} VALUES (1)")):
            primary("BEGIN;" + first.format("x"))
            standby("BEGIN;" + first.format("y"))
            waiting = primary.waits_in(second.format("y"))
            outcomes = [standby.outcome(second.format("x")), waiting.result()]
            assert outcomes.count("40P01") == 1 and "57014" not in outcomes, outcomes
            primary("ROLLBACK")
            standby("ROLLBACK")


def a_prepared_transaction_keeps_its_lock(_, cluster):
    with clients(cluster, 0, 1) as (primary, standby):
        primary("CREATE TABLE kept (n int)")
        primary("BEGIN; LOCK kept IN SHARE MODE; PREPARE TRANSACTION 'kept'")
        insert = standby.waits_in("INSERT INTO kept VALUES (1)")
        primary("COMMIT PREPARED 'kept'")
        assert insert.result() == "INSERT 0 1"


def locks_end_with_their_instance_and_outlast_a_failover(_, cluster):
    with clients(cluster, 0, 1) as (primary, standby):
        primary("CREATE TABLE lost (n int); CREATE TABLE lasting (n serial)")
        standby("BEGIN; LOCK lost")
        insert = primary.waits_in("INSERT INTO lost VALUES (1)")
        cluster.kill(standby.node)
        assert insert.result() == "INSERT 0 1"
        cluster.start(standby.node)
    cluster.await_healthy()
    with clients(cluster, 0, 1, 2) as (primary, holder, other):
        primary("BEGIN; CREATE UNIQUE INDEX ON lost (n)")
        holder("BEGIN; LOCK lasting IN EXCLUSIVE MODE; NOTIFY news, 'before'")
        cluster.kill(primary.node)
        listener = Client(cluster, cluster.await_primary(other_than=primary.node))
        listener("LISTEN news")
        for client in holder, other:
            client("INSERT INTO lost VALUES (1)")
        insert = other.waits_in("INSERT INTO lasting DEFAULT VALUES RETURNING n")
        holder("SELECT setval('lasting_n_seq', 40); COMMIT")
        assert insert.result() == [(41,)] and listener.hears(1) == [(holder.pid, "before")]
        cluster.start(primary.node)
    cluster.await_instances()


main(setval_holds_on_every_instance, sequences_do_not_disturb_each_other, sql_functions_are_inlined,
     a_standby_notifies_as_the_primary_does, a_notification_follows_its_rows, lock_modes_conflict_as_on_one_server,
     a_table_lock_serializes_writers, weak_schema_changes_pass_readers_and_writers, exclusive_schema_changes_wait_outside_replay,
     deadlocks_through_table_locks_are_found, a_prepared_transaction_keeps_its_lock,
     notifications_keep_the_commit_order, indirect_exclusive_locks_wait_outside_replay, a_holder_passes_those_that_wait_for_it,
     a_standby_says_what_needs_the_primary,
     setval_runs_once_when_the_roster_changes, notifications_arrive_once_or_listeners_are_disconnected,
     locks_end_with_their_instance_and_outlast_a_failover, shared=three_instances)
