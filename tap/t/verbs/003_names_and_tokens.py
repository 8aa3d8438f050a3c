#!/usr/bin/python3
"""The first minutes: node names as hosts have them, a token right after the start, and one token for several nodes."""
import concurrent.futures

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import pgquorum

FIRST, SECOND, THIRD, LATE = "PG-1", "pg-node-2", "Pg_3", "late"


class Named(ByHand):
    def prepare(self):
        super().prepare()
        self.nodes = {}
        for index, name in enumerate((FIRST, SECOND, THIRD, LATE)):
            self._place(name, index)

    def up(self):
        self.prepare()
        first = self.nodes[FIRST]
        pgquorum("node", "init", "--node-id", FIRST, "--cluster", "prod-1", "--data", first.data, *self._addresses(first),
                 "--hba", "host all all samenet trust", "--set", "shared_buffers=16MB")
        self.now_members([FIRST])
        self.start(FIRST)
        # No waiting in between.
        self.token = pgquorum("cluster", "token", "--data", first.data, "--uses", "2", "-q").stdout.strip()
        return self

    def try_join(self, node, name=None):
        place = self.nodes[node]
        return pgquorum("cluster", "join", "--token", self.token, "--node-id", name or node, "--data", place.data,
                        "--cluster-address", self.raft_address(self.nodes[FIRST]), *self._addresses(place), check=False)


def first_node(test):
    return test.cluster(Named, nodes=4)


def one_token_admits_as_many_nodes_as_it_says(test, cluster):
    cluster.await_healthy()
    twin = cluster.try_join(LATE, name="pg_1")
    assert twin.returncode != 0 and f'too similar to "{FIRST}"' in twin.stderr, twin
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for joined in pool.map(cluster.try_join, (SECOND, THIRD)):
            assert joined.returncode == 0, joined
    cluster.now_members([FIRST, SECOND, THIRD])
    cluster.start(SECOND)
    cluster.start(THIRD)
    late = cluster.try_join(LATE)
    assert late.returncode != 0 and "token is not valid" in late.stderr, late
    cluster.await_healthy()


def such_nodes_acknowledge_and_take_over(test, cluster):
    wait_for(lambda: cluster.value("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'") == 2,
             "both standbys count for the quorum")
    cluster.sql("CREATE TABLE t AS SELECT 42 AS i")
    slots = cluster.sql("SELECT slot_name FROM pg_replication_slots WHERE active ORDER BY 1")
    assert slots == [("pgquorum_pg_3",), ("pgquorum_pg_node_2",)], slots
    pgquorum("cluster", "failover", SECOND, "--data", cluster.nodes[THIRD].data)
    assert cluster.await_primary() == SECOND
    cluster.sql("INSERT INTO t SELECT i + 1 FROM t")
    cluster.await_healthy()


def the_number_of_uses_is_checked(test, cluster):
    def state_of(uses):
        try:
            cluster.sql("SELECT system.create_join_token('1 hour', %s::integer)", (uses,))
        except psycopg2.Error as error:
            return error.pgcode
        return None
    assert [state_of(uses) for uses in (0, 17, None)] == ["22023"] * 3
    assert [state_of(uses) for uses in (16, 16, 16, 15, 2, 1)] == [None] * 4 + ["53400", None]


main(one_token_admits_as_many_nodes_as_it_says, such_nodes_acknowledge_and_take_over, the_number_of_uses_is_checked,
     shared=first_node)
