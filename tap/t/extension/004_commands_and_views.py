#!/usr/bin/python3
"""The generic entry points of commands and views, against the stand-in worker and the real one."""
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.lone_member import LoneMember

COMMAND = "LANGUAGE c AS 'pgquorum', 'pgquorum_command'"
VIEW = "RETURNS SETOF record LANGUAGE c AS 'pgquorum', 'pgquorum_view'"


def writable_member(test):
    member = LoneMember(test, "")
    member.start()
    member.sql("SELECT pg_promote()")
    member.sql("SELECT gate_open(0, 600000)")
    return member


def sqlstate_of(cluster, statement, node=None):
    try:
        cluster.sql(statement, node=node)
    except psycopg2.Error as error:
        return error.pgcode
    return None


def a_command_receives_its_name_and_arguments(test):
    member = writable_member(test)
    member.sql(f"CREATE FUNCTION echo(t text, b boolean, i bigint, at timestamptz, timeout interval) RETURNS text {COMMAND}")
    assert member.value("SELECT echo('a b', true, -7, '1970-01-01 01:00:02+01', '1 min')") == \
        "echo: t=a b b=t i=-7 at=2000000 timeout=60000"
    assert member.value("SELECT echo('', NULL, NULL, NULL, '1 s')") == "echo: t= b=NULL i=NULL at=NULL timeout=1000"
    member.sql(f"CREATE FUNCTION unnamed(text) RETURNS text {COMMAND}")
    for call, state in (("echo(repeat('x', 3000), true, 1, now(), '1 s')", "54000"),
                        ("echo('', true, 1, 'infinity', '1 s')", "22008"), ("echo('', true, 1, now(), '-1 s')", "22023"),
                        ("echo('', true, 1, now(), NULL)", "22004"), ("unnamed('')", "42P13")):
        assert member.state_of(f"SELECT {call}")[0] == state, call


def a_view_returns_any_number_of_rows(test):
    member = writable_member(test)
    member.sql(f"CREATE FUNCTION numbers(n integer, OUT i integer, OUT t text, OUT at timestamptz, OUT newer text) {VIEW}")
    # Between 100 and 200 rows the answer outgrows the request slot.
    for count in (0, 1, 41, *range(100, 201), 100000):
        expected = [(i, f"row {i}" if i % 2 else None, i, None) for i in range(1, count + 1)]
        assert member.sql(f"SELECT i, t, extract(epoch FROM at), newer FROM numbers({count})") == expected, count
    member.sql(f"CREATE FUNCTION older(n integer, OUT i bigint, OUT t text) {VIEW}")
    assert member.sql("SELECT * FROM older(2)") == [(1, "row 1"), (2, None)]
    state = member.state_of("SELECT count(*) FROM numbers(2000000)")
    assert state[0] == "54000", state
    with ThreadPoolExecutor(20) as pool:  # more readers than views have request slots
        assert set(pool.map(lambda _: member.value("SELECT count(*) FROM numbers(5000)"), range(40))) == {5000}


def the_worker_finds_handlers_by_function_name(test):
    cluster = test.cluster(nodes=1)
    cluster.sql(f"""CREATE FUNCTION public.pause_failover() RETURNS void {COMMAND};
                    CREATE FUNCTION public.no_command() RETURNS void {COMMAND};
                    CREATE FUNCTION public.settings(OUT name text, OUT value text) {VIEW};
                    CREATE FUNCTION public.no_view(OUT a text, OUT b text) {VIEW}""")
    automatic = "SELECT value FROM public.settings() WHERE name = 'pgquorum.automatic_failover'"
    cluster.sql("SELECT public.pause_failover()")
    assert cluster.value(automatic) == "off"
    cluster.sql("SELECT system.resume_failover()")
    assert cluster.value(automatic) == "on"
    for call, state in (("no_command()", "0A000"), ("no_view()", "0A000"), ("system.remove_member(NULL)", "22004")):
        assert sqlstate_of(cluster, f"SELECT {call}") == state, call


def a_view_times_out_without_the_worker_and_health_does_not(test):
    cluster = test.cluster(nodes=1)
    cluster.sql(f"CREATE FUNCTION public.settings(timeout interval, OUT name text, OUT value text) {VIEW}")
    worker = cluster.value("SELECT worker_pid FROM system.node_status")
    os.kill(worker, signal.SIGSTOP)
    try:
        assert sqlstate_of(cluster, "SELECT public.settings('200 ms')", "node1") == "RX000"
        assert cluster.value("SELECT count(*) FROM system.cluster_health, system.write_gate", node="node1") == 1
    finally:
        os.kill(worker, signal.SIGCONT)
    assert cluster.value("SELECT count(*) FROM system.cluster_settings", node="node1") >= 19


main(a_command_receives_its_name_and_arguments, a_view_returns_any_number_of_rows, the_worker_finds_handlers_by_function_name,
     a_view_times_out_without_the_worker_and_health_does_not)
