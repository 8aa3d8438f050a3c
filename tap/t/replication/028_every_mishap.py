#!/usr/bin/python3
"""Clients at all sites go on writing with every kind of statement while processes are killed, a site fails over, and one is
lost and comes back as a new one, by a logical and by a physical copy. In the end the sites agree, have every acknowledged
transaction that was not lost with its site, and have counted each once. PGQUORUM_SEED picks another order."""
import concurrent.futures
import contextlib
import itertools
import random
import threading

import psycopg2
from pgquorum_tap import main, medley, wait_for
from pgquorum_tap.failing_over import FailingOver
from pgquorum_tap.medley import SEED
from pgquorum_tap.sites import GROUP
from psycopg2.errors import ObjectNotInPrerequisiteState

MISHAPS = ("worker", "postmaster", "decoder", "failover", "failover", "loss", "loss and standby", "vacuum")
PACE_S = 0.01  # of a client: who applies keeps up


class Clients:
    def __init__(self, sites):
        self._sites, self._numbers, self._done = sites, itertools.count(), threading.Event()
        self.acknowledged = {node: [] for node in sites.names()}
        self.kept_away = {}  # node: set once its client has noticed

    @contextlib.contextmanager
    def writing(self, dice):
        self._done.clear()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            clients = [pool.submit(self._write, node, random.Random(dice.random())) for node in self._sites.names()]
            try:
                yield
            finally:
                self._done.set()
                for client in clients:
                    client.result()

    def await_more(self):
        before = {node: len(numbers) for node, numbers in self.acknowledged.items()}
        wait_for(lambda: all(len(self.acknowledged[node]) > count + 30 for node, count in before.items()), "all sites commit")

    def _write(self, node, dice):
        connection = None
        while not self._done.wait(PACE_S):
            number, statements = next(self._numbers), medley.statements(dice)
            try:
                if node in self.kept_away:
                    self.kept_away[node].set()
                    connection = connection and connection.close()
                    continue
                connection = connection or self._sites.connect(node)
                connection.cursor().execute(f"BEGIN; {statements}; INSERT INTO ledger VALUES ({number});"
                                            f" UPDATE total SET n = n + 1 WHERE id = {number % 20}; COMMIT")
                self.acknowledged[node].append(number)
            except psycopg2.Error as error:
                # Or the server is gone, goes, or is a standby still.
                assert error.pgcode is None or error.pgcode[:2] in ("23", "40", "57", "25"), (statements, error)
                connection = connection and connection.close()


def join_again(sites, member):
    sites.start("node3")
    sites.at("node3", f"SELECT system.leave_replication_group('{GROUP}', force => true)")
    sites.at("node3", f"TRUNCATE ledger, total, {', '.join(medley.TABLES)}")
    places = GROUP, sites.address(member), sites.address("node3")
    wait_for(lambda: sites.at("node3", "SELECT system.join_replication_group(%s, %s, %s)", places), "it may join",
             errors=ObjectNotInPrerequisiteState)
    sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)


def begin_as_standby(sites, member):
    sites.copy(member)
    places = GROUP, sites.name_standby("node3"), sites.address(member)
    wait_for(lambda: sites.at(member, "SELECT system.promote_standby_to_site(%s, %s, %s)", places), "it may join",
             errors=ObjectNotInPrerequisiteState)


def replace_node3(sites, clients, dice, join):
    clients.kept_away["node3"] = threading.Event()
    assert clients.kept_away["node3"].wait(30)
    clients.acknowledged["node3"] = []
    number = sites.value("SELECT site_id FROM pgquorum_internal.replication_group", node="node3")
    sites.stop("node3")
    sites.heal()
    sites.at("node1", f"SELECT system.remove_replication_site('{GROUP}', {number})")
    join(sites, dice.choice(("node1", "node2")))
    del clients.kept_away["node3"]


def happen(mishap, sites, clients, dice):
    if mishap == "failover":
        sites.add_standby()
    # What that site writes meanwhile is nowhere else.
    sites.doors[dice.choice(sites.names())].shut()
    clients.await_more()
    if mishap == "failover":
        sites.fail_over()
    elif mishap.startswith("loss"):
        replace_node3(sites, clients, dice, join_again if mishap == "loss" else begin_as_standby)
    elif mishap == "vacuum":  # entries move away from where they were seen
        sites.at(dice.choice(sites.names()), "VACUUM FULL pgquorum_internal.row_state, pgquorum_internal.tombstone")
    else:
        sites.interrupt(dice.choice(sites.names()), mishap, dice.choice(sites.names()))
    sites.heal()
    clients.await_more()


def nothing_is_lost_or_doubled(test):
    sites = test.cluster(FailingOver, nodes=3, settings=medley.SETTINGS).group()
    medley.make_tables(sites)
    sites.replicate("CREATE TABLE ledger (number int PRIMARY KEY)", "ledger")
    sites.replicate("CREATE TABLE total (id int PRIMARY KEY, n crdt.pn_counter DEFAULT 0)", "total")
    sites.at("node1", "INSERT INTO total SELECT generate_series(0, 19)")
    sites.settle()
    dice, clients = random.Random(SEED), Clients(sites)
    mishaps = dice.sample(MISHAPS, len(MISHAPS))
    for some in (mishaps[:4], mishaps[4:]):
        with clients.writing(dice):
            for mishap in some:
                test.note(f"seed {SEED}: {mishap}")
                happen(mishap, sites, clients, dice)
        wait_for(lambda: all(map(sites.streaming, sites.names())), "all sites stream")
        medley.assert_agreement(sites)
        sites.settle("ledger", "total")
        there = {number for (number,) in sites.at("node1", "SELECT number FROM ledger")}
        assert set(itertools.chain(*clients.acknowledged.values())) - there == set()
        assert sites.value("SELECT sum(n::bigint) FROM total", node="node1") == len(there)


main(nothing_is_lost_or_doubled)
