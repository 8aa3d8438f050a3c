#!/usr/bin/python3
"""What the coordinator decides in advance: where text search runs, which partitions count, and what a trigger does."""
import contextlib
import os
import pathlib

from pgquorum_tap import main
from pgquorum_tap.sharding import AdminSession, Session, await_lock_waits, in_background
from pgquorum_tap.tenants import logging_groups, requests
from pgquorum_tap.twins import Twins


def session_of(cluster, name):
    return Session(cluster, user=name, options=f"-c search_path={name}_spread")


@contextlib.contextmanager
def stop_word(language, word):
    """For the processes that read the file meanwhile. All servers of the tests have the same one."""
    path = pathlib.Path(os.environ["PGQUORUM_SHAREDIR"], "tsearch_data", f"{language}.stop")
    words = path.read_bytes().removesuffix(word)
    try:
        path.write_bytes(words + word)
        yield
    finally:
        path.write_bytes(words)


def other_stop_words_change_no_result(test, cluster):
    twins = Twins(cluster, "finder", "CREATE TABLE texts AS SELECT 1 id, 'zzz' body", {"texts": "id"}, chunks=2)
    search = "SELECT id FROM texts WHERE to_tsvector('turkish', body) @@ 'zzz'"
    twins.spread(f"EXPLAIN {search}")
    with stop_word("turkish", b"\nzzz\n"):
        twins.spread.fails(search, "55000")
        later = session_of(cluster, "finder")
        later(f"SELECT to_tsvector('turkish', 'zzz'); EXPLAIN {search}")
    assert later(search) == []
    fresh = session_of(cluster, "finder")
    for name, in fresh("SELECT cfgname FROM pg_ts_config"):
        assert "to_tsvector" in fresh.scans(search.replace("turkish", name))[0]["Remote SQL"], name


def a_waiting_query_finds_an_attached_partition(test, cluster):
    twins = Twins(cluster, "splitter", """CREATE TABLE events (tenant int, day int) PARTITION BY LIST (day);
        CREATE TABLE rest PARTITION OF events DEFAULT; CREATE TABLE first (LIKE events);
        INSERT INTO events VALUES (1, 1), (1, 2)""", {"events": "tenant", "first": "tenant"}, chunks=2)
    for kind, reader in (("plain", twins.plain), ("spread", twins.spread)):
        owner = Session(cluster, user="splitter", options=f"-c search_path=splitter_{kind}")
        reader("PREPARE pairs AS SELECT count(*) FROM events a JOIN events b USING (tenant) WHERE tenant = 1; EXECUTE pairs")
        for change, pairs in (("""WITH moved AS (DELETE FROM rest WHERE day = 1 RETURNING *) INSERT INTO first TABLE moved;
                                  ALTER TABLE events ATTACH PARTITION first FOR VALUES IN (1)""", 4),
                              ("ALTER TABLE events DETACH PARTITION first", 1)):
            owner(f"BEGIN; {change}")
            waiting = in_background(reader, "EXECUTE pairs")
            await_lock_waits(cluster)
            owner("COMMIT")
            assert waiting.result(60) == [(pairs,)], (kind, change)


def a_new_partition_is_empty_for_an_older_snapshot(test, cluster):
    twins = Twins(cluster, "reporter", """CREATE TABLE events (tenant int, day int) PARTITION BY LIST (day);
        CREATE TABLE first PARTITION OF events FOR VALUES IN (1); INSERT INTO events VALUES (1, 1);
        CREATE TABLE earlier AS SELECT 1 tenant, 3 AS day""", {"events": "tenant"}, chunks=2)
    for kind, reader in (("plain", twins.plain), ("spread", twins.spread)):
        owner = Session(cluster, user="reporter", options=f"-c search_path=reporter_{kind}")
        reader("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        owner("CREATE TABLE second PARTITION OF events FOR VALUES IN (2); INSERT INTO events VALUES (1, 2)")
        assert reader("INSERT INTO events VALUES (2, 2); TABLE events ORDER BY 1") == [(1, 1), (2, 2)], kind
        reader("COMMIT")
    for copying in ("ALTER TABLE events ATTACH PARTITION earlier FOR VALUES IN (3)", "VACUUM FULL second"):
        reader("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        owner(copying)
        assert reader.outcome("SELECT count(*) FROM events") in ("40001", [(4,)]), copying
        reader("ROLLBACK")


def a_newer_snapshot_reads_no_comment(test, cluster):
    Twins(cluster, "skimmer", "CREATE TABLE items AS SELECT generate_series(1, 20) id", {"items": "id"}, chunks=2)
    holder = AdminSession(cluster.groups["shard1"])
    with contextlib.closing(holder.connection):
        holder("BEGIN; LOCK pg_description")
        assert session_of(cluster, "skimmer")("SET lock_timeout = '5s'; SELECT count(*) FROM items") == [(20,)]


def only_known_words_let_a_trigger_run_ahead(test, cluster):
    stamp = "CREATE OR REPLACE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {}; RETURN NEW; END$$".format
    twins = Twins(cluster, "wordy", f"""CREATE TABLE items (tenant int, id int, data text, PRIMARY KEY (tenant, id));
        CREATE FUNCTION total() RETURNS int LANGUAGE sql AS 'SELECT count(*) FROM items';
        CREATE FUNCTION preset(n int DEFAULT total()) RETURNS int IMMUTABLE RETURN n; {stamp("NULL")};
        CREATE TRIGGER stamp BEFORE INSERT ON items FOR EACH ROW EXECUTE FUNCTION stamp()""", {"items": "tenant"}, chunks=2)
    upsert = "INSERT INTO items SELECT 1, generate_series(1, 30) ON CONFLICT DO NOTHING RETURNING *"
    for body, ahead in (("IF TG_OP = 'INSERT' AND NEW IS DISTINCT FROM OLD THEN NEW.data := trim(NEW.id::text); END IF", True),
                        ("IF NEW.id < 0 THEN RAISE EXCEPTION 'must not be negative'; END IF", True),
                        ("NEW.data := count(*) -- is distinct \nFROM items", False), ("NEW.data := preset()", False),
                        ("UNLISTEN news", False), ("RAISE DEBUG 'row'", False), ("NEW /**/ := NEW", False)):
        twins.same(f"{stamp(body)}; DELETE FROM items")
        assert (requests(cluster, twins, upsert) < 30) == ahead, body


main(other_stop_words_change_no_result, a_waiting_query_finds_an_attached_partition, only_known_words_let_a_trigger_run_ahead,
     a_new_partition_is_empty_for_an_older_snapshot, a_newer_snapshot_reads_no_comment, shared=logging_groups)
