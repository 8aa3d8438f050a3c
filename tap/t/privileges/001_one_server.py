#!/usr/bin/python3
"""No role gains rights through pgquorum: each entry has a decision, the traps detect, and none fires on a single server."""
import collections
import contextlib

import psycopg2
from pgquorum_tap import higher_rights, main
from pgquorum_tap.backup import error_of
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.sites import CLUSTER_SETTINGS
from pgquorum_tap.traps import OWNER, SETTINGS, Traps, table

# A body that is parsed when it is called finds names on its caller's path, unless the function has its own.
WITHOUT_PATH = """
SELECT pronamespace::regnamespace || '.' || proname FROM pg_proc p JOIN pg_language l ON l.oid = prolang
WHERE pronamespace::regnamespace::text IN ('system', 'pgquorum_internal', 'crdt') AND prosqlbody IS NULL
  AND (lanname IN ('sql', 'plpgsql') OR prosecdef) AND NOT 'search_path=pg_catalog, pg_temp' = ANY (coalesce(proconfig, '{}'))"""
# What the extension's functions, views, defaults and constraints use of the owner's.
CAPTURED = """
SELECT DISTINCT pg_describe_object(refclassid, refobjid, 0) FROM pg_depend, pg_identify_object(refclassid, refobjid, 0) used,
  pg_identify_object(classid, objid, 0) own
WHERE used.schema IN ('public', 'trap') AND own.identity ~ '^([^(]* (on|for) )?(system|pgquorum_internal|crdt)[.]'"""


def one_server(test):
    """Its multi-master workers wait for database shop."""
    return test.cluster(FusionServer, settings=CLUSTER_SETTINGS | SETTINGS | {"pgquorum.replication_databases": "shop"})


@contextlib.contextmanager
def watched(test, server, scenario=None):
    """The traps, and database postgres. Earlier tests have left their lines in the log."""
    server.nodes["node1"].log.write_text("")
    with Traps(test, scenario) as traps:
        yield traps, traps.watch(server)[0]


def each_entry_has_one_decision(_, server):
    entries, decided = higher_rights.entries(server), collections.Counter(higher_rights.decided())
    assert not entries - decided.keys(), f"run or exempt these in decisions.toml: {sorted(entries - decided.keys())}"
    assert not decided.keys() - entries, f"these are gone: {sorted(decided.keys() - entries)}"
    assert max(decided.values()) == 1, decided.most_common(5)
    assert all(decision["because"] for decision in higher_rights.DECISIONS["exempt"])


def functions_have_a_search_path_of_their_own(_, server):
    found = {name for (name,) in server.sql(WITHOUT_PATH, user=server.account)}
    assert found == higher_rights.DECISIONS["callers_path"].keys(), found ^ higher_rights.DECISIONS["callers_path"].keys()


def the_traps_detect(test, server):
    """The control: a careless superuser springs each kind, also where nothing is committed."""
    traps = Traps(test)
    postgres = traps.watch(server)[0]
    careless, imitated = postgres.sibling("careless").plant(), postgres.with_look_alikes("imitated")
    careless.owner(table("t"))
    assert {role for _, role in traps.runs()} == {OWNER}
    careless.admin("BEGIN; INSERT INTO t (id) VALUES (3); SET CONSTRAINTS ALL IMMEDIATE; DELETE FROM t WHERE id = 3; ROLLBACK",
                   "BEGIN READ ONLY; SELECT m::text, to_json(m), m::text::mood, t::text::t FROM t; TABLE t_view; ROLLBACK",
                   "SELECT lower('A'), 1 + 1, format('%s', 1), '1'::jsonb FROM pg_am")
    error_of(imitated.admin, "TABLE system.cluster_health", "SELECT system.version()")
    for who in ("a superuser", server.account):
        assert not {"default", "check", "domain", "generated", "index expression", "predicate", "planner", "trigger", "view",
                    "rule", "statement trigger", "deferred trigger", "cast to text", "cast to json", "cast from text",
                    "cast of a row", "cast to a row", "better operator", "better function", "lower", "int4pl", "pg_am", "jsonb",
                    "system.version", "system.cluster_health"} - {trap for trap, role in traps.runs() if role == who}
    careless.admin(f"SET ROLE {OWNER}; TABLE t")
    assert ("policy", server.account) in traps.runs(), "SET ROLE can be undone"


def the_scripts_take_nothing_from_public(test, server):
    with watched(test, server) as (_, postgres):
        database = postgres.sibling("installed").plant()
        for statements in (["CREATE EXTENSION pgquorum SCHEMA public"],
                           ["CREATE EXTENSION pgquorum SCHEMA public VERSION '0.1.0'", "ALTER EXTENSION pgquorum UPDATE"]):
            assert database.admin("BEGIN", *statements, "SHOW search_path") == [("trap, public, pg_catalog",)]
            database.admin(*statements)
            assert database.inspect(CAPTURED) == []
            database.admin("DROP EXTENSION pgquorum")


def fusion_tables_are_checked_and_copied(test, server):
    with watched(test, server, "server") as (traps, postgres):
        postgres.plant().owner(table("t", "USING fusion"))
        server.nodes["node1"].log.write_text("")
        assert postgres.admin("SELECT * FROM system.fusion_check()") == []
        traps.require_sprung("index expression", "predicate", "planner")
        postgres.admin("SELECT system.fusion_table_size('t'), system.fusion_indexes_size('t'), system.version()",
                       f"SELECT system.fusion_backup('{server.directory}/copy')", "SELECT * FROM system.configuration_files()")
        postgres.read_views()


def look_alikes_are_not_taken_for_the_extension(test, server):
    """By the multi-master workers, the command line, a link from another server and a backup."""
    with watched(test, server) as (traps, postgres):
        postgres.with_look_alikes("unused")
        postgres.inspect("ALTER DATABASE unused RENAME TO shop")
        shop = traps.database(psycopg2.extensions.make_dsn(postgres.address, dbname="shop"), server.nodes["node1"].log)
        postgres.await_true("SELECT state = 'idle' FROM pg_stat_activity WHERE backend_type = 'pgquorum replication manager'")
        for line in ("cluster status", "doctor", "shard list", "cluster pause", "sql -c"):
            more = ["ALTER SYSTEM CANCEL SWITCHOVER"] * (line == "sql -c")
            refusal = traps.command(line, *more, "--url", shop.address, codes=(1,)).stderr
            assert "does not have the pgquorum extension" in refusal, refusal
        asked = f"SELECT pgquorum_internal.ask_site('{shop.address}', 'SELECT system.version()')"
        assert "is not pgquorum's" in str(error_of(postgres.admin, asked))
        backup_job = traps.database(psycopg2.extensions.make_dsn(shop.address, options="-c pgquorum_backup.fusion=on"),
                                    server.nodes["node1"].log)
        assert error_of(backup_job.admin, "SELECT * FROM pg_catalog.pg_backup_start('b', true)").pgcode == "55000"
        run(bindir() / "pg_dump", "-s", "-n", "crdt", "-t", "system.cluster_health", shop.address,
            env={"PGOPTIONS": "-c pgquorum_link.internal=on"})  # as under pgquorum cluster upgrade


main(each_entry_has_one_decision, functions_have_a_search_path_of_their_own, the_traps_detect,
     the_scripts_take_nothing_from_public, fusion_tables_are_checked_and_copied, look_alikes_are_not_taken_for_the_extension,
     shared=one_server)
