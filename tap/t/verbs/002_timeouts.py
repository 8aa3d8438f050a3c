"""Commands that time out while they wait for their outcome."""
import psycopg2

from pgquorum_tap import main

REQUEST_SLOTS = 32


def they_give_their_request_slots_back(test):
    cluster = test.cluster()
    frozen, other = cluster.standbys()
    cluster.pause(frozen)
    for _ in range(2 * REQUEST_SLOTS):
        try:
            cluster.sql("SELECT system.restart_node(%s, '20 ms')", (frozen,), node=other)
        except psycopg2.Error as error:
            assert "too many cluster requests" not in str(error), error
        else:
            raise AssertionError("a frozen node was restarted")
    cluster.sql("SELECT system.set_priority(%s, 50)", (other,), node=other)


main(they_give_their_request_slots_back)
