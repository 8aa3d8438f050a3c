#!/usr/bin/python3
"""A group answers damaged requests with errors. They are mutations of those that a coordinator has sent."""
import random
import re

from pgquorum_tap import main
from pgquorum_tap.sharding import AdminSession, Sharded


def damaged_requests_crash_nothing(test):
    cluster = test.cluster(Sharded, groups=1)
    group = cluster.groups["shard1"]
    cluster.sql("""CREATE TABLE t (id int PRIMARY KEY, n numeric, s text[]); CREATE TABLE few AS SELECT 1.0 n; ANALYZE few;
                   SELECT system.distribute_table('t', 'id', 1)""")
    group.sql("ALTER DATABASE postgres SET log_statement = 'all'")
    cluster.sql("""INSERT INTO t VALUES (1, 1, '{a}'), (2, 2, NULL); UPDATE t SET n = random(); UPDATE t SET n = 1 WHERE id = 1;
                   INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE SET s = NULL; SELECT count(*) FROM t JOIN few USING (n);
                   UPDATE t SET id = id, n = random(); SELECT FROM t, few FOR UPDATE OF t""")
    group.sql("ALTER DATABASE postgres RESET ALL")
    samples = [bytes.fromhex(text) for text in re.findall(r"\$1 = '\\x(\w+)'", group.log_since("node1"))]
    assert len(samples) > 8
    session, chance, outcomes = AdminSession(group), random.Random(1), set()
    session("SET log_min_messages = log; SET ROLE pgquorum_shard; SET statement_timeout = 20")
    for _ in range(10000):
        request = bytearray(chance.choice(samples) + chance.choice(samples)[8:chance.choice((8, 30, 999))])
        for _ in range(chance.randrange(4)):
            request[chance.randrange(4, len(request))] = chance.choice((0, 1, 255, chance.randrange(24), chance.randrange(256)))
        outcome = session.outcome(f"ROLLBACK; SELECT pgquorum_internal.shard_call('\\x{request.hex()}')")
        assert not session.connection.closed, request.hex()
        outcomes.add(outcome if isinstance(outcome, str) else "ok")
    assert {"ok", "08P01"} <= outcomes


main(damaged_requests_crash_nothing)
