#!/usr/bin/python3
"""DROP EXTENSION does not deadlock with the worker that looks at the extension's tables twice a second."""
import concurrent.futures
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import Sites

WAITS = ("SELECT a.backend_type = 'client backend', l.locktype FROM pg_locks l JOIN pg_stat_activity a USING (pid)"
         " WHERE NOT l.granted")


def the_drop_waits_before_it_locks_a_table(test):
    server = test.cluster(Sites, nodes=1)

    def lock_awaited(by_client):
        return dict(server.at("node1", WAITS)).get(by_client)

    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(server.admin("node1")) as holder:
        holder.cursor().execute("BEGIN; LOCK pgquorum_internal.departed_site")
        wait_for(lambda: lock_awaited(by_client=False), "the worker stands between two tables")
        drop = pool.submit(server.at, "node1", "DROP EXTENSION pgquorum")
        wait_for(lambda: lock_awaited(by_client=True), "the drop waits")
        assert lock_awaited(by_client=True) == "object"
        holder.cursor().execute("COMMIT")
        drop.result()
    assert server.value("SELECT count(*) FROM pg_extension WHERE extname = 'pgquorum'", node="node1") == 0


main(the_drop_waits_before_it_locks_a_table)
