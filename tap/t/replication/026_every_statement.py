#!/usr/bin/python3
"""Clients at all sites write few rows of many kinds of tables with every kind of statement, while upkeep runs and the network is
cut now and then; in the end the sites agree. PGQUORUM_SEED picks other tables and statements."""
import concurrent.futures
import random

import psycopg2
from pgquorum_tap import main, medley
from pgquorum_tap.medley import SEED
from pgquorum_tap.sites import Sites


def write(sites, node, seed):
    dice, connection = random.Random(seed), sites.connect(node)
    with connection.cursor() as cursor:
        for _ in range(250):
            statements = medley.statements(dice)
            try:
                cursor.execute(f"BEGIN; {statements}; COMMIT")
            except psycopg2.Error as error:
                assert str(error.pgcode)[:2] in ("23", "40"), (statements, error)
                cursor.execute("ROLLBACK")
    connection.close()


def sites_agree(test):
    sites = test.cluster(Sites, nodes=3, settings=medley.SETTINGS).group()
    medley.make_tables(sites)
    for turn in range(4):
        test.note(f"seed {SEED}: {turn}")
        if turn % 2:
            sites.cut()
        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            clients = [pool.submit(write, sites, node, f"{SEED} {turn} {i}") for i, node in enumerate(2 * sites.names())]
        for client in clients:
            client.result()
        sites.heal()
        medley.assert_agreement(sites)


main(sites_agree)
