#!/usr/bin/python3
"""The connections that pgquorum opens do not depend on defaults, and a server process can be interrupted in each."""
import concurrent.futures
import contextlib
import datetime
import json
import os
import re
import signal
import socket

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.routing import Routed

DEFAULTS = {"default_transaction_isolation": "serializable", "default_transaction_read_only": "on", "statement_timeout": 1,
            "lock_timeout": 1, "idle_session_timeout": 1, "idle_in_transaction_session_timeout": 1, "exit_on_error": "on",
            "local_preload_libraries": "missing", "client_min_messages": "debug5", "client_encoding": "LATIN1",
            "search_path": "public", "datestyle": "German", "bytea_output": "escape", "standard_conforming_strings": "off",
            "array_nulls": "off", "quote_all_identifiers": "on", "restrict_nonsystem_relation_kind": "view",
            "pgquorum.read_from_leader": "on", "pgquorum.read_level": "strong"}
CLIENTS = {"member": "SELECT pgquorum_internal.member_fetch(%s, %s)", "site": "SELECT pgquorum_internal.ask_site(%s, %s)"}


def as_superuser(cluster, query, parameters=None, node=None):
    return cluster.sql(query, parameters, node, cluster.account)


def give_defaults(cluster, role, defaults):
    as_superuser(cluster, ";".join(f"ALTER ROLE {role} SET {name} = '{value}'" for name, value in defaults.items()))
    cluster.await_caught_up()


def with_roles(test):
    cluster = test.cluster(Routed)
    as_superuser(cluster, "CREATE ROLE nobody; CREATE ROLE chief LOGIN SUPERUSER; CREATE ROLE dba LOGIN IN ROLE pgquorum_admin")
    give_defaults(cluster, "dba", DEFAULTS)
    give_defaults(cluster, "chief", DEFAULTS | {"role": "nobody"})
    return cluster


def commands_ignore_defaults(_, cluster):
    standby = cluster.standbys()[0]
    pgquorum("node", "tag", standby, "city", "Bonn", "--url", cluster.url(user="dba"))
    cluster.await_caught_up()
    for user in ("dba", "chief"):
        for url in (cluster.node_url(standby, user), cluster.router_url(user=user), cluster.router_url(user=user, read=True)):
            status = pgquorum("cluster", "status", "--url", url)
            assert standby in status.stdout and status.stderr == "", status
        shown = pgquorum("config", "show", "read_level", "--url", cluster.url(user=user))
        assert "strong" in shown.stdout and shown.stderr == "", shown
    url = cluster.url(user="dba")
    wait_for(lambda: "Bonn" in pgquorum("cluster", "tags", "--node", standby, "--url", url).stdout, "the tag shows")
    audit = pgquorum("cluster", "audit", "--json", "--url", url, env=os.environ | {"PGDATESTYLE": "SQL"}).stdout
    assert re.search(r'"\d{4}-\d\d-\d\d \d\d:', audit), audit


def the_users_own_choices_count(test, cluster):
    as_superuser(cluster, "CREATE ROLE deputy LOGIN NOINHERIT IN ROLE pgquorum_admin")
    give_defaults(cluster, "deputy", {"role": "pgquorum_admin", "datestyle": "German", "search_path": "mine"})
    pgquorum("cluster", "status", "--url", cluster.url(user="deputy"))
    script = pgquorum("sql", "--json", "-c", "SELECT date '2020-01-31' AS day, current_setting('search_path') AS path",
                      "--url", cluster.url(user="deputy"))
    assert json.loads(script.stdout)[0]["rows"] == [{"day": "31.01.2020", "path": "mine"}]

    give_defaults(cluster, "deputy", {"pgquorum.read_level": "strong"})
    for node in cluster.nodes:
        shown = pgquorum("config", "show", "read_", "--json", "--node", node, "--url", cluster.url(user="deputy")).stdout
        settings = {row["name"]: (row["setting"], row["source"]) for row in json.loads(shown)}
        assert settings["pgquorum.read_level"] == ("strong", "user"), settings
        assert settings["pgquorum.read_from_leader"] == ("off", "default"), settings

    as_superuser(cluster, "REVOKE SELECT ON pg_roles FROM PUBLIC")
    status = pgquorum("cluster", "status", "--url", cluster.url(user="deputy"), check=False)
    as_superuser(cluster, "GRANT SELECT ON pg_roles TO PUBLIC")
    assert status.returncode == 0, status

    services = test.directory() / "services"
    services.write_text("[humble]\noptions=-c role=nobody\n")
    for query, variables in (("&options=-crole%3Dnobody", {}), ("", {"PGOPTIONS": "-c role=nobody"}),
                             ("&service=humble", {"PGSERVICEFILE": str(services)})):
        refused = pgquorum("cluster", "status", "--url", cluster.url() + query, env=os.environ | variables, check=False)
        assert "permission denied" in refused.stderr, refused


def a_date_is_read_in_the_default_order(_, cluster):
    as_superuser(cluster, "CREATE ROLE planner LOGIN IN ROLE pgquorum_admin")
    url = cluster.url(user="planner")
    soon = datetime.date.today() + datetime.timedelta(days=60)
    day = soon.replace(day=soon.month % 12 + 1)  # could be a month, but is not this one
    for order, written in (("DMY", f"{day:%d/%m/%Y}"), ("MDY", f"{day:%m/%d/%Y}")):
        give_defaults(cluster, "planner", {"datestyle": f"SQL, {order}", "timezone": "UTC"})
        pgquorum("cluster", "failover", "--at", f"{written} 02:00", "--url", url)
        schedule = pgquorum("cluster", "schedule", "--url", url).stdout
        as_superuser(cluster, "SELECT system.cancel_switchover()")
        assert f"{day} 02:00" in schedule, schedule


def read_only_is_obeyed_as_an_option_and_not_as_a_default(_, cluster):
    url = cluster.node_url(cluster.await_primary(), "dba")
    read_only = os.environ | {"PGOPTIONS": "-c default_transaction_read_only=on"}
    pgquorum("shard", "cancel", "--url", url)
    pgquorum("cluster", "status", "--url", url, env=read_only)
    refused = pgquorum("shard", "cancel", "--url", url, env=read_only, check=False)
    assert "read-only transaction" in refused.stderr, refused


def create_database(cluster, name, encoding):
    """Returns its address on the primary."""
    as_superuser(cluster, f"CREATE DATABASE {name} ENCODING {encoding} LOCALE 'C' LOCALE_PROVIDER libc TEMPLATE template0")
    place = psycopg2.extensions.make_dsn(cluster.node_url(cluster.await_primary(), cluster.account), dbname=name)
    with contextlib.closing(psycopg2.connect(place, client_encoding="SQL_ASCII")) as session, session, session.cursor() as cursor:
        cursor.execute("CREATE EXTENSION pgquorum")
    return place


def commands_print_names_in_utf8(_, cluster):
    def check(url, **variables):
        show = ("config", "show", "write_sites", "--url", url)
        assert "Köln" in pgquorum(*show, env=os.environ | variables, encoding="utf-8").stdout
        assert json.loads(pgquorum(*show, "--json", env=os.environ | variables).stdout)[0]["setting"] == "Köln"

    as_superuser(cluster, "CREATE ROLE reader LOGIN IN ROLE pgquorum_admin")
    give_defaults(cluster, "reader", {"client_encoding": "LATIN1", "pgquorum.write_sites": "Köln"})
    check(cluster.url(user="reader"))
    western = create_database(cluster, "western", "LATIN1")
    with contextlib.closing(psycopg2.connect(western)) as session, session, session.cursor() as cursor:
        cursor.execute("ALTER DATABASE western SET pgquorum.write_sites = 'Köln'")
    check(western)
    for url in (western, cluster.url(user="reader")):
        check(url, PGCLIENTENCODING="LATIN1")
    pgquorum("cluster", "status", "--url", create_database(cluster, "emacs", "MULE_INTERNAL"))


def bytes_that_are_no_text_do_not_stop_a_report(_, cluster):
    raw = create_database(cluster, "raw", "SQL_ASCII")
    with contextlib.closing(psycopg2.connect(raw)) as session, session, session.cursor() as cursor:
        cursor.execute("ALTER VIEW system.node_status RENAME TO real_status; CREATE VIEW system.node_status AS "
                       r"SELECT E'K\366ln' AS cluster_name")
    assert json.loads(pgquorum("list", "--format", "json", "--url", raw).stdout)[0]["Cluster"] == "K\ufffdln"


def members_fetch_across_encodings_without_a_conversion(_, cluster):
    here, there = create_database(cluster, "greek", "ISO_8859_7"), create_database(cluster, "cyrillic", "KOI8R")
    with contextlib.closing(psycopg2.connect(here)) as session, session.cursor() as cursor:
        cursor.execute(CLIENTS["member"], (there, "SELECT current_database()"))
        assert cursor.fetchall() == [("cyrillic",)]


def servers_ignore_defaults(_, cluster):
    as_superuser(cluster, "CREATE TABLE blocks AS SELECT 1 AS n")
    give_defaults(cluster, "pgquorum_replicator", DEFAULTS)
    copies = as_superuser(cluster, "SELECT state, detail FROM pgquorum_internal.block_copies('blocks', 0, NULL)"
                                   " WHERE NOT is_self")
    as_superuser(cluster, "ALTER ROLE pgquorum_replicator RESET ALL")
    assert len(copies) == 2 and all(state in ("intact", "empty") for state, _ in copies), copies
    question = r"SELECT concat_ws(' ', current_user, date '2020-01-31', 'ö\', '\x01'::bytea) FROM system.node_status"
    for client in CLIENTS.values():
        for user in ("dba", "chief"):
            answer = as_superuser(cluster, client, (cluster.node_url(cluster.standbys()[0], user), question))
            assert answer == [(rf"{user} 2020-01-31 ö\ \x01",)], answer


def outcome(connection, query, parameters=None):
    """The SQLSTATE of a query."""
    try:
        connection.cursor().execute(query, parameters)
    except psycopg2.Error as error:
        return error.pgcode or "ended"
    return "00000"


def a_connect_can_be_interrupted(_, cluster):
    for client in CLIENTS.values():
        for function, expected in (("pg_cancel_backend", ("57014",)), ("pg_terminate_backend", ("57P01", "ended"))):
            with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(cluster.admin()) as session, \
                    socket.create_server(("127.0.0.1", 0)) as listener:
                listener.settimeout(60)
                pid, place = session.get_backend_pid(), f"host=127.0.0.1 port={listener.getsockname()[1]} connect_timeout=600"
                asked = pool.submit(outcome, session, client, (place, "SELECT 1"))
                with listener.accept()[0] as silent:
                    silent.settimeout(60)
                    assert silent.recv(1)
                    as_superuser(cluster, f"SELECT {function}({pid})")
                    assert asked.result(30) in expected
                    while silent.recv(1000):  # until it has closed the connection
                        pass


def a_cancel_does_not_wait_for_a_frozen_server(_, cluster):
    """A subtransaction that fails cancels its statement at the other site, through that server's postmaster."""
    other = cluster.standbys()[0]
    run = "SELECT pgquorum_internal.run_in_branches('SELECT {}', NULL, true)".format
    interrupted = f"SAVEPOINT s; SET LOCAL statement_timeout = 200; {run('pg_sleep(600)')}"
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(cluster.admin()) as session:
        session.cursor().execute("BEGIN; SELECT pgquorum_internal.open_branches(%s, '{branch}')", ([cluster.node_url(other)],))
        assert outcome(session, interrupted) == "57014"
        assert outcome(session, f"ROLLBACK TO s; {run(1)}") == "00000"
        os.kill(postmaster := cluster.postmaster(other), signal.SIGSTOP)
        try:
            assert pool.submit(outcome, session, interrupted).result(40) == "57014"
        finally:
            os.kill(postmaster, signal.SIGCONT)
        assert outcome(session, f"ROLLBACK TO s; {run(1)}") == "08006"


def a_failed_rollback_of_a_branch_is_not_the_next_error(_, cluster):
    run = "SELECT pgquorum_internal.run_in_branches('{}', NULL, true)".format
    other = cluster.node_url(cluster.standbys()[0])
    with contextlib.closing(cluster.admin()) as session, session.cursor() as cursor:
        cursor.execute("BEGIN; SELECT pgquorum_internal.open_branches(%s, '{branch}')", ([other],))
        cursor.execute(f"SAVEPOINT s; {run('RELEASE level_2; SELECT 1')}; ROLLBACK TO s")
        try:
            cursor.execute(run("SELECT 1"))
        except psycopg2.errors.ConnectionFailure as error:
            assert "level_2" not in error.pgerror, error.pgerror
        else:
            raise AssertionError("the branch goes on")


def a_switchover_is_reported(_, cluster):
    cluster.await_healthy()
    old, new = cluster.await_primary(), cluster.standbys()[1]
    assert f"{new} is the primary" in pgquorum("cluster", "failover", "--to", new, "--url", cluster.node_url(old, "dba")).stdout


main(commands_ignore_defaults, the_users_own_choices_count, a_date_is_read_in_the_default_order,
     read_only_is_obeyed_as_an_option_and_not_as_a_default, commands_print_names_in_utf8,
     bytes_that_are_no_text_do_not_stop_a_report, members_fetch_across_encodings_without_a_conversion, servers_ignore_defaults,
     a_connect_can_be_interrupted, a_cancel_does_not_wait_for_a_frozen_server,
     a_failed_rollback_of_a_branch_is_not_the_next_error, a_switchover_is_reported, shared=with_roles)
