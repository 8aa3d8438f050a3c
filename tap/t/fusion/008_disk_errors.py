#!/usr/bin/python3
"""The disk of the storage is full or fails, for the worker or for who commits, or has written half a page: nobody gets an
answer that is not true, and after the next start everything that was acknowledged is there, or an error names the page."""
import contextlib
import random
import struct

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import children
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.tracing import Tampered

PAGES = "pwrite64,pwritev,fdatasync"


def state(server):
    return server.sql("SELECT state, reason FROM system.fusion_storage")[0]


def commit_until_it_fails(server, acknowledged, error):
    """The disk fails for who commits. Returns the last number whose commit was acknowledged."""
    with contextlib.closing(server.connect("node1")) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT 1")
        tampered = Tampered(connection.info.backend_pid, f"error={error}", "3+", PAGES)
        try:
            for _ in range(100000):
                cursor.execute("INSERT INTO t VALUES (%s, repeat('x', 500))", (acknowledged + 1,))
                acknowledged += 1
            raise AssertionError("the disk fails, and all goes on")
        except psycopg2.Error:
            return acknowledged
        finally:
            tampered.remove()


def checkpoint_fails(server, number, error):
    """The disk fails for the worker, while nobody commits: the storage is used no more, and says why."""
    server.sql(f"INSERT INTO t SELECT i, repeat('y', 500) FROM generate_series({number + 1}, {number + 100}) i")
    worker = next(pid for pid, title in children(server.postmaster("node1")).items() if title.endswith("pgquorum fusion"))
    tampered = Tampered(worker, f"error={error}", "1+", PAGES)
    reason = wait_for(lambda: state(server)[0] == "broken" and state(server)[1], "the storage is broken")
    tampered.remove()
    text = {"EIO": "Input/output error", "ENOSPC": "No space left"}[error]
    assert text in reason, reason
    try:
        server.sql(f"INSERT INTO t VALUES ({number + 101})")
        raise AssertionError("a broken storage takes rows")
    except psycopg2.Error as refused:
        assert text in str(refused), refused
    server.stop("node1")
    server.start("node1")
    return number + 100


def whole(server, acknowledged):
    wait_for(lambda: state(server)[0] == "open", "the storage is open", errors=(psycopg2.Error,))
    count, highest = server.sql("SELECT count(*), max(a) FROM t")[0]
    # The last one may have got through without an answer.
    assert acknowledged <= highest <= acknowledged + 1 and count == highest, (acknowledged, count, highest)
    assert server.value("SET enable_seqscan = off; SELECT count(*) FROM t WHERE a > 0") == count
    assert server.sql("SELECT * FROM system.fusion_check()") == []
    return highest


def errors_of_the_disk(test):
    server = test.cluster(FusionServer, settings={"autovacuum": "off", "pgquorum.fusion_checkpoint_timeout": "1s"})
    server.sql("CREATE TABLE t (a int PRIMARY KEY, b text) USING fusion")
    server.sql("INSERT INTO t VALUES (1, '')")
    # Nobody can say what became of that commit: the server starts anew.
    number = whole(server, commit_until_it_fails(server, 1, "EIO"))
    whole(server, checkpoint_fails(server, number, "EIO"))


def a_disk_that_stays_full(test):
    server = test.cluster(FusionServer, settings={"autovacuum": "off", "pgquorum.fusion_checkpoint_timeout": "1s"})
    server.sql("CREATE TABLE t (a int PRIMARY KEY, b text) USING fusion")
    server.sql("INSERT INTO t VALUES (1, '')")
    number = whole(server, commit_until_it_fails(server, 1, "ENOSPC"))
    whole(server, checkpoint_fails(server, number, "ENOSPC"))


PAGE = 8192


class Page:
    """A block of a segment's file. Torn: half of it is not what was written."""

    def __init__(self, server, segment, block):
        self.path = server.storage / f"segment-{segment:016x}-0000"
        self.segment, self.block = segment, block
        self.content = self.read()

    def read(self):
        with open(self.path, "rb") as file:
            file.seek(self.block * PAGE)
            return file.read(PAGE)

    def write(self, content, offset=0):
        with open(self.path, "r+b") as file:
            file.seek(self.block * PAGE + offset)
            file.write(content)

    def tear(self, draw):
        self.write(draw.randbytes(PAGE // 2), draw.choice((0, PAGE // 2)))

    def mend(self):
        self.write(self.content)


def segment_of(server, relation):
    return server.value("SELECT oid::bigint << 32 | pg_relation_filenode(%s)::bigint FROM pg_database"
                        " WHERE datname = current_database()", (relation,))


def last_batch(server):
    """The pages that were written last, as the area against torn pages has them."""
    with open(next(server.storage.glob("double-write-*")), "rb") as file:
        count, = struct.unpack_from("<I", file.read(4096), 20)  # behind magic, version, kind and length
        images = [file.read(PAGE) for _ in range(count)]
    pages = [(Page(server, *struct.unpack_from("<QI", image, 32)), image) for image in images]
    return [page for page, image in pages if page.content == image]


def refused(server, statement, text):
    try:
        found = server.sql(statement)
    except psycopg2.Error as error:
        assert text in str(error), error
        return
    raise AssertionError(f"{statement}: {found}")


def opened(server, state_name="open"):
    return wait_for(lambda: state(server)[0] == state_name and state(server), f"the storage is {state_name}",
                    errors=(psycopg2.Error,))


def torn_pages(test):
    seed = random.randrange(1 << 32)
    test.note(f"seed {seed}")
    draw = random.Random(seed)
    server = test.cluster(FusionServer, settings={"fsync": "off", "autovacuum": "off"})
    for table in ("t", "other"):
        server.sql(f"CREATE TABLE {table} (a int PRIMARY KEY, b int, c text) USING fusion")
        server.sql(f"INSERT INTO {table} SELECT i, 0, repeat('c', 200) FROM generate_series(1, 1000) i")
    segment, other = segment_of(server, "t"), segment_of(server, "other")
    # All is written; what follows is in the redo only.
    server.stop("node1")
    server.start("node1")
    opened(server)
    server.sql("UPDATE t SET b = a")
    torn = []

    def tear_last_batch():
        torn.extend(last_batch(server))
        for page in torn:
            page.tear(draw)

    server.kill_all(tear_last_batch)
    opened(server)
    assert sum(page.segment == segment for page in torn) > 20, "pages of the table were torn"
    assert server.value("SELECT recovery_torn_pages FROM system.fusion_storage") == len(torn)
    rows, by_index = "SELECT count(*), sum(b) FROM {}", "SET enable_seqscan = off; SELECT sum(b) FROM {} WHERE a > 0"
    assert server.sql(rows.format("t")) == [(1000, 500500)] and server.value(by_index.format("t")) == 500500
    assert server.sql(rows.format("other")) == [(1000, 0)] and server.value(by_index.format("other")) == 0
    assert server.sql("SELECT * FROM system.fusion_check()") == []

    # The recovery has written pages of the first table; of the second one's there is no other copy.
    lost = Page(server, other, draw.randint(5, 15))
    assert lost.content.strip(b"\0") and all(page.segment != other for page in last_batch(server))
    server.kill_all(lambda: lost.tear(draw))
    opened(server)
    name = f"page {lost.block} of fusion segment {lost.path.name} does not verify"
    refused(server, rows.format("other"), name)
    refused(server, by_index.format("other"), name)
    assert server.value("SELECT b FROM other WHERE a = 1000") == 0 and server.sql(rows.format("t")) == [(1000, 500500)]
    assert server.sql("SELECT * FROM system.fusion_check()") == [("other", name)]

    # Nor can changes be repeated on such a page: nothing is opened, until somebody has brought the page back.
    lost.mend()
    server.sql("UPDATE other SET b = a")
    server.kill_all(lambda: lost.tear(draw))
    assert name in opened(server, "failed")[1]
    refused(server, rows.format("t"), name)
    lost.mend()
    opened(server)
    assert server.sql(rows.format("other")) == [(1000, 500500)]
    assert server.sql("SELECT * FROM system.fusion_check()") == []


main(errors_of_the_disk, a_disk_that_stays_full, torn_pages)
