#!/usr/bin/python3
"""Clients at all sites go on writing with every kind of statement while processes are killed and a site fails over. In the end
the sites agree, have every acknowledged transaction, and have counted each once. PGQUORUM_SEED picks another order."""
import concurrent.futures
import contextlib
import itertools
import random
import threading

import psycopg2
from pgquorum_tap import main, medley, wait_for
from pgquorum_tap.failing_over import FailingOver
from pgquorum_tap.medley import SEED

PACE_S = 0.01  # of a client: who applies keeps up


class Clients:
    def __init__(self, sites):
        self._sites, self._numbers, self._done = sites, itertools.count(), threading.Event()
        self.acknowledged = {node: [] for node in sites.names()}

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
                connection = connection or self._sites.connect(node)
                connection.cursor().execute(f"BEGIN; {statements}; INSERT INTO ledger VALUES ({number});"
                                            f" UPDATE total SET n = n + 1 WHERE id = {number % 20}; COMMIT")
                self.acknowledged[node].append(number)
            except psycopg2.Error as error:
                # Or the server is gone, goes, or is a standby still.
                assert error.pgcode is None or error.pgcode[:2] in ("23", "40", "57", "25"), (statements, error)
                connection = connection and connection.close()


def happen(mishap, sites, clients, dice):
    if mishap == "failover":
        sites.add_standby()
    # Some have heard more of that site than others.
    sites.doors[dice.choice(sites.names())].shut()
    clients.await_more()
    if mishap == "failover":
        sites.fail_over()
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
    for _ in range(2):
        with clients.writing(dice):
            for mishap in dice.sample(["worker", "postmaster", "decoder", "failover"], 4):
                test.note(f"seed {SEED}: {mishap}")
                happen(mishap, sites, clients, dice)
        wait_for(lambda: all(map(sites.streaming, sites.names())), "all sites stream")
        medley.assert_agreement(sites)
        sites.settle("ledger", "total")
        there = {number for (number,) in sites.at("node1", "SELECT number FROM ledger")}
        assert set(itertools.chain(*clients.acknowledged.values())) - there == set()
        assert sites.value("SELECT sum(n::bigint) FROM total", node="node1") == len(there)


main(nothing_is_lost_or_doubled)
