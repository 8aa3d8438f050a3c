#!/usr/bin/python3
"""The primary is killed at each step of a commit. Clients of an ordinary role learn what has become of it."""
import functools

from pgquorum_tap import main
from pgquorum_tap.outcomes import HELD, INSERT, SLEEP, Request, extended, outcome_cluster
from pgquorum_tap.protocol import message, query

OBJECTS = """SET ROLE app; CREATE TABLE side (n int); CREATE VIEW ruled AS TABLE numbered; CREATE TABLE deferred (n int);
CREATE SEQUENCE drawn START 42;
CREATE RULE ruled AS ON INSERT TO ruled DO INSTEAD (INSERT INTO numbered VALUES (new.n); DELETE FROM side WHERE false);
CREATE PROCEDURE store(INOUT n int) LANGUAGE plpgsql AS 'BEGIN INSERT INTO numbered VALUES (n); n = 0; END';
CREATE FUNCTION late() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN
  FOR r IN INSERT INTO side VALUES (0), (0) RETURNING n LOOP END LOOP; INSERT INTO numbered VALUES (new.n); RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON deferred INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION late()"""
COMPLETE = (
    *((encode, steps) for encode in (query, extended, functools.partial(extended, name="named"))
      for steps in ([INSERT], ["BEGIN", INSERT, "COMMIT"], [f"{INSERT} RETURNING 'row'"], ["CALL store({n})"])),
    *((query, [sql]) for sql in (
        f"BEGIN; {INSERT}; END; ", "INSERT INTO ruled VALUES ({n})", "INSERT INTO deferred VALUES ({n})",
        f"WITH i AS ({INSERT}) SELECT generate_series(1, 3)", f"{INSERT}; CREATE TABLE t{{n}} AS VALUES (1), (2)",
        f"{INSERT}; UPDATE side SET n = 1 WHERE false", f"DO 'BEGIN {INSERT}; END'",
        "MERGE INTO numbered USING (SELECT) s ON false WHEN NOT MATCHED THEN INSERT VALUES ({n})")),
    (lambda sql: extended("BEGIN", sql, *["INSERT INTO side VALUES (0)"] * 20, "COMMIT"), [INSERT]),
    (lambda row: query("COPY numbered FROM STDIN") + message("d", row.encode()) + message("c"), ["{n}\n"]))


def a_commit_that_the_standbys_have_gets_its_answer(_, cluster):
    cluster.sql(OBJECTS, user=cluster.account)
    undisturbed, held = ([Request(cluster, HELD, *steps, encode=encode) for encode, steps in COMPLETE] for _ in range(2))
    for request in undisturbed:
        request.send().expect("ok")
    notify, role = Request(cluster, HELD, "NOTIFY news"), Request(cluster, HELD, f"SET ROLE app; {INSERT}", user="replayed")
    drawing = Request(cluster, HELD, "INSERT INTO numbered SELECT {n} WHERE nextval('drawn') > 0")
    drew = Request(cluster, "SELECT nextval('drawn')", HELD, INSERT)
    marked = Request(cluster, f"{INSERT}; NOTIFY news")
    partial = [Request(cluster, HELD, *steps, encode=encode) for encode, steps in (
        (query, [f"{INSERT}; COMMIT; SELECT 1"]), (query, [f"DO 'BEGIN {INSERT}; COMMIT; END'"]),
        (query, ["BEGIN", INSERT, "COMMIT AND CHAIN"]), (lambda sql: extended(sql) + extended("SELECT 1"), [INSERT]),
        (lambda sql: extended("BEGIN", sql, "COMMIT", "SELECT 1"), [INSERT]))]
    cluster.hold_answers()
    notify.send("SyncRep")
    marked.send("object")  # between its marker and its commit record, for the lock of NOTIFY
    for request in (*held, drawing, drew, role, *partial):
        request.send("SyncRep")
    cluster.await_standbys_have_wal()
    with cluster.primary_killed():
        for request, model in zip(held, undisturbed):
            request.expect("ok")
            assert request.answers == model.answers, (request.sql, request.answers, model.answers)
            assert request.client.value("SHOW synchronous_commit") == "remote_apply", request.sql
        drawing.expect("ok")
        drew.expect("ok")
        assert [request.client.value("SELECT lastval()") for request in (drew, drawing)] == ["42", "43"]
        notify.expect("ok", rows=0)
        marked.expect("40001")
        role.expect("ok")
        assert role.client.read() == [("E", "57P01"), ("", b"")]
        for request in partial:
            request.expect("08007", rows=1)


def a_commit_that_the_standbys_lack_fails_or_is_replayed(_, cluster):
    cluster.sql("CREATE SEQUENCE kept; GRANT ALL ON kept TO app", user=cluster.account)
    running = Request(cluster, "SELECT nextval('kept')", f"{INSERT}; {SLEEP}").send("PgSleep")
    idle = Request(cluster, "BEGIN", "SELECT nextval('kept')", "COMMIT")
    drawing = Request(cluster, "SELECT nextval('kept')", f"{INSERT} RETURNING lastval(), nextval('kept') > 0", user="replayed")
    lost = [Request(cluster, *steps, encode=encode) for encode in (query, extended)
            for steps in ([INSERT], ["BEGIN", INSERT, "COMMIT"], [f"{INSERT} RETURNING n"])]
    replayed = [Request(cluster, f"{INSERT} RETURNING n", encode=encode, user="replayed") for encode in (query, extended)]
    excluded = [Request(cluster, *steps, user="replayed") for steps in (
        ["BEGIN", INSERT, "COMMIT"], [f"{INSERT} RETURNING pg_advisory_xact_lock(n)"],
        [f"{INSERT}; LOCK numbered IN ROW SHARE MODE"], [f"{INSERT}; SELECT FROM numbered LIMIT 1 FOR UPDATE SKIP LOCKED"])]
    cluster.freeze_walsenders(cluster.await_primary())
    for request in (*lost, *replayed, *excluded, drawing):
        request.send("SyncRep")
    with cluster.primary_killed():
        for request in (running, *lost, *excluded):
            request.expect("40001")
        idle.send().expect("40001")
        assert [request.client.value("SELECT lastval()") for request in (running, idle)] == ["1", "2"]
        drawing.expect("ok")
        assert ("D", ("3", "t")) in drawing.answers, drawing.answers
        for request in replayed:
            request.expect("ok")
            assert [content for kind, content in request.answers if kind == "D"] == [(str(request.number),)], request.answers


def an_escape_leaves_the_outcome_open(test, cluster):
    place = cluster.nodes[cluster.await_primary()]
    cluster.sql(f"""CREATE EXTENSION postgres_fdw; CREATE EXTENSION dblink; CREATE EXTENSION tcn; CREATE EXTENSION "uuid-ossp";
        CREATE SERVER own FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '{place.host}', port '{place.port}', dbname 'postgres');
        CREATE USER MAPPING FOR PUBLIC SERVER own OPTIONS (user 'app'); CREATE UNLOGGED TABLE unlogged (n int);
        CREATE TABLE parted (n int) PARTITION BY LIST (n); CREATE TABLE triggered (n int PRIMARY KEY);
        CREATE FOREIGN TABLE far PARTITION OF parted DEFAULT SERVER own OPTIONS (table_name 'numbered');
        CREATE TRIGGER t AFTER INSERT ON triggered FOR EACH ROW EXECUTE FUNCTION triggered_change_notification()""",
                user=cluster.account)

    def then_sleep(*steps):
        return Request(cluster, *steps[:-1], f"{steps[-1]}; {SLEEP}", user=cluster.account).send("PgSleep")
    guarded = [then_sleep("INSERT INTO far VALUES (0)", INSERT), then_sleep(f"{INSERT} RETURNING uuid_generate_v4()"),
               then_sleep("TABLE far; TABLE system.cluster_health")]
    Request(cluster, *["SELECT txid_current()"] * 4)  # leaves the pool's next backend unguarded
    guarded.append(Request(cluster, f"{INSERT}; {SLEEP}").send("PgSleep"))
    escaped = [then_sleep(*steps) for steps in (
        ["INSERT INTO far VALUES ({n}); COMMIT"], ["BEGIN", "INSERT INTO parted VALUES ({n})", "COMMIT"],
        [f"SELECT dblink_exec('own', '{INSERT}')"], ["INSERT INTO triggered VALUES (1)"],
        ["INSERT INTO unlogged VALUES (1); COMMIT"],
        [f"BEGIN; {INSERT}; PREPARE TRANSACTION 'open'"], ["COPY numbered TO '/dev/null'"],
        ["SELECT system.set_node_weight('node1', 3)"], ["SELECT pg_logical_emit_message(false, 'a', 'b')"])]
    test.on_end(cluster.sql, "ROLLBACK PREPARED 'open'", None, None, cluster.account)
    cluster.sql("BEGIN; CREATE TABLE prepared (); PREPARE TRANSACTION 'ended'", user=cluster.account)
    escaped.append(Request(cluster, HELD, "COMMIT PREPARED 'ended'", user=cluster.account))
    lowered = Request(cluster, "SET synchronous_commit = local", f"{INSERT}; COMMIT; {SLEEP}", user=cluster.account)
    cluster.hold_answers()
    escaped[-1].send("SyncRep")
    cluster.freeze_walsenders(place.id)
    escaped.append(lowered.send("PgSleep"))  # without a quorum, the router confirms the announcement
    with cluster.primary_killed():
        for request in escaped:
            request.expect("08007")
        for request in guarded:
            request.expect("40001")


main(a_commit_that_the_standbys_have_gets_its_answer, a_commit_that_the_standbys_lack_fails_or_is_replayed,
     an_escape_leaves_the_outcome_open, shared=outcome_cluster)
