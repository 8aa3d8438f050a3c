#!/usr/bin/python3
"""What a rewind copies and keeps, and which faults it waits out."""
import re
import shutil

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET

RETAINED_SEGMENTS = 10


def three_nodes(test):
    cluster = test.cluster(settings={"max_connections": 20})
    cluster.sql("CREATE TABLE t (i int); CREATE ROLE app LOGIN")
    return cluster


def kill_diverged_primary(cluster):
    """Returns the old primary, the new one, and the size of the old one's server log."""
    cluster.await_healthy()
    old = cluster.await_primary()
    cluster.write_without_standbys(old, "INSERT INTO t VALUES (666); SELECT pg_switch_wal()")
    cluster.kill(old)
    return old, cluster.await_primary(other_than=old), cluster.log_size(old)


def await_rewound(cluster, node, since):
    """Returns what its server log says from `since` on."""
    cluster.await_healthy()
    said = cluster.log_since(node, since)
    assert "rebuilt from the primary" in said and "taking a new base backup" not in said, said
    assert cluster.value("SELECT count(*) FROM t WHERE i = 666", node=node) == 0
    return said


def await_reason(cluster, asked, node, text):
    with asked.cursor() as cursor:
        def reason():
            cursor.execute("SELECT reason FROM system.cluster_health WHERE node_id = %s", (node,))
            return cursor.fetchone()[0] or ""
        wait_for(lambda: text in reason(), f"the status of {node} says \"{text}\"")
    assert cluster.runs(node)


def a_rewind_copies_neither_retained_wal_nor_the_sources_files(_test, cluster):
    for node in cluster.nodes.values():
        (node.data / "conf.d").mkdir()
        (node.data / "conf.d" / "machine.conf").write_text(f"cluster_name = {node.id}\n")
        (node.data / f"{node.id}.key").touch(mode=0)
        shutil.chown(node.data / "conf.d", cluster.account)
        with open(node.data / "postgresql.conf", "a", encoding="ascii") as conf:
            conf.write("include_dir 'conf.d'\n")
    oldest = cluster.value("SELECT pg_walfile_name(pg_current_wal_lsn())")
    for _ in range(RETAINED_SEGMENTS):
        cluster.sql("INSERT INTO t VALUES (1); SELECT pg_switch_wal()")
    cluster.sql("CHECKPOINT")
    for default in ("statement_timeout = 1", "default_transaction_isolation = serializable", "idle_session_timeout = 1"):
        cluster.sql(f"ALTER ROLE pgquorum_replicator IN DATABASE postgres SET {default}")
    cluster.await_caught_up()
    old, _, since = kill_diverged_primary(cluster)
    cluster.start(old)
    copied_mb = int(re.search(r"need to copy (\d+) MB", await_rewound(cluster, old, since)).group(1))
    assert copied_mb < 16 * RETAINED_SEGMENTS / 2, copied_mb
    data = cluster.nodes[old].data
    assert (data / "pg_wal" / oldest).exists(), "it still has the WAL that other standbys may need"
    assert [key.stem for key in data.glob("*.key")] == [old]
    assert cluster.value("SHOW cluster_name", node=old) == old
    cluster.sql("ALTER ROLE pgquorum_replicator IN DATABASE postgres RESET ALL")


def a_missing_connect_privilege_is_named_and_waited_out(test, cluster):
    # REVOKE is refused, but was not in earlier releases.
    cluster.sql("UPDATE pg_database SET datacl = ARRAY[makeaclitem(datdba, datdba, 'CONNECT', false),"
                " makeaclitem(datdba, datdba, 'CREATE', false)] WHERE datname = 'postgres'")
    cluster.sql("ALTER SYSTEM SET pgquorum.rewind_attempts = 1")
    old, new, since = kill_diverged_primary(cluster)
    asked = cluster.admin(new)
    test.on_end(asked.close)
    cluster.start(old)
    await_reason(cluster, asked, old, "GRANT CONNECT ON DATABASE postgres TO pgquorum_replicator")
    cluster.sql("GRANT CONNECT ON DATABASE postgres TO PUBLIC")
    await_rewound(cluster, old, since)


def full_connection_slots_are_named_and_waited_out(test, cluster):
    old, new, since = kill_diverged_primary(cluster)
    clients = [wait_for(lambda: cluster.admin(new), "a connection", errors=NOT_YET)]
    test.on_end(lambda: [client.close() for client in clients])
    try:
        while True:
            clients.append(cluster.admin(new))
    except psycopg2.OperationalError as error:
        assert "too many clients" in str(error), error
    clients.pop().close()  # left to superusers
    cluster.start(old)
    await_reason(cluster, clients[0], old, "connection slots")
    for client in clients:
        client.close()
    await_rewound(cluster, old, since)


main(a_rewind_copies_neither_retained_wal_nor_the_sources_files, a_missing_connect_privilege_is_named_and_waited_out,
     full_connection_slots_are_named_and_waited_out, shared=three_nodes)
