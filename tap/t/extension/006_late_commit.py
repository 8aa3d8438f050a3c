#!/usr/bin/python3
"""A commit whose quorum arrives after the lease. A failover with accept_loss may have gone on without that quorum, so the
answer needs a lease as well."""
import concurrent.futures

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.lone_member import LoneMember


def promoted_member(test):
    member = LoneMember(test)
    member.start()
    member.sql("SELECT pg_promote()")
    member.generation = 1
    return member


def set_standbys(member, names):
    member.generation += 1
    member.sql(f"SELECT accept('{names or '-'}')")
    member.write(member.data / "pgquorum.conf",
                 f"synchronous_standby_names = '{names}'\npgquorum.sync_generation = {member.generation}\n")
    member.reload()
    wait_for(lambda: member.value(f"SELECT in_force({member.generation}, {not names})"), "the list is in force")


def is_acknowledged(member, lease_ms, while_waiting):
    """The commit waits for a standby, and is released after `while_waiting`."""
    def insert():
        try:
            member.sql(f"SELECT gate_open(1, {lease_ms})")
            member.sql("INSERT INTO t VALUES (1)")
        except psycopg2.OperationalError:
            return False
        return True
    set_standbys(member, "ghost")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        outcome = pool.submit(insert)
        try:
            wait_for(lambda: member.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"), "the commit waits")
            while_waiting()
        finally:
            set_standbys(member, "")
        return outcome.result(60)


def await_lapse(member):
    wait_for(lambda: member.value("SELECT lease_remaining_ms = 0 FROM system.write_gate"), "the lease has ended")


def it_is_not_answered_without_a_lease(test, member):
    assert not is_acknowledged(member, 3000, lambda: await_lapse(member))
    assert member.value("SELECT answers_dropped FROM system.write_gate") == 1


def it_is_answered_under_a_renewed_lease(test, member):
    assert is_acknowledged(member, 3000, lambda: (await_lapse(member), member.sql("SELECT gate_open(1, 600000)")))


def it_is_answered_during_a_switchover(test, member):
    assert is_acknowledged(member, 600000, lambda: member.sql("SELECT gate_close(true)"))


main(it_is_not_answered_without_a_lease, it_is_answered_under_a_renewed_lease, it_is_answered_during_a_switchover,
     shared=promoted_member)
